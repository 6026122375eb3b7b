//! Driver: starts this machine's etcd member, either from its existing data or as a new member.

use anyhow::{Context, anyhow, bail, ensure};

use super::etcd::Etcd;
use super::files::{self, ETCD};
use super::membership::{self, Step};
use super::retry::{retry, retry_briefly};
use super::site::JoinFile;
use super::system::{self, systemctl};
use super::{member_preflight, print_line};
use crate::private_etcd::local_problem;

/// Waits briefly for a running etcd member to write its first data. An interrupted `join` may have
/// only just started it.
pub(super) async fn wait_for_first_start() {
    let is_settled = || system::has_data() || !system::is_active(ETCD);
    let _ =
        retry_briefly(async || is_settled().then_some(()).context("etcd has no data yet")).await;
}

/// Checks that this machine, which has no etcd data, can become an etcd member.
///
/// Returns `true` if the running cluster must add it as a new member, which needs a quorum. Returns
/// `false` if it can simply start, like an initial member that has never run.
pub(super) async fn check_cluster(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    is_first_time: bool,
) -> anyhow::Result<bool> {
    // Refuse if etcd still runs here although its data was deleted. That member still votes in
    // Raft, so stopping it could cost the quorum, and only `join --repair` checks for that.
    ensure!(
        !(join.has_cluster && system::is_active(ETCD)),
        "etcd is still running here, but its data is missing; first run: sudo vip-elector join --repair"
    );
    let mut last = Vec::new();
    let step = retry(async || {
        match membership::next(join, &etcd.query_member_lists().await, is_first_time) {
            Step::Wait(whom) => {
                if last.len() != whom.len() {
                    print_line(format!("waiting for {}", whom.join(", ")));
                }
                last = whom;
                bail!(
                    "not creating a new etcd cluster, because one may already exist on {}; start \
                 {ETCD} there, open etcd's ports, and use files from the same init on all \
                 machines. If none of those machines has ever joined, rerun with --first-time",
                    last.join(" or ")
                )
            }
            step @ (Step::Remove(_) | Step::Add | Step::Start(_)) => Ok(step),
        }
    })
    .await?;
    if let Step::Remove(old) = &step {
        for url in old.peer_urls.iter().filter(|url| **url != join.peer_url()) {
            ensure!(
                etcd.members(url).await.is_err(),
                "{} still runs at {url}; first run `vip-elector leave` there",
                join.machine.name
            );
        }
    }
    let is_added = !matches!(step, Step::Start(_));
    if let Some(problem) = member_preflight::version(join, etcd, is_added).await {
        bail!(problem);
    }
    if is_added && let Err(why) = etcd.check_quorum().await {
        bail!(
            "cannot add this machine to etcd, because the other machines have no quorum ({why}); \
             bring them back up. If most are permanently lost, run `vip-elector leave` on the \
             rest and start over with init"
        );
    }
    Ok(is_added)
}

/// Enables and starts etcd's unit. A failed start is ignored: a damaged member may exit before or
/// after `systemctl start` returns, so the caller must query the member anyway.
pub(super) fn try_to_start() -> anyhow::Result<()> {
    systemctl(&["enable", ETCD])?;
    let _ = systemctl(&["start", ETCD]);
    Ok(())
}

/// Stops the etcd member and moves its data aside. The unit does not start etcd without data, so
/// the member stays down.
pub(super) fn stop_and_set_data_aside() -> anyhow::Result<()> {
    systemctl(&["stop", ETCD])?;
    if let Some(path) = system::set_data_aside()? {
        print_line(format!(
            "moved the old etcd data to {path}; you can delete it once the site is healthy"
        ));
    }
    Ok(())
}

/// Starts the etcd member from its existing data, and waits until it responds.
pub(super) async fn resume(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<()> {
    try_to_start()?;
    let works = retry(async || {
        etcd.members(&join.peer_url()).await?;
        // A response on the peer port does not show that the member works: one whose data was
        // rolled back also responds for a moment after each start. So if the cluster has a quorum,
        // also read a key from this member.
        if etcd.check_quorum().await.is_ok() {
            etcd.read(&join.machine, "any").await?;
        }
        Ok(())
    });
    if let Err(why) = works.await {
        let cause = member_preflight::version(join, etcd, false)
            .await
            .or_else(local_problem);
        bail!(cause.unwrap_or_else(|| format!(
            "{}\nif etcd's data is damaged or was rolled back, run: sudo vip-elector join --repair",
            no_response_message(&why)
        )));
    }
    print_line(format!("{ETCD} is running"));
    Ok(())
}

/// Starts this machine as a new etcd member. Any remaining old data is moved aside.
pub(super) async fn start_without_data(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    is_first_time: bool,
) -> anyhow::Result<()> {
    stop_and_set_data_aside()?;
    systemctl(&["enable", ETCD])?;
    // Retry, because a first start fails if the member list changes concurrently, as when all
    // machines join at once.
    retry(async || {
        if !system::is_active(ETCD) {
            if !system::has_data() {
                let settings = become_member(join, etcd, is_first_time).await?;
                system::write(files::FIRST_START.as_ref(), &settings, 0o644, None)?;
            }
            systemctl(&["restart", ETCD])?;
        }
        let response = etcd.members(&join.peer_url()).await.map(drop);
        response
            .map_err(|why| anyhow!(local_problem().unwrap_or_else(|| no_response_message(&why))))
    })
    .await?;
    print_line(format!("{ETCD} is running"));
    Ok(())
}

/// Returns the error message for a local etcd member that does not respond.
fn no_response_message(error: &anyhow::Error) -> String {
    format!(
        "no response from etcd on this machine ({}); see `journalctl -u {ETCD}`",
        error.root_cause()
    )
}

/// Performs one step towards etcd membership. Returns the settings for the first start once the
/// member can start. After any other step it returns an error, so that the caller retries with a
/// fresh member list.
async fn become_member(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    is_first_time: bool,
) -> anyhow::Result<String> {
    match membership::next(join, &etcd.query_member_lists().await, is_first_time) {
        Step::Start(settings) => return Ok(settings),
        Step::Wait(whom) => bail!("no response from {}", whom.join(", ")),
        Step::Remove(old) => {
            etcd.remove(&old)
                .await
                .context("removing the lost member from etcd")?;
            print_line(format!(
                "removed the old member {} from etcd, because its data is gone",
                join.machine.name
            ));
        }
        Step::Add => etcd
            .add_this_machine()
            .await
            .context("cannot add this machine to etcd (all other members must be running)")?,
    }
    bail!("etcd's member list is still changing")
}
