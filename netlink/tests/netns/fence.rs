//! Tests, from a peer's point of view, that the fence drops a VIP's packets once its lease expires.

pub(crate) mod beside;
pub(crate) mod busy;
pub(crate) mod leftover;
mod nftables;
mod traffic;

use std::io::{self, Write};
use std::net::{IpAddr, UdpSocket};
use std::time::{Duration, Instant};

use caps::{CapSet, Capability};
use nftables::{change, nftables};
use tokio::time::timeout;
use traffic::{Frames, Lease, Traffic, assert_ends, millis};
use vip_netlink::{Announcer, Error, Fence, Lifetime, Link, Netlink, NodeKind, Vip};

use crate::world::{Anything, Outcome, WAIT_TIMEOUT, World, host, link};

const ADDRESSES: [&str; 2] = ["192.0.2.9", "2001:db8::9"];

/// Adds a VIP to the fence with the given lease, and then to `eth0`.
fn take(fence: &Fence, netlink: &Netlink, eth0: &Link, vip: Vip, lease: Lease) -> Outcome {
    fence.hold(eth0, vip.address(), || lease.left())?;
    netlink.add(eth0, vip, Lifetime::MAX)?;
    Ok(())
}

pub(crate) async fn ends(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let fence = Fence::open()?;
    for (address, peer, nobody) in [
        ("192.0.2.9", "192.0.2.2:9", "192.0.2.3:9"),
        ("2001:db8::9", "[2001:db8::2]:9", "[2001:db8::3]:9"),
    ] {
        let vip = host(address)?;
        let traffic = Traffic::new(&world, vip.address())?;
        let frames = Frames::open(&world)?;
        let lease = Lease::of(250);
        take(&fence, &netlink, &eth0, vip, lease)?;
        let from_vip = UdpSocket::bind((vip.address(), 0))?;
        from_vip.send_to(b"heard", peer)?;
        let sent = traffic.run(millis(350), || Ok(()))?;
        assert_ends(&sent, lease);
        // Discard packets that have passed the fence but are still waiting for ARP or NDP
        // resolution.
        world.host.ip(&["neighbour", "flush", "all"])?;
        assert_ne!(frames.from(vip.address())?, 0, "{address}");

        // Outgoing traffic is muted too: datagrams, and ARP or NDP requests and replies.
        let _ = from_vip.send_to(b"mute", peer);
        let _ = from_vip.send_to(b"mute", nobody);
        let known = ["neighbour", "delete", address, "dev", "eth0"];
        world.peer.ip(&known)?;
        let _ = traffic.peer.send(b"who are you");
        std::thread::sleep(millis(20));
        assert_eq!(frames.from(vip.address())?, 0, "{address}");
    }
    Ok(())
}

/// Measures when the last datagram passes, relative to the end of a lease, and prints the range.
/// The lease is only 1 ms longer than one of the fence's timeouts, so rounding hides no lateness.
pub(crate) async fn mutes_within_margin(world: World) -> Outcome {
    const ROUNDS: usize = 50;
    /// The part of the lease's safety margin that does not depend on the lock-delay.
    const MARGIN_MS: f64 = 50.0;
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let fence = Fence::open()?;
    let vip = host(ADDRESSES[0])?;
    let traffic = Traffic::new(&world, vip.address())?;
    take(&fence, &netlink, &eth0, vip, Lease::of(100))?;
    let mut lateness = Vec::new();
    for _ in 0..ROUNDS {
        let lease = Lease::of(61);
        fence.revive(vip.address(), || lease.left())?;
        let sent = traffic.run(millis(130), || Ok(()))?;
        let last_arrived = sent.iter().rfind(|(_, arrived)| *arrived);
        lateness.extend(last_arrived.map(|(at, _)| lease.milliseconds_past_end(*at)));
    }
    assert!(lateness.len() > ROUNDS / 2, "the VIP was rarely unmuted");
    lateness.sort_by(f64::total_cmp);
    let [min, median, max] = [0, lateness.len() / 2, lateness.len() - 1].map(|at| lateness[at]);
    let range = format!("{min:+.1}/{median:+.1}/{max:+.1} ms");
    writeln!(io::stderr(), "muted relative to the lease's end: {range}")?;
    assert!(max < MARGIN_MS, "{range}");
    Ok(())
}

