//! Pure: an address on an interface, and the lifetime that it is added with.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

/// The protocol ID (`IFA_PROTO`, Linux 5.18 and later) that tags every address added by this crate.
///
/// The tag outlives this process, so the next process knows which addresses it may remove. Older
/// kernels do not store it; there [`Address::is_ours`] is true only for addresses that this process
/// added itself.
pub const PROTOCOL_ID: u8 = 0x76;

/// A virtual IP (VIP), with the prefix length and options used to add it to an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Vip {
    address: IpAddr,
    prefix: u8,
    label: Option<Label>,
    ipv6_options: Ipv6Options,
}

/// The label of an IPv4 address (`IFA_LABEL`), such as `eth0:vip`. The kernel's default label is
/// the interface name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Label([u8; libc::IFNAMSIZ - 1]);

impl Label {
    /// Creates a label from 1 to 15 bytes without NUL; returns `None` for any other text.
    pub fn new(text: &str) -> Option<Self> {
        let mut bytes = [0; libc::IFNAMSIZ - 1];
        let prefix_bytes = bytes.get_mut(..text.len())?;
        if text.is_empty() || text.contains('\0') {
            return None;
        }
        prefix_bytes.copy_from_slice(text.as_bytes());
        Some(Self(bytes))
    }

    /// Returns the label as a string.
    pub(crate) fn text(&self) -> String {
        let length = self.0.iter().position(|byte| *byte == 0);
        let bytes = &self.0[..length.unwrap_or(self.0.len())];
        String::from_utf8_lossy(bytes).into_owned()
    }
}

/// How an IPv6 address is added. These settings do not affect IPv4 addresses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ipv6Options {
    /// Whether the kernel runs duplicate address detection (RFC 4862 section 5.4), during which the
    /// address is unusable. If false, the address is usable at once.
    pub detects: bool,
    /// Whether this host may use the address as the source of its own connections. If false, the
    /// address is deprecated, and any other address is preferred to it (RFC 6724 section 5, rule
    /// 3).
    pub is_source: bool,
}

impl Vip {
    /// Pairs an address with a prefix length in bits; returns `None` if the prefix is longer than
    /// the address.
    pub const fn new(address: IpAddr, prefix: u8) -> Option<Self> {
        if prefix > address_bits(address) {
            return None;
        }
        Some(Self {
            prefix,
            ..Self::host(address)
        })
    }

    /// Pairs an address with the prefix length of a single host: 32 or 128.
    pub const fn host(address: IpAddr) -> Self {
        Self {
            address,
            prefix: address_bits(address),
            label: None,
            ipv6_options: Ipv6Options::NONE,
        }
    }

    /// Returns this VIP with the given label. Labels are ignored for IPv6.
    pub const fn labelled(self, label: Option<Label>) -> Self {
        Self { label, ..self }
    }

    /// Returns the label that the address is added with; always `None` for IPv6.
    pub(crate) const fn label(&self) -> Option<Label> {
        match self.address {
            IpAddr::V4(_) => self.label,
            IpAddr::V6(_) => None,
        }
    }

    /// Returns this VIP with the given IPv6 options.
    #[must_use]
    pub const fn with_ipv6_options(self, ipv6_options: Ipv6Options) -> Self {
        Self {
            ipv6_options,
            ..self
        }
    }

    /// Returns the options that apply if the VIP is an IPv6 address.
    pub(crate) const fn ipv6_options(&self) -> Ipv6Options {
        self.ipv6_options
    }

    /// Returns the IP address, without the prefix length.
    pub const fn address(&self) -> IpAddr {
        self.address
    }

    /// Returns the prefix length in bits.
    pub const fn prefix(&self) -> u8 {
        self.prefix
    }
}

impl Ipv6Options {
    const NONE: Self = Self {
        detects: false,
        is_source: false,
    };
}

impl fmt::Display for Vip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)
    }
}

/// Returns the number of bits in an address of this family.
pub(crate) const fn address_bits(address: IpAddr) -> u8 {
    match address {
        IpAddr::V4(_) => 32,
        IpAddr::V6(_) => 128,
    }
}

/// How long the kernel keeps an address that is not refreshed.
///
/// The kernel counts whole seconds and removes the address late: by at most 1.3 s for lifetimes up
/// to [`Lifetime::MAX`], and by more for longer ones. It counts in jiffies, which stop while the
/// machine is suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetime(Option<u32>);

impl Lifetime {
    /// The longest finite lifetime, 15 s. With longer lifetimes, the kernel may remove an expired
    /// address more than 1.3 s late.
    pub const MAX: Self = Self(Some(MAX_SECONDS));

    /// Creates a lifetime of `seconds`, capped at [`Lifetime::MAX`]; returns `None` for 0.
    ///
    /// Capping is safe, because it only makes the next refresh due earlier. Zero is not rounded up
    /// to 1, because the lifetime must not exceed the leader's lease.
    pub fn seconds(seconds: u64) -> Option<Self> {
        let capped = u32::try_from(seconds).unwrap_or(u32::MAX).min(MAX_SECONDS);
        (capped > 0).then_some(Self(Some(capped)))
    }

