//! Driver: starts this machine's member of etcd, with its data or as a new one.

use anyhow::{Context, anyhow, bail, ensure};

use super::etcd::Etcd;
use super::files::{self, ETCD};
use super::membership::{self, Step};
use super::retry::{retry, retry_briefly};
use super::site::JoinFile;
use super::system::{self, systemctl};
use super::{fitness, say};
use crate::private_etcd::local_trouble;

/// Gives a member the time to write its first data. An interrupted `join` may have just started it.
pub(super) async fn wait_for_first_start() {
    let is_settled = || system::has_data() || !system::is_active(ETCD);
    let _ =
        retry_briefly(async || is_settled().then_some(()).context("etcd has no data yet")).await;
}

/// Checks that a machine without data can become a member.
/// Returns whether a quorum has to admit it, which is not so for a member that has never started.
pub(super) async fn check_cluster(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    is_first_time: bool,
) -> anyhow::Result<bool> {
    // It still votes, and only a repair proves that the others can do without that.
    ensure!(
        !(join.has_cluster && system::is_active(ETCD)),
        "etcd still runs here, and its data is gone; first run: sudo vip-elector join --repair"
    );
    let mut last = Vec::new();
    let step = retry(async || match membership::next(join, &etcd.survey().await, is_first_time) {
        Step::Wait(whom) => {
            if last.len() != whom.len() {
                say(format!("waiting for {}", whom.join(", ")));
            }
            last = whom;
            bail!(
                "a cluster may exist on {}, so no new one is begun; start {ETCD} there, open the port, and use the files of one init \
                 everywhere; if it has never joined, you can go on with --first-time",
                last.join(" or ")
            )
        }
        step @ (Step::Remove(_) | Step::Add | Step::Start(_)) => Ok(step),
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
    if let Some(problem) = fitness::version(join, etcd, is_added).await {
        bail!(problem);
    }
    if is_added && let Err(why) = etcd.check_quorum().await {
        bail!(
            "the other machines have no quorum that could admit this one ({why}); bring them back, or if most are lost for good, run \
             `vip-elector leave` on the rest and begin again with init"
        );
    }
    Ok(is_added)
}

/// Enables the unit. Its start fails if a damaged member ends soon enough, which the caller finds out by asking it.
pub(super) fn try_to_start() -> anyhow::Result<()> {
    systemctl(&["enable", ETCD])?;
    let _ = systemctl(&["start", ETCD]);
    Ok(())
}

/// Stops the member, and sets its data aside. Without that, the unit does not start it again.
pub(super) fn stop_for_good() -> anyhow::Result<()> {
    systemctl(&["stop", ETCD])?;
    if let Some(path) = system::set_data_aside()? {
        say(format!(
            "set the old data aside in {path}; you may delete it once all is well"
        ));
    }
    Ok(())
}

/// Starts a member that has data.
pub(super) async fn resume(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<()> {
    try_to_start()?;
    let works = retry(async || {
        etcd.members(&join.peer_url()).await?;
        // One whose data was rolled back answers its peers for a moment after each start.
        if etcd.check_quorum().await.is_ok() {
            etcd.read(&join.machine, "any").await?;
        }
        Ok(())
    });
    if let Err(why) = works.await {
        let cause = fitness::version(join, etcd, false)
            .await
            .or_else(local_trouble);
        bail!(cause.unwrap_or_else(|| format!(
            "{}\nif its data is damaged or was rolled back, run: sudo vip-elector join --repair",
            silence(&why)
        )));
    }
    say(format!("{ETCD} runs"));
    Ok(())
}

/// Starts a member from nothing. What is left of its data is set aside.
pub(super) async fn start_anew(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    is_first_time: bool,
) -> anyhow::Result<()> {
    stop_for_good()?;
    systemctl(&["enable", ETCD])?;
    // A first start fails if the list of members changes under it, as when all machines join at once.
    retry(async || {
        if !system::is_active(ETCD) {
            if !system::has_data() {
                let settings = become_member(join, etcd, is_first_time).await?;
                system::write(files::FIRST_START.as_ref(), &settings, 0o644, None)?;
            }
            systemctl(&["restart", ETCD])?;
        }
        let answer = etcd.members(&join.peer_url()).await.map(drop);
        answer.map_err(|why| anyhow!(local_trouble().unwrap_or_else(|| silence(&why))))
    })
    .await?;
    say(format!("{ETCD} runs"));
    Ok(())
}

/// Says that this machine's member does not answer.
fn silence(error: &anyhow::Error) -> String {
    format!(
        "etcd does not answer on this machine ({}); see `journalctl -u {ETCD}`",
        error.root_cause()
    )
}

/// Takes one step. Returns the settings for the first start, or else an error, so that the members are asked again.
async fn become_member(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    is_first_time: bool,
) -> anyhow::Result<String> {
    match membership::next(join, &etcd.survey().await, is_first_time) {
        Step::Start(settings) => return Ok(settings),
        Step::Wait(whom) => bail!("there is no answer from {}", whom.join(", ")),
        Step::Remove(old) => {
            etcd.remove(&old)
                .await
                .context("removing the lost member from etcd")?;
            say(format!(
                "removed the earlier {} from etcd, because its data is gone",
                join.machine.name
            ));
        }
        Step::Add => etcd
            .add_this_machine()
            .await
            .context("adding a member to etcd, for which all others have to run")?,
    }
    bail!("etcd's list of members still changes")
}
