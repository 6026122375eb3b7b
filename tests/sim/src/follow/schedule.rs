//! Pure: what a seed decides before a simulation of followers runs.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;
use vip_core::follow::{LOCK_DELAY, Source};

use super::HOSTS;

/// When the first leader has the address at the latest.
pub(super) const SETTLED: Duration = Duration::from_secs(9);

/// What goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Switchover,
    KeyDeleted,
    Pause,
    StoreSilent,
    CutFromStore,
    CutOff,
    HostDown,
    PatroniFrozen,
    PatroniKilled,
    FollowerFrozen,
    FollowerKilled,
    FollowerStopped,
    SlowRequests,
    SlowKernel,
    DatagramsLost,
    DatagramsLate,
    ProbeFails,
}

impl Fault {
    pub const ALL: [(Self, &'static str); 17] = [
        (Self::Switchover, "switchover"),
        (Self::KeyDeleted, "key deleted"),
        (Self::Pause, "pause"),
        (Self::StoreSilent, "store silent"),
        (Self::CutFromStore, "cut off from the store"),
        (Self::CutOff, "cut off"),
        (Self::HostDown, "host down"),
        (Self::PatroniFrozen, "patroni frozen"),
        (Self::PatroniKilled, "patroni killed"),
        (Self::FollowerFrozen, "follower frozen"),
        (Self::FollowerKilled, "follower killed"),
        (Self::FollowerStopped, "follower stopped"),
        (Self::SlowRequests, "slow requests"),
        (Self::SlowKernel, "slow kernel"),
        (Self::DatagramsLost, "datagrams lost"),
        (Self::DatagramsLate, "datagrams late and doubled"),
        (Self::ProbeFails, "probe fails"),
    ];

    pub(super) const fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

/// One fault.
#[derive(Clone, Copy, Debug)]
pub(super) struct Strike {
    pub(super) fault: Fault,
    pub(super) at: Duration,
    pub(super) lasts: Duration,
    /// The host, counted from the one that leads or has last led.
    pub(super) victim: usize,
}

/// The settings of a cluster, and its faults.
#[derive(Clone, Debug)]
pub struct Schedule {
    pub(super) seed: u64,
    pub(super) source: Source,
    pub(super) lock_delays: [Duration; HOSTS],
    pub(super) failsafe: bool,
    pub(super) ttl: Duration,
    /// For how long a leader without the store goes on. Where the key is followed, that may be longer than Patroni allows.
    pub(super) retry_timeout: Duration,
    pub(super) strikes: Vec<Strike>,
}

impl Schedule {
    pub(super) fn draw(seed: u64, without: &[usize]) -> Self {
        let mut draw = Rng::with_seed(seed);
        let source = if draw.u8(..3) == 0 {
            Source::Patroni
        } else {
            Source::Key
        };
        let differ = draw.u8(..4) == 0;
        let lock_delays = [(); HOSTS].map(|()| {
            if differ {
                Duration::from_secs(draw.u64(3..=6))
            } else {
                LOCK_DELAY
            }
        });
        let ttl = Duration::from_secs(draw.u64(4..=10));
        let count = if draw.u8(..8) == 0 {
            1
        } else {
            draw.usize(2..=24)
        };
        // Few kinds in a schedule meet one another more often.
        let kinds: Vec<_> = (0..draw.usize(2..=6))
            .map(|_| Fault::ALL[draw.usize(..Fault::ALL.len())].0)
            .collect();
        // The wait only matters where nothing is handed over, and most where answers are late. So some schedules have that
        // from beginning to end.
        let lasting = [Fault::DatagramsLost, Fault::SlowRequests]
            .into_iter()
            .filter(|_| count > 1 && draw.u8(..3) == 0);
        let lasting: Vec<_> = lasting
            .flat_map(|fault| (0..HOSTS).map(move |victim| (fault, victim)))
            .collect();
        let mut at = SETTLED;
        let strikes = (0..count).map(|_| {
            at += time(&mut draw, &[20, 300, 1500, 4500, 9000]);
            let mut fault = kinds[draw.usize(..kinds.len())];
            if draw.u8(..3) == 0 {
                fault = Fault::Switchover;
            } else if fault == Fault::KeyDeleted && source == Source::Patroni {
                // Two Patronis could then say that they lead, and this source is only as good as they are.
                fault = Fault::CutOff;
            }
            let victim = if draw.bool() { 0 } else { draw.usize(..HOSTS) };
            let lasts = time(&mut draw, &[300, 2500, 6000, 20_000]);
            Strike {
                fault,
                at,
                lasts,
                victim,
            }
        });
        let mut strikes = Vec::from_iter(strikes);
        let (lasts, at) = (at - SETTLED + ttl, SETTLED);
        strikes.splice(
            ..0,
            lasting.into_iter().map(|(fault, victim)| Strike {
                fault,
                at,
                lasts,
                victim,
            }),
        );
        let kept = strikes
            .into_iter()
            .enumerate()
            .filter(|(number, _)| !without.contains(number));
        Self {
            strikes: kept.map(|(_, strike)| strike).collect(),
            seed,
            source,
            lock_delays,
            failsafe: draw.bool(),
            ttl,
            retry_timeout: if source == Source::Key && draw.bool() {
                ttl * 3
            } else {
                ttl / 2
            },
        }
    }

    /// Returns the only fault, if there is no other.
    pub(super) fn only(&self) -> Option<Fault> {
        (self.strikes.len() == 1).then(|| self.strikes[0].fault)
    }
}

/// Draws a time up to one of these numbers of milliseconds.
pub(super) fn time(draw: &mut Rng, limits: &[u64]) -> Duration {
    let limit = limits[draw.usize(..limits.len())];
    Duration::from_micros(draw.u64(1..limit * 1000))
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            seed,
            source,
            lock_delays,
            failsafe,
            ttl,
            retry_timeout,
            strikes,
        } = self;
        writeln!(
            f,
            "seed {seed}: {source:?}, lock-delays {lock_delays:?}, ttl {ttl:?}, retry {retry_timeout:?}, failsafe {failsafe}"
        )?;
        for Strike {
            fault,
            at,
            lasts,
            victim,
        } in strikes
        {
            writeln!(
                f,
                "  at {at:.3?}: {} for {lasts:.3?}, {victim} behind the leader",
                fault.name()
            )?;
        }
        Ok(())
    }
}
