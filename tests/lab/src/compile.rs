//! Applier: builds the daemon, and the tests that a guest runs.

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
    if let Some(built) = crate::guest::daemon() {
        return Ok(built);
    }
    let profile: &[&str] = match profile {
        // With this package, the libraries have the same features as when this command was built.
        Profile::Development => &["--package", "vip-lab"],
        Profile::Release => &["--release"],
    };
    let program = ["--package", "vip-elector", "--bin", "vip-elector"];
    build("vip-elector", &[&program, profile].concat())
        .context("cannot build the daemon; use --daemon")
}

/// Builds the tests of addresses and the fence in a real kernel, and returns their path.
pub(super) fn netlink_tests() -> anyhow::Result<PathBuf> {
    build("netns", &["--package", "vip-netlink", "--test", "netns"])
        .context("cannot build the tests of vip-netlink; use --tests")
}

fn build(target: &str, selection: &[&str]) -> anyhow::Result<PathBuf> {
    let output = vip_pack::program::cargo()
        .arg("build")
        .args(selection)
        .arg("--message-format=json-render-diagnostics")
        .arg("--manifest-path")
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../../Cargo.toml"))
        .stderr(Stdio::inherit())
        .output()
        .context("cannot run cargo")?;
    anyhow::ensure!(output.status.success(), "cargo failed");
    let messages = String::from_utf8_lossy(&output.stdout).into_owned();
    messages
        .lines()
        .filter_map(|line| serde_json::from_str::<Message>(line).ok())
        .filter(|message| message.target.as_ref().is_some_and(|it| it.name == target))
        .find_map(|message| message.executable)
        .context("cargo built it and did not say where")
}
