//! Driver: when `join` replaces a VIP on the current leader, first waits until a standby has
//! checked that no other machine uses the new VIP.
//!
//! `join` does not make that check itself, because a single probe would miss a server that is
//! rebooting. The standby's daemon probes for long enough.

use std::net::IpAddr;

use anyhow::{bail, ensure};

use super::etcd::Etcd;
use super::print_line;
use super::progress::Progress;
use super::retry::retry;
use super::site::JoinFile;
use super::tombstones::GroupKeys;
use super::vip_changes::Pending;
use crate::status::verdict::Kind;

/// For each group that this host leads, waits until a standby has found that no other machine uses
/// the group's new VIP.
///
/// Fails if a standby is still checking at the timeout. If no standby is configured with the new
/// VIP, this only prints a warning.
pub(super) async fn wait_for_standby(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    pending: &Pending<'_>,
) -> anyhow::Result<()> {
    let own = &join.machine.name;
    for (position, group, address) in pending.new_addresses() {
        // Do not wait if etcd is unreachable: no standby could take over anyway, and this `join`
        // may be needed to restore etcd.
        let Ok(keys) = GroupKeys::read(etcd, group).await else {
            continue;
        };
        if keys.leader() != Some(own.as_str()) || !keys.is_new(address) {
            continue;
        }
        let progress = Progress::read(join, etcd).await;
        let standbys = join.neighbours().filter(|machine| !machine.is_witness);
        let standbys = standbys.map(|machine| machine.name.as_str());
        let ahead = Vec::from_iter(standbys.filter(|host| !progress.is_behind(host, position)));
        let is_free = !ahead.is_empty() && until_free(etcd, group, address, &ahead).await?;
        if !is_free {
            print_line(format!(
                "warning: this host is the leader of {group}, and no standby is ready for \
                 {address}. The new VIP will be down for about 10 s while this host checks that \
                 no other machine uses it; to avoid that, run join on a standby first"
            ));
        }
    }
    Ok(())
}

/// Waits until one of `standbys` has confirmed that no other machine uses the new VIP `address`.
///
/// Returns `true` once a standby has confirmed that. Returns `false` if the wait times out and no
/// standby is checking the VIP.
///
/// # Errors
///
/// If the wait times out while a standby is still checking the VIP.
async fn until_free(
    etcd: &Etcd<'_>,
    group: &str,
    address: IpAddr,
    standbys: &[&str],
) -> anyhow::Result<bool> {
    print_line(format!(
        "waiting for {} to check that no other machine uses {address}",
        standbys.join(" or ")
    ));
    let mut wait = None;
    let found = retry(async || {
        let keys = GroupKeys::read(etcd, group).await?;
        wait = standbys
            .iter()
            .find_map(|host| keys.reason(host, Kind::NewAddress));
        let is_ready = |host: &&str| {
            keys.is_candidate_with(host, address) && keys.reason(host, Kind::NewAddress).is_none()
        };
        ensure!(standbys.iter().any(is_ready) || !keys.is_new(address));
        Ok(())
    });
    match (found.await, wait) {
        (Err(_), Some(wait)) => bail!("nothing was changed: {wait}; then rerun this command"),
        (found, _) => Ok(found.is_ok()),
    }
}
