//! Shuts a machine down while the witness is off, so that the private etcd loses its quorum.

use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::observer::measure;
use vip_lab::parts::Part;

use crate::hosts::{Hosts, VIP};
use crate::setup::{HAPROXY, NAMES, lead, trial, until_ready, watch};
use crate::site::Outcome;

const VERDICT: &str = "vip-elector status --check || true";
const ALONE: &str =
    "AT RISK: ...has no voters and releases the VIP...the other hosts wait 10 minutes...";
const WAITS: &str = "...power it off first and then run `vip-elector failover --force`...";

pub(crate) fn trials() -> Vec<Trial> {
    let name = "leader_keeps_vip_when_machine_shutdown_breaks_etcd_quorum";
    vec![trial(
        name,
        ("setup.md", NAMES),
        Part::Etcd34,
        HAPROXY,
        reboots,
    )]
}

fn reboots(hosts: &mut Hosts) -> Outcome {
    let addresses = watch(hosts)?;
    hosts.follow("Three machines")?;
    lead(hosts, "lb1")?;
    let since = Instant::now();

    // Stopping only the daemon leaves its etcd member running, so the leader must not switch to
    // leading alone.
    hosts.machines[2].power_off();
    hosts.run("lb2", "systemctl stop vip-elector@vip")?;
    hosts.shows(
        "lb1",
        "vip-elector status || true",
        "...this host releases the VIP...",
    )?;
    hosts.run("lb2", "systemctl start vip-elector@vip")?;
    hosts.shows(
        "lb1",
        "vip-elector status || true",
        "...this host keeps the VIP as long as it can reach lb2...",
    )?;

    // Shut the standby down, so that the leader leads alone. The other two machines then boot, but
    // cannot reach the leader.
    hosts.machines[1].shut_down()?;
    hosts.shows("lb1", VERDICT, ALONE)?;
    hosts.run("lb1", "ip route add blackhole 192.168.227.12/31")?;
    hosts.machines[1].power_on()?;
    hosts.machines[2].power_on()?;
    // lb2 waits, and sees that the leader still serves the VIP.
    let status = "vip-elector status || true";
    hosts.shows(
        "lb2",
        status,
        "...lb1 is still the leader, but has lost its session...",
    )?;
    hosts.shows("lb2", VERDICT, "AT RISK: ...")?;
    hosts.run("lb1", "ip route del blackhole 192.168.227.12/31")?;
    until_ready(hosts)?;
    let tenures = measure::tenures(&addresses.events()?, VIP);
    assert_eq!(
        measure::gap(&tenures, since..Instant::now()),
        Duration::ZERO
    );

    // Shut the leader down. Its successor must lead alone.
    hosts.machines[2].power_off();
    hosts.machines[0].shut_down()?;
    hosts.shows("lb2", VERDICT, ALONE)?;
    let tenures = measure::tenures(&addresses.events()?, VIP);
    assert_eq!(
        measure::overlap(&tenures, &[], since..Instant::now()),
        Duration::ZERO
    );

    // The successor dies for good, so the other two machines need `failover --force`.
    hosts.machines[1].power_off();
    hosts.machines[1]
        .network()
        .ip(&["link", "set", "eth0", "down"])?;
    hosts.machines[0].power_on()?;
    hosts.machines[2].power_on()?;
    hosts.shows("lb1", VERDICT, WAITS)?;
    hosts.run("lb1", "vip-elector failover --force")?;
    hosts.shows("lb1", "ip -brief address", "...192.168.227.200/32...")
}
