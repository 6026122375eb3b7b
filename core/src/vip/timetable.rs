//! Pure: schedules a standby's probes of the leader's VIPs, so that they stay within a switch's ARP
//! rate limit.
//!
//! A switch with ARP inspection limits the ARP frames per second on each port, and a leader replies
//! to all of its standbys. So the standbys take turns: a round has one slot for each pair of a VIP
//! and a standby, and rounds are aligned to the wall clock. A slot makes each host send at most one
//! frame, whichever host leads. If the hosts' clocks or groups differ, that still holds on average.

use alloc::vec::Vec;
use core::time::Duration;

/// The minimum length of a round, in which each standby probes each VIP once.
pub const ROUND: Duration = Duration::from_secs(1);

/// The time between two ARP probes of the leader's VIPs. It limits all standbys together to about
/// four probes per second, and so the leader to four replies.
///
/// A switch may allow a port only ten ARP frames per second. After those four, six are left: two
/// for announcing the VIP, one for conflict detection, and three for the kernel.
pub const ARP_SLOT: Duration = Duration::from_millis(260);

/// The length of a slot for an NDP probe. It can be short, because ARP inspection does not limit
/// NDP.
pub const NDP_SLOT: Duration = Duration::from_millis(10);

/// This host's position among the standbys that probe one VIP, which determines its time slot.
#[derive(Clone, Copy, Debug, Default)]
pub struct Seat {
    /// How many standbys come before this one.
    pub rank: u32,
    pub standbys: u32,
}

/// Returns when this standby must probe the leader's VIPs during the [`ROUND`] that starts at the
/// wall-clock time `from`. Each item is a delay after `from` and the index of a VIP, earliest
/// first.
///
/// The standbys take turns at probing each VIP, one per time `slot`. `seats` says, for each VIP,
/// which turn is this host's.
pub fn due(seats: &[Seat], slot: Duration, from: Duration) -> Vec<(Duration, usize)> {
    let width = |seat: &Seat| slot * seat.standbys.max(seat.rank + 1);
    let round = seats.iter().map(width).sum::<Duration>().max(ROUND);
    let passed = Duration::from_nanos((from.as_nanos() % round.as_nanos()) as u64);
    let mut begin = Duration::ZERO;
    let mut due = Vec::new();
    for (index, seat) in seats.iter().enumerate() {
        let at = begin + slot * seat.rank;
        let wait = at.checked_sub(passed).unwrap_or(at + round - passed);
        due.extend((wait < ROUND).then_some((wait, index)));
        begin += width(seat);
    }
    due.sort_unstable();
    due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standbys_together_probe_every_vip_without_exceeding_four_probes_per_second() {
        for (addresses, standbys) in [(1, 1), (1, 3), (1, 12), (3, 2), (100, 2), (100, 9)] {
            let round = (ARP_SLOT * addresses * standbys).max(ROUND);
            let mut all = Vec::new();
            for rank in 0..standbys {
                let seats = vec![Seat { rank, standbys }; addresses as usize];
                let start = Duration::from_millis(1_800_000_000_123) + ROUND * rank / 7;
                let mut last = vec![None; seats.len()];
                for from in (0..500).map(|second| start + ROUND * second) {
                    for (wait, index) in due(&seats, ARP_SLOT, from) {
                        let before = last[index].replace(from + wait);
                        assert!(before.is_none_or(|before| before + round == from + wait));
                        all.push(from + wait);
                    }
                }
                assert!(!last.contains(&None));
            }
            all.sort();
            assert!(all.windows(5).all(|five| five[4] - five[0] > ROUND));
        }
    }
}
