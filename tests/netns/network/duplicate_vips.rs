//! Tests in which another machine (the "printer") uses some of a group's VIPs. The group has more
//! VIPs than the probe before a takeover covers.

use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Program, Setup};

use crate::DAEMON;
use crate::config::changed_vips::until_recorded;
use crate::failover::forced::{LIMIT, Outcome, run};
use crate::vip::interference::ip;

const FILE: &str = "ip: 10.77.0.200/24
interface: eth0
trigger-key: service/demo/leader
trigger-value: {host}
dcs-type: consul
vip-elector:
  manage-vip: true
  listen: 0.0.0.0:8548
  service-port: 8548
  addresses: [10.77.0.201, 10.77.0.202, 10.77.0.203, 10.77.0.204, 10.77.0.205, 10.77.0.206, 10.77.0.207, 10.77.0.208]
";

pub(crate) fn trials() -> Vec<Trial> {
    let setup = |file: String| {
        let daemon = Program::new(DAEMON).args(["--config={directory}/group.yml"]);
        let setup = Setup::new()
            .servers(1)
            .store_apart()
            .daemon(daemon.with_site_times());
        setup.file("group.yml", file)
    };
    vec![
        Trial::test(
            "no_leader_adds_vip_while_another_machine_uses_it",
            move || Ok(setup(FILE.to_owned()).run(with_printer)?),
        ),
        Trial::test("one_conflicting_vip_does_not_delay_other_vips", move || {
            let more = Vec::from_iter((160..200).map(|last| format!(", 10.77.0.{last}")));
            Ok(setup(FILE.replace(']', &(more.concat() + "]"))).run(among_many)?)
        }),
        Trial::test(
            "vip_configured_only_on_standby_is_not_reported_as_missing",
            move || {
                let file = FILE.split("  addresses:").next().unwrap_or_default();
                Ok(setup(file.to_owned()).run(rolled_out)?)
            },
        ),
    ]
}

fn rolled_out(cluster: &mut Cluster, leader: &str) -> Outcome {
    let standby = cluster
        .others(leader)
        .next()
        .ok_or("no standby")?
        .name()
        .to_owned();
    cluster.stop_daemon(&standby)?;
    let file = cluster.host(&standby)?.directory().join("group.yml");
    let text = std::fs::read_to_string(&file)? + "  addresses: [10.77.0.201]\n";
    std::fs::write(file, text)?;
    cluster.start_daemon(&standby)?;
    until_output(cluster, &standby, "--json", "have different VIPs")?;
    until_output(cluster, &standby, "--json", "\"address-answers\": true")
}

fn with_printer(cluster: &mut Cluster, first: &str) -> Outcome {
    let others = Vec::from_iter(cluster.others(first).map(|host| host.name().to_owned()));
    let (second, printer) = (&others[0], &others[1]);
    // Wait until the store records the VIPs as served. Otherwise they would be held back as newly
    // configured, not as duplicates.
    until_recorded(cluster, "10.77.0.208")?;
    for host in [printer, second, first] {
        cluster.stop_daemon(host)?;
    }
    cluster.renumber(printer, [10, 77, 0, 77].into())?;
    set(cluster, printer, "add", "18")?;
    let link = ip(cluster, printer, "-brief link show eth0")?;
    let mac = link.split_whitespace().nth(2).ok_or("no MAC")?;
    let named = format!("10.77.0.201 is not added, because the machine with the MAC {mac}");

    cluster.start_daemon(first)?;
    until_has(cluster, first, "0234567")?;
    cluster.start_daemon(second)?;
    for host in [first, second] {
        until_output(cluster, host, "--check", &named)?;
    }
    until_output(cluster, first, "--json", "\"lock-delay-ms\": 2000")?;
    // The printer does not listen on the service port. The standby must not report that as a fault
    // of the leader.
    until(|| {
        let key = format!("service/demo/leader/reports/{second}");
        let report = cluster.host(first)?.store_client().key(&key)?;
        let report = report.and_then(|report| report.value).unwrap_or_default();
        Ok((report.contains("\"answered-by\":\"host\""), report))
    })?;

    // The duplicates must stay excluded across a handover, and then across a restart of the leader.
    cluster.stop_daemon(first)?;
    until_has(cluster, second, "0234567")?;
    cluster.kill_daemon(second)?;
    let from = cluster.host(second)?.log().len();
    cluster.start_daemon(second)?;
    cluster.host(second)?.log().wait_for(&named, from, LIMIT)?;
    until_has(cluster, second, "0234567")?;

    let removed = Instant::now();
    set(cluster, printer, "delete", "1")?;
    until_has(cluster, second, "01234567")?;
    assert!(removed.elapsed() >= Duration::from_secs(3));

    // A machine that has every probed VIP may be a previous leader, even if only one of the VIPs
    // replies to pings. The daemon must then add none of them.
    cluster.stop_daemon(second)?;
    set(cluster, printer, "add", "01234567")?;
    ip(
        cluster,
        printer,
        "rule add priority 1 from 10.77.0.200 lookup main",
    )?;
    ip(
        cluster,
        printer,
        "rule add priority 2 from 10.77.0.192/27 ipproto 1 blackhole",
    )?;
    cluster.start_daemon(second)?;
    until_output(cluster, second, "--check", "the VIP is still in use")?;
    until_has(cluster, second, "")
}

