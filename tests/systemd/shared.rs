//! Tests of adding, changing and removing VIPs by editing the config files that all machines share,
//! without the `ca` directory.

use libtest_mimic::Trial;
use vip_lab::observer::measure;
use vip_lab::parts::Part;

use crate::changes::{copy_file, holders, is_ready};
use crate::hosts::{Hosts, VIP};
use crate::removed::{VERDICT, other_server, until_has};
use crate::setup::{HAPROXY, NAMES, install, lead, trial, watch};
use crate::site::Outcome;

const RELOAD: &str = "systemctl reload vip-elector@api";

pub(crate) fn trials() -> Vec<Trial> {
    let of = |name, etcd, test| trial(name, ("setup.md", NAMES), etcd, HAPROXY, test);
    vec![
        of(
            "shared::documented_vip_changes_work_on_running_site",
            Part::Etcd,
            page,
        ),
        of(
            "shared::group_runs_in_its_own_unit_and_moves_into_an_entry",
            Part::Etcd,
            own_unit,
        ),
        of(
            "shared::stale_file_does_not_restore_vip_now_used_by_other_server",
            Part::Etcd34,
            old_files,
        ),
        of(
            "shared::duplicate_config_file_blocks_start_only_if_it_has_service",
            Part::Etcd,
            copies,
        ),
        of(
            "shared::documented_takeover_of_existing_server_address_works",
            Part::Etcd,
            inherited,
        ),
    ]
}

fn page(hosts: &mut Hosts) -> Outcome {
    hosts.follow("Three machines")?;
    lead(hosts, "lb1")?;
    let addresses = watch(hosts)?;
    hosts.run("client", "mv ca first")?;
    hosts.follow("Change a setting")?;
    hosts.follow("Add a VIP")?;
    hosts.shows(
        "lb1",
        "vip-elector switchover lb1 api || true; ip -brief address",
        "...227.201/32...",
    )?;
    hosts.follow("Change a VIP")?;
    assert_eq!([holders(hosts, 201)?, holders(hosts, 202)?], [0, 1]);
    hosts.follow("Remove a VIP")?;
    is_ready(hosts)?;
    for name in NAMES {
        hosts.shows(name, "ip -brief address | grep -c 227.202 || true", "0")?;
    }
    assert_eq!(measure::tenures(&addresses.events()?, VIP).len(), 1);
    Ok(())
}

fn own_unit(hosts: &mut Hosts) -> Outcome {
    hosts.follow("Three machines")?;
    lead(hosts, "lb1")?;
    let addresses = watch(hosts)?;
    hosts.follow("A group with other privileges")?;
    // `doctor` runs each health command in its daemon's sandbox. Entering the first sandbox must
    // not keep it from reaching the second daemon.
    let add = "cd /etc/vip-elector; mkdir -p local; for name in api vip; do
        echo 'vip-elector: {health-command: true '$name'}' >local/$name.yml; systemctl reload vip-elector@$name; done";
    hosts.run("lb2", add)?;
    for passes in ["...'true api' passes...", "...'true vip' passes..."] {
        hosts.shows("lb2", "vip-elector doctor --verbose || true", passes)?;
    }
    // `doctor` must report two daemons that are configured with the same metrics port.
    let listen = "cd /etc/vip-elector; echo '  listen: 8548' | tee -a vip.yml api.yml; systemctl reload 'vip-elector@*'";
    hosts.run("arb", listen)?;
    let unserved = "vip-elector doctor | grep -c 'is not listening on TCP' || true";
    hosts.shows("arb", unserved, "1")?;
    let mend = "sed -i 's/listen: 8548/listen: 8550/' /etc/vip-elector/api.yml; systemctl reload 'vip-elector@*'";
    hosts.run("arb", mend)?;
    hosts.shows("arb", unserved, "0")?;

    // A copy of a group's config file is refused, whereas a renamed file still defines the same
    // group.
    let copy =
        "cd /etc/vip-elector; cp api.yml web.yml; ! vip-elector check-config --config web.yml";
    hosts.shows("lb2", copy, "...api.yml too...")?;
    let rename = |from: &str, to: &str| {
        format!(
            "cd /etc/vip-elector; systemctl disable --now vip-elector@{from}; mv {from}.yml {to}.yml; systemctl enable --now vip-elector@{to}"
        )
    };
    hosts.run("lb2", &rename("api", "web"))?;
    is_ready(hosts)?;
    let output = hosts.run("lb2", "vip-elector join lb2.join")?;
    assert!(
        output.contains("READY") && !output.contains("warning"),
        "{output}"
    );
    hosts.run("lb2", &rename("web", "api"))?;

    hosts.shows(
        "lb1",
        "vip-elector switchover lb1 api || true; ip -brief address",
        "...227.201/32...",
    )?;
    hosts.follow("Move a group into an entry")?;
    is_ready(hosts)?;
    assert_eq!(holders(hosts, 201)?, 1);
    assert_eq!(measure::tenures(&addresses.events()?, VIP).len(), 1);
    Ok(())
}

