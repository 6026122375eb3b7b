//! Tests of removing and changing VIPs while a host is off or has not yet run `join`, and of
//! reusing those VIPs and their group names.

use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::observer::measure;
use vip_lab::parts::Part;

use crate::changes::{set_up, update};
use crate::hosts::Hosts;
use crate::setup::{HAPROXY, NAMES, is_refused, trial, until_ready, watch};
use crate::site::Outcome;

const JOIN: &str = "vip-elector join $(hostname).join";
pub(crate) const VERDICT: &str = "vip-elector status --check --daemon=vip/api || true";
const WAITS: &str = "...no leader: ...the machine with the MAC...";

pub(crate) fn trials() -> Vec<Trial> {
    let of = |name, etcd, test| trial(name, ("setup.md", NAMES), etcd, HAPROXY, test);
    vec![
        of(
            "removed::host_that_was_off_during_vip_removal_does_not_add_that_vip",
            Part::Etcd,
            missed_changes,
        ),
        of(
            "removed::group_name_reused_while_host_is_off_is_treated_as_new",
            Part::Etcd34,
            name_while_off,
        ),
        of(
            "removed::reused_group_name_does_not_disturb_running_leader",
            Part::Etcd35,
            name_while_leader_runs,
        ),
        of(
            "removed::reused_group_name_is_treated_as_new_if_last_leader_was_lost",
            Part::Etcd,
            name_after_loss,
        ),
        of(
            "removed::join_on_leader_waits_until_standby_has_found_new_vip_unused",
            Part::Etcd,
            changed_by_flag,
        ),
        of(
            "removed::certificate_renewal_does_not_mark_manually_restored_vip_as_removed",
            Part::Etcd,
            renewal,
        ),
    ]
}

fn missed_changes(hosts: &mut Hosts) -> Outcome {
    crate::setup::init(hosts)?;
    hosts.everywhere(JOIN)?;
    update(
        hosts,
        "--name api --ip 192.168.227.201/24 --ip 192.168.227.202/24 --ip 192.168.227.203/24",
    )?;
    hosts.everywhere(JOIN)?;
    until_ready(hosts)?;

    hosts.machines[1].shut_down()?;
    update(
        hosts,
        "--change-ip 192.168.227.201=192.168.227.204 --remove-ip 192.168.227.202",
    )?;
    let cost = "...warning: this host is the leader of api, and no standby is ready for 192.168.227.204...";
    hosts.shows("lb1", JOIN, cost)?;
    until_has(hosts, "lb1", "34")?;
    hosts.machines[1].power_on()?;
    hosts.run("lb1", "systemctl stop vip-elector@api")?;
    until_has(hosts, "lb2", "3")?;
    let why = "AT RISK: ...192.168.227.201, 192.168.227.202 ...removed from the group...vip-elector join lb2.join...";
    hosts.shows("lb2", VERDICT, why)?;
    hosts.run("lb1", "systemctl start vip-elector@api")?;
    hosts.run("lb2", "systemctl stop vip-elector@api")?;
    until_has(hosts, "lb1", "34")?;

    // lb2's config still lists the old VIP, but the machine that answers for it is an unrelated
    // server. Changing back must therefore be refused.
    other_server(hosts, "add", 1)?;
    update(hosts, "--change-ip 192.168.227.204=192.168.227.201")?;
    is_refused(hosts, "lb1", "lb1.join", &["227.201 is in use"])?;
    other_server(hosts, "del", 1)?;
    hosts.run("lb1", JOIN)?;
    until_has(hosts, "lb1", "13")?;
    let log = "journalctl --unit vip-elector@api";
    hosts.shows("lb1", log, "...192.168.227.201 is new to the group...")?;
    hosts.run("lb2", JOIN)?;
    hosts.run("arb", JOIN)?;
    until_ready(hosts)
}

