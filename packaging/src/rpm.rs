//! Applier: builds the RPM package for Fedora, RHEL and openSUSE.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use clap_complete::Shell;

use crate::architecture::Architecture;
use crate::files::{put, root};
use crate::release::Release;
use crate::tree::DOC;
use crate::work::Work;
use crate::{completions, tool};

/// Builds the RPM from the files staged in `work`, writes it to the directory `out`, and returns
/// its path.
pub fn build(release: &Release, work: &Work, out: &Path) -> anyhow::Result<PathBuf> {
    let tree = &work.tree();
    let architecture = Architecture::of(&tree.join("usr/bin/vip-elector"))?
        .map_or(std::env::consts::ARCH, Architecture::name);
    put(
        tree,
        "usr/share/zsh/site-functions/_vip-elector",
        completions::script(Shell::Zsh)?.as_bytes(),
    )?;
    for file in ["CHANGELOG.md", "LICENSE"] {
        let text = fs::read(root().join(file)).with_context(|| format!("cannot read {file}"))?;
        put(tree, &format!("{DOC}/{file}"), &text)?;
    }
    let mut spec = release.with_homepage(include_str!("../rpm/vip-elector.spec"));
    // In a spec, `%` begins a macro.
    let script = |text: &str| text.replace('%', "%%");
    for (placeholder, value) in [
        ("@version@", release.version.as_str()),
        ("@maintainer@", release.maintainer),
        ("@date@", &release.date("%a %b %d %Y")?),
        ("@compression@", &work.compression.to_string()),
        ("@tree@", &tree.display().to_string()),
        (
            "@after-install@",
            &script(include_str!("../scripts/after-install.sh")),
        ),
        (
            "@before-remove@",
            &script(include_str!("../scripts/before-remove.sh")),
        ),
        (
            "@after-remove@",
            &script(include_str!("../scripts/after-remove.sh")),
        ),
    ] {
        spec = spec.replace(placeholder, value);
    }
    put(work.path(), "vip-elector.spec", spec.as_bytes())?;
    let out = fs::canonicalize(out).with_context(|| format!("cannot find {}", out.display()))?;
    let define = |name: &str, value: &Path| format!("{name} {}", value.display());
    tool::run(
        Command::new("rpmbuild")
            .args(["-bb", "--target", &format!("{architecture}-linux")])
            .args(["--define", &define("_topdir", work.path())])
            .args(["--define", &define("_rpmdir", &out)])
            .arg(work.path().join("vip-elector.spec"))
            .env("SOURCE_DATE_EPOCH", release.epoch.to_string()),
        "the package rpm of Debian, or rpm-build of Fedora",
    )?;
    Ok(out.join(format!(
        "vip-elector-{}-1.{architecture}.rpm",
        release.version
    )))
}
