//! Adding, refreshing and removing addresses.

use std::net::UdpSocket;
use std::time::Duration;

use tokio::time::timeout;
use vip_netlink::{Error, Lifetime, Netlink, PROTOCOL_ID, Removed, Vip};

use crate::monitor::Monitor;
use crate::world::{Anything, FOREVER, Outcome, WAIT_TIMEOUT, World, host, link, seconds, vip};

pub(crate) async fn has_its_lifetime(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    for (vip, lifetime, expected) in [
        (host("192.0.2.9")?, Lifetime::MAX, 10..=15),
        (host("2001:db8::9")?, Lifetime::MAX, 10..=15),
        (
            host("192.0.2.10")?,
            Lifetime::unlimited(),
            FOREVER..=FOREVER,
        ),
        (
            host("2001:db8::10")?,
            Lifetime::unlimited(),
            FOREVER..=FOREVER,
        ),
    ] {
        netlink.add(&eth0, vip, lifetime)?;
        let seen = world.there(vip)?;
        let valid = seen["valid_life_time"].as_u64().ok_or("no lifetime")?;
        assert!(expected.contains(&valid), "{seen}");
        if vip.address().is_ipv4() {
            assert_eq!(
                seen["preferred_life_time"], seen["valid_life_time"],
                "{seen}"
            );
        }
        let addresses = netlink.addresses(&eth0).await?;
        let own = addresses
            .iter()
            .find(|address| address.is(vip))
            .ok_or("not listed")?;
        let infinite = expected.contains(&FOREVER);
        assert_eq!(own.valid.is_none(), infinite, "{own:?}");
        assert!(
            own.valid
                .is_none_or(|valid| valid <= Duration::from_secs(15)),
            "{own:?}"
        );
    }
    Ok(())
}

pub(crate) async fn usable_at_once(world: World) -> Outcome {
    // The control: an address that is added in the usual way has to wait for duplicate address
    // detection.
    world
        .host
        .ip(&["address", "add", "2001:db8::8/128", "dev", "eth0"])?;
    let usual = host("2001:db8::8")?;
    assert_eq!(world.there(usual)?["tentative"], true);
    assert!(UdpSocket::bind((usual.address(), 0)).is_err());
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let listed = netlink.addresses(&eth0).await?;
    assert!(
        listed
            .iter()
            .any(|address| address.is(usual) && address.tentative)
    );

    let vip = host("2001:db8::9")?;
    netlink.add(&eth0, vip, Lifetime::MAX)?;
    UdpSocket::bind((vip.address(), 0))?;
    let seen = world.there(vip)?;
    assert!(seen.get("tentative").is_none(), "{seen}");
    assert_eq!(seen["nodad"], true, "{seen}");
    assert_eq!(seen["preferred_life_time"], 0, "{seen}");
    let listed = netlink.addresses(&eth0).await?;
    assert!(
        listed
            .iter()
            .any(|address| address.is(vip) && !address.tentative)
    );

    let route = world.host.ip(&["-6", "route", "get", "2001:db8::2"])?;
    assert!(route.contains("src 2001:db8::1 "), "{route}");
    Ok(())
}

pub(crate) async fn leaves_static_alone(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    for vip in [host("192.0.2.9")?, host("2001:db8::9")?] {
        world
            .host
            .ip(&["address", "add", &vip.to_string(), "dev", "eth0", "nodad"])?;
        let before = world.there(vip)?;
        assert_eq!(before["valid_life_time"], FOREVER);
        let error = netlink.add(&eth0, vip, Lifetime::MAX);
        assert!(matches!(error, Err(Error::AlreadyThere(_))), "{error:?}");
        assert_eq!(world.there(vip)?, before);
        // The kernel's notification for a `nodad` address is delayed, so open a new connection to
        // force a dump.
        let later = Netlink::open()?;
        let listed = later.addresses(&eth0).await?;
        assert!(
            listed
                .iter()
                .any(|address| address.is(vip) && !address.is_ours())
        );
    }
    Ok(())
}

pub(crate) async fn expires(world: World) -> Outcome {
    let monitor = Monitor::start(&world.host)?;
    let (v4, v6) = (host("192.0.2.9")?, host("2001:db8::9")?);
    {
        let netlink = Netlink::open()?;
        let eth0 = link(&netlink, "eth0").await?;
        netlink.add(&eth0, v4, seconds(1)?)?;
        netlink.add(&eth0, v6, seconds(1)?)?;
    }
    // The connection is closed now, so only the kernel can remove the VIPs.
    monitor.wait_for(&["Deleted", "eth0"])?;
    monitor.wait_for(&["Deleted", "eth0"])?;
    assert_eq!(world.shown_address(v4)?, None);
    assert_eq!(world.shown_address(v6)?, None);
    Ok(())
}

