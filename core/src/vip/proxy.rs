//! Pure: distinguishes a machine that really has a VIP from a proxy that answers ARP or NDP for any
//! address.

use core::net::IpAddr;

/// The results of three tests that tell an ARP or NDP proxy from a machine that really has the VIP.
/// Each test sends the machine a request. Its field is true if the machine answered, and false if
/// it did not or the test was skipped.
#[derive(Clone, Copy, Debug, Default)]
pub struct Answered {
    /// The machine answered for an address that only the probing host has. Not every proxy does.
    pub for_own: bool,
    /// The machine also answered ARP or NDP requests for other addresses that it is unlikely to
    /// have, as a proxy would. [`far_from`] picks such addresses.
    pub for_others: bool,
    /// The machine answered an ARP probe for the VIP, which has no sender address. Proxy ARP does
    /// not answer those.
    pub to_probe: bool,
}

impl Answered {
    /// Returns whether the machine is a proxy, so that its reply does not show who has the VIP.
    pub const fn is_proxy(self) -> bool {
        self.for_own || self.for_others && !self.to_probe
    }
}

/// Returns two test addresses for detecting an ARP or NDP proxy. A machine that answers for
/// `address` and for both of these is probably a proxy, since it is unlikely to really have all
/// three.
///
/// The test addresses differ from `address` only in the last byte, so that they are likely in the
/// same subnet. That byte is increased by 85 and by 170, modulo 256, so `.10` gives `.95` and
/// `.180`. VIPs are skipped, because a leader may really have all of those.
pub fn far_from(address: IpAddr, is_vip: impl Fn(&IpAddr) -> bool) -> [IpAddr; 2] {
    let next = |distance: u8, taken: IpAddr| {
        let mut further = (0..=u8::MAX).map(|more| shifted(address, distance.wrapping_add(more)));
        further
            .find(|other| !is_vip(other) && *other != taken)
            .unwrap_or(address)
    };
    let first = next(85, address);
    [first, next(170, first)]
}

fn shifted(address: IpAddr, distance: u8) -> IpAddr {
    let shift = |last: &mut u8| *last = last.wrapping_add(distance).clamp(1, 254);
    match address {
        IpAddr::V4(address) => {
            let mut bytes = address.octets();
            shift(&mut bytes[3]);
            bytes.into()
        }
        IpAddr::V6(address) => {
            let mut bytes = address.octets();
            shift(&mut bytes[15]);
            bytes.into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row describes a kind of machine that exists on real networks.
    #[test]
    fn proxy_arp_is_detected_from_replies_for_unrelated_addresses() {
        for (what, for_own, for_others, to_probe, is_proxy) in [
            ("a holder", false, false, true, false),
            (
                "a holder behind a switch that drops probes",
                false,
                false,
                false,
                false,
            ),
            ("a router with proxy ARP", false, true, false, true),
            (
                "a holder that is such a router, too",
                false,
                true,
                true,
                false,
            ),
            ("a cloud's gateway", true, true, true, true),
            (
                "one that knows only the addresses in use",
                true,
                false,
                true,
                true,
            ),
        ] {
            let answered = Answered {
                for_own,
                for_others,
                to_probe,
            };
            assert_eq!(answered.is_proxy(), is_proxy, "{what}");
        }
    }

    #[test]
    fn addresses_used_to_detect_proxy_arp_are_never_vips() {
        let at = |last| IpAddr::from([10, 0, 0, last]);
        assert_eq!(
            far_from(at(100), |other| *other == at(100)),
            [at(185), at(14)]
        );
        let is_vip = |other: &IpAddr| (at(100)..at(200)).contains(other);
        assert_eq!(far_from(at(100), is_vip), [at(200), at(14)]);
        assert_eq!(far_from(at(190), is_vip), [at(19), at(200)]);
        let is_vip = |other: &IpAddr| (at(10)..=at(200)).contains(other);
        assert_eq!(far_from(at(10), is_vip), [at(201), at(202)]);
    }
}
