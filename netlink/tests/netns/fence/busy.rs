//! Tests the safety argument's assumptions about the kernel while the rtnl or nftables lock is held
//! for 10 s.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use vip_lab::busy::hold_rtnl;
use vip_netlink::{Fence, Lifetime, Netlink, Vip};

use super::nftables::{change, nftables};
use super::traffic::{Frames, Lease, Traffic, assert_ends, millis};
use super::{ADDRESSES, take};
use crate::world::{Outcome, World, host, link, seconds};

const HELD: Duration = Duration::from_secs(10);

/// Checks that a VIP is unmuted, renewed and muted again on time, and that `Fence::mutes` agrees.
fn keeps_time(fence: &Fence, vip: Vip, traffic: &Traffic) -> Outcome {
    let (address, mut lease) = (vip.address(), Lease::of(500));
    assert!(fence.revive(address, || lease.left())?);
    let stop = Instant::now() + millis(700);
    let sent = traffic.run(millis(1500), || {
        if Instant::now() < stop {
            lease = Lease::of(500);
            assert!(fence.renew(address, || lease.left())?);
        }
        Ok(())
    })?;
    assert_ends(&sent, lease);
    assert!(fence.mutes(address)? && fence.is_intact()?);
    Ok(())
}

fn stays_mute(traffic: &Traffic, time: Duration) -> Outcome {
    let sent = traffic.run(time, || Ok(()))?;
    assert!(sent.iter().all(|(_, arrived)| !arrived));
    Ok(())
}

pub(crate) async fn rtnl(world: World) -> Outcome {
    let (netlink, fence) = (Netlink::open()?, Fence::open()?);
    let eth0 = link(&netlink, "eth0").await?;
    for (address, late) in ADDRESSES.into_iter().zip(["192.0.2.10", "2001:db8::10"]) {
        let (vip, late) = (host(address)?, host(late)?);
        let (traffic, to_late) = (
            Traffic::new(&world, vip.address())?,
            Traffic::new(&world, late.address())?,
        );
        let is_seen = |vip: Vip| netlink.read_cached(|tables| tables.count(vip.address()) > 0);
        take(&fence, &netlink, &eth0, vip, Lease::of(500))?;
        // Wait for the kernel to finish adding an IPv6 address, which it does in a thread that
        // needs rtnl.
        sleep(millis(100));
        netlink.refresh(&eth0, vip, seconds(1)?)?;
        let add_late = |meanwhile: &dyn Fn() -> Outcome| {
            thread::scope(|scope| -> Outcome {
                let held = hold_rtnl()?;
                fence.hold(&eth0, late.address(), || millis(500))?;
                let adding = scope.spawn(|| netlink.add(&eth0, late, Lifetime::MAX));
                meanwhile()?;
                assert_eq!(is_seen(late), Some(false));
                assert!(vip_netlink::interface_flags("eth0").is_some() && !adding.is_finished());
                drop(held);
                adding.join().map_err(|_| "the add has panicked")??;
                stays_mute(&to_late, millis(1500))
            })
        };
        add_late(&|| {
            keeps_time(&fence, vip, &traffic)?;
            stays_mute(&traffic, HELD)?;
            // The VIP's lifetime has long expired, but the kernel cannot remove it while rtnl is
            // held.
            assert_eq!(is_seen(vip), Some(true));
            keeps_time(&fence, vip, &traffic)
        })?;
        // Refresh the cache, which becomes stale if an address is added and removed at once.
        netlink.read_fresh(|_| ()).await?;
        assert_eq!(
            (is_seen(vip), world.shown_address(vip)?),
            (Some(false), None)
        );
        // An expiry that was blocked on rtnl may also remove the address that was added meanwhile.
        assert_eq!(is_seen(late), Some(world.shown_address(late)?.is_some()));

        netlink.remove(&eth0, late)?;
        add_late(&|| stays_mute(&to_late, millis(1000)))?;
        assert!(is_seen(late) == Some(true) && world.shown_address(late)?.is_some());
    }
    Ok(())
}

/// Checks the fence while the nftables lock is held. The kernel holds that lock for an RCU grace
/// period to roll back an unterminated batch, so a stream of such batches keeps it held.
pub(crate) async fn held_nftables(world: World) -> Outcome {
    const QUEUE: usize = 200;
    const END_OF_BATCH: usize = 20;
    let (netlink, fence) = (Netlink::open()?, Fence::open()?);
    let (eth0, vip) = (link(&netlink, "eth0").await?, host(ADDRESSES[0])?);
    let (traffic, frames) = (Traffic::new(&world, vip.address())?, Frames::open(&world)?);
    take(&fence, &netlink, &eth0, vip, Lease::of(500))?;
    let batch = change(libc::NFT_MSG_NEWTABLE, libc::NFPROTO_INET, &["own"]);
    let (unfinished, _) = batch.split_at(batch.len() - END_OF_BATCH);
    let (start, is_over) = (Instant::now(), AtomicBool::new(false));
    thread::scope(|scope| {
        for _ in 0..QUEUE {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) && start.elapsed() < 2 * HELD {
                    nftables(unfinished).expect("a new table");
                }
            });
        }
        let waiting = scope.spawn(|| {
            let asked = Instant::now();
            fence
                .hold(&eth0, [192, 0, 2, 10].into(), || HELD)
                .map(|()| asked.elapsed())
        });
        sleep(millis(50));
        assert!(
            fence.is_intact()? && !waiting.is_finished(),
            "a look has waited for a change"
        );
        while start.elapsed() < HELD {
            keeps_time(&fence, vip, &traffic)?;
            netlink.remove(&eth0, vip)?;
            assert_eq!(
                netlink.read_cached(|tables| tables.count(vip.address())),
                Some(0)
            );
            netlink.add(&eth0, vip, Lifetime::MAX)?;
        }
        world
            .peer
            .ip(&["neighbour", "delete", ADDRESSES[0], "dev", "eth0"])?;
        frames.from(vip.address())?;
        traffic.peer.send(b"who are you")?;
        sleep(millis(100));
        assert_eq!(frames.from(vip.address())?, 0, "answers to ARP");
        is_over.store(true, Ordering::Relaxed);
        let waited = waiting.join().map_err(|_| "the change has panicked")??;
        assert!(
            waited > millis(500),
            "nftables was held for only {waited:?}; that takes two processors, and /sys/kernel/rcu_expedited at 0"
        );
        Ok(())
    })
}
