//! Pure: one run of a group in a process: the shipped machine and the shipped reconciler, and what their
//! driver and their VIP task remember between two calls.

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
use vip_core::election::target::{VipOrder, VipReport};
use vip_core::election::time::Timestamp;
use vip_core::election::voters::VoterKind;
use vip_core::sharing::{LocalGroupId, Ticket};
use vip_core::vip::leader_watch::LeaderWatch;
use vip_core::vip::others::OtherMachines;
use vip_core::vip::reconcile::{Observed, Reconciler, Step};
use vip_core::vip::watchdog::Watchdog;
use vip_store::Outcome;

use crate::invariants::FirstWait;
use crate::network::NODES;
use crate::request::Request;
use crate::schedule::HostPlan;
use crate::world::{Delegation, Reclaim};

/// A group that runs.
#[derive(Debug)]
pub struct Election {
    /// A number that is unique in a simulation.
    pub id: LocalGroupId,
    /// The state machine of the election.
    pub machine: Machine,
    /// Its deadline after its last step.
    pub deadline: Option<Timestamp>,
    /// The calls into it at the last instant that had any.
    pub calls_now: CallsAtOnce,
    /// Whether each note was kept, for those notes whose result the machine does not know yet. The
    /// machine gets these results before answers and reports.
    pub remembered: VecDeque<(OpId, bool)>,
    /// The session of the previous process that this one may adopt. Cleared when it first leads.
    pub adopts: Option<SessionId>,
    /// The last request for a holder's lock-delay, and the process's own session at that time. If
    /// the process has another session when the answer arrives, the answer is dropped.
    pub asking: Option<(OpId, Option<SessionId>)>,
    /// The same for the last watch of the group, on etcd.
    pub reading_group: Option<(OpId, Option<SessionId>)>,
    /// The longest lock-delay in a candidate entry that it has read, on etcd. Nothing else tells it
    /// the lock-delay of a leader there.
    pub longest_entry: Duration,
    /// The state of the lock that its machine was last shown, and when the first request was sent that showed it.
    pub shown: Option<(LockState, Duration)>,
    /// [`Self::shown_index`] when the machine last asked to take or free the lock. Other answers may be handled before that is sent.
    pub shown_at_change: Option<(u64, Duration)>,
    /// The last states that it was shown before that one.
    pub shown_before: VecDeque<LockState>,
    /// When the newest read was sent whose answer its machine was shown.
    pub last_read: Duration,
    /// Answers that have arrived and that the driver has not handled yet, with the request that has brought each.
    pub inbox: VecDeque<(OpId, Outcome, Option<Rc<Request>>)>,
    /// The calls whose answers the driver expects from what the groups share.
    pub waits: Vec<Wait>,
    /// The newest report of the VIP task, if the driver has not handled it yet.
    pub report: Option<VipReport>,
    /// The newest health of the host, if the driver has not handled it yet.
    pub health: Option<Health>,
    /// Datagrams that the driver has not handled yet: when each arrived, from which host, and its
    /// content. The time is `None` if the process was frozen when the datagram arrived.
    pub heard: VecDeque<(Option<Timestamp>, usize, Rc<Datagram>)>,
    /// Hosts that vouch for this one: each one's secret, the question that it answers, and whether
    /// the raft leader runs there.
    pub vouched: VecDeque<(Secret, u64, VoterKind)>,
    /// Which neighbours answer on the network of the address, if the driver has not handled that
    /// yet.
    pub answered: Option<Neighbours>,
    /// The same for the question who has the address: when it was sent, and who has answered.
    pub holder_answer: Option<(Timestamp, Option<Occupant>)>,
    /// When it last sent such a question that was answered, unless it has led since.
    pub found_holder: Option<(usize, Duration)>,
    /// Its probe as a first leader, until the driver has handled the result.
    pub(crate) probe: Option<Probe>,
    /// The machine that has announced the address, if the driver has not handled that yet.
    pub(crate) claim: Option<usize>,
    /// What it knows of other machines with its addresses.
    pub(crate) others: OtherMachines,
    /// What it has found out about its leader's address, and whether the driver has yet to handle that.
    pub(crate) leader_watch: LeaderWatch,
    pub(crate) has_finding: bool,
    /// Whether the address of any leader has answered this daemon.
    pub(crate) was_answered: bool,
    pub(crate) reclaim: Reclaim,
    pub(crate) delegation: Delegation,
    /// Where the process now receives datagrams, if the driver has not handled that yet.
    pub(crate) new_contact: Option<Option<Contact>>,
    /// How long it has to wait as a first leader.
    pub(crate) first_wait: FirstWait,
    /// Whether it waits for new addresses, its probe for one, and how long it has to wait.
    pub(crate) has_shared_file: bool,
    pub(crate) new_probe: Option<Probe>,
    pub(crate) new_wait: FirstWait,
    /// Whether its address was removed, or within that wait, at the last poll.
    pub(crate) is_kept_off: bool,
    /// For each host, whether the machine was given a heartbeat of it.
    pub has_heard: [bool; NODES],
    /// The leader that was heard last, and when the newest heartbeat from it was sent.
    pub last_heartbeat: Option<(SessionId, Duration)>,
    /// Whether it had seen who held the lock when Consul was last restored from a snapshot.
    pub knew: bool,
    /// The index at which the machine has last named a holder. It may be shown later ones by watches that it has given up.
    pub knew_holder_at: Option<u64>,
    /// When the last proof was sent that had arrived by the last answer that the machine has handled.
    pub proof_handled: Duration,
    /// The same, as it was when the machine last asked for a list.
    pub proof_at_list: Duration,
    /// How far a requested stop has come.
    pub stop: Stop,
    /// Since when it has been running without a break.
    pub running_since: Duration,
    /// The VIP task.
    pub task: Task,
}

