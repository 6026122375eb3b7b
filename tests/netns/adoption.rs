//! Tests of a daemon that dies or is frozen while its host keeps running: what the next process
//! continues with, what the kernel does without a daemon, and what a frozen daemon finds when it
//! wakes up.

use std::error::Error;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Host, Key, Program, SETTLE_LIMIT, Setup};
use vip_lab::observer::{AddressEvent, Change};
use vip_lab::process::{Line, Log, Process};
use vip_lab::time::until;

use crate::DAEMON;
use crate::alone::LIMIT;

type Test = fn(&mut Cluster, &str) -> Result<(), Box<dyn Error>>;

/// The longest delay with which the kernel removes an address.
const KERNEL_LATENESS: Duration = Duration::from_millis(1300);

/// How soon a killed daemon must be back to keep an address that has a short lease.
const RESTART: Duration = Duration::from_millis(400);

/// Shorter than Consul keeps a session that is not renewed any more.
const SOONER_THAN_TTL: Duration = Duration::from_secs(12);

/// Longer than the lock-delay of 3 s plus the time that a session without renewals lives, which is
/// twice its TTL of 10 s.
const FREEZE: Duration = Duration::from_secs(25);

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Option<u64>, Test); 4] = [
        (
            "a_killed_daemon_that_is_restarted_leads_on_and_nobody_notices",
            Some(200),
            restarted,
        ),
        (
            "a_standby_that_has_lost_its_runtime_directory_is_not_taken_for_its_dead_process",
            None,
            forgetful,
        ),
        (
            "the_kernel_removes_the_address_of_a_killed_daemon",
            None,
            not_restarted,
        ),
        (
            "a_frozen_leader_is_replaced_and_stands_by_when_it_wakes",
            None,
            frozen,
        ),
    ];
    let trial = |(name, restart, test): (&str, Option<u64>, Test)| {
        Trial::test(name, move || run(restart, test))
    };
    tests.map(trial).into()
}

fn run(restart: Option<u64>, test: Test) -> Result<(), Failed> {
    // With this interval the other hosts wait three times as long for a restart as by default,
    // because processes start slowly on a busy machine.
    let program = Program::manager(DAEMON).args(["--log-level=debug", "--peer-interval=300ms"]);
    let setup = Setup::new().daemon(program);
    let setup = match restart {
        Some(after) => setup.supervised(Duration::from_millis(after)),
        None => setup,
    };
    setup.run(test).map_err(Failed::from)
}

/// A busy machine may start a process late or hold it up, and the address is then rightly gone for a
/// moment. Such a round shows only that the lock stays.
fn restarted(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    const IN_TIME: u32 = 3;
    const ROUNDS: u32 = 8;
    // Measure for at least as long as one round takes.
    let quiet = Instant::now();
    std::thread::sleep(Duration::from_secs(4));
    let noise = cluster.outage(quiet..Instant::now());
    let before = lock(cluster, leader)?;
    let mut in_time = 0;
    for round in 1..=ROUNDS {
        let (events, start) = (cluster.addresses().events()?.len(), Instant::now());
        // All leases of the killed process end in this time.
        let rest = Duration::from_millis(3_000 + 331 * u64::from(round));
        let was_in_time = kill_and_rest(cluster, leader, rest)?;
        let after = lock(cluster, leader)?;
        // Each process writes its own list of voters, and nothing else.
        assert_eq!(
            (&before.session, &before.value),
            (&after.session, &after.value)
        );
        assert_eq!(cluster.host(leader)?.daemon().restarts(), round);
        if was_in_time {
            let news = cluster.addresses().events()?.split_off(events);
            assert_eq!(news, [], "the address has moved");
            // Shorter outages come from the machine.
            let outage = cluster.outage(start..Instant::now());
            assert!(
                outage <= noise + Duration::from_millis(300),
                "{outage:?} without an answer; undisturbed {noise:?}"
            );
            in_time += 1;
        }
        if in_time == IN_TIME {
            return Ok(());
        }
    }
    Err(
        format!("only {in_time} of {ROUNDS} new processes were in time, and kept their lease")
            .into(),
    )
}

/// Kills the leader's daemon, and lets the next process lead for a while. Returns whether that one was
/// in time to prolong the address, and then let no lease run out.
fn kill_and_rest(
    cluster: &mut Cluster,
    leader: &str,
    rest: Duration,
) -> Result<bool, Box<dyn Error>> {
    let log = cluster.host(leader)?.log().clone();
    let (mark, killed) = (log.len(), Instant::now());
    cluster.kill_supervised_daemon(leader)?;
    let adopted = "went on with the session of the process before";
    log.wait_for(adopted, mark, LIMIT)?;
    let is_up = |line: &&Line| line.text.contains("address=10.77.0.200");
    let up_at = log.wait("the new process to prolong the address", LIMIT, |lines| {
        let lines = lines.iter().skip(mark);
        let mut leading = lines.skip_while(|line| !line.text.contains("*** LOCK ACQUIRED ***"));
        leading.find(is_up).map(|line| line.at)
    })?;
    std::thread::sleep(rest);
    let has_lapsed = log
        .wait_for("the lease ran out", mark, Duration::ZERO)
        .is_ok();
    Ok(up_at - killed <= RESTART && !has_lapsed)
}

