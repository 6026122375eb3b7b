//! Pure: a group's recent changes of leader ("moves"), as stored in `<trigger key>/history`. The
//! election does not depend on the history.
//!
//! The new leader appends the move, with the cause that it observed. The old leader adds why it
//! stopped leading; the two writes may come in either order. If a third host has ended the session
//! of an unresponsive leader, only that host knows the cause, and adds it. The history also lists
//! when the group was paused.
//!
//! A move is always between hosts that had the VIP. A host that got only the lock is named in the
//! next move's cause.

mod reasons;
mod record;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use vip_base::calendar::{self, rfc3339};

use self::reasons::Reasons;
use crate::text::{cut, json, printable};
use crate::urls::cut_urls;

/// How many changes of leader are kept in a group's history.
pub const MOVES: usize = 50;

/// How many beginnings and ends of pauses are kept in a group's history.
const PAUSE_EVENTS: usize = 20;

/// The longest history that is read or written, in bytes.
const MAX_BYTES: usize = 16 * 1024;

/// The total size limit for the histories of all groups of a process, in bytes. Consul resends all
/// of them to every host whenever a lock changes. With more than about 40 groups, each keeps fewer
/// than [`MOVES`] moves, and with more than about 150, no pauses.
const SHARED_BYTES: usize = 64 * 1024;

/// The longest name or cause, in characters.
const MAX_TEXT: usize = 400;

const NO_REASON: &str = "unknown (the previous leader recorded no reason)";

/// One entry of the history: a host has become the leader, and has added the VIP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// When the host became the leader, in RFC 3339 format and by that host's clock.
    pub at: String,
    /// The last host that had the VIP before, if known. It equals `to` if the same host has become
    /// the leader again.
    pub from: Option<String>,
    pub to: String,
    /// Why the leader changed, as a sentence, if known.
    pub cause: Option<String>,
}

impl Move {
    /// Returns the cause for display, or a placeholder if the cause is unknown.
    pub fn why(&self) -> &str {
        self.cause.as_deref().unwrap_or(NO_REASON)
    }

    /// Returns whether the other hosts have yet to add to the cause, as far as the cause shows.
    pub fn lacks_reason(&self) -> bool {
        let reasons = self.reasons();
        reasons.leader.is_none() || !reasons.interim.is_empty()
    }

    /// Returns whether this change of leader was a failover: a holder of the lock became
    /// unresponsive or lost the lock without a handover, and so has not logged the change itself.
    pub fn is_failover(&self) -> bool {
        let Reasons { leader, interim } = self.reasons();
        let leader = self.from.clone().map(|from| (from, leader));
        leader.into_iter().chain(interim).any(|(host, why)| {
            why.as_ref()
                .is_some_and(|why| why.contains(&unreachable_cause(&host)))
                || why == PreviousEnd::Lost.cause(Some(&host))
        })
    }

    fn reasons(&self) -> Reasons {
        Reasons::parse(self.cause.as_deref())
    }
}

/// An entry of the history that says that a pause has begun or ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseEvent {
    /// When it happened, in RFC 3339 format and by the clock of the machine that recorded it.
    pub at: String,
    /// What happened, as a sentence that names the operator and the reason.
    pub what: String,
}

impl PauseEvent {
    /// Returns an event that happens now.
    pub fn now(what: String) -> Self {
        let at = rfc3339(SystemTime::now());
        Self { at, what }
    }

    /// Returns a copy that is safe to print. URLs stay whole, because an operator has written them
    /// for others to follow, as to a ticket.
    fn sanitized(&self) -> Self {
        let [at, what] = [&self.at, &self.what].map(|text| cut(&printable(text), MAX_TEXT));
        Self { at, what }
    }
}

