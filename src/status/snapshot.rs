//! Pure: a snapshot of one group's state, from which all status output is derived.
//!
//! The group's driver writes the snapshot while the group runs. The code in `daemon` also writes it
//! when it starts or restarts the group, or when the group fails. Readers must borrow a snapshot
//! only for as long as it takes to copy what they need, because that blocks the writers.

mod addresses;
mod follow;
mod hook_reports;
mod hooks;
mod report;
mod shared_report;
mod store_notice;
mod update;
mod verdict;
mod why;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use vip_base::lock::lock;
use vip_core::election::call::FailureKind;
use vip_core::election::candidate::GroupRead;
use vip_core::election::lease::{Lease, LeaseParams};
use vip_core::election::lock::LockState;
use vip_core::election::pacing::Pacing;
use vip_core::election::session::SessionId;
use vip_core::election::status::{Phase, Status, VoterSupport};
use vip_core::election::time::Timestamp;
use vip_core::follow::Seen;
use vip_core::vip::other_machines::OtherMachines;

pub(crate) use self::follow::Following;
pub(crate) use self::store_notice::NOTICE_INTERVAL;
pub use self::update::EventSummary;
use super::stalls::Stalls;
use crate::config::Vip;
use crate::history::MoveObserver;
use crate::status::checks::Checks;
use crate::status::counters::{AddressCounters, Counters, HookRuns};
use crate::status::observed_hosts::ObservedHosts;
use crate::status::roster::Roster;
use crate::status::takeover::{self, Obstacles, Takeover};
use crate::status::verdict::network::NetworkReport;
use crate::status::{Role, Transition};

/// The facts about a group that are already known before its election starts, such as its name and
/// its VIPs.
#[derive(Clone, Debug)]
pub struct About {
    /// The group's name, which is its trigger key in the store.
    pub group: String,
    /// Whether this host only supports the group's leader, and never leads.
    pub is_witness: bool,
    /// This host's name in the group (its trigger value).
    pub value: String,
    /// This host's priority; higher is better.
    pub priority: i32,
    /// The lease parameters, such as the TTL and the lock-delay.
    pub lease_params: LeaseParams,
    /// The virtual IPs that this host manages; empty without `--manage-vip`.
    pub vips: Vec<Vip>,
    /// The counters of operations on the VIPs.
    pub address_counters: Arc<AddressCounters>,
    /// The counters of successful and failed hook runs.
    pub hooks: Arc<HookRuns>,
    /// The conditions on this host that would slow down the failover if it died while leading.
    pub obstacles: Obstacles,
}

