//! Tests how the fence interacts with the host's other interfaces and firewall rules.

use std::net::UdpSocket;
use std::process::Command;

use tokio::time::timeout;
use vip_netlink::{Fence, Netlink};

use super::traffic::{Frames, Lease, Traffic, assert_ends, millis};
use super::{ADDRESSES, take};
use crate::world::{Anything, Outcome, World, host, link};

pub(crate) fn nft(commands: &str) -> Result<String, Anything> {
    let output = Command::new("nft").arg(commands).output()?;
    match output.status.success() {
        true => Ok(String::from_utf8(output.stdout)?),
        false => Err(String::from_utf8(output.stderr)?.into()),
    }
}

/// Checks that a VIP is muted on every interface, since Linux also responds on those that lack it.
pub(crate) async fn second_interface(world: World) -> Outcome {
    world.host.ip(&[
        "link", "add", "eth1", "up", "type", "veth", "peer", "name", "eth2",
    ])?;
    let (netlink, fence, vip) = (Netlink::open()?, Fence::open()?, host(ADDRESSES[0])?);
    let (eth1, traffic, frames) = (
        link(&netlink, "eth1").await?,
        Traffic::new(&world, vip.address())?,
        Frames::open(&world)?,
    );
    let lease = Lease::of(400);
    take(&fence, &netlink, &eth1, vip, lease)?;
    assert_ends(&traffic.run(millis(500), || Ok(()))?, lease);
    for left in [0, 3000] {
        fence.hold(&eth1, vip.address(), || millis(left))?;
        world
            .peer
            .ip(&["neighbour", "delete", ADDRESSES[0], "dev", "eth0"])?;
        frames.from(vip.address())?;
        // Send only one datagram: more would fill the socket's buffer and block.
        let _ = traffic.peer.take_error();
        traffic.peer.send(b"who are you")?;
        std::thread::sleep(millis(300));
        assert_eq!(frames.from(vip.address())? > 0, left > 0, "answers to ARP");
    }
    Ok(())
}

/// Checks that a VIP forwarded to a container is muted, although packets carry the VIP only before
/// DNAT and after SNAT.
pub(crate) async fn translated(world: World) -> Outcome {
    nft("table ip nat { chain pre { type nat hook prerouting priority -100; ip daddr 192.0.2.9 dnat to 198.51.100.1; };
         chain post { type nat hook postrouting priority 100; ip saddr 198.51.100.1 snat to 192.0.2.9; }; }")?;
    world
        .host
        .ip(&["address", "add", "198.51.100.1/32", "dev", "lo"])?;
    let (netlink, fence, vip) = (Netlink::open()?, Fence::open()?, host(ADDRESSES[0])?);
    let (eth0, traffic, frames) = (
        link(&netlink, "eth0").await?,
        Traffic::new(&world, vip.address())?,
        Frames::open(&world)?,
    );
    let (inside, lease) = (UdpSocket::bind("198.51.100.1:0")?, Lease::of(400));
    take(&fence, &netlink, &eth0, vip, lease)?;
    inside.send_to(b"heard", "192.0.2.2:9")?;
    assert_ends(&traffic.run(millis(500), || Ok(()))?, lease);
    assert_ne!(frames.from(vip.address())?, 0);
    let _ = inside.send_to(b"mute", "192.0.2.2:9");
    assert_eq!(frames.from(vip.address())?, 0);
    Ok(())
}

pub(crate) async fn strict_firewall(world: World) -> Outcome {
    nft("table inet own { chain out { type filter hook output priority 0; oif lo drop; }; }")?;
    world.host.sysctl("net/ipv6/conf/lo/disable_ipv6", "1")?;
    super::renewed(world).await
}