/// A leadership event that a host records in the group's history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The host has become the leader, and has added the VIP.
    Began(Takeover),
    /// The host got the lock, but stopped leading before it had added the VIP. Contains the reason,
    /// if only this host knows it.
    NeverBegan(Takeover, Option<String>),
    /// The host has stopped leading, for this reason.
    Ended(String),
    /// The host has stopped leading because it was drained. Who drained it is looked up in the
    /// drain key.
    Drained,
    /// The host has stopped leading because of the switchover request with this store index.
    Switchover(Option<u64>),
    /// The host has ended another host's leadership, without taking the lock itself.
    Deposed {
        leader: String,
        /// When the last heartbeat from the deposed leader arrived.
        unreachable_since: SystemTime,
    },
    /// A pause has begun or ended. Whoever changes the pause's key records this.
    Pause(PauseEvent),
}

/// What a host has observed when it got the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Takeover {
    pub at: SystemTime,
    /// The lock's previous holder.
    pub after: Option<SeenHolder>,
    pub previous_end: PreviousEnd,
}

/// A host that was seen to hold the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeenHolder {
    pub name: String,
    /// When the host was first seen to hold the lock.
    pub since: SystemTime,
    /// Whether the VIP was seen to be up while the host held the lock. It lets the first move of a
    /// new or deleted history name the host.
    pub had_vip: bool,
}

/// The users who requested a drain or a switchover, as recorded in the store.
#[derive(Default)]
pub(crate) struct Requesters {
    pub(crate) drain: Option<String>,
    /// The last switchover request whose author is known, as
    /// `(store index of the request, user name)`.
    ///
    /// A newer request may exist, since requests written manually record no
    /// author. So attribute a request to this user only if its store index matches.
    pub(crate) switchover: Option<(u64, String)>,
}

/// How the previous leader stopped leading, as observed by the new leader.
///
/// A new leader may observe several of these. The history records the most informative one, so the
/// variants are ordered from least to most informative.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum PreviousEnd {
    #[default]
    None,
    /// The lock was held by the session of this host's previous daemon process.
    Adopted,
    Released,
    /// The lock became free without a clean release, as when its session expires.
    Lost,
    Unreachable,
    Forced,
}

impl PreviousEnd {
    fn cause(self, from: Option<&str>) -> Option<String> {
        Some(match (self, from) {
            (Self::Forced, _) => "forced by `vip-elector failover --force`".to_owned(),
            (Self::Unreachable, Some(from)) => unreachable_cause(from),
            (Self::Lost, Some(from)) => format!("{from} lost the lock without a handover"),
            (Self::None | Self::Adopted | Self::Released | Self::Lost | Self::Unreachable, _) => {
                return None;
            }
        })
    }
}

/// A group's history of leader changes, as stored in its `history` key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The changes of leader, oldest first.
    pub moves: Vec<Move>,
    /// The beginnings and ends of pauses, oldest first.
    pub pauses: Vec<PauseEvent>,
    /// The name of the last leader and the reason why it stopped leading. They are kept here until
    /// the next leader adds the change of leader to `moves`. The name is empty if no host is known
    /// to have had the VIP.
    ended: Option<(String, Option<String>)>,
}

/// The JSON format in which a group's history of leader changes is stored.
///
/// Host names and causes repeat, so each is stored only once, in `texts`. An item of `moves` is
/// `(time, from, to, cause)`. The time is in Unix milliseconds, and the other three are indexes
/// into `texts`.
#[derive(Default, Serialize, Deserialize)]
struct Wire {
    texts: Vec<String>,
    moves: Vec<(u64, Option<usize>, usize, Option<usize>)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ended: Option<(String, Option<String>)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pauses: Vec<PauseEvent>,
}

/// Returns the key of a group's history. On etcd, a lock is read as the key range from
/// `<trigger key>/holder` to `<trigger key>/lock`. This key must sort outside that range, or every
/// read of the lock would also return the history.
pub fn key(trigger_key: &str) -> String {
    format!("{trigger_key}/history")
}

