//! Tests with machines that run different minor versions of etcd. No 3.6 binary is available, so a
//! script reports that version.

use std::fs;

use libtest_mimic::Trial;
use vip_lab::parts::Part;

use crate::hosts::Hosts;
use crate::setup::{HAPROXY, NAMES, init, is_refused, trial, until_ready};
use crate::site::Outcome;

const PRETEND: &str =
    "printf '#!/bin/sh\\necho etcd Version: 3.6.13' | install -D /dev/stdin /usr/local/sbin/etcd";

/// Sends a request that etcd 3.5 writes to the raft log and that 3.4 cannot apply. etcd 3.6 writes
/// such an entry when it starts.
const NEWER_ENTRY: &str = "cd /etc/vip-elector/etcd
curl -sS -m 5 --noproxy '*' --cacert ca.pem --cert cert.pem --key key.pem https://192.168.227.11:8579/v3/auth/status -d {} || true";

pub(crate) fn trials() -> Vec<Trial> {
    vec![trial(
        "etcd_cannot_skip_minor_version_and_advised_upgrade_and_repair_work",
        ("setup.md", NAMES),
        Part::Etcd34,
        HAPROXY,
        one_at_a_time,
    )]
}

fn one_at_a_time(hosts: &mut Hosts) -> Outcome {
    let refusal = ["3.6.13", "lb1 runs 3.4.23", "release 3.4.x"];
    init(hosts)?;
    hosts.run("lb1", "vip-elector join lb1.join")?;
    hosts.run("arb", PRETEND)?;
    is_refused(hosts, "arb", "arb.join", &refusal)?;
    hosts.everywhere("rm -f /usr/local/sbin/etcd; vip-elector join $(hostname).join")?;
    hosts.run("arb", PRETEND)?;
    for arguments in ["arb.join", "--repair"] {
        is_refused(hosts, "arb", arguments, &refusal)?;
    }

    for machine in &hosts.machines {
        fs::copy(Part::Etcd35.path()?, machine.path("/etcd"))?;
        fs::copy(Part::Etcd34.path()?, machine.path("/usr/bin/etcd"))?;
    }
    // Unmount the test harness's etcd binary, which occupies the path where the manual installs the
    // new one.
    hosts.everywhere("rm -f /usr/local/sbin/etcd; umount --lazy /usr/local/bin/etcd; install /usr/bin/etcd /usr/local/bin")?;
    hosts.follow("Upgrade etcd")?;

    hosts.run("lb1", NEWER_ENTRY)?;
    let restart = "sudo systemctl restart vip-elector-etcd";
    for name in ["lb2", "arb"] {
        let cure = format!("...not implemented...release 3.5.x to /usr/local/bin...{restart}...");
        hosts.shows(name, "vip-elector status || true", &cure)?;
        hosts.run(name, &format!("install etcd /usr/local/bin; {restart}"))?;
    }
    until_ready(hosts)
}
