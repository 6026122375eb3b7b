//! Pure: judges the check of `--check-id` by what this host's agent says about it.
//!
//! A check that fails without output looks like one that a restarted agent has not run yet, and one
//! that was deregistered looks like one that is not registered again yet. Only a restart of the
//! agent tells them apart, and a restart breaks the connections to it.

use alloc::string::String;
use core::time::Duration;

use super::time::Timestamp;

/// How often the agent is asked.
pub const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long the state of a check may be unknown: 15 s for a restart of the agent, and a poll before
/// and after it.
pub const GRACE: Duration = Duration::from_secs(16);

/// What one answer of the agent says about the check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// It passes, or only warns.
    Passing,
    /// It fails, or has not run yet.
    Critical {
        /// What it printed last.
        output: String,
    },
    /// The agent has no such check, or hides it from the token.
    Missing,
}

/// What is known about the check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The agent has never listed the check, or the check is left to the session.
    NeverSeen,
    /// It passes.
    Passing,
    /// The agent may have restarted, and has no result yet.
    NotRunYet,
    /// It was not seen passing for [`GRACE`], and is not known to fail.
    Stale,
    /// It fails.
    Critical {
        /// What it printed last; may be empty.
        output: String,
    },
    /// The agent had it, and has it no more.
    Dropped,
}

/// Judges one check. While the agent does not answer, the last verdict stays until it is stale.
#[derive(Clone, Debug)]
pub struct CheckJudge {
    /// The verdict at the last answer.
    last: Verdict,
    /// When the check last passed. As long as it was never seen: when the agent last answered.
    fresh_at: Timestamp,
    agent: Agent,
}

/// What has happened to the agent since the check last passed.
#[derive(Clone, Copy, Debug)]
enum Agent {
    Running,
    Interrupted,
    BackSince(Timestamp),
}

impl CheckJudge {
    /// Returns a judge that has seen nothing yet.
    pub fn new(now: Timestamp) -> Self {
        Self {
            last: Verdict::NeverSeen,
            fresh_at: now,
            agent: Agent::Running,
        }
    }

    /// Takes an answer of the agent.
    pub fn saw(&mut self, now: Timestamp, seen: Seen) {
        if matches!(self.agent, Agent::Interrupted) {
            self.agent = Agent::BackSince(now);
        }
        let is_starting = matches!(self.agent, Agent::BackSince(back) if now - back < GRACE);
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

    /// Takes an answer that does not list a check to which the session is bound.
    ///
    /// The check may be gone or only hidden from the token, so it is left to the session: Consul
    /// ends the session of a check that is gone, and refuses a new one.
    pub fn leave_to_session(&mut self, now: Timestamp) {
        self.last = Verdict::NeverSeen;
        self.saw(now, Seen::Missing);
    }

    /// Notes that a connection to the agent was refused or broke. The time that the agent gets to
    /// run the check counts from its next answer.
    pub fn interrupted(&mut self, _now: Timestamp) {
        self.agent = Agent::Interrupted;
    }

    /// Returns what is known now.
    pub fn verdict(&self, now: Timestamp) -> Verdict {
        let is_ill = matches!(self.last, Verdict::Critical { .. } | Verdict::Dropped);
        if is_ill || now - self.fresh_at < GRACE {
            self.last.clone()
        } else {
            Verdict::Stale
        }
    }

    /// Returns whether the agent has ever shown the check.
    pub fn was_seen(&self) -> bool {
        self.last != Verdict::NeverSeen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays one event every four seconds, and returns the first letter of each verdict; `?` is
    /// "not run yet". Events: `p`assing, `c`ritical, `s`ilently critical, `m`issing, `i`nterrupted,
    /// `l`eft to the session, and `.` for no answer.
    fn verdicts(events: &str) -> String {
        let mut now = Timestamp::ZERO;
        let mut judge = CheckJudge::new(now);
        let critical = |output: &str| Seen::Critical {
            output: output.to_owned(),
        };
        let play = |event| {
            now = now + GRACE / 4;
            match event {
                'p' => judge.saw(now, Seen::Passing),
                'c' => judge.saw(now, critical("refused")),
                's' => judge.saw(now, critical("")),
                'm' => judge.saw(now, Seen::Missing),
                'l' => judge.leave_to_session(now),
                'i' => judge.interrupted(now),
                _ => {}
            }
            match judge.verdict(now) {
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
    fn a_running_agent_is_believed() {
        assert_eq!(verdicts("pcpspmp"), "PCPCPDP");
        assert_eq!(verdicts("p..s"), "PPPC");
        assert_eq!(verdicts("pips"), "PPPC");
    }

    #[test]
    fn a_restarted_agent_gets_time_to_run_the_check() {
        assert_eq!(verdicts("pimsp"), "PP??P");
        assert_eq!(verdicts("pisssss"), "PP??SSC");
        assert_eq!(verdicts("pimmmmm"), "PP??SSD");
        assert_eq!(verdicts("pic"), "PPC");
    }

    #[test]
    fn unlisted_session_check_is_neither_failed_nor_stale() {
        assert_eq!(verdicts("plllllc"), "PNNNNNC");
        assert_eq!(verdicts("cl"), "CN");
        assert_eq!(verdicts("pilsp"), "PPN?P");
    }

    #[test]
    fn without_answers_everything_but_illness_becomes_stale() {
        assert_eq!(verdicts("piiiip"), "PPPPSP");
        assert_eq!(verdicts("mmmmm....m"), "NNNNNNNNSN");
        assert_eq!(verdicts("si...."), "CCCCCC");
    }
}
