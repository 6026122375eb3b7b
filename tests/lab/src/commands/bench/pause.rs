//! Driver: finds, by bisection, the longest pause of the leader's host that causes no failover.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use vip_lab::cluster::{Cluster, SETTLE_LIMIT};

use super::fault::RaftLeader;
use super::run::make_way;
use super::stack::{Programs, Purpose, Stack};
use crate::support::screen::Screen;

/// The upper bound of the search: a pause that causes a failover with every benchmarked program.
const TOO_LONG: Duration = Duration::from_millis(3_840);

/// The lower bound of the search. Unplugging a host and plugging it in again takes about this long.
const TOO_SHORT: Duration = Duration::from_millis(10);

/// The number of bisections. Each takes the geometric mean of the bounds, so the resolution is 5 %
/// of the result, with short timers as with long ones.
const STEPS: u32 = 7;

/// The number of pauses that must all cause no failover. The outcome depends on where between two
/// heartbeats or advertisements a pause begins.
const TRIES: u32 = 3;

/// The time that a new leader gets to find its voters, before it is paused.
const WARM_UP: Duration = Duration::from_millis(2_300);

/// The wait after a pause is as long as the pause, plus this. Meanwhile, another host may still
/// take the VIP, or the leader recovers.
const REST: Duration = Duration::from_millis(500);

/// Returns the longest pause that caused no failover, or zero if every pause caused one.
pub(super) fn measure(
    stack: Stack,
    programs: &Programs,
    screen: Screen,
) -> anyhow::Result<Duration> {
    let setup = stack.setup(programs, Purpose::Faults);
    let setup = setup.map_err(anyhow::Error::msg)?;
    let mut cluster = setup.start().context("the cluster did not start")?;
    let start = Instant::now();
    cluster.skip_first_wait(SETTLE_LIMIT)?;
    let (mut longest, mut too_long, mut stays) = (Duration::ZERO, TOO_LONG, false);
    for _ in 0..STEPS {
        let pause = (longest.max(TOO_SHORT).as_secs_f64() * too_long.as_secs_f64()).sqrt();
        let pause = Duration::from_secs_f64(pause);
        let warm_up = if stays { Duration::ZERO } else { WARM_UP };
        stays = rides_out(&mut cluster, warm_up, pause).with_context(|| cluster.logs())?;
        let (bound, outcome) = match stays {
            true => (&mut longest, "nothing"),
            false => (&mut too_long, "the VIP"),
        };
        *bound = pause;
        let pause = pause.as_millis();
        screen.note(&format!("a pause of {pause} ms moves {outcome}"));
    }
    let overlap = cluster.breach(start..Instant::now())?;
    ensure!(
        overlap.is_zero() || !stack.promises(),
        "two hosts answered for {overlap:?}"
    );
    Ok(longest)
}

fn rides_out(cluster: &mut Cluster, warm_up: Duration, pause: Duration) -> anyhow::Result<bool> {
    let leader = cluster.settle(SETTLE_LIMIT)?;
    let leader = make_way(cluster, RaftLeader::Elsewhere, &leader)?;
    std::thread::sleep(warm_up);
    for _ in 0..TRIES {
        let start = Instant::now();
        cluster.stun(&leader, pause)?;
        let answered = cluster.wait_for_successor(start, &leader, pause + REST);
        // A backup of keepalived may have the VIP too briefly for the client to notice.
        let events = cluster.addresses().events()?;
        let mut recent = events.iter().filter(|event| event.at >= start);
        if answered.is_ok()
            || recent.any(|event| event.address == cluster.vip() && *event.host != *leader)
        {
            return Ok(false);
        }
    }
    Ok(true)
}
