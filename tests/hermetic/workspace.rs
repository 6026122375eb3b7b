//! Asks Cargo about this workspace.

use std::path::PathBuf;
use std::process::Command;

#[derive(serde::Deserialize)]
pub(crate) struct Metadata {
    pub(crate) packages: Vec<Package>,
    /// The IDs of the packages that plain `cargo test` includes.
    pub(crate) workspace_default_members: Vec<String>,
}

#[derive(serde::Deserialize)]
pub(crate) struct Package {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) targets: Vec<Target>,
}

#[derive(serde::Deserialize)]
pub(crate) struct Target {
    pub(crate) name: String,
    pub(crate) kind: Vec<String>,
    pub(crate) src_path: PathBuf,
    /// Whether plain `cargo test` runs this target.
    pub(crate) test: bool,
}

pub(crate) fn metadata() -> Metadata {
    serde_json::from_str(&cargo(&["metadata", "--no-deps", "--format-version=1"])).unwrap()
}

/// Returns what Cargo prints about this workspace.
pub(crate) fn cargo(arguments: &[&str]) -> String {
    let asked = Command::new(env!("CARGO"))
        .args(arguments)
        .args(["--offline", "--manifest-path"])
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml"))
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&asked.stderr);
    assert!(asked.status.success(), "{printed}");
    String::from_utf8(asked.stdout).unwrap()
}