/// A first leader's question whether the address is in use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Probe {
    pub(crate) asked: Duration,
    pub(crate) ends: Duration,
    /// The machine that answers.
    pub(crate) found: Option<usize>,
}

/// A call that the driver waits for.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    /// What the machine knows it by.
    pub op: OpId,
    /// What the process knows it by.
    pub ticket: Ticket,
    /// When the driver gives it up.
    pub until: Timestamp,
}

/// Counts the calls into a machine at one instant. This reveals a machine that spins.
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

/// How far a stop has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// No stop was requested.
    No,
    /// A stop was requested, but the machine does not know it yet.
    Asked,
    /// The machine has withdrawn, and goes on vouching until this instant at most.
    Withdrawn(Timestamp),
    /// The machine knows that it has to stop.
    Told,
}

impl Stop {
    /// Returns when a withdrawn machine is told to stop at the latest.
    pub(crate) const fn notice_ends(self) -> Option<Timestamp> {
        match self {
            Self::Withdrawn(until) => Some(until),
            Self::No | Self::Asked | Self::Told => None,
        }
    }
}

/// The VIP task.
#[derive(Debug)]
pub struct Task {
    /// Decides what the task does next.
    pub reconciler: Reconciler,
    /// The newest order from the machine.
    pub order: VipOrder,
    /// Whether the task has not seen the newest order yet.
    pub news: bool,
    /// Whether the kernel has reported a change that the task has not looked at yet.
    pub changed: bool,
    /// Reports in its place if the address does not come up.
    pub watchdog: Watchdog,
    /// The order that has planned its last look or step.
    pub using: VipOrder,
    /// What the task waits for.
    pub stage: Stage,
    /// How many looks and steps the current pass has had.
    pub turns: u32,
    /// The last report of each address.
    pub reports: Vec<Option<VipReport>>,
    /// The number of its question who else has an address, while that is under way.
    pub survey: Option<u64>,
    /// The last report that it or the watchdog has sent.
    pub said: Option<VipReport>,
    /// Whether the driver has ended. The task then ends as soon as the address is off.
    pub ending: bool,
    /// The number of the next turn. A turn that was scheduled with an earlier number does not
    /// happen.
    pub turn: u64,
}

/// What the VIP task waits for between two turns.
#[derive(Debug)]
pub enum Stage {
    /// An order, a change or its next wake-up.
    Idle,
    /// The result of a look at the kernel, which is already known here.
    Looking(Observed),
    /// The result of a step that it has asked the kernel for, which is already known here.
    Acting(Step, Result<(), String>),
    /// Nftables, to put the address behind the fence before this step.
    Fencing(Step),
    /// Rtnl, for this step.
    Blocked(Step),
}

impl Stage {
    /// Returns whether an add is under way.
    pub const fn is_adding(&self) -> bool {
        matches!(self.step(), Some(Step::Add { .. }))
    }

    /// Returns whether a removal is under way.
    pub const fn is_removing(&self) -> bool {
        matches!(self.step(), Some(Step::Remove { .. }))
    }

