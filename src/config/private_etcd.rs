//! Pure: recognises the etcd that `join` has installed, by its settings beside the CA's certificate.

use std::path::Path;

use super::Sources;
use super::describe::Lines;
use super::options::ETCD_CA_FILE;
use crate::wording::{self, Wording};

/// Returns the words and times for the etcd of a configuration.
pub(super) fn wording(lines: &Lines, sources: &Sources<'_>) -> &'static Wording {
    let settings = lines.file(&[ETCD_CA_FILE]).and_then(|(_, ca)| {
        let bytes = (sources.read)(&Path::new(&ca.value).with_file_name("etcd.env"));
        String::from_utf8(bytes.ok()?).ok()
    });
    let Some(settings) = settings.filter(|text| text.contains("vip-elector-etcd")) else {
        return &wording::ETCD;
    };
    let mut last_first = settings.lines().rev();
    match last_first.find_map(|line| line.trim().strip_prefix("ETCD_ELECTION_TIMEOUT=")) {
        Some("400") => &wording::PRIVATE_ETCD,
        Some(_) | None => &wording::RETIMED_PRIVATE_ETCD,
    }
}
