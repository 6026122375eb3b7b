//! Follows the advice in the manual and in the program's messages on a site set up by `init`, and
//! checks that it preserves the administrator's own files and firewall rules.

use std::fs;

use libtest_mimic::Trial;
use vip_lab::parts::Part;

use crate::hosts::Hosts;
use crate::setup;
use crate::site::Outcome;

pub(crate) fn trials() -> Vec<Trial> {
    vec![setup::trial(
        "printed_advice_works_after_init_and_preserves_operator_files_and_firewall_rules",
        ("recipes.md", ["web1", "web2", "arb"]),
        Part::Etcd,
        "/usr/sbin/nft",
        |hosts| {
            set_up(hosts)?;
            firewall(hosts)?;
            recipes(hosts)?;
            hosts.everywhere("systemctl stop vip-elector@vip")?;
            let outcomes = [key_that_is_no_lock, role, closed_key].map(|step| step(hosts));
            let failures = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
            let failures = Vec::from_iter(failures.map(ToString::to_string));
            assert!(failures.is_empty(), "{}", failures.join("\n\n"));
            Ok(())
        },
    )]
}

const INIT: &str = "vip-elector init --ip 192.168.227.200/24 --health-unit haproxy \
                    --host web1=192.168.227.11 --host web2=192.168.227.12 --witness arb=192.168.227.13
for machine in web1 web2 arb; do scp $machine.join $machine:; done";

