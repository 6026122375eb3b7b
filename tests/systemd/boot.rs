//! Boots a machine on which an instance of each shipped unit fails to start, and checks that the
//! boot is not held up.

use libtest_mimic::Trial;
use vip_lab::parts::Part;

use crate::hosts::Hosts;
use crate::setup::{HAPROXY, NAMES, init, trial};
use crate::site::Outcome;

const DAEMONS: [&str; 3] = ["vip-elector", "vip-elector@late", "vip-elector-follow@pg"];

/// A script that gives each service a different fault. The follower `pg` lacks its capabilities, so
/// systemd keeps restarting it. The follower `typo` has an invalid config file, and is not
/// restarted.
const BREAK: &str = r#"cd /etc/vip-elector
group() { printf 'ip: 192.168.227.%s\nnetmask: 24\ninterface: eth0\ntrigger-key: service/%s/leader\ndcs-type: consul\n' $1 $1; }
{ group 201; echo 'vip-elector: {lock-delay: 2, peer-listen: "0.0.0.0:8560"}'; } >/etc/vip-manager.yml
{ group 202; echo 'vip-elector: {peer-listen: "0.0.0.0:8562"}'; } >follow/pg.yml
{ group 203 | sed s/eth0/late0/; echo 'vip-elector: {manage-vip: true, peer-listen: "0.0.0.0:8561"}'; } >late.yml
echo 'ip: nonsense' >follow/typo.yml
echo ETCD_ELECTION_TIMEOUT=nonsense >>etcd/etcd.env
cd /etc/systemd/system
service() { printf '[Unit]\nAfter=%s\n[Service]\nExecStart=/bin/sleep 999\n[Install]\nWantedBy=multi-user.target\n' "$2" >$1.service; }
service patroni basic.target
service ordered 'vip-elector.service vip-elector@late.service vip-elector-etcd.service'
service late multi-user.target
mkdir vip-elector-follow@pg.service.d vip-elector@groupless.service.d
printf '[Service]\nCapabilityBoundingSet=\n' >vip-elector-follow@pg.service.d/none.conf
printf '[Service]\nSupplementaryGroups=missing\n' >vip-elector@groupless.service.d/group.conf
systemctl enable patroni ordered late vip-elector vip-elector@{late,groupless} vip-elector-follow@{pg,typo}"#;

const REPAIR: &str = "sed -i 's/delay: 2,/delay: 2s,/' /etc/vip-manager.yml
cd /etc/vip-elector
rm -r /etc/systemd/system/vip-elector-follow@pg.service.d; systemctl daemon-reload
sed -i /nonsense/d etcd/etcd.env
ip link add late0 up type veth";

/// A script that wraps `sleep` and `systemctl`, to log when a unit calls them after its main
/// process has exited.
const OBSERVE: &str = r#"for program in sleep systemctl; do
    install -D /dev/stdin /usr/local/sbin/$program <<EOF
#!/bin/sh
[ -z "\$SERVICE_RESULT" ] || echo $program >>/dev/shm/delays
exec /bin/$program "\$@"
EOF
done"#;

pub(crate) fn trials() -> Vec<Trial> {
    vec![trial(
        "failing_daemons_do_not_block_boot_and_start_later_automatically",
        ("setup.md", NAMES),
        Part::Etcd34,
        HAPROXY,
        |hosts| {
            init(hosts)?;
            hosts.everywhere("vip-elector join $(hostname).join")?;
            boots(hosts)?;
            restarts_at_once(hosts)?;
            hands_over(hosts)
        },
    )]
}

fn boots(hosts: &mut Hosts) -> Outcome {
    hosts.run("lb1", BREAK)?;
    hosts.machines[0].shut_down()?;
    hosts.machines[0].power_on()?;
    for unit in ["patroni", "ordered", "late"] {
        hosts.shows("lb1", &format!("systemctl is-active {unit}"), "active")?;
    }
    hosts.run("lb1", "systemctl stop vip-elector@groupless")?;
    let retried = || DAEMONS.into_iter().chain(["vip-elector-etcd"]);
    for unit in retried() {
        let is_retried = format!("test $(systemctl show -P NRestarts {unit}) -ge 3");
        hosts.shows("lb1", &is_retried, "")?;
    }
    assert!(hosts.run("lb1", "systemctl start vip-elector").is_err());

    hosts.run("lb1", REPAIR)?;
    for unit in retried() {
        hosts.shows("lb1", &format!("systemctl is-active {unit}"), "active")?;
    }
    for (property, value) in [
        ("ActiveState", "failed"),
        ("ExecMainStatus", "64"),
        ("NRestarts", "0"),
    ] {
        let show = format!("systemctl show -P {property} vip-elector-follow@typo");
        hosts.shows("lb1", &show, value)?;
    }
    Ok(())
}

/// Checks that after a SIGKILL or an upgrade (SIGUSR2), each unit restarts without sleeping or
/// calling `systemctl`. After an abort it does both.
fn restarts_at_once(hosts: &Hosts) -> Outcome {
    hosts.run("lb1", OBSERVE)?;
    for unit in DAEMONS {
        hosts.shows("lb1", &format!("systemctl show -P RestartUSec {unit}"), "0")?;
        for (signal, delays) in [("KILL", ""), ("USR2", ""), ("ABRT", "systemctl sleep")] {
            let pid = format!("systemctl show -P MainPID {unit}");
            let old = hosts.run("lb1", &pid)?;
            let old = old.trim();
            hosts.run("lb1", &format!(": >/dev/shm/delays; kill -{signal} {old}"))?;
            let is_back = format!("test $({pid}) != {old}; systemctl is-active {unit}");
            hosts.shows("lb1", &is_back, "active")?;
            hosts.shows("lb1", "cat /dev/shm/delays", delays)?;
        }
    }
    Ok(())
}

fn hands_over(hosts: &mut Hosts) -> Outcome {
    let take = "vip-elector switchover lb1 --daemon=vip/vip || true; ip -brief address";
    hosts.shows("lb1", take, "...192.168.227.200/32...")?;
    hosts.shows("lb2", "vip-elector status --check", "READY...")?;
    hosts.run("lb1", "mkdir -p /var/log/journal; journalctl --flush")?;
    let cursor = hosts.run(
        "lb1",
        "journalctl -n1 --show-cursor | sed -n 's/^-- cursor: //p'",
    )?;
    hosts.machines[0].shut_down()?;
    hosts.shows("lb2", "ip -brief address", "...192.168.227.200/32...")?;

    let journal = hosts.machines[0].path("/var/log/journal");
    let output = format!(
        "journalctl -o cat -D {} --after-cursor='{}'",
        journal.display(),
        cursor.trim()
    );
    hosts.shows("client", &output, "...handed...lb2...")?;
    hosts.shows(
        "client",
        &output,
        "...Stopped vip-elector@vip.service...Stopping vip-elector-etcd...",
    )?;
    for unit in DAEMONS {
        hosts.shows(
            "client",
            &output,
            &format!("...Stopped {unit}.service...Stopped target basic..."),
        )?;
    }
    Ok(())
}
