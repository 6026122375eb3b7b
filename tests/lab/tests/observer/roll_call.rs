//! Applier: tests the per-host pings (`RollCall`) with two hosts that both have the VIP, one of
//! which may be muted.

use std::error::Error;
use std::net::{IpAddr, Ipv6Addr};
use std::ops::Range;
use std::time::{Duration, Instant};

use vip_lab::netns::{Bridge, Namespace};
use vip_lab::observer::RollCall;
use vip_lab::observer::measure::{self, Span};
use vip_lab::time::until;

use super::{KNOWN, LIMIT, Stage, VIP, expect_within};

pub(super) const VIP6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0x77, 0, 0, 0, 0, 0, 0x200);
const BOTH: [IpAddr; 2] = [IpAddr::V4(VIP), IpAddr::V6(VIP6)];

/// Checks that a split brain is detected even if one of the two hosts is partitioned from the
/// network.
pub(super) fn hears_both_hosts() -> Result<(), Box<dyn Error>> {
    for vip in BOTH {
        let stage = Stage::new()?;
        let start = Instant::now();
        set(&stage.left, "add", vip)?;
        wait_heard(&stage, vip, "left")?;
        stage.ports[1].move_to(Bridge::Island)?;
        set(&stage.right, "add", vip)?;
        wait_heard(&stage, vip, "right")?;
        let both = Instant::now();
        std::thread::sleep(KNOWN);
        let taking = Instant::now();
        set(&stage.left, "delete", vip)?;
        let end = Instant::now();
        wait_mute(&stage, vip, "left")?;
        // The last ping before the removal may have been sent up to one interval earlier.
        let least = taking - both - 2 * RollCall::INTERVAL;
        let window = start..Instant::now();
        expect_within(answering(&stage, vip, window), least, end - start)?;
    }
    Ok(())
}

/// Checks that a muted host is recognized. Muting is simulated by deleting the VIP's local route,
/// so that the host keeps the address but drops every packet for it.
pub(super) fn knows_who_is_mute() -> Result<(), Box<dyn Error>> {
    for vip in BOTH {
        let stage = Stage::new()?;
        set(&stage.left, "add", vip)?;
        wait_heard(&stage, vip, "left")?;
        let start = Instant::now();
        let own = |verb| {
            let words = ["route", verb, "table", "local", "local", &vip.to_string()];
            stage.left.ip(&[&words[..], &["dev", "eth0"]].concat())
        };
        own("delete")?;
        wait_mute(&stage, vip, "left")?;
        set(&stage.right, "add", vip)?;
        wait_heard(&stage, vip, "right")?;
        std::thread::sleep(KNOWN);
        let window = start..Instant::now();
        assert_eq!(answering(&stage, vip, window.clone()), Duration::ZERO);
        let tenures = tenures(&stage, vip)?;
        assert!(measure::overlap(&tenures, &[], window.clone()) >= KNOWN);
        let mute = stage.roll_call.mute(vip, &tenures);
        assert_eq!(measure::overlap(&tenures, &mute, window), Duration::ZERO);

        let again = Instant::now();
        own("add")?;
        wait_heard(&stage, vip, "left")?;
        std::thread::sleep(KNOWN);
        let window = again..Instant::now();
        assert!(answering(&stage, vip, window.clone()) >= KNOWN - 2 * RollCall::INTERVAL);
        let mute = stage.roll_call.mute(vip, &tenures);
        assert!(measure::overlap(&tenures, &mute, window) >= KNOWN);
    }
    Ok(())
}

pub(super) fn asks_one_host_for_more() -> Result<(), Box<dyn Error>> {
    let stage = Stage::new()?;
    let more = || (100..200).map(|last| IpAddr::from([10, 77, 0, last]));
    let vip = more().next_back().ok_or("no address")?;
    set(&stage.left, "add", vip)?;
    set(&stage.right, "add", vip)?;
    stage.roll_call.ask_also("left", more());
    wait_heard(&stage, vip, "left")?;
    std::thread::sleep(KNOWN);
    assert_eq!(last(&stage, vip, "right"), None);
    assert_eq!(stage.roll_call.mute(vip, &tenures(&stage, vip)?), []);
    Ok(())
}

