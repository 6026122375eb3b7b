//! Pure: derives a health value from the Consul agent's successive reports of one check.

use std::time::Duration;

use vip_core::election::check::{CheckTracker, Seen, Verdict};
use vip_core::election::health::Health;
use vip_core::election::time::Timestamp;

use super::evaluate::{self, Listed, Shown, Warning};
use crate::config::CheckMode;

/// How long a previously passing check may be missing, or critical without output, before the host
/// becomes unhealthy. A Consul agent briefly removes its checks during a reload.
const BLIP: Duration = Duration::from_millis(900);

/// The state of one check that is polled from the Consul agent.
pub(super) struct PolledCheck {
    id: String,
    tracker: CheckTracker,
    blip_since: Option<Timestamp>,
    /// The check's warning in the last accepted response from the agent, if any.
    warning: Option<Warning>,
    /// Whether this check is bound to the session, but listed by neither the Consul agent nor the
    /// catalog. Its `warning` state then goes unnoticed. Never true for `serfHealth`, which no
    /// agent lists because it exists only in the catalog.
    pub(super) is_hidden: bool,
    /// Whether the agent has stopped listing this check, and only the catalog can tell whether the
    /// check was removed or is hidden from the token.
    pub(super) needs_catalog: bool,
}

impl PolledCheck {
    pub(super) fn new(id: &str, now: Timestamp) -> Self {
        Self {
            id: id.to_owned(),
            tracker: CheckTracker::new(now),
            blip_since: None,
            warning: None,
            is_hidden: false,
            needs_catalog: false,
        }
    }

    /// Notes that the agent may have restarted.
    pub(super) fn interrupted(&mut self, now: Timestamp) {
        self.tracker.interrupted(now);
    }

    /// Notes that the agent may be silent only because Consul's servers have no raft leader.
    pub(super) fn saw_no_raft_leader(&mut self, now: Timestamp) {
        self.tracker.saw_no_raft_leader(now);
    }

    /// Processes one poll of the agent. `shown` is `None` if the agent denied access to its checks.
    /// `looked_up` is whether the catalog shows the check, if that was read for `needs_catalog`.
    pub(super) fn take(
        &mut self,
        now: Timestamp,
        shown: Option<&Shown>,
        looked_up: Option<bool>,
        mode: CheckMode,
        listed: &Listed,
    ) {
        if shown.is_none() && mode == CheckMode::Watch && self.tracker.was_seen() {
            // The agent now denies access to a check that it showed before. Record nothing, so that
            // the last result becomes stale over time.
            return;
        }
        let state = shown.and_then(|shown| shown.states.get(&self.id));
        let seen = state.cloned().unwrap_or(Seen::Missing);
        let is_unlisted = mode == CheckMode::Session && state.is_none();
        // A denial says nothing about the check, whatever the catalog shows.
        let looked_up = shown.map_or(Some(false), |_| looked_up);
        if let Some(shows_check) = looked_up.filter(|_| is_unlisted) {
            self.tracker.saw_catalog(shows_check);
        }
        self.needs_catalog = is_unlisted && self.tracker.needs_catalog();
        if self.may_be_blip(now, &seen, listed) && now - *self.blip_since.get_or_insert(now) < BLIP
        {
            return;
        }
        self.blip_since = None;
        let in_catalog = listed.seen.as_ref();
        self.is_hidden = is_unlisted
            && !self.needs_catalog
            && in_catalog.is_none_or(|seen| *seen == Seen::Missing)
            && self.id != evaluate::SERF_HEALTH;
        self.warning = shown.and_then(|shown| shown.warnings.get(&self.id).cloned());
        match (seen, mode) {
            (Seen::Missing, CheckMode::Session) => self.tracker.saw_unlisted(now),
            (seen, CheckMode::Session | CheckMode::Watch) => self.tracker.saw(now, seen),
        }
    }

    /// Returns this host's health, judged by this Consul check alone.
    pub(super) fn health(&self, now: Timestamp, mode: CheckMode, listed: &Listed) -> Health {
        let id = &self.id;
        let by_agent = match self.tracker.verdict(now) {
            Verdict::NeverSeen | Verdict::Passing => match &self.warning {
                Some(warning) if warning.is_failure => Health::Failing {
                    reason: warning.what.clone(),
                    interval: warning.interval,
                },
                Some(_) | None => Health::Good,
            },
            Verdict::NotRunYet => Health::Unknown,
            Verdict::Stale => Health::Stale,
            Verdict::Critical { output } => evaluate::critical(id, &output),
            Verdict::Dropped if mode == CheckMode::Session => evaluate::removed(id),
            Verdict::Dropped => evaluate::missing(id),
        };
        if mode == CheckMode::Session || self.tracker.was_seen() {
            return by_agent;
        }
        // The agent has never listed this check, and it is not attached to a Consul session, so
        // Consul will not act on a failure for us. Look in the catalog too, since some checks, like
        // `serfHealth`, exist only there.
        evaluate::sum([listed.health.clone(), by_agent])
    }

    /// Returns the check's warning text for the host's report, if it has a warning that does not
    /// affect the health.
    pub(super) fn harmless_warning(&self, now: Timestamp) -> Option<String> {
        let warning = self
            .warning
            .as_ref()
            .filter(|warning| !warning.is_failure)?;
        (self.tracker.verdict(now) == Verdict::Passing).then(|| warning.what.for_group().to_owned())
    }