    /// Creates an infinite lifetime, with which the address stays even after this process exits.
    pub const fn unlimited() -> Self {
        Self(None)
    }

    /// Returns the lifetime in seconds; `None` for [`Lifetime::unlimited`].
    pub const fn as_secs(&self) -> Option<u32> {
        self.0
    }
}

const MAX_SECONDS: u32 = 15;

/// An address that an interface has, as the kernel reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The interface's own address (not the peer's, on a point-to-point link).
    pub address: IpAddr,
    /// The prefix length in bits.
    pub prefix: u8,
    /// The remaining lifetime in whole seconds, as the kernel last reported it; `None` if infinite.
    /// Zero means that the kernel is about to remove the address.
    pub valid: Option<Duration>,
    /// When the address was added, in hundredths of a second since boot, if the kernel reported it.
    pub created: Option<u32>,
    /// The protocol ID (`IFA_PROTO`) that identifies which program added the address, if known.
    pub protocol: Option<u8>,
    /// Whether IPv6 duplicate address detection is still running, so the address is not usable yet.
    pub tentative: bool,
    /// Whether IPv6 duplicate address detection found that another machine has the address.
    pub dad_failed: bool,
    /// Whether this is a temporary (RFC 8981) or deprecated (RFC 4862 section 5.5.4) IPv6 address.
    pub is_transient: bool,
}

impl Address {
    /// Returns whether this crate added the address, in this process or an earlier one.
    pub fn is_ours(&self) -> bool {
        self.protocol == Some(PROTOCOL_ID)
    }

    /// Returns whether this is the given VIP, with the same prefix length.
    pub fn is(&self, vip: Vip) -> bool {
        self.address == vip.address && self.prefix == vip.prefix
    }

    /// Returns whether the address will stay for longer than [`Lifetime::MAX`], the longest finite
    /// lifetime that this crate sets. That includes permanent addresses.
    pub fn outlasts_leases(&self) -> bool {
        let longest = Duration::from_secs(MAX_SECONDS.into());
        self.valid.is_none_or(|left| left > longest)
    }

    /// Returns whether `other` is the same address with the same settings. The creation time and
    /// the exact remaining lifetime are ignored, so that a routine refresh does not count as a
    /// change.
    ///
    /// A lifetime that grows beyond 15 s does count as a change. This crate never sets a finite
    /// lifetime that long, so it may mean that another program has modified the address.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        let without_time = |one: &Self| Self {
            valid: Some(Duration::ZERO).filter(|_| !one.outlasts_leases()),
            created: None,
            ..one.clone()
        };
        without_time(self) == without_time(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_longer_than_address_is_rejected() {
        let cases = [
            ("192.0.2.1", 0, true),
            ("192.0.2.1", 32, true),
            ("192.0.2.1", 33, false),
            ("2001:db8::1", 33, true),
            ("2001:db8::1", 128, true),
            ("2001:db8::1", 129, false),
        ];
        for (address, prefix, valid) in cases {
            let vip = Vip::new(address.parse().unwrap(), prefix);
            assert_eq!(vip.is_some(), valid, "{address}/{prefix}");
        }
        assert_eq!(
            Vip::host("192.0.2.1".parse().unwrap()).to_string(),
            "192.0.2.1/32"
        );
        assert_eq!(
            Vip::host("2001:db8::1".parse().unwrap()).to_string(),
            "2001:db8::1/128"
        );
    }

    #[test]
    fn label_has_1_to_15_bytes_and_is_ipv4_only() {
        for (text, valid) in [
            ("", false),
            ("eth0", true),
            ("eth0:vip", true),
            ("enp0s31f6:vip12", true),
            ("enp0s31f6:vip123", false),
            ("eth0\0", false),
        ] {
            let label = Label::new(text).map(|label| label.text());
            assert_eq!(label.as_deref(), valid.then_some(text));
        }
        let label = Label::new("eth0:vip");
        let labelled = |text: &str| Vip::host(text.parse().unwrap()).labelled(label);
        assert_eq!(labelled("192.0.2.1").label(), label);
        assert_eq!(labelled("2001:db8::1").label(), None);
    }

    #[test]
    fn lifetime_rejects_zero_and_is_capped_at_15_seconds() {
        let cases = [
            (0, None),
            (1, Some(1)),
            (15, Some(15)),
            (16, Some(15)),
            (u64::from(u32::MAX) + 1, Some(15)),
        ];
        for (requested, got) in cases {
            assert_eq!(
                Lifetime::seconds(requested).and_then(|l| l.as_secs()),
                got,
                "{requested} s"
            );
        }
        assert_eq!(Lifetime::unlimited().as_secs(), None);
    }
}
