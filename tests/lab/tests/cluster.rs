//! Applier: tests the cluster and its faults, without the real daemon: each fault has its effect,
//! and can be repaired.

use std::error::Error;
use std::net::IpAddr;
use std::ops::Range;
use std::process::{ExitCode, Stdio};
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use nix::unistd::{AccessFlags, access};
use vip_lab::clock::Clock;
use vip_lab::cluster::Error::Impossible;
use vip_lab::cluster::{Cluster, Group, Network, Program, SETTLE_LIMIT, Setup, Store};
use vip_lab::observer::RollCall;
use vip_lab::parts::Part;
use vip_lab::time::until;
use vip_lab::{chain, runner};

const LIMIT: Duration = Duration::from_secs(30);

type Test = fn(&mut Cluster) -> Result<(), Box<dyn Error>>;

fn main() -> ExitCode {
    let tests: [(&str, Test); 5] = [
        ("failed_check_is_critical_until_healed", check_failure),
        ("consul_reports_crashed_host_as_failed_until_reboot", crash),
        (
            "consul_reports_partitioned_host_as_failed_until_reconnected",
            partition,
        ),
        (
            "consul_reports_killed_agent_as_failed_until_restarted",
            kill_store,
        ),
        (
            "hosts_have_their_own_name_and_runtime_directory",
            own_things,
        ),
    ];
    let alone: [(&str, Test); 3] = [
        (
            "supervisor_restarts_crashed_but_not_stopped_daemon",
            supervisor,
        ),
        ("full_runtime_directory_rejects_writes", full_disk),
        (
            "clock_step_applies_only_with_preloaded_library",
            stepped_clock,
        ),
    ];
    let mut trials: Vec<Trial> = tests
        .map(|(name, test)| Trial::test(name, move || run(test)))
        .into();
    trials.extend(alone.map(|(name, test)| Trial::test(name, move || run_alone(test))));
    let forbidden = access("/sys/fs/cgroup", AccessFlags::W_OK).is_err();
    let tasks = Trial::test("task_limit_prevents_daemon_from_forking", || {
        tasks().map_err(|error| chain(error.as_ref()).into())
    });
    trials.push(tasks.with_ignored_flag(forbidden));
    trials.push(Trial::test(
        "split_brain_is_attributed_to_affected_vip",
        || many_groups().map_err(|error| chain(error.as_ref()).into()),
    ));
    trials.push(Trial::test(
        "outage_counts_as_unavailability_only_while_consul_is_up",
        || available().map_err(|error| chain(error.as_ref()).into()),
    ));
    trials.push(Trial::test(
        "host_cut_off_from_clients_keeps_carrier_and_consul",
        || two_networks().map_err(|error| chain(error.as_ref()).into()),
    ));
    trials.push(Trial::test(
        "etcd_cluster_supports_reads_writes_and_member_crash",
        || on_etcd().map_err(|error| chain(error.as_ref()).into()),
    ));
    trials.push(Trial::test(
        "test_harness_fails_a_test_that_causes_unexpected_split_brain",
        unannounced_overlap,
    ));
    trials.push(Trial::test(
        "failed_test_is_not_retried_merely_because_daemon_logged_a_pause",
        logged_pause,
    ));
    runner::main(&[Part::Consul, Part::Etcd], trials)
}

fn unannounced_overlap() -> Result<(), Failed> {
    let run = |announced: &[&str], holders: &[&str]| {
        Setup::new().servers(1).run_unsettled(|cluster| {
            for host in announced {
                cluster.provoke_overlap(host);
            }
            let (start, vip) = (Instant::now(), cluster.vip().to_string());
            for verb in ["add", "delete"] {
                for host in holders {
                    let host = cluster.host(host)?.namespace();
                    host.ip(&["address", verb, &format!("{vip}/32"), "dev", "eth0"])?;
                }
                until("two hosts to answer", LIMIT, || {
                    match cluster.answering_overlap(start..Instant::now()) {
                        Duration::ZERO => Err("one answers".to_owned()),
                        _ => Ok(()),
                    }
                })?;
            }
            Ok(())
        })
    };
    let is_told = |result: Result<(), String>| {
        result.is_err_and(|said| said.starts_with("two hosts answered for 10.77.0.200"))
    };
    assert!(is_told(run(&[], &["web1", "web2"])));
    assert!(is_told(run(&["web3"], &["web1", "web2", "web3"])));
    Ok(run(&["web2"], &["web1", "web2"])?)
}

