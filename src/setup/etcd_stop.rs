//! Driver: warns the group leaders before this machine's etcd member stops, if etcd would lose its
//! quorum as a result.
//!
//! etcd's systemd unit runs this when it stops. During a system shutdown, that is after the local
//! daemons have stopped and handed over. Stopping only a daemon does not trigger it.
//! `core/src/election/machine/voters/support/leader_only.rs` describes how a leader reacts to the
//! warning.

use std::time::Duration;

use anyhow::{Context, anyhow};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use vip_core::election::call::Failure;
use vip_core::election::candidate::QUORUM_ENDS;
use vip_core::election::lock::LockState;
use vip_store::admin::{Admin, Freshness};
use vip_store::servers::Server;

use super::{files, print_line, system};
use crate::config::Group;
use crate::daemon::store;

/// The longest time for which etcd's shutdown is delayed, waiting for a group's leader to
/// acknowledge our warning that etcd will lose its quorum.
///
/// The limit must cover the leader's reaction. The leader needs 2 s to notice that its last peer no
/// longer answers heartbeats, and up to 1 s to record that in etcd.
const WAIT_LIMIT: Duration = Duration::from_secs(8);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn run() {
    // Do nothing if etcd has already exited (systemd then sets no `MAINPID`), or if its unit was
    // disabled, as by `leave`, so that the member will not return.
    if std::env::var_os("MAINPID").is_none()
        || system::systemctl(&["is-enabled", files::ETCD]).is_err()
    {
        return;
    }
    join_all(system::installed_groups().keys().map(async |name| {
        let warned = timeout(WAIT_LIMIT, warn_leaders(name)).await;
        if let Err(why) = warned.context("no response from the leader").flatten() {
            print_line(format!(
                "cannot notify the leader of {name} that etcd is stopping here: {why:#}; if \
                 another machine is off, power it on to keep the VIP up"
            ));
        }
    }))
    .await;
}

async fn warn_leaders(name: &str) -> anyhow::Result<()> {
    let config = system::load_installed(name)?;
    let store = store::client(&config)?;
    let servers = store
        .servers(REQUEST_TIMEOUT)
        .await
        .map_err(|failure| anyhow!(failure.message))?;
    if !takes_quorum(&servers.voters, &std::env::var("ETCD_NAME")?) {
        return Ok(());
    }
    join_all(config.groups.iter().map(async |group| {
        let mut warning = None;
        while !matches!(take_step(&store, group, &mut warning).await, Ok(true)) {
            sleep(POLL_PAUSE).await;
        }
    }))
    .await;
    Ok(())
}

/// Returns whether stopping the member named `own` would cost etcd its quorum. A member is reported
/// as up only while it has a raft leader, so this is `false` if the quorum is already lost.
fn takes_quorum(servers: &[Server], own: &str) -> bool {
    let up = Vec::from_iter(servers.iter().filter(|server| server.is_up == Some(true)));
    up.iter().any(|server| server.name == own) && 2 * (up.len() - 1) <= servers.len()
}

/// Performs one step of warning the group's leader that etcd is about to lose its quorum.
///
/// The first call writes the warning to etcd, and saves its index in `warning`. Later calls check
/// whether the leader has acknowledged the warning by deleting it. Returns `true` once it has, or
/// if no other host leads or is about to.
async fn take_step(
    store: &impl Admin,
    group: &Group,
    warning: &mut Option<u64>,
) -> Result<bool, Failure> {
    let (key, own) = (group.name(), &group.trigger_value);
    let entries = store.read_entries(key, REQUEST_TIMEOUT).await?.read;
    let lock = store
        .read_lock(key, Freshness::Confirmed, REQUEST_TIMEOUT)
        .await?
        .lock;
    let LockState::Held { value: leader, .. } = lock else {
        return Ok(entries.candidates.iter().all(|host| host.value == *own));
    };
    if leader == *own {
        return Ok(true);
    }
    let Some(index) = *warning else {
        *warning = Some(
            store
                .request_switchover(key, Some(QUORUM_ENDS), own, REQUEST_TIMEOUT)
                .await?,
        );
        return Ok(false);
    };
    if entries
        .request
        .is_some_and(|request| request.index == index)
    {
        return Ok(false);
    }
    let how = match entries.voters.map(|read| read.voters.hosts.len()) {
        Some(1) => "alone, for up to 10 minutes",
        Some(_) | None => "only with the support of other hosts",
    };
    print_line(format!(
        "etcd has no quorum without this machine; {leader:?} keeps the VIP of {key} {how}"
    ));
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    #[test]
    fn stopping_etcd_member_warns_if_cluster_would_lose_quorum() {
        let warns = |(up, all): (Range<u8>, u8)| {
            let servers = (0..all).map(|number| Server {
                name: format!("m{number}"),
                addresses: Vec::new(),
                is_up: Some(up.contains(&number)),
            });
            takes_quorum(&Vec::from_iter(servers), "m0")
        };
        assert_eq!([(0..2, 3), (0..3, 4), (0..3, 5)].map(warns), [true; 3]);
        assert_eq!(
            [(0..3, 3), (1..3, 3), (0..0, 3), (0..4, 5)].map(warns),
            [false; 4]
        );
    }
}
