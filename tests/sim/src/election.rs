//! Pure: the state of one group in a simulated daemon: the production election state machine and
//! VIP reconciler, and the state that their drivers keep between calls.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use vip_core::election::call::OpId;
use vip_core::election::candidate::{Contact, Secret};
use vip_core::election::health::Health;
use vip_core::election::lock::LockState;
use vip_core::election::machine::{Event as Input, Machine};
use vip_core::election::peer::{Datagram, Neighbours};
use vip_core::election::session::SessionId;
use vip_core::election::status::Occupant;
use vip_core::election::target::{DesiredVipState, VipReport};
use vip_core::election::time::Timestamp;
use vip_core::election::voters::VoterKind;
use vip_core::sharing::{LocalGroupId, Ticket};
use vip_core::vip::aggregate::VipReports;
use vip_core::vip::leader_watch::LeaderWatch;
use vip_core::vip::other_machines::OtherMachines;
use vip_core::vip::reconcile::{Observed, Reconciler, Step};
use vip_core::vip::watchdog::Watchdog;
use vip_store::Outcome;

use crate::invariants::FirstWait;
use crate::network::NODES;
use crate::request::Request;
use crate::schedule::HostPlan;
use crate::world::{Delegation, Reclaim};

/// A group that is running in a simulated daemon.
#[derive(Debug)]
pub struct Election {
    /// Identifies this run of the group; unique within a simulation.
    pub id: LocalGroupId,
    /// The state machine of the election.
    pub machine: Machine,
    /// The deadline that the state machine requested in its last step.
    pub deadline: Option<Timestamp>,
    /// Counts the state machine's steps at one instant, to detect a busy loop.
    pub calls_now: CallsAtOnce,
    /// Results of session record writes (`true` for success) that the state machine has not
    /// received yet. They are delivered before store responses and VIP reports.
    pub remembered: VecDeque<(OpId, bool)>,
    /// The previous process's session, which this process may adopt. Cleared when this process
    /// first becomes leader.
    pub adopts: Option<SessionId>,
    /// The last request for the lock holder's lock-delay, and this process's own session at that
    /// time. The response is dropped if the process has another session when it arrives.
    pub lock_delay_query: Option<(OpId, Option<SessionId>)>,
    /// On etcd: the last watch request for the group's keys, and this process's own session at that
    /// time.
    pub reading_group: Option<(OpId, Option<SessionId>)>,
    /// On etcd: the longest lock-delay that this daemon has read in a candidate entry. etcd offers
    /// no other way to learn a leader's lock-delay.
    pub longest_entry: Duration,
    /// The lock state last delivered to the state machine, and the send time of the first request
    /// that returned this state.
    pub shown: Option<(LockState, Duration)>,
    /// The value of [`Self::shown_index`] when the state machine last requested to take or free the
    /// lock. It is saved because other responses may be handled before that request is sent.
    pub shown_at_change: Option<(u64, Duration)>,
    /// The most recent lock states that the state machine received before `shown`, newest first.
    pub shown_before: VecDeque<LockState>,
    /// The send time of the newest read whose response the state machine has received.
    pub last_read: Duration,
    /// Store responses that the driver has not handled yet, each with its request.
    pub inbox: VecDeque<(OpId, Outcome, Option<Rc<Request>>)>,
    /// The store calls whose results the driver awaits from the process's request batching
    /// (`Sharing`).
    pub waits: Vec<Wait>,
    /// The newest report of the VIP task, if the driver has not handled it yet.
    pub report: Option<VipReport>,
    /// The result of a hook, if the driver has not handled it yet.
    pub hook_result: Option<(OpId, Result<(), String>)>,
    /// The newest health of the host, if the driver has not handled it yet.
    pub health: Option<Health>,
    /// Datagrams that the driver has not handled yet: when each arrived, from which host, and its
    /// content. The time is `None` if the process was frozen when the datagram arrived.
    pub datagrams: VecDeque<(Option<Timestamp>, usize, Rc<Datagram>)>,
    /// Unhandled replies of voters to this leader's heartbeats: the voter's secret, the id of the
    /// vouch request that it answers, and the kind of voter.
    pub vouched: VecDeque<(Secret, u64, VoterKind)>,
    /// The result of probing the neighbours on the VIP's network, if the driver has not handled it
    /// yet.
    pub answered: Option<Neighbours>,
    /// The unhandled result of the probe for the VIP's current holder: when the probe was sent, and
    /// which machine replied, if any.
    pub holder_answer: Option<(Timestamp, Option<Occupant>)>,
    /// The machine that last replied to this host's probe for the VIP, and when that probe was
    /// sent. Cleared when this host becomes leader.
    pub found_holder: Option<(usize, Duration)>,
    /// The probe by which a key's first leader checks that the VIP is free, until the driver has
    /// handled its result.
    pub(crate) probe: Option<Probe>,
    /// Another machine that has announced the VIP, if the driver has not handled that yet.
    pub(crate) claim: Option<usize>,
    /// What the daemon knows about other machines that use the group's VIPs.
    pub(crate) others: OtherMachines,
    /// The results of probing the leader's VIP. `has_finding` is set while the driver has yet to
    /// handle a new result.
    pub(crate) leader_watch: LeaderWatch,
    pub(crate) has_finding: bool,
    /// Whether this daemon has ever received a reply to a probe for a leader's VIP.
    pub(crate) was_answered: bool,
    pub(crate) reclaim: Reclaim,
    pub(crate) delegation: Delegation,
    /// The process's new UDP address, if the driver has not handled the change yet. `Some(None)`
    /// means that the process has lost its address.
    pub(crate) new_contact: Option<Option<Contact>>,
    /// Tracks how long this daemon must probe the VIP before it may become the key's first leader.
    pub(crate) first_wait: FirstWait,
    /// Whether the daemon probes newly configured VIPs before adding them. `new_probe` is that
    /// probe, and `new_wait` tracks how long the daemon must wait.
    pub(crate) has_shared_file: bool,
    pub(crate) new_probe: Option<Probe>,
    pub(crate) new_wait: FirstWait,
    /// Whether, at the last poll, the host was barred from adding its VIP, because the VIP had a
    /// tombstone or was new and still being probed.
    pub(crate) is_kept_off: bool,
    /// For each host, whether the state machine has received a heartbeat from it.
    pub has_heartbeat_from: [bool; NODES],
    /// The session of the leader that was heard last, and the send time of its newest heartbeat.
    pub last_heartbeat: Option<(SessionId, Duration)>,
    /// Whether this daemon knew the current lock holder when the store was last restored from a
    /// snapshot.
    pub knew: bool,
    /// The lock index at which the state machine's status last named a holder. Watches that the
    /// state machine has abandoned may deliver later indexes, which it ignores.
    pub knew_holder_at: Option<u64>,
    /// The send time of the newest lock confirmation that had arrived when the state machine last
    /// handled a store response.
    pub confirmation_handled: Duration,
    /// The value of `confirmation_handled` when the state machine last requested to write a voter list.
    pub confirmation_at_list: Duration,
    /// The progress of a requested shutdown.
    pub stop: Stop,
    /// When the daemon was started or last resumed after a freeze.
    pub running_since: Duration,
    /// The state of the simulated task that adds and removes the VIP.
    pub task: Task,
}

