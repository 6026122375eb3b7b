//! Runs the playbook shipped in the package with the real Ansible. In place of ssh, a script enters
//! the test containers.

mod addresses;

use std::error::Error;
use std::fs;

use libtest_mimic::Trial;
use vip_lab::parts::Part;
use vip_lab::runner::ALONE;

use crate::hosts::Hosts;
use crate::setup::{NAMES, STATE, trial, until_ready};
use crate::site::Outcome;
use crate::upgrade::{OLD_DEB, RELEASED};

/// A replacement for ssh. Ansible passes the host name and the command as the last two arguments.
const SSH: &str = r#"#!/bin/bash
exec $(cat "/run/enter-${@: -2:1}") -c "${@: -1}"
"#;

const ENVIRONMENT: &str = "export LC_ALL=C.UTF-8 ANSIBLE_HOME=/run/ansible ANSIBLE_REMOTE_TMP=/run/ansible/remote
export ANSIBLE_SSH_EXECUTABLE=/run/ssh ANSIBLE_SSH_TRANSFER_METHOD=piped ANSIBLE_PYTHON_INTERPRETER=/usr/bin/python3 ANSIBLE_REMOTE_USER=root
ansible-playbook() { $(cat /run/playbook 2>/dev/null || echo /usr/bin/ansible-playbook) --extra-vars '{\"etcd_packages\": []}' \"$@\"; }";

const PLAY: &str = "ansible-playbook --inventory inventory site.yml";

pub(crate) fn trials() -> Vec<Trial> {
    let of = |name, test| {
        let needs = "/usr/bin/ansible-playbook";
        trial(name, ("setup.md", NAMES), Part::Etcd, needs, test)
    };
    // Ansible plus the daemons of several VIP groups use a whole CPU core, so those tests run with
    // no others in parallel.
    let mut all = vec![
        of(
            "ansible::playbook_adds_changes_and_removes_vips_and_replaces_host",
            addresses::new_site,
        )
        .with_kind(ALONE),
        of(
            "ansible::playbook_stops_at_mistake_and_completes_on_rerun",
            addresses::mistakes,
        )
        .with_kind(ALONE),
        of(
            "ansible::playbook_adds_changes_and_removes_entries",
            addresses::entries,
        )
        .with_kind(ALONE),
        of(
            "ansible::playbook_sets_up_site_idempotently_and_leaves_no_key",
            twice,
        ),
        of(
            "ansible::current_ansible_adds_changes_and_removes_vips_and_replaces_host",
            |hosts| {
                choose_current()?;
                addresses::new_site(hosts)
            },
        )
        .with_kind(ALONE),
        of(
            "ansible::current_ansible_stops_at_mistake_and_completes_on_rerun",
            |hosts| {
                choose_current()?;
                addresses::mistakes(hosts)
            },
        )
        .with_kind(ALONE),
        of(
            "ansible::current_ansible_sets_up_site_idempotently_and_leaves_no_key",
            |hosts| {
                choose_current()?;
                twice(hosts)
            },
        ),
    ];
    let released = of(
        "ansible::playbook_manages_site_set_up_by_released_package",
        addresses::released_site,
    );
    let old = of(
        "ansible::playbook_refuses_running_old_release_and_manages_its_site_after_restart",
        addresses::old_release_site,
    );
    for (trial, variable) in [(released, RELEASED), (old, OLD_DEB)] {
        let is_ignored = trial.has_ignored_flag() || std::env::var_os(variable).is_none();
        all.push(trial.with_kind(ALONE).with_ignored_flag(is_ignored));
    }
    all
}

/// Makes the workstation use the current Ansible from PyPI instead of the system's.
fn choose_current() -> Outcome {
    Ok(fs::write(
        "/run/playbook",
        Part::Ansible.path()?.display().to_string(),
    )?)
}

fn twice(hosts: &mut Hosts) -> Outcome {
    prepare(hosts)?;
    let play = |script: &str| workstation(hosts, &format!("export ANSIBLE_VERBOSITY=4\n{script}"));
    let steps =
        hosts.blocks("Set up with Ansible")?[0].replace("/usr/share", "/run/unpacked/usr/share");
    let steps = steps.trim_start_matches("sh").trim_end();
    let before = hosts.run("lb1", STATE)?;
    let preview = play(&format!("{steps} --check --diff"))?;
    assert_eq!(preview.matches("+ip: 192.168.227.200/24").count(), 3);
    assert_eq!(hosts.run("lb1", STATE)?, before);

    let first = play(steps.lines().last().unwrap_or_default())?;
    until_ready(hosts)?;
    let state = format!(
        "{STATE} | grep -v member/; systemctl show -p MainPID vip-elector-etcd vip-elector@vip"
    );
    let before = hosts.run("lb1", &state)?;
    // The playbook must restrict a file with the mode that 0.9 gave it, without a restart.
    let file = "/etc/vip-elector/vip.yml";
    hosts.run("lb1", &format!("chgrp root {file}; chmod 644 {file}"))?;
    hosts.run(
        "lb1",
        "cd /etc/vip-elector; chgrp root .; chmod g-s .; mkdir -p local",
    )?;
    play(&format!("{PLAY} --limit lb1"))?;
    for directory in ["/etc/vip-elector", "/etc/vip-elector/local"] {
        let stat = format!("stat -c %a:%G {directory}");
        hosts.shows("lb1", &stat, "2755:vip-elector-etcd")?;
    }
    for name in NAMES {
        hosts.shows(
            name,
            &format!("stat -c %a:%G {file}"),
            "640:vip-elector-etcd",
        )?;
    }
    let second = play(PLAY)?;
    assert_eq!(second.matches(" changed=0 ").count(), 3, "{second}");
    assert_eq!(hosts.run("lb1", &state)?, before);

    // If a host rejects its join file, the file must stay on the workstation and the playbook must
    // show the reason.
    let refused = play(&format!(
        "vip-elector init --update ca --output wrong; cp wrong/arb.join wrong/lb1.join
        ! {PLAY} --limit lb1 --extra-vars join_folder=wrong; rm wrong/lb1.join; rm -r wrong"
    ))?;
    assert!(refused.contains("use lb1.join here"), "{refused}");

    // The playbook must fail if a configured directory has no files, even when the setting comes
    // from `group_vars`.
    for (name, why) in [
        ("join_folder", "has no file HOST.join"),
        ("address_folder", "has no file NAME.yml"),
    ] {
        let output = play(&format!(
            "mkdir -p group_vars; echo '{name}: typo' >group_vars/vip_elector.yml; ! {PLAY} --limit lb1"
        ))?;
        assert!(output.contains(&format!("/typo {why}")), "{output}");
    }

    let output = [preview, first, second, refused].concat();
    assert!(!output.contains("PRIVATE KEY"));
    assert!(!output.contains("DEPRECATION"), "{output}");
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

/// Runs `script` on the workstation, in the playbook's directory and with Ansible's environment set
/// up.
fn workstation(hosts: &Hosts, script: &str) -> Result<String, Box<dyn Error>> {
    hosts.run("client", &format!("{ENVIRONMENT}\n{script}"))
}

fn prepare(hosts: &Hosts) -> Outcome {
    NAMES.iter().try_for_each(|name| make_fresh(hosts, name))?;
    fs::write("/run/ssh", SSH)?;
    let unpack = "chmod +x /run/ssh; cp /run/packages/*.deb vip-elector.deb; dpkg-deb --extract vip-elector.deb /run/unpacked";
    hosts.run("client", unpack).map(drop)
}

/// Purges the package from the machine `name`, gives its apt the test machine's list of installed
/// packages, and records the command by which the fake ssh enters it.
fn make_fresh(hosts: &Hosts, name: &str) -> Outcome {
    hosts.run(name, "dpkg --purge vip-elector; mkdir -p /etc/apt/{apt.conf,preferences,sources.list}.d /var/lib/apt/lists/partial /var/cache/apt/archives/partial")?;
    let machine = hosts.machine(name)?;
    fs::copy("/var/lib/dpkg/status", machine.path("/var/lib/dpkg/status"))?;
    let shell = machine.command("sh");
    let words = [shell.get_program()].into_iter().chain(shell.get_args());
    let line = Vec::from_iter(words.map(|word| word.to_string_lossy()));
    Ok(fs::write(format!("/run/enter-{name}"), line.join(" "))?)
}
