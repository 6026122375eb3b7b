//! Tests changing and removing VIPs with `init --update`, giving a machine a new IP address, and
//! converting an older site to shared config files.

use libtest_mimic::Trial;
use vip_lab::observer::measure;
use vip_lab::parts::Part;

use crate::hosts::{Hosts, VIP};
use crate::repair::TOOLS;
use crate::setup::{HAPROXY, NAMES, is_refused, lead, trial, until_ready, watch};
use crate::site::Outcome;
use crate::upgrade::{self, OLD_DEB, RELEASED};

/// Shell code that makes `init` write per-machine config files, as version 0.6 did.
pub(crate) const AS_OLDER_SITE: &str =
    r#"vip-elector() { "$DAEMON" "$@"; sed -i /shares_files/d ca/site.json *.join; }"#;

/// A `systemctl` wrapper that kills its caller after each distinct `stop`, `disable`,
/// `daemon-reload` or `restart` call, but only the first time.
const INTERRUPTER: &str = r#"#!/bin/sh
/usr/bin/systemctl "$@" || exit
case $1 in stop|disable|daemon-reload|restart) mkdir "/run/interrupted $*" 2>/dev/null && kill -KILL $PPID ;; esac
true
"#;

pub(crate) fn trials() -> Vec<Trial> {
    let of = |name, etcd, test| trial(name, ("setup.md", NAMES), etcd, HAPROXY, test);
    vec![
        of(
            "changes::documented_vip_changes_work_on_older_site",
            Part::Etcd,
            |hosts| {
                set_up(hosts, AS_OLDER_SITE)?;
                follow_the_page(hosts)
            },
        ),
        of(
            "changes::documented_vip_changes_work_on_released_site_after_upgrade",
            Part::Etcd,
            |hosts| {
                set_up_release(hosts, RELEASED)?;
                upgrade::rolling(hosts)?;
                follow_the_page(hosts)
            },
        )
        .with_ignored_flag(std::env::var_os(RELEASED).is_none()),
        of(
            "changes::site_of_old_release_is_ready_after_offline_upgrade",
            Part::Etcd,
            |hosts| {
                set_up_release(hosts, OLD_DEB)?;
                upgrade::offline(hosts)?;
                follow_the_page(hosts)
            },
        )
        .with_ignored_flag(std::env::var_os(OLD_DEB).is_none()),
        of(
            "changes::unsafe_changes_are_refused_and_interrupted_ones_are_harmless",
            Part::Etcd34,
            obstacles,
        ),
    ]
}

/// Sets up a site with the groups `vip` and `api`. Only the directory `second/ca` knows about both.
/// `prelude` is shell code that runs first and may select another `init` binary.
pub(crate) fn set_up(hosts: &Hosts, prelude: &str) -> Outcome {
    let second = "sh
        vip-elector init --update ca --output second --name api --ip 192.168.227.201/24 --health-port 8080
        for machine in lb1 lb2 arb; do scp second/$machine.join $machine:; done";
    for block in [&hosts.blocks("Three machines")?[0], second] {
        hosts.run("client", &block.replacen("sh", prelude, 1))?;
        hosts.everywhere("vip-elector join $(hostname).join")?;
    }
    hosts.everywhere("echo '  health-fall: 4 # mine' | tee -a /etc/vip-elector/{vip,api}.yml; systemctl reload vip-elector@{vip,api}")
}

/// Like [`set_up`], but with the package and the `init` of the deb that `variable` names.
fn set_up_release(hosts: &Hosts, variable: &str) -> Outcome {
    upgrade::copy_release(hosts, variable)?;
    hosts
        .everywhere("dpkg --purge vip-elector; dpkg --force-depends --install /srv/released.deb")?;
    set_up(hosts, upgrade::USE_RELEASED_INIT)?;
    is_ready(hosts)
}

