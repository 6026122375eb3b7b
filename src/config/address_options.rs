//! Pure: the options that control how an address behaves on its interface.

use std::time::Duration;

use vip_core::election::lease::MAX_KERNEL_LIFETIME;

use super::describe::Lines;
use super::layers::ConfigLayers;
use super::options::{
    ADDRESS_LIFETIME, CARRIER_DELAY, GIVE_UP_WHEN_UNREACHABLE, IPV6_DAD, MANAGE_VIP,
    PROBE_BEFORE_TAKEOVER, RESET_CLIENTS, VIP_SOURCE, VOUCH, WITNESS,
};
use super::origin::Sourced;
use super::report::{Fault, Findings};
use super::resolver::{Resolver, Time, boolean, time_within};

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

/// The options as they were read. A field is `None` only if a problem was reported.
pub(super) struct Draft {
    ipv6_dad: Option<Sourced<bool>>,
    vip_source: Option<Sourced<bool>>,
    carrier_delay: Option<Sourced<Time>>,
    /// Without a time, it is `auto`.
    probe: Option<Sourced<Option<Time>>>,
    reset_clients: Option<Sourced<bool>>,
    vouch: Option<Sourced<bool>>,
    witness: Option<Sourced<bool>>,
    give_up: Option<Sourced<bool>>,
    /// Also `None` if it is not set.
    lifetime: Option<Sourced<Time>>,
}

const DEFAULT_CARRIER_DELAY: Duration = Duration::from_millis(300);
const MAX_CARRIER_DELAY: Duration = Duration::from_secs(60);
const MAX_PROBE: Duration = Duration::from_secs(2);

/// The default of `probe-before-takeover`.
pub(super) const AUTO: &str = "auto";

impl Draft {
    pub(super) fn resolve(
        layers: &ConfigLayers<'_>,
        manage_vip: bool,
        findings: &mut Findings,
        lines: &mut Lines,
    ) -> Self {
        let mut resolver = Resolver { layers, findings };
        let asked = Self {
            ipv6_dad: resolver.choice(&IPV6_DAD, false),
            vip_source: resolver.choice(&VIP_SOURCE, false),
            carrier_delay: resolver.option(
                &CARRIER_DELAY,
                Time::default(DEFAULT_CARRIER_DELAY),
                time_within(Duration::ZERO..=MAX_CARRIER_DELAY),
            ),
            probe: resolver.option(&PROBE_BEFORE_TAKEOVER, None, |text| match text {
                AUTO => Ok(None),
                _ => time_within(Duration::ZERO..=MAX_PROBE)(text).map(Some),
            }),
            reset_clients: resolver.choice(&RESET_CLIENTS, true),
            vouch: resolver.choice(&VOUCH, true),
            witness: resolver.option(&WITNESS, false, boolean),
            give_up: resolver.option(&GIVE_UP_WHEN_UNREACHABLE, false, boolean),
            lifetime: resolver.text(&ADDRESS_LIFETIME).and_then(|written| {
                resolver
                    .findings
                    .accept(ADDRESS_LIFETIME.name, &written, lifetime(&written.value))
            }),
        };
        if manage_vip {
            asked.describe(lines);
        } else {
            let without = MANAGE_VIP.name;
            resolver.warn_without_effect(IPV6_DAD.name, asked.ipv6_dad.as_ref(), without);
            resolver.warn_without_effect(VIP_SOURCE.name, asked.vip_source.as_ref(), without);
            resolver.warn_without_effect(CARRIER_DELAY.name, asked.carrier_delay.as_ref(), without);
            resolver.warn_without_effect(PROBE_BEFORE_TAKEOVER.name, asked.probe.as_ref(), without);
            resolver.warn_without_effect(RESET_CLIENTS.name, asked.reset_clients.as_ref(), without);
            resolver.warn_without_effect(VOUCH.name, asked.vouch.as_ref(), without);
            resolver.warn_without_effect(WITNESS.name, asked.witness.as_ref(), without);
            let give_up = asked.give_up.as_ref();
            resolver.warn_without_effect(GIVE_UP_WHEN_UNREACHABLE.name, give_up, without);
            resolver.warn_without_effect(ADDRESS_LIFETIME.name, asked.lifetime.as_ref(), without);
        }
        asked
    }

    /// Returns whether this host never has the address.
    pub(super) fn is_witness(&self) -> bool {
        self.witness.as_ref().is_some_and(|witness| witness.value)
    }

    pub(super) fn lifetime(&self) -> Option<Duration> {
        Some(self.lifetime.as_ref()?.value.duration)
    }

    fn describe(&self, lines: &mut Lines) {
        lines.add_choice(&IPV6_DAD, self.ipv6_dad.as_ref());
        let source = self.vip_source.as_ref();
        lines.add_choice(&VIP_SOURCE, source);
        lines.add(CARRIER_DELAY.name, self.carrier_delay.as_ref(), Time::show);
        lines.add(PROBE_BEFORE_TAKEOVER.name, self.probe.as_ref(), |time| {
            time.as_ref().map_or(AUTO.to_owned(), Time::show)
        });
        let resets = self.reset_clients.as_ref();
        lines.add_choice(&RESET_CLIENTS, resets);
        lines.add_choice(&VOUCH, self.vouch.as_ref());
        lines.add(WITNESS.name, self.witness.as_ref(), bool::to_string);
        let give_up = self.give_up.as_ref();
        lines.add(GIVE_UP_WHEN_UNREACHABLE.name, give_up, bool::to_string);
        lines.add(ADDRESS_LIFETIME.name, self.lifetime.as_ref(), Time::show);
    }

    /// Returns the options, or `None` if a problem was reported.
    pub(super) fn finish(&self) -> Option<AddressOptions> {
        let probe = self
            .probe
            .as_ref()?
            .value
            .as_ref()
            .map(|time| time.duration);
        Some(AddressOptions {
            ipv6_dad: self.ipv6_dad.as_ref()?.value,
            is_source: self.vip_source.as_ref()?.value,
            carrier_delay: self.carrier_delay.as_ref()?.value.duration,
            probe: probe.filter(|time| !time.is_zero()),
            asks_hosts: probe.is_none(),
            resets_clients: self.reset_clients.as_ref()?.value,
            vouches: self.vouch.as_ref()?.value,
            is_witness: self.witness.as_ref()?.value,
            gives_up_unanswered: self.give_up.as_ref()?.value,
        })
    }
}

fn lifetime(text: &str) -> Result<Time, Fault> {
    let time =
        time_within(Duration::from_secs(1)..=Duration::from_secs(MAX_KERNEL_LIFETIME))(text)?;
    match time.duration.subsec_nanos() {
        0 => Ok(time),
        _ => Err(Fault::NotOneOf {
            known: "a whole number of seconds",
        }),
    }
}
