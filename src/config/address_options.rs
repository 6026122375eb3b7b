//! Pure: the options that control how an address behaves on its interface.

use std::time::Duration;

use super::layers::Reader;
use super::options::{
    CARRIER_DELAY, GIVE_UP_WHEN_UNREACHABLE, IPV6_DAD, MANAGE_VIP, PROBE_BEFORE_TAKEOVER,
    RESET_CLIENTS, VIP_SOURCE, VOUCH, WITNESS,
};

/// How the virtual IPs of this host behave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddressOptions {
    /// Whether the kernel checks that no other host uses an IPv6 address before the address can be
    /// used (duplicate address detection).
    pub ipv6_dad: bool,
    /// Whether this host may use an IPv6 virtual address as the source of its own connections.
    pub is_source: bool,
    /// How long a lost carrier is tolerated; at most 60 s.
    pub carrier_delay: Duration,
    /// How long to ask the network for another holder before the address is added; at most 2 s.
    /// `None`: do not ask in that way.
    pub probe: Option<Duration>,
    /// Whether to ask instead, before the lock is taken, whether a host of the group still has the address.
    pub asks_hosts: bool,
    /// Whether clients follow an address that moves: their connections to the previous host are
    /// reset.
    pub resets_clients: bool,
    /// Whether hosts vouch for a leader that Consul does not answer, and rely on that themselves.
    pub vouches: bool,
    /// Whether this host only vouches for leaders, and never leads.
    pub is_witness: bool,
    /// Whether a leader hands over when its address answers no standby.
    pub gives_up_unanswered: bool,
}

/// Reads the options, which have no effect without `manage_vip`.
pub(super) fn resolve(reader: &mut Reader<'_>) -> AddressOptions {
    let unmet = (!reader.manage_vip).then_some(MANAGE_VIP.name);
    let ipv6_dad = reader.get_unless(unmet, &IPV6_DAD);
    let is_source = reader.get_unless(unmet, &VIP_SOURCE);
    let carrier_delay = reader.get_unless(unmet, &CARRIER_DELAY);
    let probe = reader.get_unless(unmet, &PROBE_BEFORE_TAKEOVER);
    AddressOptions {
        ipv6_dad,
        is_source,
        carrier_delay,
        probe: probe.filter(|time| !time.is_zero()),
        asks_hosts: probe.is_none(),
        resets_clients: reader.get_unless(unmet, &RESET_CLIENTS),
        vouches: reader.get_unless(unmet, &VOUCH),
        is_witness: reader.get_unless(unmet, &WITNESS),
        gives_up_unanswered: reader.get_unless(unmet, &GIVE_UP_WHEN_UNREACHABLE),
    }
}
