//! Tests in which the daemon is killed or frozen while its host keeps running. They cover how a
//! restarted daemon adopts the old session, how the kernel expires the VIP without a daemon, and
//! how a frozen daemon recovers.

use std::error::Error;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Host, Key, Program, SETTLE_LIMIT, Setup};
use vip_lab::observer::{AddressEvent, Change};
use vip_lab::process::{Line, Log, Process};
use vip_lab::time::until;

use crate::DAEMON;
use crate::single_host::LIMIT;
use crate::vip::busy_kernel::nft;

type Test = fn(&mut Cluster, &str) -> Result<(), Box<dyn Error>>;

/// The longest delay between the end of an address's lifetime and its removal by the kernel.
const KERNEL_LATENESS: Duration = Duration::from_millis(1300);

/// The time within which a killed daemon must be running again to keep the VIP under the short
/// lease (0.85 s).
const RESTART: Duration = Duration::from_millis(400);

/// A timeout that ends before Consul would expire a session that is no longer renewed.
const SOONER_THAN_TTL: Duration = Duration::from_secs(12);

/// How long the daemon stays frozen. This exceeds the lock-delay (3 s) plus the time until Consul
/// expires an unrenewed session (twice the TTL of 10 s).
const FREEZE: Duration = Duration::from_secs(25);

/// The longest lifetime that [`restartable`] gives the VIP.
const RESTARTABLE_LIFETIME: Duration = Duration::from_secs(7);

/// Returns a daemon that may take about 5 s to restart after a kill, without losing the lock or the
/// VIP. An unoptimised daemon needs more than 2 s for that while other tests start their stores.
///
/// Three timers must outlast the restart: the standbys' heartbeat timeout (six intervals), the
/// liveness check, and the VIP's lifetime, which follows from the lock-delay.
pub(crate) fn restartable() -> Program {
    Program::manager(DAEMON).args([
        "--log-level=debug",
        "--peer-interval=1s",
        "--liveness-ttl=9s",
        "--ttl=20s",
        "--lock-delay=9s",
    ])
}

pub(crate) fn trials() -> Vec<Trial> {
    let beating = |interval| Program::manager(DAEMON).args(["--log-level=debug", interval]);
    // Processes start slowly on a busy machine, so triple the default heartbeat interval to make
    // the other hosts wait longer for a restart. This interval is too long for the short lease.
    let plain = || Setup::new().daemon(beating("--peer-interval=300ms"));
    // The longest heartbeat interval that still allows the short lease: one fifth of 850 ms.
    let short = Setup::new().daemon(beating("--peer-interval=170ms"));
    let patient = Setup::new().daemon(restartable());
    let quiet = Setup::new().daemon(restartable().args(["--address-lifetime=15s"]));
    let tests: [(&str, Setup, Test); 7] = [
        (
            "restarted_daemon_removes_muted_vip_before_adding_it_again",
            Setup::new().daemon(restartable()),
            restarted_while_muted,
        ),
        (
            "restarted_daemon_adds_vip_again_when_address_lifetime_is_configured",
            quiet.supervised(Duration::from_millis(200)),
            restarted_with_a_lifetime,
        ),
        (
            "killed_and_restarted_leader_keeps_leading_without_outage",
            patient.supervised(Duration::from_millis(200)),
            restarted,
        ),
        (
            "restarted_daemon_does_not_remove_vip_with_short_lease",
            short.supervised(Duration::ZERO),
            restarted_with_a_short_lease,
        ),
        (
            "standby_without_runtime_directory_is_not_mistaken_for_previous_process",
            plain(),
            forgetful,
        ),
        (
            "kernel_removes_vip_of_killed_daemon",
            plain(),
            not_restarted,
        ),
        (
            "frozen_leader_is_replaced_and_resumes_as_standby",
            plain(),
            frozen,
        ),
    ];
    let trial = |(name, setup, test): (&str, Setup, Test)| {
        Trial::test(name, move || setup.run(test).map_err(Failed::from))
    };
    tests.map(trial).into()
}

/// With `--address-lifetime`, a restarted daemon must remove the VIP before adding it again. While
/// the VIP is on this host, a ping could not reveal another holder.
fn restarted_with_a_lifetime(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let (from, start) = (cluster.host(leader)?.log().len(), Instant::now());
    cluster.kill_supervised_daemon(leader)?;
    let log = cluster.host(leader)?.log();
    for line in [
        "resumed the previous process's session",
        "address removed",
        "address added",
    ] {
        log.wait_for(line, from, LIMIT)?;
    }
    let successor = cluster.wait_for_successor(start, leader, Duration::from_secs(2));
    assert!(successor.is_err(), "the address has moved");
    Ok(())
}

/// Another host may have led while the VIP was muted, so the VIP must not simply be unmuted.
fn restarted_while_muted(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let (events, start) = (cluster.addresses().events()?.len(), Instant::now());
    cluster.kill_daemon(leader)?;
    // End the lease in the fence by hand. A lease that runs out leaves too little time to restart
    // the daemon before the kernel removes the VIP.
    let end_lease = "flush set ip vip-elector live; flush set arp vip-elector live";
    nft(cluster.host(leader)?, end_lease)?;
    cluster.start_daemon(leader)?;
    until("the VIP to be removed and added", LIMIT, || {
        let news = cluster
            .addresses()
            .events()
            .map_err(|error| error.to_string())?;
        match Vec::from_iter(news[events..].iter().map(|event| event.change))[..] {
            [Change::Gone, Change::Appeared] => Ok(()),
            ref other => Err(format!("{other:?}")),
        }
    })?;
    cluster.wait_for_answers(Instant::now(), LIMIT)?;
    let successor = cluster.wait_for_successor(start, leader, Duration::from_secs(2));
    assert!(successor.is_err(), "the address has moved");
    Ok(())
}

