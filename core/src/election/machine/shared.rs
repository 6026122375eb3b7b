//! Pure: the state that all roles share, and what each of them may do with it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::backing::VoterSupport;
use super::check_skew::CheckSkew;
use super::first_leader::FirstLeader;
use super::group::Group;
use super::history::History;
use super::liveness::Liveness;
use super::old_holder::OldHolder;
use super::peers::Peers;
use super::question::LockDelayQuery;
use super::reachability::AddressReachability;
use super::setback::FlapDamping;
use super::tenure::Carried;
use super::times::WATCH_TIMEOUT;
use super::vouching::Vouching;
use super::{Action, Params};
use crate::election::call::{Call, OpId, Pending};
use crate::election::candidate::Contact;
use crate::election::health::Health;
use crate::election::lease::LeaseTerms;
use crate::election::lock::LockProof;
use crate::election::note::SessionRecord;
use crate::election::peer::Datagram;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::{self, Ending, Feature, Holder, StoreOperation, StoreProblem};
use crate::election::target::{Blocker, VipOrder, VipReport, VipTarget};
use crate::election::time::Timestamp;

/// The state that all roles share.
#[derive(Debug)]
pub(super) struct MachineContext {
    pub(super) params: Params,
    pub(super) rng: fastrand::Rng,
    pub(super) ops: u64,
    pub(super) sessions: u64,
    /// The session of an earlier process, to be found and destroyed.
    pub(super) leftover: Option<Leftover>,
    /// A session of an earlier process that no note has named.
    pub(super) predecessor: Option<SessionId>,
    /// Whether a request has failed that this host needs for its next session.
    pub(super) lacks_session: bool,
    /// How other hosts reach this one, if they can.
    pub(super) contact: Option<Contact>,
    /// Another host with our trigger value, and when it was last seen.
    pub(super) twin: Option<(SocketAddr, Timestamp)>,
    pub(super) stopping: bool,
    /// Whether this host stops, or is about to.
    pub(super) has_withdrawn: bool,
    pub(super) first_leader: FirstLeader,
    pub(super) old_holder: OldHolder,
    /// Whether one of several groups wants to give up its lock, and whether it may.
    pub(super) wants_turn: bool,
    /// The last leader, if it waits to hear that this host leads.
    pub(super) receipt_to: Option<Contact>,
    pub(super) has_turn: bool,
    /// `None` if this daemon does not manage the address.
    pub(super) vip: Option<Vip>,
    /// Whether the kernel can mute an address at present.
    pub(super) fence_works: bool,
    /// The lock is not acquired before this instant. A host that could not hold the address lets
    /// others go first.
    pub(super) campaign_after: Timestamp,
    pub(super) setbacks: FlapDamping,
    /// The longest lock-delay of any holder or candidate seen. Another leader may act for that long
    /// without our knowledge.
    pub(super) others_lock_delay: Duration,
    pub(super) question: LockDelayQuery,
    pub(super) history: History,
    pub(super) health: Health,
    /// Since when a check has failed that only prefers; meaningless while none does.
    pub(super) failing_since: Timestamp,
    pub(super) check_skew: CheckSkew,
    pub(super) group: Group,
    pub(super) liveness: Liveness,
    pub(super) peers: Peers,
    pub(super) reachability: AddressReachability,
    pub(super) backing: VoterSupport,
    pub(super) vouching: Vouching,
    /// How this host leads without a session, if it does.
    pub(super) carried: Option<Carried>,
    /// Who keeps this host leading, as the status shows it.
    pub(super) shown_backing: Option<status::VoterSupport>,
    pub(super) shown_silent_hosts: Vec<String>,
    /// The features that the current session does without.
    pub(super) without: BTreeSet<Feature>,
    /// The features that any session has done without, each with the reason.
    pub(super) lost: BTreeMap<Feature, String>,
    pub(super) is_address_left: bool,
    pub(super) handed_to: Option<String>,
    pub(super) refused_request: Option<String>,
    pub(super) refused_move: Option<Ending>,
    pub(super) deposed: Option<(Holder, Duration)>,
    pub(super) ending: Option<Ending>,
    pub(super) overwritten: u64,
    pub(super) troubles: BTreeMap<StoreOperation, StoreProblem>,
    pub(super) actions: Vec<Action>,
}

