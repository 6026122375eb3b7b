//! Tests of adding a VIP to an existing group, on daemons that use `machine-file`.

use std::fs;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Program, Setup, Store};
use vip_lab::time::until;

use crate::DAEMON;
use crate::config::removed_vips::until_reports;
use crate::failover::forced::{LIMIT, Outcome, run};
use crate::network::duplicate_vips::until_has;
use crate::vip::interference::ip;

const IS_TAKEN: &str = "10.77.0.201 is new to the group, and the machine with the MAC";

type Test = fn(&mut Cluster, &str) -> Outcome;

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 2] = [
        ("conflict_check_delays_only_the_newly_added_vip", added),
        (
            "vip_added_back_to_config_is_not_assigned_until_forced_failover",
            reverted,
        ),
    ];
    let of = |store: Store| {
        tests.map(|(name, test)| {
            let daemon = ["--config={config}", "--manage-vip", "--lock-delay=2s"];
            let setup = Setup::new().store(store).servers(1);
            let setup = setup.daemon(Program::new(DAEMON).args(daemon));
            let name = format!("new_addresses::on_{}_{name}", store.name());
            Trial::test(name, move || Ok(setup.run(test)?))
        })
    };
    [Store::Consul, Store::Etcd]
        .into_iter()
        .flat_map(of)
        .chain(crate::config::changed_vips::trials())
        .collect()
}

fn reverted(cluster: &mut Cluster, leader: &str) -> Outcome {
    let others = Vec::from_iter(cluster.others(leader).map(|host| host.name().to_owned()));
    for host in &others {
        cluster.stop_daemon(host)?;
    }
    let server = &others[0];
    silence_pings(cluster, server)?;
    share(cluster, leader)?;
    until_has(cluster, leader, "01")?;
    until_record(cluster, "held")?;

    let file = cluster
        .host(leader)?
        .directory()
        .join(cluster.group().file());
    let with = fs::read_to_string(&file)?;
    fs::write(&file, with.replace("  addresses: [10.77.0.201]\n", ""))?;
    run(cluster, leader, &["reload"])?;
    until_record(cluster, "")?;
    ip(cluster, server, "address add 10.77.0.201/32 dev eth0")?;
    fs::write(&file, with)?;
    run(cluster, leader, &["reload"])?;
    until_status_contains(
        cluster,
        leader,
        &[IS_TAKEN, "failover --force service/demo/leader"],
    )?;
    until_has(cluster, leader, "0")?;

    let refuses = |command: &[&str], why: &str| -> Outcome {
        let (is_done, printed) = run(cluster, leader, command)?;
        assert!(!is_done && printed.contains(why), "{printed}");
        Ok(())
    };
    let force = ["failover", "--force", "leader"];
    refuses(&force, "10.77.0.201 is still in use")?;
    ip(cluster, server, "address delete 10.77.0.201/32 dev eth0")?;
    refuses(&force[..2], "failover --force service/demo/leader")?;
    refuses(&["failover", "leader"], "nothing was changed")?;
    until_status_contains(cluster, leader, &["may be rebooting", " s more"])?;
    until_has(cluster, leader, "0")?;
    let since = Instant::now();
    let (is_done, printed) = run(cluster, leader, &force)?;
    assert!(is_done, "{printed}");
    until_has(cluster, leader, "01")?;
    // Without `failover --force`, the wait would have lasted at least another 20 s.
    assert!(since.elapsed() < Duration::from_secs(12));
    assert_eq!(cluster.removals(since..Instant::now())?, 0);
    Ok(())
}

pub(crate) fn until_status_contains(cluster: &Cluster, host: &str, words: &[&str]) -> Outcome {
    Ok(until(&format!("{words:?}"), LIMIT, || {
        let (_, printed) = run(cluster, host, &["status"]).map_err(|error| error.to_string())?;
        words
            .iter()
            .all(|part| printed.contains(part))
            .then_some(())
            .ok_or(printed)
    })?)
}

