//! Pure: one virtual IP and its interface.

use std::net::{IpAddr, Ipv4Addr};

use super::describe::Lines;
use super::layers::ConfigLayers;
use super::options::LABEL;
use super::origin::{Origin, Sourced, Written};
use super::report::{Fault, Findings, WarningKind};
use super::text::separates_words;
use super::{Vip, announce, network};

/// The longest label: `IFNAMSIZ`, which also limits labels (if_arp.h, rtnetlink(7)), without the
/// NUL at the end.
const MAX_LABEL: usize = 15;

/// An address, as far as it could be read. If a required field is missing, a problem was reported.
pub(super) struct Draft {
    pub(super) address: Option<Sourced<IpAddr>>,
    pub(super) prefix: Option<Sourced<u8>>,
    pub(super) interface: Option<Sourced<String>>,
    label: Option<Sourced<String>>,
    announcing: announce::Draft,
}

/// The settings of an address as they were written.
pub(super) struct WrittenAddress {
    pub(super) ip: Option<Written>,
    pub(super) netmask: Option<Written>,
    pub(super) interface: Option<Written>,
    pub(super) label: Option<Written>,
    pub(super) announcing: announce::WrittenAnnouncing,
}

/// Parses addresses, and reports required settings that are missing.
pub(super) struct Reader<'a> {
    pub(super) layers: &'a ConfigLayers<'a>,
    /// Whether this daemon manages the addresses.
    pub(super) manage_vip: bool,
    /// Whether this host may get them, and needs their interfaces.
    pub(super) has_address: bool,
    /// Whether an interface that is not named follows from the address's network.
    pub(super) finds_interface: bool,
    pub(super) findings: &'a mut Findings,
}

