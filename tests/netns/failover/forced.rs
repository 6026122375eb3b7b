//! Tests of the long wait (up to 10 minutes) that follows the loss of a leader and all its voters,
//! and of `failover --force`, which ends that wait.

use std::error::Error;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Program, ProxyFault, Setup};
use vip_lab::time::until;

use crate::config::wrong_vip_or_key::{start_with_key, wait_until_added};
use crate::operate::doctor::run_doctor;
use crate::{DAEMON, site_daemon};

pub(crate) type Outcome<T = ()> = Result<T, Box<dyn Error>>;
type Test = fn(&mut Cluster, &str, &str) -> Outcome;

pub(crate) const LIMIT: Duration = Duration::from_secs(40);
pub(crate) const FORCE: [&str; 2] = ["failover", "--force"];
const COMMAND: &str = "vip-elector failover --force";

pub(crate) fn trials() -> Vec<Trial> {
    let two = || {
        Setup::new()
            .hosts(2)
            .servers(1)
            .store_apart()
            .daemon(site_daemon().proxied())
    };
    let tests: [(&str, Setup, Test); 10] = [
        (
            "forced_failover_changes_key_only_if_unchanged_since_read",
            two(),
            overtaken,
        ),
        (
            "replacement_hosts_suggest_forced_failover_while_waiting_for_old_leader",
            two(),
            replaced,
        ),
        ("rebooted_hosts_need_no_forced_failover", two(), rebooted),
        (
            "forced_failover_is_refused_while_old_daemon_responds",
            two(),
            process_answers,
        ),
        (
            "forced_failover_is_refused_while_vip_responds",
            two(),
            address_answers,
        ),
        (
            "forced_failover_is_refused_while_ipv6_vip_responds",
            two().ipv6(),
            address_answers,
        ),
        (
            "forced_failover_is_refused_while_routed_vip_responds",
            two(),
            routed,
        ),
        (
            "forced_failover_ignores_gateway_answering_for_every_ip",
            two(),
            gateway,
        ),
        (
            "proxy_arp_is_treated_alike_by_doctor_forced_failover_and_first_election",
            two(),
            proxy_arp,
        ),
        (
            "forced_failover_affects_only_groups_waiting_for_lost_leader",
            two().groups(3),
            several,
        ),
    ];
    tests
        .map(|(name, setup, test)| {
            Trial::test(name, move || {
                Ok(setup.run(|cluster, leader| start(cluster, leader, test))?)
            })
        })
        .into()
}

pub(crate) fn start(cluster: &mut Cluster, leader: &str, test: Test) -> Outcome {
    for group in cluster.groups() {
        until("both hosts to be listed", LIMIT, || {
            let list = cluster.hosts()[0]
                .agent()
                .key(&format!("{}/voters", group.key()));
            let list = format!("{list:?}");
            (list.contains("web1") && list.contains("web2"))
                .then_some(())
                .ok_or(list)
        })?;
    }
    test(
        cluster,
        leader,
        if leader == "web1" { "web2" } else { "web1" },
    )
}

fn replaced(cluster: &mut Cluster, leader: &str, other: &str) -> Outcome {
    refused(cluster, other, &FORCE, "vip-elector switchover")?;
    crate::operate::history::moved(cluster, None, leader, "first leader")?;
    replace(cluster, &[leader, other])?;
    for host in [leader, other] {
        cluster.host(host)?.log().wait_for(COMMAND, 0, LIMIT)?;
    }
    refused(cluster, other, &["failover"], COMMAND)?;
    let began = Instant::now();
    let printed = forced(cluster, other)?;
    assert!(
        printed.contains(&format!(
            "you confirm that the previous leader ({leader}) is powered off"
        )),
        "{printed}"
    );
    let answer = cluster.wait_for_successor(began, "nobody", LIMIT)?;
    assert!(
        answer.at - began > Duration::from_secs(3),
        "the lock-delay still holds"
    );
    crate::operate::history::moved(cluster, Some(leader), &answer.by, "forced").map(drop)
}

fn rebooted(cluster: &mut Cluster, leader: &str, other: &str) -> Outcome {
    lose(cluster, &[leader, other])?;
    cluster.reboot(leader)?;
    cluster.reboot(other)?;
    Ok(cluster.wait_for_answers(Instant::now(), LIMIT)?)
}

fn process_answers(cluster: &mut Cluster, leader: &str, other: &str) -> Outcome {
    cluster.set_proxy_fault(leader, ProxyFault::Silence)?;
    replace(cluster, &[other])?;
    cluster.wait_for_removal(leader, LIMIT)?;
    refused(
        cluster,
        other,
        &FORCE,
        &format!("on the previous leader {leader} still responds"),
    )?;
    lose(cluster, &[leader])?;
    forced(cluster, other).map(drop)
}

