//! Pure: evaluates the Consul health check named by `--check-id`, from the local agent's reports.
//!
//! Two reports are ambiguous. A check that fails without output looks like one that a restarted
//! agent has not run yet. A deregistered check looks like one that a restarted agent has not
//! registered again yet. The cases differ only in whether the agent has restarted, which shows as a
//! broken connection to the agent.
//!
//! The agent also omits a check that the ACL token may not read. For a check to which the session
//! is bound, Consul's catalog tells the two apart; see [`CheckTracker::saw_catalog`].
//!
//! Three cases are noticed late or never. A daemon that starts after the agent has removed a check
//! that is still in the catalog does not notice the removal. A check that is deregistered while
//! Consul's servers are unreachable counts as removed only once they respond again. And the grace
//! period starts again for as long as the agent reaches a server that has no raft leader, as on the
//! minority's side of a partition.

use alloc::string::String;
use core::time::Duration;

use super::time::Timestamp;

/// How often the Consul agent is polled for the state of the check.
pub const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long the state of a check may be unknown: 15 s for a restart of the Consul agent, plus one
/// poll interval before and after the restart.
pub const GRACE: Duration = Duration::from_secs(16);

/// The state of the health check in one response of the Consul agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// The check is passing or warning.
    Passing,
    /// The check fails, or has not run yet.
    Critical {
        /// The check's latest output.
        output: String,
    },
    /// The agent has no such check, or the ACL token may not see it.
    Missing,
}

/// The evaluated state of the health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The Consul agent does not list the check, but that is not treated as a failure.
    ///
    /// Usually the agent has never listed the check. This state is also used if a check to which
    /// the session is bound disappears from the list, unless the catalog still shows the check.
    NeverSeen,
    /// The check passes.
    Passing,
    /// The Consul agent may have restarted, and has no result for the check yet.
    NotRunYet,
    /// The check has not been seen passing for [`GRACE`], but is not known to fail.
    Stale,
    /// The check fails.
    Critical {
        /// The check's latest output, which may be empty.
        output: String,
    },
    /// The check was registered earlier, and has been removed from the agent.
    Dropped,
}

/// Tracks the state of one Consul health check, by the responses of the local agent.
///
/// If the agent stops responding, the tracker keeps reporting the check's last known state. After a
/// grace period it reports `Stale` instead, unless the check had failed or was removed.
#[derive(Clone, Debug)]
pub struct CheckTracker {
    /// The check's state, as evaluated after the agent's latest response.
    last: Verdict,
    /// When the check was last known to be fine: when it last passed or, in the state `NeverSeen`,
    /// when the agent last responded. The state becomes stale one grace period later. An outage of
    /// Consul's servers advances this time too.
    fresh_at: Timestamp,
    agent: Agent,
    absence: Absence,
}

/// What it means if the agent does not list a check to which the session is bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Absence {
    /// The check may only be hidden from the ACL token. If the check is really gone from the
    /// catalog, Consul ends the session and refuses a new one.
    LeftToSession,
    /// The agent has listed the check, and the catalog has not been read since.
    Unexplained,
    /// The token may read the check, so the agent has removed it. The catalog still has the check,
    /// so Consul does not end the session.
    Removed,
}

/// Whether the connection to the Consul agent has broken since the check last passed, which
/// suggests a restart of the agent.
#[derive(Clone, Copy, Debug)]
enum Agent {
    Running,
    Interrupted,
    ReachableSince(Timestamp),
}

impl CheckTracker {
    /// Returns a tracker that has received no response from the agent yet.
    pub fn new(now: Timestamp) -> Self {
        Self {
            last: Verdict::NeverSeen,
            fresh_at: now,
            agent: Agent::Running,
            absence: Absence::LeftToSession,
        }
    }

    /// Records the state of the check from a response of the agent.
    pub fn saw(&mut self, now: Timestamp, seen: Seen) {
        if matches!(self.agent, Agent::Interrupted) {
            self.agent = Agent::ReachableSince(now);
        }
        if seen != Seen::Missing {
            self.absence = Absence::Unexplained;
        }
        let is_starting = matches!(self.agent, Agent::ReachableSince(back) if now - back < GRACE);
        self.last = match seen {
            Seen::Passing => {
                self.fresh_at = now;
                self.agent = Agent::Running;
                Verdict::Passing
            }
            Seen::Missing if !self.was_seen() => {
                self.fresh_at = now;
                Verdict::NeverSeen
            }
            Seen::Missing if is_starting => Verdict::NotRunYet,
            Seen::Missing => Verdict::Dropped,
            Seen::Critical { output } if output.is_empty() && is_starting => Verdict::NotRunYet,
            Seen::Critical { output } => Verdict::Critical { output },
        };
    }

    /// Records that the agent's response does not list a check to which the session is bound. That
    /// is a failure only if [`saw_catalog`](Self::saw_catalog) has shown the check to be removed.
    pub fn saw_unlisted(&mut self, now: Timestamp) {
        self.last = match self.absence {
            Absence::Removed => Verdict::Dropped,
            Absence::LeftToSession | Absence::Unexplained => Verdict::NeverSeen,
        };
        self.saw(now, Seen::Missing);
    }

