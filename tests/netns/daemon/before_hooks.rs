//! Tests of `before-leader` and `before-standby`, on both stores.
//!
//! The hooks record their runs in their host's directory. Files in that directory make them hang or
//! fail.

use std::error::Error;
use std::fs;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, LOCAL_URL, Program, SETTLE_LIMIT, Setup, SharedFile, Store};
use vip_lab::time::until;
use vip_lab::verdict_check::{self, Expected};

use crate::single_host::LIMIT;
use crate::{DAEMON, site_daemon};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;
type Test = fn(Store) -> Result<(), String>;

const LEADER: &str = "before-leader";
const STANDBY: &str = "before-standby";

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 8] = [
        ("switchover_waits_for_slow_hooks_in_order", slow_hooks),
        (
            "failed_before_standby_cancels_switchover_and_drain",
            failed_before_standby,
        ),
        (
            "failed_before_leader_fails_switchover_and_adds_no_vip",
            failed_before_leader,
        ),
        (
            "stop_and_failed_check_ignore_result_of_before_standby",
            urgent_moves,
        ),
        ("upgrade_and_restored_vip_run_no_hook", unchanged_role),
        ("hook_is_killed_with_lease_or_daemon", killed),
        (
            "lone_leader_reruns_before_leader_after_stall_or_failure",
            alone,
        ),
        (
            "reload_adds_and_removes_hooks_of_entry_without_moving_vip",
            reloaded,
        ),
    ];
    let on_both_stores = |(name, test): (&str, Test)| {
        [Store::Consul, Store::Etcd].map(|store| {
            let name = format!("before_hooks::on_{}_{name}", store.name());
            Trial::test(name, move || test(store).map_err(Failed::from))
        })
    };
    tests.into_iter().flat_map(on_both_stores).collect()
}

/// Returns the command of a hook. It hangs while the file `hold-HOOK` exists, and then fails if
/// `fail-HOOK` exists.
fn command(hook: &str) -> String {
    format!(
        "cd {{directory}}; env >{hook}.env; echo {hook} >>started; \
         while [ -e hold-{hook} ]; do sleep 0.05; done; echo {hook} >>ended; \
         echo private output; [ ! -e fail-{hook} ] || exit 3"
    )
}

/// Returns a daemon that has both hooks, and `on-leader`.
fn daemon(hook_timeout: &str) -> Program {
    let hooks = [LEADER, STANDBY, "on-leader"].map(|hook| format!("--{hook}={}", command(hook)));
    site_daemon().args(hooks).args([
        format!("--hook-timeout={hook_timeout}"),
        format!("--health-url={LOCAL_URL}"),
    ])
}

fn setup(store: Store, hook_timeout: &str) -> Setup {
    Setup::new().store(store).daemon(daemon(hook_timeout))
}

/// The files through which a test watches and steers one host's hooks.
struct Files(PathBuf);

impl Files {
    /// Returns the files of `host`, and forgets the hooks that have run there so far.
    fn of(cluster: &Cluster, host: &str) -> Outcome<Self> {
        let files = Self(cluster.host(host)?.directory().to_owned());
        files.set("started")?;
        files.set("ended")?;
        Ok(files)
    }

    fn set(&self, name: &str) -> Outcome {
        Ok(fs::write(self.0.join(name), "")?)
    }

    fn clear(&self, name: &str) -> Outcome {
        Ok(fs::remove_file(self.0.join(name))?)
    }

    /// Returns the runs of `before-leader` and `before-standby` in the file `started` or `ended`.
    fn runs(&self, file: &str) -> Vec<String> {
        let text = fs::read_to_string(self.0.join(file)).unwrap_or_default();
        let runs = text.lines().filter(|hook| hook.starts_with("before-"));
        runs.map(str::to_owned).collect()
    }

    fn until_started(&self, expected: &[&str]) -> Outcome {
        Ok(until(&format!("the hooks {expected:?}"), LIMIT, || {
            let runs = self.runs("started");
            (runs == expected).then_some(()).ok_or(format!("{runs:?}"))
        })?)
    }

