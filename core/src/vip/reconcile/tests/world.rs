//! A small simulated kernel with one interface and one VIP, together with the reconciler under
//! test.

use super::*;
use crate::vip::reconcile::restore::OwnAddress;

const ADDRESS: &str = "192.0.2.1";
const FOR_EVER: Timestamp = Timestamp::from_boot(Duration::MAX);

pub(super) const UP: Option<ObservedLink> = Some(ObservedLink {
    up: true,
    mac: Some([2, 0, 0, 0, 0, 1]),
    moves: 0,
});

/// A simulated kernel with one interface and one VIP. Lifetimes are whole seconds, and an expired
/// VIP is removed as late as a real kernel may remove it.
pub(super) struct World {
    pub(super) now: Timestamp,
    reconciler: Reconciler,
    pub(super) desired: DesiredVipState,
    pub(super) link: Option<ObservedLink>,
    /// When the kernel removes the daemon's VIP at the latest. `None` if the VIP is absent.
    pub(super) ours_until: Option<Timestamp>,
    /// The prefix length of another program's copy of the VIP, if there is one.
    pub(super) foreign: Option<u8>,
    pub(super) has_own_address: bool,
    pub(super) refuses: bool,
    /// Whether the kernel runs duplicate address detection.
    pub(super) detects: bool,
    pub(super) lacks_ipv6: bool,
    /// The state of the daemon's copy of the VIP.
    pub(super) state: VipState,
    /// How many times duplicate address detection has found another machine with the VIP.
    pub(super) duplicates: u32,
    pub(super) lacks_fence: bool,
    /// Whether the VIP is probed before an add. The next two fields are how long the probe takes,
    /// and whether a machine replies.
    pub(super) probes: bool,
    pub(super) probe_duration: Duration,
    pub(super) answered: bool,
    /// How late the VIP task wakes up after each timer.
    pub(super) late: Duration,
    pub(super) steps: Vec<Step>,
    pub(super) reads: u32,
    /// The reconciler's last report, and the time at which it asked to be woken.
    pub(super) rest: Option<(VipReport, Option<Timestamp>)>,
}

impl World {
    pub(super) fn new() -> Self {
        Self {
            now: Timestamp::from_boot(Duration::from_secs(100)),
            reconciler: Reconciler::new(Announcing::of(ADDRESS.parse().unwrap())),
            desired: DesiredVipState {
                version: 0,
                target: VipTarget::Absent,
            },
            link: UP,
            ours_until: None,
            foreign: None,
            has_own_address: false,
            refuses: false,
            detects: false,
            lacks_ipv6: false,
            state: VipState::Usable,
            duplicates: 0,
            lacks_fence: false,
            probes: false,
            probe_duration: Duration::ZERO,
            answered: false,
            late: Duration::ZERO,
            steps: Vec::new(),
            reads: 0,
            rest: None,
        }
    }

    pub(super) fn hold(&mut self, lease_params: LeaseParams) -> Lease {
        let lease = Lease::new(lease_params, self.now);
        self.desired.version += u64::from(matches!(self.desired.target, VipTarget::Absent));
        self.desired.target = VipTarget::HeldUntil(lease);
        self.settle();
        lease
    }

    pub(super) fn let_go(&mut self) {
        self.desired.version += u64::from(!matches!(self.desired.target, VipTarget::Absent));
        self.desired.target = VipTarget::Absent;
        self.settle();
    }

    fn seen_ours(&mut self) -> Option<ObservedVip> {
        if self.ours_until.is_some_and(|until| until <= self.now) {
            self.ours_until = None;
        }
        self.ours_until.map(|_| ObservedVip {
            prefix: 32,
            ours: true,
            state: self.state,
        })
    }

