//! Applier: builds the daemon, the simulation, and the tests that run in the lab's VM.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::Context;

/// A Cargo argument that avoids recompiling: with an example selected, libraries get the same
/// features as in tests. This example is already built.
const LIKE_THE_TESTS: &str = "--example=vip-lab";

/// The optimization setting that `cargo test-real` builds with.
const OPTIMISED: &str = "--config=profile.dev.opt-level=1";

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
pub(crate) enum Profile {
    /// In the same way as plain `cargo test`, which is the quickest to build.
    Unoptimised,
    /// In the same way as `cargo test-real`, so that nothing is compiled twice.
    Development,
    /// In the same way as a release.
    Release,
}

/// Builds the daemon and returns its path. Messages of cargo go to standard error.
pub(crate) fn daemon(profile: Profile) -> anyhow::Result<PathBuf> {
    if let Some(built) = crate::guest::daemon() {
        return Ok(built);
    }
    let profile: &[&str] = match profile {
        Profile::Unoptimised => &[LIKE_THE_TESTS],
        // Select another example than `vip-lab`, because Cargo would overwrite the running binary.
        Profile::Development => &["--example=vip-pack", OPTIMISED],
        Profile::Release => &["--release"],
    };
    build("vip-elector", &[&["--bin=vip-elector"], profile].concat())
        .context("cannot build the daemon; use --daemon")
}

/// Builds the program of `cargo lab simulate`, and returns its path.
pub(crate) fn simulation() -> anyhow::Result<PathBuf> {
    build("vip-simulate", &["--example=vip-simulate", OPTIMISED])
        .context("cannot build the simulation")
}

/// Builds the tests of addresses and the fence in a real kernel, and returns their path.
pub(crate) fn netlink_tests() -> anyhow::Result<PathBuf> {
    build("netns", &["--package", "vip-netlink", "--test", "netns"])
        .context("cannot build the tests of vip-netlink; use --tests")
}

fn build(target: &str, selection: &[&str]) -> anyhow::Result<PathBuf> {
    let output = cargo()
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
        .filter(|message| {
            message
                .target
                .as_ref()
                .is_some_and(|built| built.name == target)
        })
        .find_map(|message| message.executable)
        .context("cargo did not report the path of the executable")
}

/// Returns a Cargo command without this package's `CARGO_PKG_*` and `CARGO_MANIFEST_*` variables,
/// which would make Cargo rebuild the `ring` crate.
fn cargo() -> Command {
    let describes_package =
        |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    let kept = std::env::vars_os().filter(|(name, _)| !describes_package(&name.to_string_lossy()));
    let mut cargo = Command::new(env!("CARGO"));
    cargo.env_clear().envs(kept);
    cargo
}
