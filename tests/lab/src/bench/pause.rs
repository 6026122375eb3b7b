//! Driver: finds, by bisection, the longest pause of the leader's host that causes no failover.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use vip_lab::cluster::{Cluster, SETTLE_LIMIT};

use super::fault::RaftLeader;
use super::run::make_way;
use super::stack::{Programs, Purpose, Stack};
use crate::screen::Screen;

/// The upper bound of the search: a pause that causes a failover with every benchmarked program.
const TOO_LONG: Duration = Duration::from_millis(3_840);

/// The resolution of the search.
const STEP: Duration = Duration::from_millis(30);

/// The number of pauses that must all cause no failover. The outcome depends on where between two
/// heartbeats or advertisements a pause begins.
const TRIES: u32 = 3;

/// The wait after each pause, during which another host may still take the VIP, or the leader
/// recovers.
const REST: Duration = Duration::from_millis(2_300);

pub(super) fn measure(
    stack: Stack,
    programs: &Programs,
    screen: Screen,
) -> anyhow::Result<Duration> {
    let setup = stack.setup(programs, Purpose::Faults);
    let setup = setup.map_err(anyhow::Error::msg)?;
    let mut cluster = setup.start().context("the cluster did not start")?;
    let start = Instant::now();
    let (mut longest, mut too_long) = (Duration::ZERO, TOO_LONG);
    while too_long - longest > STEP {
        let pause = (longest + too_long) / 2;
        let stays = rides_out(&mut cluster, pause).with_context(|| cluster.logs())?;
        let (bound, outcome) = match stays {
            true => (&mut longest, "nothing"),
            false => (&mut too_long, "the VIP"),
        };
        *bound = pause;
        screen.note(&format!("a pause of {pause:?} moves {outcome}"));
    }
    let overlap = cluster.breach(start..Instant::now())?;
    ensure!(
        overlap.is_zero() || !stack.promises(),
        "two hosts answered for {overlap:?}"
    );
    Ok(longest)
}

fn rides_out(cluster: &mut Cluster, pause: Duration) -> anyhow::Result<bool> {
    let leader = cluster.settle(SETTLE_LIMIT)?;
    let leader = make_way(cluster, RaftLeader::Elsewhere, &leader)?;
    std::thread::sleep(REST);
    for _ in 0..TRIES {
        let start = Instant::now();
        cluster.stun(&leader, pause)?;
        if cluster.wait_for_successor(start, &leader, REST).is_ok() {
            return Ok(false);
        }
    }
    Ok(true)
}
