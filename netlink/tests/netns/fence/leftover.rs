//! Tests of what stays in the fence when its process has ended.

use std::collections::BTreeSet;
use std::net::{IpAddr, UdpSocket};
use std::thread::sleep;

use vip_lab::netns::Namespace;
use vip_netlink::fence::{Ruleset, delete_empty_fence};
use vip_netlink::{Fence, Netlink};

use super::beside::nft;
use super::traffic::{Lease, Traffic, millis};
use super::{ADDRESSES, take};
use crate::world::{Anything, Outcome, WAIT_TIMEOUT, World, host, link};

/// A time in milliseconds that exceeds every timeout in the nftables set `held`.
const ALL_TIMEOUTS: u64 = 6500;

/// Adds and renews an IPv4 and an IPv6 VIP, and then returns without cleanup, like a killed daemon.
async fn take_and_die(lease: u64) -> Outcome {
    let (netlink, fence) = (Netlink::open()?, Fence::open()?);
    for address in ADDRESSES {
        let (vip, eth0) = (host(address)?, link(&netlink, "eth0").await?);
        take(&fence, &netlink, &eth0, vip, Lease::of(1000))?;
        fence.renew(vip.address(), || millis(lease))?;
    }
    Ok(())
}

fn answers(world: &World) -> Result<Vec<bool>, Anything> {
    let answers = |address: &str| {
        let sent = Traffic::new(world, address.parse()?)?.run(millis(50), || Ok(()))?;
        Ok(sent.iter().any(|(_, arrived)| *arrived))
    };
    ADDRESSES.into_iter().map(answers).collect()
}

pub(crate) async fn stays_mute(world: World) -> Outcome {
    take_and_die(100).await?;
    sleep(millis(ALL_TIMEOUTS));
    let ruleset = Ruleset::open()?;
    assert!(!delete_empty_fence(&ruleset)?);
    assert_eq!(answers(&world)?, [false; 2]);
    for address in ruleset.muted()? {
        ruleset.release(address)?;
    }
    assert_eq!(answers(&world)?, [true; 2]);
    assert!(delete_empty_fence(&ruleset)?);
    Ok(())
}

pub(crate) async fn long_lease(world: World) -> Outcome {
    take_and_die(12_000).await?;
    sleep(millis(ALL_TIMEOUTS));
    assert_eq!(answers(&world)?, [true; 2]);
    Ok(())
}

/// Checks that a leftover muted VIP does not stop this host, or a guest routed through it, from
/// reaching the VIP on its new holder.
pub(crate) async fn clients(world: World) -> Outcome {
    let guest = Namespace::new("guest")?;
    let run = |on: &Namespace, command: &str| on.ip(&Vec::from_iter(command.split(' ')));
    run(
        &world.host,
        &format!(
            "link add tap up type veth peer name eth0 netns {}",
            guest.name()
        ),
    )?;
    run(&guest, "link set eth0 up")?;
    world.host.sysctl("net/ipv4/ip_forward", "1")?;
    world.host.sysctl("net/ipv6/conf/all/forwarding", "1")?;
    // A router sends Neighbor Solicitations from its link-local address.
    run(&world.host, "address add fe80::1/64 dev eth0 nodad")?;
    run(&world.peer, "address add fe80::2/64 dev eth0 nodad")?;
    take_and_die(0).await?;
    for (address, router, inside, prefix) in [
        (ADDRESSES[0], "192.0.2.1", "198.51.100.", 24),
        (ADDRESSES[1], "2001:db8::1", "2001:db8:1::", 64),
    ] {
        let vip = host(address)?;
        run(&world.host, &format!("address delete {vip} dev eth0"))?;
        run(&world.peer, &format!("address add {vip} dev eth0 nodad"))?;
        run(
            &world.host,
            &format!("address add {inside}1/{prefix} dev tap nodad"),
        )?;
        run(
            &guest,
            &format!("address add {inside}2/{prefix} dev eth0 nodad"),
        )?;
        run(&guest, &format!("route add default via {inside}1"))?;
        run(&world.peer, &format!("route add default via {router}"))?;
        sleep(millis(50));
        assert!(Ruleset::open()?.muted()?.contains(&vip.address()));
        let server = world.peer.enter(|| UdpSocket::bind((address, 0)))??;
        server.set_read_timeout(Some(WAIT_TIMEOUT))?;
        for (on, own) in [
            (&world.host, router.to_owned()),
            (&guest, format!("{inside}2")),
        ] {
            let client = on.enter(|| UdpSocket::bind((own, 0)))??;
            client.set_read_timeout(Some(WAIT_TIMEOUT))?;
            client.send_to(b"?", server.local_addr()?)?;
            server.send_to(b"!", server.recv_from(&mut [0])?.1)?;
            assert_eq!(client.recv(&mut [0])?, 1);
        }
    }
    Ok(())
}

