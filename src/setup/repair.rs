//! Driver: `join --repair`, which replaces this machine's etcd member with a new one if it is
//! broken. It guarantees the following:
//!
//! - **No committed write is lost.** A member without its data has forgotten its votes and
//!   acknowledgements. Under its old ID, it could help elect a second raft leader, or one that
//!   lacks the lock. Its ID is therefore removed permanently *before* its data is moved, and it is
//!   added again under a new ID.
//! - **The cluster works without the member.** It is removed only after the others have committed a
//!   write while it was stopped. Their raft leader then has everything that was ever committed.
//!   [`write_test`] explains why they must be the original cluster.
//! - **The quorum is preserved.** A working member is left alone. A broken one is stopped only
//!   while a majority works without it, and on one machine at a time ([`repair_lock`]). Removing a stopped
//!   member costs no vote, and etcd adds a member only while all others run. The exception is a
//!   member that etcd itself reports as corrupt: it is stopped and its data moved aside at once,
//!   because until then no member serves requests.
//! - **No new cluster is formed.** `membership::next` never bootstraps one if a cluster has existed
//!   and there are other machines.
//! - **The repair can be interrupted.** It stores no progress. After each step, the member either
//!   still has its ID and data, or is broken in a way that the next repair detects.

mod alarms;
mod installed;
mod repair_lock;
mod write_test;

use anyhow::{Context, anyhow, bail, ensure};

use self::write_test::QuorumCheck;
use super::etcd::Etcd;
use super::files::ETCD;
use super::membership::{Member, PeerResponse};
use super::retry::{retry, retry_briefly};
use super::site::JoinFile;
use super::system::{self, systemctl};
use super::verdict::verdict;
use super::{member, member_preflight, print_line, refuse, with_rerun_advice};

pub(super) async fn run() -> anyhow::Result<()> {
    ensure!(
        nix::unistd::geteuid().is_root(),
        "join --repair changes services, so run it with sudo"
    );
    let _lock = system::lock()?;
    let (join, members) = installed::read().await.context("nothing was changed")?;
    let etcd = Etcd::new(&join)?;
    refuse(
        member_preflight::version(&join, &etcd, false)
            .await
            .as_slice(),
    )?;
    // Try to start the member first: it may merely be stopped, for example by an interrupted
    // repair.
    if system::has_data() {
        member::try_to_start()?;
    }
    print_line("checking etcd on all machines");
    let alarms = retry_briefly(async || alarms::list(&etcd).await)
        .await
        .map_err(no_quorum)?;
    let is_corrupt = alarms::is_corrupt_here(&join, &members, &alarms)?;
    if !is_corrupt {
        alarms::reclaim_space(&join, &etcd, &alarms).await?;
    }
    if !is_corrupt
        && system::has_data()
        && retry_briefly(async || works(&join, &etcd).await)
            .await
            .is_ok()
    {
        print_line("etcd works on this machine; its data was kept");
    } else {
        let problems = [
            member_preflight::disk(),
            member_preflight::version(&join, &etcd, true).await,
        ];
        refuse(&Vec::from_iter(problems.into_iter().flatten()))?;
        if is_corrupt {
            alarms::end_corruption(&etcd, &alarms).await?;
        }
        repair_lock::acquire(&join, &etcd).await?;
        let replaced = replace(&join, &etcd).await;
        repair_lock::release(&join, &etcd).await;
        replaced?;
        print_line("etcd works on this machine again, with data copied from the other members");
    }
    print_line(verdict(&join).await);
    Ok(())
}

async fn works(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<()> {
    QuorumCheck::run(join, etcd).await?.with_this_machine()
}

/// Stops the etcd member and moves its data aside, after verifying that the cluster works without
/// it. It is not removed from the member list.
pub(super) async fn set_member_aside(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<()> {
    repair_lock::acquire(join, etcd).await?;
    let stopped = stop(join, etcd).await;
    repair_lock::release(join, etcd).await;
    stopped.and_then(|_| member::stop_and_set_data_aside())
}

/// Stops the etcd member, verifying both before and after that a majority commits writes without
/// it. Returns the site reduced to the machines of that majority.
async fn stop(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<JoinFile> {
    let confirm_quorum = async || QuorumCheck::run(join, etcd).await?.without_this_machine();
    retry_briefly(confirm_quorum).await.map_err(no_quorum)?;
    systemctl(&["stop", ETCD])?;
    let confirmed = retry_briefly(confirm_quorum).await;
    if confirmed.is_err() && system::has_data() {
        member::try_to_start()?;
    }
    confirmed.map_err(no_quorum)
}

async fn replace(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<()> {
    let confirmed = stop(join, etcd).await?;
    let replaced = async {
        let majority = Etcd::new(&confirmed)?;
        retry(async || remove(&confirmed, &majority).await).await?;
        member::start_without_data(&confirmed, &majority, false).await?;
        retry(async || works(join, etcd).await).await
    };
    replaced.await.map_err(with_rerun_advice)
}

/// Removes the etcd member at this machine's address, and succeeds only once no machine lists it
/// any more. Even a member that never served clients must be removed, since it may have voted.
async fn remove(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<()> {
    let is_here = |member: &&Member| member.peer_urls.contains(&join.peer_url());
    for (machine, response) in join.others().zip(etcd.query_member_lists().await) {
        let PeerResponse::Members(members) = response else {
            bail!(
                "no response from {} on TCP port {}",
                machine.name,
                join.site.peer_port()
            );
        };
        if let Some(old) = members.iter().find(is_here) {
            etcd.remove(old)
                .await
                .context("removing this machine's member from etcd")?;
            print_line(format!(
                "removed the old member {} from etcd",
                join.machine.name
            ));
            bail!("etcd's member list is still changing");
        }
    }
    Ok(())
}

fn no_quorum(why: anyhow::Error) -> anyhow::Error {
    anyhow!(
        "etcd's data was kept, because the other members have no quorum without this machine \
         ({why:#}); follow the advice of `sudo vip-elector status`, first here and then on the \
         other machines, and rerun this command. If at least half of the machines have lost \
         their data, run `sudo vip-elector leave --force` on each, and start over with init"
    )
}