fn changed_by_flag(hosts: &mut Hosts) -> Outcome {
    two_groups(hosts)?;
    hosts.shows(
        "lb1",
        "vip-elector switchover lb1 --daemon=vip/api || true; ip -brief address",
        "...227.201/32...",
    )?;
    let (addresses, since) = (watch(hosts)?, Instant::now());
    update(hosts, "--change-ip 192.168.227.201=192.168.227.202")?;
    hosts.run("arb", JOIN)?;
    hosts.run("lb2", JOIN)?;
    hosts.run("lb1", JOIN)?;
    until_has(hosts, "lb2", "2")?;
    let events = addresses.events()?;
    let tenures = [201, 202].map(|last| measure::tenures(&events, [192, 168, 227, last].into()));
    // A new VIP is probed for 8 s before it is added. The standby must have done that in advance,
    // so that the gap is shorter.
    let gap = measure::gap(&tenures.concat(), since..Instant::now());
    assert!(gap < Duration::from_secs(2), "{gap:?}");
    until_ready(hosts)
}

fn renewal(hosts: &mut Hosts) -> Outcome {
    two_groups(hosts)?;
    update(hosts, "--change-ip 192.168.227.201=192.168.227.202")?;
    hosts.everywhere(JOIN)?;
    // Simulate a change made by version 0.6, which left no record or tombstone in etcd.
    std::fs::copy(
        Part::Etcdctl.path()?,
        hosts.machines[0].path("/opt/etcdctl"),
    )?;
    let forget = "cd /etc/vip-elector/etcd; for keys in vip-elector-steps/ vip/api/removed/; do
        /opt/etcdctl --cacert ca.pem --cert cert.pem --key key.pem --endpoints 192.168.227.11:8579 del --prefix $keys; done";
    hosts.run("lb1", forget)?;
    hosts.everywhere(
        "sed -i s/227.202/227.201/ /etc/vip-elector/api.yml; systemctl reload vip-elector@api",
    )?;
    hosts.shows("lb1", VERDICT, "READY...")?;

    update(hosts, "")?;
    hosts.everywhere(JOIN)?;
    hosts.shows(
        "lb1",
        "vip-elector resume --ip 192.168.227.201",
        "...is not removed",
    )?;

    // Once no host is configured with the old VIP, `join` must write its missing tombstone.
    hosts.everywhere(
        "sed -i s/227.201/227.202/ /etc/vip-elector/api.yml; systemctl reload vip-elector@api",
    )?;
    hosts.shows("lb1", VERDICT, "READY...")?;
    hosts.run("lb1", JOIN)?;
    hosts.shows(
        "lb1",
        "vip-elector retire --ip 192.168.227.201",
        "...is removed already",
    )
}

fn name_while_off(hosts: &mut Hosts) -> Outcome {
    two_groups(hosts)?;
    hosts.machines[1].shut_down()?;
    until_has(hosts, "lb1", "1")?;
    update(hosts, "--remove-ip 192.168.227.201")?;
    hosts.run("lb1", JOIN)?;

    other_server(hosts, "add", 1)?;
    update(hosts, "--name api --ip 192.168.227.201/24")?;
    hosts.run("lb1", JOIN)?;
    hosts.shows("lb1", VERDICT, WAITS)?;
    hosts.machines[1].power_on()?;
    hosts.shows("lb2", VERDICT, WAITS)?;
    until_has(hosts, "lb1", "")?;
    until_has(hosts, "lb2", "")?;
    other_server(hosts, "del", 1)?;
    hosts.shows("lb1", VERDICT, "READY...")
}

