//! Pure: an operator's pause of a group, as `status`, the verdict and the history describe it.

use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use vip_base::calendar::{rfc3339, whole_seconds};
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::LockState;
use vip_store::entries::pause::PauseNote;
use vip_store::text::{cut, printable};

use super::since::{Since, VERBATIM};

/// The most characters of an operator's name or a time that are shown.
const MAX_NAME: usize = 80;

/// The most characters of a reason that are shown in a sentence.
const MAX_QUOTED: usize = 240;

/// Who has paused a group, when and why. The texts come from the store, and are safe to print.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct PauseReport {
    /// The operator as `user@host`, if known.
    pub by: Option<String>,
    /// When the group was paused, if known.
    pub since: Option<String>,
    /// The operator's reason, if any.
    pub reason: Option<String>,
    /// When the pause ends by itself, if it does.
    pub until: Option<String>,
    /// The host on which the VIP stays. `None` if no host has led since the pause began, or if that
    /// host is drained.
    pub leader: Option<String>,
}

impl PauseReport {
    /// Returns the pause of the group with these keys and this lock, if it is paused.
    pub(crate) fn of(entries: &GroupRead, lock: &LockState) -> Option<Self> {
        let note = PauseNote::of(entries.pause.current.as_ref()?);
        Some(Self {
            leader: entries.paused_leader(lock).map(printable),
            ..Self::from(&note)
        })
    }

    /// Returns who has paused the group, when, for how long and why, as in "paused by ada@web1
    /// since TIME: “upgrade”".
    pub(crate) fn describe(&self) -> String {
        let since = self.since.as_deref().map(whole_seconds);
        let begun = match (&self.by, since) {
            (Some(by), Some(since)) => Since::Action.time(&format!("paused by {by}"), &since),
            (Some(by), None) => format!("paused by {by}"),
            (None, Some(since)) => Since::State.time("paused", &since),
            (None, None) => "paused".to_owned(),
        };
        begun + &self.terms()
    }

    /// Returns the deadline and the reason, to follow the words "paused by NAME".
    pub(crate) fn terms(&self) -> String {
        let until = self.deadline().map(|time| format!(", until {time}"));
        let [open, close] = VERBATIM;
        let reason = self.reason.as_deref().map(|reason| {
            let reason = cut(reason, MAX_QUOTED).replace(VERBATIM, "\"");
            format!(": {open}{reason}{close}")
        });
        String::from_iter(until.into_iter().chain(reason))
    }

    /// Returns the deadline for a sentence. It is not in RFC 3339 format, because commands show
    /// such a time as an age, which only suits the past.
    pub(crate) fn deadline(&self) -> Option<String> {
        let time = whole_seconds(self.until.as_deref()?);
        Some(time.replace('T', " ").replace('Z', " UTC"))
    }
}

impl From<&PauseNote> for PauseReport {
    fn from(note: &PauseNote) -> Self {
        let known = |text: &str| (!text.is_empty()).then(|| printable(text));
        let short = |text: &str| known(&cut(text, MAX_NAME));
        let time = |seconds| UNIX_EPOCH.checked_add(Duration::from_secs(seconds));
        Self {
            by: short(&note.by),
            since: short(&note.since),
            reason: note.reason.as_deref().and_then(known),
            until: note.until_unix.and_then(time).map(rfc3339),
            leader: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn description_has_only_the_known_parts_of_the_note() {
        let describe = |note: &PauseNote| PauseReport::from(note).describe();
        let note = PauseNote {
            by: "ada@web1".to_owned(),
            since: "2026-11-22T12:00:00.250Z".to_owned(),
            reason: Some("upgrade".to_owned()),
            until_unix: Some(1_800_000_000),
        };
        assert_eq!(
            describe(&note),
            "paused by ada@web1 since 2026-11-22T12:00:00Z, until 2027-01-15 08:00:00 UTC: “upgrade”"
        );
        assert_eq!(describe(&PauseNote::default()), "paused");
        let hostile = PauseNote {
            by: "\u{1b}[2J".to_owned(),
            until_unix: Some(u64::MAX),
            ..PauseNote::default()
        };
        assert!(!describe(&hostile).contains('\u{1b}'));
    }
}
