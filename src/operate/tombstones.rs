//! Driver: `retire --ip` writes a tombstone, a key in the store that stops all hosts from adding a
//! VIP. `resume --ip` deletes that key.

use std::net::IpAddr;

use vip_core::election::candidate::GroupRead;
use vip_core::election::machine::new_addresses::was_held;
use vip_core::election::machine::removed::is_removed;
use vip_store::admin::Admin;
use vip_store::entries::removed_key;

use super::group::inspect::REQUEST_TIMEOUT;
use super::{Error, runtime, warn, write};
use crate::config::{Config, Group};
use crate::daemon::store::AdminClient;

/// Bars the VIP `address` from being added (`is_retire`), or allows it again, by writing or
/// deleting its tombstone key. This is done in every group that has or had the VIP.
///
/// If the operator selected the configuration explicitly (`is_named`) and it has only one group,
/// that group is changed even if it has no record of the VIP. The group must have run before,
/// though.
///
/// # Errors
///
/// Fails if a write fails, or if no group has a record of the VIP. A group that cannot be read is
/// an error if its config file lists the VIP, or if no other group was changed. Otherwise it only
/// causes a warning.
pub(crate) fn set_tombstone(
    targets: &[(AdminClient, Config)],
    address: IpAddr,
    is_retire: bool,
    is_named: bool,
) -> Result<(), Error> {
    runtime()?.block_on(async {
        let (mut is_known, mut unread) = (false, None);
        for (store, Config { groups, .. }) in targets {
            for (position, group) in groups.iter().enumerate() {
                let read = match store.read_entries(group.name(), REQUEST_TIMEOUT).await {
                    Ok(entries) => entries.read,
                    Err(failure) => {
                        let mut skipped = groups.iter().skip(position);
                        if skipped.any(|group| group.unmanaged.contains(&address)) {
                            return Err(failure.into());
                        }
                        // Skip this store's remaining groups, whose reads would each time out in
                        // the same way.
                        unread = Some(failure);
                        break;
                    }
                };
                let has_run = !read.known.is_empty() || !read.candidates.is_empty();
                if knows(group, &read, address) || is_named && groups.len() == 1 && has_run {
                    is_known = true;
                    write(&change(store, group.name(), &read, address, is_retire).await?)?;
                }
            }
        }
        match (is_known, unread) {
            (true, None) => {}
            (true, Some(failure)) => warn(&format!(
                "WARNING: could not check all other groups for {address}: {}",
                failure.message
            )),
            (false, Some(failure)) => return Err(failure.into()),
            (false, None) => {
                return Err(Error::NoSuchGroup(format!(
                    "nothing was changed: no group here has had {address}; if the VIP's daemon is not running on this host, name its config file with --config"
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

/// Returns the candidates that still have the VIP `address` in their configuration.
fn hosts_with(read: &GroupRead, address: IpAddr) -> Vec<&str> {
    let all = read.candidates.iter();
    let with = all.filter(|candidate| read.vips.of(&candidate.session).contains(&address));
    with.map(|candidate| candidate.value.as_str()).collect()
}

/// Writes or deletes the VIP's tombstone in one group, and returns the message to print.
async fn change(
    store: &AdminClient,
    group: &str,
    read: &GroupRead,
    address: IpAddr,
    is_retire: bool,
) -> Result<String, Error> {
    if is_removed(read, address) == is_retire {
        let state = if is_retire {
            "removed already"
        } else {
            "not removed"
        };
        return Ok(format!("{group}: {address} is {state}\n"));
    }
    let tombstone_key = removed_key(group, address);
    if !is_retire {
        // Another server may have been given the VIP while it was retired. So before allowing it
        // again, record in the store that this group does not serve it. The VIP then counts as
        // newly configured, which makes the daemons probe whether it is free.
        store
            .set_held(group, &[address], false, REQUEST_TIMEOUT)
            .await?;
        store
            .write_or_delete(group, &tombstone_key, None, REQUEST_TIMEOUT)
            .await?;
        return Ok(format!(
            "{group}: {address} is restored; hosts that have it in their config file can use it again\n"
        ));
    }
    store
        .write_or_delete(group, &tombstone_key, Some(&[]), REQUEST_TIMEOUT)
        .await?;
    let state = match &hosts_with(read, address)[..] {
        [] => "is removed".to_owned(),
        hosts => format!(
            "is still in the config file on {}, and the leader keeps the VIP until you delete it \
             there and reload",
            hosts.join(" and ")
        ),
    };
    Ok(format!(
        "{group}: {address} {state}; no host will add it again\n"
    ))
}
