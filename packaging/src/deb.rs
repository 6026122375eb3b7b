//! Applier: builds the `.deb` package for Debian and Ubuntu.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use clap_complete::Shell;

use crate::architecture::Architecture;
use crate::files::{files, put, put_compressed, root};
use crate::release::Release;
use crate::tree::{CONFIGURATION, DOC};
use crate::work::Work;
use crate::{completions, elf, tool};

/// The maintainer scripts, by their Debian names.
const SCRIPTS: [(&str, &str); 3] = [
    ("postinst", include_str!("../scripts/after-install.sh")),
    ("prerm", include_str!("../scripts/before-remove.sh")),
    ("postrm", include_str!("../scripts/after-remove.sh")),
];

/// The config template that the first installation copies to [`CONFIGURATION`].
///
/// It is not a conffile, because any change to its comments would then make dpkg prompt on upgrade,
/// and fail without a terminal.
const TEMPLATE: &str = "usr/share/vip-elector/vip.yml";

/// Builds the `.deb` from the files staged in `work`, writes it to the directory `out`, and returns
/// its path.
pub fn build(release: &Release, work: &Work, out: &Path) -> anyhow::Result<PathBuf> {
    let tree = &work.tree();
    let version = format!("{}-1", release.version);
    let architecture = Architecture::of(&tree.join("usr/bin/vip-elector"))?
        .context("cannot pack the daemon for Debian: it is not an executable for amd64 or arm64")?
        .debian_name();
    put(
        tree,
        "usr/share/zsh/vendor-completions/_vip-elector",
        completions::script(Shell::Zsh)?.as_bytes(),
    )?;
    documents(release, &version, tree)?;
    put(tree, TEMPLATE, include_bytes!("../vip.yml"))?;
    fs::remove_file(tree.join(CONFIGURATION))
        .context("cannot take the configuration out of the package")?;
    let mut control = release.with_homepage(include_str!("../debian/control"));
    for (placeholder, value) in [
        ("@version@", &version),
        ("@architecture@", &architecture.to_owned()),
        ("@maintainer@", &release.maintainer.to_owned()),
        ("@size@", &kibibytes(tree)?.to_string()),
        (
            "@depends@",
            &elf::debian_dependencies(&tree.join("usr/bin/vip-elector"))?,
        ),
    ] {
        control = control.replace(placeholder, value);
    }
    // Compute the checksums before creating `DEBIAN/`, which must not be listed in them.
    let sums = sums(tree)?;
    put(tree, "DEBIAN/control", control.as_bytes())?;
    put(tree, "DEBIAN/md5sums", sums.as_bytes())?;
    for (name, script) in SCRIPTS {
        let place = format!("DEBIAN/{name}");
        put(tree, &place, script.as_bytes())?;
        fs::set_permissions(tree.join(&place), fs::Permissions::from_mode(0o755))?;
    }
    let package = out.join(format!("vip-elector_{version}_{architecture}.deb"));
    // Build under a temporary name. The Vagrant lab installs the newest package, so an interrupted
    // build must not leave a partial one.
    let partial = package.with_extension("partial");
    tool::run(
        Command::new("dpkg-deb")
            .args(["--root-owner-group", "-Zxz"])
            .arg(format!("-z{}", work.compression))
            .arg("--build")
            .args([tree, &partial])
            .env("SOURCE_DATE_EPOCH", release.epoch.to_string()),
        "dpkg",
    )?;
    fs::rename(&partial, &package)
        .with_context(|| format!("cannot write {}", package.display()))?;
    Ok(package)
}

fn documents(release: &Release, version: &str, tree: &Path) -> anyhow::Result<()> {
    let license = fs::read_to_string(root().join("LICENSE")).context("cannot read LICENSE")?;
    let copyright = release
        .with_homepage(include_str!("../debian/copyright"))
        .replace("@license@", &indented(&license));
    put(tree, &format!("{DOC}/copyright"), copyright.as_bytes())?;
    let changes =
        fs::read_to_string(root().join("CHANGELOG.md")).context("cannot read CHANGELOG.md")?;
    put_compressed(tree, &format!("{DOC}/changelog"), &changes)?;
    let date = release.date("%a, %d %b %Y %H:%M:%S +0000")?;
    let entry = format!(
        "vip-elector ({version}) unstable; urgency=medium\n\n  * Version {} of vip-elector: see changelog.gz.\n\n \
         -- {}  {date}\n",
        release.version, release.maintainer
    );
    put_compressed(tree, &format!("{DOC}/changelog.Debian"), &entry)
}

/// Formats the license text for Debian's `copyright` file: each line is indented, and an empty line
/// becomes a dot. The first four lines (title and copyright) are left out.
fn indented(text: &str) -> String {
    let line = |line: &str| match line {
        "" => " .\n".to_owned(),
        line => format!(" {line}\n"),
    };
    text.lines().skip(4).map(line).collect()
}

/// Returns `Installed-Size`: the sizes of the files in KiB, each rounded up (Debian Policy 5.6.20).
fn kibibytes(tree: &Path) -> anyhow::Result<u64> {
    let mut sum = 0;
    for file in files(tree)? {
        sum += fs::metadata(tree.join(file))?.len().div_ceil(1024);
    }
    Ok(sum)
}

fn sums(tree: &Path) -> anyhow::Result<String> {
    tool::run(
        Command::new("md5sum").args(files(tree)?).current_dir(tree),
        "coreutils",
    )
}
