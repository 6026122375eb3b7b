//! Pure: parses and validates the settings of one VIP and its interface.

use std::net::{IpAddr, Ipv4Addr};

use super::describe::Lines;
use super::layers::Reader;
use super::options::LABEL;
use super::origin::{Origin, Sourced, Written};
use super::report::{Fault, WarningKind};
use super::text::separates_words;
use super::{Vip, announce, network};

/// The maximum length of an address label: `IFNAMSIZ` minus the terminating NUL (`if_arp.h`,
/// rtnetlink(7)).
const MAX_LABEL: usize = 15;

/// The parsed settings of one VIP, possibly incomplete. If a required field is `None`, a problem
/// was reported.
pub(super) struct Draft {
    pub(super) address: Option<Sourced<IpAddr>>,
    pub(super) prefix: Option<Sourced<u8>>,
    pub(super) interface: Option<Sourced<String>>,
    label: Option<Sourced<String>>,
    announcing: announce::Draft,
}

/// Parses the settings of one VIP. A missing setting is reported with `origin` as its location.
pub(super) fn read(
    reader: &mut Reader<'_>,
    setting: announce::Settings<'_>,
    origin: &Origin,
) -> Draft {
    let (interface, label) = (setting("interface"), setting(LABEL.name));
    let finds_interface = reader.has_machine_file();
    for (name, example, is_required) in [
        ("ip", "ip: 192.168.0.10", true),
        ("interface", "interface: eth0", !finds_interface),
    ] {
        if reader.manage_vip && is_required && setting(name).is_none() {
            let fault = Fault::Missing { example };
            reader.findings.problem_at(name, origin, fault);
        }
    }
    let (ip, netmask) = split(reader, setting("ip"), setting("netmask"));
    let address = ip.and_then(|written| reader.parse("ip", &written, host_address));
    let wanted = address.as_ref().map(|address| address.value);
    let prefix = match netmask {
        Some(written) => prefix(reader, &written, wanted),
        // The default is a host address (/32 or /128). It adds no network route that could disturb
        // other traffic.
        None => wanted.map(|address| Sourced::default(bits(Some(address)))),
    };
    let interface = match interface {
        Some(written) if reader.manage_vip && !reader.is_witness => {
            check_interface(reader, &written);
            Some(written)
        }
        None if reader.manage_vip && finds_interface => address
            .as_ref()
            .and_then(|ip| find_interface(reader, ip, label.as_ref())),
        interface => interface,
    };
    let named = interface.as_ref().map(|interface| interface.value.as_str());
    let parse_label = |text: &str| label_of(text, wanted, named);
    Draft {
        address: address.filter(|ip| is_host_address(reader, ip, prefix.as_ref(), named)),
        label: label.and_then(|written| reader.parse(LABEL.name, &written, parse_label)),
        announcing: announce::Draft::read(reader, setting),
        prefix,
        interface,
    }
}

/// Parses the prefix length of `address`. In Patroni mode, an out-of-range IPv4 prefix falls back
/// to the classful default (/8, /16 or /24), as in vip-manager.
fn prefix(
    reader: &mut Reader<'_>,
    written: &Written,
    address: Option<IpAddr>,
) -> Option<Sourced<u8>> {
    if let (Some(_), Some(IpAddr::V4(v4)), Ok(..=0 | 33..)) =
        (reader.follows, address, written.value.parse::<i64>())
    {
        let prefix = class_prefix(v4);
        let caution = WarningKind::ClassMask { prefix };
        reader.findings.warning("netmask", written, caution);
        return Some(written.with_value(prefix));
    }
    reader.parse("netmask", written, |text| prefix_length(text, address))
}

/// Returns the interface whose subnet contains the VIP. If there is not exactly one, a problem is
/// reported: the daemon then fails to start, and systemd retries.
fn find_interface(
    reader: &mut Reader<'_>,
    address: &Sourced<IpAddr>,
    label: Option<&Written>,
) -> Option<Written> {
    if reader.is_witness {
        // A witness never adds the VIP and need not be in its subnet, so any interface name will
        // do.
        let name = label.and_then(|label| label.value.split(':').next());
        return Some(Written::default(name.unwrap_or("eth0").to_owned()));
    }
    let mut found = network::interfaces(address.value, &reader.sources).into_iter();
    let range = match (found.next(), found.next()) {
        (Some(only), None) => return Some(address.with_value(only)),
        (None, _) => "a VIP in one of this host's networks, or set `interface`",
        (Some(_), _) => "a VIP that matches the network of only one interface, or set `interface`",
    };
    reader
        .findings
        .problem("ip", address, Fault::OutOfRange { range });
    None
}

