//! Pure: when a silent leader counts as dead.
//!
//! Two cases look alike to a standby that hears nothing any more: the leader is gone, or its own
//! cable is unplugged. So it first asks the other candidates, and the machines on the network of
//! the address:
//!
//! - If a candidate hears the leader, the doubt is over, and the silence is counted anew.
//! - If a candidate misses the leader, too, more than one host has noticed the silence, and the
//!   leader counts as dead. But not if its host answers on the network of the address, and it has written to
//!   the store during that silence or has taken this host off its list of voters: only datagrams are lost then.
//! - If no candidate answers, another machine on that network must have answered this host, and
//!   none on the leader's host. Otherwise this host is the one that is cut off, or nobody can tell,
//!   and Consul's own detection decides.
//!
//! A consistent read that another machine has answered through the interface of the address counts as an answer from
//! that network. A host that has lost the store, or the address at which others reach it, counts the silence anew.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use crate::election::status::Holder;
use crate::election::time::Timestamp;

/// How long to wait for the answers to a question, in heartbeat intervals. The question is sent
/// when this much is left of the time that the leader may be silent.
const ANSWERS: u32 = 2;

/// How long the answers count. If nothing could be decided by then, the others are asked anew.
const ANSWERS_LAST: Duration = Duration::from_secs(1);

/// Returns when to ask the others about a leader that was last heard at `heard_at`. A heartbeat says for how
/// long the leader may be silent.
pub fn doubted_at(heard_at: Timestamp, patience: Duration, interval: Duration) -> Timestamp {
    dead_at(heard_at, patience, interval).before(interval * ANSWERS)
}

fn dead_at(heard_at: Timestamp, patience: Duration, interval: Duration) -> Timestamp {
    heard_at + patience.max(interval * (ANSWERS + 1))
}

/// What was heard of the leader that this host sees in the key.
#[derive(Debug)]
pub(crate) struct HeartbeatMonitor {
    leader: Holder,
    /// Silence before this instant does not count.
    since: Timestamp,
    heartbeat: Option<Heartbeat>,
    /// When the leader was last seen to change its lock.
    wrote_at: Option<Timestamp>,
    /// Whether its list of voters names this host. `None` until one has.
    is_listed: Option<bool>,
    suspicion: Option<Suspicion>,
}

#[derive(Clone, Copy, Debug)]
struct Heartbeat {
    at: Timestamp,
    from: IpAddr,
    sequence: u64,
    patience: Duration,
}

/// A silence that is being looked into.
#[derive(Clone, Copy, Debug, Default)]
struct Suspicion {
    /// When the others were first asked, and the number of that question.
    since: Timestamp,
    first: u64,
    /// When the others were last asked, and the number of that question.
    asked_at: Timestamp,
    last: u64,
    /// Whether another candidate misses the leader, too.
    is_shared: bool,
    /// Whether the leader's host has answered on the network of the address.
    host_answers: bool,
    /// When another machine on the network of the address answered this host.
    connected_at: Option<Timestamp>,
}

/// What follows from what was heard, and what was not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Do nothing before this instant. `None` if the leader was never heard.
    Wait(Option<Timestamp>),
    /// Ask the others whether they hear the leader. `first` if this silence is not being looked
    /// into yet.
    Ask { first: bool },
    /// The leader is dead, as far as hosts can tell. The others were first asked at `asked_at`. If
    /// nothing but this host's own silence shows it, this host is `alone`, and may be the one that
    /// is cut off.
    Silent { asked_at: Timestamp, alone: bool },
}

impl HeartbeatMonitor {
    pub(crate) fn new(leader: Holder, now: Timestamp) -> Self {
        Self {
            leader,
            since: now,
            heartbeat: None,
            wrote_at: None,
            is_listed: None,
            suspicion: None,
        }
    }

    pub(crate) const fn leader(&self) -> &Holder {
        &self.leader
    }

    pub(crate) fn verdict(&self, now: Timestamp, interval: Duration) -> Verdict {
        let Some(heartbeat) = self.heartbeat else {
            return Verdict::Wait(None);
        };
        let (counts_from, patience) = (heartbeat.at.max(self.since), heartbeat.patience);
        let dead_at = dead_at(counts_from, patience, interval);
        let Some(doubt) = self.suspicion else {
            let ask_at = doubted_at(counts_from, patience, interval);
            return match now < ask_at {
                true => Verdict::Wait(Some(ask_at)),
                false => Verdict::Ask { first: true },
            };
        };
        let answered_at = dead_at.max(doubt.since + interval * ANSWERS);
        // A host that has just been connected again hears the leader one heartbeat later.
        let connected_at = doubt.connected_at.map(|at| at + interval * ANSWERS);
        let decided_at = match (doubt.is_shared, connected_at) {
            (false, Some(connected_at)) => answered_at.max(connected_at),
            (true, _) | (false, None) => answered_at,
        };
        let ask_again_at = doubt.asked_at + interval;
        if now > decided_at + ANSWERS_LAST {
            return Verdict::Ask { first: true };
        }
        if now >= decided_at {
            let has_written = self.wrote_at >= Some(heartbeat.at + interval * ANSWERS);
            let is_well = doubt.host_answers && (has_written || self.is_listed == Some(false));
            return Verdict::Silent {
                asked_at: doubt.since,
                alone: is_well || !doubt.is_shared && doubt.connected_at.is_none(),
            };
        }
        if now >= ask_again_at {
            return Verdict::Ask { first: false };
        }
        Verdict::Wait(Some(decided_at.min(ask_again_at)))
    }

    /// Returns for how long the leader has been silent.
    pub(crate) fn silence(&self, now: Timestamp) -> Duration {
        now.since(self.heartbeat.map_or(self.since, |heard| heard.at))
    }