pub(crate) fn restarted(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    const ROUNDS: u32 = 2;
    let (events, start) = (cluster.addresses().events()?.len(), Instant::now());
    for _ in 0..ROUNDS {
        // Wait longer than the VIP would last if only the killed process had refreshed it.
        restart(cluster, leader, RESTARTABLE_LIFETIME + KERNEL_LATENESS)?;
    }
    assert_eq!(cluster.host(leader)?.daemon().restarts(), ROUNDS);
    let news = cluster.addresses().events()?.split_off(events);
    assert_eq!(news, [], "the address has moved");
    // A busy test machine can cause shorter outages by itself.
    let outage = cluster.outage(start..Instant::now());
    assert!(
        outage < Duration::from_secs(1),
        "{outage:?} without an answer"
    );
    Ok(())
}

/// The short lease may expire before a busy machine has restarted the daemon. The VIP may therefore
/// disappear, but only because the kernel expired it or a lease has ended.
fn restarted_with_a_short_lease(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let log = cluster.host(leader)?.log().clone();
    for _ in 0..2 {
        cluster.wait_for_answers(Instant::now(), LIMIT)?;
        until("the short lease", LIMIT, || match cluster.direct_lists() {
            Ok(1) => Ok(()),
            other => Err(format!("{other:?}")),
        })?;
        std::thread::sleep(Duration::from_secs(1));
        let (mark, events) = (log.len(), cluster.addresses().events()?.len());
        let took = restart(cluster, leader, Duration::from_secs(1) + KERNEL_LATENESS)?;
        let output = |text| log.wait_for(text, mark, Duration::ZERO).is_ok();
        let has_lapsed = output("the leader's lease expired")
            || output("the previous process's lease has ended");
        assert!(has_lapsed || !output("address removed"), "it was taken off");
        let news = cluster.addresses().events()?.split_off(events);
        assert!(has_lapsed || took > RESTART || news.is_empty(), "{news:?}");
    }
    Ok(cluster.wait_for_answers(Instant::now(), LIMIT)?)
}

/// Kills the leader's daemon, lets the restarted process lead for `rest`, and checks that the lock
/// is unchanged. Returns the time from the kill until the new process refreshed or added the VIP.
fn restart(
    cluster: &mut Cluster,
    leader: &str,
    rest: Duration,
) -> Result<Duration, Box<dyn Error>> {
    let (before, log) = (lock(cluster, leader)?, cluster.host(leader)?.log().clone());
    let (mark, killed) = (log.len(), Instant::now());
    cluster.kill_supervised_daemon(leader)?;
    let adopted = "resumed the previous process's session";
    log.wait_for(adopted, mark, LIMIT)?;
    let is_up = |line: &&Line| line.text.contains("address=10.77.0.200");
    let up_at = log.wait("the new process to prolong the address", LIMIT, |lines| {
        let lines = lines.iter().skip(mark);
        let mut leading = lines.skip_while(|line| !line.text.contains("*** LOCK ACQUIRED ***"));
        leading.find(is_up).map(|line| line.at)
    })?;
    std::thread::sleep(rest);
    // The new process rewrites the voter list, but the lock's session and value must not change.
    let after = lock(cluster, leader)?;
    assert_eq!((before.session, before.value), (after.session, after.value));
    Ok(up_at - killed)
}

/// Restarts a standby that has lost the record of its old session. The new process keeps that
/// session's liveness check passing, so unless it is ended, the orphaned session could be handed
/// the lock for up to twice its TTL.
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
    // Wait for one refresh of the VIP, to be sure that `ip monitor` is running and will see the
    // last one.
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
    log.wait_for("this process stalled for too long", mark, LIMIT)?;
    let now = cluster.settle(SETTLE_LIMIT)?;
    assert_eq!(now, *successor.by, "nobody preempts");
    assert_eq!(cluster.host(leader)?.daemon().id(), process);
    let standing_by = cluster.host(leader)?.log();
    standing_by.wait_for("standing by", mark, LIMIT)?;
    assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
    Ok(())
}

/// Returns the trigger key, or an error if no session holds its lock.
pub(crate) fn lock(cluster: &Cluster, leader: &str) -> Result<Key, Box<dyn Error>> {
    let key = cluster.host(leader)?.store_client().key(cluster.key())?;
    let key = key.ok_or("the trigger key is gone")?;
    if key.session.is_none() {
        return Err("nobody holds the lock".into());
    }
    Ok(key)
}

/// Waits for the first `change` of the VIP on any host, skipping the first `from` events.
fn first(cluster: &Cluster, from: usize, change: Change) -> Result<AddressEvent, Box<dyn Error>> {
    let vip = cluster.vip();
    let what = format!("{change:?}");
    Ok(cluster.addresses().history().wait(&what, LIMIT, |events| {
        let mut new = events.iter().skip(from);
        new.find(|event| event.address == vip && event.change == change)
            .cloned()
    })?)
}

/// Records every refresh of an address's lifetime on a host, as reported by `ip monitor`.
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

    /// Returns when the address in `gone` was last refreshed, and the lifetime that this refresh
    /// set.
    fn last(&self, gone: &AddressEvent) -> Result<(Instant, Duration), Box<dyn Error>> {
        let address = gone.address.to_string();
        // Wait until this monitor has reported the removal as well.
        until("the monitor to say that it is gone", LIMIT, || {
            let output = self.log.tail(20);
            let deleted = |line: &str| line.contains("Deleted") && line.contains(&address);
            if output.lines().any(deleted) {
                Ok(())
            } else {
                Err(output)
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