/// The latest state of one group, as published by its driver.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// What is known about the group from its configuration.
    pub about: About,
    /// The latest status of the election, or the default status before it has started.
    pub status: Status,
    /// The role of this host in the group.
    pub role: Role,
    /// Since when this host has had this role.
    pub since: SystemTime,
    /// Since when the current problem has kept this host from leading. Meaningless while it leads.
    why_since: SystemTime,
    /// A number that identifies this host's current time as leader, and rises with each new leader.
    /// It is the trigger key's `ModifyIndex` when this host was first seen holding the lock.
    ///
    /// `None` if this host does not lead, or has not read the key yet.
    pub term: Option<u64>,
    /// How many candidates there are, including this host; `None` until they have been read.
    pub candidates: Option<usize>,
    /// The candidates that are not drained, each with its priority.
    pub ready: Arc<[(String, i32)]>,
    pub(crate) roster: Roster,
    pub(crate) moves: MoveObserver,
    /// The observed role of each host of the group.
    pub observed_hosts: ObservedHosts,
    /// Whether the kernel has confirmed that at least one VIP is up and was added by us.
    pub held: bool,
    /// Whether another program has added the VIP on this host.
    ///
    /// The field `status` also has this fact, but forgets it whenever the VIP's desired state
    /// changes, until the kernel has been read again. This copy stays set in the meantime.
    pub(crate) has_foreign_address: bool,
    /// Whether keepalived runs on this host. Checked only while another program or machine has the
    /// VIP, and otherwise false.
    pub(crate) runs_with_keepalived: bool,
    /// Whether another host has got the lock since this host last led.
    pub replaced: bool,
    /// The latest changes of the role, newest last.
    pub transitions: VecDeque<Transition>,
    /// The group's metric counters.
    pub counters: Counters,
    /// When the driver's event loop last ran.
    pub loop_ran_at: Timestamp,
    /// The maximum interval between two runs of the driver's event loop.
    pub loop_interval: Duration,
    /// The longest recent scheduling delays of the driver's event loop.
    pub(crate) stalls: Stalls,
    /// How often this host has lost leadership because its lease expired.
    pub(crate) expired_leases: u32,
    /// What the group's probes have found out about other machines that use its VIPs. The status
    /// code only reads this.
    pub(crate) others: Arc<Mutex<OtherMachines>>,
    /// Whether this host's health checks pass.
    ///
    /// `status.health` does not always show that. It reports the drain instead while the host is
    /// drained, and also hides the result while the daemon cannot read whether the host is drained.
    pub(crate) passes_checks: bool,
    /// The last value of `term`, which stays set after this host has stopped leading.
    pub(crate) last_term: Option<u64>,
    /// The lock's index when this host last saw that it did not hold the lock. A read with a lower
    /// index is from an earlier tenure, and must not set `term`.
    min_term: u64,
    /// When the store last stopped confirming this leader's lock, leaving only its peers (voters)
    /// to extend its lease.
    on_voters_since: SystemTime,
    /// Since when some host's probes of the leader's VIP have gone unanswered.
    unanswered_since: SystemTime,
    /// The error that currently keeps this daemon from running the group, if any.
    failed: Option<String>,
    /// In Patroni mode, why this host does not hold the VIP. The election's reasons do not apply in
    /// that mode.
    why_not: Option<String>,
    /// The state of the lock at the last read from the store. `entries` is the last read of the
    /// keys below the lock's key.
    pub(super) lock: Option<LockState>,
    pub(crate) entries: Option<Arc<GroupRead>>,
    /// The network reports of the other hosts, parsed from `entries`. They are cached because every
    /// status change needs them.
    network_reports: Arc<BTreeMap<String, NetworkReport>>,
    /// The other hosts' `before-leader` and `before-standby`, parsed from `entries`.
    peer_hooks: Vec<hook_reports::PeerHooks>,
    pub(crate) waits_for_new_addresses: bool,
    /// When the store last confirmed that this host holds the lock.
    confirmed_at: Timestamp,
    /// The last notification from a leader that it cannot reach the store: that leader's session,
    /// and the time of receipt.
    last_store_notice: Option<(SessionId, Timestamp)>,
    /// In Patroni mode, the member that Patroni has chosen, once that is known.
    chosen: Option<Seen>,
    /// The results of the daemon's periodic checks. Only filled in on the copies that
    /// `StatusRegistry::view` returns.
    pub(super) checks: Arc<Checks>,
}

/// The maximum interval between two runs of a driver's event loop, unless the process has hundreds
/// of groups.
pub const MAX_LOOP_INTERVAL: Duration = Pacing::SINGLE.loop_interval;

impl Snapshot {
    /// Creates the snapshot of a group that has done nothing yet.
    pub fn new(about: About, at: SystemTime, now: Timestamp) -> Self {
        Self {
            role: Role::Joining,
            about,
            status: Status::default(),
            since: at,
            why_since: at,
            term: None,
            candidates: None,
            ready: Arc::default(),
            roster: Roster::default(),
            observed_hosts: ObservedHosts::default(),
            moves: MoveObserver::default(),
            held: false,
            has_foreign_address: false,
            runs_with_keepalived: false,
            replaced: false,
            transitions: VecDeque::new(),
            counters: Counters::default(),
            loop_ran_at: now,
            loop_interval: MAX_LOOP_INTERVAL,
            stalls: Stalls::default(),
            expired_leases: 0,
            others: Arc::default(),
            passes_checks: false,
            last_term: None,
            min_term: 0,
            on_voters_since: at,
            unanswered_since: at,
            failed: None,
            why_not: None,
            lock: None,
            entries: None,
            network_reports: Arc::default(),
            peer_hooks: Vec::new(),
            waits_for_new_addresses: false,
            confirmed_at: now,
            last_store_notice: None,
            chosen: None,
            checks: Arc::default(),
        }
    }

    /// Sets the leader changes that the status page shows, for tests that have no store.
    pub fn show_moves(&mut self, moves: Vec<vip_store::history::Move>) {
        self.moves.followed = moves;
    }

    /// Records that this daemon has stopped running the group because of the error `why`.
    pub fn fail(&mut self, why: String, at: SystemTime) {
        self.leave(Role::Stopped, at);
        self.failed = Some(why);
    }

    /// Returns the error that currently keeps this daemon from running the group, if any.
    pub fn failed(&self) -> Option<&str> {
        self.failed.as_deref()
    }

