//! Tests of changing a group's VIPs by a reload or a restart, on daemons without `machine-file`.
//! The client's machine acts as an unrelated server that already uses the new IP and ignores pings.

use std::fs;
use std::time::Instant;

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Network, Setup, Store};
use vip_lab::time::until;

use crate::config::new_addresses::until_status_contains;
use crate::failover::forced::{LIMIT, Outcome, run};
use crate::network::duplicate_vips::until_has;
use crate::site_daemon;
use crate::vip::interference::ip;

type Test = fn(&mut Cluster, [&str; 2]) -> Outcome;

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for store in [Store::Consul, Store::Etcd] {
        let setup = || {
            let setup = Setup::new().store(store).servers(1).store_apart();
            setup.daemon(site_daemon())
        };
        let tests: [(&str, Setup, Test); 4] = [
            (
                "vip_is_not_changed_to_ip_that_another_machine_uses",
                setup(),
                replace_with_used_ip,
            ),
            (
                "vip_is_not_changed_to_ipv6_address_that_another_machine_uses",
                setup().ipv6(),
                replace_with_used_ip,
            ),
            (
                "new_vip_used_by_another_machine_stays_unassigned_after_failover",
                setup(),
                add_used_and_free_ip,
            ),
            (
                "proxy_arp_does_not_delay_vip_change",
                setup(),
                replace_behind_proxy,
            ),
        ];
        trials.extend(tests.map(|(name, setup, test)| {
            Trial::test(
                format!("changed_vips::on_{}_{name}", store.name()),
                move || {
                    Ok(setup.run(|cluster, leader| {
                        let others = cluster.others(leader).map(|host| host.name().to_owned());
                        let others = Vec::from_iter(others);
                        cluster.stop_daemon(&others[1])?;
                        until_recorded(cluster, &cluster.vip().to_string())?;
                        test(cluster, [leader, &others[0]])
                    })?)
                },
            )
        }));
    }
    trials
}

fn replace_with_used_ip(cluster: &mut Cluster, [leader, standby]: [&str; 2]) -> Outcome {
    let vip = cluster.vip().to_string();
    let [used, free] = ["201", "202"].map(|last| vip.replace("200", last));
    let mac = start_server(cluster, &used)?;
    let began = Instant::now();
    for host in [standby, leader] {
        edit(cluster, host, |text| text.replace(&vip, &used))?;
        let (is_done, output) = run(cluster, host, &["reload"])?;
        assert!(!is_done && output.contains(&mac), "{output}");
    }
    assert_eq!(cluster.removals(began..Instant::now())?, 0);

    // Unlike a reload, a restart cannot refuse the file. Restart the standby while the leader still
    // serves the old VIP, and then the leader, with no other daemon running.
    let waits = format!("{used} is new to the group, and the machine with the MAC {mac}");
    for host in [standby, leader] {
        cluster.stop_daemon(host)?;
        cluster.start_daemon(host)?;
        until_status_contains(cluster, host, &[&format!("{host}: {waits}")])?;
        assert!(!has(cluster, host, &used)?);
        if host == standby {
            cluster.stop_daemon(standby)?;
        }
    }

    edit(cluster, leader, |text| text.replace(&used, &free))?;
    reload(cluster, leader)?;
    until_added(cluster, leader, &free)
}

fn add_used_and_free_ip(cluster: &mut Cluster, [leader, standby]: [&str; 2]) -> Outcome {
    let mac = start_server(cluster, "10.77.0.201")?;
    let added = "vip-elector:\n  addresses: [10.77.0.201, 10.77.0.202]\n";
    for host in [standby, leader] {
        edit(cluster, host, |text| text.to_owned() + added)?;
        reload(cluster, host)?;
    }
    until_recorded(cluster, "10.77.0.202")?;
    let (leader, standby) = match has(cluster, leader, "10.77.0.202")? {
        true => (leader, standby),
        false => (standby, leader),
    };
    until_has(cluster, leader, "02")?;

    // The restarted standby sees the conflicting IP listed in the leader's store entry, but must
    // still probe it.
    cluster.stop_daemon(standby)?;
    cluster.start_daemon(standby)?;
    until_status_contains(
        cluster,
        standby,
        &[&format!("{standby}: 10.77.0.201 is new"), &mac],
    )?;
    cluster.kill_daemon(leader)?;
    cluster.cut_off(leader, Network::Clients)?;
    until_has(cluster, standby, "02")?;

    let delete = ["address", "delete", "10.77.0.201/32", "dev", "eth0"];
    cluster.client().ip(&delete)?;
    let (is_done, output) = run(cluster, standby, &["failover", "--force", "leader"])?;
    assert!(is_done, "{output}");
    until_has(cluster, standby, "012")
}

fn replace_behind_proxy(cluster: &mut Cluster, [leader, standby]: [&str; 2]) -> Outcome {
    // Simulate proxy ARP: the client answers ARP but not pings, both for the new VIP and for the
    // two unused IPs that the daemon probes to detect a proxy.
    let client = cluster.client();
    client.sysctl("net/ipv4/icmp_echo_ignore_all", "1")?;
    for network in ["10.77.0.24/29", "10.77.0.112/29", "10.77.0.201/32"] {
        let route = ["route", "add", "local", network, "dev", "lo"];
        client.ip(&route)?;
    }
    cluster.stop_daemon(standby)?;
    edit(cluster, leader, |text| {
        text.replace("10.77.0.200", "10.77.0.201")
    })?;
    reload(cluster, leader)?;
    until_recorded(cluster, "10.77.0.201")
}

/// Assigns `address` to the client's machine, disables its ping replies, and returns its MAC
/// address.
fn start_server(cluster: &Cluster, address: &str) -> Outcome<String> {
    let client = cluster.client();
    client.sysctl("net/ipv4/icmp_echo_ignore_all", "1")?;
    client.sysctl("net/ipv6/icmp/echo_ignore_all", "1")?;
    let mut add = vec!["address", "add", address, "dev", "eth0"];
    if address.contains(':') {
        add.extend(["nodad", "preferred_lft", "0"]);
    }
    client.ip(&add)?;
    let link = client.ip(&["-brief", "link", "show", "eth0"])?;
    let mac = link.split_whitespace().nth(2).ok_or("no MAC address")?;
    Ok(mac.to_owned())
}

fn edit(cluster: &Cluster, host: &str, change: impl Fn(&str) -> String) -> Outcome {
    let file = cluster.host(host)?.directory().join(cluster.group().file());
    Ok(fs::write(&file, change(&fs::read_to_string(&file)?))?)
}

fn reload(cluster: &Cluster, host: &str) -> Outcome {
    let (is_done, output) = run(cluster, host, &["reload"])?;
    assert!(is_done, "{output}");
    Ok(())
}

fn has(cluster: &Cluster, host: &str, address: &str) -> Outcome<bool> {
    Ok(ip(cluster, host, "-brief address show eth0")?.contains(&format!("{address}/")))
}

fn until_added(cluster: &Cluster, host: &str, address: &str) -> Outcome {
    Ok(until(address, LIMIT, || {
        match has(cluster, host, address) {
            Ok(true) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?)
}

/// Waits until the store has the `held/` key which records that the group serves `address`.
pub(crate) fn until_recorded(cluster: &Cluster, address: &str) -> Outcome {
    let store = cluster.hosts()[0].store_client();
    let key = format!("{}/held/{address}", cluster.key());
    Ok(until(&key, LIMIT, || match store.key(&key) {
        Ok(Some(record)) if record.value.as_deref() == Some("held") => Ok(()),
        other => Err(format!("{other:?}")),
    })?)
}
