//! Pure: decides when a leader whose heartbeats have stopped is considered dead.
//!
//! A standby that gets no more heartbeats cannot tell whether the leader is gone or its own cable
//! is unplugged. So it first asks the other candidates, and probes the machines on the VIP's
//! network:
//!
//! - If a candidate still hears the leader, the heartbeat timeout restarts.
//! - If a candidate misses the heartbeats too, the leader is considered dead. The exception is a
//!   leader whose host replies to the probe, and that has either written to the store since its
//!   last heartbeat or removed this host from its voter list. In that case, only datagrams are
//!   being lost.
//! - If no candidate replies, the leader is considered dead only if another machine has replied to
//!   the probe and the leader's host has not. Otherwise this host may be the one that is cut off,
//!   and the decision is left to Consul's own failure detection.
//!
//! A consistent read that another machine has answered through the VIP's interface is treated like
//! a reply to the probe. A host restarts the heartbeat timeout if it has lost the store, or the IP
//! address at which other hosts reach it.
//!
//! Detection usually takes 0.4 to 1.4 s. It takes `liveness-ttl` for a second failure within 10 s,
//! if only the daemon dies in a group of two hosts, or if heartbeats do not pass (on Consul, at
//! least 5 s if the whole host is lost). When a firewall starts to block the heartbeats between all
//! hosts, the VIP moves once with `vouch: off`, or with more than 100 groups.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use crate::election::status::Holder;
use crate::election::time::Timestamp;

/// How long to wait for the other candidates' replies, in heartbeat intervals. The candidates are
/// asked this long before the heartbeat timeout expires.
const ANSWERS: u32 = 2;

/// How long the other candidates' replies stay valid. If the leader has not been deposed by then,
/// the candidates are asked again.
const ANSWERS_LAST: Duration = Duration::from_secs(1);

/// Returns when a standby that gets no more heartbeats should ask the other candidates whether they
/// still hear the leader. That is shortly before `heartbeat_timeout` has passed since the last
/// heartbeat. The leader states this timeout in each heartbeat.
pub fn doubted_at(
    last_heartbeat_at: Timestamp,
    heartbeat_timeout: Duration,
    interval: Duration,
) -> Timestamp {
    dead_at(last_heartbeat_at, heartbeat_timeout, interval).before(interval * ANSWERS)
}

fn dead_at(
    last_heartbeat_at: Timestamp,
    heartbeat_timeout: Duration,
    interval: Duration,
) -> Timestamp {
    last_heartbeat_at + heartbeat_timeout.max(interval * (ANSWERS + 1))
}

/// Tracks the heartbeats of the leader that this host sees in the lock.
#[derive(Debug)]
pub(crate) struct HeartbeatMonitor {
    leader: Holder,
    /// The earliest start of the heartbeat timeout. Heartbeats that were missing before this
    /// instant are ignored.
    since: Timestamp,
    heartbeat: Option<Heartbeat>,
    /// When this host last saw the leader write to its lock.
    wrote_at: Option<Timestamp>,
    /// Whether the leader currently lists this host as one of its voters. `Some(false)` means that
    /// the leader has removed this host, and `None` that it has never listed it.
    is_listed: Option<bool>,
    suspicion: Option<Suspicion>,
}

#[derive(Clone, Copy, Debug)]
struct Heartbeat {
    at: Timestamp,
    from: IpAddr,
    sequence: u64,
    heartbeat_timeout: Duration,
}

/// An ongoing check of whether the leader is dead, started because its heartbeats have stopped.
#[derive(Clone, Copy, Debug, Default)]
struct Suspicion {
    /// When the other candidates were first asked, and the sequence number of that query.
    since: Timestamp,
    first: u64,
    /// When the other candidates were last asked, and the sequence number of that query.
    queried_at: Timestamp,
    last: u64,
    /// Whether another candidate misses the leader's heartbeats too.
    is_shared: bool,
    /// Whether the leader's host has replied to a probe on the VIP's network.
    host_answers: bool,
    /// When another machine on the VIP's network replied to this host's probe.
    connected_at: Option<Timestamp>,
}