/// The name of a session, and its id where it is known.
pub(super) type Leftover = (String, Option<SessionId>);

/// The last order for the address, and the last report about it.
#[derive(Debug)]
pub(super) struct Vip {
    pub(super) order: VipOrder,
    pub(super) report: Option<VipReport>,
}

impl MachineContext {
    /// Returns the state before any event.
    pub(super) fn new(
        params: Params,
        now: Timestamp,
        seed: u64,
        leftover: Option<Leftover>,
    ) -> Self {
        let proven = params.proven.clone();
        let vip = params.terms.is_managed().then(|| Vip {
            order: params.first_order(),
            report: None,
        });
        let mut core = Self {
            failing_since: Timestamp::ZERO,
            check_skew: CheckSkew::default(),
            health: params.options.health.clone(),
            reachability: AddressReachability::after(&params.previous_session),
            contact: params.options.first_contact,
            lacks_session: false,
            twin: None,
            params,
            rng: fastrand::Rng::with_seed(seed),
            ops: 0,
            sessions: 0,
            leftover,
            predecessor: None,
            stopping: false,
            has_withdrawn: false,
            first_leader: FirstLeader::default(),
            old_holder: OldHolder::default(),
            wants_turn: false,
            receipt_to: None,
            has_turn: false,
            vip,
            fence_works: false,
            campaign_after: now,
            setbacks: FlapDamping::default(),
            others_lock_delay: Duration::ZERO,
            question: LockDelayQuery::default(),
            history: History::default(),
            group: Group::default(),
            liveness: Liveness::default(),
            peers: Peers::new(now),
            backing: VoterSupport::default(),
            vouching: Vouching::default(),
            carried: None,
            shown_backing: None,
            shown_silent_hosts: Vec::new(),
            without: BTreeSet::new(),
            lost: BTreeMap::new(),
            is_address_left: false,
            handed_to: None,
            refused_request: None,
            refused_move: None,
            deposed: None,
            ending: None,
            overwritten: 0,
            troubles: BTreeMap::new(),
            actions: Vec::new(),
        };
        if let Some(LockProof { read, answered }) = proven {
            core.record_lock_state(answered, &read);
        }
        core
    }

    /// Has the driver send a request.
    pub(super) fn call(&mut self, now: Timestamp, timeout: Duration, call: Call) -> Pending {
        let op = if self.params.terms.keeps(Rule::StaleAnswersDropped) {
            self.next_op()
        } else {
            call.kind()
        };
        self.actions.push(Action::Call { op, call, timeout });
        Pending { op, issued_at: now }
    }

    /// Has the driver write a note for the next process.
    pub(super) fn remember(&mut self, note: SessionRecord) -> OpId {
        let op = self.next_op();
        self.actions.push(Action::Remember { op, note });
        op
    }

    /// Returns a new id. Ids are never used twice, so an answer that comes late or twice belongs to
    /// no other request.
    pub(super) fn next_op(&mut self) -> OpId {
        self.ops += 1;
        OpId(self.ops)
    }

    /// Has the driver send a datagram to another host.
    pub(super) fn say(&mut self, contact: Contact, datagram: Datagram) {
        self.actions.push(Action::Send { contact, datagram });
    }

    pub(super) fn take_actions(&mut self) -> Vec<Action> {
        core::mem::take(&mut self.actions)
    }