/// An ARP probe that checks whether another machine uses the VIP.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Probe {
    pub(crate) asked: Duration,
    pub(crate) ends: Duration,
    /// The machine that replies to the probe, if any.
    pub(crate) found: Option<usize>,
}

/// A store call whose result the driver is waiting for.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    /// The call's id in the state machine.
    pub op: OpId,
    /// The call's id in the process's request batching (`Sharing`).
    pub ticket: Ticket,
    /// When the call times out.
    pub until: Timestamp,
}

/// Counts the calls into a state machine at one instant, to detect a busy loop.
#[derive(Debug, Default)]
pub struct CallsAtOnce {
    at: Duration,
    calls: u32,
}

impl CallsAtOnce {
    /// Counts a call, and returns how many there have been at this instant.
    pub fn count(&mut self, now: Duration) -> u32 {
        self.calls = if self.at == now { self.calls + 1 } else { 1 };
        self.at = now;
        self.calls
    }
}

/// The progress of a group's shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// No stop was requested.
    No,
    /// A stop was requested, but the state machine has not been notified yet.
    Requested,
    /// The state machine has withdrawn its candidacy, but remains a voter until this time at most.
    Withdrawn(Timestamp),
    /// The state machine has received the stop event.
    Notified,
}

impl Stop {
    /// Returns when a withdrawn state machine receives the stop event at the latest.
    pub(crate) const fn notice_ends(self) -> Option<Timestamp> {
        match self {
            Self::Withdrawn(until) => Some(until),
            Self::No | Self::Requested | Self::Notified => None,
        }
    }
}

