//! Pure: the format of the key `<trigger key>/pause`, whose existence pauses a group.
//!
//! The content is a JSON object. An operator's command writes the fields of [`PauseNote`], and the
//! leader adds `leader` and `leader_drained`. A key with any other content pauses the group too.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use vip_core::election::pause::{Pause, PausedLeader};

use crate::entries::{Entry, is_trigger_value};
use crate::text::json;

/// The longest content that is read, in bytes. A longer key counts as empty.
const MAX_CONTENT: usize = 8192;

/// The longest reason that a command may write, in bytes. Even with every byte escaped, the key
/// stays short enough to be read.
pub const MAX_REASON: usize = 1000;

const LEADER: &str = "leader";
const LEADER_DRAINED: &str = "leader_drained";

/// Who has paused a group, when, why, and for how long.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct PauseNote {
    /// The user and the host that ran the command. Empty if unknown.
    pub by: String,
    /// When the group was paused, in RFC 3339 format. Empty if unknown.
    pub since: String,
    /// The operator's reason, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// When the pause's key is to be deleted, in seconds since the Unix epoch. With `None`, only an
    /// operator ends the pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until_unix: Option<u64>,
}

impl PauseNote {
    /// Returns the note of `pause`, or an empty note if the key's content is malformed. The texts
    /// are not validated.
    pub fn of(pause: &Pause) -> Self {
        serde_json::from_slice(&pause.content).unwrap_or_default()
    }

    /// Returns whether the pause has a deadline that `now` has reached.
    pub fn is_over(&self, now: SystemTime) -> bool {
        let now = now
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        self.until_unix.is_some_and(|until| until <= now.as_secs())
    }

    /// Returns the content for the pause's key. If this note replaces that of a current pause, pass
    /// that pause's `leader`, which may be down and unable to record itself again.
    pub fn to_bytes(&self, leader: Option<&PausedLeader>) -> Vec<u8> {
        let content = json(self);
        match leader {
            Some(leader) => with_leader(&content, leader),
            None => content,
        }
    }
}

/// Parses the pause's key.
pub(crate) fn read(entry: Entry) -> Pause {
    let content = Some(entry.value).filter(|content| content.len() <= MAX_CONTENT);
    let content = content.unwrap_or_default();
    let fields = fields(&content);
    let value = fields.get(LEADER).and_then(Value::as_str);
    let leader = value.filter(|value| is_trigger_value(value));
    Pause {
        index: entry.index,
        leader: leader.map(|value| PausedLeader {
            value: value.to_owned(),
            is_drained: fields.get(LEADER_DRAINED) == Some(&Value::Bool(true)),
        }),
        content: content.into(),
    }
}

/// Returns `content` with `leader` as the paused leader. All other fields are kept, including
/// unknown ones.
pub(crate) fn with_leader(content: &[u8], leader: &PausedLeader) -> Vec<u8> {
    let mut fields = fields(content);
    fields.insert(LEADER.to_owned(), leader.value.as_str().into());
    fields.insert(LEADER_DRAINED.to_owned(), leader.is_drained.into());
    json(&fields)
}

fn fields(content: &[u8]) -> Map<String, Value> {
    serde_json::from_slice(content).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::entries::{self, pause_key};

    fn keys(name: String, content: &[u8]) -> vip_core::election::pause::PauseKeys {
        let entry = Entry {
            value: content.to_vec(),
            session: None,
            index: 7,
        };
        entries::read("key", 7, [(name, entry)]).0.pause
    }

    fn stored(content: &[u8]) -> Pause {
        keys(pause_key("key"), content).current.unwrap()
    }

    fn web1() -> PausedLeader {
        PausedLeader {
            value: "web1".to_owned(),
            is_drained: true,
        }
    }

    #[test]
    fn recording_leader_keeps_note_and_unknown_fields() {
        let content = with_leader(br#"{"by":"ann","until_unix":60,"ticket":4}"#, &web1());
        let pause = stored(&content);
        assert_eq!(pause.leader, Some(web1()));
        assert_eq!(fields(&content)["ticket"], 4);
        let note = PauseNote::of(&pause);
        assert_eq!(note.by, "ann");
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        assert!(!note.is_over(at(59)) && note.is_over(at(60)));
    }

    #[test]
    fn malformed_key_pauses_group_without_deadline() {
        let long = vec![b' '; MAX_CONTENT + 1];
        for content in [&b""[..], b"[1]", br#"{"leader":"a/b"}"#, &long] {
            let pause = stored(content);
            assert_eq!(pause.leader, None);
            assert!(!PauseNote::of(&pause).is_over(SystemTime::now()));
            let recorded = stored(&with_leader(&pause.content, &web1()));
            assert_eq!(recorded.leader, Some(web1()));
        }
    }

    #[test]
    fn note_with_longest_reason_can_be_read() {
        let note = PauseNote {
            reason: Some("\u{1}".repeat(MAX_REASON)),
            ..PauseNote::default()
        };
        assert_eq!(PauseNote::of(&stored(&note.to_bytes(Some(&web1())))), note);
    }

    #[test]
    fn host_ignores_pause_unless_its_entry_says_otherwise() {
        let ignored_by = |extra: &str| {
            let secret = "0".repeat(64);
            let entry = format!(r#"{{"peer":"10.0.0.1:1","secret":"{secret}"{extra}}}"#);
            keys(entries::member_key("key", "web1"), entry.as_bytes()).ignored_by
        };
        assert_eq!(ignored_by(""), ["web1"]);
        assert!(ignored_by(r#","pause":true"#).is_empty());
    }
}
