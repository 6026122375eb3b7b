//! Interfaces, their settings, and notifications of changes.

use std::net::IpAddr;

use tokio::time::timeout;
use vip_netlink::{Lifetime, Link, Mac, Netlink, ipv6_disabled, ipv6_forwarding};

use crate::world::{MAC, Outcome, WAIT_TIMEOUT, World, host, link, until};

pub(crate) async fn removal_wakes(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    for vip in [host("192.0.2.9")?, host("2001:db8::9")?] {
        netlink.add(&eth0, vip, Lifetime::unlimited())?;
        let mut changes = netlink.changes("eth0", vip.address());
        world
            .host
            .ip(&["address", "delete", &vip.to_string(), "dev", "eth0"])?;
        timeout(WAIT_TIMEOUT, changes.next()).await??;
        assert!(
            !netlink
                .addresses(&eth0)
                .await?
                .iter()
                .any(|one| one.is(vip))
        );
    }
    Ok(())
}

pub(crate) async fn carrier_wakes(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    assert!(link(&netlink, "eth0").await?.carrier);
    let mut changes = netlink.changes("eth0", "192.0.2.9".parse()?);
    world.peer.ip(&["link", "set", "eth0", "down"])?;
    loop {
        timeout(WAIT_TIMEOUT, changes.next()).await??;
        if !link(&netlink, "eth0").await?.carrier {
            return Ok(());
        }
    }
}

pub(crate) async fn waiting_ends(_world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let mut changes = netlink.changes("eth0", "192.0.2.9".parse()?);
    drop(netlink);
    let ended = timeout(WAIT_TIMEOUT, changes.next()).await?;
    assert!(ended.is_err_and(|error| matches!(error, vip_netlink::Error::Disconnected(_))));
    Ok(())
}

pub(crate) async fn missing(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    for name in ["eth7", "", "a-name-that-is-too-long-for-an-interface"] {
        assert_eq!(netlink.link(name).await?, None, "{name}");
    }
    world.host.ip(&[
        "link", "property", "add", "dev", "eth0", "altname", "uplink",
    ])?;
    assert_eq!(link(&netlink, "uplink").await?.name, "eth0");
    Ok(())
}

pub(crate) async fn flags(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    assert_eq!(eth0.name, "eth0");
    assert_eq!(eth0.mac, Some(Mac(MAC)));
    let index = world.host.ip(&["-o", "link", "show", "dev", "eth0"])?;
    assert!(
        index.starts_with(&format!("{}: eth0@", eth0.index)),
        "{index}"
    );
    assert_eq!(link(&netlink, "lo").await?.mac, None);

    // Which end is set up or down, and the expected state of `eth0`: up, carrier, ARP.
    let steps = [
        (&world.host, "up", (true, true, true)),
        (&world.peer, "down", (true, false, true)),
        (&world.host, "down", (false, false, true)),
        (&world.peer, "up", (false, false, true)),
        (&world.host, "up", (true, true, true)),
    ];
    for (namespace, state, expected) in steps {
        namespace.ip(&["link", "set", "eth0", state])?;
        // The kernel reports a change of the carrier a moment later.
        let flags = |link: &Link| (link.up, link.carrier, link.arp);
        until(&netlink, |tables| {
            tables.link("eth0").map(flags) == Some(expected)
        })
        .await
        .map_err(|error| format!("{} {state}: {error}", namespace.name()))?;
    }
    world.host.ip(&["link", "set", "eth0", "arp", "off"])?;
    assert!(!link(&netlink, "eth0").await?.arp);
    Ok(())
}

pub(crate) async fn settings(world: World) -> Outcome {
    assert_eq!(ipv6_forwarding("eth0"), Some(false));
    world.host.sysctl("net/ipv6/conf/eth0/forwarding", "1")?;
    assert_eq!(ipv6_forwarding("eth0"), Some(true));
    assert_eq!(ipv6_forwarding("eth7"), None);
    assert_eq!(ipv6_disabled("eth0"), Some(false));
    world.host.sysctl("net/ipv6/conf/eth0/disable_ipv6", "1")?;
    assert_eq!(ipv6_disabled("eth0"), Some(true));
    Ok(())
}

pub(crate) async fn who_is_there(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    assert!(netlink.neighbours(&eth0).await?.is_empty());
    assert!(netlink.gateways(&eth0).await.is_empty());

    let routers = ["192.0.2.254", "2001:db8::fe"];
    for router in routers {
        world.host.ip(&["route", "add", "default", "via", router])?;
    }
    let mac = Mac(MAC).to_string();
    for (address, state) in [("192.0.2.7", "reachable"), ("192.0.2.8", "failed")] {
        let neighbour = ["neighbour", "add", address, "lladdr", &mac, "dev", "eth0"];
        world.host.ip(&[&neighbour[..], &["nud", state]].concat())?;
    }
    let routers: Vec<IpAddr> = routers
        .map(str::parse)
        .into_iter()
        .collect::<Result<_, _>>()?;
    assert_eq!(netlink.gateways(&eth0).await, routers);
    let seen: [IpAddr; 1] = ["192.0.2.7".parse()?];
    assert_eq!(netlink.neighbours(&eth0).await?, seen);
    Ok(())
}