pub(crate) async fn refreshes_in_place(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let vips = [host("192.0.2.9")?, host("2001:db8::9")?];
    for vip in vips {
        netlink.add(&eth0, vip, Lifetime::MAX)?;
    }
    let mut monitor = Monitor::start(&world.host)?;
    for lifetime in [6, 15, 7, 15] {
        for vip in vips {
            netlink.refresh(&eth0, vip, seconds(lifetime)?)?;
            let seen = world.there(vip)?;
            let valid = seen["valid_life_time"].as_u64().ok_or("no lifetime")?;
            assert!(
                (lifetime - 4..=lifetime).contains(&valid),
                "{lifetime}: {seen}"
            );
            assert!(seen.get("tentative").is_none(), "{seen}");
        }
    }
    let told = monitor.so_far()?;
    assert!(
        told.iter().any(|line| line.contains("192.0.2.9/32")),
        "{told:?}"
    );
    assert!(
        told.iter().any(|line| line.contains("2001:db8::9/128")),
        "{told:?}"
    );
    assert!(
        !told.iter().any(|line| line.contains("Deleted")),
        "{told:?}"
    );

    // The control: a removal is reported.
    netlink.remove(&eth0, vips[0])?;
    monitor.wait_for(&["Deleted", "192.0.2.9/32"])?;
    Ok(())
}

/// Checks that refreshing a missing VIP fails. By default, the kernel would add the address again.
pub(crate) async fn stays_gone(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let vips = [host("192.0.2.9")?, host("2001:db8::9")?];
    let monitor = Monitor::start(&world.host)?;
    for vip in vips {
        let groups = || world.host.ip(&["maddress", "show", "dev", "eth0"]);
        netlink.add(&eth0, vip, seconds(9)?)?;
        // The kernel joins the groups of an IPv6 address before it reports the address.
        monitor.wait_for(&[&vip.to_string()])?;
        let before = groups()?;
        netlink.refresh(&eth0, vip, seconds(1)?)?;
        assert_eq!(groups()?, before, "{vip}");
        monitor.wait_for(&["Deleted", &vip.to_string()])?;
        // Try a refresh after expiry, and another after an explicit removal.
        let expired = netlink.refresh(&eth0, vip, seconds(9)?);
        netlink.add(&eth0, vip, seconds(9)?)?;
        netlink.remove(&eth0, vip)?;
        let removed = netlink.refresh(&eth0, vip, seconds(9)?);
        for answer in [expired, removed] {
            assert!(matches!(answer, Err(Error::NotThere(_))), "{answer:?}");
        }
        assert_eq!(world.shown_address(vip)?, None);
        let seen = netlink.read_fresh(|tables| tables.at(eth0.index, vip.address()).count());
        assert_eq!(seen.await?, 0);
    }
    Ok(())
}

pub(crate) async fn removes_exactly(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let (single, shared) = (host("192.0.2.9")?, vip("192.0.2.9", 24)?);
    world
        .host
        .ip(&["address", "add", "192.0.2.9/24", "dev", "eth0"])?;
    assert_eq!(netlink.remove(&eth0, single)?, Removed::WasAbsent);
    world.there(shared)?;
    // IPv4 allows the same address twice, so an exclusive add does not prove that the address is
    // free.
    netlink.add(&eth0, single, Lifetime::MAX)?;
    world.there(single)?;
    assert_eq!(netlink.remove(&eth0, single)?, Removed::Yes);
    assert_eq!(world.shown_address(single)?, None);
    assert_eq!(world.there(shared)?["valid_life_time"], FOREVER);
    assert_eq!(netlink.remove(&eth0, single)?, Removed::WasAbsent);

    world
        .host
        .ip(&["address", "add", "2001:db8::9/64", "dev", "eth0", "nodad"])?;
    let (single, shared) = (host("2001:db8::9")?, vip("2001:db8::9", 64)?);
    assert_eq!(netlink.remove(&eth0, single)?, Removed::WasAbsent);
    world.there(shared)?;
    assert_eq!(netlink.remove(&eth0, shared)?, Removed::Yes);
    assert_eq!(world.shown_address(shared)?, None);
    Ok(())
}

/// Returns whether the kernel stores an address's protocol ID, as it does from Linux 5.18 on.
fn keeps_marks() -> Result<bool, crate::world::Anything> {
    is_linux_at_least([5, 18])
}

fn is_linux_at_least(version: [u32; 2]) -> Result<bool, crate::world::Anything> {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease")?;
    let numbers = release
        .split('.')
        .map_while(|part| part.parse::<u32>().ok());
    Ok(numbers.ge(version))
}