/// Reuses the name of a removed group whose last leader died. Another server takes the VIP just
/// after `join` has found it free, so only the daemon's own probe can detect the conflict.
fn name_after_loss(hosts: &mut Hosts) -> Outcome {
    two_groups(hosts)?;
    std::fs::copy(
        Part::Etcdctl.path()?,
        hosts.machines[0].path("/opt/etcdctl"),
    )?;
    let get = |name| {
        format!(
            "cd /etc/vip-elector/etcd; echo \"<$(/opt/etcdctl --cacert ca.pem --cert cert.pem --key key.pem --endpoints 192.168.227.11:8579 get --print-value-only vip/api/{name} 2>&1)>\""
        )
    };
    hosts.run("lb1", "systemctl stop vip-elector@api")?;
    until_has(hosts, "lb2", "1")?;
    update(hosts, "--remove-ip 192.168.227.201")?;
    hosts.run("lb1", JOIN)?;
    hosts.run("arb", JOIN)?;
    hosts.shows("lb1", &get("holder"), r#"<{"value":"lb2"}>"#)?;
    hosts.machines[1].power_off();
    hosts.shows("lb1", &get("lock"), "<>")?;

    update(hosts, "--name api --ip 192.168.227.201/24")?;
    hosts.run("lb1", &format!("{JOIN} >/join.log 2>&1 &"))?;
    hosts.shows("lb1", "ls /etc/vip-elector/api.yml", "...api.yml")?;
    other_server(hosts, "add", 1)?;
    hosts.shows("lb1", VERDICT, WAITS)?;
    until_has(hosts, "lb1", "")
}

fn name_while_leader_runs(hosts: &mut Hosts) -> Outcome {
    two_groups(hosts)?;
    hosts.run("lb1", "systemctl stop vip-elector@api")?;
    until_has(hosts, "lb2", "1")?;
    let losses =
        "journalctl --unit vip-elector@api | grep -c 'LOCK LOST\\|address removed' || true";
    let before = hosts.run("lb2", losses)?;
    update(hosts, "--remove-ip 192.168.227.201")?;
    hosts.run("lb1", JOIN)?;
    hosts.run("lb2", "cp lb2.join removal.join")?;

    other_server(hosts, "add", 2)?;
    update(
        hosts,
        "--name api --ip 192.168.227.201/24 --ip 192.168.227.202/24",
    )?;
    is_refused(hosts, "lb1", "lb1.join", &["227.202 is in use"])?;
    other_server(hosts, "del", 2)?;
    hosts.run("lb1", JOIN)?;
    until_has(hosts, "lb2", "1")?;
    assert_eq!(hosts.run("lb2", losses)?, before);

    // This older join file predates the VIP's re-addition, and must not remove the VIP again.
    hosts.run("lb2", "vip-elector join removal.join")?;
    until_has(hosts, "lb1", "12")?;
    let output = hosts.run("lb1", "vip-elector status --json --daemon=vip/api || true")?;
    assert!(
        output.contains("no-standby") && !output.contains("removed-address"),
        "{output}"
    );
    hosts.run("lb2", JOIN)?;
    hosts.run("arb", JOIN)?;
    until_ready(hosts)
}

fn two_groups(hosts: &Hosts) -> Outcome {
    set_up(hosts, "")?;
    hosts.run("client", "rm -r ca; mv second/ca .")?;
    until_ready(hosts)
}

/// Adds or deletes (as `verb` says) `192.168.227.20<digit>` on the client, which acts as an
/// unrelated server that ignores pings.
pub(crate) fn other_server(hosts: &Hosts, verb: &str, digit: u8) -> Outcome {
    let script = format!(
        "echo 1 >/proc/sys/net/ipv4/icmp_echo_ignore_all; ip address {verb} 192.168.227.20{digit}/32 dev eth0"
    );
    hosts.run("client", &script).map(drop)
}

/// Waits until the `api` group's VIPs on `host` are exactly those whose last digits are listed in
/// `digits`.
pub(crate) fn until_has(hosts: &Hosts, host: &str, digits: &str) -> Outcome {
    let list = r#"echo "<$(ip -brief address | grep -oP '227\.20\K[1-9]' | sort | tr -d '\n')>""#;
    hosts.shows(host, list, &format!("<{digits}>"))
}