/// Checks that a pause in the daemon's log does not cause a retry. A real machine stall still may,
/// but is then shorter than the pause that this fake daemon logs.
fn logged_pause() -> Result<(), Failed> {
    let script = "echo the lease ran out late_ms=987654; exec sleep 1000";
    let setup = Setup::new().hosts(1);
    let setup = setup.daemon(Program::new("sh").args(["-c", script]));
    let result = setup.run_unsettled(|cluster| {
        cluster.host("web1")?.log().wait_for("late_ms", 0, LIMIT)?;
        Err("it moved".into())
    });
    let said = result.err().ok_or("it passed")?;
    assert!(said.starts_with("it moved"), "{said}");
    assert!(!said.contains("stood still for 987654 ms"), "{said}");
    Ok(())
}

fn on_etcd() -> Result<(), Box<dyn Error>> {
    let mut cluster = Setup::new().store(Store::Etcd).start()?;
    let web2 = cluster.host("web2")?;
    let file = std::fs::read_to_string(web2.directory().join(cluster.group().file()))?;
    let own_first = [12, 13, 11].map(|last| format!("  - http://10.77.0.{last}:2379\n"));
    assert!(file.contains(&own_first.concat()), "{file}");

    let (store, key) = (web2.store_client(), cluster.key().to_owned());
    cluster.overwrite_key()?;
    cluster.switch_over("")?;
    let written = store.key(&key)?.ok_or("no key")?;
    assert_eq!(written.value.as_deref(), Some("vandal"));
    assert_eq!(store.stale_key(&key)?, Some(Some(written)));
    assert_eq!(store.keys_below(&key)?.len(), 2);
    cluster.delete_lock()?;
    assert_eq!(store.keys_below(&key)?.len(), 1);

    let raft = cluster.raft_leader()?;
    cluster.crash(&raft)?;
    assert!(cluster.wait_for_store(Duration::ZERO).is_err());
    cluster
        .wait_for_raft_leader(&raft, LIMIT)
        .ok_or("no new raft leader")?;
    assert_ne!(cluster.raft_leader()?, raft);
    cluster.reboot(&raft)?;
    Ok(cluster.wait_for_store(LIMIT)?)
}

fn run(test: Test) -> Result<(), Failed> {
    let mut cluster = Setup::new().start().map_err(|error| chain(&error))?;
    test(&mut cluster).map_err(|error| chain(error.as_ref()).into())
}

/// Runs a test on a single host whose supervised "daemon" is `sleep`.
fn run_alone(test: Test) -> Result<(), Failed> {
    let mut cluster = Setup::new()
        .hosts(1)
        .daemon(Program::new("sleep").args(["1000"]))
        .supervised(Duration::from_millis(200))
        .start()
        .map_err(|error| chain(&error))?;
    test(&mut cluster).map_err(|error| chain(error.as_ref()).into())
}