pub(crate) async fn renewed(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let fence = Fence::open()?;
    for address in ADDRESSES {
        let vip = host(address)?;
        let traffic = Traffic::new(&world, vip.address())?;
        let mut lease = Lease::of(200);
        take(&fence, &netlink, &eth0, vip, lease)?;
        let stop = Instant::now() + millis(400);
        let sent = traffic.run(millis(700), || {
            if Instant::now() < stop {
                lease = Lease::of(200);
                assert!(fence.renew(vip.address(), || lease.left())?);
            }
            Ok(())
        })?;
        assert_ends(&sent, lease);
        // A renewal does not unmute a VIP whose lease has expired.
        let sent = traffic.run(millis(50), || {
            assert!(!fence.renew(vip.address(), || millis(3000))?);
            Ok(())
        })?;
        assert!(sent.iter().all(|(_, arrived)| !arrived), "{address}");
        // Calling `hold` again unmutes the VIP.
        fence.hold(&eth0, vip.address(), || millis(3000))?;
        let sent = traffic.run(millis(50), || Ok(()))?;
        assert!(sent.iter().any(|(_, arrived)| *arrived), "{address}");
    }
    Ok(())
}

/// Checks that a renewal is shortened if the process was paused between reading the remaining lease
/// time and sending the packet.
pub(crate) async fn corrected(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let fence = Fence::open()?;
    let vip = host("192.0.2.9")?;
    let traffic = Traffic::new(&world, vip.address())?;
    take(&fence, &netlink, &eth0, vip, Lease::of(2000))?;
    let looks = std::cell::Cell::new(0);
    let lease = Lease::of(200);
    let renewed = fence.renew(vip.address(), || {
        looks.set(looks.get() + 1);
        if looks.get() == 1 {
            millis(3000)
        } else {
            lease.left()
        }
    })?;
    assert!(renewed);
    assert_ends(&traffic.run(millis(300), || Ok(()))?, lease);

    fence.hold(&eth0, vip.address(), || millis(2000))?;
    looks.set(0);
    let renewed = fence.renew(vip.address(), || {
        looks.set(looks.get() + 1);
        if looks.get() == 1 {
            millis(3000)
        } else {
            Duration::ZERO
        }
    })?;
    assert!(!renewed);
    std::thread::sleep(millis(40));
    let sent = traffic.run(millis(50), || Ok(()))?;
    assert!(sent.iter().all(|(_, arrived)| !arrived));
    Ok(())
}

pub(crate) async fn released(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let fence = Fence::open()?;
    for address in ADDRESSES {
        let vip = host(address)?;
        let traffic = Traffic::new(&world, vip.address())?;
        take(&fence, &netlink, &eth0, vip, Lease::of(0))?;
        let sent = traffic.run(millis(30), || Ok(()))?;
        assert!(sent.iter().all(|(_, arrived)| !arrived), "{address}");
        // Release twice, to check that releasing is idempotent.
        fence.release(vip.address())?;
        fence.release(vip.address())?;
        let sent = traffic.run(millis(30), || Ok(()))?;
        assert!(sent.iter().any(|(_, arrived)| *arrived), "{address}");
        assert!(!fence.renew(vip.address(), || millis(3000))?);
    }
    Ok(())
}

/// Checks that a former leader updates its neighbour cache when the new leader announces the VIP.
pub(crate) async fn standby(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let fence = Fence::open()?;
    let (peer_link, announcer) = world.peer.enter(|| {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let found = runtime.block_on(async { link(&Netlink::open()?, "eth0").await })?;
        Ok::<_, Anything>((found, Announcer::open()?))
    })??;
    let mac = peer_link.mac.ok_or("no Ethernet address")?.to_string();
    for address in ADDRESSES {
        let vip = host(address)?;
        take(&fence, &netlink, &eth0, vip, Lease::of(0))?;
        netlink.remove(&eth0, vip)?;
        fence.release(vip.address())?;
        let old = [
            "lladdr",
            "02:00:00:00:00:99",
            "dev",
            "eth0",
            "nud",
            "reachable",
        ];
        world
            .host
            .ip(&[&["neighbour", "replace", address], &old[..]].concat())?;
        announcer.announce(&peer_link, vip.address(), NodeKind::Host)?;
        let known = || {
            world
                .host
                .ip(&["neighbour", "show", address, "dev", "eth0"])
        };
        let followed = (0..100).try_fold(false, |done, _| {
            Ok::<_, Anything>(done || known()?.contains(&mac))
        })?;
        assert!(followed, "{address}: {}", known()?);
    }
    Ok(())
}

