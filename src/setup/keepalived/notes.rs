//! Pure: the notes produced by a keepalived import, separated into behaviour changes and merely
//! informational notes.

use std::collections::BTreeSet;
use std::fmt;

/// The ways in which an imported configuration behaves differently from keepalived, most serious
/// first. Keep in sync with docs/keepalived.md.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::setup) enum Difference {
    Lost,
    Stop,
    Script,
    Weight,
    Timing,
    Root,
    Hooks,
}

impl Difference {
    /// Returns the tag that is printed with a warning, and under which the manual explains it.
    const fn name(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::Stop => "stop",
            Self::Script => "script",
            Self::Weight => "weight",
            Self::Timing => "timing",
            Self::Root => "root",
            Self::Hooks => "hooks",
        }
    }
}

pub(in crate::setup) struct Note {
    /// The kind of behaviour change; `None` for a merely informational note.
    pub(in crate::setup) difference: Option<Difference>,
    /// The note's location, as `FILE:LINE: directive`.
    pub(super) location: String,
    pub(in crate::setup) text: String,
}

/// Splits notes into behaviour changes (deduplicated, most serious first) and all others.
pub(in crate::setup) fn split_differences<'a>(
    notes: impl IntoIterator<Item = &'a Note>,
) -> (Vec<&'a Note>, Vec<&'a Note>) {
    let mut seen = BTreeSet::new();
    let (mut changes, rest): (Vec<&Note>, _) = notes
        .into_iter()
        .partition(|note| note.difference.is_some() && seen.insert(&note.text));
    changes.sort_by_key(|note| note.difference);
    (changes, rest)
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(difference) = self.difference {
            write!(f, "[{}] ", difference.name())?;
        }
        write!(f, "{}: {}", self.location, self.text)
    }
}