    /// Returns whether the leader was never heard, or not since its silence was last looked into.
    pub(crate) fn is_missed(&self) -> bool {
        self.suspicion.is_some() || self.heartbeat.is_none_or(|last| last.at < self.since)
    }

    /// Returns when the leader was last heard, if it was heard in this tenure.
    pub(crate) fn heard_at(&self) -> Option<Timestamp> {
        self.heartbeat.map(|heartbeat| heartbeat.at)
    }

    /// Returns for how long the leader has said that it may be silent.
    pub(crate) fn patience(&self) -> Option<Duration> {
        self.heartbeat.map(|heartbeat| heartbeat.patience)
    }

    pub(crate) const fn is_undoubted(&self) -> bool {
        self.heartbeat.is_some() && self.suspicion.is_none()
    }

    /// Returns the address that the leader's heartbeats came from.
    pub(crate) fn leader_host(&self) -> Option<IpAddr> {
        self.heartbeat.map(|heartbeat| heartbeat.from)
    }

    /// Starts to count the silence anew.
    pub(crate) fn restart(&mut self, now: Timestamp) {
        self.since = now;
        self.suspicion = None;
    }

    /// Asks the others anew before this host judges the silence. The leader has time to be heard until
    /// they have answered.
    pub(crate) fn forget_answers(&mut self) {
        self.suspicion = None;
    }

    /// Records that the leader currently sends no heartbeats to this host. It must be heard again
    /// before its silence means anything.
    pub(crate) fn require_new_heartbeat(&mut self, now: Timestamp) {
        self.heartbeat = None;
        self.restart(now);
    }

    /// Records a heartbeat, unless it is an old one that was sent again.
    pub(crate) fn heartbeat(
        &mut self,
        (at, from): (Timestamp, SocketAddr),
        sequence: u64,
        patience: Duration,
    ) {
        if self.heartbeat.is_some_and(|last| sequence <= last.sequence) {
            return;
        }
        self.heartbeat = Some(Heartbeat {
            at,
            from: from.ip(),
            sequence,
            patience,
        });
        self.suspicion = None;
    }

    /// Records that the others were asked.
    pub(crate) fn asked(&mut self, now: Timestamp, question: u64, first: bool) {
        match &mut self.suspicion {
            Some(doubt) if !first => {
                doubt.asked_at = now;
                doubt.last = question;
            }
            Some(_) | None => {
                self.suspicion = Some(Suspicion {
                    since: now,
                    first: question,
                    asked_at: now,
                    last: question,
                    ..Suspicion::default()
                });
            }
        }
    }

    /// Records another candidate's answer: for how long it has not heard the leader.
    pub(crate) fn answered(
        &mut self,
        now: Timestamp,
        question: u64,
        ago: Duration,
        interval: Duration,
    ) {
        let (Some(heartbeat), Some(doubt)) = (self.heartbeat, &mut self.suspicion) else {
            return;
        };
        if !(doubt.first..=doubt.last).contains(&question) {
            return;
        }
        // If the other host has heard nothing after our last heartbeat, its answer shows no more
        // than we know. Only a clearly later heartbeat shows that the leader is alive.
        let last = heartbeat.at.max(self.since) + interval / 2;
        if now.since(last) > ago {
            self.restart(now);
        } else {
            doubt.is_shared = true;
        }
    }

    pub(crate) const fn saw_write(&mut self, now: Timestamp) {
        self.wrote_at = Some(now);
    }

    pub(crate) const fn saw_list(&mut self, names_this_host: bool) {
        if names_this_host || self.is_listed.is_some() {
            self.is_listed = Some(names_this_host);
        }
    }

    /// Records that the leader's host has answered on the network of the address.
    pub(crate) const fn host_answered(&mut self) {
        if let Some(doubt) = &mut self.suspicion {
            doubt.host_answers = true;
        }
    }

    /// Records that another machine on the network of the address has answered this host.
    pub(crate) fn connected(&mut self, at: Timestamp) {
        if let Some(doubt) = self.suspicion.as_mut().filter(|doubt| at >= doubt.since) {
            doubt.connected_at.get_or_insert(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::borrow::ToOwned;

    use super::*;
    use crate::election::session::SessionId;

    const INTERVAL: Duration = Duration::from_millis(50);

    /// Returns whether a leader is deposed that nobody hears, after this host has seen such lists of voters.
    fn deposes(host_answers: bool, has_written: bool, lists: &[bool]) -> bool {
        let at = |beats| Timestamp::ZERO + INTERVAL * beats;
        let (session, value) = (SessionId::new("theirs"), "web2".to_owned());
        let mut monitor = HeartbeatMonitor::new(Holder { session, value }, at(0));
        monitor.heartbeat((at(0), ([192, 0, 2, 7], 8547).into()), 1, INTERVAL * 6);
        lists.iter().for_each(|names| monitor.saw_list(*names));
        monitor.asked(at(4), 1, true);
        monitor.answered(at(4), 1, INTERVAL * 4, INTERVAL);
        if has_written {
            monitor.saw_write(at(5));
        }
        if host_answers {
            monitor.host_answered();
        }
        let verdict = monitor.verdict(at(6), INTERVAL);
        matches!(verdict, Verdict::Silent { alone: false, .. })
    }

    #[test]
    fn a_leader_whose_host_answers_stays_if_the_store_shows_that_it_misses_this_host() {
        assert!(!deposes(true, true, &[true]));
        assert!(!deposes(true, false, &[true, false]));
        assert!(deposes(true, false, &[true]), "its daemon is dead");
        assert!(deposes(true, false, &[false]), "it may write no lists");
        assert!(deposes(false, true, &[true, false]), "nobody reaches it");
    }
}
