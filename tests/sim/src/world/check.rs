//! Pure: models the Consul health check of the service behind the VIP.

use std::time::Duration;

use vip_core::election::check::{CheckTracker, POLL_INTERVAL, Seen, Verdict};
use vip_core::election::health::Health;

use super::{Event, World};
use crate::fault::Symptom;
use crate::raft::SERVERS;
use crate::request::CHECK;
use crate::trace::Who;

/// The time between two runs of the health check. After a restart, the agent first runs it at a
/// random point within this interval.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// For how long after an agent restart a critical or missing check may just mean that it has not
/// run yet.
const GRACE: Duration = Duration::from_secs(16);

/// How long a busy agent's last pause between two reports can outlast an outage, in milliseconds.
const LONGEST_PAUSE: u64 = 14_000;

#[derive(Debug, Default)]
pub(super) struct Check {
    /// The symptoms of the active faults. The agent reports the last one.
    symptoms: Vec<Symptom>,
    /// When the check first runs after the agent's last start.
    first_run: Duration,
    /// When the daemon's connection to the agent last broke.
    interrupted: Option<Duration>,
    /// When the agent was restarted, unless the check was seen passing since.
    restarted: Option<Duration>,
    /// Until when the agent lists no checks, because it is trying to report to the servers.
    busy_until: Duration,
}

impl Check {
    /// Returns how the agent reports the failing check, or `None` if the check passes.
    pub(super) fn symptom(&self, now: Duration) -> Option<Symptom> {
        match self.symptoms.last() {
            Some(gone @ (Symptom::Deregistered | Symptom::LeftInCatalog)) => Some(*gone),
            _ if now < self.first_run => Some(Symptom::Silent),
            symptom => symptom.copied(),
        }
    }

    /// Returns whether the check allows a session.
    pub(super) fn passes_or_warns(&self, now: Duration) -> bool {
        matches!(self.symptom(now), None | Some(Symptom::Warning))
    }

    /// Returns whether the agent lists the check as failing, and no restart explains that.
    pub(super) fn shows_illness(&self, now: Duration) -> bool {
        match self.symptom(now).filter(|_| now >= self.busy_until) {
            Some(Symptom::Loud) => true,
            Some(Symptom::Silent) => self.restarted.is_none_or(|at| now > at + GRACE),
            Some(Symptom::Deregistered | Symptom::LeftInCatalog | Symptom::Warning) | None => false,
        }
    }

    /// Returns whether the check is deregistered, and no restart of the agent explains that.
    pub(super) fn is_removed(&self, now: Duration) -> bool {
        seen(self.symptom(now)) == Seen::Missing
            && self.interrupted.is_none_or(|at| now >= at + GRACE)
    }
}

