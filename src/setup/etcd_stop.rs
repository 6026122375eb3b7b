//! Driver: warns the leaders before this machine's member of etcd stops, if that takes the quorum away.
//!
//! etcd's unit runs this, and at a shutdown that is after the daemons have stopped and handed over. A daemon that stops alone
//! never gets here. `core/src/election/machine/backing/alone.rs` has what a leader does with the warning.

use std::time::Duration;

use anyhow::{Context, bail};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::candidate::QUORUM_ENDS;
use vip_core::election::lock::LockState;
use vip_store::admin::{Admin, Freshness};
use vip_store::servers::Server;

use super::{files, say, system};
use crate::cli;
use crate::config::{self, Config, Group, Sources};
use crate::daemon::store;

/// How long a shutdown is held up at most. A leader needs 2 s to miss its last voter, and up to 1 s to change its list.
const WAIT_LIMIT: Duration = Duration::from_secs(8);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn run() {
    // systemd also runs this after etcd has ended by itself.
    if std::env::var_os("MAINPID").is_none() {
        return;
    }
    join_all(system::installed_groups().keys().map(async |name| {
        let warned = timeout(WAIT_LIMIT, warn_leaders(name)).await;
        if let Err(why) = warned.context("it has not answered").flatten() {
            say(format!(
                "cannot tell the leader of {name} that etcd stops here: {why:#}; if another machine is off, switch it on to keep the address"
            ));
        }
    }))
    .await;
}

async fn warn_leaders(name: &str) -> anyhow::Result<()> {
    let config = load(name)?;
    let store = store::client(&config)?;
    let warned = async {
        if has_bare_majority(&store.servers(REQUEST_TIMEOUT).await?.voters) {
            for group in &config.groups {
                warn_leader(&store, group).await?;
            }
        }
        Ok(())
    };
    match warned.await {
        Ok(()) => Ok(()),
        Err(Failure { message, .. }) => bail!(message),
    }
}

fn has_bare_majority(servers: &[Server]) -> bool {
    let up = servers.iter().filter(|server| server.is_up == Some(true));
    up.count() == servers.len() / 2 + 1
}

/// Returns when the leader has deleted the warning, or if no other host leads or is about to.
async fn warn_leader(store: &impl Admin, group: &Group) -> Result<(), Failure> {
    let (key, own) = (group.name(), &group.trigger_value);
    let (leader, index) = loop {
        let entries = store.read_entries(key, REQUEST_TIMEOUT).await?.read;
        match store
            .read_lock(key, Freshness::Confirmed, REQUEST_TIMEOUT)
            .await?
            .lock
        {
            LockState::Held { value, .. } if value == *own => return Ok(()),
            LockState::Held { value, .. } => {
                match store
                    .ask_for_switchover(key, Some(QUORUM_ENDS), REQUEST_TIMEOUT)
                    .await
                {
                    Err(failure) if failure.kind == FailureKind::Changed => {}
                    written => break (value, written?),
                }
            }
            _ if entries.candidates.iter().all(|host| host.value == *own) => return Ok(()),
            LockState::Missing
            | LockState::Released { .. }
            | LockState::Abandoned { .. }
            | LockState::NotALock { .. } => {}
        }
        sleep(POLL_PAUSE).await;
    };
    loop {
        sleep(POLL_PAUSE).await;
        let entries = store.read_entries(key, REQUEST_TIMEOUT).await?.read;
        if entries.request.is_none_or(|request| request.index != index) {
            let voters = entries.voters.map(|read| read.voters.hosts.len());
            let outcome = match voters {
                Some(1) => "keeps the address alone for up to 10 minutes",
                Some(_) | None => "keeps the address only while other hosts vouch for it",
            };
            say(format!(
                "etcd has no quorum without this machine: the leader of {key}, {leader:?}, {outcome}"
            ));
            return Ok(());
        }
    }
}

/// Loads a group without the environment, which is etcd's.
fn load(name: &str) -> anyhow::Result<Config> {
    let typed =
        cli::parse(["vip-elector", "--config", &files::configuration(name)].map(Into::into))?;
    let sources = Sources {
        environment: &|_| None,
        read: &|path| std::fs::read(path),
        list: &config::list_directory,
        interface_exists: &|_| true,
        networks: &config::networks(),
        host_name: &nix::unistd::gethostname()?.to_string_lossy().into_owned(),
    };
    Ok(config::load(&typed, &sources)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_member_that_takes_the_quorum_away_warns() {
        let warns = |(up, all)| {
            has_bare_majority(&Vec::from_iter((0..all).map(|number| Server {
                name: format!("m{number}"),
                addresses: Vec::new(),
                is_up: Some(number < up),
            })))
        };
        assert_eq!([(2, 3), (3, 4), (3, 5)].map(warns), [true; 3]);
        assert_eq!([(3, 3), (1, 3), (4, 4), (4, 5)].map(warns), [false; 4]);
    }
}
