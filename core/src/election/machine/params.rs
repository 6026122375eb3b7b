//! Pure: the parameters of the election state machine.

use alloc::string::String;
use alloc::sync::Arc;
use core::net::IpAddr;
use core::time::Duration;

use super::probes::new_addresses::NewAddressCheck;
use super::probes::reachability::GiveUp;
use super::times::MISSED_BEATS;
use crate::election::candidate::{AddressesId, Candidate, Contact};
use crate::election::health::Health;
use crate::election::hook::ConfiguredHooks;
use crate::election::lease::LeaseParams;
use crate::election::lock::ConfirmedLock;
use crate::election::pacing::Pacing;
use crate::election::peer::GroupId;
use crate::election::session_record::PreviousSession;
use crate::election::store_nouns::StoreNouns;
use crate::election::target::{DesiredVipState, VipTarget};
use crate::election::voters::MachineId;

/// The parameters of one group's machine.
#[derive(Clone, Debug)]
pub struct Params {
    /// The session's TTL, the lock-delay, and whether this daemon manages the VIP.
    pub lease_params: LeaseParams,
    /// The id of the group in datagrams between hosts.
    pub group: GroupId,
    /// The trigger value of this host.
    pub value: String,
    /// The prefix of our sessions' names. Unique to this group and process.
    pub session_name: String,
    /// The session that the previous process on this host has left behind, if any.
    pub previous_session: PreviousSession,
    /// A consistent read that has shown the lock as abandoned, if the process made one before this
    /// machine started. The wait for the lock-delay then starts from that read.
    pub confirmed_lock: Option<ConfirmedLock>,
    /// The optional features, and what is known about this host at the start.
    pub options: Options,
    /// The intervals and limits that depend on how many groups the process has.
    pub pacing: Arc<Pacing>,
    /// The store-specific nouns (for Consul or etcd) that messages use.
    pub nouns: &'static StoreNouns,
}

/// The optional features of the election, and what is known about this host at the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Whether this host registers as a candidate, and watches the other candidates.
    pub candidates: bool,
    /// The priority of this host as a candidate. Higher is better.
    pub priority: i32,
    /// How long a candidate with a higher priority must be available before this leader hands over
    /// to it. `None` turns preemption off.
    pub preempt_after: Option<Duration>,
    /// The TTL of the liveness check, if there is one.
    pub liveness_ttl: Option<Duration>,
    /// The interval between two heartbeats, if any are sent.
    pub peer_interval: Option<Duration>,
    /// How other hosts reach this one by UDP when the group starts. `None` if they cannot.
    pub first_contact: Option<Contact>,
    /// This machine's ID for vouching, or `None` to turn vouching off. Vouching means that peers
    /// promise the leader not to take the lock, which extends its lease even while the store is
    /// unreachable.
    pub machine: Option<MachineId>,
    /// Whether this host is a witness: it helps to extend the leader's lease by answering
    /// heartbeats, but never leads itself.
    pub witness: bool,
    /// An ID of the set of VIPs that this host would hold, if it manages any.
    pub addresses: Option<AddressesId>,
    /// The VIPs that this host would hold.
    pub vips: Arc<[IpAddr]>,
    /// Whether the driver can find out which machine has the VIPs: see
    /// [`Action::Probe`](super::Action::Probe) and
    /// [`Action::CheckAddress`](super::Action::CheckAddress).
    pub probes: bool,
    /// Whether this host checks, just before it leads, that no other host still answers for the
    /// VIP: see [`Action::ProbeForHolder`](super::Action::ProbeForHolder).
    pub probes_before_adding: bool,
    /// The check that must pass before this host adds a VIP that is new to the group. With `None`,
    /// no VIP is treated as new.
    pub new_address_check: Option<NewAddressCheck>,
    /// Whether the option `address-lifetime` is set. It lets the VIP stay on the interface long
    /// after the lease has ended, while nftables drops its packets.
    ///
    /// With this option, a VIP that is found at startup may be a leftover, and another host may
    /// have led since. So the daemon removes the VIP, and probes before adding it again. It cannot
    /// probe first, because the kernel drops ping replies from an address that it has itself.
    pub has_long_lifetime: bool,
    /// When a leader hands over because no standby can reach its VIP.
    pub gives_up: GiveUp,
    /// The health of this host, until an event changes it.
    pub health: Health,
    /// Whether the group may be paused. A leader then reads the group's keys before it steps down
    /// for a failed health check.
    pub may_be_paused: bool,
    /// The hooks for which a move of the VIP waits, until
    /// [`Observation::Hooks`](super::Observation::Hooks) changes them.
    pub hooks: ConfiguredHooks,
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
            probes_before_adding: false,
            new_address_check: None,
            has_long_lifetime: false,
            gives_up: GiveUp::IfLost,
            health: Health::Good,
            may_be_paused: false,
            hooks: ConfiguredHooks::default(),
        }
    }
}

impl Params {
    /// Returns the desired state of the VIP at startup: keep the previous process's VIP, or remove
    /// it. It is kept only if all of these hold:
    ///
    /// - This process can continue with the previous process's session.
    /// - The kernel would stop answering for the VIP in time without the daemon's help.
    /// - `address-lifetime` is not set.
    pub fn first_desired_state(&self) -> DesiredVipState {
        let kept = matches!(self.previous_session, PreviousSession::Adoptable { .. })
            && self.lease_params.kernel_suffices()
            && !self.options.has_long_lifetime;
        DesiredVipState::first(if kept {
            VipTarget::Kept
        } else {
            VipTarget::Absent
        })
    }

    /// Returns whether `candidate` is configured with other VIPs than this host. If that candidate
    /// led, no host would serve this host's VIPs.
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

    /// Returns how long a leader waits for a peer's reply to a heartbeat before it considers that
    /// peer missing.
    ///
    /// A short lease, as used for the fast takeover, lasts only while all listed peers reply. The
    /// timeout is then at most half of the lease. That leaves the other half for writing a new
    /// voter list, which turns the fast takeover off and so allows a long lease.
    pub(crate) fn voter_timeout(&self) -> Duration {
        let interval = self.options.peer_interval.unwrap_or_default();
        let lease_params = &self.lease_params;
        match lease_params.may_be_direct() {
            true => (interval * MISSED_BEATS).min(lease_params.direct().span() / 2),
            false => interval * MISSED_BEATS,
        }
    }
}