    const fn step(&self) -> Option<Step> {
        match self {
            Self::Acting(step, _) | Self::Fencing(step) | Self::Blocked(step) => Some(*step),
            Self::Idle | Self::Looking(_) => None,
        }
    }
}

impl Election {
    /// Returns a group whose machine was just started.
    pub fn new(
        id: LocalGroupId,
        now: Duration,
        machine: Machine,
        reconciler: Reconciler,
        first: VipOrder,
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
            asking: None,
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
            heard: VecDeque::new(),
            vouched: VecDeque::new(),
            answered: None,
            holder_answer: None,
            found_holder: None,
            probe: None,
            claim: None,
            others: OtherMachines::new(addresses.to_vec(), !plan.ignores_voters),
            // Only the first address is modelled well enough to be asked for.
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
            has_heard: [false; NODES],
            last_heartbeat: None,
            knew: false,
            proof_handled: Duration::ZERO,
            proof_at_list: Duration::ZERO,
            knew_holder_at: None,
            stop: Stop::No,
            running_since: now,
            task: Task {
                reconciler,
                order: first,
                news: true,
                changed: false,
                using: first,
                watchdog: Watchdog::default(),
                stage: Stage::Idle,
                turns: 0,
                reports: vec![None; addresses.len()],
                survey: None,
                said: None,
                ending: false,
                turn: 0,
            },
        }
    }

    /// Records the state of the lock that the machine is shown by the answer to a request. A watch may show an old one,
    /// and so may a read that was overtaken.
    pub fn show(&mut self, request: &Request, state: &LockState) {
        let is_newest = !request.call().is_watch() && self.last_read <= request.sent;
        if is_newest {
            self.last_read = request.sent;
        }
        let is_news = self.shown.as_ref().is_none_or(|(known, since)| {
            // The trigger key changes what a lock looks like at one index, but not what an abandoned one says.
            let are_endings = [known, state].map(|it| matches!(it, LockState::Abandoned { .. }));
            let differs =
                state.index() != known.index() || are_endings == [true; 2] && known != state;
            state.index() > known.index() || differs && is_newest && *since <= request.sent
        });
        if is_news && let Some((before, _)) = self.shown.replace((state.clone(), request.sent)) {
            // With the newest one, these are the 16 that H12 speaks of.
            self.shown_before.truncate(14);
            self.shown_before.push_front(before);
        }
    }

    /// Records it if the machine names the holder that it was last shown.
    pub fn note_known_holder(&mut self) {
        if let Some((LockState::Held { by, index, .. }, _)) = &self.shown
            && self.knew_holder_at != Some(*index)
            && self
                .machine
                .status()
                .holder
                .is_some_and(|it| it.session == *by)
        {
            self.knew_holder_at = Some(*index);
        }
    }

    /// Returns whether the machine can tell that this state of the lock is an old one.
    pub fn has_seen_newer_than(&self, state: &LockState) -> bool {
        self.shown.as_ref().is_some_and(|(shown, _)| {
            shown.index() > state.index() || shown != state && self.shown_before.contains(state)
        })
    }

    /// Returns the index of the lock that the machine was last shown, and since when it was shown no other state.
    pub fn shown_index(&self) -> Option<(u64, Duration)> {
        let (state, since) = self.shown.as_ref()?;
        Some((state.index()?, *since))
    }

    /// Returns when the newest heartbeat that has arrived from this leader was sent.
    pub fn last_word_of(&self, leader: &SessionId) -> Option<Duration> {
        let last = self.last_heartbeat.as_ref().filter(|(of, _)| of == leader);
        last.map(|(_, sent)| *sent)
    }

    /// Returns the next input of a stop. With a `notice`, a voter of a leader with a short lease first
    /// only withdraws, so that the leader has time to lengthen its lease.
    pub(crate) fn next_stop_input(
        &mut self,
        now: Timestamp,
        notice: Option<Duration>,
    ) -> Option<Input> {
        let until = match self.stop {
            Stop::No | Stop::Told => return None,
            Stop::Asked => now + notice.unwrap_or_default(),
            Stop::Withdrawn(until) => until,
        };
        if now >= until || !self.machine.backs_quick_leader() {
            self.stop = Stop::Told;
            return Some(Input::Stop);
        }
        (std::mem::replace(&mut self.stop, Stop::Withdrawn(until)) == Stop::Asked)
            .then_some(Input::Withdraw)
    }
}
