//! Tests the split-brain check that ends every multi-host test. If two hosts answer for any VIP,
//! the test must fail even if it returned `Ok`.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use libtest_mimic::{Failed, Trial};
use vip_lab::parts::Part;

use crate::hosts::Hosts;
use crate::setup::{self, HAPROXY, NAMES};
use crate::site::Outcome;

const SECOND: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 168, 227, 201));

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        Trial::test("promise::split_brain_on_second_vip_fails_test", || {
            is_breach(setup::run(("setup.md", NAMES), Part::Etcd, second_holder))
        })
        .with_kind(format!("needs {HAPROXY}"))
        .with_ignored_flag(!Path::new(HAPROXY).exists()),
        Trial::test(
            "promise::split_brain_check_ignores_host_only_while_it_is_exempted_or_powered_off",
            excuses,
        ),
    ]
}

fn second_holder(hosts: &mut Hosts) -> Outcome {
    crate::changes::set_up(hosts, "")?;
    hosts.run("lb2", "systemctl stop vip-elector@api")?;
    hosts.shows("lb1", "ip -brief address", &format!("...{SECOND}/..."))?;
    change(hosts, "lb2", "add")?;
    change(hosts, "lb2", "del")
}

fn excuses() -> Result<(), Failed> {
    let mut hosts = Hosts::bare("setup.md", &["lb1", "lb2"], &[])?;
    hosts.run_checked(|hosts| {
        change(hosts, "lb1", "add")?;
        hosts.provoke_overlap("lb2", SECOND, || {
            change(hosts, "lb2", "add")?;
            change(hosts, "lb2", "del")
        })?;
        hosts.machines[0].power_off();
        change(hosts, "lb2", "add")
    })?;
    // lb1's network namespace kept the VIP while it was off, so powering it on causes a split
    // brain.
    is_breach(hosts.run_checked(|hosts| Ok(hosts.machines[0].power_on()?)))
}

fn change(hosts: &Hosts, host: &str, verb: &str) -> Outcome {
    hosts
        .run(host, &format!("ip address {verb} {SECOND}/32 dev eth0"))
        .map(drop)
}

fn is_breach(result: Result<(), Failed>) -> Result<(), Failed> {
    let failure = result.err().ok_or("two holders have passed")?;
    let expected = format!("two hosts answered for {SECOND} ");
    match failure.message() {
        Some(message) if message.starts_with(&expected) => Ok(()),
        Some(_) | None => Err(failure),
    }
}
