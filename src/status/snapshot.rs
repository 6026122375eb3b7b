//! Pure: the state of one group as its driver last saw it, in the driver's own types and
//! timestamps.
//!
//! The driver is the only writer. A reader must borrow a snapshot only for as long as it takes to
//! copy what it needs, because the driver waits meanwhile.

mod addresses;
mod follow;
mod hooks;
mod report;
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
use vip_core::election::lease::{Lease, LeaseTerms};
use vip_core::election::lock::LockState;
use vip_core::election::pacing::Pacing;
use vip_core::election::session::SessionId;
use vip_core::election::status::{Phase, Status, VoterSupport};
use vip_core::election::time::Timestamp;
use vip_core::follow::Seen;
use vip_core::vip::others::OtherMachines;

pub(crate) use self::follow::Following;
pub(crate) use self::store_notice::NOTICE_INTERVAL;
pub use self::update::EventSummary;
use super::pauses::Pauses;
use crate::config::Vip;
use crate::history::MoveObserver;
use crate::status::checks::Checks;
use crate::status::counters::{AddressCounters, Counters, HookRuns};
use crate::status::roster::Roster;
use crate::status::sight::ObservedHosts;
use crate::status::takeover::{self, Obstacles, Takeover};
use crate::status::verdict::network::NetworkReport;
use crate::status::{Role, Transition};

/// What is known about a group before it runs.
#[derive(Clone, Debug)]
pub struct About {
    /// The trigger key.
    pub group: String,
    /// The trigger value.
    pub value: String,
    /// This host's priority; higher is better.
    pub priority: i32,
    /// The terms that leases are made from.
    pub terms: LeaseTerms,
    /// The virtual IPs that this host manages; empty without `--manage-vip`.
    pub vips: Vec<Vip>,
    /// Counts what is done to the virtual IPs.
    pub address_counters: Arc<AddressCounters>,
    /// Counts how the hooks of the group ended.
    pub hooks: Arc<HookRuns>,
    /// What may keep a dead leader from being replaced at once.
    pub obstacles: Obstacles,
}

/// The state of one group.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// What is known about the group from its configuration.
    pub about: About,
    /// The status of the election. Before the election has run, this is the status of one that has
    /// not begun.
    pub status: Status,
    /// The role of this host in the group.
    pub role: Role,
    /// Since when this host has had this role.
    pub since: SystemTime,
    /// Since when the current obstacle has kept this host from leading; meaningless while it leads.
    why_since: SystemTime,
    /// The `ModifyIndex` that proves that we took the lock; `None` while we do not lead, and until
    /// the key has been read.
    pub term: Option<u64>,
    /// How many candidates there are, including this host; `None` until they have been read.
    pub candidates: Option<usize>,
    /// The candidates that are not drained, each with its priority.
    pub ready: Arc<[(String, i32)]>,
    pub(crate) roster: Roster,
    pub(crate) moves: MoveObserver,
    /// What was seen of each host of the group.
    pub sight: ObservedHosts,
    /// Whether the kernel has confirmed that at least one of the addresses is up and was added by
    /// us.
    pub held: bool,
    /// Whether another program has the address on this host. The status forgets that from each order until its report.
    pub(crate) has_foreign_address: bool,
    /// Whether keepalived runs here, while this host does not lead because the address is in use.
    pub(crate) is_beside_keepalived: bool,
    /// Whether another host has got the lock since this host last led.
    pub replaced: bool,
    /// The latest changes of the role, newest last.
    pub transitions: VecDeque<Transition>,
    /// Counters of the group.
    pub counters: Counters,
    /// When the driver's loop last ran.
    pub loop_ran_at: Timestamp,
    /// The longest time that the loop waits.
    pub loop_interval: Duration,
    /// How late that loop has been.
    pub(crate) pauses: Pauses,
    /// How often a lease of this host has run out.
    pub(crate) expired_leases: u32,
    /// What the group knows of other machines with its addresses. The status only reads it.
    pub(crate) others: Arc<Mutex<OtherMachines>>,
    /// What the health checks say. The status hides that while this host is drained, or cannot read whether it is.
    pub(crate) passes_checks: bool,
    /// The highest term that this host has had. A later term is always higher.
    highest_term: u64,
    /// When it last became necessary that other hosts vouch for this leader.
    on_voters_since: SystemTime,
    /// Since when the leader's address has not answered some host.
    unanswered_since: SystemTime,
    /// Why this daemon takes no part in the group at present, if that is so.
    failed: Option<String>,
    /// Why a follower does not have the address. The reasons of an election do not fit it.
    why_not: Option<String>,
    /// The lock and the keys below it, as they were last read.
    lock: Option<LockState>,
    entries: Option<Arc<GroupRead>>,
    /// What the other hosts report there about the clients' network. Each change of the status needs it, so it is parsed once.
    network_reports: Arc<BTreeMap<String, NetworkReport>>,
    pub(crate) waits_for_new_addresses: bool,
    /// When the store had last confirmed the lock.
    confirmed_at: Timestamp,
    /// The session of the last leader that reported an unreachable store, and when it did.
    last_store_notice: Option<(SessionId, Timestamp)>,
    /// For a follower: whom Patroni has chosen, once that is known.
    chosen: Option<Seen>,
    /// The board adds them to the copies that it hands out.
    pub(super) checks: Arc<Checks>,
}