    /// Records whether the catalog shows a check that the agent no longer lists. The catalog must
    /// have been read after the check has disappeared from the agent's list.
    ///
    /// An agent caches a token's rights for 30 s, while the servers apply a change at once. So if a
    /// revoked right hides the check on the agent, it hides the check in the catalog too. After a
    /// grant, however, only the catalog shows the check for a while. A check that has been hidden
    /// is therefore left to the session until the agent lists it again.
    pub fn saw_catalog(&mut self, shows_check: bool) {
        self.absence = match shows_check && self.needs_catalog() {
            true => Absence::Removed,
            false => Absence::LeftToSession,
        };
    }

    /// Returns whether the catalog should be read if the agent does not list the check.
    pub fn needs_catalog(&self) -> bool {
        self.absence != Absence::LeftToSession
    }

    /// Records that the agent is alive, and reports that Consul's servers have no raft leader.
    ///
    /// An agent does not list its checks while it tries to report changes to the servers, which can
    /// take over 30 s without a raft leader. The grace period therefore starts again, unless it has
    /// already ended.
    pub fn saw_no_raft_leader(&mut self, now: Timestamp) {
        if now - self.fresh_at < GRACE {
            self.fresh_at = now;
        }
    }

    /// Records that a connection to the agent was refused or broke. The agent may have restarted,
    /// so it gets a grace period to run the check, starting at its next response.
    pub fn interrupted(&mut self, _now: Timestamp) {
        self.agent = Agent::Interrupted;
    }

    /// Returns the state of the check at `now`. A failed or removed check never becomes stale.
    pub fn verdict(&self, now: Timestamp) -> Verdict {
        let is_ill = matches!(self.last, Verdict::Critical { .. } | Verdict::Dropped);
        if is_ill || now - self.fresh_at < GRACE {
            self.last.clone()
        } else {
            Verdict::Stale
        }
    }

    /// Returns whether the agent has ever listed the check.
    pub fn was_seen(&self) -> bool {
        self.last != Verdict::NeverSeen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds one event every four seconds, and returns the first letter of each resulting verdict,
    /// with `?` for "not run yet". The events are `p` passing, `c` critical, `s` critical without
    /// output, `m` missing, `i` connection interrupted, `o` no raft leader, and `.` no response.
    /// `l` is a missing check to which the session is bound; with `C` the catalog shows that check,
    /// and with `H` it does not.
    fn verdicts(events: &str) -> String {
        let mut now = Timestamp::ZERO;
        let mut tracker = CheckTracker::new(now);
        let critical = |output: &str| Seen::Critical {
            output: output.to_owned(),
        };
        let play = |event| {
            now = now + GRACE / 4;
            match event {
                'p' => tracker.saw(now, Seen::Passing),
                'c' => tracker.saw(now, critical("refused")),
                's' => tracker.saw(now, critical("")),
                'm' => tracker.saw(now, Seen::Missing),
                'l' => tracker.saw_unlisted(now),
                'C' | 'H' => {
                    tracker.saw_catalog(event == 'C');
                    tracker.saw_unlisted(now);
                }
                'o' => tracker.saw_no_raft_leader(now),
                'i' => tracker.interrupted(now),
                _ => {}
            }
            match tracker.verdict(now) {
                Verdict::NeverSeen => 'N',
                Verdict::Passing => 'P',
                Verdict::NotRunYet => '?',
                Verdict::Stale => 'S',
                Verdict::Critical { .. } => 'C',
                Verdict::Dropped => 'D',
            }
        };
        events.chars().map(play).collect()
    }

    #[test]
    fn health_check_changes_normally_take_effect_without_a_grace_period() {
        assert_eq!(verdicts("pcpspmp"), "PCPCPDP");
        assert_eq!(verdicts("p..s"), "PPPC");
        assert_eq!(verdicts("pips"), "PPPC");
    }

    #[test]
    fn restarted_agent_gets_grace_period_to_run_check() {
        assert_eq!(verdicts("pimsp"), "PP??P");
        assert_eq!(verdicts("pisssss"), "PP??SSC");
        assert_eq!(verdicts("pimmmmm"), "PP??SSD");
        assert_eq!(verdicts("pic"), "PPC");
    }

    #[test]
    fn health_check_not_listed_by_consul_agent_is_not_reported_as_failed_or_stale() {
        assert_eq!(verdicts("plllllc"), "PNNNNNC");
        assert_eq!(verdicts("cl"), "CN");
        assert_eq!(verdicts("pilsp"), "PPN?P");
    }

    #[test]
    fn unlisted_check_counts_as_removed_while_catalog_shows_it() {
        assert_eq!(verdicts("plClp"), "PNDDP");
        assert_eq!(verdicts("plCH"), "PNDN");
        assert_eq!(verdicts("piCClCC"), "PP??SSD");
    }

    /// After a grant, the catalog shows the check up to 30 s before the agent does.
    #[test]
    fn catalog_does_not_prove_removal_of_check_that_was_hidden() {
        assert_eq!(verdicts("lCCp"), "NNNP");
        assert_eq!(verdicts("pHCCp"), "PNNNP");
    }

    #[test]
    fn silence_of_agent_counts_from_return_of_raft_leader() {
        assert_eq!(verdicts("p.oooooo....p"), "PPPPPPPPPPPSP");
        assert_eq!(verdicts("p....oo"), "PPPPSSS");
        assert_eq!(verdicts("cooo"), "CCCC");
    }

    #[test]
    fn check_state_becomes_stale_when_agent_stops_responding() {
        assert_eq!(verdicts("piiiip"), "PPPPSP");
        assert_eq!(verdicts("mmmmm....m"), "NNNNNNNNSN");
        assert_eq!(verdicts("si...."), "CCCCCC");
    }
}
