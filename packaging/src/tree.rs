//! Applier: stages a package's files in a directory that mirrors the target's `/`. The deb and RPM
//! builders then add their own files.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::Context;
use clap_complete::Shell;

use crate::files::files;
use crate::files::put;
use crate::files::put_compressed;
use crate::files::read;
use crate::files::root;
use crate::release::Release;
use crate::{completions, documents, man};

/// Where documents are installed.
pub const DOC: &str = "usr/share/doc/vip-elector";

/// The configuration file. Once it is installed, it belongs to the operator.
pub const CONFIGURATION: &str = "etc/vip-elector/vip.yml";

/// Writes the files that have the same path in the deb and the RPM to the staging directory `tree`.
pub fn lay_out(release: &Release, daemon: &Path, tree: &Path) -> anyhow::Result<()> {
    let root = root();
    let binary = fs::read(daemon).with_context(|| format!("cannot read {}", daemon.display()))?;
    put(tree, "usr/bin/vip-elector", &binary)?;
    put(tree, CONFIGURATION, include_bytes!("../vip.yml"))?;
    let playbook = format!("{DOC}/examples/ansible/site.yml");
    put(tree, &playbook, include_bytes!("../ansible/site.yml"))?;
    let followers = tree.join("etc/vip-elector/follow");
    fs::create_dir(&followers).with_context(|| format!("cannot create {}", followers.display()))?;
    fs::set_permissions(followers, fs::Permissions::from_mode(0o755))?;
    for file in files(&root.join("systemd"))? {
        let text = read(&root.join("systemd").join(&file))?;
        // The systemd units in the repository refer to `/usr/local/bin`, for manual installations.
        // Packages install to `/usr/bin`.
        let text = text.replace("/usr/local/bin/", "/usr/bin/");
        let place = match file.extension() {
            Some(kind) if kind == "service" || kind == "socket" => {
                format!("usr/lib/systemd/system/{}", file.display())
            }
            None => format!("usr/bin/{}", file.display()),
            Some(_) => format!("{DOC}/examples/{}", file.display()),
        };
        put(tree, &place, text.as_bytes())?;
    }
    for binary in ["usr/bin/vip-elector", "usr/bin/vip-elector-renew"] {
        fs::set_permissions(tree.join(binary), fs::Permissions::from_mode(0o755))?;
    }
    for (place, bytes) in documents::all(&root)? {
        put(tree, &format!("{DOC}/{}", place.display()), &bytes)?;
    }
    put_compressed(
        tree,
        "usr/share/man/man8/vip-elector.8",
        &man::page(release),
    )?;
    for (shell, place) in [
        (
            Shell::Bash,
            "usr/share/bash-completion/completions/vip-elector",
        ),
        (
            Shell::Fish,
            "usr/share/fish/vendor_completions.d/vip-elector.fish",
        ),
    ] {
        put(tree, place, completions::script(shell)?.as_bytes())?;
    }
    Ok(())
}