/// Checks split-brain detection with several groups. The test itself adds the IPv4 and IPv6 VIPs to
/// the hosts.
fn many_groups() -> Result<(), Box<dyn Error>> {
    let cluster = Setup::new().hosts(2).groups(4).start()?;
    let start = Instant::now();
    let give = |host: &str, group: &Group| -> Result<(), Box<dyn Error>> {
        let address = group.address().to_string();
        let host = cluster.host(host)?;
        assert!(std::fs::read_to_string(host.directory().join(group.file()))?.contains(&address));
        let command = ["address", "add", &address, "dev", "eth0", "nodad"];
        host.namespace().ip(&command)?;
        Ok(())
    };
    for group in cluster.groups() {
        give("web1", group)?;
    }
    let asked: Vec<IpAddr> = cluster.probes().map(|(address, _)| address).collect();
    let all: Vec<IpAddr> = cluster.groups().iter().map(Group::address).collect();
    assert_eq!(asked, all);
    cluster.wait_for_answers(Instant::now(), LIMIT)?;
    for (address, probe) in cluster.probes() {
        assert_eq!(probe.now().as_deref(), Some("web1"), "{address}");
    }
    assert_eq!(cluster.breaches(start..Instant::now())?, []);
    let twice = &cluster.groups()[1];
    give("web2", twice)?;
    until("two hosts to have it", LIMIT, || {
        match &*cluster.addresses().holders(twice.address()) {
            [_, _] => Ok(()),
            holders => Err(format!("{holders:?}")),
        }
    })?;
    let breaches = cluster.breaches(start..Instant::now())?;
    let [(address, time)] = breaches[..] else {
        return Err(format!("{breaches:?}").into());
    };
    assert!(address == twice.address() && address.is_ipv6() && !time.is_zero());
    assert_eq!(cluster.breach(start..start)?, Duration::ZERO);
    until("two hosts to answer for it", LIMIT, || {
        match cluster.answering_overlap(start..Instant::now()) {
            Duration::ZERO => Err("one answers".to_owned()),
            _ => Ok(()),
        }
    })?;

    // Mute the VIP on web1: without its local route, the host keeps the address but drops every
    // packet for it.
    let vip = address.to_string();
    let own = ["table", "local", "local", &vip, "dev", "eth0"];
    let web1 = cluster.host("web1")?.namespace();
    web1.ip(&[&["route", "delete"][..], &own].concat())?;
    let mute = Instant::now() + RollCall::INTERVAL * 2;
    let known = Duration::from_millis(300);
    std::thread::sleep(known);
    let window = mute..Instant::now();
    assert!(cluster.overlap(window.clone())? >= known - RollCall::INTERVAL * 2);
    assert_eq!(cluster.answering_overlap(window.clone()), Duration::ZERO);
    assert_eq!(cluster.breaches(window)?, []);

    // Make web2 answer for a VIP that it does not have, by adding only the local route.
    let (start, other) = (Instant::now(), cluster.groups()[2].address());
    let own = ["table", "local", "local", &other.to_string(), "dev", "eth0"];
    let web2 = cluster.host("web2")?.namespace();
    web2.ip(&[&["route", "add"][..], &own].concat())?;
    std::thread::sleep(known);
    let breaches = cluster.breaches(start..Instant::now())?;
    assert!(
        breaches.iter().any(|(address, _)| *address == other),
        "{breaches:?}"
    );
    Ok(())
}

