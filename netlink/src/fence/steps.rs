//! Pure: the packets that renew a lease, and for how long each of them does.
//!
//! A rule can only set a timeout that it was made with. So there is a rule for each of a few
//! timeouts, and a number in the packet chooses one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

/// The timeouts in milliseconds. They are close together where leases are short. The kernel counts
/// in ticks of up to 10 ms, and all of these are whole ticks. They are part of the rules, which
/// are shared with 0.8.
const STEPS: [u64; 62] = [
    20, 40, 60, 80, 100, 120, 140, 160, 180, 200, 220, 240, 260, 280, 300, 320, 340, 360, 380, 400,
    420, 440, 460, 480, 500, 540, 580, 620, 660, 700, 760, 820, 880, 940, 1000, 1100, 1200, 1300,
    1400, 1500, 1600, 1800, 2000, 2200, 2400, 2600, 2800, 3000, 3400, 3800, 4200, 4800, 5400, 6000,
    6800, 7600, 8600, 9600, 10_800, 12_000, 13_400, 15_000,
];

/// The shortest step, which takes back what was given too much: old kernels let no rule delete an element.
pub(super) const MUTE: (u8, Duration) = (1, Duration::from_millis(STEPS[0]));

pub(super) const LONGEST: Duration = Duration::from_millis(STEPS[STEPS.len() - 1]);

/// The first ARP operation number of the steps. A leftover table of a version before 0.4 matches
/// the numbers from 1000 on.
const ARP_OPERATIONS: u16 = 1100;

/// What a packet is for: its protocol in IP, where both numbers are for experiments (RFC 3692), and its hardware type in ARP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It counts only while the address is live.
    Renew = 253,
    Hold = 254,
}

/// Returns the number and the length of each step.
pub(super) fn all() -> impl Iterator<Item = (u8, Duration)> {
    (1..).zip(STEPS.map(Duration::from_millis))
}

/// Returns the number and the length of the largest step that ends within the time left.
pub(super) fn within(left: Duration) -> Option<(u8, Duration)> {
    all().take_while(|(_, length)| *length <= left).last()
}

/// Returns the ARP operation of a step.
pub(super) fn operation(step: u8) -> u16 {
    ARP_OPERATIONS + u16::from(step)
}

/// Returns a bare IP header from the address to this host, with the step as its hop limit.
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

/// Returns an Ethernet frame for `lo`. The address is the target and there is no sender, as in a probe: who listens for claims
/// to an address does not hear it.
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
    fn the_largest_step_that_fits_is_taken() {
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
    fn steps_are_whole_ticks_and_lose_little() {
        assert!(STEPS.is_sorted_by(|a, b| a < b && b - a <= 20.max(b / 8)));
        assert!(STEPS.iter().all(|step| step % 20 == 0));
    }
}
