//! Tests of a leader that answers for the address on a second interface, where nothing mutes it.

use std::error::Error;
use std::net::UdpSocket;
use std::time::Duration;

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Host, Program, Setup, VIP};
use vip_lab::netns::{Namespace, Switch};
use vip_lab::time::until;

use crate::DAEMON;
use crate::answers::report;

type Tried<T> = Result<T, Box<dyn Error>>;

const LIMIT: Duration = Duration::from_secs(20);

/// A part of the warning, and of the reason in the status.
const REMEDY: &str = "arp_ignore=1";

pub(crate) fn trials() -> Vec<Trial> {
    let follows = || {
        let setup = Setup::new().servers(1).daemon(Program::manager(DAEMON));
        setup.run(lock_delay_follows).map_err(Failed::from)
    };
    let chosen = || {
        let program = Program::manager(DAEMON).args(["--lock-delay=2s"]);
        Setup::new()
            .hosts(1)
            .daemon(program)
            .run(warns)
            .map_err(Failed::from)
    };
    vec![
        Trial::test(
            "the_lock_delay_is_long_while_a_second_interface_answers",
            follows,
        ),
        Trial::test(
            "a_second_interface_is_warned_of_where_a_chosen_lock_delay_needs_the_fence",
            chosen,
        ),
    ]
}

fn lock_delay_follows(cluster: &mut Cluster, leader: &str) -> Tried<()> {
    let host = cluster.host(leader)?;
    until_bypassed(cluster, host, false)?;
    let (_switch, neighbour) = plug_in(host)?;
    let expect = |is_bypassed| {
        until("the kernel to agree", LIMIT, || {
            match finds_address(&neighbour) {
                Ok(found) if found == is_bypassed => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })?;
        until_bypassed(cluster, host, is_bypassed)
    };
    expect(true)?;
    assert_eq!(warnings(host), 1);

    let kernel = host.namespace();
    // This is no remedy: the route to the neighbour leads through that interface.
    kernel.sysctl("net/ipv4/conf/eth1/arp_filter", "1")?;
    for (of, value, is_bypassed) in [("eth1", "1", false), ("all", "3", true)] {
        kernel.sysctl(&format!("net/ipv4/conf/{of}/arp_ignore"), value)?;
        expect(is_bypassed)?;
    }
    kernel.ip(&["link", "add", "br1", "type", "bridge"])?;
    kernel.sysctl("net/ipv4/conf/br1/arp_ignore", "8")?;
    kernel.ip(&["link", "set", "br1", "up"])?;
    for (change, is_bypassed) in [
        (&["master", "br1"][..], false),
        (&["nomaster"], true),
        (&["down"], false),
    ] {
        kernel.ip(&[&["link", "set", "eth1"], change].concat())?;
        expect(is_bypassed)?;
    }
    assert_eq!(warnings(host), 3, "one each time that it began");
    Ok(())
}

fn warns(cluster: &mut Cluster, leader: &str) -> Tried<()> {
    let host = cluster.host(leader)?;
    assert_eq!(warnings(host), 0);
    let _network = plug_in(host)?;
    host.log().wait_for("two hosts may answer", 0, LIMIT)?;
    assert_eq!(warnings(host), 1);
    Ok(())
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

/// Waits until the list of voters, the lease and the status are those of a leader whose fence is
/// bypassed, or is not.
fn until_bypassed(cluster: &Cluster, host: &Host, is_bypassed: bool) -> Tried<()> {
    let look = || -> Tried<[bool; 3]> {
        let group = report(host, cluster.key())?.groups.remove(0);
        Ok([
            cluster.direct_lists()? == 0,
            group.lease_left_ms.ok_or("it does not lead")? > 850,
            group.not_quick.is_some_and(|why| why.contains(REMEDY)),
        ])
    };
    let what = format!("a long list, a long lease and the reason to be {is_bypassed}");
    Ok(until(&what, LIMIT, || match look() {
        Ok(seen) if seen == [is_bypassed; 3] => Ok(()),
        other => Err(format!("{other:?}")),
    })?)
}

fn warnings(host: &Host) -> usize {
    host.log().read(|lines| {
        lines
            .iter()
            .filter(|line| line.text.contains(REMEDY))
            .count()
    })
}
