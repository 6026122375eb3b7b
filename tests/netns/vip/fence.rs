//! Tests that the nftables fence also mutes the VIP on a second interface in the VIP's subnet.

use std::error::Error;
use std::net::UdpSocket;
use std::time::Duration;

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Host, Setup, Store, VIP};
use vip_lab::netns::{Namespace, Switch};
use vip_lab::time::until;

use crate::site_daemon;

type TestResult<T> = Result<T, Box<dyn Error>>;

const LIMIT: Duration = Duration::from_secs(20);

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |(on, store)| {
        let setup = Setup::new().store(store).servers(1).daemon(site_daemon());
        let name = format!("{on}vip_on_second_interface_is_fenced_without_delaying_failover");
        Trial::test(name, move || Ok(setup.run(second_interface)?))
    };
    [("", Store::Consul), ("on_etcd_", Store::Etcd)]
        .map(trial)
        .into()
}

fn second_interface(cluster: &mut Cluster, leader: &str) -> TestResult<()> {
    let (_switch, neighbour) = plug_in(cluster.host(leader)?)?;
    let until_found = |wanted| {
        until(
            "the answers on the second interface",
            LIMIT,
            || match finds_address(&neighbour) {
                Ok(found) if found == wanted => Ok(()),
                other => Err(format!("{other:?}")),
            },
        )
    };
    until_found(true)?;
    // Give the daemon time to notice the second interface, which must not disable the fast
    // takeover.
    std::thread::sleep(Duration::from_secs(2));
    until("a direct list", LIMIT, || match cluster.direct_lists() {
        Ok(1) => Ok(()),
        other => Err(format!("{other:?}")),
    })?;
    cluster.freeze_daemon(leader)?;
    // With this permanent copy of the VIP, only the nftables fence can stop the ARP replies. The
    // fence's entry expires after 3 s.
    let (host, address) = (cluster.host(leader)?.namespace(), format!("{VIP}/32"));
    host.ip(&["address", "add", &address, "dev", "lo"])?;
    until_found(false)?;
    host.ip(&["address", "delete", &address, "dev", "lo"])?;
    Ok(cluster.thaw_daemon(leader)?)
}

/// Connects `host` through a new `eth1` to a separate switch, in a subnet that contains the VIP but
/// no other cluster host. Returns the switch and a neighbour attached to it.
fn plug_in(host: &Host) -> TestResult<(Switch, Namespace)> {
    let (switch, neighbour) = (Switch::new("second")?, Namespace::new("neighbour")?);
    switch.plug(&neighbour, "10.77.0.194".parse()?)?;
    switch.plug_with(host.namespace(), "eth1", &["10.77.0.193/28".to_owned()])?;
    Ok((switch, neighbour))
}

/// Returns whether `neighbour` gets a reply to an ARP request for the VIP.
fn finds_address(neighbour: &Namespace) -> TestResult<bool> {
    neighbour.ip(&["neighbour", "flush", "all"])?;
    neighbour.enter(|| UdpSocket::bind("0.0.0.0:0")?.send_to(&[], (VIP, 9)))??;
    Ok(neighbour
        .ip(&["neighbour", "show", &VIP.to_string()])?
        .contains("lladdr"))
}
