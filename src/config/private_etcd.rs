//! Pure: recognises the etcd that `join` has installed, by the CA's path or by its settings beside that.

use std::path::{Path, PathBuf};

use super::Sources;
use super::describe::Lines;
use super::options::ETCD_CA_FILE;
use crate::private_etcd::CA;
use crate::wording::{self, Wording};

/// Returns the words and times for the etcd of a configuration.
pub(super) fn wording(lines: &Lines, sources: &Sources<'_>) -> &'static Wording {
    let ca = lines
        .file(&[ETCD_CA_FILE])
        .map(|(_, ca)| PathBuf::from(&ca.value));
    let settings = ca.as_ref().and_then(|ca| {
        let bytes = (sources.read)(&ca.with_file_name("etcd.env"));
        String::from_utf8(bytes.ok()?).ok()
    });
    // A host that runs no member has no settings.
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
