//! Applier: builds the daemon.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::Context;

/// The needed fields of a line of `cargo build --message-format=json`.
#[derive(serde::Deserialize)]
struct Message {
    target: Option<Target>,
    executable: Option<PathBuf>,
}

#[derive(serde::Deserialize)]
struct Target {
    name: String,
}

/// How the daemon is built.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Profile {
    /// In the same way as the tests, so that nothing is compiled twice.
    Development,
    /// In the same way as a release.
    Release,
}

/// Builds the daemon and returns its path. Messages of cargo go to standard error.
pub(super) fn daemon(profile: Profile) -> anyhow::Result<PathBuf> {
    let profile: &[&str] = match profile {
        // With this package, the libraries have the same features as when this command was built.
        Profile::Development => &["--package", "vip-lab"],
        Profile::Release => &["--release"],
    };
    let output = vip_pack::program::cargo()
        .args(["build", "--package", "vip-elector", "--bin", "vip-elector"])
        .args(profile)
        .arg("--message-format=json-render-diagnostics")
        .arg("--manifest-path")
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../../Cargo.toml"))
        .stderr(Stdio::inherit())
        .output()
        .context("cannot run cargo to build the daemon; use --daemon")?;
    anyhow::ensure!(output.status.success(), "the daemon does not build");
    let messages = String::from_utf8_lossy(&output.stdout).into_owned();
    messages
        .lines()
        .filter_map(|line| serde_json::from_str::<Message>(line).ok())
        .filter(|message| {
            message
                .target
                .as_ref()
                .is_some_and(|it| it.name == "vip-elector")
        })
        .find_map(|message| message.executable)
        .context("cargo built the daemon and did not say where")
}