    /// Sets the order for the address.
    pub(super) fn order(&mut self, target: VipTarget) {
        let Some(vip) = &mut self.vip else { return };
        // The address can only stay as it is if that was so from the start: once it was ordered
        // off, it stays off.
        let target = match (target, &vip.order.target) {
            (VipTarget::Kept, VipTarget::Absent | VipTarget::HeldUntil(_)) => VipTarget::Absent,
            // While it is here, the kernel drops the reply to a ping for it.
            (VipTarget::Kept, _) if self.old_holder.is_lifetime_long => VipTarget::Absent,
            (target, _) => target,
        };
        let kind = |target: &VipTarget| {
            let terms = match target {
                VipTarget::HeldUntil(lease) => Some(*lease.terms()),
                VipTarget::Kept | VipTarget::Absent => None,
            };
            (core::mem::discriminant(target), terms)
        };
        vip.order.version += u64::from(kind(&target) != kind(&vip.order.target));
        vip.order.target = target;
    }

    /// Returns the timeout of a request that usually has this one. In a large process, it may wait behind those of all
    /// other groups. To give it up and ask again would only be more work for a store that is slow already.
    pub(super) fn queued_timeout(&self, usual: Duration) -> Duration {
        match self.params.pacing.longest_queue {
            Some(longest) => usual.max(self.params.terms.lock_delay() / 2).min(longest),
            None => usual,
        }
    }

    /// Rounds `at` down to one of the few instants in each `interval` that all groups of the process use.
    pub(super) fn shared_instant(&self, at: Timestamp, interval: Duration) -> Timestamp {
        let beat = interval / self.params.pacing.confirm_slots;
        let past = at.since_boot().as_nanos() % beat.as_nanos().max(1);
        at.before(Duration::from_nanos(
            u64::try_from(past).unwrap_or_default(),
        ))
    }

    pub(super) fn keeps(&self, rule: Rule) -> bool {
        self.params.terms.keeps(rule)
    }

    /// Returns how long a watch may stay open.
    pub(super) fn watch_timeout(&self) -> Duration {
        WATCH_TIMEOUT.max(self.params.terms.lock_delay() * self.params.pacing.watch_lock_delays)
    }

    /// Returns `None` if other groups of the process have to give up their locks first. A thousand locks are
    /// given up one after the other, and this host can lead until it is the turn of its own. While the store is
    /// silent, no lock can be handed over, so nobody waits: a process that stops must not leave its addresses.
    pub(super) fn take_turn(&mut self, is_store_silent: bool) -> Option<()> {
        let may = self.has_turn || is_store_silent || !self.params.pacing.handover_needs_permit;
        self.wants_turn = !may;
        may.then_some(())
    }

    /// Returns whether the kernel has said that our address is off, since we last ordered that.
    pub(super) fn vip_is_off(&self) -> bool {
        let Some(vip) = &self.vip else { return true };
        matches!(vip.order.target, VipTarget::Absent)
            && vip
                .report
                .as_ref()
                .is_some_and(|report| report.version >= vip.order.version && !report.held)
    }

    /// Returns whether the address is on this host although ours is off: somebody else has added it.
    pub(super) fn has_foreign_address(&self) -> bool {
        let report = self.vip.as_ref().and_then(|vip| vip.report.as_ref());
        self.is_address_left || report.is_some_and(|report| report.is_bypassed)
    }

    /// Returns whether the kernel mutes our address when a lease by these terms ends.
    pub(super) fn vip_is_fenced(&self, terms: &LeaseTerms) -> bool {
        let Some(vip) = &self.vip else { return false };
        let newest = |report: &&VipReport| report.version >= vip.order.version;
        let report = vip.report.as_ref().filter(newest);
        matches!(&vip.order.target, VipTarget::HeldUntil(lease) if lease.terms() == terms)
            && report.is_some_and(|report| report.held && report.is_fenced)
    }

    /// Returns why the address cannot be held here, if it was removed or a report about the newest order says so.
    pub(super) fn blocker(&self) -> Option<&Blocker> {
        if let Some(removed) = self.blocker_of_marks() {
            return Some(removed);
        }
        let vip = self.vip.as_ref()?;
        vip.report
            .as_ref()
            .filter(|report| report.version >= vip.order.version)?
            .blocker
            .as_ref()
    }
}