fn copies(hosts: &mut Hosts) -> Outcome {
    hosts.follow("Three machines")?;
    let copy = "cd /etc/vip-elector; cp vip.yml old.yml; mkdir -p local; touch local/vip.yaml
        systemctl restart vip-elector@vip; vip-elector check-config";
    hosts.shows(
        "lb2",
        copy,
        "...warning: ...old.yml too...warning: ...local/vip.yaml is ignored...",
    )?;
    let check = "vip-elector status --check || true";
    hosts.shows(
        "lb1",
        check,
        "READY...lb2: /etc/vip-elector/local/vip.yaml is ignored...",
    )?;
    hosts.shows("lb2", "systemctl disable vip-elector@vip; ! systemctl start vip-elector@old; systemctl stop vip-elector@old
        systemctl enable vip-elector@vip; journalctl -u vip-elector@old", "...old.yml...vip.yml too...")?;

    hosts.run(
        "lb2",
        "systemctl restart vip-elector@vip; systemctl enable vip-elector@old",
    )?;
    hosts.shows(
        "lb1",
        check,
        "AT RISK: ...lb2: the configuration is invalid, so the daemon would fail to restart...vip.yml...old.yml...",
    )?;
    hosts.run("lb2", "systemctl disable vip-elector@old")?;
    is_ready(hosts)?;

    // Changing `peer-interval` needs a restart, not just a reload.
    hosts.run("lb2", "sed -i s/150ms/100ms/ /etc/vip-elector/vip.yml")?;
    hosts.shows(
        "lb1",
        check,
        "AT RISK: ...lb2: ...was changed but not applied...sudo systemctl restart vip-elector@vip.service...",
    )?;
    hosts.run("lb2", "systemctl restart vip-elector@vip.service")?;
    is_ready(hosts)
}

fn inherited(hosts: &mut Hosts) -> Outcome {
    hosts.follow("Three machines")?;
    lead(hosts, "lb1")?;
    let addresses = watch(hosts)?;
    other_server(hosts, "add", 5)?;
    hosts.everywhere("echo '  addresses: [192.168.227.205/24]' >>/etc/vip-elector/vip.yml; systemctl reload vip-elector@vip")?;
    let blocks = hosts.blocks("Take over a server's address")?;
    hosts.session(blocks[0].trim_start_matches("console\n"))?;
    other_server(hosts, "del", 5)?;
    let tenures = measure::tenures(&addresses.events()?, VIP).len();
    hosts.session(blocks[1].trim_start_matches("console\n"))?;
    assert_eq!(holders(hosts, 205)?, 1);
    assert_eq!(measure::tenures(&addresses.events()?, VIP).len(), tenures);
    Ok(())
}

fn old_files(hosts: &mut Hosts) -> Outcome {
    crate::changes::set_up(hosts, "")?;
    is_ready(hosts)?;

    // While another server (which ignores pings) has the new VIP, `status` must not advise applying
    // the change on the leader.
    hosts.run("lb1", "vip-elector switchover lb1 --daemon=vip/api || true")?;
    until_has(hosts, "lb1", "1")?;
    other_server(hosts, "add", 2)?;
    let edit = |how: &str| format!("sed -i {how} /etc/vip-elector/api.yml; {RELOAD}");
    hosts.run("lb2", &edit("s/227.201/227.202/"))?;
    let status = "vip-elector status --daemon=vip/api";
    hosts.shows(
        "lb2",
        status,
        "...VIP 192.168.227.202 (from this host's config file)...192.168.227.202 is new to the group, ... the machine...",
    )?;
    let output = hosts.run("lb2", VERDICT)?;
    assert!(!output.contains("the leader last"), "{output}");
    hosts.run("lb2", &edit("s/227.202/227.201/"))?;

    // Change the VIP while lb2 is off, first to the IP that the other server has.
    hosts.machines[1].shut_down()?;
    hosts.run("arb", &edit("s/227.201/227.202/"))?;
    // The leader refuses the reload, but a restart applies the file.
    hosts.run("lb1", &(edit("s/227.201/227.202/") + " || true"))?;
    let log = "journalctl -u vip-elector@api";
    hosts.shows("lb1", log, "...would drop 192.168.227.201...")?;
    until_has(hosts, "lb1", "1")?;
    hosts.run("lb1", "systemctl restart vip-elector@api")?;
    let is_taken = "DOWN: ...192.168.227.202 is new to the group, ... the machine with the MAC...";
    hosts.shows("lb1", VERDICT, is_taken)?;
    until_has(hosts, "lb1", "")?;
    change(hosts, "227.202", "227.203")?;
    until_has(hosts, "lb1", "3")?;
    let retire = "vip-elector retire --ip 192.168.227.201/24";
    hosts.shows("lb1", retire, "...; no host will add it again...")?;
    other_server(hosts, "add", 1)?;
    hosts.machines[1].power_on()?;
    hosts.shows(
        "lb2",
        VERDICT,
        "AT RISK: ...192.168.227.201 was removed from the group...",
    )?;

    // Replace lb2, using a join file from a `ca` directory that knows of neither VIP change.
    hosts.machines[1].power_off();
    hosts.machines[1].reinstall()?;
    install(hosts, "lb2")?;
    hosts.run(
        "client",
        "vip-elector init --update second/ca --output new; scp new/lb2.join lb2:",
    )?;
    let join = "vip-elector join lb2.join; test ! -e /etc/vip-elector/api.yml";
    hosts.shows(
        "lb2",
        join,
        "...does not start the group api here, because 192.168.227.201 was removed...api.yml...",
    )?;
    hosts.run("lb1", "vip-elector resume --ip 192.168.227.201")?;
    hosts.shows(
        "lb2",
        join,
        "...does not start the group api here, because the group now has 192.168.227.203...",
    )?;
    copy_file(hosts, "api", "lb2")?;
    hosts.run("lb2", "systemctl enable --now vip-elector@api")?;
    is_ready(hosts)
}

/// Replaces `old` with `new` in `api.yml` and reloads, on the two running machines.
fn change(hosts: &Hosts, old: &str, new: &str) -> Outcome {
    let script = format!("sed -i s/{old}/{new}/ /etc/vip-elector/api.yml; {RELOAD}");
    hosts.run("arb", &script)?;
    hosts.run("lb1", &script).map(drop)
}