pub(crate) fn address_answers(cluster: &mut Cluster, leader: &str, other: &str) -> Outcome {
    replace(cluster, &[leader, other])?;
    set_address(cluster, leader, "add")?;
    refused(
        cluster,
        other,
        &FORCE,
        "is still in use on the machine with the MAC",
    )?;
    refused(cluster, leader, &FORCE, "is still in use on this host")?;
    set_address(cluster, leader, "del")?;
    cluster.take_carrier(leader)?;
    refused(cluster, leader, &FORCE, "cannot check whether")?;
    forced(cluster, other).map(drop)
}

fn routed(cluster: &mut Cluster, leader: &str, other: &str) -> Outcome {
    let file = cluster
        .host(other)?
        .directory()
        .join(cluster.group().file());
    std::fs::write(&file, std::fs::read_to_string(&file)?.replace("eth0", "lo"))?;
    replace(cluster, &[leader, other])?;
    set_address(cluster, leader, "add")?;
    refused(cluster, other, &FORCE, "is still in use on another machine")?;
    set_address(cluster, leader, "del")?;
    // Do not wait for the client to get replies. Either host may win, and a VIP on loopback is not
    // announced, so the client may need a minute to find it.
    let (is_done, printed) = run(cluster, other, &FORCE)?;
    assert!(is_done && printed.contains("leads now"), "{printed}");
    Ok(())
}

fn gateway(cluster: &mut Cluster, leader: &str, other: &str) -> Outcome {
    replace(cluster, &[leader, other])?;
    cluster
        .client()
        .ip(&["route", "add", "local", "10.77.0.0/24", "dev", "lo"])?;
    set_address(cluster, leader, "add")?;
    refused(
        cluster,
        other,
        &FORCE,
        "is still in use on the machine with the MAC",
    )?;
    set_address(cluster, leader, "del")?;
    let (is_done, printed) = run(cluster, other, &FORCE)?;
    assert!(is_done && printed.contains("leads now"), "{printed}");
    Ok(())
}

fn proxy_arp(cluster: &mut Cluster, leader: &str, other: &str) -> Outcome {
    replace(cluster, &[leader, other])?;
    // Disable the kernel's random proxy ARP delay, so that the proxy answers every probe in time.
    let proxy = cluster.client();
    proxy.sysctl("net/ipv4/neigh/eth0/proxy_delay", "0")?;
    for setting in ["forwarding", "proxy_arp_pvlan"] {
        proxy.sysctl(&format!("net/ipv4/conf/eth0/{setting}"), "1")?;
    }
    // Returns the severity of `doctor`'s finding about the VIP, first with and then without
    // `CAP_NET_RAW`, which sending ARP requires.
    let levels = |cluster: &Cluster| -> Outcome<Vec<String>> {
        let host = cluster.host(other)?;
        let mut levels = Vec::new();
        for rights in ["+net_raw", "-net_raw"] {
            host.namespace()
                .ip(&["neighbour", "flush", "dev", "eth0"])?;
            let mut command = host.command("setpriv");
            command.args([
                &format!("--bounding-set={rights}"),
                "--inh-caps=-all",
                DAEMON,
            ]);
            let file = host.directory().join("vip-manager.yml");
            command
                .args(["doctor", "--json", "--manage-vip", "--config"])
                .arg(file);
            let (_, found) = run_doctor(&mut command)?;
            let about_address = found.iter().filter(|finding| finding["about"] == "address");
            levels.extend(
                about_address
                    .map(|finding| finding["level"].as_str().unwrap_or_default().to_owned()),
            );
        }
        Ok(levels)
    };
    set_address(cluster, leader, "add")?;
    assert_eq!(levels(cluster)?, ["warning"; 2]);
    refused(cluster, other, &FORCE, "on the machine with the MAC")?;
    set_address(cluster, leader, "del")?;
    assert_eq!(levels(cluster)?, ["ok"; 2]);
    let (is_done, printed) = run(cluster, other, &FORCE)?;
    assert!(is_done && printed.contains("leads now"), "{printed}");
    for host in [other, leader] {
        cluster.stop_daemon(host)?;
    }
    let began = start_with_key(cluster, other, "new")?;
    wait_until_added(cluster, other, began)
}

