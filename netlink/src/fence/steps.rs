//! Pure: builds the packets that renew a VIP's lease in the fence, and lists the supported
//! timeouts.
//!
//! An nftables rule can only set a constant timeout. So there is one rule for each supported
//! timeout, called a step, and a number in the packet selects the rule.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

/// The timeouts that a renewal can set, in milliseconds. Short ones are spaced more closely. All
/// are multiples of the kernel's tick, which is up to 10 ms. They must not change, because the
/// rules are shared with daemons of version 0.9.
const STEPS: [u64; 62] = [
    20, 40, 60, 80, 100, 120, 140, 160, 180, 200, 220, 240, 260, 280, 300, 320, 340, 360, 380, 400,
    420, 440, 460, 480, 500, 540, 580, 620, 660, 700, 760, 820, 880, 940, 1000, 1100, 1200, 1300,
    1400, 1500, 1600, 1800, 2000, 2200, 2400, 2600, 2800, 3000, 3400, 3800, 4200, 4800, 5400, 6000,
    6800, 7600, 8600, 9600, 10_800, 12_000, 13_400, 15_000,
];

/// The shortest time for which nftables can be told to let a VIP's packets pass, with its position
/// in `STEPS` (counted from 1).
///
/// Setting this timeout is how a VIP is blocked early. Deleting the VIP from the nftables set would
/// be more direct, but old kernels do not let a rule do that.
pub(super) const MUTE: (u8, Duration) = (1, Duration::from_millis(STEPS[0]));

pub(super) const LONGEST: Duration = Duration::from_millis(STEPS[STEPS.len() - 1]);

/// The base of the private ARP opcodes by which the daemon sets a VIP's timeout in the nftables
/// `arp` table. A frame with opcode 1100 + N requests the Nth timeout in `STEPS`.
///
/// The base is not 1000, because versions before 0.4 used those opcodes, and their rules may still
/// be loaded.
const ARP_OPERATIONS: u16 = 1100;

/// Whether a lease packet may add a VIP to the sets, or only renew it. The value is sent as the IP
/// protocol number (both are experimental, RFC 3692) or as the ARP hardware type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Renews the lease only if it has not expired yet.
    Renew = 253,
    Hold = 254,
}

/// Returns each supported timeout, preceded by its position in `STEPS` (counted from 1).
pub(super) fn all() -> impl Iterator<Item = (u8, Duration)> {
    (1..).zip(STEPS.map(Duration::from_millis))
}

/// Rounds `left` down to one of the timeouts in `STEPS`. Returns that timeout's position (counted
/// from 1) and its duration, or `None` if `left` is shorter than all of them.
pub(super) fn within(left: Duration) -> Option<(u8, Duration)> {
    all().take_while(|(_, length)| *length <= left).last()
}

/// Encodes the `step`th timeout in `STEPS` as a private ARP opcode. That is how a frame tells our
/// nftables rules which timeout to give the VIP.
pub(super) fn operation(step: u8) -> u16 {
    ARP_OPERATIONS + u16::from(step)
}

/// Builds the packet that the daemon sends to its own nftables rules, to make them let the VIP's
/// traffic pass for a while. It is a bare IP header, from the VIP to localhost.
///
/// `step` selects for how long: it is a position in `STEPS`, counted from 1. It is sent as the TTL
/// (in IPv6, the hop limit), and there is one rule for each value.
pub(super) fn packet(address: IpAddr, purpose: Purpose, step: u8) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => {
            let start = [0x45, 0, 0, 20, 0, 0, 0, 0, step, purpose as u8, 0, 0];
            [&start[..], &address.octets(), &Ipv4Addr::LOCALHOST.octets()].concat()
        }
        IpAddr::V6(address) => {
            let start = [0x60, 0, 0, 0, 0, 0, purpose as u8, step];
            [&start[..], &address.octets(), &Ipv6Addr::LOCALHOST.octets()].concat()
        }
    }
}

/// Builds the ARP frame that the daemon sends on `lo` to its own nftables rules, to make them allow
/// ARP for the VIP for a while. The VIP is the frame's target. The sender IP is zero, as in an ARP
/// probe, so conflict detection ignores the frame.
pub(super) fn arp_frame(address: Ipv4Addr, purpose: Purpose, step: u8) -> Vec<u8> {
    let arp_for_ipv4 = [8, 6, 0, purpose as u8, 8, 0, 6, 4];
    [
        &[0; 12][..],
        &arp_for_ipv4,
        &operation(step).to_be_bytes(),
        &[0; 16],
        &address.octets(),
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_nftables_timeout_that_fits_in_lease_is_chosen() {
        let step = |milliseconds| {
            let left = Duration::from_millis(milliseconds);
            within(left).map(|(number, length)| (number, length.as_millis()))
        };
        let cases = [
            (0, None),
            (19, None),
            (20, Some((1, 20))),
            (99, Some((4, 80))),
            (100, Some((5, 100))),
            (445, Some((22, 440))),
            (2999, Some((47, 2800))),
            (3000, Some((48, 3000))),
            (u64::MAX, Some((62, 15_000))),
        ];
        for (left, expected) in cases {
            assert_eq!(step(left), expected, "{left}");
        }
    }

    #[test]
    fn supported_nftables_timeouts_are_closely_spaced_multiples_of_20_ms() {
        assert!(STEPS.is_sorted_by(|a, b| a < b && b - a <= 20.max(b / 8)));
        assert!(STEPS.iter().all(|step| step % 20 == 0));
    }
}