    fn may_be_blip(&self, now: Timestamp, seen: &Seen, listed: &Listed) -> bool {
        let has_no_result = match seen {
            Seen::Passing => false,
            Seen::Critical { output } => output.is_empty(),
            Seen::Missing => true,
        };
        // A reloading Consul agent briefly reports checks as missing or without a result, and we
        // want to ignore that. Such temporary states never reach the catalog, so a state that the
        // catalog also shows is real.
        let in_catalog = listed.seen.as_ref();
        has_no_result && in_catalog != Some(seen) && self.tracker.verdict(now) == Verdict::Passing
    }
}

#[cfg(test)]
mod tests {
    use vip_core::election::check::POLL_INTERVAL;

    use super::*;

    /// Simulates one poll per character of `answers`, and returns one character for the health
    /// after each.
    ///
    /// Input: `p` passing, `s` critical without output, `m` missing, `r` missing after a restart,
    /// `g` missing but in the catalog, `h` missing in the catalog too, `d` denied, `w` warning, `x`
    /// a script's warning. Output: `+` good, `!` good with a warning, `?` unknown or stale, `<`
    /// failing, `-` bad.
    fn healths(mode: CheckMode, in_catalog: Option<Seen>, answers: &str) -> String {
        let listed = Listed {
            maintenance: Health::Good,
            health: evaluate::missing("db"),
            seen: in_catalog,
        };
        let mut now = Timestamp::ZERO;
        let mut polled = PolledCheck::new("db", now);
        let play = |answer| {
            now = now + POLL_INTERVAL;
            if answer == 'r' {
                polled.interrupted(now);
            }
            let state = match answer {
                'p' | 'w' | 'x' => Some(Seen::Passing),
                's' => Some(Seen::Critical {
                    output: String::new(),
                }),
                _ => None,
            };
            let states = state
                .into_iter()
                .map(|state| ("db".to_owned(), state))
                .collect();
            let warning = Warning {
                what: "".into(),
                is_failure: answer == 'x',
                interval: None,
            };
            let warnings = "wx".contains(answer).then(|| ("db".to_owned(), warning));
            let shown = Shown {
                states,
                warnings: warnings.into_iter().collect(),
            };
            let looked_up = "gdh".contains(answer).then_some(answer != 'h');
            let shown = (answer != 'd').then_some(&shown);
            polled.take(now, shown, looked_up, mode, &listed);
            match polled.health(now, mode, &listed) {
                Health::Good if polled.harmless_warning(now).is_some() => '!',
                Health::Good => '+',
                Health::Unknown | Health::Stale => '?',
                Health::Failing { .. } => '<',
                Health::Bad(_) | Health::Drained => '-',
            }
        };
        answers.chars().map(play).collect()
    }

    #[test]
    fn check_counts_as_hidden_by_acl_when_missing_from_agent_and_catalog() {
        let shown = Shown {
            states: [("db".to_owned(), Seen::Passing)].into(),
            warnings: [].into(),
        };
        for (id, shown, mode, is_hidden) in [
            ("db", None, CheckMode::Session, true),
            ("web", Some(&shown), CheckMode::Session, true),
            ("db", Some(&shown), CheckMode::Session, false),
            ("db", None, CheckMode::Watch, false),
            ("serfHealth", Some(&shown), CheckMode::Session, false),
        ] {
            let mut polled = PolledCheck::new(id, Timestamp::ZERO);
            assert!(!polled.is_hidden);
            polled.take(Timestamp::ZERO, shown, None, mode, &Listed::default());
            assert_eq!(polled.is_hidden, is_hidden, "{id}");
        }
    }

    #[test]
    fn briefly_reregistering_a_consul_check_does_not_make_host_unhealthy() {
        assert_eq!(healths(CheckMode::Session, None, "pmspsssp"), "++++++-+");
        assert_eq!(healths(CheckMode::Watch, Some(Seen::Missing), "pm"), "+-");
    }

    #[test]
    fn check_left_in_catalog_fails_unless_agent_reloads_restarts_or_denies_access() {
        for (answers, expected) in [
            ("pmggp", "+++-+"),
            ("pmgpmgp", "+++++++"),
            ("prggp", "+++?+"),
            ("pddddg", "++++++"),
            // The right is revoked, and granted again while the agent caches the revocation.
            ("pmhgggp", "+++++++"),
        ] {
            let healths = healths(CheckMode::Session, None, answers);
            assert_eq!(healths, expected, "{answers}");
        }
    }

    #[test]
    fn health_check_status_from_consul_agent_overrides_stale_catalog() {
        assert_eq!(
            healths(CheckMode::Watch, Some(Seen::Missing), "mprsp"),
            "-+??+"
        );
    }

    #[test]
    fn warning_counts_as_failure_only_when_it_comes_from_a_script_check() {
        for mode in [CheckMode::Session, CheckMode::Watch] {
            assert_eq!(healths(mode, None, "pwpxpx"), "+!+<+<");
            // An agent reload does not make a failing host appear healthy.
            assert_eq!(healths(mode, None, "xmxsssp"), "<<<<<-+");
        }
    }

    #[test]
    fn missing_consul_check_counts_as_failed_only_if_daemon_must_monitor_it() {
        for unlisted in ["m", "d"] {
            let answers = format!("mp{}", unlisted.repeat(40));
            assert_eq!(healths(CheckMode::Session, None, &answers), "+".repeat(42));
        }
        assert_eq!(healths(CheckMode::Watch, None, "pmmm"), "+++-");
    }
}