/// The new process passes the liveness check of the old session, which could so get the lock for twice its TTL.
fn forgetful(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let standby = cluster.others(leader).next().ok_or("no standby")?;
    let (name, agent) = (standby.name().to_owned(), standby.agent());
    let runtime = standby.directory().join("run");
    let entry = format!("{}/candidates/{name}", cluster.key());
    let session = || agent.key(&entry).ok().flatten().and_then(|key| key.session);
    let old = session().ok_or("no candidate entry")?;
    cluster.kill_daemon(&name)?;
    for file in std::fs::read_dir(runtime)? {
        std::fs::remove_file(file?.path())?;
    }
    cluster.start_daemon(&name)?;
    until("a new session to hold the entry", SOONER_THAN_TTL, || {
        let new = session().filter(|session| *session != old);
        new.ok_or_else(|| format!("it is held by {:?}", session()))
    })?;
    assert_eq!(cluster.settle(SETTLE_LIMIT)?, leader);
    Ok(())
}

fn not_restarted(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let refreshes = Refreshes::of(cluster.host(leader)?)?;
    // Wait for one refresh, which shows that the monitor works and will also see the last one.
    refreshes.wait()?;
    let events = cluster.addresses().events()?.len();
    cluster.kill_daemon(leader)?;
    let gone = first(cluster, events, Change::Gone)?;
    assert_eq!(*gone.host, *leader);
    let (refreshed, lifetime) = refreshes.last(&gone)?;
    let took = gone.at - refreshed;
    assert!(
        took <= lifetime + KERNEL_LATENESS,
        "gone {took:?} after a refresh for {lifetime:?}"
    );
    assert!(
        lifetime < Duration::from_secs(3),
        "the kernel was lent the address for {lifetime:?}, and the lock-delay is 3 s"
    );
    Ok(())
}

fn frozen(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let start = Instant::now();
    let process = cluster.host(leader)?.daemon().id();
    let mark = cluster.host(leader)?.log().len();
    cluster.freeze_daemon(leader)?;
    let successor = cluster.wait_for_successor(start, leader, Duration::from_secs(45))?;
    std::thread::sleep(FREEZE.saturating_sub(start.elapsed()));
    cluster.thaw_daemon(leader)?;
    let log = cluster.host(leader)?.log();
    log.wait_for("*** LOCK LOST ***", mark, LIMIT)?;
    log.wait_for("this process did not run in time", mark, LIMIT)?;
    let now = cluster.settle(SETTLE_LIMIT)?;
    assert_eq!(now, *successor.by, "nobody preempts");
    assert_eq!(cluster.host(leader)?.daemon().id(), process);
    let standing_by = cluster.host(leader)?.log();
    standing_by.wait_for("standing by", mark, LIMIT)?;
    assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
    Ok(())
}

/// Returns the trigger key, and fails if nobody holds it.
fn lock(cluster: &Cluster, leader: &str) -> Result<Key, Box<dyn Error>> {
    let key = cluster.host(leader)?.agent().key(cluster.key())?;
    let key = key.ok_or("the trigger key is gone")?;
    if key.session.is_none() {
        return Err("nobody holds the lock".into());
    }
    Ok(key)
}

/// Waits for the first change of this kind to the virtual IP after the event number `from`.
fn first(cluster: &Cluster, from: usize, change: Change) -> Result<AddressEvent, Box<dyn Error>> {
    let vip = cluster.vip();
    let what = format!("{change:?}");
    Ok(cluster.addresses().history().wait(&what, LIMIT, |events| {
        let mut new = events.iter().skip(from);
        new.find(|event| event.address == vip && event.change == change)
            .cloned()
    })?)
}

/// Records every refresh of an address on a host, as `ip monitor` reports it.
struct Refreshes {
    log: Log,
    _monitor: Process,
}

impl Refreshes {
    fn of(host: &Host) -> Result<Self, Box<dyn Error>> {
        let log = Log::default();
        let mut command = host.namespace().command("ip");
        command.args(["-o", "monitor", "address"]);
        let monitor = Process::start(command, &log, &host.directory().join("monitor.log"))?;
        Ok(Self {
            log,
            _monitor: monitor,
        })
    }

    fn wait(&self) -> Result<(), Box<dyn Error>> {
        self.log.wait_for("10.77.0.200", 0, LIMIT)?;
        Ok(())
    }

    /// Returns when the removed address was last refreshed, and for how long.
    fn last(&self, gone: &AddressEvent) -> Result<(Instant, Duration), Box<dyn Error>> {
        let address = gone.address.to_string();
        // Wait until this monitor has reported the removal as well.
        until("the monitor to say that it is gone", LIMIT, || {
            let said = self.log.tail(20);
            let deleted = |line: &str| line.contains("Deleted") && line.contains(&address);
            if said.lines().any(deleted) {
                Ok(())
            } else {
                Err(said)
            }
        })?;
        let found = self.log.read(|lines| {
            let refresh = lines
                .iter()
                .rfind(|line| line.text.contains(&address) && !line.text.contains("Deleted"))?;
            let after = refresh.text.split("valid_lft ").nth(1)?;
            let seconds = after.split("sec").next()?.parse().ok()?;
            Some((refresh.at, Duration::from_secs(seconds)))
        });
        found.ok_or_else(|| format!("no refresh was seen:\n{}", self.log.tail(20)).into())
    }
}
