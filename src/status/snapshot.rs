//! Pure: the state of one group as its driver last saw it, in the driver's own types and
//! timestamps.
//!
//! The driver is the only writer. A reader must borrow a snapshot only for as long as it takes to
//! copy what it needs, because the driver waits meanwhile.

mod follow;
mod hooks;
mod report;
mod store_notice;
mod verdict;
mod why;

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use vip_base::lock::lock;
use vip_core::election::call::{Answer, Failure, FailureKind};
use vip_core::election::candidate::GroupRead;
use vip_core::election::lease::{Lease, LeaseTerms};
use vip_core::election::lock::LockState;
use vip_core::election::machine::Event;
use vip_core::election::machine::new_addresses::{has_records, was_held};
use vip_core::election::machine::removed::is_removed;
use vip_core::election::pacing::Pacing;
use vip_core::election::session::SessionId;
use vip_core::election::status::{Ending, Occupant, Phase, Status, VoterSupport};
use vip_core::election::target::{Blocker, VipReport};
use vip_core::election::time::Timestamp;
use vip_core::follow::Seen;
use vip_core::vip::others::OtherMachines;

pub(crate) use self::follow::Following;
pub(crate) use self::store_notice::NOTICE_INTERVAL;
use super::pauses::Pauses;
use crate::config::Vip;
use crate::history::MoveObserver;
use crate::status::change::{self, Cause, Change};
use crate::status::checks::Checks;
use crate::status::counters::{AddressCounters, Counters, HookRuns, Timed};
use crate::status::roster::Roster;
use crate::status::sight::ObservedHosts;
use crate::status::takeover::{self, Obstacles, Takeover};
use crate::status::verdict::HostReport;
use crate::status::verdict::network::NetworkReport;
use crate::status::why::NotLeading;
use crate::status::{Address, Role, TRANSITIONS};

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
    pub transitions: VecDeque<Change>,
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
    /// Whether the store has refused a request since the session was created.
    was_refused: bool,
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