    /// Returns the value that the last run of `hook` got in `VIP_ELECTOR_{name}`.
    fn variable(&self, hook: &str, name: &str) -> Outcome<String> {
        let (file, prefix) = (
            self.0.join(format!("{hook}.env")),
            format!("VIP_ELECTOR_{name}="),
        );
        Ok(until(&format!("{hook} to record {name}"), LIMIT, || {
            let text = fs::read_to_string(&file).unwrap_or_default();
            let value = text.lines().find_map(|line| line.strip_prefix(&prefix));
            value.map(str::to_owned).ok_or(text.clone())
        })?)
    }
}

fn standby(cluster: &Cluster, leader: &str) -> Outcome<String> {
    let standby = cluster.others(leader).next().ok_or("there is no standby")?;
    Ok(standby.name().to_owned())
}

/// Returns the hosts that have the VIP, separated by spaces.
fn holders(cluster: &Cluster) -> String {
    cluster.addresses().holders(cluster.vip()).join(" ")
}

fn until_held_by(cluster: &Cluster, host: &str) -> Outcome {
    Ok(until(&format!("the VIP to be on {host}"), LIMIT, || {
        let holders = holders(cluster);
        (holders == host).then_some(()).ok_or(holders)
    })?)
}

/// Waits until all hosts report `ready`, and returns the failover time that they promise.
fn until_ready(cluster: &Cluster) -> Outcome<Duration> {
    let readings = verdict_check::wait_for(cluster, Expected::Ready);
    Expected::Ready.check(&readings)?;
    Ok(verdict_check::predicted_time(&readings).ok_or("no time is promised")?)
}

fn until_status_shows(cluster: &Cluster, host: &str, text: &str) -> Outcome<String> {
    let host = cluster.host(host)?;
    Ok(until(&format!("status to show {text:?}"), LIMIT, || {
        let (_, printed) = host
            .output(&["status"])
            .map_err(|error| error.to_string())?;
        match printed.contains(text) {
            true => Ok(printed),
            false => Err(printed),
        }
    })?)
}

/// Runs a command that must exit with 1 and print `reason`, but nothing of a hook's output.
fn assert_fails(cluster: &Cluster, host: &str, words: &[&str], reason: &str) -> Outcome {
    let (status, printed) = cluster.host(host)?.output(words)?;
    assert_eq!(status.code(), Some(1), "{printed}");
    assert!(
        printed.contains(reason) && !printed.contains("private output"),
        "{printed}"
    );
    Ok(())
}

fn slow_hooks(store: Store) -> Result<(), String> {
    setup(store, "40s").run(|cluster, old| {
        assert!(until_ready(cluster)? > Duration::from_secs(80));
        let new = &standby(cluster, old)?;
        let (on_old, on_new) = (Files::of(cluster, old)?, Files::of(cluster, new)?);
        on_old.set("hold-before-standby")?;
        on_new.set("hold-before-leader")?;
        cluster.run_command(old, &["switchover", new])?;

        on_old.until_started(&[STANDBY])?;
        assert_eq!(holders(cluster), "");
        until_status_shows(cluster, new, "the hook before-standby is running")?;
        // Outlast the command's usual timeout, and the silence after which a VIP is unreachable.
        sleep(Duration::from_secs(17));
        assert!(on_new.runs("started").is_empty());
        on_old.clear("hold-before-standby")?;

        on_new.until_started(&[LEADER])?;
        sleep(Duration::from_secs(17));
        let status = until_status_shows(cluster, old, "the hook before-leader is running")?;
        assert!(!status.contains("switch port"), "{status}");
        assert_eq!(holders(cluster), "");
        on_new.clear("hold-before-leader")?;
        assert_eq!(cluster.finish_commands()?, [""; 0]);
        until_held_by(cluster, new)?;

        assert_eq!(on_old.runs("started"), [STANDBY]);
        assert_eq!(on_new.runs("started"), [LEADER]);
        let reason = format!("a switchover to {new} was requested");
        assert_eq!(on_old.variable(STANDBY, "REASON")?, reason);
        assert_eq!(on_old.variable(STANDBY, "ROLE")?, "standby");
        assert_eq!(
            on_old.variable(STANDBY, "TERM")?,
            on_old.variable(LEADER, "TERM")?
        );
        for name in ["ROLE", "TERM", "LEADER", "ADDRESS", "GROUP"] {
            assert_eq!(
                on_new.variable(LEADER, name)?,
                on_new.variable("on-leader", name)?
            );
        }
        // A standby that takes the VIP for unreachable would refuse to move it back by itself.
        for host in cluster.hosts() {
            let log = host.log().tail(1000);
            assert!(!log.contains("does not respond to this host"), "{log}");
        }
        until_ready(cluster).map(drop)
    })
}

