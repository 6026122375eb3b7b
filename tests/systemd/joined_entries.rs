//! Tests of `join` on a site whose config file has entries under `groups:`, which the `ca` directory
//! does not know of.

use libtest_mimic::Trial;
use vip_lab::parts::Part;

use crate::changes::{copy_file, holders, is_ready};
use crate::hosts::Hosts;
use crate::setup::{HAPROXY, NAMES, install, trial};
use crate::site::Outcome;

const RELOAD: &str = "systemctl reload vip-elector@vip";

pub(crate) fn trials() -> Vec<Trial> {
    let of = |name, test| trial(name, ("setup.md", NAMES), Part::Etcd, HAPROXY, test);
    vec![
        of(
            "joined_entries::join_fails_if_added_group_collides_with_installed_file",
            collisions,
        ),
        of(
            "joined_entries::join_accepts_group_that_has_moved_into_an_entry",
            moved_group,
        ),
    ]
}

fn collisions(hosts: &mut Hosts) -> Outcome {
    hosts.follow("Three machines")?;
    let copy = "sed 's/227.200/227.202/; s|vip/vip|vip/api|; s/8547/8549/' vip.yml >api.yml";
    hosts.everywhere(&format!(
        "cd /etc/vip-elector; {copy}; systemctl enable --now vip-elector@api"
    ))?;
    add_entry(hosts, "dns")?;
    for (flags, why) in [
        ("--name mail --ip 192.168.227.203/24", "UDP port 8549"),
        ("--name mail --ip 192.168.227.201/24", "already uses"),
        ("--name dns --ip 192.168.227.203/24", "already uses"),
    ] {
        update(hosts, "ca", flags)?;
        let failure = format!("...does not start the group...{why}...`groups:`...");
        hosts.shows("lb2", "! vip-elector join lb2.join", &failure)?;
    }
    // The failed group is no longer new in later files, which must still renew the certificates.
    hosts.run("client", "mv new failed")?;
    update(hosts, "failed/ca", "")?;
    hosts.shows("lb2", "vip-elector join lb2.join", "...READY: 3 groups...")
}

fn moved_group(hosts: &mut Hosts) -> Outcome {
    hosts.follow("Three machines")?;
    update(hosts, "ca", "--name api --ip 192.168.227.201/24")?;
    hosts.run("client", "mv new second")?;
    hosts.everywhere("vip-elector join $(hostname).join")?;
    hosts.everywhere("systemctl disable --now vip-elector@api; rm /etc/vip-elector/api.yml")?;
    add_entry(hosts, "api")?;
    is_accepted(hosts)?;

    for (flags, why) in [
        ("--remove-ip 192.168.227.201", "is in the entry api"),
        (
            "--change-ip 192.168.227.201=192.168.227.202",
            "is in the entry api",
        ),
        ("--remove-ip 192.168.227.200", "`enabled: false`"),
    ] {
        update(hosts, "second/ca", flags)?;
        let refusal = format!("...nothing was changed...{why}...");
        hosts.shows("lb2", "! vip-elector join lb2.join", &refusal)?;
    }

    // Replace lb2 while the file's top-level group is turned off.
    hosts.everywhere(&format!(
        "echo '  enabled: false' >>/etc/vip-elector/vip.yml; {RELOAD}"
    ))?;
    hosts.machines[1].reinstall()?;
    install(hosts, "lb2")?;
    copy_file(hosts, "vip", "lb2")?;
    update(hosts, "second/ca", "")?;
    is_accepted(hosts)?;
    assert_eq!([holders(hosts, 200)?, holders(hosts, 201)?], [0, 1]);
    Ok(())
}

/// Checks that `join` on lb2 finds the group `api` in `vip.yml`, and has nothing to warn of.
fn is_accepted(hosts: &Hosts) -> Outcome {
    let output = hosts.run(
        "lb2",
        "vip-elector join lb2.join; test ! -e /etc/vip-elector/api.yml",
    )?;
    let has = |words| output.contains(words);
    assert!(
        has("vip.yml has the group api") && has("READY") && !has("warning"),
        "{output}"
    );
    Ok(())
}

/// Adds an entry with the VIP 192.168.227.201 on all machines, and waits until the VIP is up.
fn add_entry(hosts: &Hosts, name: &str) -> Outcome {
    let entry = format!("  groups: {{{name}: {{ip: 192.168.227.201/24}}}}");
    hosts.everywhere(&format!(
        "echo '{entry}' >>/etc/vip-elector/vip.yml; {RELOAD}"
    ))?;
    is_ready(hosts)
}

/// Runs `init --update` into the directory `new`, and copies the `.join` files to the machines.
fn update(hosts: &Hosts, ca: &str, flags: &str) -> Outcome {
    let script = format!(
        "rm -rf new; vip-elector init --update {ca} --output new {flags}
        for machine in lb1 lb2 arb; do scp new/$machine.join $machine:; done"
    );
    hosts.run("client", &script).map(drop)
}