/// What an event means for the report, kept while the election handles the event.
#[derive(Debug, Default)]
#[must_use]
pub struct EventSummary {
    /// The session that held the key, and the key's index, if the event was an answer that shows
    /// them.
    holder: Option<(SessionId, u64)>,
    /// Whether the address was added or removed, or something else has changed that the status does not show.
    is_news: bool,
    /// The entries below the trigger key, if the event was an answer that shows others than before.
    entries: Option<Box<GroupRead>>,
}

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
            was_refused: false,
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
        self.held = false;
        if std::mem::replace(&mut self.role, role) != role {
            self.since = at;
        }
        self.why_since = at;
    }

    /// Records that the driver's loop has run, and notes what an event means before the election
    /// handles it.
    pub fn record_loop_run(&mut self, now: Timestamp, event: Option<&Event>) -> EventSummary {
        self.loop_ran_at = now;
        match event {
            Some(Event::Completed { result, .. }) => return self.hear_answer(result),
            Some(Event::Heard { said, .. }) => self.record_store_notice(now, said),
            Some(Event::Vip(VipReport { held, blocker, .. })) => {
                let seen = (*held, *blocker == Some(Blocker::Foreign));
                let is_news = (self.held, self.has_foreign_address) != seen;
                (self.held, self.has_foreign_address) = seen;
                return EventSummary {
                    is_news,
                    ..EventSummary::default()
                };
            }
            Some(
                Event::DeadlineReached
                | Event::Remembered { .. }
                | Event::Vouched(_)
                | Event::Neighbours(_)
                | Event::Probed(_)
                | Event::HolderAnswer { .. }
                | Event::Looked { .. }
                | Event::Withdraw
                | Event::NewAddressesProbed(_)
                | Event::Reachability { .. }
                | Event::Moved(_)
                | Event::Health(_)
                | Event::Stop
                | Event::Turn,
            )
            | None => {}
        }
        EventSummary::default()
    }

    fn hear_answer(&mut self, result: &Result<Answer, Failure>) -> EventSummary {
        let mut said = EventSummary::default();
        match result {
            Ok(Answer::Lock(read)) => {
                self.sight.see_lock(&read.state);
                self.moves.see_lock(&read.state);
                if self.lock.as_ref() != Some(&read.state) {
                    (self.lock, said.is_news) = (Some(read.state.clone()), true);
                }
                if let LockState::Held { by, index, .. } = &read.state {
                    said.holder = Some((by.clone(), *index));
                }
            }
            Ok(Answer::Group(group)) => {
                self.candidates = Some(group.candidates.len());
                let ready = group
                    .candidates
                    .iter()
                    .filter(|one| !group.drained.contains(&one.value));
                self.ready = ready.map(|one| (one.value.clone(), one.priority)).collect();
                self.moves.request = group.request.as_ref().map(|request| request.index);
                self.roster = Roster::of(group, &self.about.value);
                said.entries = self.sight.news(group);
                said.is_news = self.entries.as_ref().is_some_and(|before| {
                    before.reports != group.reports || before.known != group.known
                });
                if self
                    .entries
                    .as_ref()
                    .is_none_or(|before| before.reports != group.reports)
                {
                    self.network_reports = Arc::new(self.parse_network_reports(group));
                }
                self.entries = Some(Arc::new(GroupRead::clone(group)));
            }
            Ok(Answer::Created(_)) => self.was_refused = false,
            Ok(Answer::Found(_) | Answer::LockDelay(_) | Answer::Done) => {}
            Err(failure) => {
                self.counters.errors.count(failure.kind);
                self.was_refused |=
                    matches!(failure.kind, FailureKind::Denied | FailureKind::Refused);
            }
        }
        said
    }

    /// Records how long a request took.
    pub fn record_duration(&mut self, timed: Timed, took: Duration) {
        match (timed, &self.status.phase) {
            (Timed::Renewal, _) => self.counters.renewals.observe(took),
            (Timed::Proof, Phase::Leading(_)) => self.counters.confirms.observe(took),
            (Timed::Proof, _) => {}
        }
    }

    /// Updates the snapshot with the status after the election has handled an event. Returns
    /// whether anything has changed except that a lease was prolonged.
    pub fn update_status(
        &mut self,
        at: SystemTime,
        mut said: EventSummary,
        status: Status,
    ) -> bool {
        let before = std::mem::replace(&mut self.status, status);
        let role = role(&self.status.phase);
        let (own, is_up) = (
            (&*self.about.group, &*self.about.value),
            self.held || self.about.vips.is_empty(),
        );
        self.moves.see_step(own, at, &before, &self.status, is_up);
        let overwrites = self.status.overwritten.saturating_sub(before.overwritten);
        self.counters.overwrites += overwrites;
        let mut news = said.is_news || differ(&before, &self.status);
        if role != self.role {
            let has_expired =
                self.role == Role::Leader && self.status.ending == Some(Ending::LeaseExpired);
            self.expired_leases = self.expired_leases.wrapping_add(has_expired.into());
            self.change(at, role, change::why(&before, &self.status));
        }
        if self.stands_on_voters() && !stands_on_voters(&before) {
            self.on_voters_since = at;
        }
        if !self.stands_on_voters() {
            self.confirmed_at = self.loop_ran_at;
        }
        if !is_unanswered(&before) {
            self.unanswered_since = at;
        }
        // The key may still hold the value that this host's previous process wrote, so compare
        // values and not sessions.
        let holder = self.status.holder.as_ref();
        let another = holder.is_some_and(|holder| holder.value != self.about.value)
            || self.status.handed_to.is_some();
        self.replaced = (self.replaced || another) && role != Role::Leader;
        let was = NotLeading::of(&before);
        let goes_on = match (was, self.reason()) {
            (Some(was), Some(is)) => is.is_still(&was),
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        if !goes_on {
            self.why_since = at;
        }
        if role != Role::Leader {
            self.term = None;
        } else if let Some((session, index)) = said.holder
            && self.term.is_none()
            && self.status.session == Some(session)
            && index > self.highest_term
        {
            self.term = Some(index);
            self.highest_term = index;
            news = true;
        }
        self.look_round(at, said.entries.take()) || news
    }

    /// Records what has become of the hosts of the group. Returns whether there is anything new.
    fn look_round(&mut self, at: SystemTime, entries: Option<Box<GroupRead>>) -> bool {
        let own = &self.about.value;
        if entries.is_none() && !self.sight.is_new_leader(self.leader(), own) {
            return false;
        }
        let ended = self.transitions.back();
        let ended = ended.filter(|change| change.from == Role::Leader && change.at == at);
        let why = match ended {
            Some(change) => Some(change.reason.clone()),
            None => self.obstacle(),
        };
        let leader = self.leader().map(str::to_owned);
        self.sight
            .look(at, entries.as_deref(), leader.as_deref(), (own, why));
        true
    }

    fn change(&mut self, at: SystemTime, to: Role, (cause, reason): (Cause, String)) {
        let from = std::mem::replace(&mut self.role, to);
        self.since = at;
        *self.counters.transitions.entry((to, cause)).or_default() += 1;
        if self.transitions.len() == TRANSITIONS {
            self.transitions.pop_front();
        }
        self.transitions.push_back(Change {
            at,
            from,
            to,
            cause,
            reason,
        });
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
        match &self.status.phase {
            Phase::Leading(lease) => Some(lease),
            Phase::Adopting
            | Phase::Clearing
            | Phase::Preflight
            | Phase::Joining
            | Phase::Standby
            | Phase::Resigning
            | Phase::Stopped(_) => None,
        }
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

    /// Returns the virtual IPs, and whether this host has them.
    pub(super) fn addresses(&self) -> impl Iterator<Item = Address> {
        self.about.vips.iter().map(|vip| Address {
            address: vip.address,
            prefix: vip.prefix,
            interface: vip.interface.clone(),
            held: self.holds(vip.address),
        })
    }

    pub(super) fn holds(&self, address: IpAddr) -> bool {
        self.held && !lock(&self.others).leaves_out(address)
    }

    /// Returns the addresses that the group holds, and that the store shows neither as held nor as removed. A leader answers for
    /// itself. Its standbys answer for one that waits for no address, because it may keep no record.
    pub(crate) fn unrecorded_addresses(&self) -> Vec<IpAddr> {
        let Some(read) = self.entries.as_deref() else {
            return Vec::new();
        };
        let mut held = Vec::new();
        if self.role == Role::Leader {
            held.extend(self.addresses().filter(|it| it.held).map(|it| it.address));
        } else if let Some((leader, holder)) = self.leader().zip(self.status.holder.as_ref())
            && let Some(report) = HostReport::stored(read, leader)
            && report.session == holder.session.as_str()
            && !report.waits_for_new_addresses
        {
            held.extend(read.vips.of(&holder.session).iter());
            // The leader may have left out an address that another machine has.
            let disputed = report.network.unwrap_or_default().duplicates;
            held.retain(|it| !disputed.iter().any(|(address, _)| address == it));
        }
        held.retain(|it| was_held(read, *it) != Some(true) && !is_removed(read, *it));
        held
    }

    /// Returns the VIPs for which this host has yet to write an empty record.
    pub(crate) fn unserved_addresses(&self) -> Vec<IpAddr> {
        let others = lock(&self.others);
        let new = others.new_addresses();
        [&new.unserved[..], &new.contested].concat()
    }

    /// Returns whether this host has a new VIP, or the group has any record of a VIP.
    pub(crate) fn has_changed_addresses(&self) -> bool {
        !lock(&self.others).new_addresses().all.is_empty()
            || self.entries.as_deref().is_some_and(has_records)
    }

    /// Returns the VIPs that the leader serves; none if there is no leader, or if another host
    /// leads and its entry does not name them.
    pub(crate) fn served_addresses(&self) -> Vec<IpAddr> {
        if self.role == Role::Leader {
            let held = self.addresses().filter(|vip| vip.held);
            return held.map(|vip| vip.address).collect();
        }
        let Some((read, holder)) = self.entries.as_deref().zip(self.status.holder.as_ref()) else {
            return Vec::new();
        };
        let mut named = read.vips.of(&holder.session).to_vec();
        // A leader names the new VIPs that it is still waiting for, too.
        if named.len() > 1 {
            named.retain(|address| was_held(read, *address) != Some(false));
        }
        named
    }

    /// Returns the machine because of which this leader does not add an address.
    pub(super) fn withholds(&self, address: IpAddr) -> Option<Occupant> {
        lock(&self.others).rival_for(address)
    }
}

const fn stands_on_voters(status: &Status) -> bool {
    matches!(
        status.backing,
        Some(VoterSupport::Voters { needed: true, .. })
    )
}

const fn role(phase: &Phase) -> Role {
    match phase {
        Phase::Adopting | Phase::Clearing | Phase::Preflight | Phase::Joining => Role::Joining,
        Phase::Standby => Role::Standby,
        Phase::Leading(_) => Role::Leader,
        Phase::Resigning => Role::Resigning,
        Phase::Stopped(_) => Role::Stopped,
    }
}

/// Returns whether the leader's address does not answer some host.
fn is_unanswered(status: &Status) -> bool {
    status.unanswered.is_some() || status.address_answers == Some(false)
}

/// Returns whether the two differ in more than the length of the lease.
fn differ(before: &Status, after: &Status) -> bool {
    if let (Phase::Leading(_), Phase::Leading(_)) = (&before.phase, &after.phase) {
        let phase = before.phase.clone();
        return *before
            != Status {
                phase,
                ..after.clone()
            };
    }
    before != after
}