/// The longest time that the driver's loop waits, unless hundreds of groups share the process.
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
            sight: ObservedHosts::default(),
            moves: MoveObserver::default(),
            held: false,
            has_foreign_address: false,
            is_beside_keepalived: false,
            replaced: false,
            transitions: VecDeque::new(),
            counters: Counters::default(),
            loop_ran_at: now,
            loop_interval: MAX_LOOP_INTERVAL,
            pauses: Pauses::default(),
            expired_leases: 0,
            others: Arc::default(),
            passes_checks: false,
            highest_term: 0,
            on_voters_since: at,
            unanswered_since: at,
            failed: None,
            why_not: None,
            lock: None,
            entries: None,
            network_reports: Arc::default(),
            waits_for_new_addresses: false,
            confirmed_at: now,
            last_store_notice: None,
            chosen: None,
            checks: Arc::default(),
        }
    }

    /// Sets the moves that the page shows of a group without a store, for its tests.
    pub fn show_moves(&mut self, moves: Vec<vip_store::history::Move>) {
        self.moves.followed = moves;
    }

    /// Records that this daemon takes no part in the group any more, and why.
    pub fn fail(&mut self, why: String, at: SystemTime) {
        self.leave(Role::Stopped, at);
        self.failed = Some(why);
    }

    /// Returns why this daemon takes no part in the group at present, if that is so.
    pub fn failed(&self) -> Option<&str> {
        self.failed.as_deref()
    }

    /// Records that the group starts again, with an election that has not begun yet. The counters
    /// keep their values.
    pub fn begin_again(&mut self, about: About, at: SystemTime, now: Timestamp) {
        self.leave(Role::Joining, at);
        // A VIP task that has crashed has not withdrawn them, and the next one may have other VIPs.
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
        self.set_held(false);
        if std::mem::replace(&mut self.role, role) != role {
            self.since = at;
        }
        self.why_since = at;
    }

    /// Returns whether this host leads on the word of others, because Consul is silent.
    pub(crate) fn stands_on_voters(&self) -> bool {
        stands_on_voters(&self.status)
    }

    /// Returns the hosts that vouch for this leader.
    pub(crate) fn voters(&self) -> Option<&[String]> {
        match &self.status.backing {
            Some(VoterSupport::Voters { hosts, .. }) => Some(hosts),
            Some(VoterSupport::Nobody(_)) | None => None,
        }
    }

    /// Returns how soon another host takes over from this leader if it dies.
    pub(super) fn takeover(&self) -> Option<Takeover> {
        let About {
            terms, obstacles, ..
        } = &self.about;
        takeover::of(terms, obstacles, &self.status)
    }

    /// Returns the lease while this host leads.
    pub(crate) const fn lease(&self) -> Option<&Lease> {
        let Phase::Leading(lease) = &self.status.phase else {
            return None;
        };
        Some(lease)
    }

    /// Returns how long the lease is after each proof. A quick leader's is shorter than the configured one.
    pub(super) fn whole_lease(&self) -> Duration {
        let terms = self.lease().map_or(&self.about.terms, Lease::terms);
        terms.span().saturating_sub(terms.margin())
    }

    /// Returns whether this host leads and its lease is still valid.
    pub fn leads(&self, now: Timestamp) -> bool {
        self.lease().is_some_and(|lease| lease.is_live(now))
    }

    /// Returns the trigger value of the leader, as far as it is known.
    pub fn leader(&self) -> Option<&str> {
        match (self.lease(), &self.status.holder) {
            (Some(_), _) => Some(&self.about.value),
            (None, Some(holder)) => Some(&holder.value),
            (None, None) => self.status.vouches_for.as_deref(),
        }
    }

    /// Returns whether another host leads or, while this one has yet to confirm that, holds the lock.
    pub(crate) fn is_led_elsewhere(&self) -> bool {
        let leader = match &self.lock {
            Some(LockState::Held { value, .. }) => self.leader().or(Some(value)),
            Some(_) | None => self.leader(),
        };
        leader.is_some_and(|leader| leader != self.about.value)
    }

    /// Returns whether another host leads and leaves the VIP to vip-manager.
    pub(crate) fn is_leader_beside_manager(&self) -> bool {
        let (Some(entries), Some(holder)) = (&self.entries, &self.status.holder) else {
            return false;
        };
        let mut candidates = entries.candidates.iter();
        candidates.any(|entry| entry.session == holder.session && entry.addresses.is_none())
    }

    /// Returns whether Consul does not answer this host, so that what it knows of others may be old.
    pub(crate) fn may_be_old(&self) -> bool {
        let trouble = self.status.trouble.as_ref();
        self.lease().is_none()
            && trouble.is_some_and(|trouble| trouble.kind == FailureKind::Unavailable)
    }

    /// Returns whether another host would take the lock.
    pub(crate) fn has_standby(&self) -> bool {
        self.ready.iter().any(|(host, _)| *host != self.about.value)
    }
}

const fn stands_on_voters(status: &Status) -> bool {
    matches!(
        status.backing,
        Some(VoterSupport::Voters { needed: true, .. })
    )
}

/// Returns whether the leader's address does not answer some host.
fn is_unanswered(status: &Status) -> bool {
    status.unanswered.is_some() || status.address_answers == Some(false)
}
