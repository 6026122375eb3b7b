//! Tests in which the leader loses the lock without releasing it. No host may add the VIP until the
//! lock-delay has passed, whatever else happens in the meantime.

use std::error::Error;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use nix::sys::signal::Signal;
use vip_lab::cluster::{Cluster, Program, SETTLE_LIMIT, Setup};
use vip_lab::observer::Change;

use crate::{DAEMON, LOCK_FLAG};

type Test = fn(&mut Cluster, &str) -> Result<(), Box<dyn Error>>;

/// A lock-delay in seconds that is long enough for Consul to elect another raft leader in the
/// middle of it.
const LONG: u64 = 6;
/// The default lock-delay with `--manage-vip`, in seconds.
const USUAL: u64 = 3;

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, u64, Test); 4] = [
        ("lock_delay_survives_raft_leader_crash", LONG, |c, _| {
            raft_leader(c, Signal::SIGKILL)
        }),
        ("lock_delay_survives_frozen_raft_leader", LONG, |c, _| {
            raft_leader(c, Signal::SIGSTOP)
        }),
        (
            "lock_delay_applies_after_key_of_live_leader_is_deleted",
            USUAL,
            deleted,
        ),
        (
            "lock_delay_applies_to_key_with_value_but_no_session",
            USUAL,
            abandoned,
        ),
    ];
    tests
        .map(|(name, delay, test)| Trial::test(name, move || run(delay, test)))
        .into()
}

fn run(delay: u64, test: Test) -> Result<(), Failed> {
    let program = Program::manager(DAEMON).args([format!("--lock-delay={delay}s")]);
    Setup::new().daemon(program).run(test).map_err(Failed::from)
}

/// Destroys the leader's session, and then sends `signal` to Consul's raft leader while that server
/// is timing the lock-delay.
fn raft_leader(cluster: &mut Cluster, signal: Signal) -> Result<(), Box<dyn Error>> {
    let raft = cluster.raft_leader()?;
    let watch = Watch::start(cluster)?;
    cluster.destroy_session()?;
    std::thread::sleep(Duration::from_secs(LONG / 3));
    cluster.host(&raft)?.store().signal(signal)?;
    watch.expect_no_holder_before(cluster, Duration::from_secs(LONG))?;
    if signal == Signal::SIGSTOP {
        cluster.host(&raft)?.store().signal(Signal::SIGCONT)?;
    } else {
        cluster.kill_store(&raft)?;
        cluster.start_store(&raft)?;
    }
    watch.settle(cluster)
}

fn deleted(cluster: &mut Cluster, _: &str) -> Result<(), Box<dyn Error>> {
    let watch = Watch::start(cluster)?;
    cluster.delete_key()?;
    watch.expect_no_holder_before(cluster, Duration::from_secs(USUAL))?;
    watch.settle(cluster)
}

/// Leaves the trigger key as another tool might: with the lock flag and a value, but without a
/// session.
fn abandoned(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let watch = Watch::start(cluster)?;
    cluster.delete_key()?;
    let path = format!("/v1/kv/{}?flags={LOCK_FLAG}", cluster.key());
    cluster.host(leader)?.agent().put(&path, "stranger")?;
    watch.expect_no_holder_before(cluster, Duration::from_secs(USUAL))?;
    watch.settle(cluster)
}

/// Observes the hosts' address events, starting while the lock is still held.
struct Watch {
    start: Instant,
    seen: usize,
}

impl Watch {
    fn start(cluster: &Cluster) -> Result<Self, Box<dyn Error>> {
        Ok(Self {
            seen: cluster.addresses().events()?.len(),
            start: Instant::now(),
        })
    }

    /// Waits until any host adds the VIP, and fails if that happens less than `delay` after the
    /// watch started.
    fn expect_no_holder_before(
        &self,
        cluster: &Cluster,
        delay: Duration,
    ) -> Result<(), Box<dyn Error>> {
        let vip = cluster.vip();
        let next = cluster.addresses().history().wait(
            "a host to have the address again",
            SETTLE_LIMIT,
            |events| {
                let mut new = events.iter().skip(self.seen);
                new.find(|event| event.address == vip && event.change == Change::Appeared)
                    .cloned()
            },
        )?;
        let after = next.at - self.start;
        if after < delay {
            return Err(format!("{} has it after {after:?}, not {delay:?}", next.host).into());
        }
        Ok(())
    }

    fn settle(&self, cluster: &Cluster) -> Result<(), Box<dyn Error>> {
        cluster.settle(SETTLE_LIMIT)?;
        assert_eq!(cluster.breach(self.start..Instant::now())?, Duration::ZERO);
        Ok(())
    }
}
