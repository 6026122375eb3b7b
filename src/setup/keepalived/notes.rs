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
            write!(f, "[{}] ", format!("{difference:?}").to_lowercase())?;
        }
        write!(f, "{}: {}", self.place, self.text)
    }
}