/// The state of the simulated task that adds and removes the VIP.
#[derive(Debug)]
pub struct Task {
    /// Decides what the task does next.
    pub reconciler: Reconciler,
    /// The newest desired VIP state from the state machine.
    pub desired: DesiredVipState,
    /// Whether the task has not yet read the newest desired VIP state.
    pub has_update: bool,
    /// Whether the kernel has reported a change that the task has not handled yet.
    pub changed: bool,
    /// Reports a failure on the task's behalf if the VIP is not added in time.
    pub watchdog: Watchdog,
    /// The desired VIP state for which the task planned its last kernel read or change.
    pub using: DesiredVipState,
    /// What the task waits for.
    pub stage: Stage,
    /// The number of kernel reads and changes in the current reconciliation pass.
    pub steps: u32,
    /// The last report for each of the group's VIPs.
    pub reports: VipReports,
    /// The id of the leader's probe for other machines that use its VIPs, while that probe is in
    /// flight.
    pub duplicate_probe: Option<u64>,
    /// The last report that the task or its watchdog sent to the state machine.
    pub last_report: Option<VipReport>,
    /// Whether the election's driver has ended. The task then ends as soon as the VIP is removed.
    pub is_ending: bool,
    /// The id of the task's next scheduled wake-up. Wake-ups with an earlier id are ignored.
    pub wake_id: u64,
}

/// What the VIP task is currently waiting for.
#[derive(Debug)]
pub enum Stage {
    /// Waiting for a new desired state, a kernel change or a timer.
    Idle,
    /// Waiting for a read of the kernel's state, whose result the simulation already knows.
    Reading(Observed),
    /// Waiting for the kernel to carry out a step, whose result the simulation already knows.
    Acting(Step, Result<(), String>),
    /// Waiting for nftables, so that the VIP can be added to the fence before this step.
    Fencing(Step),
    /// Waiting for the kernel's rtnl lock, which this step needs.
    Blocked(Step),
}

impl Stage {
    /// Returns whether the task is in the middle of adding the VIP.
    pub const fn is_adding(&self) -> bool {
        matches!(self.step(), Some(Step::Add { .. }))
    }

    /// Returns whether the task is in the middle of removing the VIP.
    pub const fn is_removing(&self) -> bool {
        matches!(self.step(), Some(Step::Remove { .. }))
    }

    const fn step(&self) -> Option<Step> {
        match self {
            Self::Acting(step, _) | Self::Fencing(step) | Self::Blocked(step) => Some(*step),
            Self::Idle | Self::Reading(_) => None,
        }
    }
}

impl Election {
    /// Returns the state of a group whose state machine has just been started.
    pub fn new(
        id: LocalGroupId,
        now: Duration,
        machine: Machine,
        reconciler: Reconciler,
        first: DesiredVipState,
        addresses: &[IpAddr],
        plan: &HostPlan,
    ) -> Self {
        Self {
            id,
            deadline: machine.deadline().map(|(at, _)| at),
            calls_now: CallsAtOnce::default(),
            machine,
            remembered: VecDeque::new(),
            adopts: None,
            lock_delay_query: None,
            shown: None,
            shown_at_change: None,
            shown_before: VecDeque::new(),
            last_read: Duration::ZERO,
            reading_group: None,
            longest_entry: Duration::ZERO,
            inbox: VecDeque::new(),
            waits: Vec::new(),
            report: None,
            health: None,
            hook_result: None,
            datagrams: VecDeque::new(),
            vouched: VecDeque::new(),
            answered: None,
            holder_answer: None,
            found_holder: None,
            probe: None,
            claim: None,
            others: OtherMachines::new(addresses.to_vec(), !plan.ignores_voters),
            // Only the first VIP is modelled in enough detail to be probed.
            leader_watch: LeaderWatch::new(addresses.iter().copied().take(1)),
            has_finding: false,
            was_answered: false,
            reclaim: Reclaim::default(),
            delegation: Delegation::default(),
            new_contact: None,
            first_wait: FirstWait::new(now, plan),
            has_shared_file: plan.shared_address.is_some(),
            new_probe: None,
            new_wait: FirstWait::new(now, plan),
            is_kept_off: false,
            has_heartbeat_from: [false; NODES],
            last_heartbeat: None,
            knew: false,
            confirmation_handled: Duration::ZERO,
            confirmation_at_list: Duration::ZERO,
            knew_holder_at: None,
            stop: Stop::No,
            running_since: now,
            task: Task {
                reconciler,
                desired: first,
                has_update: true,
                changed: false,
                using: first,
                watchdog: Watchdog::default(),
                stage: Stage::Idle,
                steps: 0,
                reports: VipReports::new(addresses.len()),
                duplicate_probe: None,
                last_report: None,
                is_ending: false,
                wake_id: 0,
            },
        }
    }