impl Reader<'_> {
    /// Parses the settings of one address. Missing settings are reported at `place`.
    pub(super) fn read(&mut self, spoken: WrittenAddress, place: &Origin) -> Draft {
        let WrittenAddress {
            ip,
            netmask,
            interface,
            label,
            announcing,
        } = spoken;
        if ip.is_none() && self.manage_vip {
            self.missing("ip", place, "ip: 192.168.0.10");
        }
        if interface.is_none() && self.manage_vip && !self.finds_interface {
            self.missing("interface", place, "interface: eth0");
        }
        let ip = ip.filter(|written| {
            let fault = more_than_an_address(&written.value);
            fault
                .map(|fault| self.findings.problem("ip", written, fault))
                .is_none()
        });
        let (ip, netmask) = self.split(ip, netmask);
        let address = ip.and_then(|written| {
            let meaning = host_address(&written.value);
            self.findings.accept("ip", &written, meaning)
        });
        let wanted = address.as_ref().map(|address| address.value);
        let prefix = match netmask {
            Some(written) => {
                let mut meaning = prefix_length(&written.value, wanted);
                if let (Some(_), Some(IpAddr::V4(v4)), Ok(..=0 | 33..)) =
                    (self.layers.follows, wanted, written.value.parse::<i64>())
                {
                    let prefix = class_prefix(v4);
                    self.findings
                        .warning("netmask", &written, WarningKind::ClassMask { prefix });
                    meaning = Ok(prefix);
                }
                self.findings.accept("netmask", &written, meaning)
            }
            // The default is a host address (/32 or /128). It adds no network route that could
            // disturb other traffic.
            None => wanted.map(|address| Sourced::default(bits(Some(address)))),
        };
        if let Some(written) = &interface
            && self.has_address
        {
            self.check_interface(written);
        }
        let interface =
            interface.or_else(|| self.find_interface(address.as_ref()?, label.as_ref()));
        let named = interface.as_ref().map(|interface| interface.value.as_str());
        let address = address
            .filter(|address| self.is_one_hosts(address, prefix.as_ref(), interface.as_ref()));
        let label = label.and_then(|written| {
            let meaning = label_of(&written.value, wanted, named);
            self.findings.accept(LABEL.name, &written, meaning)
        });
        Draft {
            address,
            prefix,
            interface,
            label,
            announcing: announcing.read(self.findings),
        }
    }

    /// Returns the only interface in the network of an address. Without one the daemon does not start, and its unit tries again.
    fn find_interface(
        &mut self,
        address: &Sourced<IpAddr>,
        label: Option<&Written>,
    ) -> Option<Written> {
        if !self.finds_interface || !self.manage_vip {
            return None;
        }
        if !self.has_address {
            // A witness uses none, and need not be in that network.
            let name = label.and_then(|label| label.value.split(':').next());
            return Some(Written::default(name.unwrap_or("eth0").to_owned()));
        }
        let mut found = network::interfaces(address.value, self.layers.sources).into_iter();
        let range = match (found.next(), found.next()) {
            (Some(only), None) => return Some(address.with_value(only)),
            (None, _) => "an address in a network that this host is in, or name its `interface`",
            (Some(_), Some(_)) => {
                "an address in the network of only one interface, or name its `interface`"
            }
        };
        let written = address.with_value(address.value.to_string());
        self.findings
            .problem("ip", &written, Fault::OutOfRange { range });
        None
    }

    /// Takes the prefix length off an address that is written with one.
    fn split(
        &mut self,
        ip: Option<Written>,
        netmask: Option<Written>,
    ) -> (Option<Written>, Option<Written>) {
        let Some((whole, (address, prefix))) = ip
            .as_ref()
            .and_then(|ip| Some((ip, ip.value.split_once('/')?)))
        else {
            return (ip, netmask);
        };
        let (address, prefix) = (address.to_owned(), prefix.to_owned());
        if address.parse::<IpAddr>().is_err() {
            return (ip, netmask);
        }
        if netmask.as_ref().is_some_and(|it| it.value != prefix) {
            self.findings
                .problem("ip", whole, Fault::AddressWithPrefix { address, prefix });
            return (None, netmask);
        }
        (
            Some(whole.with_value(address)),
            Some(whole.with_value(prefix)),
        )
    }

    /// Returns whether a host can use this address: it is neither the network address nor the
    /// broadcast address of its network.
    fn is_one_hosts(
        &mut self,
        address: &Sourced<IpAddr>,
        prefix: Option<&Sourced<u8>>,
        interface: Option<&Written>,
    ) -> bool {
        let IpAddr::V4(one) = address.value else {
            return true;
        };
        let said = prefix.map(|prefix| (one, prefix.value));
        let found = self.layers.sources.networks.iter();
        let found = found.filter(|(name, ..)| interface.is_some_and(|it| it.value == *name));
        let found = found.map(|(_, member, prefix)| (*member, *prefix));
        let mut networks = said.into_iter().chain(found);
        let fault = networks.find_map(|(member, prefix)| no_host_of(one, member, prefix));
        let written = address.with_value(one.to_string());
        fault
            .map(|fault| self.findings.problem("ip", &written, fault))
            .is_none()
    }

    fn missing(&mut self, setting: &'static str, place: &Origin, example: &'static str) {
        self.findings
            .problem_at(setting, place, Fault::Missing { example });
    }

    /// Checks that the interface exists. With several groups, a missing one is only a warning, so
    /// that a group that waits for its interface does not stop the others.
    fn check_interface(&mut self, written: &Written) {
        // The kernel finds an interface by the name `eth0:1`, but no address can be added to it.
        if let Some((interface, _)) = written.value.split_once(':') {
            let (interface, label) = (interface.to_owned(), written.value.clone());
            let fault = Fault::InterfaceAlias { interface, label };
            return self.findings.problem("interface", written, fault);
        }
        if (self.layers.sources.interface_exists)(&written.value) {
            return;
        }
        if self.layers.has_many_groups() || self.layers.follows.is_some() {
            self.findings
                .warning("interface", written, WarningKind::NoInterfaceYet);
        } else {
            self.findings
                .problem("interface", written, Fault::NoInterface);
        }
    }
}

impl Draft {
    /// Returns the address, or `None` if a required field is missing.
    pub(super) fn finish(self) -> Option<Vip> {
        let address = self.address?.value;
        Some(Vip {
            address,
            prefix: self.prefix?.value,
            interface: self.interface?.value,
            label: self.label.map(|label| label.value),
            announcing: self.announcing.for_address(address),
        })
    }

    /// Describes the first address of a group, with one line for each of vip-manager's settings.
    pub(super) fn describe(&self, lines: &mut Lines) {
        lines.add_to_group("ip", self.address.as_ref(), IpAddr::to_string);
        lines.add_to_group("netmask", self.prefix.as_ref(), u8::to_string);
        lines.add_to_group("interface", self.interface.as_ref(), Clone::clone);
        lines.add_to_group(LABEL.name, self.label.as_ref(), Clone::clone);
        self.announcing.describe(lines);
    }

    /// Describes a further address on one line.
    pub(super) fn describe_briefly(&self, lines: &mut Lines) {
        lines.add_to_group("address", self.address.as_ref(), |address| {
            let mut text = address.to_string();
            if let Some(prefix) = &self.prefix {
                text.push_str(&format!("/{}", prefix.value));
            }
            if let Some(interface) = &self.interface {
                text.push_str(&format!(" on {}", interface.value));
            }
            if let Some(label) = &self.label {
                text.push_str(&format!(" as {}", label.value));
            }
            text.push_str(&announce::unusual(
                *address,
                self.announcing.for_address(*address),
            ));
            text
        });
    }
}

