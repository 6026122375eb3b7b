//! Pure: generates, from a seed, the keepalived settings of two hosts and a sequence of events.
//!
//! The probabilities follow a survey of 18 public config files: 12 have a check (6 of them with a
//! weight), 4 notify scripts, 2 `nopreempt`, 1 two instances, and none a sync group or
//! `preempt_delay`. Rare features are made more likely, so that each occurs several times in 100
//! pairs.

use std::net::Ipv4Addr;
use std::time::Duration;

use crate::random::Random;

pub(super) const HOSTS: [&str; 2] = ["a", "b"];
const SHORT_DELAY: u64 = 2;
/// The longest `preempt_delay` that keepalived accepts, in seconds. It outlasts every test run.
const LONG_DELAY: u64 = 1000;

pub(super) struct Plan {
    pub(super) checks: Vec<Check>,
    pub(super) groups: Vec<Group>,
    /// Sequences of events, each with a host index. Index 0 means the host that has the VIP when
    /// the sequence begins.
    pub(super) scenes: Vec<Vec<(usize, Event)>>,
}

pub(super) struct Check {
    pub(super) name: String,
    pub(super) is_interface: bool,
    pub(super) interval: u64,
    pub(super) fall: u64,
    pub(super) rise: u64,
    pub(super) script_weight: Option<i16>,
    pub(super) track_weight: Option<i16>,
    pub(super) reverse: bool,
    /// Which block of a sync group tracks this check. Ignored outside a sync group.
    pub(super) tracker: Tracker,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Tracker {
    Group,
    FirstInstance,
    EachInstance,
}

/// A keepalived sync group, or a single VRRP instance outside any sync group.
pub(super) struct Group {
    pub(super) sync: Option<Block>,
    pub(super) tracking_weight: bool,
    pub(super) instances: Vec<Block>,
    /// The number of checks that this group tracks, taken from the start of the plan's list.
    pub(super) checks: usize,
    pub(super) ranks: [Rank; 2],
}

/// A `vrrp_instance`, or with the id 0 a `vrrp_sync_group`.
pub(super) struct Block {
    pub(super) id: u8,
    /// The states that have a script of their own.
    pub(super) hooks: &'static [&'static str],
    pub(super) notify: bool,
}

pub(super) struct Rank {
    pub(super) priority: u8,
    pub(super) state: Option<&'static str>,
    pub(super) nopreempt: bool,
    pub(super) delay: Option<u64>,
}

/// An event on a host. `Fail` means that a check starts to disfavour its host; with `reverse`, its
/// script then exits with 0.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Start,
    Die,
    Fail(usize),
    Recover(usize),
}

/// Picks one of `choices` at random. Each is paired with its probability in percent.
fn pick<T: Copy>(random: &mut Random, choices: &[(usize, T)]) -> T {
    let lots = choices
        .iter()
        .flat_map(|(percent, choice)| vec![*choice; *percent]);
    lots.collect::<Vec<_>>()[random.below(100) as usize]
}

impl Plan {
    pub(super) fn draw(seed: u64) -> Self {
        let random = &mut Random::new(seed);
        let count = pick(random, &[(25, 0), (55, 1), (14, 2), (6, 3)]);
        let checks = (0..count)
            .map(|number| Check::draw(random, number))
            .collect();
        let ids = pick(random, &[(85, &[1][..]), (15, &[1, 2])]);
        let mut groups = vec![Group::draw(random, ids, count)];
        if random.chance(10) {
            groups.push(Group::draw(random, &[3], count.min(1)));
        }
        Self {
            checks,
            groups,
            scenes: story(random, count),
        }
    }

    /// Returns how long the configured check intervals and preemption delay can postpone the effect
    /// of an event.
    pub(super) fn timers(&self, event: Event) -> Duration {
        let most = |of: fn(&Check) -> u64| self.checks.iter().map(of).max().unwrap_or(0);
        let runs = match event {
            Event::Die => return Duration::ZERO,
            Event::Fail(_) | Event::Recover(_) | Event::Start => {
                most(|check| check.fall.max(check.rise))
            }
        };
        let mut ranks = self.groups.iter().flat_map(|group| &group.ranks);
        let delay = ranks.find_map(|rank| rank.delay.filter(|delay| *delay == SHORT_DELAY));
        Duration::from_secs(runs * most(|check| check.interval) + delay.unwrap_or(0))
    }
}

