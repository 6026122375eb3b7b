//! Tests that a fourth host, which runs no etcd, can join a running site and leave it again as
//! docs/setup.md describes.

use libtest_mimic::Trial;
use vip_lab::observer::measure;
use vip_lab::parts::Part;

use crate::hosts::{Hosts, VIP};
use crate::setup::{HAPROXY, NAMES, STATE, init, is_refused, lead, trial, until_ready, watch};
use crate::site::Outcome;

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "additional_host_joins_leads_and_leaves_without_being_reported_missing",
            ("setup.md", ["lb1", "lb2", "arb", "lb3"]),
            Part::Etcd34,
            HAPROXY,
            comes_and_goes,
        )
        .with_ignored_flag(!std::path::Path::new("/usr/sbin/nft").exists()),
        trial(
            "removed_host_is_drained_until_it_is_added_again_and_joins",
            ("setup.md", ["lb1", "lb2", "arb", "lb3"]),
            Part::Etcd,
            HAPROXY,
            is_removed_and_added_again,
        ),
    ]
}

fn comes_and_goes(hosts: &mut Hosts) -> Outcome {
    let addresses = watch(hosts)?;
    init(hosts)?;
    for name in NAMES {
        let output = hosts.run(name, "vip-elector join $(hostname).join")?;
        assert!(!output.contains("DOWN"), "{output}");
    }
    hosts.run("lb3", "install -D /bin/false /usr/local/sbin/etcd")?;
    let before = hosts.run("lb3", STATE)?;
    // The first machine to join with a changed VIP must check that the VIP is free, even though it
    // has no existing config file to update.
    hosts.run("client", "ip address add 192.168.227.209/32 dev eth0")?;
    hosts.run("client", &format!("vip-elector init --update ca --add-host lb3=192.168.227.14 --change-ip {VIP}=192.168.227.209 --output taken; scp taken/lb3.join lb3:taken.join"))?;
    is_refused(hosts, "lb3", "taken.join", &["227.209 is in use"])?;
    hosts.follow("Add a host")?;
    // Delete the backup that the manual's steps made of the package's example config file.
    hosts.run("lb3", "rm /etc/vip-elector/vip.yml~")?;
    assert_eq!(measure::tenures(&addresses.events()?, VIP).len(), 1);
    hosts.run("lb3", "test ! -e /var/lib/vip-elector-etcd")?;
    // A new certificate is valid from 1970. With 20 days left it must not be reported as about to
    // expire.
    hosts.run(
        "client",
        "vip-elector init --update third/ca --days 20 --output short; scp short/lb3.join lb3:",
    )?;
    hosts.shows("lb3", "vip-elector join lb3.join", "...READY: ...")?;
    is_refused(hosts, "lb3", "--repair", &["runs no private etcd"])?;
    hosts.run("client", "vip-elector init --ip 192.168.227.201/24 --host lb3=192.168.227.14 --output other; scp other/lb3.join lb3:other.join")?;
    is_refused(
        hosts,
        "lb3",
        "other.join",
        &["already joined with a different site"],
    )?;

    // lb3 leaves twice: first as the leader, and then while it is drained and unhealthy.
    lead(hosts, "lb3")?;
    for first in [
        "true",
        "vip-elector join lb3.join; sed -i /health-mode/d /etc/vip-elector/vip.yml; vip-elector reload
         vip-elector drain; systemctl stop haproxy; sleep 3",
    ] {
        let output = hosts.run("lb3", &format!("{first}; vip-elector leave --force"))?;
        assert!(output.contains("lb3 is retired"), "{output}");
        assert_eq!(hosts.run("lb3", STATE)?, before);
        assert_eq!(hosts.run("lb3", "nft list tables")?.trim(), "", "{output}");
        until_ready(hosts)?;
        hosts.shows("lb1", "vip-elector status | grep -c '^ *lb3' || true", "0")?;
    }
    Ok(())
}

fn is_removed_and_added_again(hosts: &mut Hosts) -> Outcome {
    let update = |flags: &str| hosts.run("client", &format!("vip-elector init --update {flags}"));
    let join = |host: &str, folder: &str| {
        hosts.run("client", &format!("scp {folder}/{host}.join {host}:"))?;
        hosts.run(host, &format!("vip-elector join {host}.join"))
    };
    let is_drained = || {
        let drained = "...lb3 ... drained by init --remove-host...";
        hosts.shows("lb1", "vip-elector status", drained)?;
        assert!(hosts.run("lb1", "vip-elector switchover lb3").is_err());
        Outcome::Ok(())
    };
    init(hosts)?;
    NAMES
        .iter()
        .try_for_each(|name| join(name, ".").map(drop))?;
    hosts.follow("Add a host")?;
    hosts.run("lb3", "systemctl stop vip-elector@vip")?;
    let steps = update("third/ca --output removed --remove-host lb3")?;
    assert!(steps.contains("join on each remaining machine"), "{steps}");
    join("arb", "removed")?;
    hosts.run("lb3", "systemctl start vip-elector@vip")?;
    is_drained()?;

    // Neither the removed host's old file nor another machine's new one lifts the drain.
    update("removed/ca --output again --add-host lb3=192.168.227.14")?;
    join("lb3", "third")?;
    join("lb1", "again")?;
    is_drained()?;

    // Once the host has joined, a file that still says that it is removed has no effect.
    join("lb3", "again")?;
    join("lb2", "removed")?;
    lead(hosts, "lb3")?;

    // While only the removed host can lead, it keeps the VIP. A later `join` drains it.
    update("again/ca --output twice --remove-host lb3")?;
    for host in ["lb1", "lb2"] {
        hosts.run(host, "systemctl stop vip-elector@vip")?;
    }
    let output = join("arb", "removed")?;
    assert!(!output.contains("was not drained"), "{output}");
    let output = join("arb", "twice")?;
    assert!(output.contains("lb3 was not drained"), "{output}");
    hosts.shows("lb3", "ip address | grep -c 227.200", "1")?;
    for host in ["lb1", "lb2"] {
        hosts.run(host, "systemctl start vip-elector@vip")?;
    }
    until_ready(hosts)?;
    join("lb2", "twice")?;
    let output = join("lb1", "twice")?;
    assert!(!output.contains("Not done yet"), "{output}");
    is_drained()?;
    hosts.shows("lb3", "ip address | grep -c 227.200 || true", "0")
}