fn overtaken(cluster: &mut Cluster, leader: &str, other: &str) -> Outcome {
    replace(cluster, &[leader, other])?;
    let (host, key) = (cluster.host(other)?, cluster.key());
    let flags = host.agent().key(key)?.ok_or("no key")?.flags;
    let mut command = host.command(DAEMON);
    let mut running = command
        .args(FORCE)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    // The command prints its first line after reading the trigger key and before probing the VIP.
    // Change the key at that point.
    BufReader::new(running.stdout.as_mut().ok_or("no output")?).read_line(&mut String::new())?;
    host.agent()
        .put(&format!("/v1/kv/{key}?flags={flags}"), other)?;
    let printed = String::from_utf8(running.wait_with_output()?.stderr)?;
    assert!(
        printed.contains("the trigger key changed while this command ran"),
        "{printed}"
    );
    assert!(host.agent().key(&format!("{key}/voters"))?.is_some());
    Ok(())
}

fn several(cluster: &mut Cluster, leader: &str, other: &str) -> Outcome {
    replace(cluster, &[leader, other])?;
    let (is_done, printed) = run(cluster, other, &["failover", "--force", cluster.key()])?;
    assert!(is_done, "{printed}");
    let printed = forced(cluster, other)?;
    for group in cluster.groups() {
        assert_eq!(
            printed.contains(group.key()),
            group.key() != cluster.key(),
            "{printed}"
        );
    }
    Ok(())
}

/// Kills the daemons on `hosts`, and waits until Consul has freed the locks. They are all frozen
/// first, so that none notices the death of another.
fn lose(cluster: &mut Cluster, hosts: &[&str]) -> Outcome {
    hosts
        .iter()
        .try_for_each(|host| cluster.freeze_daemon(host))?;
    hosts
        .iter()
        .try_for_each(|host| cluster.kill_daemon(host))?;
    for group in cluster.groups() {
        until("the lock to be free", LIMIT, || {
            match cluster.hosts()[0].agent().key(group.key()) {
                Ok(Some(key)) if key.session.is_none() => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })?;
    }
    Ok(())
}

/// Simulates replacing `hosts` by rebooting them with a different machine ID. Waits until `status`
/// on each shows the countdown of the failover wait.
fn replace(cluster: &mut Cluster, hosts: &[&str]) -> Outcome {
    lose(cluster, hosts)?;
    for host in hosts {
        let id = cluster.host(host)?.directory().join("machine-id");
        std::fs::write(id, "0123456789abcdef0123456789abcdef\n")?;
        let script = r#"mount --bind {directory}/machine-id /etc/machine-id && exec "$0" "$@""#;
        let program = Program::new("unshare")
            .args(["--mount", "sh", "-c", script, DAEMON])
            .args(["--vip-manager-config={config}", "--manage-vip"])
            .with_site_times();
        cluster.install_daemon(host, program)?;
        cluster.reboot(host)?;
    }
    for host in hosts {
        until("status to explain the wait", LIMIT, || {
            let (is_led, printed) =
                run(cluster, host, &["status"]).map_err(|error| error.to_string())?;
            let is_ready = printed.contains("(this host)  standby");
            let explains = printed.contains(COMMAND)
                && (printed.contains(" s left") || printed.contains(" s more"));
            (is_ready && explains && !is_led)
                .then_some(())
                .ok_or(printed)
        })?;
    }
    Ok(())
}

pub(crate) fn set_address(cluster: &Cluster, host: &str, verb: &str) -> Outcome {
    let vip = cluster.vip();
    let address = format!("{vip}/{}", if vip.is_ipv6() { 128 } else { 32 });
    let mut words = vec!["address", verb, &address, "dev", "eth0"];
    words.extend(vip.is_ipv6().then_some("nodad"));
    cluster.host(host)?.namespace().ip(&words)?;
    Ok(())
}

fn forced(cluster: &Cluster, host: &str) -> Outcome<String> {
    let (is_done, printed) = run(cluster, host, &FORCE)?;
    assert!(is_done && printed.contains("leads now"), "{printed}");
    cluster.wait_for_answers(Instant::now(), LIMIT)?;
    Ok(printed)
}

fn refused(cluster: &Cluster, host: &str, words: &[&str], why: &str) -> Outcome {
    let agent = cluster.host(host)?.agent();
    let value = || {
        agent
            .key(cluster.key())
            .map(|key| key.and_then(|key| key.value))
    };
    let before = value()?;
    let (is_done, printed) = run(cluster, host, words)?;
    assert!(!is_done && printed.contains(why), "{printed}");
    assert_eq!(value()?, before);
    Ok(())
}

/// Runs `vip-elector` with the arguments `words` and the settings of the host's daemon. Returns
/// whether it succeeded, and its stdout and stderr.
pub(crate) fn run(cluster: &Cluster, host: &str, words: &[&str]) -> Outcome<(bool, String)> {
    let output = cluster.host(host)?.command(DAEMON).args(words).output()?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok((output.status.success(), printed))
}