/// Adds the VIP to one host, and checks each fault that cuts that host off from the clients or from
/// the store.
fn two_networks() -> Result<(), Box<dyn Error>> {
    let mut cluster = Setup::new().store_apart().start()?;
    let give = |cluster: &Cluster| -> Result<(), Box<dyn Error>> {
        let vip = format!("{}/32", cluster.vip());
        let host = cluster.host("web1")?.namespace();
        host.ip(&["address", "add", &vip, "dev", "eth0"])?;
        Ok(cluster.wait_for_answers(Instant::now(), LIMIT)?)
    };
    give(&cluster)?;

    cluster.cut_off("web1", Network::Clients)?;
    let shown = |cluster: &Cluster| -> Result<String, Box<dyn Error>> {
        let eth0 = ["address", "show", "dev", "eth0"];
        Ok(cluster.host("web1")?.namespace().ip(&eth0)?)
    };
    assert!(!shown(&cluster)?.contains("NO-CARRIER"));
    until("the client to be unheard", LIMIT, || {
        match cluster.probe().now() {
            None => Ok(()),
            Some(host) => Err(format!("{host} answers")),
        }
    })?;
    cluster.wait_for_store(Duration::ZERO)?;
    cluster.reconnect("web1")?;
    cluster.wait_for_answers(Instant::now(), LIMIT)?;

    let changes = |cluster: &Cluster| -> Result<u32, Box<dyn Error>> {
        let mut command = cluster.host("web1")?.command("cat");
        let output = command
            .arg("/sys/class/net/eth0/carrier_changes")
            .output()?;
        Ok(String::from_utf8(output.stdout)?.trim().parse()?)
    };
    let before = changes(&cluster)?;
    let rhythm = (Duration::from_millis(50), Duration::from_millis(50));
    cluster.flap("web1", Network::Clients, 3, rhythm)?;
    assert_eq!(changes(&cluster)? - before, 6);
    cluster.wait_for_answers(Instant::now(), LIMIT)?;

    cluster.flush_addresses("web1")?;
    assert!(!shown(&cluster)?.contains("inet "));
    cluster.restore_addresses("web1")?;
    give(&cluster)?;
    assert_eq!(cluster.repair_addresses()?, Vec::<String>::new());
    // Make the host's own address a secondary one, which the kernel would remove together with the
    // primary one.
    let web1 = cluster.host("web1")?.namespace().clone();
    cluster.flush_addresses("web1")?;
    web1.ip(&["address", "add", "10.77.0.200/24", "dev", "eth0"])?;
    cluster.restore_addresses("web1")?;
    let damage = cluster.repair_addresses()?;
    assert_eq!(damage, ["web1's own address would go with another one"]);
    web1.ip(&["address", "flush", "dev", "eth0"])?;
    assert_eq!(cluster.repair_addresses()?, ["web1's own address is gone"]);
    give(&cluster)?;

    let (old, new) = (cluster.host("web1")?.address(), [10, 77, 0, 31].into());
    cluster.renumber("web1", new)?;
    assert_eq!(cluster.host("web1")?.address(), new);
    let shown = shown(&cluster)?;
    assert!(shown.contains(&new.to_string()) && !shown.contains(&old.to_string()));
    cluster.wait_for_store(Duration::ZERO)?;

    cluster.cut_off("web1", Network::Store)?;
    expect_check(&cluster, "web1", "serfHealth", "critical")?;
    cluster.wait_for_answers(Instant::now(), LIMIT)?;
    cluster.reconnect("web1")?;
    Ok(cluster.wait_for_store(SETTLE_LIMIT)?)
}

/// Removes the VIP twice for a second, and checks that the outage is reported as unavailability
/// only while Consul is up.
fn available() -> Result<(), Box<dyn Error>> {
    let mut cluster = Setup::new().start()?;
    cluster.watch_store()?;
    let vip = format!("{}/32", cluster.vip());
    let set = |cluster: &Cluster, verb: &str| -> Result<(), Box<dyn Error>> {
        let host = cluster.host("web1")?.namespace();
        host.ip(&["address", verb, &vip, "dev", "eth0"])?;
        Ok(())
    };
    let gap = |cluster: &Cluster, time| -> Result<Range<Instant>, Box<dyn Error>> {
        let start = Instant::now();
        set(cluster, "delete")?;
        std::thread::sleep(time);
        set(cluster, "add")?;
        cluster.wait_for_answers(Instant::now(), LIMIT)?;
        Ok(start..Instant::now())
    };
    set(&cluster, "add")?;
    cluster.wait_for_answers(Instant::now(), LIMIT)?;

    let known = Duration::from_secs(1);
    let window = gap(&cluster, known)?;
    assert_eq!(cluster.store_silences(window.clone()), []);
    let unavailable = cluster.unavailable(window.clone(), |_| Vec::new(), &[]);
    let least = known - Duration::from_millis(100);
    assert!(
        (least..=window.end - window.start).contains(&unavailable),
        "{unavailable:?}"
    );

    cluster.kill_every_store()?;
    // Wait for longer than a leader could keep its VIP without Consul.
    std::thread::sleep(Duration::from_secs(2));
    let window = gap(&cluster, known)?;
    let silences = cluster.store_silences(window.clone());
    assert!(!silences.is_empty());
    assert_eq!(
        cluster.unavailable(window.clone(), |_| Vec::new(), &silences),
        Duration::ZERO
    );
    assert!(cluster.unavailable(window, |_| Vec::new(), &[]) >= least);
    Ok(())
}