fn follow_the_page(hosts: &mut Hosts) -> Outcome {
    hosts.shows(
        "lb1",
        "vip-elector switchover lb1 --daemon=vip/vip || true; ip -brief address",
        "...227.200/32...",
    )?;
    let addresses = watch(hosts)?;
    let files = "cat /etc/vip-elector/{vip,api}.yml";
    let before = hosts.run("lb2", files)?;
    hosts.run("client", "rm -r ca; cp -r second/ca .")?;
    update(hosts, "--change-ip 192.168.227.201=192.168.227.202/24")?;
    let still_old = "...warning: api has 192.168.227.202 here, but 192.168.227.201 on lb1...";
    join_in_turn(hosts, ["...wrote /etc/vip-elector/api.yml...", still_old])?;
    is_ready(hosts)?;
    assert_eq!(
        hosts.run("lb2", files)?,
        before.replace("227.201", "227.202")
    );
    assert_eq!([holders(hosts, 201)?, holders(hosts, 202)?], [0, 1]);

    update(hosts, "--remove-ip 192.168.227.202")?;
    join_in_turn(
        hosts,
        [
            "...api still runs on lb1 and lb2...",
            "...api still runs on lb1...",
        ],
    )?;
    is_ready(hosts)?;
    assert_eq!(holders(hosts, 202)?, 0);
    hosts.everywhere(
        "grep mine /etc/vip-elector/etcd/removed-api.yml; ! systemctl is-enabled vip-elector@api",
    )?;
    hosts.run("client", "scp second/lb1.join lb1:")?;
    is_refused(hosts, "lb1", "lb1.join", &["lacks a change"])?;

    let files = "cat /etc/vip-elector/{vip.yml,etcd/etcd.env}";
    let before = hosts.run("lb2", files)?;
    let blocks = hosts.blocks("Renumber a machine")?;
    hosts.script(blocks[0].trim_start_matches("sh\n"))?;
    hosts.session(blocks[1].trim_start_matches("console\n"))?;
    renumber(hosts, "lb2", 22)?;
    hosts.shows(
        "lb2",
        "! vip-elector doctor",
        "...no longer has...vip-elector init --update...",
    )?;
    hosts.shows(
        "lb1",
        "vip-elector status",
        "...lb2 missing...replace it...",
    )?;
    let steps = blocks[2].trim_start_matches("console\n");
    let (first, others) = steps.split_at(steps.find("lb1$").ok_or("no step for lb1")?);
    hosts.session(&format!(
        "{}Not done yet: also run join on lb1 and arb...",
        first.trim_end()
    ))?;
    for name in NAMES {
        let left = "READY: ...run `sudo vip-elector join` on arb...";
        hosts.shows(name, "vip-elector status --check", left)?;
    }
    hosts.session(others)?;
    is_ready(hosts)?;
    assert_eq!(hosts.run("lb2", files)?, before.replace("227.12", "227.22"));

    convert_to_shared_files(hosts)?;
    for name in ["arb", "lb2"] {
        copy_file(hosts, "vip", name)?;
        hosts.run(
            name,
            "cp /etc/vip-elector/vip.yml .; systemctl reload vip-elector@vip",
        )?;
    }
    // Joining with a join file from before the conversion must not overwrite the shared config
    // file.
    hosts.shows(
        "lb2",
        "vip-elector join lb2.join; cmp {.,/etc/vip-elector}/vip.yml",
        "...READY: ...",
    )?;
    is_ready(hosts)?;
    assert_eq!(measure::tenures(&addresses.events()?, VIP).len(), 1);

    // With lb1 down, the renumbered machine must count towards etcd's quorum and take over.
    hosts
        .machine("lb1")?
        .network()
        .ip(&["link", "set", "eth0", "down"])?;
    hosts.shows("lb2", "ip -brief address", "...227.200/32...")
}

