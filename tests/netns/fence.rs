//! Tests of a leader that answers for the address on a second interface.

use std::error::Error;
use std::net::UdpSocket;
use std::time::Duration;

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Host, Setup, Store, VIP};
use vip_lab::netns::{Namespace, Switch};
use vip_lab::time::until;

use crate::site_daemon;

type Tried<T> = Result<T, Box<dyn Error>>;

const LIMIT: Duration = Duration::from_secs(20);

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |(on, store)| {
        let setup = Setup::new().store(store).servers(1).daemon(site_daemon());
        let name = format!("{on}a_second_interface_is_muted_and_costs_no_time");
        Trial::test(name, move || Ok(setup.run(second_interface)?))
    };
    [("", Store::Consul), ("on_etcd_", Store::Etcd)]
        .map(trial)
        .into()
}

fn second_interface(cluster: &mut Cluster, leader: &str) -> Tried<()> {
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
    // A daemon that minded the interface would have noticed it by then.
    std::thread::sleep(Duration::from_secs(2));
    until("a direct list", LIMIT, || match cluster.direct_lists() {
        Ok(1) => Ok(()),
        other => Err(format!("{other:?}")),
    })?;
    cluster.freeze_daemon(leader)?;
    // From now on, only the fence can silence the address, until it forgets it after 3 s.
    let (host, address) = (cluster.host(leader)?.namespace(), format!("{VIP}/32"));
    host.ip(&["address", "add", &address, "dev", "lo"])?;
    until_found(false)?;
    host.ip(&["address", "delete", &address, "dev", "lo"])?;
    Ok(cluster.thaw_daemon(leader)?)
}

/// Gives a host `eth1`, in a part of the network that has the virtual IP and no other host. Returns
/// the switch, and a neighbour on it.
fn plug_in(host: &Host) -> Tried<(Switch, Namespace)> {
    let (switch, neighbour) = (Switch::new("second")?, Namespace::new("neighbour")?);
    switch.plug(&neighbour, "10.77.0.194".parse()?)?;
    switch.plug_with(host.namespace(), "eth1", &["10.77.0.193/28".to_owned()])?;
    Ok((switch, neighbour))
}

/// Returns whether a neighbour's ARP request for the virtual IP is answered.
fn finds_address(neighbour: &Namespace) -> Tried<bool> {
    neighbour.ip(&["neighbour", "flush", "all"])?;
    neighbour.enter(|| UdpSocket::bind("0.0.0.0:0")?.send_to(&[], (VIP, 9)))??;
    Ok(neighbour
        .ip(&["neighbour", "show", &VIP.to_string()])?
        .contains("lladdr"))
}