pub(crate) async fn known_again(_world: World) -> Outcome {
    let vips = [host("192.0.2.9")?, host("2001:db8::9")?];
    let mut stamps = Vec::new();
    {
        let netlink = Netlink::open()?;
        let eth0 = link(&netlink, "eth0").await?;
        for vip in vips {
            netlink.add(&eth0, vip, Lifetime::MAX)?;
            // Use a new connection, since the first one may not have received the creation time
            // yet.
            let listed = Netlink::open()?.addresses(&eth0).await?;
            let stamp = listed
                .iter()
                .find(|address| address.is(vip))
                .and_then(|address| address.created);
            stamps.push((vip, stamp.ok_or("no time of creation")?));
            // Address timestamps have a resolution of 10 ms.
            std::thread::sleep(Duration::from_millis(20));
            netlink.refresh(&eth0, vip, Lifetime::MAX)?;
        }
    }
    let later = Netlink::open()?;
    let eth0 = link(&later, "eth0").await?;
    let listed = later.addresses(&eth0).await?;
    let own: Vec<_> = listed.iter().filter(|address| address.is_ours()).collect();
    let is_marked = keeps_marks()?;
    assert_eq!(own.len(), if is_marked { 2 } else { 0 }, "{listed:?}");
    // Without protocol IDs, the daemon recognises its addresses by their creation time.
    for (vip, stamp) in stamps {
        let found = listed
            .iter()
            .find(|address| address.is(vip))
            .ok_or("not there")?;
        assert_eq!((found.is_ours(), found.created), (is_marked, Some(stamp)));
    }
    assert!(
        own.iter()
            .all(|address| address.protocol == Some(PROTOCOL_ID))
    );
    assert_eq!(listed.len(), 4, "{listed:?}");
    Ok(())
}

/// Shows why VIPs are added as /32 or /128: removing a primary address also removes the others in
/// its subnet. Also checks that refreshing a VIP with a shorter prefix, as one adopted in Patroni
/// mode may have, does not shorten the subnet route's lifetime.
pub(crate) async fn shared_prefix(world: World) -> Outcome {
    keep_no_secondaries(&world)?;
    for own in ["192.0.2.1/24", "2001:db8::1/64"] {
        world.host.ip(&["address", "delete", own, "dev", "eth0"])?;
    }
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    let (shared, own): (Vip, Vip) = (vip("192.0.2.9", 24)?, vip("192.0.2.1", 24)?);
    netlink.add(&eth0, shared, Lifetime::MAX)?;
    world
        .host
        .ip(&["address", "add", "192.0.2.1/24", "dev", "eth0"])?;
    assert_eq!(world.there(own)?["secondary"], true);
    netlink.remove(&eth0, shared)?;
    assert_eq!(world.shown_address(own)?, None);

    let shared = vip("2001:db8::9", 64)?;
    netlink.add(&eth0, shared, Lifetime::MAX)?;
    let own = "address add 2001:db8::1/64 dev eth0 nodad valid_lft 3600 preferred_lft 3600";
    world.host.ip(&own.split(' ').collect::<Vec<_>>())?;
    netlink.refresh(&eth0, shared, Lifetime::MAX)?;
    let shown = world.host.ip(&["-6", "route", "show", "2001:db8::/64"])?;
    let mut words = shown
        .split_whitespace()
        .skip_while(|word| *word != "expires");
    let expires = words.nth(1).ok_or("it does not expire")?;
    let left: u32 = expires.trim_end_matches("sec").parse()?;
    assert!(left > 3000, "{shown}");
    Ok(())
}

fn keep_no_secondaries(world: &World) -> Outcome {
    for which in ["all", "eth0"] {
        let path = format!("net/ipv4/conf/{which}/promote_secondaries");
        world.host.sysctl(&path, "0")?;
    }
    Ok(())
}

/// Returns the routes of all tables, without their remaining lifetimes, which change between calls.
fn all_routes(world: &World) -> Result<String, Anything> {
    let shown = world.host.ip(&["route", "show", "table", "all"])?;
    let words = shown.split(' ').filter(|word| !word.ends_with("sec"));
    Ok(words.collect::<Vec<_>>().join(" "))
}

