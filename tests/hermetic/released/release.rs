//! The directories of `tests/released`.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

/// The samples of a release, identified by the name of their directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Release(&'static str);

pub(super) const V0_1: Release = Release("1321d8c6");
pub(super) const V0_2: Release = Release("c22e87ab");
pub(super) const V0_3: Release = Release("8e77146c");
pub(super) const V0_4: Release = Release("597231f5");
pub(super) const V0_5: Release = Release("280bdfea");
/// Samples of 0.6 that were recorded before its release commit.
pub(super) const EARLY_V0_6: Release = Release("0.6.0");
pub(super) const V0_6: Release = Release("d5fe8649");
/// Samples of 0.7 that were recorded before its release commit.
pub(super) const EARLY_V0_7: Release = Release("0.7.0");
pub(super) const V0_7: Release = Release("6908982d");
pub(super) const V0_8: Release = Release("d600da71");
pub(super) const V0_9: Release = Release("3cdee8f6");
pub(super) const V0_10: Release = Release("0.10.0");

/// The release from which a rolling upgrade is supported.
const PREVIOUS: Release = V0_9;

/// The releases that have a full set of samples, including datagrams, runtime files and output.
pub(super) const FULL_SETS: [Release; 2] = [PREVIOUS, V0_10];

impl Release {
    /// Returns the releases that have a file called `name`, oldest first. Panics if none has.
    pub(super) fn all_with(name: &str) -> Vec<Self> {
        let mut releases = vec![
            V0_1, V0_2, V0_3, V0_4, V0_5, EARLY_V0_6, V0_6, EARLY_V0_7, V0_7, V0_8, V0_9, V0_10,
        ];
        releases.retain(|release| release.path(name).exists());
        assert!(!releases.is_empty(), "no release has {name}");
        releases
    }

    pub(super) fn path(self, name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/released/{}/{name}", self.0))
    }

    pub(super) fn text(self, name: &str) -> String {
        let path = self.path(name);
        fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
    }

    pub(super) fn json(self, name: &str) -> Value {
        serde_json::from_str(&self.text(name)).unwrap()
    }
}
