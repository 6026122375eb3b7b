//! Pure: detects whether the store is the private etcd that `vip-elector join` installs, from the
//! CA file's path or the `etcd.env` in the same directory.

use std::path::{Path, PathBuf};

use super::Sources;
use super::describe::Lines;
use super::options::ETCD_CA_FILE;
use crate::private_etcd::CA;
use crate::wording::{self, Wording};

/// Returns the terms and timings to use in messages about etcd. They differ between an external
/// etcd, the private etcd, and a private etcd with a changed election timeout.
pub(super) fn wording(lines: &Lines, sources: &Sources<'_>) -> &'static Wording {
    let ca = lines
        .file(&[ETCD_CA_FILE])
        .map(|(_, ca)| PathBuf::from(&ca.value));
    let settings = ca.as_ref().and_then(|ca| {
        let bytes = (sources.read)(&ca.with_file_name("etcd.env"));
        String::from_utf8(bytes.ok()?).ok()
    });
    // A host that runs no etcd member has no `etcd.env`, so only the CA's path identifies the
    // private etcd.
    if settings.is_none() && ca.as_deref() == Some(Path::new(CA)) {
        return &wording::PRIVATE_ETCD;
    }
    let Some(settings) = settings.filter(|text| text.contains("vip-elector-etcd")) else {
        return &wording::ETCD;
    };
    let mut last_first = settings.lines().rev();
    match last_first.find_map(|line| line.trim().strip_prefix("ETCD_ELECTION_TIMEOUT=")) {
        Some("400") => &wording::PRIVATE_ETCD,
        Some(_) | None => &wording::RETIMED_PRIVATE_ETCD,
    }
}
