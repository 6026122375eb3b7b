//! Driver: `retire --ip` marks an address as removed from its group, and `resume --ip` lifts that mark.

use std::net::IpAddr;

use vip_core::election::candidate::GroupRead;
use vip_core::election::machine::new_addresses::was_held;
use vip_core::election::machine::removed::is_removed;
use vip_store::admin::Admin;
use vip_store::entries::removed_key;

use super::group::inspect::PATIENCE;
use super::{Error, runtime, warn, write};
use crate::config::{Config, Group};
use crate::daemon::store::AdminClient;

/// Marks the VIP, or lifts its mark, in each group that knows it. With `is_named`, the only group of
/// a configuration is meant in any case.
///
/// # Errors
/// When a write fails, or no group knows the VIP. An unreadable group is an error only in that case.
pub(crate) fn mark(
    targets: &[(AdminClient, Config)],
    address: IpAddr,
    removes: bool,
    is_named: bool,
) -> Result<(), Error> {
    runtime()?.block_on(async {
        let (mut is_known, mut unread) = (false, None);
        for (store, Config { groups, .. }) in targets {
            for group in groups {
                let read = match store.read_entries(group.name(), PATIENCE).await {
                    Ok(entries) => entries.read,
                    Err(failure) => {
                        // The other groups of this store would each wait for the same failure.
                        unread = Some(failure);
                        break;
                    }
                };
                let has_run = !read.known.is_empty() || !read.candidates.is_empty();
                if knows(group, &read, address) || is_named && groups.len() == 1 && has_run {
                    is_known = true;
                    write(&change(store, group.name(), &read, address, removes).await?)?;
                }
            }
        }
        match (is_known, unread) {
            (true, None) => {}
            (true, Some(failure)) => warn(&format!(
                "WARNING: not all other groups were checked for {address}: {}",
                failure.message
            )),
            (false, Some(failure)) => return Err(failure.into()),
            (false, None) => {
                return Err(Error::NoSuchGroup(format!(
                    "nothing has changed: no group here has had {address}; if its daemon does not run here, name its file with --config"
                )));
            }
        }
        Ok(())
    })
}

fn knows(group: &Group, read: &GroupRead, address: IpAddr) -> bool {
    group.unmanaged.contains(&address)
        || !hosts_with(read, address).is_empty()
        || was_held(read, address).is_some()
        || is_removed(read, address)
}

/// Returns the hosts that could lead, and whose files have the address.
fn hosts_with(read: &GroupRead, address: IpAddr) -> Vec<&str> {
    let all = read.candidates.iter();
    let with = all.filter(|it| read.vips.of(&it.session).contains(&address));
    with.map(|it| it.value.as_str()).collect()
}

/// Returns what to say.
async fn change(
    store: &AdminClient,
    group: &str,
    read: &GroupRead,
    address: IpAddr,
    removes: bool,
) -> Result<String, Error> {
    if is_removed(read, address) == removes {
        let state = if removes {
            "removed already"
        } else {
            "not removed"
        };
        return Ok(format!("{group}: {address} is {state}\n"));
    }
    let mark = removed_key(group, address);
    if !removes {
        // The address may go to another server while it is marked, so it is new when the mark is gone.
        store.set_held(group, address, false, PATIENCE).await?;
        store.set_mark(group, &mark, None, PATIENCE).await?;
        return Ok(format!("{group}: {address} may be added again\n"));
    }
    store.set_mark(group, &mark, Some(&[]), PATIENCE).await?;
    let mut said = format!("{group}: {address} is removed, and no host adds it any more");
    if let hosts @ [_, ..] = &hosts_with(read, address)[..] {
        let hosts = hosts.join(" and ");
        said += &format!(
            ". A leader keeps it until it is out of its file, which is still to do on {hosts}"
        );
    }
    Ok(format!("{said}\n"))
}
