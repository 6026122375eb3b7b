//! Runs the package's playbook with the real Ansible. A script that enters the machines takes the place of ssh.

use std::fs;

use libtest_mimic::Trial;
use vip_lab::parts::Part;

use crate::hosts::Hosts;
use crate::setup::{NAMES, STATE, trial, until_ready};
use crate::site::Outcome;

/// Ansible calls it with the machine and the command last.
const SSH: &str = r#"#!/bin/bash
exec $(cat "/run/enter-${@: -2:1}") -c "${@: -1}"
"#;

const ENVIRONMENT: &str = "export LC_ALL=C.UTF-8 ANSIBLE_HOME=/run/ansible ANSIBLE_REMOTE_TMP=/run/ansible/remote ANSIBLE_VERBOSITY=4
export ANSIBLE_SSH_EXECUTABLE=/run/ssh ANSIBLE_SSH_TRANSFER_METHOD=piped ANSIBLE_PYTHON_INTERPRETER=/usr/bin/python3 ANSIBLE_REMOTE_USER=root
ansible-playbook() { /usr/bin/ansible-playbook --extra-vars '{\"etcd_packages\": []}' \"$@\"; }";

pub(crate) fn trials() -> Vec<Trial> {
    vec![trial(
        "the_playbook_sets_a_site_up_once_and_leaves_no_key",
        ("setup.md", NAMES),
        Part::Etcd,
        "/usr/bin/ansible-playbook",
        twice,
    )]
}

fn twice(hosts: &mut Hosts) -> Outcome {
    prepare(hosts)?;
    let play = |script: &str| hosts.run("client", &format!("{ENVIRONMENT}\n{script}"));
    let steps =
        hosts.blocks("Set up with Ansible")?[0].replace("/usr/share", "/run/unpacked/usr/share");
    let first = play(steps.trim_start_matches("sh"))?;
    until_ready(hosts)?;
    let again = "ansible-playbook --inventory inventory site.yml";
    let state = format!(
        "{STATE} | grep -v member/; systemctl show -p MainPID vip-elector-etcd vip-elector@vip"
    );
    let before = hosts.run("lb1", &state)?;
    let second = play(again)?;
    assert_eq!(second.matches(" changed=0 ").count(), 3, "{second}");
    assert_eq!(hosts.run("lb1", &state)?, before);

    // A file that is refused stays on the workstation, and the reason is shown.
    let refused = play(&format!(
        "vip-elector init --update ca --output wrong; cp wrong/arb.join wrong/lb1.join
        ! {again} --limit lb1 --extra-vars join_folder=wrong; rm wrong/lb1.join; rm -r wrong"
    ))?;
    assert!(refused.contains("use lb1.join here"), "{refused}");

    assert!(![first, second, refused].concat().contains("PRIVATE KEY"));
    let keys = "grep -rlsD skip 'PRIVATE KEY'";
    hosts.shows(
        "client",
        &format!("{keys} . /run/ansible --exclude='*.deb'"),
        "./ca/ca-key.pem",
    )?;
    for name in NAMES {
        let found = format!(
            "journalctl --all --output=export >/root/journal; {keys} /etc /root /tmp /var /run/ansible --exclude='*.deb' || true"
        );
        hosts.shows(name, &found, "/etc/vip-elector/etcd/key.pem")?;
    }
    Ok(())
}

/// Takes the package off the machines, and tells their apt which libraries they have.
fn prepare(hosts: &Hosts) -> Outcome {
    hosts.everywhere("dpkg --purge vip-elector; mkdir -p /etc/apt/{apt.conf,preferences,sources.list}.d /var/lib/apt/lists/partial /var/cache/apt/archives/partial")?;
    for name in NAMES {
        let machine = hosts.machine(name)?;
        fs::copy("/var/lib/dpkg/status", machine.path("/var/lib/dpkg/status"))?;
        let shell = machine.command("sh");
        let words = [shell.get_program()].into_iter().chain(shell.get_args());
        let line = Vec::from_iter(words.map(|word| word.to_string_lossy()));
        fs::write(format!("/run/enter-{name}"), line.join(" "))?;
    }
    fs::write("/run/ssh", SSH)?;
    let unpack = "chmod +x /run/ssh; cp /run/packages/*.deb vip-elector.deb; dpkg-deb --extract vip-elector.deb /run/unpacked";
    hosts.run("client", unpack).map(drop)
}
