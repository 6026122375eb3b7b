//! Pure: the state that all roles of the election share, and the rules that combine its components.
//!
//! Each component keeps its state private, so only its own module can change that state. No
//! component knows [`MachineContext`]. A rule that reads or changes several components is a method
//! of the context, in this file or in a submodule.

pub(super) mod acquire_order;
mod candidates;
mod cut_off;
mod fitness;
mod guard;
pub(super) mod hooks;
mod lock;
mod pause;
mod peers;
mod preference;
mod probes;
mod store;
mod voters;

use core::time::Duration;

use self::voters::SessionlessLeader;
use super::Params;
use super::heartbeats::connectivity::Connectivity;
use super::heartbeats::listener::LeaderListener;
use super::heartbeats::roll_call::RollCall;
use super::heartbeats::sender::HeartbeatSender;
use super::host::departure::Departure;
use super::host::flap_damping::FlapDamping;
use super::host::health::HostHealth;
use super::host::hooks::Hooks;
use super::host::identity::Identity;
use super::host::vip::Vip;
use super::host::vip_manager::VipManager;
use super::outbox::Outbox;
use super::probes::first_leader::FirstLeader;
use super::probes::new_addresses::NewAddressWait;
use super::probes::old_holder::OldHolder;
use super::probes::reachability::AddressReachability;
use super::status_notes::StatusNotes;
use super::step_down::StepDown;
use super::store_state::group::Group;
use super::store_state::history::History;
use super::store_state::liveness::Liveness;
use super::store_state::lock_delays::LockDelays;
use super::store_state::pause::PauseView;
use super::store_state::problems::StoreProblems;
use super::store_state::sessions::OwnSessions;
use super::times::WATCH_TIMEOUT;
use super::voters::support::VoterSupport;

use super::voters::vouching::Vouching;
use crate::election::lock::ConfirmedLock;
use crate::election::rules::Rule;
use crate::election::time::Timestamp;

/// The state that all roles share.
#[derive(Debug)]
pub(crate) struct MachineContext {
    pub(super) params: Params,
    pub(super) rng: fastrand::Rng,
    pub(super) outbox: Outbox,
    pub(super) notes: StatusNotes,

    // This host
    pub(super) identity: Identity,
    pub(super) health: HostHealth,
    pub(super) departure: Departure,
    pub(super) flaps: FlapDamping,
    pub(super) vip: Vip,
    pub(super) vip_manager: VipManager,
    pub(super) hooks: Hooks,
    /// The step-down that this leader has begun, while it waits for a hook.
    pub(super) leaving: Option<StepDown>,

    // The store
    pub(super) group: Group,
    pub(super) history: History,
    pub(super) pause: PauseView,
    pub(super) lock_delays: LockDelays,
    pub(super) sessions: OwnSessions,
    pub(super) liveness: Liveness,
    pub(super) problems: StoreProblems,

    // The voters
    pub(super) voter_support: VoterSupport,
    pub(super) vouching: Vouching,
    /// Set while this host keeps leading although its store session has ended. Its peers make that
    /// safe by promising not to take the lock.
    pub(super) sessionless: Option<SessionlessLeader>,

    // The heartbeats
    pub(super) heartbeats: HeartbeatSender,
    pub(super) listener: LeaderListener,
    pub(super) connectivity: Connectivity,
    pub(super) roll_call: RollCall,

    // The VIP probes
    pub(super) first_leader: FirstLeader,
    pub(super) old_holder: OldHolder,
    pub(super) new_addresses: NewAddressWait,
    pub(super) reachability: AddressReachability,
}

impl MachineContext {
    /// Returns the state before any event.
    pub(super) fn new(params: Params, now: Timestamp, seed: u64) -> Self {
        let confirmed = params.confirmed_lock.clone();
        let mut core = Self {
            rng: fastrand::Rng::with_seed(seed),
            outbox: Outbox::new(&params.lease_params),
            notes: StatusNotes::default(),
            identity: Identity::new(params.options.first_contact),
            health: HostHealth::new(params.options.health.clone()),
            departure: Departure::default(),
            flaps: FlapDamping::new(now),
            vip: Vip::new(
                params
                    .lease_params
                    .is_managed()
                    .then(|| params.first_desired_state()),
            ),
            vip_manager: VipManager::default(),
            hooks: Hooks::new(params.options.hooks, params.lease_params),
            leaving: None,
            group: Group::default(),
            history: History::default(),
            pause: PauseView::new(params.options.may_be_paused),
            lock_delays: LockDelays::default(),
            sessions: OwnSessions::after(&params.previous_session),
            liveness: Liveness::default(),
            problems: StoreProblems::default(),
            voter_support: VoterSupport::default(),
            vouching: Vouching::default(),
            sessionless: None,
            heartbeats: HeartbeatSender::new(now),
            listener: LeaderListener::default(),
            connectivity: Connectivity::new(now),
            roll_call: RollCall::default(),
            first_leader: FirstLeader::default(),
            old_holder: OldHolder::default(),
            new_addresses: NewAddressWait::new(params.options.new_address_check),
            reachability: AddressReachability::after(&params.previous_session),
            params,
        };
        if let Some(ConfirmedLock { read, answered }) = confirmed {
            core.record_lock_state(answered, &read);
        }
        core
    }

    /// Returns the timeout for a request whose normal timeout is `usual`.
    ///
    /// In a process with many groups, the timeout is longer, because the request may be queued
    /// behind those of all other groups. Abandoning and resending it would only add load to a store
    /// that is already slow.
    pub(super) fn queued_timeout(&self, usual: Duration) -> Duration {
        match self.params.pacing.longest_queue {
            Some(longest) => usual
                .max(self.params.lease_params.lock_delay() / 2)
                .min(longest),
            None => usual,
        }
    }

    /// Rounds `at` down to a time grid that divides `interval` into equal slots. All groups of the
    /// process share the grid, so their requests can be batched.
    pub(super) fn shared_instant(&self, at: Timestamp, interval: Duration) -> Timestamp {
        let beat = interval / self.params.pacing.confirm_slots;
        let past = at.since_boot().as_nanos() % beat.as_nanos().max(1);
        at.before(Duration::from_nanos(
            u64::try_from(past).unwrap_or_default(),
        ))
    }

    pub(super) fn keeps(&self, rule: Rule) -> bool {
        self.params.lease_params.keeps(rule)
    }

    /// Returns how long a watch may stay open.
    pub(super) fn watch_timeout(&self) -> Duration {
        WATCH_TIMEOUT
            .max(self.params.lease_params.lock_delay() * self.params.pacing.watch_lock_delays)
    }

    /// Returns the longest known lock-delay, plus a margin.
    ///
    /// A leader can lose the lock without noticing, and then keeps the VIP until its lease ends. So
    /// a standby waits this long after a consistent read has shown the lock as free.
    pub(super) fn longest_wait(&self) -> Duration {
        self.lock_delays.longest_wait(&self.params.lease_params)
    }
}
