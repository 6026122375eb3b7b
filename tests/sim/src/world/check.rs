//! Pure: the check of the service behind the address, as the agent of its host has it.

use std::time::Duration;

use super::{Event, World};
use crate::fault::Symptom;

/// The time between two runs of the check. After a restart, the agent runs it at some point in there.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How often a daemon asks its agent about the check.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// For how long after the agent's start a check may be taken for one that has not run yet.
const GRACE: Duration = Duration::from_secs(16);

#[derive(Debug, Default)]
pub(super) struct Check {
    /// What the active faults do to it. The last one shows.
    symptoms: Vec<Symptom>,
    /// When it runs first after the agent's last start.
    first_run: Duration,
    /// When the agent was restarted, unless the check was seen passing since.
    restarted: Option<Duration>,
}

impl Check {
    /// Returns how the check shows, or `None` if it passes.
    pub(super) fn symptom(&self, now: Duration) -> Option<Symptom> {
        match self.symptoms.last() {
            Some(Symptom::Deregistered) => Some(Symptom::Deregistered),
            _ if now < self.first_run => Some(Symptom::Silent),
            symptom => symptom.copied(),
        }
    }

    /// Returns whether it fails in a way that a restart of the agent does not explain.
    pub(super) fn shows_illness(&self, now: Duration) -> bool {
        let is_settled = self.restarted.is_none_or(|at| now > at + GRACE);
        self.symptom(now)
            .is_some_and(|symptom| symptom == Symptom::Loud || is_settled)
    }
}

impl World<'_> {
    pub(super) fn fail_check(&mut self, host: usize, symptom: Symptom) {
        self.hosts[host].check.symptoms.push(symptom);
        self.anti_entropy(host);
    }

    pub(super) fn mend_check(&mut self, host: usize, symptom: Symptom) {
        let symptoms = &mut self.hosts[host].check.symptoms;
        if let Some(place) = symptoms.iter().position(|it| *it == symptom) {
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

    /// Returns whether the agent of a host answers its daemon.
    pub(super) fn agent_answers(&self, host: usize) -> bool {
        self.serves(host) && self.network.asks(host) && self.network.hears(host)
    }

    pub(super) fn poll(&mut self) {
        for host in 0..self.hosts.len() {
            if self.hosts[host].plan.has_check_id && self.runs(host) {
                self.ask_agent(host);
            }
        }
        self.look_at_promises();
        self.after(POLL_INTERVAL, Event::Poll);
    }

    fn ask_agent(&mut self, host: usize) {
        if self.agent_answers(host) && self.hosts[host].check.symptom(self.now).is_none() {
            self.hosts[host].check.restarted = None;
        }
    }
}