pub(crate) fn is_ready(hosts: &Hosts) -> Outcome {
    let is_ready = |name: &&str| hosts.shows(name, "vip-elector status --check", "READY...");
    NAMES.iter().try_for_each(is_ready)
}

/// Copies lb1's config file for `group` to `host`.
pub(crate) fn copy_file(hosts: &Hosts, group: &str, host: &str) -> Outcome {
    let path = format!("/etc/vip-elector/{group}.yml");
    let text = hosts.run("lb1", &format!("cat {path}"))?;
    hosts
        .run(host, &format!("cat >{path} <<'END'\n{text}END"))
        .map(drop)
}

/// Runs `join` on the witness, the standby and then the leader. The first two must print the given
/// patterns.
fn join_in_turn(hosts: &Hosts, [arb, lb2]: [&str; 2]) -> Outcome {
    hosts.shows("arb", "vip-elector join arb.join", arb)?;
    hosts.shows("lb2", "vip-elector join lb2.join", lb2)?;
    hosts.shows("lb1", "vip-elector join lb1.join", "...READY: ...")
}

/// Runs the changelog's steps that convert a site of 0.6 to shared files.
pub(crate) fn convert_to_shared_files(hosts: &mut Hosts) -> Outcome {
    let page = std::mem::replace(&mut hosts.page, "../CHANGELOG.md");
    let followed = hosts.follow("0.7.0");
    hosts.page = page;
    followed
}

fn obstacles(hosts: &mut Hosts) -> Outcome {
    set_up(hosts, AS_OLDER_SITE)?;
    lead(hosts, "lb1")?;
    hosts.run("client", "rm -r ca; cp -r second/ca .")?;

    for (mistake, why) in [
        ("192.168.227.1", "is in use on the machine"),
        ("192.169.227.9", "not in any subnet of eth0"),
    ] {
        stray_file(
            hosts,
            "lb2",
            &format!("--change-ip 192.168.227.200={mistake}"),
        )?;
        is_refused(hosts, "lb2", "stray.join", &[why])?;
    }

    // lb2 applies a change that no other host gets, and is then replaced. The change must have no
    // effect afterwards.
    stray_file(hosts, "lb2", "--remove-ip 192.168.227.201")?;
    hosts.run(
        "lb2",
        "vip-elector join stray.join; vip-elector leave --force",
    )?;
    block_writes(hosts, "ACTIVATE")?;
    is_refused(hosts, "lb2", "lb2.join", &["the previous lb2"])?;
    block_writes(hosts, "DEACTIVATE")?;
    hosts.run("lb2", "vip-elector join lb2.join")?;

    // lb2 has not yet applied the VIP's removal and may still hold it, so no other group may be
    // given that VIP.
    update(hosts, "--remove-ip 192.168.227.201")?;
    join_with_interruptions(hosts, "lb1")?;
    stray_file(hosts, "lb2", "--remove-ip 192.168.227.200")?;
    is_refused(
        hosts,
        "lb2",
        "stray.join",
        &["a change that lb1 has already applied"],
    )?;
    update(hosts, "--name web --ip 192.168.227.201/24")?;
    is_refused(hosts, "lb1", "lb1.join", &["lb2 may still hold it"])?;
    for name in ["lb2", "lb1", "arb"] {
        hosts.run(name, "vip-elector join $(hostname).join")?;
    }
    until_ready(hosts)?;
    assert_eq!(holders(hosts, 201)?, 1);

    update(hosts, "--host lb2=192.168.227.22")?;
    is_refused(
        hosts,
        "lb1",
        "lb1.join",
        &["IP address of lb2, run join there first"],
    )?;
    hosts.run("arb", "systemctl stop vip-elector-etcd")?;
    renumber(hosts, "lb2", 22)?;
    is_refused(
        hosts,
        "lb2",
        "lb2.join",
        &["needs etcd on all other machines"],
    )?;
    hosts.run("arb", "systemctl start vip-elector-etcd")?;
    join_with_interruptions(hosts, "lb2")?;
    hosts.everywhere("vip-elector join $(hostname).join")?;
    until_ready(hosts)?;

    // Revert a VIP change while the leader still has the old VIP.
    lead(hosts, "lb1")?;
    update(hosts, "--change-ip 192.168.227.200=192.168.227.205")?;
    hosts.run("lb2", "vip-elector join lb2.join")?;
    update(hosts, "--change-ip 192.168.227.205=192.168.227.200")?;
    hosts.everywhere("vip-elector join $(hostname).join")?;
    until_ready(hosts)?;

    // A replaced host lacks the administrator's manual edits, which `join` must warn about.
    hosts.run("lb2", "vip-elector leave --force")?;
    stray_file(hosts, "lb2", "--host lb2=192.168.227.22")?;
    is_refused(hosts, "lb2", "stray.join", &["lacks a change"])?;
    hosts.run(
        "lb1",
        "cd /etc/vip-elector; sed -i 's/lock-delay: 2s/lock-delay: 3s/' vip.yml; echo '  addresses: [192.168.227.209]' >>web.yml
        systemctl reload vip-elector@{vip,web}",
    )?;
    hosts.shows(
        "lb2",
        "vip-elector join lb2.join",
        "...warning: web has...227.209 on lb1...warning: vip: lock-delay is 2s on ...lb2, but 3s on lb1...",
    )
}

