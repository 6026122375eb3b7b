//! Tests that a service started and stopped by notify scripts survives the migration from a real
//! keepalived, and later upgrades of the daemon.

use libtest_mimic::Trial;
use vip_lab::parts::Part;

use crate::hosts::Hosts;
use crate::setup;
use crate::site::Outcome;

pub(crate) fn trials() -> Vec<Trial> {
    vec![setup::trial(
        "service_controlled_by_scripts_survives_migration_and_upgrade",
        ("keepalived.md", ["web1", "web2", "arb"]),
        Part::Etcd,
        "/usr/sbin/keepalived",
        |hosts| migrate(hosts).and_then(|()| upgrade(hosts)),
    )]
}

const KEEPALIVED: &str = r#"global_defs {
  script_user root
}
vrrp_instance web {
  interface eth0
  virtual_router_id 51
  virtual_ipaddress {
    192.168.227.200/24
  }
  notify_master "/root/turn on"
  notify_backup "/root/turn off"
  notify_fault "/root/turn off"
  notify_stop "/root/turn off"
}
"#;

/// The notify script, which starts a service that writes to stdout continuously. The service is
/// started only on the first `on` from each caller, so that a later call cannot mask its death.
const TURN: &str = r#"#!/bin/sh
by=${VIP_ELECTOR_ROLE:-keepalived}
echo "$1 $by" >>/run/told
if [ $1 = on ] && mkdir /run/$by; then
  sh -c 'for _ in $(seq 3000); do echo serving; touch /run/$0/beat; sleep .1; done' $by &
fi
if rm /run/hang; then sleep 99; fi
"#;

const RELEASED_DROP_IN: &str = include_str!(
    "../released/597231f5/setup/lb1/etc/systemd/system/vip-elector@vip.service.d/scripts.conf"
);

fn migrate(hosts: &Hosts) -> Outcome {
    let machine = hosts.machine("web1")?;
    hosts.run("web1", "mkdir -p /etc/keepalived")?;
    machine.write("/etc/keepalived/keepalived.conf", KEEPALIVED)?;
    machine.write("/root/turn", TURN)?;
    hosts.run("web1", "chmod 755 /root/turn; systemctl start keepalived")?;
    hosts.shows("web1", "tail -1 /run/told", "on keepalived")?;
    hosts.run("web1", ": >/run/told; sed -i /notify_stop/d /etc/keepalived/keepalived.conf; systemctl reload keepalived")?;

    let backup = hosts.machine("web2")?;
    backup.write("/root/turn", TURN)?;
    hosts.run("web2", "chmod 755 /root/turn")?;
    let blocks = hosts.blocks("Without a store")?;
    hosts.run("client", blocks[0].trim_start_matches("sh"))?;
    for host in ["web2", "arb", "web1"] {
        hosts.run(host, &format!("vip-elector join {host}.join"))?;
    }
    // Aborting and restarting the migration must not run any script.
    hosts.run(
        "web1",
        "systemctl stop vip-elector@vip; vip-elector join web1.join",
    )?;
    assert_eq!(hosts.run("web1", "cat /run/told")?, "");

    hosts.run("web1", "systemctl stop keepalived")?;
    hosts.shows("web1", "cat /run/told", "on leader")?;
    hosts.shows("web2", "tail -1 /run/told", "off standby")
}

fn upgrade(hosts: &Hosts) -> Outcome {
    let survives = |command: &str| {
        hosts.run("web1", &format!("{command}; sleep 1; rm /run/leader/beat"))?;
        hosts.shows("web1", "ls /run/leader", "beat")
    };
    survives("systemctl reload vip-elector@vip")?;
    survives("touch /run/hang; vip-elector-renew")?;
    hosts.shows("web1", "pgrep -cfx 'sleep 99'", "1")?;

    let drop_in = "/etc/systemd/system/vip-elector@vip.service.d/scripts.conf";
    hosts.machine("web1")?.write(drop_in, RELEASED_DROP_IN)?;
    survives("dpkg --force-depends --install /srv/packages/*.deb")?;
    // A hook that is still running must be killed when its daemon exits.
    hosts.run("web1", "! pgrep -fx 'sleep 99'")?;

    survives("systemctl restart vip-elector@vip")?;
    survives("timeout 9 systemctl stop vip-elector@vip")?;
    // The `cat` process that drains the service's output must exit when the service does.
    hosts.run(
        "web1",
        "pgrep -x cat; kill $(pgrep -of '^sh -c for.*leader$')",
    )?;
    hosts.shows("web1", "pgrep -cx cat || true", "0")
}