fn until_record(cluster: &Cluster, content: &str) -> Outcome {
    let store = cluster.hosts()[0].store_client();
    Ok(until("the record", LIMIT, || {
        match store.key("service/demo/leader/held/10.77.0.201") {
            Ok(Some(key)) if key.value.as_deref().unwrap_or_default() == content => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?)
}

fn silence_pings(cluster: &Cluster, host: &str) -> Outcome {
    let network = cluster
        .host(host)?
        .command("sh")
        .args(["-c", "echo 1 >/proc/sys/net/ipv4/icmp_echo_ignore_all"])
        .output()?;
    assert!(network.status.success());
    Ok(())
}

fn added(cluster: &mut Cluster, first: &str) -> Outcome {
    let others = Vec::from_iter(cluster.others(first).map(|host| host.name().to_owned()));
    let (second, server) = (&*others[0], &*others[1]);
    cluster.stop_daemon(server)?;
    silence_pings(cluster, server)?;
    ip(cluster, server, "address add 10.77.0.201/32 dev eth0")?;

    // Only the standby gets `machine-file` and the new VIP. The leader keeps its old config file.
    share(cluster, second)?;
    until_reports(cluster, second, "AT RISK", IS_TAKEN)?;
    cluster.stop_daemon(first)?;
    until_has(cluster, second, "0")?;
    until_reports(cluster, second, "AT RISK", IS_TAKEN)?;

    // A daemon that starts after the other server has dropped the IP has never seen it answer, so
    // the shorter wait applies.
    share(cluster, first)?;
    cluster.start_daemon(first)?;
    until_reports(cluster, first, "AT RISK", IS_TAKEN)?;
    cluster.stop_daemon(first)?;
    ip(cluster, server, "address delete 10.77.0.201/32 dev eth0")?;
    cluster.stop_daemon(second)?;
    cluster.start_daemon(first)?;
    until_has(cluster, first, "01")?;
    until_record(cluster, "held")?;

    // The store now records the VIP as served, so even a freshly started daemon must add it without
    // waiting.
    cluster.stop_daemon(first)?;
    let log = cluster.host(second)?.log().clone();
    let from = log.len();
    cluster.start_daemon(second)?;
    until_has(cluster, second, "01")?;
    assert!(
        log.wait_for("is new to the group", from, Default::default())
            .is_err()
    );

    // Retire the VIP and give it to another server. After `resume` deletes its tombstone, the VIP
    // must be treated as new again.
    run_for_vip(cluster, second, "retire")?;
    cluster.stop_daemon(second)?;
    ip(cluster, server, "address add 10.77.0.201/32 dev eth0")?;
    cluster.start_daemon(first)?;
    until_reports(
        cluster,
        first,
        "AT RISK",
        "10.77.0.201 was removed from the group",
    )?;
    run_for_vip(cluster, first, "resume")?;
    until_reports(cluster, first, "AT RISK", IS_TAKEN)?;
    until_has(cluster, first, "0")?;
    let (is_done, printed) = run(cluster, first, &["retire", "--ip=10.77.0.209"])?;
    assert!(
        !is_done && printed.contains("no group here has had"),
        "{printed}"
    );
    Ok(())
}

/// Changes the config of `host` to use `machine-file` and a second VIP, and reloads its daemon if
/// one is running.
fn share(cluster: &Cluster, host: &str) -> Outcome {
    let dir = cluster.host(host)?.directory();
    let (file, name) = (
        dir.join(cluster.group().file()),
        format!("trigger-value: {host}\n"),
    );
    fs::write(dir.join("machine.yml"), &name)?;
    let text = fs::read_to_string(&file)?
        .replace(&name, "")
        .replace("interface: eth0\n", "");
    fs::write(
        file,
        text + "vip-elector:\n  machine-file: machine.yml\n  addresses: [10.77.0.201]\n",
    )?;
    run(cluster, host, &["reload"]).map(drop)
}

fn run_for_vip(cluster: &Cluster, host: &str, command: &str) -> Outcome {
    let (is_done, printed) = run(cluster, host, &[command, "--ip=10.77.0.201"])?;
    assert!(is_done, "{printed}");
    Ok(())
}