    /// Records the lock state that the response to `request` delivers to the state machine, unless
    /// it is outdated. Watches and reordered reads can return outdated states.
    pub fn show(&mut self, request: &Request, state: &LockState) {
        let is_newest = !request.call().is_watch() && self.last_read <= request.sent;
        if is_newest {
            self.last_read = request.sent;
        }
        let is_news = self.shown.as_ref().is_none_or(|(known, since)| {
            // On etcd, the trigger key can change the lock state without changing its index. It
            // cannot change the content of an abandoned lock, so two different abandoned states are
            // distinct.
            let are_step_downs =
                [known, state].map(|lock| matches!(lock, LockState::Abandoned { .. }));
            let differs =
                state.index() != known.index() || are_step_downs == [true; 2] && known != state;
            state.index() > known.index() || differs && is_newest && *since <= request.sent
        });
        if is_news && let Some((before, _)) = self.shown.replace((state.clone(), request.sent)) {
            // Together with `shown`, this keeps the 16 states that hazard H12 refers to.
            self.shown_before.truncate(14);
            self.shown_before.push_front(before);
        }
    }

    /// Updates `knew_holder_at` if the state machine's status names the holder in the last lock
    /// state that it received.
    pub fn record_known_holder(&mut self) {
        if let Some((LockState::Held { by, index, .. }, _)) = &self.shown
            && self.knew_holder_at != Some(*index)
            && self
                .machine
                .status()
                .holder
                .is_some_and(|candidate| candidate.session == *by)
        {
            self.knew_holder_at = Some(*index);
        }
    }

    /// Returns whether the state machine has seen enough to recognise `state` as outdated.
    pub fn has_seen_newer_than(&self, state: &LockState) -> bool {
        self.shown.as_ref().is_some_and(|(shown, _)| {
            shown.index() > state.index() || shown != state && self.shown_before.contains(state)
        })
    }

    /// Returns the index of the last lock state that the state machine received, and since when
    /// that state has been unchanged.
    pub fn shown_index(&self) -> Option<(u64, Duration)> {
        let (state, since) = self.shown.as_ref()?;
        Some((state.index()?, *since))
    }

    /// Returns the send time of the newest heartbeat received from `leader`.
    pub fn last_heartbeat_of(&self, leader: &SessionId) -> Option<Duration> {
        let last = self.last_heartbeat.as_ref().filter(|(of, _)| of == leader);
        last.map(|(_, sent)| *sent)
    }

    /// Returns the next shutdown event for the state machine, if one is due. If `notice` is set, a
    /// voter whose leader has a short lease first only withdraws its candidacy, so that the leader
    /// has time to switch to a longer lease.
    pub(crate) fn next_stop_input(
        &mut self,
        now: Timestamp,
        notice: Option<Duration>,
    ) -> Option<Input> {
        let until = match self.stop {
            Stop::No | Stop::Notified => return None,
            Stop::Requested => now + notice.unwrap_or_default(),
            Stop::Withdrawn(until) => until,
        };
        if now >= until || !self.machine.vouches_for_short_lease() {
            self.stop = Stop::Notified;
            return Some(Input::Stop);
        }
        (std::mem::replace(&mut self.stop, Stop::Withdrawn(until)) == Stop::Requested)
            .then_some(Input::Withdraw)
    }
}