/// What a standby should do next, given the heartbeats and replies that it has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Do nothing before this instant. `None` if no heartbeat has arrived from this leader.
    Wait(Option<Timestamp>),
    /// Ask the other candidates whether they hear the leader. `first` is set for the query that
    /// starts a new check.
    Query { first: bool },
    /// The heartbeat timeout has expired, and no other candidate has reported hearing the leader.
    /// The candidates were first asked at `queried_at`.
    ///
    /// If `alone` is `true`, the leader must not be considered dead yet, for one of two reasons:
    ///
    /// - No other machine has replied, so this host may be the one that is cut off.
    /// - The leader shows other signs of life, so only its datagrams are being lost.
    TimedOut { queried_at: Timestamp, alone: bool },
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
        let (counts_from, heartbeat_timeout) =
            (heartbeat.at.max(self.since), heartbeat.heartbeat_timeout);
        let dead_at = dead_at(counts_from, heartbeat_timeout, interval);
        let Some(doubt) = self.suspicion else {
            let query_at = doubted_at(counts_from, heartbeat_timeout, interval);
            return match now < query_at {
                true => Verdict::Wait(Some(query_at)),
                false => Verdict::Query { first: true },
            };
        };
        let answered_at = dead_at.max(doubt.since + interval * ANSWERS);
        // A host whose link has just come back needs time to receive the leader's next heartbeat.
        let connected_at = doubt.connected_at.map(|at| at + interval * ANSWERS);
        let decided_at = match (doubt.is_shared, connected_at) {
            (false, Some(connected_at)) => answered_at.max(connected_at),
            (true, _) | (false, None) => answered_at,
        };
        let query_again_at = doubt.queried_at + interval;
        if now > decided_at + ANSWERS_LAST {
            return Verdict::Query { first: true };
        }
        if now >= decided_at {
            let has_written = self.wrote_at >= Some(heartbeat.at + interval * ANSWERS);
            let is_well = doubt.host_answers && (has_written || self.is_listed == Some(false));
            return Verdict::TimedOut {
                queried_at: doubt.since,
                alone: is_well || !doubt.is_shared && doubt.connected_at.is_none(),
            };
        }
        if now >= query_again_at {
            return Verdict::Query { first: false };
        }
        Verdict::Wait(Some(decided_at.min(query_again_at)))
    }

    /// Returns the time since the leader's last heartbeat, or since monitoring began if none has
    /// arrived.
    pub(crate) fn silence(&self, now: Timestamp) -> Duration {
        now.since(
            self.heartbeat
                .map_or(self.since, |last_heartbeat| last_heartbeat.at),
        )
    }

    /// Returns whether the leader's heartbeats are missing. That is so in two cases:
    ///
    /// - No heartbeat has arrived since this monitor was created or restarted.
    /// - A heartbeat is so overdue that this host is asking the other candidates whether they still
    ///   hear the leader.
    pub(crate) fn is_missed(&self) -> bool {
        self.suspicion.is_some() || self.heartbeat.is_none_or(|last| last.at < self.since)
    }

    /// Returns when the leader's last heartbeat arrived, if one has in this tenure.
    pub(crate) fn last_heartbeat_at(&self) -> Option<Timestamp> {
        self.heartbeat.map(|heartbeat| heartbeat.at)
    }

    /// Returns the heartbeat timeout that the leader's last heartbeat stated.
    pub(crate) fn heartbeat_timeout(&self) -> Option<Duration> {
        self.heartbeat.map(|heartbeat| heartbeat.heartbeat_timeout)
    }

    pub(crate) const fn is_undoubted(&self) -> bool {
        self.heartbeat.is_some() && self.suspicion.is_none()
    }

    /// Returns the address that the leader's heartbeats came from.
    pub(crate) fn leader_host(&self) -> Option<IpAddr> {
        self.heartbeat.map(|heartbeat| heartbeat.from)
    }

    /// Restarts the heartbeat timeout.
    pub(crate) fn restart(&mut self, now: Timestamp) {
        self.since = now;
        self.suspicion = None;
    }

    /// Forgets what the other candidates have said about whether they hear the leader. They must
    /// then be asked again before the leader is considered dead, which also gives its next
    /// heartbeat time to arrive.
    pub(crate) fn forget_answers(&mut self) {
        self.suspicion = None;
    }

    /// Records that the leader currently sends no heartbeats to this host. Missing heartbeats are
    /// ignored until a new one has arrived.
    pub(crate) fn require_new_heartbeat(&mut self, now: Timestamp) {
        self.heartbeat = None;
        self.restart(now);
    }

    /// Records a heartbeat, unless its sequence number shows that it is a duplicate or out of date.
    pub(crate) fn heartbeat(
        &mut self,
        (at, from): (Timestamp, SocketAddr),
        sequence: u64,
        heartbeat_timeout: Duration,
    ) {
        if self.heartbeat.is_some_and(|last| sequence <= last.sequence) {
            return;
        }
        self.heartbeat = Some(Heartbeat {
            at,
            from: from.ip(),
            sequence,
            heartbeat_timeout,
        });
        self.suspicion = None;
    }

    /// Records that the other candidates were asked whether they hear the leader.
    pub(crate) fn record_query(&mut self, now: Timestamp, query_id: u64, first: bool) {
        match &mut self.suspicion {
            Some(doubt) if !first => {
                doubt.queried_at = now;
                doubt.last = query_id;
            }
            Some(_) | None => {
                self.suspicion = Some(Suspicion {
                    since: now,
                    first: query_id,
                    queried_at: now,
                    last: query_id,
                    ..Suspicion::default()
                });
            }
        }
    }

    /// Records another candidate's reply. `ago` is the time since that candidate last heard the
    /// leader.
    pub(crate) fn answered(
        &mut self,
        now: Timestamp,
        query_id: u64,
        ago: Duration,
        interval: Duration,
    ) {
        let (Some(heartbeat), Some(doubt)) = (self.heartbeat, &mut self.suspicion) else {
            return;
        };
        if !(doubt.first..=doubt.last).contains(&query_id) {
            return;
        }
        // The leader is alive if the replying host has received a newer heartbeat than we have. The
        // same heartbeat reaches two hosts at slightly different times, so allow a margin of half
        // an interval.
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

    /// Records that the leader's host has replied to a probe on the VIP's network.
    pub(crate) const fn host_answered(&mut self) {
        if let Some(doubt) = &mut self.suspicion {
            doubt.host_answers = true;
        }
    }

    /// Records that another machine on the VIP's network has replied to this host's probe.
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

    /// Returns whether this host deposes a leader whose heartbeats no candidate receives. `lists`
    /// has, for each voter list seen, whether that list named this host.
    fn deposes(host_answers: bool, has_written: bool, lists: &[bool]) -> bool {
        let at = |beats| Timestamp::ZERO + INTERVAL * beats;
        let (session, value) = (SessionId::new("theirs"), "web2".to_owned());
        let mut monitor = HeartbeatMonitor::new(Holder { session, value }, at(0));
        monitor.heartbeat((at(0), ([192, 0, 2, 7], 8547).into()), 1, INTERVAL * 6);
        lists.iter().for_each(|names| monitor.saw_list(*names));
        monitor.record_query(at(4), 1, true);
        monitor.answered(at(4), 1, INTERVAL * 4, INTERVAL);
        if has_written {
            monitor.saw_write(at(5));
        }
        if host_answers {
            monitor.host_answered();
        }
        let verdict = monitor.verdict(at(6), INTERVAL);
        matches!(verdict, Verdict::TimedOut { alone: false, .. })
    }

    #[test]
    fn reachable_leader_is_not_deposed_if_store_shows_it_alive() {
        assert!(!deposes(true, true, &[true]));
        assert!(!deposes(true, false, &[true, false]));
        assert!(deposes(true, false, &[true]), "its daemon is dead");
        assert!(deposes(true, false, &[false]), "it may write no lists");
        assert!(deposes(false, true, &[true, false]), "nobody reaches it");
    }
}