/// Splits the `ip` setting into the IP address and its prefix length, which comes from CIDR
/// notation or from `netmask`. The address is `None` if it is unset or a problem was reported.
fn split(
    reader: &mut Reader<'_>,
    ip: Option<Written>,
    netmask: Option<Written>,
) -> (Option<Written>, Option<Written>) {
    let Some(whole) = &ip else {
        return (None, netmask);
    };
    let parts = whole.value.split_once('/');
    let parts = parts.filter(|(address, _)| address.parse::<IpAddr>().is_ok());
    let fault = match (more_than_an_address(&whole.value), parts) {
        (Some(fault), _) => fault,
        (None, None) => return (ip, netmask),
        (None, Some((address, prefix))) => {
            let (address, prefix) = (address.to_owned(), prefix.to_owned());
            if netmask.as_ref().is_none_or(|mask| mask.value == prefix) {
                let part = |text| Some(whole.with_value(text));
                return (part(address), part(prefix));
            }
            Fault::AddressWithPrefix { address, prefix }
        }
    };
    reader.findings.problem("ip", whole, fault);
    (None, netmask)
}

/// Returns whether `address` is a valid host address, and reports a problem if it is the network or
/// broadcast address of its subnet.
fn is_host_address(
    reader: &mut Reader<'_>,
    address: &Sourced<IpAddr>,
    prefix: Option<&Sourced<u8>>,
    interface: Option<&str>,
) -> bool {
    let IpAddr::V4(one) = address.value else {
        return true;
    };
    let configured = prefix.map(|prefix| (one, prefix.value));
    let found = reader.sources.networks.iter();
    let found = found.filter(|(name, ..)| interface == Some(name.as_str()));
    let found = found.map(|(_, member, prefix)| (*member, *prefix));
    let mut networks = configured.into_iter().chain(found);
    let Some(fault) =
        networks.find_map(|(member, prefix)| reserved_address_fault(one, member, prefix))
    else {
        return true;
    };
    reader.findings.problem("ip", address, fault);
    false
}

/// Checks that the interface exists. With several groups, a missing one is only a warning, so that
/// a group that waits for its interface does not stop the others.
fn check_interface(reader: &mut Reader<'_>, written: &Written) {
    let (has_entries, findings) = (reader.has_entries(), &mut reader.findings);
    // The kernel finds an interface by the name `eth0:1`, but no address can be added to it.
    if let Some((interface, _)) = written.value.split_once(':') {
        let (interface, label) = (interface.to_owned(), written.value.clone());
        let fault = Fault::InterfaceAlias { interface, label };
        findings.problem("interface", written, fault);
    } else if !(reader.sources.interface_exists)(&written.value) {
        match has_entries || reader.flags.has_many_groups() || reader.follows.is_some() {
            true => findings.warning("interface", written, WarningKind::NoInterfaceYet),
            false => findings.problem("interface", written, Fault::NoInterface),
        }
    }
}

impl Draft {
    /// Returns the VIP, or `None` if a required field is missing.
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

    /// Adds the group's first VIP to the `check-config` output, with one line per setting.
    pub(super) fn describe(&self, lines: &mut Lines) {
        lines.add_to_group("ip", self.address.as_ref());
        lines.add_to_group("netmask", self.prefix.as_ref());
        lines.add_to_group("interface", self.interface.as_ref());
        lines.add_to_group(LABEL.name, self.label.as_ref());
        self.announcing.describe(lines);
    }

    /// Adds a VIP from the `addresses` list to the `check-config` output, on a single line.
    pub(super) fn describe_briefly(&self, lines: &mut Lines) {
        let Some(address) = &self.address else { return };
        let mut text = address.value.to_string();
        text.extend(self.prefix.iter().map(|bits| format!("/{}", bits.value)));
        text.extend(self.interface.iter().map(|on| format!(" on {}", on.value)));
        text.extend(self.label.iter().map(|name| format!(" as {}", name.value)));
        text += &announce::unusual(address.value, self.announcing.for_address(address.value));
        lines.add_to_group("address", Some(&address.with_value(text)));
    }
}

/// Returns an error if `text` is an IP address followed by more words, such as `dev eth1`.
fn more_than_an_address(text: &str) -> Option<Fault> {
    let is_address = |word: &str| {
        word.split('/')
            .next()
            .is_some_and(|address| address.parse::<IpAddr>().is_ok())
    };
    let words = Vec::from_iter(text.split(separates_words).filter(|word| !word.is_empty()));
    let address = words.first().filter(|word| is_address(word))?;
    let next = words.get(1)?;
    // A dotted netmask such as `255.255.255.0` also parses as an IP, but is not a second VIP.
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

/// Returns an error if `address` is the network or broadcast address of the subnet `member/prefix`.
/// In a /31, both addresses are valid for hosts (RFC 3021).
fn reserved_address_fault(address: Ipv4Addr, member: Ipv4Addr, prefix: u8) -> Option<Fault> {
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
            Fault::Netmask { max: 32 }
        });
    }
    if let ("-1", Some(IpAddr::V4(address))) = (text, address) {
        return Ok(class_prefix(address));
    }
    let most = bits(address);
    text.parse()
        .ok()
        .filter(|prefix| (1..=most).contains(prefix))
        .ok_or(Fault::Netmask { max: most })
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
            max: MAX_LABEL,
            interface: interface.to_owned(),
        })
    }
}
