//! Pure: the settings and faults that a seed determines before a simulation of Patroni mode runs.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use fastrand::Rng;
use vip_core::follow::heartbeat::Times;
use vip_core::follow::{LOCK_DELAY, Source};

use super::HOSTS;
use super::story::{AIMED, Goal, IN_FAILSAFE, ORDINARY, Scene};
use crate::schedule::busy::{address_lifetime, has_busy_kernel, hold_time};

/// The time by which the first leader must have the VIP.
pub(super) const SETTLED: Duration = Duration::from_secs(9);

/// The longest time between two runs of Patroni's loop, in milliseconds.
pub(super) const LOOP_WAIT: u64 = 1000;

/// The minimum downtime of the store during a restore.
const RESTORE: Duration = Duration::from_secs(4);

/// A kind of fault in a simulation of Patroni mode.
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
    Failover,
    StoreRestored,
    CutFromMembers,
    FollowerCutFromStore,
    Upgrade,
    UpgradeWithoutMemory,
    RtnlHeld,
    NftablesHeld,
    /// Patroni gets one response from the store, and its main loop then blocks on the next. Its API
    /// keeps responding.
    LoopStalls,
    /// The store takes about 2 s for each read of the key, as during a backup.
    StoreSlow,
}

impl Fault {
    pub const ALL: [(Self, &'static str); 27] = [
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
        (Self::Failover, "manual failover"),
        (Self::StoreRestored, "store restored"),
        (Self::CutFromMembers, "cut off from the members"),
        (
            Self::FollowerCutFromStore,
            "follower cut off from the store",
        ),
        (Self::Upgrade, "upgrade"),
        (
            Self::UpgradeWithoutMemory,
            "upgrade without runtime directory",
        ),
        (Self::RtnlHeld, "rtnl held"),
        (Self::NftablesHeld, "nftables held"),
        (Self::LoopStalls, "patroni's loop stalls after a read"),
        (Self::StoreSlow, "store slow"),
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
    pub(super) victim: usize,
    /// Whether `victim` is an offset from Patroni's current or last leader, rather than a host
    /// number.
    pub(super) is_relative: bool,
}

/// The settings of a cluster, and its faults.
#[derive(Clone, Debug)]
pub struct Schedule {
    pub(super) seed: u64,
    pub(super) source: Source,
    pub(super) members: usize,
    pub(super) has_fence: [bool; HOSTS],
    /// Each host's `address-lifetime` in seconds; 0 if it is not set.
    pub(super) address_lifetimes: [u64; HOSTS],
    /// Whether pings for the VIP are answered. In most schedules they are not, because replies
    /// would mask bugs in the other safety rules.
    pub(super) pings_pass: bool,
    pub(super) goal: Option<Goal>,
    pub(super) lock_delays: [Duration; HOSTS],
    pub(super) failsafe: bool,
    pub(super) ttl: Duration,
    /// How long Patroni's leader stays leader without the store. If followers read the key
    /// directly, this may exceed what Patroni allows.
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
        let ttl = Duration::from_secs(draw.u64(4..=14));
        let mut schedule = Self {
            seed,
            source,
            members: [1, 2, 2, 2, 2, 3, 3, 3, 3, 3, 3, 3][draw.usize(..12)],
            has_fence: lock_delays.map(|delay| match delay == LOCK_DELAY {
                true => draw.u8(..4) > 0,
                false => !seed.is_multiple_of(4),
            }),
            address_lifetimes: [0; HOSTS],
            pings_pass: draw.u8(..4) == 0,
            goal: None,
            lock_delays,
            failsafe: draw.bool(),
            ttl,
            retry_timeout: if source == Source::Key && draw.bool() {
                ttl * 3
            } else {
                ttl / 2
            },
            strikes: Vec::new(),
        };
        match draw.u8(..16) {
            0 => schedule.make_ordinary(&mut draw),
            1 => schedule.add_random(&mut draw, 1..=1),
            2..8 => {
                let story = AIMED[draw.usize(..AIMED.len())];
                // Most scripted fault sequences need followers' promises that outlast a new
                // leader's wait, and a leader that continues without the store.
                if draw.u8(..4) > 0 {
                    (schedule.ttl, schedule.failsafe) = (Duration::from_secs(13), false);
                    schedule.retry_timeout = if source == Source::Key {
                        schedule.ttl * 3
                    } else {
                        schedule.ttl / 2
                    };
                }
                schedule.add_story(&mut draw, story);
                if draw.bool() {
                    schedule.add_random(&mut draw, 1..=8);
                }
            }
            8 if source == Source::Key => {
                (schedule.ttl, schedule.failsafe) = (Duration::from_secs(13), true);
                let story = IN_FAILSAFE[draw.usize(..IN_FAILSAFE.len())];
                schedule.add_story(&mut draw, story);
                if draw.bool() {
                    schedule.add_random(&mut draw, 1..=12);
                }
            }
            _ => schedule.add_random(&mut draw, 2..=24),
        }
        if has_busy_kernel(seed) {
            schedule.hold_locks(&mut draw);
        }
        schedule.strikes.sort_by_key(|strike| strike.at);
        let mut numbers = 0..;
        schedule.strikes.retain(|_| {
            numbers
                .next()
                .is_some_and(|number| !without.contains(&number))
        });
        schedule.goal.take_if(|_| !without.is_empty());
        schedule
    }

    fn make_ordinary(&mut self, draw: &mut Rng) {
        let (goal, story) = ORDINARY[draw.usize(..ORDINARY.len())];
        (self.goal, self.ttl) = (Some(goal), Duration::from_secs(30));
        self.retry_timeout = self.ttl / 2;
        self.lock_delays = [LOCK_DELAY; HOSTS];
        self.failsafe |= goal == Goal::StaysInFailsafe;
        self.has_fence[0] |= matches!(goal, Goal::Moves | Goal::ReturnsSlowly);
        // These scenarios must read the leader key, because a Patroni that is stopped or blocked on
        // the store cannot serve as the source.
        let needs_key = |scene: &Scene| matches!(scene.0, Fault::LoopStalls | Fault::StoreSlow);
        if goal == Goal::Returns || story.iter().any(needs_key) {
            self.source = Source::Key;
        }
        self.add_story(draw, story);
    }

    fn add_story(&mut self, draw: &mut Rng, story: &[Scene]) {
        self.members = self.members.max(2);
        let mut at = SETTLED;
        for (fault, victim, after, lasts) in story.iter().cloned() {
            at += Duration::from_millis(draw.u64(after));
            let lasts = Duration::from_millis(draw.u64(lasts));
            self.strikes.push(Strike {
                fault,
                at,
                lasts,
                victim,
                is_relative: false,
            });
        }
    }

    fn add_random(&mut self, draw: &mut Rng, count: RangeInclusive<usize>) {
        let count = draw.usize(count);
        // Limiting a schedule to a few kinds of fault makes them coincide more often.
        let kinds: Vec<_> = (0..draw.usize(2..=7))
            .map(|_| Fault::ALL[draw.usize(..Fault::RtnlHeld as usize)].0)
            .collect();
        let mut at = SETTLED;
        for _ in 0..count {
            at += time(draw, &[20, 300, 1500, 4500, 9000]);
            let fault = if draw.u8(..3) == 0 {
                Fault::Switchover
            } else {
                kinds[draw.usize(..kinds.len())]
            };
            let victim = if draw.bool() { 0 } else { draw.usize(..HOSTS) };
            let lasts = time(draw, &[300, 2500, 6000, 20_000])
                .max(RESTORE * u32::from(fault == Fault::StoreRestored));
            self.strikes.push(Strike {
                fault,
                at,
                lasts,
                victim,
                is_relative: true,
            });
        }
        // A new leader's wait matters only if no handover arrives, and most if responses are late.
        // So some schedules lose datagrams or delay responses throughout.
        let (lasts, at) = (at - SETTLED + self.ttl, SETTLED);
        for (fault, one_in) in [
            (Fault::DatagramsLost, 4),
            (Fault::SlowRequests, 4),
            (Fault::StoreSlow, 12),
        ] {
            if count > 1 && draw.u8(..one_in) == 0 {
                self.strikes.extend((0..self.members).map(|victim| Strike {
                    fault,
                    at,
                    lasts,
                    victim,
                    is_relative: false,
                }));
            }
        }
    }

    /// Adds a held rtnl or nftables lock at about the time of other faults. In a single-fault
    /// schedule, it replaces the fault.
    fn hold_locks(&mut self, draw: &mut Rng) {
        self.address_lifetimes = [(); HOSTS].map(|()| address_lifetime(draw));
        if self.goal.is_some() {
            return;
        }
        let is_alone = self.only().is_some();
        for _ in 0..draw.usize(1..=3) {
            let other = self.strikes[draw.usize(..self.strikes.len())];
            let held = Strike {
                fault: if draw.u8(..4) == 0 {
                    Fault::NftablesHeld
                } else {
                    Fault::RtnlHeld
                },
                at: SETTLED.max(other.at + time(draw, &[3000]) - Duration::from_secs(2)),
                lasts: hold_time(draw),
                victim: if draw.bool() {
                    other.victim
                } else {
                    draw.usize(..2)
                },
                ..other
            };
            if is_alone {
                self.strikes = vec![held];
                return;
            }
            let faults = [
                Fault::FollowerKilled,
                Fault::FollowerStopped,
                Fault::FollowerFrozen,
                Fault::Upgrade,
                Fault::CutOff,
                Fault::Switchover,
            ];
            let meanwhile = Strike {
                fault: faults[draw.usize(..faults.len())],
                at: held.at + time(draw, &[300, 4000]),
                lasts: time(draw, &[300, 6000, 20_000]),
                ..held
            };
            self.strikes.push(held);
            self.strikes.extend(draw.bool().then_some(meanwhile));
        }
    }

    pub(super) fn times(&self) -> Times {
        Times::of(self.ttl, Duration::from_millis(LOOP_WAIT))
    }

    /// Returns the schedule's fault if it has exactly one.
    pub(super) fn only(&self) -> Option<Fault> {
        (self.strikes.len() == 1).then(|| self.strikes[0].fault)
    }
}

/// Picks one of `limits` at random, and draws a duration of up to that many milliseconds.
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
            members,
            has_fence,
            address_lifetimes,
            pings_pass,
            goal,
        } = self;
        writeln!(
            f,
            "seed {seed}: {source:?}, lock-delays {lock_delays:?}, ttl {ttl:?}, retry {retry_timeout:?}, failsafe {failsafe}"
        )?;
        writeln!(
            f,
            "  {members} members, fences {has_fence:?}, lifetimes {address_lifetimes:?}, pings {pings_pass}, goal {goal:?}"
        )?;
        for Strike {
            fault,
            at,
            lasts,
            victim,
            is_relative,
        } in strikes
        {
            let from = if *is_relative { "the leader" } else { "host0" };
            writeln!(
                f,
                "  at {at:.3?}: {} for {lasts:.3?}, {victim} behind {from}",
                fault.name()
            )?;
        }
        Ok(())
    }
}