/// Checks that a lost set element is detected, even when the host's firewall drops the renewal
/// packet and so makes the renewal appear successful.
pub(crate) async fn lost_element(_: World) -> Outcome {
    nft("table inet own { chain out { type filter hook output priority 0; oif lo drop; }; }")?;
    let (netlink, fence, address) = (Netlink::open()?, Fence::open()?, ADDRESSES[0].parse()?);
    let (eth0, left) = (link(&netlink, "eth0").await?, || millis(3000));
    for family in ["ip", "arp"] {
        fence.hold(&eth0, address, left)?;
        assert!(timeout(millis(1200), fence.broken()).await.is_err());
        nft(&format!("flush set {family} vip-elector live"))?;
        fence.renew(address, left)?;
        assert!(fence.mutes(address)?, "{family}: a renewal has revived it");
        timeout(millis(2500), fence.broken()).await?;
    }
    fence.release(address)?;
    nft("table ip own { chain first { type filter hook output priority -600; drop; }; }")?;
    assert!(fence.hold(&eth0, address, left).is_err() && fence.mutes(address)?);
    Ok(())
}

pub(crate) async fn no_route(world: World) -> Outcome {
    world.host.sysctl("net/ipv6/conf/lo/disable_ipv6", "1")?;
    let (netlink, fence, address) = (
        Netlink::open()?,
        Fence::open()?,
        "2001:db8:ffff::9".parse()?,
    );
    fence.hold(&link(&netlink, "eth0").await?, address, || millis(3000))?;
    assert!(fence.has(address)? && !fence.mutes(address)?);
    Ok(())
}

pub(crate) async fn saved(world: World) -> Outcome {
    let (netlink, fence) = (Netlink::open()?, Fence::open()?);
    let eth0 = link(&netlink, "eth0").await?;
    for address in ADDRESSES {
        let vip = host(address)?;
        let traffic = Traffic::new(&world, vip.address())?;
        take(&fence, &netlink, &eth0, vip, Lease::of(1000))?;
        assert!(fence.renew(vip.address(), || millis(3000))?);
        let saved = nft("list ruleset")?;
        assert!(saved.contains(address), "{saved}");
        assert_eq!(nft("list ruleset inet")?, "");
        nft(&format!("flush ruleset\n{saved}"))?;
        let lease = Lease::of(1000);
        fence.restore(&[(eth0.clone(), vip.address(), lease.left())])?;
        assert_ends(&traffic.run(millis(1100), || Ok(()))?, lease);
        assert!(fence.is_intact()?);
    }
    Ok(())
}

/// After an upgrade without a reboot, the `netdev` table of a version before 0.4 must stop muting
/// the VIPs that this process holds or releases, and go on muting all others.
pub(crate) async fn earlier_table(_: World) -> Outcome {
    nft("table netdev vip-elector { set live4 { type ipv4_addr; flags timeout; };
         set held4 { type ipv4_addr; flags timeout; elements = { 192.0.2.9, 192.0.2.10, 192.0.2.11 }; }; }")?;
    let (netlink, fence, taken) = (Netlink::open()?, Fence::open()?, "192.0.2.9".parse()?);
    assert!(fence.has(taken)? && fence.mutes(taken)?);
    fence.hold(&link(&netlink, "eth0").await?, taken, || millis(3000))?;
    assert!(fence.has(taken)? && !fence.mutes(taken)?);
    fence.release("192.0.2.10".parse()?)?;
    assert!(nft("list ruleset netdev")?.contains("{ 192.0.2.11 }"));
    Ok(())
}

/// Checks that the self-test rejects a fence whose rules load but never renew a set element.
pub(crate) async fn tried(_: World) -> Outcome {
    for chain in [
        "ip own { chain first { type filter hook output",
        "arp own { chain first { type filter hook input",
    ] {
        nft(&format!(
            "flush ruleset; table {chain} priority -600; drop; }}; }}"
        ))?;
        let refused = Fence::open().err().ok_or("it was trusted")?;
        assert!(
            refused.to_string().contains("a rule can renew"),
            "{refused}"
        );
    }
    Ok(())
}
