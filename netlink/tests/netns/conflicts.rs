//! Tests receiving other machines' announcements of a VIP, and their replies to probes.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use serde_json::Value;
use tokio::time::{sleep, timeout};
use vip_lab::netns::{self, Namespace, Switch};
use vip_netlink::{
    Announcer, Claim, Interest, Ipv6Options, Lifetime, Link, Listener, Mac, Netlink, NodeKind,
};

use crate::world::{Anything, Outcome, WAIT_TIMEOUT, World, host, link};

const VIPS: [(&str, Interest); 2] = [
    ("192.0.2.9", Interest::Arp),
    ("2001:db8::9", Interest::Advertisements),
];

/// Returns the peer's `eth0`, as seen from the peer's namespace.
fn peer_link(world: &World) -> Result<Link, Anything> {
    let text = world.peer.ip(&["-j", "link", "show", "dev", "eth0"])?;
    let links: Vec<Value> = serde_json::from_str(&text)?;
    let link = links.first().ok_or("no link")?;
    let mac = link["address"].as_str().ok_or("no address")?;
    let bytes: Vec<u8> = mac
        .split(':')
        .map(|byte| u8::from_str_radix(byte, 16))
        .collect::<Result<_, _>>()?;
    Ok(Link {
        index: link["ifindex"].as_u64().ok_or("no number")?.try_into()?,
        name: "eth0".to_owned(),
        other_names: Vec::new(),
        mac: Some(Mac(bytes.as_slice().try_into()?)),
        up: true,
        carrier: true,
        arp: true,
        table: None,
        is_port: false,
        notify_peers_count: 0,
    })
}

pub(crate) async fn heard(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let peer = peer_link(&world)?;
    let announcer = world.peer.enter(Announcer::open)??;
    for (text, interest) in VIPS {
        let address = text.parse()?;
        let all = Listener::open(interest)?;
        // The listener must not report this probe as a claim to the VIP.
        announcer.probe(&peer, address)?;
        let other = if address.is_ipv4() {
            "192.0.2.10"
        } else {
            "2001:db8::a"
        };
        announcer.announce(&peer, other.parse()?, NodeKind::Host)?;
        announcer.announce(&peer, address, NodeKind::Host)?;
        let mac = peer.mac.ok_or("no mac")?;
        let claim = |address| {
            let claim = Claim {
                address,
                mac,
                is_answer: false,
            };
            (eth0.index, claim)
        };
        let first = timeout(WAIT_TIMEOUT, all.next()).await??;
        assert_eq!(first, claim(other.parse()?));
        let next = timeout(WAIT_TIMEOUT, claim_to(&all, address)).await??;
        assert_eq!(next, claim(address));
    }
    Ok(())
}

pub(crate) async fn answered(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let announcer = Announcer::open()?;
    for (text, interest) in VIPS {
        let vip = host(text)?;
        let listener = Listener::open(interest)?;
        announcer.probe(&eth0, vip.address())?;
        let claim = claim_to(&listener, vip.address());
        let nobody = timeout(Duration::from_millis(200), claim).await;
        assert!(nobody.is_err(), "{nobody:?}");
        world
            .peer
            .ip(&["address", "add", &vip.to_string(), "dev", "eth0", "nodad"])?;
        let probe = || announcer.probe(&eth0, vip.address());
        let (interface, claim) = first_answer(probe, &listener, vip.address()).await?;
        assert_eq!(interface, eth0.index);
        assert_eq!(claim.address, vip.address());
        assert_eq!(Some(claim.mac), peer_link(&world)?.mac);
        // A request from this host's own IP also gets a reply.
        let own = if vip.address().is_ipv4() {
            "192.0.2.1"
        } else {
            "2001:db8::1"
        };
        announcer.solicit(&eth0, own.parse()?, vip.address())?;
        let claim = claim_to(&listener, vip.address());
        let (_, claim) = timeout(WAIT_TIMEOUT, claim).await??;
        assert_eq!(Some(claim.mac), peer_link(&world)?.mac);
    }
    Ok(())
}

