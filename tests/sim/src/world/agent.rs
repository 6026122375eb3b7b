//! Pure: models the liveness service that a daemon registers with its host's Consul agent. The
//! daemon refreshes the service's TTL check for as long as it runs.
//!
//! The agent measures the TTL itself, and outlives the daemon. It reports the check's state to the
//! catalog a little later, and only then does the check end a session.

use std::rc::Rc;
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, FailureKind};
use vip_core::election::status::Feature;

use super::{Event, World};
use crate::request::{Request, failure};
use crate::trace::Who;

/// How long a check must be critical before the agent deregisters its service. The agent may notice
/// that up to `REAPER_INTERVAL` later.
const ABANDONED: Duration = Duration::from_secs(60);
const REAPER_INTERVAL: Duration = Duration::from_secs(30);

/// A service with a TTL check.
#[derive(Clone, Copy, Debug)]
pub(super) struct Service {
    /// Distinguishes this registration from earlier ones.
    number: u64,
    ttl: Duration,
    /// When the check becomes critical, unless it is refreshed before then.
    due: Duration,
    /// The send time of the last refresh that the agent received.
    pub(super) passed: Duration,
    pub(super) critical: bool,
}

impl World<'_> {
    /// Returns whether Consul's ACL refuses a request.
    pub(super) fn is_denied(request: &Request) -> bool {
        let Some(feature) = request.plan.denied else {
            return false;
        };
        match feature {
            Feature::Candidates => matches!(
                request.call(),
                Call::WatchGroup { .. }
                    | Call::Change(Change::RegisterCandidate(_) | Change::RegisterDemoted(..))
                    | Call::Change(Change::UnregisterCandidate(_))
                    | Call::Change(Change::RegisterMember | Change::UnregisterMember { .. })
                    | Call::Change(Change::HandOver { .. })
                    | Call::Change(Change::RecordPausedLeader { .. })
                    | Call::Change(Change::DropSwitchover { .. })
            ),
            Feature::Liveness => matches!(
                request.call(),
                Call::RegisterLivenessCheck { .. }
                    | Call::PassLivenessCheck
                    | Call::DeregisterLivenessCheck
            ),
            Feature::PeerWatch => matches!(request.call(), Call::Depose(_)),
            Feature::Voters => matches!(request.call(), Call::Change(Change::SetVoters { .. })),
        }
    }

    /// Handles a request that registers, refreshes or deregisters the liveness check. The agent
    /// answers it without a server.
    pub(super) fn serve(&mut self, request: &Rc<Request>) {
        let node = request.host;
        let known = self.nodes[node].service.is_some();
        let registers = matches!(request.call(), Call::RegisterLivenessCheck { .. });
        let result = if !registers && !known {
            Err(failure(FailureKind::CheckMissing))
        } else {
            if let Call::DeregisterLivenessCheck = request.call() {
                self.nodes[node].service = None;
                self.schedule_sync(node);
            } else {
                self.pass(request);
            }
            Ok(Answer::Done)
        };
        self.answer(node, request, vec![result], Duration::ZERO);
    }

    /// Refreshes the liveness check, and registers its service if that is missing.
    pub(super) fn pass(&mut self, request: &Rc<Request>) {
        let node = request.host;
        let Some(ttl) = request.plan.liveness_ttl else {
            return;
        };
        let due = self.now + self.hosts[node].clock.lasts(ttl);
        let passed = request.sent;
        match &mut self.nodes[node].service {
            Some(service) => {
                service.due = due;
                service.passed = passed;
                if std::mem::replace(&mut service.critical, false) {
                    let number = service.number;
                    self.at(due, Event::LivenessOver { node, number });
                    self.schedule_sync(node);
                }
            }
            None => {
                let number = self.number();
                self.nodes[node].service = Some(Service {
                    number,
                    ttl,
                    due,
                    passed,
                    critical: false,
                });
                self.at(due, Event::LivenessOver { node, number });
                self.schedule_sync(node);
            }
        }
    }

    /// Makes the liveness check critical if it was not refreshed in time.
    pub(super) fn liveness_over(&mut self, node: usize, number: u64) {
        if self.nodes[node].down > 0 || self.nodes[node].frozen > 0 {
            return;
        }
        let now = self.now;
        let Some(service) = &mut self.nodes[node].service else {
            return;
        };
        if service.number != number || service.critical {
            return;
        }
        if now < service.due {
            let due = service.due;
            self.at(due, Event::LivenessOver { node, number });
            return;
        }
        service.critical = true;
        self.tally.saw("liveness checks that ran out");
        self.trace.log(self.now, Who::Host(node), || {
            "agent: the liveness check is critical".to_owned()
        });
        self.schedule_sync(node);
        let reaped = ABANDONED + REAPER_INTERVAL.mul_f64(self.draw.f64());
        self.after(reaped, Event::Reap { node, number });
    }

    /// Deregisters a service whose check has been critical for too long.
    pub(super) fn reap(&mut self, node: usize, number: u64) {
        let service = self.nodes[node].service;
        if service.is_some_and(|service| service.number == number && service.critical) {
            self.tally.saw("services that were given up");
            self.nodes[node].service = None;
            self.schedule_sync(node);
        }
    }

    /// Schedules a TTL check for an agent that was frozen or restarted, so that an overdue liveness
    /// check expires.
    pub(super) fn schedule_service_ttl(&mut self, node: usize) {
        if let Some(service) = self.nodes[node].service {
            let pause = self.nap();
            let number = service.number;
            self.after(pause, Event::LivenessOver { node, number });
        }
    }

    /// Restarts the agent, which loses the liveness service if `forgets` is set. A TTL that has not
    /// expired starts again in full.
    pub(super) fn service_restarts(&mut self, node: usize, forgets: bool) {
        let Some(mut service) = self.nodes[node].service.take() else {
            return;
        };
        if forgets {
            self.tally.saw("services that were forgotten");
            return;
        }
        if !service.critical && self.now < service.due {
            service.due = self.now + self.hosts[node].clock.lasts(service.ttl);
        } else {
            service.critical = true;
        }
        self.nodes[node].service = Some(service);
        self.schedule_service_ttl(node);
    }

    /// Schedules a report of the agent's checks to the catalog, within 20 ms.
    fn schedule_sync(&mut self, node: usize) {
        let pause = self.millis(0, 20);
        self.after(pause, Event::AntiEntropy { node });
    }
}