impl World<'_> {
    pub(super) fn fail_check(&mut self, host: usize, symptom: Symptom) {
        self.hosts[host].check.symptoms.push(symptom);
        self.anti_entropy(host);
    }

    pub(super) fn restore_check(&mut self, host: usize, symptom: Symptom) {
        let symptoms = &mut self.hosts[host].check.symptoms;
        if let Some(place) = symptoms.iter().position(|known| *known == symptom) {
            symptoms.remove(place);
        }
        self.anti_entropy(host);
    }

    /// Makes the check of an agent that has just started critical until its first run.
    pub(super) fn restart_check(&mut self, node: usize) {
        if !self.hosts[node].plan.has_check_id {
            return;
        }
        let first_run = self.now + CHECK_INTERVAL.mul_f64(self.draw.f64());
        let check = &mut self.hosts[node].check;
        (check.first_run, check.restarted) = (first_run, Some(self.now));
        self.at(first_run, Event::AntiEntropy { node });
    }

    /// Returns whether the agent of a host answers its daemon. With etcd, there is none that could
    /// fail.
    pub(super) fn agent_answers(&self, host: usize) -> bool {
        (self.is_etcd() || self.serves(host))
            && self.network.reaches_agent(host)
            && self.network.receives_from_agent(host)
    }

    pub(super) fn poll(&mut self) {
        for host in 0..self.hosts.len() {
            self.query_agent(host);
            let host_state = &mut self.hosts[host];
            host_state.knows_neighbours |=
                host_state.process.is_some() && self.network.has_clients(host);
        }
        if self.schedule.has_probes {
            self.record_hindered_hosts();
        }
        self.record_waiting_hosts();
        self.check_promises();
        self.check_availability();
        self.after(POLL_INTERVAL, Event::Poll);
    }

    /// Makes a daemon with `--check-id` query its Consul agent, and notifies its state machine if
    /// the health has changed.
    pub(super) fn query_agent(&mut self, host: usize) {
        if !self.hosts[host].plan.has_check_id || !self.runs(host) {
            return;
        }
        let (answers, is_refused) = (self.agent_answers(host), self.nodes[host].down > 0);
        let (lacks_raft_leader, in_catalog) = (self.lacks_raft_leader(host), self.in_catalog(host));
        if lacks_raft_leader && self.schedule.surroundings.has_busy_agents {
            let pause = POLL_INTERVAL.max(self.millis(0, LONGEST_PAUSE));
            self.hosts[host].check.busy_until = self.now + pause;
        }
        let host_state = &mut self.hosts[host];
        let Some(process) = &mut host_state.process else {
            return;
        };
        let now = host_state.clock.read(self.now);
        let is_first = process.check_tracker.is_none();
        let judge = process
            .check_tracker
            .get_or_insert_with(|| CheckTracker::new(now));
        if is_refused {
            judge.interrupted(now);
            host_state.check.interrupted = Some(self.now);
        } else if answers && self.now < host_state.check.busy_until {
            self.tally.saw("polls of a busy agent");
            if lacks_raft_leader {
                judge.saw_no_raft_leader(now);
            }
        } else if answers {
            let symptom = host_state.check.symptom(self.now);
            process.has_warning = symptom == Some(Symptom::Warning);
            if host_state.check.passes_or_warns(self.now) {
                host_state.check.restarted = None;
            }
            match seen(symptom) {
                Seen::Missing => {
                    if let Some(shows_check) = in_catalog {
                        judge.saw_catalog(shows_check);
                    }
                    judge.saw_unlisted(now);
                }
                seen @ (Seen::Passing | Seen::Critical { .. }) => judge.saw(now, seen),
            }
        }
        let health = match judge.verdict(now) {
            Verdict::Passing if process.has_warning => Health::Failing {
                reason: "check exits with 1".into(),
                interval: Some(CHECK_INTERVAL),
            },
            Verdict::NeverSeen | Verdict::Passing => Health::Good,
            Verdict::NotRunYet => Health::Unknown,
            Verdict::Stale => Health::Stale,
            Verdict::Critical { .. } | Verdict::Dropped => Health::Bad("check".into()),
        };
        if is_first || health != process.checked {
            self.trace.log(self.now, Who::Host(host), || {
                format!("by its check: {health:?}")
            });
            process.checked = health;
            self.probe(host);
        }
    }

    /// Returns whether a server tells the host's agent that there is no raft leader.
    fn lacks_raft_leader(&self, host: usize) -> bool {
        let has_leader = self
            .cluster
            .leader
            .is_some_and(|leader| self.quorum(leader));
        let responds = |server| self.serves(server) && self.network.joined(host, server);
        !has_leader && (0..SERVERS).any(responds)
    }

    /// Returns whether the catalog has the host's check; `None` if its daemon cannot read that.
    fn in_catalog(&self, host: usize) -> Option<bool> {
        let leader = self.cluster.leader.filter(|_| self.reaches_store(host))?;
        Some(self.check_at(leader, host, CHECK).is_some())
    }

    /// Breaks the connection over which a daemon queries its agent about the health check.
    pub(super) fn interrupt_check_query(&mut self, host: usize) {
        let host_state = &mut self.hosts[host];
        if let Some(judge) = host_state
            .process
            .as_mut()
            .and_then(|process| process.check_tracker.as_mut())
        {
            judge.interrupted(host_state.clock.read(self.now));
            host_state.check.interrupted = Some(self.now);
        }
    }
}

fn seen(symptom: Option<Symptom>) -> Seen {
    let critical = |output: &str| Seen::Critical {
        output: output.to_owned(),
    };
    match symptom {
        None | Some(Symptom::Warning) => Seen::Passing,
        Some(Symptom::Loud) => critical("refused"),
        Some(Symptom::Silent) => critical(""),
        Some(Symptom::Deregistered | Symptom::LeftInCatalog) => Seen::Missing,
    }
}