/// A leftover chain of version 0.4 sets a timeout on the VIP in the set `held` at each renewal.
/// Checks that the VIP stays muted anyway, and that opening the fence deletes the chain.
pub(crate) async fn beside_earlier(world: World) -> Outcome {
    let (netlink, fence, vip) = (Netlink::open()?, Fence::open()?, host(ADDRESSES[0])?);
    nft(
        "table ip vip-elector { chain renew { type filter hook output priority -600;
         ip protocol 253 update @held { ip saddr timeout 100ms }; }; }",
    )?;
    assert!(
        fence.is_intact()?,
        "the two would undo each other's rules for ever"
    );
    take(
        &fence,
        &netlink,
        &link(&netlink, "eth0").await?,
        vip,
        Lease::of(3000),
    )?;
    assert!(fence.renew(vip.address(), || millis(40))?);
    sleep(millis(3500));
    assert!(!answers(&world)?[0]);
    Fence::open()?;
    assert!(!nft("list ruleset")?.contains("chain renew"));
    Ok(())
}

/// Checks that the fence left by a killed leader of version 0.9 or 0.10 is adopted, without
/// orphaning any set or chain.
pub(crate) async fn of_previous_release(_: World) -> Outcome {
    adopt_sample(include_str!(
        "../../../../tests/released/3cdee8f6/fence.nft"
    ))?;
    nft("flush ruleset")?;
    adopt_sample(include_str!("../../../../tests/released/0.10.0/fence.nft"))
}

fn adopt_sample(sample: &str) -> Outcome {
    Fence::open()?;
    let names = |ruleset: &str| {
        let (mut names, mut table) = (BTreeSet::new(), "");
        for line in ruleset.lines().map(str::trim) {
            match line.split(' ').next() {
                Some("table") => table = line,
                Some("set" | "chain") => _ = names.insert(format!("{table} {line}")),
                _ => {}
            }
        }
        names
    };
    let (then, now) = (names(sample), names(&nft("list ruleset")?));
    assert!(!then.is_empty() && then.is_subset(&now), "{now:#?}");

    // The original elements had no timeout, which nft can neither show nor load, so use one hour.
    let lasting = sample.replace("{ 10.77.0.100 }", "{ 10.77.0.100 timeout 1h }");
    nft(&format!("flush ruleset\n{lasting}"))?;
    let address: IpAddr = "10.77.0.100".parse()?;
    let fence = Fence::open()?;
    assert!(fence.mutes(address)?);
    fence.release(address)?;
    assert!(!nft("list ruleset")?.contains("10.77.0.100"));
    Ok(())
}

pub(crate) async fn saved(world: World) -> Outcome {
    take_and_die(15_000).await?;
    let saved = nft("list ruleset")?;
    nft(&format!("flush ruleset\n{saved}"))?;
    nft("flush set ip vip-elector live; flush set ip6 vip-elector live")?;
    assert_eq!(answers(&world)?, [false; 2]);
    sleep(millis(ALL_TIMEOUTS));
    // Only recent versions of nft and the kernel preserve `timeout never` in a saved ruleset.
    let stays = saved.contains("timeout never");
    assert_eq!(answers(&world)?, [!stays; 2]);
    let left = ADDRESSES
        .iter()
        .filter(|_| stays)
        .map(|address| address.parse());
    assert_eq!(
        Ruleset::open()?.muted()?,
        left.collect::<Result<BTreeSet<IpAddr>, _>>()?
    );
    Ok(())
}

pub(crate) async fn failed(_: World) -> Outcome {
    let (eth0, fence) = (link(&Netlink::open()?, "eth0").await?, Fence::open()?);
    for (family, address) in ["ip", "ip6"].into_iter().zip(ADDRESSES) {
        nft(&format!(
            "table {family} own {{ chain first {{ type filter hook output priority -600; drop; }}; }}"
        ))?;
        assert!(
            fence
                .hold(&eth0, address.parse()?, || millis(3000))
                .is_err()
        );
        fence.release(address.parse()?)?;
        assert!(fence.restore(&[]).is_err() && fence.restore(&[]).is_err());
        nft(&format!("delete table {family} own"))?;
        fence.restore(&[])?;
        assert_eq!(Ruleset::open()?.muted()?, BTreeSet::new());
    }
    Ok(())
}