fn supervisor(cluster: &mut Cluster) -> Result<(), Box<dyn Error>> {
    for restarts in 1..=2 {
        let old = cluster.host("web1")?.daemon().id();
        cluster.kill_supervised_daemon("web1")?;
        let daemon = cluster.host("web1")?.daemon();
        until("another life", LIMIT, || match daemon.restarts() {
            found if found == restarts => Ok(()),
            found => Err(format!("it was started again {found} times")),
        })?;
        assert!(daemon.id().is_some() && daemon.id() != old);
    }
    cluster.kill_daemon("web1")?;
    // Wait for longer than the supervisor's restart delay.
    std::thread::sleep(Duration::from_millis(400));
    let daemon = cluster.host("web1")?.daemon();
    assert_eq!((daemon.id(), daemon.restarts()), (None, 2));
    cluster.start_daemon("web1")?;
    assert!(cluster.host("web1")?.daemon().id().is_some());
    Ok(())
}

fn full_disk(cluster: &mut Cluster) -> Result<(), Box<dyn Error>> {
    let write = |cluster: &Cluster| -> Result<bool, Box<dyn Error>> {
        let script = "echo x > /run/vip-elector/file";
        let mut command = cluster.host("web1")?.command("sh");
        command.args(["-c", script]).stderr(Stdio::null());
        Ok(command.status()?.success())
    };
    assert!(write(cluster)?);
    cluster.fill_disk("web1")?;
    // An existing file could still be overwritten in place, so remove it, and fill the freed space
    // too.
    std::fs::remove_file(cluster.host("web1")?.directory().join("run/file"))?;
    cluster.fill_disk("web1")?;
    assert!(!write(cluster)?);
    cluster.empty_disk("web1")?;
    assert!(write(cluster)?);
    Ok(())
}

fn tasks() -> Result<(), Box<dyn Error>> {
    let starts = "while sleep 0.05; do echo started; done";
    let daemon = Program::new("sh").args(["-c", starts]);
    let mut cluster = Setup::new().hosts(1).daemon(daemon).start()?;
    let log = cluster.host("web1")?.log().clone();
    log.wait_for("started", 0, LIMIT)?;
    cluster.forbid_tasks("web1")?;
    log.wait_for("fork", 0, LIMIT)?;
    cluster.allow_tasks("web1")?;
    cluster.kill_daemon("web1")?;
    cluster.start_daemon("web1")?;
    log.wait_for("started", log.len(), LIMIT)?;
    Ok(())
}

fn stepped_clock(cluster: &mut Cluster) -> Result<(), Box<dyn Error>> {
    // The daemon was started without the clock library.
    let refused = cluster.step_clock("web1", 3600);
    assert!(matches!(refused, Err(Impossible(_))), "{refused:?}");
    let host = cluster.host("web1")?;
    let clock = Clock::build(host.directory())?;
    let file = host.directory().join("clock");
    let now = || -> Result<i64, Box<dyn Error>> {
        let mut command = host.command("date");
        command.envs(clock.environment(&file.display().to_string()));
        let output = command.arg("+%s").output()?;
        Ok(String::from_utf8(output.stdout)?.trim().parse()?)
    };
    let before = now()?;
    std::fs::write(&file, 3600_i64.to_ne_bytes())?;
    let after = now()?;
    assert!((3600..3660).contains(&(after - before)), "{before} {after}");
    Ok(())
}

fn check_failure(cluster: &mut Cluster) -> Result<(), Box<dyn Error>> {
    cluster.fail_check("web2")?;
    expect_check(cluster, "web2", "vip-http", "critical")?;
    cluster.heal_check("web2")?;
    Ok(cluster.wait_for_store(SETTLE_LIMIT)?)
}