fn failed_before_standby(store: Store) -> Result<(), String> {
    setup(store, "10s").run(|cluster, leader| {
        until_ready(cluster)?;
        let other = &standby(cluster, leader)?;
        let (files, on_other) = (Files::of(cluster, leader)?, Files::of(cluster, other)?);
        files.set("fail-before-standby")?;
        let reason = format!(
            "{leader} is still the leader, because its before-standby exited with status 3"
        );
        assert_fails(cluster, other, &["switchover", other], &reason)?;
        files.until_started(&[STANDBY, LEADER])?;
        until_held_by(cluster, leader)?;
        until_status_shows(cluster, other, "before-standby failed at its last run")?;

        until_ready(cluster)?;
        let reason = format!("{reason}; see the log on {leader}; the drain was cancelled");
        assert_fails(cluster, leader, &["drain"], &reason)?;
        // A drain that stayed in place would be retried within this time.
        sleep(Duration::from_secs(22));
        assert_eq!(files.runs("started"), [STANDBY, LEADER, STANDBY, LEADER]);
        assert!(on_other.runs("started").is_empty());
        assert_eq!(holders(cluster), leader);

        files.clear("fail-before-standby")?;
        let (status, printed) = cluster.host(leader)?.output(&["drain"])?;
        assert!(status.success(), "{printed}");
        let holders = holders(cluster);
        assert!(!holders.is_empty() && holders != leader, "{holders}");
        Ok(())
    })
}

fn failed_before_leader(store: Store) -> Result<(), String> {
    setup(store, "10s").run(|cluster, old| {
        until_ready(cluster)?;
        let broken = &standby(cluster, old)?;
        let files = Files::of(cluster, broken)?;
        files.set("fail-before-leader")?;
        let start = Instant::now();
        let reason =
            format!("{broken} did not add the VIP, because its before-leader exited with status 3");
        assert_fails(cluster, old, &["switchover", broken], &reason)?;
        assert_ne!(cluster.settle(SETTLE_LIMIT)?, *broken);
        assert_eq!(files.runs("started"), [LEADER, STANDBY]);
        let events = cluster.addresses().events()?;
        assert!(
            !events
                .iter()
                .any(|event| event.at > start && *event.host == **broken)
        );
        until_status_shows(
            cluster,
            old,
            "before-leader failed when this host was last the leader",
        )?;

        files.clear("fail-before-leader")?;
        let (status, printed) = cluster.host(old)?.output(&["switchover", broken])?;
        assert!(status.success(), "{printed}");
        assert_eq!(holders(cluster), *broken);
        until_ready(cluster).map(drop)
    })
}

fn urgent_moves(store: Store) -> Result<(), String> {
    // The hook outlasts the 5 s for which a stopping daemon otherwise waits.
    setup(store, "7s").run(|cluster, first| {
        let files = Files::of(cluster, first)?;
        files.set("hold-before-standby")?;
        let start = Instant::now();
        assert!(cluster.stop_daemon(first)?.success());
        let answer = cluster.wait_for_successor(start, first, LIMIT)?;
        assert!(answer.at > start + Duration::from_secs(7));
        assert_eq!(files.runs("started"), [STANDBY]);
        assert_eq!(files.variable(STANDBY, "REASON")?, "stopping");

        let (second, start) = (&holders(cluster), Instant::now());
        let files = Files::of(cluster, second)?;
        files.set("fail-before-standby")?;
        cluster.fail_local_health(second)?;
        cluster.wait_for_successor(start, second, LIMIT)?;
        assert_eq!(files.runs("ended"), [STANDBY]);
        Ok(())
    })
}

