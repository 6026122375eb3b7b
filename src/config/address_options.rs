//! Pure: the options that control how VIPs are added, kept and given up.

use std::time::Duration;

use vip_core::election::machine::GiveUp;

use super::layers::Reader;
use super::options::{
    CARRIER_DELAY, GIVE_UP_WHEN_UNREACHABLE, IPV6_DAD, MANAGE_VIP, PROBE_BEFORE_TAKEOVER,
    RESET_CLIENTS, VIP_SOURCE, VOUCH, WITNESS,
};

/// The options that apply to all VIPs of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddressOptions {
    /// Whether the kernel checks that no other host uses an IPv6 address before the address can be
    /// used (duplicate address detection).
    pub ipv6_dad: bool,
    /// Whether this host may use an IPv6 VIP as the source address of its outgoing connections.
    pub is_source: bool,
    /// How long a lost carrier is tolerated; at most 60 s.
    pub carrier_delay: Duration,
    /// How long this host checks that no other machine answers for the VIP before it adds the VIP.
    /// The limit is two seconds. `None` if `probe-before-takeover` is `auto` or `0s`.
    pub probe: Option<Duration>,
    /// Whether this host probes the VIP before taking the lock, to check that no other host of the
    /// group still has it (`probe-before-takeover: auto`).
    pub probes_hosts: bool,
    /// Whether clients' connections to the previous leader are reset when the VIP moves, so that
    /// they reconnect at once.
    pub resets_clients: bool,
    /// Whether this host takes part in vouching: peers promise not to take the lock, so that the
    /// leader can keep the VIP while the store is unreachable.
    pub vouches: bool,
    /// Whether this host is a witness, which helps the leader keep the VIP during a store outage
    /// but never becomes leader itself.
    pub is_witness: bool,
    /// When the leader hands over because no standby can reach the VIP.
    pub gives_up: GiveUp,
}

/// Reads the VIP options, and warns about any that are set although `manage-vip` is off.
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
        probes_hosts: probe.is_none(),
        resets_clients: reader.get_unless(unmet, &RESET_CLIENTS),
        vouches: reader.get_unless(unmet, &VOUCH),
        is_witness: reader.get_unless(unmet, &WITNESS),
        gives_up: reader.get_unless(unmet, &GIVE_UP_WHEN_UNREACHABLE),
    }
}