/// Checks that a VIP's holder can probe for a duplicate without the reply redirecting its clients.
pub(crate) async fn asked_by_holder(world: World) -> Outcome {
    let switch = Switch::new("switch")?;
    let client = Namespace::new("client")?;
    for (namespace, number) in [(&world.host, 1), (&world.peer, 2), (&client, 3)] {
        let own = [
            format!("198.51.100.{number}/24"),
            format!("2001:db8:1::{number}/64"),
        ];
        switch.plug_with(namespace, "eth1", &own)?;
    }
    let netlink = Netlink::open()?;
    let eth1 = link(&netlink, "eth1").await?;
    let announcer = Announcer::open()?;
    let holder = eth1.mac.ok_or("no mac")?;
    for (text, source, interest) in [
        ("198.51.100.9", "0.0.0.0", Interest::Arp),
        ("2001:db8:1::9", "2001:db8:1::1", Interest::Advertisements),
    ] {
        let vip = host(text)?;
        let take = |namespace: &Namespace| {
            let words = ["address", "add", &vip.to_string(), "dev", "eth1", "nodad"];
            namespace.ip(&words).map(drop)
        };
        let seen_at = || client.ip(&["neighbour", "show", text]);
        take(&world.host)?;
        client.enter(|| {
            UdpSocket::bind(("::", 0))?.send_to(b"hello", SocketAddr::new(vip.address(), 9))
        })??;
        until_seen(&seen_at, holder).await?;

        take(&world.peer)?;
        let listener = Listener::open(interest)?;
        let source = source.parse()?;
        let solicit = || announcer.solicit(&eth1, source, vip.address());
        let (_, claim) = first_answer(solicit, &listener, vip.address()).await?;
        assert!(claim.is_answer && claim.mac != holder, "{claim:?}");
        assert!(seen_at()?.contains(&holder.to_string()), "{}", seen_at()?);

        if vip.address().is_ipv6() {
            // The reply to an ordinary IPv6 probe is multicast, and does redirect the client.
            announcer.probe(&eth1, vip.address())?;
            until_seen(&seen_at, claim.mac).await?;
        }
    }
    Ok(())
}

/// Waits for a claim to this address.
async fn claim_to(
    listener: &Listener,
    address: IpAddr,
) -> Result<(u32, Claim), vip_netlink::Error> {
    loop {
        let heard = listener.next().await?;
        if heard.1.address == address {
            return Ok(heard);
        }
    }
}

/// Probes once a second until a newly added address replies. The kernel joins the multicast group
/// of an IPv6 address only some time after the add.
async fn first_answer(
    ask: impl Fn() -> Result<(), vip_netlink::Error>,
    listener: &Listener,
    address: IpAddr,
) -> Result<(u32, Claim), Anything> {
    for _ in 0..WAIT_TIMEOUT.as_secs() {
        ask()?;
        if let Ok(claim) = timeout(Duration::from_secs(1), claim_to(listener, address)).await {
            return Ok(claim?);
        }
    }
    Err(format!("{address} does not answer").into())
}

/// Waits until a neighbour's entry has this Ethernet address.
async fn until_seen(entry: &impl Fn() -> Result<String, netns::Error>, mac: Mac) -> Outcome {
    let seen = async {
        while !entry()?.contains(&mac.to_string()) {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    };
    timeout(WAIT_TIMEOUT, seen).await?
}

pub(crate) async fn detected(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let ipv6_options = Ipv6Options {
        detects: true,
        is_source: true,
    };
    let vip = host("2001:db8::9")?.with_ipv6_options(ipv6_options);
    let mut changes = netlink.changes("eth0", vip.address());
    netlink.add(&eth0, vip, Lifetime::MAX)?;
    let tentative = || {
        netlink.read_fresh(|tables| {
            let mut at = tables.at(eth0.index, vip.address());
            at.next().map(|address| address.tentative)
        })
    };
    assert_eq!(tentative().await?, Some(true));
    // A refresh neither skips nor restarts duplicate address detection.
    netlink.refresh(&eth0, vip, Lifetime::MAX)?;
    while tentative().await? == Some(true) {
        timeout(WAIT_TIMEOUT, changes.next()).await??;
    }
    assert_eq!(tentative().await?, Some(false));
    let seen = world.there(vip)?;
    assert_eq!(seen["preferred_life_time"], seen["valid_life_time"]);
    assert_eq!(
        netlink
            .read_fresh(|tables| tables.duplicates(vip.address()))
            .await?,
        0
    );
    netlink.remove(&eth0, vip)?;

    // When another machine has the address, the kernel removes ours if its lifetime is finite, and
    // flags it `dadfailed` otherwise.
    world
        .peer
        .ip(&["address", "add", &vip.to_string(), "dev", "eth0", "nodad"])?;
    netlink.add(&eth0, vip, Lifetime::MAX)?;
    while tentative().await?.is_some() {
        timeout(WAIT_TIMEOUT, changes.next()).await??;
    }
    assert_eq!(
        netlink
            .read_fresh(|tables| tables.duplicates(vip.address()))
            .await?,
        1
    );
    netlink.add(&eth0, vip, Lifetime::unlimited())?;
    let marked = || {
        netlink.read_fresh(|tables| {
            let mut at = tables.at(eth0.index, vip.address());
            at.next().is_some_and(|address| address.dad_failed)
        })
    };
    while !marked().await? {
        timeout(WAIT_TIMEOUT, changes.next()).await??;
    }
    Ok(())
}
