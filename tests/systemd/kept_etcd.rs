//! Tests with a copy of the etcd binary that only root can execute, as `cp` creates it under a
//! strict umask.

use std::fs;

use libtest_mimic::Trial;
use vip_lab::parts::Part;

use crate::hosts::Hosts;
use crate::setup::{HAPROXY, NAMES, init, is_refused, trial, until_ready};
use crate::site::Outcome;

/// A script that installs the root-only copy in `/usr/local/bin`, and a fake old etcd in
/// `/usr/bin`. It first unmounts the test harness's own binary from that path.
const CLOSED_COPY: &str = "cp /usr/local/bin/etcd /etcd; umount --lazy /usr/local/bin/etcd
install -m 750 /etcd /usr/local/bin/etcd
printf '#!/bin/sh\\necho etcd Version: 3.3.25' | install /dev/stdin /usr/bin/etcd";

const RUNS: &str = "readlink /proc/$(systemctl show -P MainPID vip-elector-etcd)/exe";
const OPEN: &str = "sudo chmod 755 /usr/local/bin/etcd";
const RESTART: &str = "systemctl restart vip-elector-etcd";

pub(crate) fn trials() -> Vec<Trial> {
    vec![trial(
        "version_check_and_saved_copy_use_the_etcd_binary_that_systemd_unit_runs",
        ("setup.md", NAMES),
        Part::Etcd34,
        HAPROXY,
        closed_copy,
    )]
}

fn closed_copy(hosts: &mut Hosts) -> Outcome {
    init(hosts)?;
    hosts.run("arb", CLOSED_COPY)?;
    is_refused(hosts, "arb", "arb.join", &["3.3.25", OPEN])?;

    hosts.run("arb", "install /etcd /usr/bin")?;
    hosts.everywhere("sudo vip-elector join $(hostname).join")?;
    until_ready(hosts)?;
    hosts.shows("arb", RUNS, "/usr/bin/etcd")?;
    let advice = format!("...{OPEN}...");
    hosts.shows("arb", "vip-elector doctor || true", &advice)?;
    hosts.run("arb", "rm /usr/bin/etcd")?;
    hosts.shows("arb", "vip-elector status || true", &advice)?;

    let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/setup.md"))?;
    let keep = page
        .split('`')
        .find(|part| part.contains(" /usr/bin/etcd /usr/local/bin"));
    hosts.run("arb", "install /etcd /usr/bin; rm /usr/local/bin/etcd")?;
    hosts.run("arb", keep.ok_or("the manual keeps no etcd")?)?;
    // The unit must use the copy if it is executable by everyone, and also if it is executable only
    // by the etcd user's group.
    for change in [
        ":",
        "cd /usr/local/bin; chgrp vip-elector-etcd etcd; chmod 750 etcd",
    ] {
        hosts.run("arb", &format!("{change}; {RESTART}"))?;
        hosts.shows("arb", RUNS, "/usr/local/bin/etcd")?;
        let output = hosts.run("arb", "vip-elector doctor || true")?;
        assert!(!output.contains(OPEN), "{output}");
    }
    Ok(())
}
