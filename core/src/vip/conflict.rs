//! Pure: decides how to react when another machine claims a VIP that this host holds.
//!
//! This follows RFC 5227 section 2.4, except that the store decides who holds the VIP. So a
//! conflict does not make this host give up the VIP. It is logged, counted, and answered with
//! rate-limited announcements. There is one exception, which is handled elsewhere: a group's first
//! leader steps down for a conflict if it has skipped the usual wait for the VIP to be unused.
//!
//! Clients that have switched to the other machine keep its MAC address after that machine drops
//! the VIP, because it does so without notice. So this host probes until the machine stops
//! replying, and then announces the VIP again.
//!
//! The packets that show a conflict or an unreachable VIP can be forged. At worst, a forged packet
//! makes the leader announce the VIP or hand over once, gets a leader without a session replaced,
//! or makes a first leader that has skipped its wait step down.

use core::time::Duration;

use crate::election::time::Timestamp;

/// The minimum time between two announcements that defend the VIP (RFC 5227 section 1.1).
const DEFEND_INTERVAL: Duration = Duration::from_secs(10);

/// For this long after adding the VIP, this host ignores ARP or NDP frames in which another machine
/// claims the VIP. They may be delayed frames from the previous leader. They also need no reaction,
/// because this host is still sending its initial burst of announcements.
const GRACE: Duration = Duration::from_secs(1);

/// For how long the VIP keeps being announced after the conflicting host was last heard. One
/// announcement is not enough: it may be lost, or a switch may drop the probes, so that the host
/// only seems to be gone.
const AFTERMATH: Duration = Duration::from_secs(60);

/// How many probes in a row a conflicting host must miss before it is considered gone. Single
/// frames may be lost.
const MISSED: u32 = 8;

/// How to react when another machine claims the VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Do nothing.
    Ignore,
    /// Log and count the conflict.
    Report,
    /// Log and count the conflict, and announce the VIP once.
    Defend,
}

/// Tracks address conflicts for one VIP that this host holds, and decides when to defend the VIP.
#[derive(Clone, Copy, Debug, Default)]
pub struct AddressDefence {
    since: Timestamp,
    defended: Option<Timestamp>,
    /// When a conflicting host was last heard. `None` if there is no ongoing conflict.
    last_seen: Option<Timestamp>,
    /// Whether a claim has arrived since this host last defended the VIP with an announcement.
    owes_defence: bool,
    /// When a conflicting host's reply to a probe was last logged.
    reply_logged_at: Option<Timestamp>,
    /// How many probes have gone unanswered since the conflicting host's last reply. `None` if it
    /// has not replied to any probe in this conflict.
    missed: Option<u32>,
}

impl AddressDefence {
    /// Starts tracking conflicts for a VIP that was added at `now`.
    pub fn new(now: Timestamp) -> Self {
        Self {
            since: now,
            ..Self::default()
        }
    }

    /// Records a frame in which another machine claims the VIP, and returns how to react.
    /// `is_answer` is true if the frame is only a reply to this host's probe.
    pub fn record_claim(&mut self, now: Timestamp, is_answer: bool) -> Verdict {
        self.last_seen = Some(now);
        self.missed = (is_answer || self.missed.is_some()).then_some(0);
        // An unsolicited claim may have redirected the neighbours' ARP caches to the other machine,
        // so this host must announce the VIP again. A reply to our probe needs no announcement,
        // because only this host receives it.
        self.owes_defence |= !is_answer;
        if now.since(self.since) < GRACE
            || is_answer && !try_rate_limit(&mut self.reply_logged_at, now)
        {
            Verdict::Ignore
        } else if !is_answer && self.defend(now) {
            Verdict::Defend
        } else {
            Verdict::Report
        }
    }

    /// Returns whether a conflict is ongoing, so that clients may be sending to another machine.
    pub const fn is_contested(&self) -> bool {
        self.last_seen.is_some()
    }

    /// Records that the probe sent at `requested_at` has had time to be answered. Returns whether to
    /// announce the VIP now.
    pub fn follow_up(&mut self, now: Timestamp, requested_at: Timestamp) -> bool {
        let Some(last_seen) = self.last_seen else {
            return false;
        };
        if last_seen < requested_at {
            self.missed = self.missed.map(|missed| missed.saturating_add(1));
        }
        let announces = (self.owes_defence || last_seen < requested_at) && self.defend(now);
        if announces && now.since(last_seen) >= AFTERMATH {
            (self.last_seen, self.missed) = (None, None);
        }
        announces
    }