    fn seen(&mut self) -> Observed {
        let ours = self.seen_ours();
        let foreign = self.foreign.map(|prefix| ObservedVip {
            prefix,
            ours: false,
            state: VipState::Usable,
        });
        Observed {
            link: self.link,
            vips: ours.into_iter().chain(foreign).collect(),
            prefix: 32,
            probes_first: self.probes,
            detects: self.detects,
            lacks_ipv6: self.lacks_ipv6,
            duplicates: self.duplicates,
            lacks_fence: self.lacks_fence,
            bypass: foreign.map(|_| "eth0".into()),
        }
    }

    /// Runs the reconciler until it has nothing left to do, as the VIP task does in one pass.
    pub(super) fn settle(&mut self) {
        self.reconciler.begin();
        for _ in 0..20 {
            match self.reconciler.next(self.now, &self.desired) {
                Next::Read => {
                    let seen = self.seen();
                    self.reads += 1;
                    let own = OwnAddress {
                        is_there: self.has_own_address,
                        carrier_delay: ms(300),
                    };
                    self.reconciler.record_observed(self.now, seen, own);
                }
                Next::Do(step) => {
                    self.steps.push(step);
                    let result = self.execute(step);
                    self.reconciler.done(self.now, &self.desired, step, result);
                }
                Next::Idle { report, wake_at } => {
                    assert!(wake_at.is_none_or(|at| at > self.now), "busy");
                    self.rest = Some((report, wake_at));
                    return;
                }
            }
        }
        panic!("never settles: {:?}", self.steps);
    }

    fn execute(&mut self, step: Step) -> Result<(), String> {
        match step {
            Step::Add { .. } if self.refuses => return Err("no".to_owned()),
            Step::Add { prefix, .. } if self.foreign == Some(prefix) => {
                return Err("it is there".to_owned());
            }
            Step::Add { lifetime, .. } | Step::Refresh { lifetime, .. } => {
                let adds = matches!(step, Step::Add { .. });
                match self.state {
                    VipState::Changed => self.state = VipState::Usable,
                    VipState::Misplaced if adds => self.state = VipState::Usable,
                    VipState::Misplaced
                    | VipState::Usable
                    | VipState::Tentative
                    | VipState::Duplicate => {}
                }
                assert!(
                    !adds || self.foreign.is_none(),
                    "somebody else's address is never touched"
                );
                let KernelLifetime::Seconds(seconds) = lifetime else {
                    self.ours_until = Some(FOR_EVER);
                    return Ok(());
                };
                let lifetime = Duration::from_secs(seconds);
                self.ours_until = Some(self.now + lifetime + KERNEL_LATENESS);
            }
            Step::Remove { prefix } => {
                let theirs = self.foreign == Some(prefix) && self.seen_ours().is_none();
                assert!(
                    prefix == 32 && !theirs,
                    "somebody else's address is never touched"
                );
                self.ours_until = None;
            }
            Step::Announce => {
                assert!(self.ours_until.is_some(), "announced and not there");
                let unusable = matches!(self.state, VipState::Tentative | VipState::Duplicate);
                assert!(!unusable, "announced and not usable");
            }
            Step::Probe => {
                assert!(self.ours_until.is_none(), "asked for what it has");
                self.now = self.now + self.probe_duration;
                if self.answered {
                    return Err("somebody has it".to_owned());
                }
            }
        }
        Ok(())
    }

    /// Simulates another program making the daemon's VIP permanent.
    pub(super) fn last_for_ever(&mut self) {
        if self.ours_until.is_some() {
            self.ours_until = Some(FOR_EVER);
            self.state = VipState::Changed;
        }
    }

    pub(super) fn report(&mut self) -> VipReport {
        self.settle();
        self.rest.clone().unwrap().0
    }

    /// Advances the clock by `time`, and runs the reconciler at each wake-up time that it requests.
    pub(super) fn advance(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let wake_at = self.rest.as_ref().and_then(|(_, wake_at)| *wake_at);
            match wake_at {
                Some(at) if at <= end => {
                    self.now = self.now.max(at) + self.late;
                    self.settle();
                }
                Some(_) | None => break,
            }
        }
        self.now = self.now.max(end);
        self.settle();
    }
}