/// Returns the fault of an address that is followed by words, such as `dev eth1`.
fn more_than_an_address(text: &str) -> Option<Fault> {
    let is_address = |word: &str| {
        word.split('/')
            .next()
            .is_some_and(|it| it.parse::<IpAddr>().is_ok())
    };
    let words = Vec::from_iter(text.split(separates_words).filter(|it| !it.is_empty()));
    let address = words.first().filter(|it| is_address(it))?;
    let next = words.get(1)?;
    // A dotted mask is no second address.
    if is_address(next) && !next.starts_with("255.") {
        return Some(Fault::SeveralAddresses);
    }
    let keys = words.windows(2).filter_map(|pair| match pair {
        ["dev", name] => Some(format!(", and `interface: {name}`")),
        ["label", name] => Some(format!(", and `label: {name}`")),
        [_, mask] if mask.starts_with("255.") => {
            Some(", and the prefix length as `netmask`".to_owned())
        }
        _ => None,
    });
    Some(Fault::AfterAddress {
        address: (*address).to_owned(),
        keys: keys.collect(),
    })
}

fn host_address(text: &str) -> Result<IpAddr, Fault> {
    let address: IpAddr = text.parse().map_err(|_| Fault::NoAddress)?;
    if let IpAddr::V6(v6) = address
        && let Some(address) = v6.to_ipv4_mapped()
    {
        return Err(Fault::MappedAddress { address });
    }
    let is_broadcast = address == IpAddr::V4(Ipv4Addr::BROADCAST);
    if address.is_unspecified() || address.is_multicast() || is_broadcast {
        return Err(Fault::NoHostAddress);
    }
    Ok(address)
}

/// Returns why `address` cannot belong to a host in the network of `member`. In a network of only
/// two addresses, both belong to hosts (RFC 3021).
fn no_host_of(address: Ipv4Addr, member: Ipv4Addr, prefix: u8) -> Option<Fault> {
    let hosts = u32::MAX.checked_shr(prefix.into()).unwrap_or(0);
    let (address, first) = (u32::from(address), u32::from(member) & !hosts);
    if hosts < 2 {
        return None;
    }
    let network = format!("{}/{prefix}", Ipv4Addr::from(first));
    if address == first {
        Some(Fault::NetworkAddress { network })
    } else if address == first | hosts {
        Some(Fault::BroadcastAddress { network })
    } else {
        None
    }
}

fn prefix_length(text: &str, address: Option<IpAddr>) -> Result<u8, Fault> {
    if let Ok(mask) = text.parse::<Ipv4Addr>() {
        let bits = u32::from(mask);
        let is_mask = bits.leading_ones() + bits.trailing_zeros() >= u32::BITS && bits != 0;
        let prefix = bits.leading_ones();
        return Err(if is_mask {
            Fault::DottedNetmask { prefix }
        } else {
            Fault::Netmask { most: 32 }
        });
    }
    if let ("-1", Some(IpAddr::V4(address))) = (text, address) {
        return Ok(class_prefix(address));
    }
    let most = bits(address);
    text.parse()
        .ok()
        .filter(|prefix| (1..=most).contains(prefix))
        .ok_or(Fault::Netmask { most })
}

/// Returns the prefix length that vip-manager uses for `netmask: -1`: that of the address's class,
/// as in Go's `DefaultMask`.
fn class_prefix(address: Ipv4Addr) -> u8 {
    match address.octets()[0] {
        0..128 => 8,
        128..192 => 16,
        192.. => 24,
    }
}

const fn bits(address: Option<IpAddr>) -> u8 {
    match address {
        Some(IpAddr::V4(_)) => 32,
        Some(IpAddr::V6(_)) | None => 128,
    }
}

/// Checks a label. It must begin with the interface's name: ip(8) rejects any other, because
/// ifconfig(8) would treat it as another interface.
fn label_of(text: &str, address: Option<IpAddr>, interface: Option<&str>) -> Result<String, Fault> {
    if matches!(address, Some(IpAddr::V6(_))) {
        return Err(Fault::LabelOfIpv6);
    }
    let interface = interface.unwrap_or_default();
    let fits = text.len() <= MAX_LABEL && text.chars().all(|c| c.is_ascii_graphic());
    if fits && text.starts_with(interface) {
        Ok(text.to_owned())
    } else {
        Err(Fault::Label {
            most: MAX_LABEL,
            interface: interface.to_owned(),
        })
    }
}