/// Checks that a VIP's subnet route works, and is independent of another address in that subnet
/// being added and removed.
pub(crate) async fn has_a_route(world: World) -> Outcome {
    keep_no_secondaries(&world)?;
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    for (first, second, prefix, own, peer) in [
        ("192.0.2.9", "192.0.2.10", 24, "192.0.2.1", "192.0.2.2"),
        (
            "2001:db8::9",
            "2001:db8::10",
            64,
            "2001:db8::1",
            "2001:db8::2",
        ),
    ] {
        let way = || {
            let found = world.host.ip(&["route", "get", peer]);
            found.map_or_else(|_| "none".to_owned(), |found| found.replace('\n', " "))
        };
        let address = |verb: &str| {
            let own = format!("{own}/{prefix}");
            world
                .host
                .ip(&["address", verb, &own, "dev", "eth0", "nodad"])
        };
        address("delete")?;
        assert!(!way().contains("dev eth0"), "{}", way());
        for vip_text in [first, second] {
            netlink.add(&eth0, host(vip_text)?, Lifetime::MAX)?;
            // Adding the same route again changes nothing.
            netlink.add_route(&eth0, vip(vip_text, prefix)?)?;
            netlink.add_route(&eth0, vip(vip_text, prefix)?)?;
        }
        assert!(way().contains("dev eth0"), "{}", way());

        let before = all_routes(&world)?;
        address("add")?;
        assert!(way().contains(&format!("src {own} ")), "{}", way());
        let seen = world.there(vip(own, prefix)?)?;
        assert!(seen.get("secondary").is_none(), "{seen}");
        address("delete")?;
        assert_eq!(all_routes(&world)?, before);

        // After one VIP is removed, the subnet is still reachable by the other VIP's route.
        netlink.remove(&eth0, host(first)?)?;
        netlink.remove_route(&eth0, vip(first, prefix)?)?;
        assert!(way().contains("dev eth0"), "{}", way());
        netlink.remove_route(&eth0, vip(second, prefix)?)?;
        netlink.remove_route(&eth0, vip(second, prefix)?)?;
        assert!(!way().contains("dev eth0"), "{}", way());
        address("add")?;
        netlink.remove(&eth0, host(second)?)?;
        world.there(vip(own, prefix)?)?;
    }
    Ok(())
}

/// The kernel removes the IPv4 route with the address, even if the process that added them has
/// ended.
pub(crate) async fn route_goes_along(world: World) -> Outcome {
    world
        .host
        .ip(&["address", "delete", "192.0.2.1/24", "dev", "eth0"])?;
    let monitor = Monitor::start(&world.host)?;
    {
        let netlink = Netlink::open()?;
        let eth0 = link(&netlink, "eth0").await?;
        netlink.add(&eth0, host("192.0.2.9")?, seconds(1)?)?;
        netlink.add_route(&eth0, vip("192.0.2.9", 24)?)?;
        let shown = world.host.ip(&["route", "show", "192.0.2.0/24"])?;
        assert!(shown.contains("src 192.0.2.9"), "{shown}");
    }
    monitor.wait_for(&["Deleted", "192.0.2.9/32"])?;
    assert_eq!(world.host.ip(&["route", "show", "192.0.2.0/24"])?, "");
    Ok(())
}

/// Checks that a VIP is still recognised after `ip address change`, which clears its protocol ID
/// and makes its lifetime infinite.
pub(crate) async fn known_when_changed(world: World) -> Outcome {
    let netlink = Netlink::open()?;
    let eth0 = link(&netlink, "eth0").await?;
    for vip in [host("192.0.2.9")?, host("2001:db8::9")?] {
        let address = vip.address();
        let seen = async |netlink: &Netlink| {
            let at = |tables: &vip_netlink::Tables| tables.at(eth0.index, address).next().cloned();
            let found = netlink.read_fresh(at).await?;
            found.ok_or_else(|| crate::world::Anything::from("not there"))
        };
        netlink.add(&eth0, vip, seconds(9)?)?;
        assert!(!seen(&netlink).await?.outlasts_leases());
        let mut changes = netlink.changes("eth0", address);
        let change = ["address", "change", &vip.to_string(), "dev", "eth0"];
        world.host.ip(&change)?;
        timeout(WAIT_TIMEOUT, changes.next()).await??;
        let changed = seen(&netlink).await?;
        assert!(
            changed.is_ours() && changed.outlasts_leases(),
            "{changed:?}"
        );
        // Before Linux 6.4, modifying an IPv4 address does not change its protocol ID.
        let is_marked = address.is_ipv4() && keeps_marks()? && !is_linux_at_least([6, 4])?;
        assert_eq!(
            seen(&Netlink::open()?).await?.is_ours(),
            is_marked,
            "another process knows it only by its mark"
        );

        netlink.refresh(&eth0, vip, seconds(9)?)?;
        for (netlink, knows) in [(&netlink, true), (&Netlink::open()?, keeps_marks()?)] {
            let lent = seen(netlink).await?;
            assert!(
                lent.is_ours() == knows && !lent.outlasts_leases(),
                "{lent:?}"
            );
        }
        // The VIP is removed, and another program adds the same address.
        world
            .host
            .ip(&["address", "delete", &vip.to_string(), "dev", "eth0"])?;
        world
            .host
            .ip(&["address", "add", &vip.to_string(), "dev", "eth0", "nodad"])?;
        while seen(&netlink).await.is_err() {
            timeout(WAIT_TIMEOUT, changes.next()).await??;
        }
        assert!(!seen(&netlink).await?.is_ours());
    }
    Ok(())
}