/// Checks that a host without a carrier, which cannot be pinged, is not reported as muted.
pub(super) fn accuses_nobody_without_a_carrier() -> Result<(), Box<dyn Error>> {
    let (stage, vip) = (Stage::new()?, VIP.into());
    set(&stage.left, "add", vip)?;
    wait_heard(&stage, vip, "left")?;
    stage.ports[0].down()?;
    std::thread::sleep(KNOWN);
    let last = last(&stage, vip, "left").ok_or("no answer")?;
    assert!(last.elapsed() >= KNOWN - RollCall::INTERVAL);
    stage.ports[0].up()?;
    wait_heard(&stage, vip, "left")?;
    assert_eq!(stage.roll_call.mute(vip, &tenures(&stage, vip)?), []);
    Ok(())
}

/// Moves the VIP back and forth as fast as possible, and checks that no split brain is reported.
pub(super) fn sees_no_overlap_in_a_move() -> Result<(), Box<dyn Error>> {
    let stage = Stage::new()?;
    let (start, vip) = (Instant::now(), VIP.into());
    set(&stage.left, "add", vip)?;
    for _ in 0..10 {
        for (old, new) in [(&stage.left, &stage.right), (&stage.right, &stage.left)] {
            wait_heard(&stage, vip, old.name())?;
            set(old, "delete", vip)?;
            set(new, "add", vip)?;
        }
    }
    assert_eq!(
        answering(&stage, vip, start..Instant::now()),
        Duration::ZERO
    );
    // No host may be reported as muted, since each replied for as long as it had the VIP.
    assert_eq!(stage.roll_call.mute(vip, &tenures(&stage, vip)?), []);
    Ok(())
}

fn set(host: &Namespace, verb: &str, vip: IpAddr) -> Result<(), Box<dyn Error>> {
    let address = match vip {
        IpAddr::V4(vip) => format!("{vip}/32"),
        IpAddr::V6(vip) => format!("{vip}/128"),
    };
    // Without `nodad`, an IPv6 address would be unusable for the first second.
    host.ip(&["address", verb, &address, "dev", "eth0", "nodad"])?;
    Ok(())
}

fn answering(stage: &Stage, vip: IpAddr, window: Range<Instant>) -> Duration {
    measure::overlap(&stage.roll_call.answering(vip), &[], window)
}

fn tenures(stage: &Stage, vip: IpAddr) -> Result<Vec<Span>, Box<dyn Error>> {
    Ok(measure::tenures(&stage.addresses.events()?, vip))
}

/// Waits until `host` replies to a ping that is sent after this call.
fn wait_heard(stage: &Stage, vip: IpAddr, host: &str) -> Result<(), Box<dyn Error>> {
    let now = Instant::now();
    until(
        &format!("{host} to answer for {vip}"),
        LIMIT,
        || match last(stage, vip, host) {
            Some(last) if last > now => Ok(()),
            last => Err(format!("its last answer was at {last:?}")),
        },
    )?;
    Ok(())
}

/// Waits until `host` has not replied to pings for ten intervals.
fn wait_mute(stage: &Stage, vip: IpAddr, host: &str) -> Result<(), Box<dyn Error>> {
    until(
        &format!("{host} not to answer for {vip}"),
        LIMIT,
        || match last(stage, vip, host) {
            Some(last) if last.elapsed() < 10 * RollCall::INTERVAL => Err("it answers".to_owned()),
            Some(_) | None => Ok(()),
        },
    )?;
    Ok(())
}

fn last(stage: &Stage, vip: IpAddr, host: &str) -> Option<Instant> {
    let answering = stage.roll_call.answering(vip);
    answering.iter().rfind(|span| *span.host == *host)?.until
}