/// Generates the sequences of events. Each step changes one thing on one host, so that no race
/// decides the outcome.
fn story(random: &mut Random, checks: usize) -> Vec<Vec<(usize, Event)>> {
    use Event::{Die, Fail, Recover, Start};
    let first = usize::from(random.chance(50));
    let dying = usize::from(random.chance(20));
    let mut scenes = vec![
        vec![(first, Start), (1 - first, Start)],
        vec![(dying, Die), (dying, Start)],
    ];
    for check in 0..checks {
        let mut both = vec![(1, Fail(check)), (0, Fail(check))];
        if check == 0 && checks > 1 {
            both.extend([(0, Fail(1)), (0, Recover(1))]);
        }
        let first = usize::from(random.chance(50));
        both.extend([(first, Recover(check)), (1 - first, Recover(check))]);
        scenes.extend([vec![(0, Fail(check)), (0, Recover(check))], both]);
    }
    random.shuffle(&mut scenes[1..]);
    scenes
}

impl Check {
    fn draw(random: &mut Random, number: usize) -> Self {
        let is_interface = random.chance(15);
        let weight = Some(pick(random, &[(35, 2), (15, 60), (25, -2), (25, -60)]));
        let places = [
            (53, (None, None)),
            (35, (weight, None)),
            (9, (None, weight)),
            (3, (weight, Some(0))),
        ];
        let (script_weight, track_weight) = match pick(random, &places) {
            (script, track) if is_interface => (None, track.or(script)),
            weights => weights,
        };
        let [interval, fall, rise] =
            [15, 30, 20].map(|percent| 1 + u64::from(random.chance(percent)));
        Self {
            name: format!("check{number}"),
            is_interface,
            interval,
            fall,
            rise,
            script_weight,
            track_weight,
            reverse: random.chance(5),
            tracker: pick(
                random,
                &[
                    (30, Tracker::Group),
                    (30, Tracker::FirstInstance),
                    (40, Tracker::EachInstance),
                ],
            ),
        }
    }
}

impl Group {
    fn draw(random: &mut Random, ids: &[u8], checks: usize) -> Self {
        let priorities = pick(
            random,
            &[
                (40, [101, 100]),
                (40, [150, 100]),
                (13, [100, 100]),
                (7, [255, 100]),
            ],
        );
        let (master, backup) = (Some("MASTER"), Some("BACKUP"));
        let states = pick(
            random,
            &[
                (40, [master, backup]),
                (40, [backup; 2]),
                (10, [master; 2]),
                (10, [None; 2]),
            ],
        );
        let mut ranks = [0, 1].map(|host| Rank {
            priority: priorities[host],
            state: states[host],
            nopreempt: random.chance(25),
            delay: pick(
                random,
                &[(80, None), (10, Some(SHORT_DELAY)), (10, Some(LONG_DELAY))],
            ),
        });
        // Shuffle the settings between the hosts, because VRRP breaks ties by IP address.
        random.shuffle(&mut ranks);
        Self {
            sync: (ids.len() > 1).then(|| Block::draw(random, 0)),
            tracking_weight: random.chance(30),
            instances: ids.iter().map(|id| Block::draw(random, *id)).collect(),
            checks,
            ranks,
        }
    }
}

impl Block {
    fn draw(random: &mut Random, id: u8) -> Self {
        let hooks = [
            (55, &[][..]),
            (28, &["MASTER", "BACKUP", "FAULT"]),
            (7, &["MASTER"]),
            (6, &["MASTER", "BACKUP"]),
            (2, &["MASTER", "FAULT"]),
            (2, &["FAULT"]),
        ];
        Self {
            id,
            hooks: pick(random, &hooks),
            notify: random.chance(25),
        }
    }

    pub(super) fn name(&self) -> String {
        match self.id {
            0 => "VG".to_owned(),
            id => format!("VI_{id}"),
        }
    }

    pub(super) fn address(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, 100 + self.id)
    }
}

impl Rank {
    /// Returns whether this host would preempt an equally healthy `holder` within the duration of a
    /// test.
    pub(super) fn preempts(&self, holder: &Self) -> bool {
        let waits = self.nopreempt || self.delay == Some(LONG_DELAY);
        self.priority > holder.priority
            && (!waits || self.state == Some("MASTER") || self.priority == 255)
    }
}