pub(crate) async fn shared(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let [first, second] = [host("192.0.2.9")?, host("192.0.2.10")?];
    let one = Fence::open()?;
    take(&one, &netlink, &eth0, first, Lease::of(3000))?;
    let other = Fence::open()?;
    take(&other, &netlink, &eth0, second, Lease::of(3000))?;
    assert!(one.renew(first.address(), || millis(3000))?);
    assert!(other.renew(second.address(), || millis(3000))?);
    other.release(second.address())?;
    let lo = link(&netlink, "lo").await?;
    other.hold(&lo, second.address(), || millis(3000))?;
    assert!(one.renew(first.address(), || millis(3000))?);
    let traffic = Traffic::new(&world, first.address())?;
    let sent = traffic.run(millis(30), || Ok(()))?;
    assert!(sent.iter().any(|(_, arrived)| *arrived));
    // Neither process mistakes the other's changes for damage to the fence.
    for fence in [&one, &other] {
        assert!(fence.is_intact()?);
        assert!(timeout(millis(50), fence.broken()).await.is_err());
    }
    Ok(())
}

pub(crate) async fn put_back(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let fence = Fence::open()?;
    let vip = host("192.0.2.9")?;
    let traffic = Traffic::new(&world, vip.address())?;
    take(&fence, &netlink, &eth0, vip, Lease::of(3000))?;
    // Three kinds of damage: flushing the whole ruleset, deleting our table, and flushing one
    // chain.
    let everything = change(libc::NFT_MSG_DELTABLE, libc::NFPROTO_UNSPEC, &[]);
    let table = change(libc::NFT_MSG_DELTABLE, libc::NFPROTO_IPV4, &["vip-elector"]);
    let chain = ["vip-elector", "from-host"];
    let chain = change(libc::NFT_MSG_DELRULE, libc::NFPROTO_ARP, &chain);
    for damage in [everything, table, chain] {
        assert!(fence.is_intact()?);
        assert!(timeout(millis(20), fence.broken()).await.is_err());
        nftables(&damage)?;
        timeout(WAIT_TIMEOUT, fence.broken()).await?;
        assert!(!fence.is_intact()?);

        let lease = Lease::of(400);
        fence.restore(&[(eth0.clone(), vip.address(), lease.left())])?;
        assert!(fence.is_intact()?);
        assert_ends(&traffic.run(millis(500), || Ok(()))?, lease);
    }
    nftables(&change(libc::NFT_MSG_DELTABLE, libc::NFPROTO_UNSPEC, &[]))?;
    let refused = fence.hold(&eth0, vip.address(), || millis(3000));
    assert!(matches!(refused, Err(Error::NoFence(_))), "{refused:?}");
    fence.release(vip.address())?;
    Ok(())
}

pub(crate) async fn no_capabilities(_: World) -> Outcome {
    Fence::check()?;
    let table = change(libc::NFT_MSG_DELTABLE, libc::NFPROTO_IPV4, &["vip-elector"]);
    assert!(nftables(&table).is_err(), "the check has left a table");
    for (capability, name) in [
        (Capability::CAP_NET_RAW, "CAP_NET_RAW is missing"),
        (Capability::CAP_NET_ADMIN, "CAP_NET_ADMIN is missing"),
    ] {
        // This affects only the current thread, which ends with the test.
        caps::drop(None, CapSet::Effective, capability)?;
        for refused in [Fence::open().map(drop), Fence::check()] {
            let error = refused.err().ok_or("it was allowed")?;
            assert!(error.is_permission(), "{error:?}");
            assert!(error.to_string().contains(name), "{error}");
        }
    }
    Ok(())
}

/// Prints the time that fencing and renewing take with 500 VIPs, and checks that a renewal takes
/// under 1 ms.
#[expect(clippy::print_stdout, reason = "the numbers are for the reader")]
pub(crate) async fn cost(_: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let fence = Fence::open()?;
    let leases: Vec<_> = (0..500_u16)
        .map(|n| {
            let address = IpAddr::from([10, 1, (n / 250) as u8, (n % 250) as u8]);
            (eth0.clone(), address, millis(3000))
        })
        .collect();
    let start = Instant::now();
    fence.restore(&leases)?;
    println!("500 addresses were fenced at once in {:?}", start.elapsed());
    let start = Instant::now();
    for (link, address, _) in leases.iter().take(20) {
        fence.hold(link, *address, || millis(3000))?;
    }
    println!("each further one took {:?}", start.elapsed() / 20);
    let start = Instant::now();
    for (_, address, _) in leases.iter().chain(&leases) {
        assert!(fence.renew(*address, || millis(3000))?);
    }
    let each = start.elapsed() / 1000;
    println!("a renewal took {each:?}");
    assert!(each < millis(1), "{each:?}");
    Ok(())
}
