//! Applier: tests whether this kernel handles set timeouts as the fence requires. The kernel
//! version is no guide, because distributions backport changes.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::thread::{self, sleep};
use std::time::Duration;

use nix::sched::{CloneFlags, unshare};

use super::commit::Commits;
use super::elements::{Elements, expiry};
use super::renewal::Renewals;
use super::steps::{MUTE, Purpose};
use crate::flags::bring_lo_up;

/// The maximum number of polls, 1 ms apart, for a set element to reach the expected state.
const MAX_POLLS: usize = 300;

/// The number of attempts at the self-test, which can fail if the process is paused during it.
const TRIES: usize = 3;

/// Runs the fence's self-test, which takes about 20 ms. Returns whether a set element can be added,
/// renewed and expired, and whether a late renewal leaves it expired.
pub(super) fn passes(commits: &Commits, renewals: &Renewals) -> io::Result<bool> {
    let address = stand_in(commits, Ipv4Addr::UNSPECIFIED.into());
    let becomes = |is_right: &dyn Fn(Option<Duration>) -> bool| {
        for _ in 0..MAX_POLLS {
            let shown =
                Elements::of(address).map(|elements| commits.get(&elements.get_requests()[1]));
            let shown = shown.collect::<io::Result<Vec<_>>>()?;
            if shown.iter().all(|element| {
                is_right(
                    element
                        .as_ref()
                        .map(|element| expiry(element).unwrap_or(Duration::MAX)),
                )
            }) {
                return Ok::<_, io::Error>(true);
            }
            sleep(Duration::from_millis(1));
        }
        Ok(false)
    };
    let (short, long) = (Duration::from_secs(1), Duration::from_secs(3));
    for _ in 0..TRIES {
        if renewals.give(address, Purpose::Hold, || short)?
            && becomes(&|left| left.is_some_and(|left| left <= short))?
            && renewals.give(address, Purpose::Renew, || long)?
            && becomes(&|left| left.is_some_and(|left| short < left && left <= long))?
            && renewals.send(address, Purpose::Renew, MUTE)?
            && becomes(&|left| left.is_none())?
            && !renewals.give(address, Purpose::Renew, || long)?
            && becomes(&|left| left.is_none())?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns a test address of the same family as `like`. It is in 0.0.0.0/8, which no host uses, and
/// is derived from the netlink port ID, which is unique to this process.
pub(super) fn stand_in(commits: &Commits, like: IpAddr) -> IpAddr {
    let address = Ipv4Addr::from_bits(commits.port & 0x7f_ffff | 0x80_0000);
    match like {
        IpAddr::V4(_) => address.into(),
        IpAddr::V6(_) => address.to_ipv6_compatible().into(),
    }
}

/// Runs `work` in a temporary network namespace. Returns `None` if this process may not create one.
pub(super) fn apart<T: Send>(work: impl FnOnce() -> T + Send) -> Option<T> {
    thread::scope(|scope| {
        let inside = || (unshare(CloneFlags::CLONE_NEWNET).is_ok() && bring_lo_up()).then(work);
        thread::Builder::new()
            .spawn_scoped(scope, inside)
            .ok()?
            .join()
            .ok()?
    })
}