fn unchanged_role(store: Store) -> Result<(), String> {
    setup(store, "10s").run(|cluster, leader| {
        until_ready(cluster)?;
        let (files, start) = (Files::of(cluster, leader)?, Instant::now());
        cluster.upgrade_daemon(leader)?;
        until_ready(cluster)?;
        assert!(!cluster.has_lost_an_address(start..Instant::now())?);

        let vip = format!("{}/32", cluster.vip());
        let host = cluster.host(leader)?.namespace();
        host.ip(&["address", "flush", "dev", "eth0", "to", &vip])?;
        cluster.wait_for_answers(Instant::now() + Duration::from_millis(100), LIMIT)?;
        assert_eq!(cluster.removals(start..Instant::now())?, 1);
        assert_eq!(holders(cluster), leader);
        assert!(files.runs("started").is_empty());
        Ok(())
    })
}

fn killed(store: Store) -> Result<(), String> {
    setup(store, "60s").run(|cluster, _| {
        for is_partitioned in [true, false] {
            let old = &cluster.settle(SETTLE_LIMIT)?;
            let new = &standby(cluster, old)?;
            let files = Files::of(cluster, new)?;
            files.set("hold-before-leader")?;
            cluster.switch_over(new)?;
            files.until_started(&[LEADER])?;
            let start = Instant::now();
            match is_partitioned {
                true => cluster.partition(new)?,
                false => cluster.kill_daemon(new)?,
            }
            cluster.wait_for_successor(start, new, SETTLE_LIMIT)?;
            // A hook that still ran would now end.
            files.clear("hold-before-leader")?;
            sleep(Duration::from_millis(500));
            assert!(!files.runs("ended").contains(&LEADER.to_owned()));
            if is_partitioned {
                cluster.reconnect(new)?;
            }
        }
        Ok(())
    })
}

fn alone(store: Store) -> Result<(), String> {
    let daemon = daemon("60s").args(["--liveness-ttl=0s"]);
    Setup::new()
        .store(store)
        .hosts(1)
        .daemon(daemon)
        .run(|cluster, host| {
            let files = Files::of(cluster, host)?;
            for fails in [false, true] {
                files.set("started")?;
                if fails {
                    files.set("fail-before-leader")?;
                }
                // Let the lease expire, but not the session.
                cluster.freeze_daemon(host)?;
                sleep(Duration::from_secs(4));
                cluster.thaw_daemon(host)?;
                if fails {
                    files.until_started(&[LEADER, STANDBY, LEADER, STANDBY])?;
                    assert_eq!(holders(cluster), "");
                    files.clear("fail-before-leader")?;
                } else {
                    files.until_started(&[LEADER])?;
                }
                until_held_by(cluster, host)?;
                files.variable(LEADER, "TERM")?.parse::<u64>()?;
            }
            Ok(())
        })
}

fn reloaded(store: Store) -> Result<(), String> {
    let plain = SharedFile::new(2);
    let hooked = [LEADER, STANDBY].into_iter();
    let hooked = hooked.fold(plain.clone(), |file, hook| file.set(2, hook, command(hook)));
    let daemon = Program::new(DAEMON).args(["--config={config}", "--manage-vip"]);
    let setup = Setup::new().store(store).entries(2, plain.clone());
    let setup = setup.hosts(2).servers(1).daemon(daemon.with_site_times());
    setup.run(|cluster, _| {
        cluster.select_group(1);
        for (file, expected) in [(&hooked, [&[STANDBY][..], &[LEADER]]), (&plain, [&[], &[]])] {
            until("both hosts to be candidates", LIMIT, || cluster.ready())?;
            let old = &holders(cluster);
            let (new, start) = (&standby(cluster, old)?, Instant::now());
            let files = [Files::of(cluster, old)?, Files::of(cluster, new)?];
            for host in cluster.hosts() {
                cluster.write_shared_file(host.name(), file)?;
                let (status, printed) = host.output(&["reload"])?;
                assert!(status.success(), "{printed}");
            }
            sleep(Duration::from_secs(3));
            assert!(!cluster.has_lost_an_address(start..Instant::now())?);
            // Move both groups. Only the entry has hooks.
            let (status, printed) = cluster.host(old)?.output(&["switchover", new])?;
            assert!(status.success(), "{printed}");
            until_held_by(cluster, new)?;
            assert_eq!(files.map(|files| files.runs("started")), expected);
        }
        Ok(())
    })
}
