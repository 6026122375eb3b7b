//! Tests that clients return to the leader after another machine has claimed the VIP and then
//! silently dropped it.

use std::error::Error;

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Host};
use vip_lab::time::until;
use vip_netlink::{Announcer, NodeKind};

use crate::network::carrier_and_conflicts::{Cable, V4, V6, start};
use crate::single_host::{LIMIT, run};

const ELSEWHERE: &str = "02:00:00:00:00:77";

pub(crate) fn trials() -> Vec<Trial> {
    let name = "clients_return_to_leader_after_conflicting_host_disappears";
    vec![Trial::test(name, || run(come_back))]
}

/// The neighbour plays two roles: first the machine that claims the VIP, and then a client whose
/// ARP and NDP entries point to the wrong MAC address.
fn come_back(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let cable = Cable::lay(cluster, host)?;
    let text = format!(
        "ip: {V4}\ninterface: eth9\ntrigger-key: claims/leader\ndcs-type: consul\nvip-elector:\n  \
         announce-count: 1\n  addresses: ['{V6}']\n"
    );
    let daemon = start(host, &text, &[])?;
    let ip = |words: String| cable.neighbour.ip(&words.split(' ').collect::<Vec<_>>());
    for vip in [V4, V6] {
        cable.until_has(vip)?;
        ip(format!("address add {vip} dev eth8 nodad"))?;
    }
    daemon
        .log
        .wait_for("another machine claims the VIP", 0, LIMIT)?;
    let announcer = cable.neighbour.enter(Announcer::open)??;
    for vip in [V4, V6] {
        announcer.announce(&cable.far_end()?, vip.parse()?, NodeKind::Host)?;
    }
    // Let the leader's immediate reply to the conflicting announcement pass, so that only a later
    // announcement can correct the client's entry.
    std::thread::sleep(std::time::Duration::from_secs(1));
    for vip in [V4, V6] {
        ip(format!("address flush dev eth8 to {vip}"))?;
    }
    for vip in [V4, V6] {
        ip(format!(
            "neighbour replace {vip} dev eth8 lladdr {ELSEWHERE} nud stale"
        ))?;
    }
    Ok(until("the client to come back", LIMIT, || {
        match cable.neighbour.ip(&["neighbour"]) {
            Ok(shown) if !shown.contains(ELSEWHERE) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?)
}