    /// Returns whether the other machine that had the VIP is gone: it has missed several probes in
    /// a row, and has been silent for 10 s.
    ///
    /// The 10 s match the rate limit for logging conflicting replies. So if a new conflict starts
    /// after this one has ended, its first reply is logged at once.
    ///
    /// Returns `false` for a machine that has never replied to a probe, because a switch may be
    /// dropping the probes.
    pub fn has_conflict_ended(&self, now: Timestamp) -> bool {
        self.missed >= Some(MISSED)
            && self
                .last_seen
                .is_some_and(|at| now.since(at) >= DEFEND_INTERVAL)
    }

    fn defend(&mut self, now: Timestamp) -> bool {
        let may = try_rate_limit(&mut self.defended, now);
        self.owes_defence &= !may;
        may
    }
}

/// Rate limiter: if `last` is unset or at least [`DEFEND_INTERVAL`] ago, sets it to `now` and
/// returns true.
fn try_rate_limit(last: &mut Option<Timestamp>, now: Timestamp) -> bool {
    let is_due = last.is_none_or(|last| now.since(last) >= DEFEND_INTERVAL);
    if is_due {
        *last = Some(now);
    }
    is_due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_conflict_is_always_logged_and_defended_at_most_every_ten_seconds() {
        let start = Timestamp::from_boot(Duration::from_secs(100));
        let mut guard = AddressDefence::new(start);
        // The milliseconds since the VIP was added, and the expected reaction.
        for (at, expected) in [
            (0, Verdict::Ignore),
            (999, Verdict::Ignore),
            (1000, Verdict::Defend),
            (1001, Verdict::Report),
            (10_999, Verdict::Report),
            (11_000, Verdict::Defend),
            (20_999, Verdict::Report),
            (60_000, Verdict::Defend),
        ] {
            let now = start + Duration::from_millis(at);
            assert_eq!(guard.record_claim(now, false), expected, "{at} ms");
        }
    }

    #[test]
    fn logging_an_address_conflict_does_not_delay_the_next_vip_announcement() {
        let start = Timestamp::from_boot(Duration::from_secs(100));
        let mut guard = AddressDefence::new(start);
        assert_eq!(guard.record_claim(start, true), Verdict::Ignore);
        let later = start + Duration::from_secs(5);
        assert_eq!(guard.record_claim(later, true), Verdict::Report);
        assert_eq!(guard.record_claim(later, false), Verdict::Defend);
    }

    /// Simulates a claim, followed by a probe every 600 ms for ten minutes. Returns the time in ms
    /// at which the conflicting host is first considered gone.
    fn gone_at(answers: impl Fn(u64) -> bool) -> Option<u64> {
        let at = |ms| Timestamp::from_boot(Duration::from_millis(ms));
        let mut guard = AddressDefence::new(at(0));
        guard.record_claim(at(3000), false);
        (6..1000).map(|step| step * 600).find(|ms| {
            if answers(*ms) {
                guard.record_claim(at(ms + 1), true);
            }
            guard.follow_up(at(ms + 600), at(*ms));
            guard.has_conflict_ended(at(ms + 600))
        })
    }

    #[test]
    fn address_conflict_is_considered_over_only_when_other_host_stops_answering_probes() {
        assert_eq!(gone_at(|ms| ms <= 300_000), Some(309_600));
        assert_eq!(gone_at(|_| true), None);
        assert_eq!(gone_at(|ms| ms % 9000 == 0), None, "most frames are lost");
        assert_eq!(gone_at(|_| false), None, "a switch drops the questions");
    }

    /// Returns the seconds at which this host announces the VIP, if another machine has it from
    /// second 5 until `gone`. That machine claims the VIP at the seconds in `claims`, and otherwise
    /// only replies to probes.
    fn announced(claims: &[u64], gone: u64) -> Vec<u64> {
        let mut guard = AddressDefence::new(Timestamp::ZERO);
        let announces = |second: &u64| {
            let now = Timestamp::from_boot(Duration::from_secs(*second));
            let verdict =
                (*second < gone).then(|| guard.record_claim(now, !claims.contains(second)));
            verdict == Some(Verdict::Defend) || guard.follow_up(now, now)
        };
        (5..1000).filter(announces).collect()
    }

    #[test]
    fn vip_is_reannounced_during_and_after_an_address_conflict() {
        let after = [500, 510, 520, 530, 540, 550, 560];
        assert_eq!(announced(&[], 500), after);
        assert_eq!(announced(&[5, 7], 500), [&[5, 15][..], &after].concat());
        assert_eq!(announced(&[5, 7], 8), [5, 15, 25, 35, 45, 55, 65, 75]);
    }
}
