//! Applier: fetches etcd's own release from GitHub, and checks it against the release's own checksums.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::hashicorp::{download_checked, platform};
use super::run;

const PLACE: &str = "https://github.com/etcd-io/etcd/releases/download";

/// Fetches the server for this platform into `work`.
pub(super) fn fetch_etcd(version: &str, work: &Path) -> Result<PathBuf, String> {
    let name = format!("etcd-v{version}-linux-{}", platform()?);
    let place = format!("{PLACE}/v{version}");
    let archive = download_checked(&place, &format!("{name}.tar.gz"), "SHA256SUMS", work)?;
    let program = format!("{name}/etcd");
    run(Command::new("tar")
        .arg("-xozf")
        .arg(archive)
        .arg("-C")
        .arg(work)
        .arg(&program))?;
    Ok(work.join(program))
}