fn crash(cluster: &mut Cluster) -> Result<(), Box<dyn Error>> {
    let vip = format!("{}/32", cluster.vip());
    let host = cluster.host("web2")?;
    host.namespace()
        .ip(&["address", "add", &vip, "dev", "eth0"])?;
    // Start a process that is neither in the daemon's process group nor a child of the lab. The
    // crash must kill it too.
    host.command("sh")
        .args(["-c", "setsid sleep 1000 &"])
        .spawn()?
        .wait()?;
    cluster.crash("web2")?;
    let ours = cluster.host("web2")?.namespace().inode()?;
    assert_eq!(processes_in(ours)?, 0);
    expect_check(cluster, "web2", "serfHealth", "critical")?;
    cluster.reboot("web2")?;
    cluster.wait_for_store(SETTLE_LIMIT)?;
    Ok(cluster.wait_for_removal("web2", LIMIT)?)
}

fn partition(cluster: &mut Cluster) -> Result<(), Box<dyn Error>> {
    cluster.partition("web2")?;
    expect_check(cluster, "web2", "serfHealth", "critical")?;
    // The partitioned Consul server keeps running, and must report that it has no Raft leader.
    let agent = cluster.host("web2")?.agent();
    until("the lonely server to notice", LIMIT, || {
        match agent.get::<String>("/v1/status/leader") {
            Ok(leader) if leader.is_empty() => Ok(()),
            Ok(leader) => Err(format!("it believes in {leader}")),
            Err(error) => Err(chain(&error)),
        }
    })?;
    cluster.reconnect("web2")?;
    Ok(cluster.wait_for_store(SETTLE_LIMIT)?)
}

fn kill_store(cluster: &mut Cluster) -> Result<(), Box<dyn Error>> {
    cluster.kill_store("web2")?;
    assert!(cluster.host("web2")?.agent().sessions().is_err());
    expect_check(cluster, "web2", "serfHealth", "critical")?;
    cluster.start_store("web2")?;
    cluster.wait_for_store(SETTLE_LIMIT)?;
    cluster.stop_store("web3")?;
    cluster.start_store("web3")?;
    Ok(cluster.wait_for_store(SETTLE_LIMIT)?)
}

fn own_things(cluster: &mut Cluster) -> Result<(), Box<dyn Error>> {
    for host in cluster.hosts() {
        let script = "uname -n > /run/vip-elector/name";
        assert!(host.command("sh").args(["-c", script]).status()?.success());
    }
    for host in cluster.hosts() {
        let name = std::fs::read_to_string(host.directory().join("run/name"))?;
        assert_eq!(name.trim(), host.name());
    }
    Ok(())
}

/// Waits until another host's agent reports that a check of `host` is in a certain state.
fn expect_check(
    cluster: &Cluster,
    host: &str,
    id: &str,
    state: &str,
) -> Result<(), Box<dyn Error>> {
    let agent = cluster
        .others(host)
        .next()
        .ok_or("there is no other host")?
        .agent();
    let path = format!("/v1/health/node/{host}");
    until(&format!("{id} of {host} to be {state}"), LIMIT, || {
        let checks: Vec<serde_json::Value> = agent.get(&path).map_err(|error| chain(&error))?;
        let check = checks.iter().find(|check| check["CheckID"] == id);
        let found = check
            .map(|check| check["Status"].clone())
            .unwrap_or_default();
        if found == state {
            Ok(())
        } else {
            Err(format!("it is {found}"))
        }
    })?;
    Ok(())
}

fn processes_in(inode: u64) -> Result<usize, Box<dyn Error>> {
    use std::os::unix::fs::MetadataExt;
    let is_inside = |entry: &std::fs::DirEntry| {
        std::fs::metadata(entry.path().join("ns/net")).is_ok_and(|data| data.ino() == inode)
    };
    Ok(std::fs::read_dir("/proc")?
        .filter_map(Result::ok)
        .filter(is_inside)
        .count())
}