    /// Resets the snapshot for a restart of the group. The counters keep their values.
    pub fn restart(&mut self, about: About, at: SystemTime, now: Timestamp) {
        self.leave(Role::Joining, at);
        // Forget the routes that the kernel had refused. The task that manages the VIPs may have
        // crashed without clearing them, and its replacement may have different VIPs.
        lock(&about.address_counters.refused_routes).clear();
        self.about = about;
        self.loop_ran_at = now;
        self.failed = None;
    }

    fn leave(&mut self, role: Role, at: SystemTime) {
        self.status = Status::default();
        self.term = None;
        self.candidates = None;
        self.ready = Arc::default();
        self.roster = Roster::default();
        (self.lock, self.entries) = (None, None);
        self.network_reports = Arc::default();
        self.peer_hooks.clear();
        self.set_held(false);
        if std::mem::replace(&mut self.role, role) != role {
            self.since = at;
        }
        self.why_since = at;
    }

    /// Returns whether this leader keeps its lease only because other hosts (its voters) extend it,
    /// since the store does not confirm the lock.
    pub(crate) fn relies_on_voters(&self) -> bool {
        relies_on_voters(&self.status)
    }

    /// Returns this leader's voters: the hosts that extend its lease during a store outage.
    pub(crate) fn voters(&self) -> Option<&[String]> {
        match &self.status.voter_support {
            Some(VoterSupport::Voters { hosts, .. }) => Some(hosts),
            Some(VoterSupport::NoVoters(_)) | None => None,
        }
    }

    /// Returns how soon another host would take over if this leader died. `None` if this host does
    /// not lead or manages no VIP.
    pub(super) fn takeover(&self) -> Option<Takeover> {
        let About {
            lease_params,
            obstacles,
            ..
        } = &self.about;
        takeover::of(lease_params, obstacles, &self.status)
    }

    /// Returns the lease while this host leads.
    pub(crate) const fn lease(&self) -> Option<&Lease> {
        let Phase::Leading(lease) = &self.status.phase else {
            return None;
        };
        Some(lease)
    }

    /// Returns how much time the leader's lease has left immediately after a renewal.
    ///
    /// This can be less than the configured length. While standbys may take over without waiting
    /// for the leader's session to expire (fast takeover), the leader uses a shorter lease.
    pub(super) fn whole_lease(&self) -> Duration {
        let lease_params = self.lease().map_or(&self.about.lease_params, Lease::params);
        lease_params.span().saturating_sub(lease_params.margin())
    }

    /// Returns whether this host leads and its lease is still valid.
    pub fn leads(&self, now: Timestamp) -> bool {
        self.lease().is_some_and(|lease| lease.is_live(now))
    }

    /// Returns the leader's name (trigger value), as far as it is known.
    pub fn leader(&self) -> Option<&str> {
        match (self.lease(), &self.status.holder) {
            (Some(_), _) => Some(&self.about.value),
            (None, Some(holder)) => Some(&holder.value),
            (None, None) => self.status.vouches_for.as_deref(),
        }
    }

    /// Returns whether another host leads. A host that held the lock at the last read counts too,
    /// even if the election has not verified it as leader yet.
    pub(crate) fn is_led_elsewhere(&self) -> bool {
        let leader = match &self.lock {
            Some(LockState::Held { value, .. }) => self.leader().or(Some(value)),
            Some(_) | None => self.leader(),
        };
        leader.is_some_and(|leader| leader != self.about.value)
    }

    /// Returns whether another host leads and leaves the VIP to vip-manager.
    pub(crate) fn is_leader_with_vip_manager(&self) -> bool {
        let (Some(entries), Some(holder)) = (&self.entries, &self.status.holder) else {
            return false;
        };
        let mut candidates = entries.candidates.iter();
        candidates.any(|entry| entry.session == holder.session && entry.addresses.is_none())
    }

    /// Returns whether this host's view of the other hosts may be stale, because it does not lead
    /// and cannot reach the store.
    pub(crate) fn may_be_stale(&self) -> bool {
        let problem = self.status.problem.as_ref();
        self.lease().is_none()
            && problem.is_some_and(|problem| problem.kind == FailureKind::Unavailable)
    }

    /// Returns whether another host is a candidate and is not drained, so that it could take over.
    pub(crate) fn has_standby(&self) -> bool {
        self.ready.iter().any(|(host, _)| *host != self.about.value)
    }
}

const fn relies_on_voters(status: &Status) -> bool {
    matches!(
        status.voter_support,
        Some(VoterSupport::Voters { needed: true, .. })
    )
}

/// Returns whether some host's probes of the leader's VIP go unanswered.
fn is_unanswered(status: &Status) -> bool {
    status.unanswered.is_some() || status.address_answers == Some(false)
}