/// A script that creates the administrator's own config files and firewall rules, and saves copies
/// in `/root/own`.
const OWN: &str = r#"mkdir -p /etc/sysctl.d /etc/keepalived /etc/systemd/system/vip-elector@vip.service.d /root/own
mount --bind /proc/sys/net /proc/sys/net; mount -o remount,bind,rw /proc/sys/net
echo 127.0.0.1 cloud.example >>/etc/hosts
cd /etc
echo 'table ip own { chain out { ip saddr 172.16.0.0/24 counter; }; }' >own.nft
printf '# Ours.\nflush ruleset\ninclude "/etc/own.nft"\ntable inet own { chain in { tcp dport 23 drop; }; }\n' >nftables.conf
nft -f nftables.conf
printf 'frontend shop\n mode http\n timeout client 5s\n bind :8080\n http-request return status 200\n' >haproxy/haproxy.cfg
echo 'net.ipv4.conf.all.arp_announce = 2' >sysctl.d/60-vip.conf
printf '[Service]\nEnvironment=OWN=1\n' >systemd/system/vip-elector@vip.service.d/order.conf
printf 'vrrp_instance old {\ninterface eth0\nvirtual_router_id 7\nvirtual_ipaddress {\n192.168.227.7\n}\n}\n' >keepalived/keepalived.conf
echo '  listen: 0.0.0.0:8548' >>vip-elector/vip.yml
systemctl daemon-reload; systemctl reload vip-elector@vip
cp --parents nftables.conf haproxy/haproxy.cfg sysctl.d/60-vip.conf vip-elector/vip.yml systemd/system/*/order.conf /root/own"#;

/// A script that fails unless each file saved in `/root/own` is still a prefix of its counterpart
/// in `/etc`.
const IS_KEPT: &str = "cd /root/own; for file in $(find . -type f); do cmp --bytes=$(wc -c <$file) $file /etc/$file; done";

fn set_up(hosts: &Hosts) -> Outcome {
    hosts.run("client", INIT)?;
    hosts.everywhere("vip-elector join $(hostname).join")?;
    hosts.everywhere(OWN)?;
    web1_leads(hosts)
}

fn web1_leads(hosts: &Hosts) -> Outcome {
    let lead = "vip-elector switchover web1 || true; ip -brief address; vip-elector status --check";
    hosts.shows("web1", lead, "...192.168.227.200/32...READY: ...")
}

/// Runs the first `sh` block of `section` in the manual page `page` on web1, checks that the
/// administrator's files are intact, and returns the output.
fn first_block(
    hosts: &Hosts,
    page: &str,
    section: &str,
) -> Result<String, Box<dyn std::error::Error>> {
    let blocks = crate::recipes::blocks(page, section)?;
    let script = blocks.into_iter().find(|block| block.starts_with("sh\n"));
    let output = hosts.run("web1", &script.ok_or("no script")?["sh".len()..])?;
    hosts.run("web1", IS_KEPT)?;
    Ok(output)
}

fn firewall(hosts: &mut Hosts) -> Outcome {
    hosts.run("web1", "nft list table ip vip-elector")?;
    let rules = first_block(hosts, "install.md", "Open the firewall between the hosts")?;
    assert!(!rules.contains("vip-elector"), "{rules}");
    hosts.machine("arb")?.write("/root/saved.nft", &rules)?;
    let load = "nft flush ruleset; nft -f /root/saved.nft; nft list ruleset | grep -c '172.16.0.0\\|dport 23'";
    hosts.shows("arb", load, "2")
}

fn recipes(hosts: &mut Hosts) -> Outcome {
    first_block(hosts, "keepalived.md", "Write the file")?;
    hosts.open_cloud()?;
    for recipe in [
        "Before you begin",
        "A floating IP in a cloud",
        "A service that binds to the VIP",
        "HAProxy on both hosts",
        "Stop a service after the VIP has moved",
    ] {
        hosts.follow(recipe)?;
        hosts.everywhere(IS_KEPT)?;
        web1_leads(hosts)?;
    }
    hosts.shows("web1", "vip-elector doctor --verbose", "...8404/health...")?;
    let socket = first_block(hosts, "monitoring.md", "HTTP endpoints")?;
    assert!(socket.contains("vip/vip"), "{socket}");
    Ok(())
}

/// Makes etcd's key unreadable, and checks that `doctor` advises restoring the group
/// `vip-elector-etcd`. With any other group, etcd could not read the key at its next start.
fn closed_key(hosts: &mut Hosts) -> Outcome {
    let key = "/etc/vip-elector/etcd/key.pem";
    let close = format!("chown root: {key}; chmod 600 {key}; ! systemctl start vip-elector@vip");
    hosts.run("web2", &close)?;
    // Retry, because the unit keeps restarting and `doctor` cannot read the permissions of a
    // process that has just exited.
    let ask = "for _ in 1 2 3 4 5; do vip-elector doctor >said 2>&1 && exit 1; grep -q 'cannot check whether' said || break; done; cat said";
    let output = hosts.run("web2", ask)?;
    if output.contains("secrets.conf") {
        return Err(format!("doctor gives the key another group:\n{output}").into());
    }
    let command = output.split('`').find(|part| part.contains("chgrp"));
    hosts.run("web2", command.ok_or(&*output)?)?;
    hosts.shows(
        "web2",
        &format!("stat -c '%G %a' {key}"),
        "vip-elector-etcd 640",
    )
}

/// Checks that `acl-policy` prints no `etcdctl` commands for the private etcd. They would modify
/// whichever other etcd listens on port 2379.
fn role(hosts: &mut Hosts) -> Outcome {
    let ask = "vip-elector acl-policy --config=/etc/vip-elector/vip.yml >/root/role
echo 'etcdctl() { echo changed; }' | cat - /root/role | sh || true";
    let output = hosts.run("web1", ask)?;
    if output.lines().any(|line| line == "changed") {
        return Err("the commands of acl-policy ask another etcd".into());
    }
    Ok(())
}

/// Overwrites the trigger key, and checks that the advised `etcdctl del` command works. Nothing
/// listens on the default port 2379, so the command must name the private etcd's endpoint.
fn key_that_is_no_lock(hosts: &mut Hosts) -> Outcome {
    let etcdctl = hosts.machine("web1")?.path("/opt/etcdctl");
    fs::copy(Part::Etcdctl.path()?, etcdctl)?;
    hosts.run("web1", "install -D /opt/etcdctl /usr/local/sbin/etcdctl")?;
    let keys = first_block(hosts, "stores.md", "The keys")?;
    assert!(keys.contains("vip/vip/hosts/web1"), "{keys}");

    let put = "cd /etc/vip-elector/etcd
etcdctl --endpoints=192.168.227.11:8579 --cacert=ca.pem --cert=cert.pem --key=key.pem put vip/vip mistake";
    let logged = "timeout 20 vip-elector --config=/etc/vip-elector/vip.yml";
    for ask in [logged, "vip-elector status", "vip-elector doctor"] {
        hosts.run("web1", put)?;
        let output = hosts.run("web1", &format!("! {ask}"))?;
        let command = output
            .split(['`', '>', '\n'])
            .find(|part| part.contains(" del "));
        let command = command.and_then(|part| part.split(", ").next());
        let deleted = hosts.run("web1", command.ok_or(&*output)?)?;
        assert_eq!(deleted.trim(), "1", "{output}");
    }
    Ok(())
}
