//! Pure: the parameters of a machine.

use alloc::string::String;
use alloc::sync::Arc;
use core::net::IpAddr;
use core::time::Duration;

use super::probes::new_addresses::NewAddressCheck;
use super::times::MISSED_BEATS;
use crate::election::candidate::{AddressesId, Candidate, Contact};
use crate::election::health::Health;
use crate::election::lease::LeaseTerms;
use crate::election::lock::LockProof;
use crate::election::note::PreviousSession;
use crate::election::pacing::Pacing;
use crate::election::peer::GroupId;
use crate::election::target::{VipOrder, VipTarget};
use crate::election::voters::MachineId;
use crate::election::words::StoreWords;

/// The parameters of one group's machine.
#[derive(Clone, Debug)]
pub struct Params {
    /// The TTL, the lock-delay, and whether this daemon manages the address.
    pub terms: LeaseTerms,
    /// The id of the group in datagrams between hosts.
    pub group: GroupId,
    /// The trigger value of this host.
    pub value: String,
    /// The beginning of our sessions' names. Unique to this group and process.
    pub session_name: String,
    /// What the previous process left.
    pub previous_session: PreviousSession,
    /// The proof that the lock is abandoned, if this process has made it before the machine starts.
    pub proven: Option<LockProof>,
    /// The features that make a takeover faster.
    pub options: Options,
    /// The intervals and limits that depend on how many groups the process has.
    pub pacing: Arc<Pacing>,
    /// The nouns that messages use for the store.
    pub words: &'static StoreWords,
}

/// The features that make a takeover faster. Safety does not depend on any of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Whether to be a candidate, and to watch the other candidates.
    pub candidates: bool,
    /// The priority of this host as a candidate. Higher is better.
    pub priority: i32,
    /// How long a better candidate must be there before it gets the lock. `None` if it never does
    /// for that reason.
    pub preempt_after: Option<Duration>,
    /// The TTL of the liveness check, if there is one.
    pub liveness_ttl: Option<Duration>,
    /// The interval between two heartbeats, if any are sent.
    pub peer_interval: Option<Duration>,
    /// How other hosts reach this one when the group begins, if they can.
    pub first_contact: Option<Contact>,
    /// The machine that this host runs on, if it vouches for leaders that the store does not answer,
    /// and relies on others that do.
    pub machine: Option<MachineId>,
    /// Whether it only does that, and never leads.
    pub witness: bool,
    /// Which virtual IPs this host would hold, if it manages any.
    pub addresses: Option<AddressesId>,
    /// These addresses themselves.
    pub vips: Arc<[IpAddr]>,
    /// Whether the driver can tell who has them: see [`Action::Probe`](super::Action::Probe) and
    /// [`Action::LookForAddress`](super::Action::LookForAddress).
    pub probes: bool,
    /// Whether this host asks the network before it leads: see [`Action::AskForHolder`](super::Action::AskForHolder).
    pub asks_before_adding: bool,
    /// What this host needs before it adds a VIP that is new to the group. With `None`, no VIP is new.
    pub new_address_check: Option<NewAddressCheck>,
    /// Whether `address-lifetime` is set. The previous process's VIP may then have stayed on the
    /// interface, muted, through another host's tenure. So the VIP is removed, and probed before it
    /// is added again: while it is there, the kernel drops the reply to a ping for it.
    pub has_long_lifetime: bool,
    /// Whether a leader hands over when its address answers no standby.
    pub gives_up_unanswered: bool,
    /// The health of this host, until an event changes it.
    pub health: Health,
}

impl Default for Options {
    /// Returns the options of a healthy host that uses none of the features.
    fn default() -> Self {
        Self {
            candidates: false,
            priority: 0,
            preempt_after: None,
            liveness_ttl: None,
            peer_interval: None,
            first_contact: None,
            machine: None,
            witness: false,
            addresses: None,
            vips: Arc::default(),
            probes: false,
            asks_before_adding: false,
            new_address_check: None,
            has_long_lifetime: false,
            gives_up_unanswered: false,
            health: Health::Good,
        }
    }
}

impl Params {
    /// Returns the order for the address that holds until the machine gives another one.
    pub fn first_order(&self) -> VipOrder {
        let kept = matches!(self.previous_session, PreviousSession::Adoptable { .. })
            && self.terms.kernel_suffices()
            && !self.options.has_long_lifetime;
        VipOrder::first(if kept {
            VipTarget::Kept
        } else {
            VipTarget::Absent
        })
    }

    /// Returns whether a host is configured with other virtual IPs than this one. If it led, these would be
    /// nowhere.
    pub(crate) fn has_other_addresses(&self, candidate: &Candidate) -> bool {
        let own = self.options.addresses;
        own.is_some() && candidate.addresses.is_some() && candidate.addresses != own
    }

    pub(crate) fn addresses_to_hold(&self) -> &[IpAddr] {
        match self.options.witness {
            true => &[],
            false => &self.options.vips,
        }
    }

    /// Returns for how long a voter may be silent. Half of a direct lease is left for the write.
    pub(crate) fn voter_timeout(&self) -> Duration {
        let interval = self.options.peer_interval.unwrap_or_default();
        let terms = &self.terms;
        match terms.may_be_direct() {
            true => (interval * MISSED_BEATS).min(terms.direct().span() / 2),
            false => interval * MISSED_BEATS,
        }
    }
}