impl History {
    /// Parses the content of a history key; `None` if it is malformed or too long.
    pub(crate) fn parse(content: &[u8]) -> Option<Self> {
        let content = Some(content).filter(|bytes| bytes.len() <= MAX_BYTES)?;
        let wire: Wire = serde_json::from_slice(content).ok()?;
        let text = |slot: usize| wire.texts.get(slot).map(|text| line(text));
        let newest = wire
            .moves
            .iter()
            .skip(wire.moves.len().saturating_sub(MOVES));
        let moves = newest.map(|&(at, from, to, cause)| {
            Some(Move {
                at: rfc3339(UNIX_EPOCH.checked_add(Duration::from_millis(at))?),
                from: from.and_then(text),
                to: text(to)?,
                cause: cause.and_then(text),
            })
        });
        let mut history = Self {
            moves: moves.collect::<Option<_>>()?,
            pauses: Vec::from_iter(
                newest_pauses(&wire.pauses)
                    .iter()
                    .map(PauseEvent::sanitized),
            ),
            ended: wire
                .ended
                .map(|(host, why)| (line(&host), why.as_deref().map(line))),
        };
        history.link_moves();
        Some(history)
    }

    /// Serializes the history, dropping the oldest moves that do not fit. All histories of a
    /// process share one size budget, which is divided by the number of `groups`. The latest move
    /// is always included. Pauses get at most a third of the space.
    pub(crate) fn to_bytes(&self, groups: usize) -> Vec<u8> {
        let capacity = MAX_BYTES.min(SHARED_BYTES / groups.max(1));
        let mut pauses = newest_pauses(&self.pauses);
        while let [_, newer @ ..] = pauses
            && json(&pauses).len() > capacity / 3
        {
            pauses = newer;
        }
        let mut wire = Wire {
            ended: self.ended.clone(),
            pauses: pauses.to_vec(),
            ..Wire::default()
        };
        // Strings and numbers always serialise.
        let mut fitting = serde_json::to_vec(&wire).unwrap_or_default();
        for one in self.moves.iter().rev().take(MOVES) {
            let mut slot = |text: &String| {
                wire.texts
                    .iter()
                    .position(|known| known == text)
                    .unwrap_or_else(|| {
                        wire.texts.push(text.clone());
                        wire.texts.len() - 1
                    })
            };
            let at = milliseconds(&one.at).unwrap_or_default();
            let (from, to) = (one.from.as_ref().map(&mut slot), slot(&one.to));
            let cause = one.cause.as_ref().map(slot);
            wire.moves.insert(0, (at, from, to, cause));
            let longer = serde_json::to_vec(&wire).unwrap_or_default();
            if longer.len() > capacity && wire.moves.len() > 1 {
                break;
            }
            fitting = longer;
        }
        fitting
    }

    /// If `event` says that `host` became the leader, returns the history entry for that change of
    /// leader. Returns `None` if there is no such entry, or for any other event.
    pub fn move_of(&self, host: &str, event: &Event) -> Option<&Move> {
        let Event::Began(Takeover { at, .. }) = event else {
            return None;
        };
        let at = rfc3339(*at);
        self.moves
            .iter()
            .find(|moved| moved.to == host && moved.at == at)
    }
}

fn newest_pauses(all: &[PauseEvent]) -> &[PauseEvent] {
    &all[all.len().saturating_sub(PAUSE_EVENTS)..]
}

fn unreachable_cause(leader: &str) -> String {
    format!("{leader} fell silent")
}

fn milliseconds(at: &str) -> Option<u64> {
    let seconds = calendar::parse(at)?
        .duration_since(UNIX_EPOCH)
        .ok()?
        .as_secs();
    let (_, fraction) = at.strip_suffix('Z')?.split_once('.')?;
    Some(seconds * 1000 + fraction.parse::<u64>().ok()?)
}

/// Sanitizes a name or a cause. URLs are cut because versions up to 0.9 stored them whole.
fn line(text: &str) -> String {
    cut(&printable(&cut_urls(text)), MAX_TEXT)
}

#[cfg(test)]
mod tests;