/// Checks that one duplicate does not delay the other VIPs. If they were all probed at the slow
/// rate used for a duplicate, the last one would take over 20 s to come up.
fn among_many(cluster: &mut Cluster, first: &str) -> Outcome {
    let others = Vec::from_iter(cluster.others(first).map(|host| host.name().to_owned()));
    let (second, printer) = (&others[0], &others[1]);
    until_recorded(cluster, "10.77.0.199")?;
    cluster.stop_daemon(printer)?;
    cluster.renumber(printer, [10, 77, 0, 77].into())?;
    cluster.stop_daemon(second)?;
    cluster.stop_daemon(first)?;
    set(cluster, printer, "add", "1")?;
    cluster.start_daemon(second)?;
    let until_up = |address: &str| {
        until(|| {
            let shown = ip(cluster, second, "-brief address show eth0")?;
            assert!(!shown.contains("10.77.0.201/"), "{shown}");
            Ok((shown.contains(address), shown))
        })
    };
    until_up("10.77.0.200/")?;
    let began = Instant::now();
    until_up("10.77.0.199/")?;
    assert!(began.elapsed() < Duration::from_secs(10));
    let log = cluster.host(second)?.log().tail(1000);
    assert_eq!(log.matches("is not added").count(), 1, "{log}");
    Ok(())
}

/// Adds or deletes (as `verb` says) the address `10.77.0.20N` on `host` for each digit N in
/// `digits`.
fn set(cluster: &Cluster, host: &str, verb: &str, digits: &str) -> Outcome {
    for digit in digits.chars() {
        ip(
            cluster,
            host,
            &format!("address {verb} 10.77.0.20{digit}/32 dev eth0"),
        )?;
    }
    Ok(())
}

/// Waits until `host` has the address `10.77.0.20N` for each digit N in `digits`. Panics if it has
/// any other address of that range in the meantime.
pub(crate) fn until_has(cluster: &Cluster, host: &str, digits: &str) -> Outcome {
    until(|| {
        let shown = ip(cluster, host, "-brief address show eth0")?;
        let has = |digit: &char| shown.contains(&format!("10.77.0.20{digit}/"));
        let held = String::from_iter(('0'..='8').filter(has));
        assert!(held.chars().all(|digit| digits.contains(digit)), "{shown}");
        Ok((held == digits, shown))
    })
}

fn until_output(cluster: &Cluster, host: &str, flag: &str, words: &str) -> Outcome {
    until(|| {
        let (_, output) = run(cluster, host, &["status", flag])?;
        Ok((output.contains(words), output))
    })
}

fn until(look: impl Fn() -> Outcome<(bool, String)>) -> Outcome {
    let end = Instant::now() + LIMIT;
    loop {
        match look()? {
            (true, _) => return Ok(()),
            (false, seen) if Instant::now() > end => return Err(seen.into()),
            (false, _) => sleep(Duration::from_millis(200)),
        }
    }
}
