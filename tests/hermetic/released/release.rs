//! The releases whose samples are in a folder of `tests/released`.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

/// A release, by the name of its folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Release(&'static str);

pub(super) const V0_2: Release = Release("c22e87ab");
pub(super) const V0_3: Release = Release("8e77146c");
pub(super) const V0_4: Release = Release("597231f5");
/// It has only the samples that differ from those of 0.4.
pub(super) const V0_5: Release = Release("280bdfea");
/// It has only the samples that differ from those of 0.5.
pub(super) const V0_6: Release = Release("d5fe8649");
/// It has only the samples that differ from those of 0.6, and from those of [`EARLY_V0_7`].
pub(super) const V0_7: Release = Release("6908982d");
/// The samples of 0.7 that are older than the commit of its release.
pub(super) const EARLY_V0_7: Release = Release("0.7.0");
/// It has only the samples that differ from those of 0.7.
pub(super) const V0_8: Release = Release("0.8.0");

impl Release {
    /// Returns this release and all later ones that have a full set of samples.
    pub(super) fn onwards(self) -> impl Iterator<Item = Self> {
        [V0_2, V0_3, V0_4]
            .into_iter()
            .skip_while(move |release| *release != self)
    }

    pub(super) fn path(self, name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/released/{}/{name}", self.0))
    }

    pub(super) fn text(self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub(super) fn json(self, name: &str) -> Value {
        serde_json::from_str(&self.text(name)).unwrap()
    }
}
