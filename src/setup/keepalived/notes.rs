//! Pure: what an import has to say about a file, with what changes behaviour apart from the rest.

use std::collections::BTreeSet;
use std::fmt;

/// The ways in which an imported host differs from keepalived, the gravest first. docs/keepalived.md has the same list.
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
    /// Returns the tag by which the manual explains this difference.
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
    /// `None` if the hosts behave as before.
    pub(in crate::setup) difference: Option<Difference>,
    /// `FILE:LINE: directive`.
    pub(super) place: String,
    pub(in crate::setup) text: String,
}

/// Returns what changes behaviour, each thing once and the gravest first, and the other notes.
pub(in crate::setup) fn apart<'a>(
    notes: impl IntoIterator<Item = &'a Note>,
) -> (Vec<&'a Note>, Vec<&'a Note>) {
    let mut said = BTreeSet::new();
    let (mut changes, rest): (Vec<&Note>, _) = notes
        .into_iter()
        .partition(|note| note.difference.is_some() && said.insert(&note.text));
    changes.sort_by_key(|note| note.difference);
    (changes, rest)
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(difference) = self.difference {
            write!(f, "[{}] ", difference.name())?;
        }
        write!(f, "{}: {}", self.place, self.text)
    }
}
