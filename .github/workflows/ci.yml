name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    # Run weekly, because new security advisories can affect unchanged code.
    - cron: "17 4 * * 1"

permissions:
  contents: read

jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        part: [gate, simulation, netns, systemd, rest]
    # The tests need Debian, root and namespaces.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/run ${{ matrix.part }}

  oldest-rust:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install --profile minimal "$version"
          cargo "+$version" check --workspace --locked

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - run: cargo install --locked cargo-deny
      - run: cargo deny --workspace --locked check advisories

  packages:
    if: startsWith(github.ref, 'refs/tags/')
    needs: [test, oldest-rust, advisories]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      matrix:
        arch: [x86_64, aarch64]
    steps:
      - uses: actions/checkout@v6
      - name: The tag names this version
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: |
          sudo apt-get update
          sudo apt-get install -y rpm qemu-user libc6-arm64-cross
          rustup target add ${{ matrix.arch }}-unknown-linux-gnu
          python3 -m venv "$RUNNER_TEMP/zig"
          "$RUNNER_TEMP/zig/bin/pip" install cargo-zigbuild
          echo "$RUNNER_TEMP/zig/bin" >>"$GITHUB_PATH"
      - run: cargo pack --portable --arch ${{ matrix.arch }}
      - name: The packed program runs, and makes certificates
        run: |
          dpkg-deb --extract target/packages/*.deb "$RUNNER_TEMP/root"
          cd "$RUNNER_TEMP"
          qemu-${{ matrix.arch }} -L /usr/${{ matrix.arch }}-linux-gnu root/usr/bin/vip-elector \
            init --ip 192.0.2.10/24 --host one=192.0.2.11 --output site
      - uses: actions/upload-artifact@v6
        with:
          name: packages-${{ matrix.arch }}
          path: target/packages
          if-no-files-found: error

  release:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    # This is the only job that may write to the repository, and it builds nothing.
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          pattern: packages-*
          merge-multiple: true
          path: assets
      - name: Write the checksums
        working-directory: assets
        run: sha256sum -- *.deb *.rpm >SHA256SUMS
      - name: Take the release notes from the changelog
        run: |
          # Relative links would not work on the release's page, so point them at the tag's files.
          files=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { found = ($2 == version); next } found' CHANGELOG.md |
            sed -E -e 's|\]\(#|](CHANGELOG.md#|g' -e "s|\]\(([^):]+)\)|]($files/\1)|g" >notes.md
          if ! grep -q . notes.md; then
            echo "CHANGELOG.md has no section for ${GITHUB_REF_NAME#v}" >&2
            exit 1
          fi
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          # The release already exists if the tag was created on GitHub's page for new releases.
          if gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1; then
            gh release upload "$GITHUB_REF_NAME" --clobber assets/*
            gh release edit "$GITHUB_REF_NAME" --notes-file notes.md
          else
            gh release create "$GITHUB_REF_NAME" --verify-tag --title "vip-elector ${GITHUB_REF_NAME#v}" \
              --notes-file notes.md assets/*
          fi
