//! Tests that a process keeps few sessions, even after its groups have switched sessions many
//! times.

use std::collections::BTreeSet;

use super::*;

const GROUPS: usize = 200;

/// A session pool, and the session that each group currently uses.
struct Process {
    pool: SessionPool,
    sessions: Vec<SessionId>,
    made: u64,
}

impl Process {
    fn start() -> Self {
        let mut pool = SessionPool::default();
        let groups = || (0..GROUPS as u64).map(LocalGroupId);
        for group in groups() {
            pool.enter(group, &group.0.to_string());
        }
        pool.join(&id("0"), ONE, Some(false), groups());
        Self {
            pool,
            sessions: vec![id("0"); GROUPS],
            made: 0,
        }
    }

    /// Makes a group leave its session and get another one, as it does after a handover.
    fn change(&mut self, number: usize) {
        let group = LocalGroupId(number as u64);
        self.pool.left(group, &self.sessions[number]);
        let given = self.pool.current(group, ONE, false, false);
        self.sessions[number] = given.unwrap_or_else(|| {
            self.made += 1;
            let new = id(&self.made.to_string());
            self.pool.join(&new, ONE, Some(false), [group]);
            new
        });
    }

    fn count(&self) -> usize {
        BTreeSet::from_iter(&self.sessions).len()
    }
}

#[test]
fn session_count_stays_small_when_one_group_keeps_switching_sessions() {
    let mut process = Process::start();
    for other in 1..GROUPS {
        process.change(0);
        process.change(other);
    }
    // Expect one session for each quarter of the groups, one for the remainder, and one for the
    // flapping group.
    assert!(process.count() <= 6, "{}", process.count());
}

#[test]
fn session_count_stays_bounded_while_groups_switch_sessions() {
    for flapping in [0, 1, 10] {
        let (mut process, mut random) = (Process::start(), fastrand::Rng::with_seed(1));
        let mut max = 0;
        for _ in 0..20 * GROUPS {
            (0..flapping).for_each(|group| process.change(group));
            process.change(random.usize(..GROUPS));
            max = max.max(process.count());
        }
        assert!(max <= 40, "{max} sessions beside {flapping} that flap");
    }
}

/// Some groups move more often than others, which first spreads the groups over many small
/// sessions.
#[test]
fn many_small_sessions_are_consolidated_into_a_few_over_time() {
    let mut process = Process::start();
    for moved in (1..10).map(|tenths| tenths * GROUPS / 10) {
        (0..moved).rev().for_each(|group| process.change(group));
    }
    for _ in 0..10 {
        (0..GROUPS).rev().for_each(|group| process.change(group));
    }
    assert!(process.count() <= 4, "{}", process.count());
}