/// Activates or deactivates etcd's NOSPACE alarm. The alarm blocks writes, but etcd still serves
/// reads and accepts new members.
fn block_writes(hosts: &Hosts, action: &str) -> Outcome {
    let alarm = format!(r#"{{"action":"{action}","alarm":"NOSPACE","memberID":"'$(id arb)'"}}"#);
    hosts.shows(
        "lb1",
        &format!("{TOOLS}ask maintenance/alarm '{alarm}'"),
        "...NOSPACE...",
    )
}

pub(crate) fn update(hosts: &Hosts, flags: &str) -> Outcome {
    let script = format!(
        "vip-elector init --update ca --output new {flags}
        for machine in lb1 lb2 arb; do scp new/$machine.join $machine:; done; rm -r ca; mv new/ca .; rm -r new"
    );
    hosts.run("client", &script).map(drop)
}

/// Copies to the machine `name` a `stray.join` generated from the outdated `second/ca`, which lacks
/// all later updates.
fn stray_file(hosts: &Hosts, name: &str, flags: &str) -> Outcome {
    let script = format!(
        "vip-elector init --update second/ca --output stray {flags}; scp stray/{name}.join {name}:stray.join; rm -r stray"
    );
    hosts.run("client", &script).map(drop)
}

fn join_with_interruptions(hosts: &Hosts, name: &str) -> Outcome {
    let path = "/usr/local/sbin/systemctl";
    let script = format!(
        "cat >{path} <<'END'\n{INTERRUPTER}END
        chmod +x {path}
        for try in $(seq 9); do vip-elector join {name}.join && break || test $? = 137; done
        rm {path}; test $try -gt 2 -a $try -lt 9"
    );
    hosts.run(name, &script).map(drop)
}

fn renumber(hosts: &Hosts, name: &str, last: u8) -> Outcome {
    let network = hosts.machine(name)?.network();
    network.ip(&["-4", "address", "flush", "dev", "eth0"])?;
    network.ip(&[
        "address",
        "add",
        &format!("192.168.227.{last}/24"),
        "dev",
        "eth0",
    ])?;
    Ok(())
}

/// Counts the machines that have the VIP whose last octet is `last`.
pub(crate) fn holders(hosts: &Hosts, last: u8) -> Result<usize, Box<dyn std::error::Error>> {
    let lists: Result<String, _> = NAMES
        .iter()
        .map(|name| hosts.run(name, "ip -brief address"))
        .collect();
    Ok(lists?.matches(&format!("192.168.227.{last}/")).count())
}
