//! Applier: repairs the causes of etcd's alarms, a full database (`NOSPACE`) or damaged data
//! (`CORRUPT`), and then clears the alarms. While an alarm is active, no member accepts writes.

use anyhow::{Context, bail, ensure};
use serde::Deserialize;
use serde_json::json;

use super::write_test::QuorumCheck;
use crate::setup::etcd::{Etcd, cause};
use crate::setup::files::{ETCD, SETTINGS};
use crate::setup::membership::{Member, PeerResponse};
use crate::setup::retry::retry;
use crate::setup::site::JoinFile;
use crate::setup::{member, print_line, with_rerun_advice};

#[derive(Deserialize)]
pub(super) struct Alarm {
    /// The ID of the affected member, in decimal. etcd omits it if it cannot tell which member is
    /// at fault.
    #[serde(rename = "memberID")]
    member: Option<String>,
    #[serde(rename = "alarm")]
    kind: String,
}

/// Returns etcd's active alarms. Requires a quorum.
pub(super) async fn list(etcd: &Etcd<'_>) -> anyhow::Result<Vec<Alarm>> {
    let response = etcd
        .post("maintenance/alarm", json!({"action": "GET"}))
        .await?;
    Ok(Option::deserialize(&response["alarms"])?.unwrap_or_default())
}

/// Returns whether etcd has raised a `CORRUPT` alarm for this machine's member. Fails if such an
/// alarm concerns another or an unknown member.
pub(super) fn is_corrupt_here(
    join: &JoinFile,
    members: &[Member],
    alarms: &[Alarm],
) -> anyhow::Result<bool> {
    let blamed = alarms
        .iter()
        .filter(|alarm| alarm.kind == "CORRUPT")
        .map(|alarm| {
            members
                .iter()
                .find(|member| alarm.member == Some(member.id.to_string()))
        });
    match Vec::from_iter(blamed)[..] {
        [] => Ok(false),
        [Some(member)] if member.name == join.machine.name => Ok(true),
        [Some(member)] => bail!(
            "etcd has found damaged data on {}; run this command there",
            member.name
        ),
        _ => bail!(
            "the members' data differs, and etcd cannot determine which copy is correct; run \
             `sudo vip-elector leave --force` on each machine, and start over with init"
        ),
    }
}

/// Stops this machine's corrupt etcd member and clears the alarm, so that the cluster accepts
/// writes again. Fails if any other member is down, because the corrupt one could then not be
/// replaced.
pub(super) async fn end_corruption(etcd: &Etcd<'_>, alarms: &[Alarm]) -> anyhow::Result<()> {
    ensure!(
        etcd.query_member_lists()
            .await
            .iter()
            .all(|response| matches!(response, PeerResponse::Members(_))),
        "etcd has found damaged data here, and replacing it needs all other machines; power them on, then rerun this command"
    );
    // Move the data aside before clearing the alarm, so that the corrupt member never serves
    // clients again, even if this repair is interrupted.
    member::stop_and_set_data_aside()?;
    retry(async || disarm(etcd, alarms).await).await
}

/// If etcd's database has reached its quota, compacts and defragments it, and clears the alarm. No
/// key is deleted.
pub(super) async fn reclaim_space(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    alarms: &[Alarm],
) -> anyhow::Result<()> {
    if alarms.is_empty() {
        return Ok(());
    }
    print_line("etcd's database is full; compacting it");
    // Defragment one member at a time, because a member does not respond while it is being
    // defragmented.
    for machine in &join.site.machines {
        let shrunk = async {
            let now = etcd.read(machine, "any").await?;
            let compaction = json!({"revision": now["header"]["revision"], "physical": true});
            // Ignore the error. Compaction is cluster-wide, so etcd rejects a second request for
            // the same revision, but the call still waits until this member has finished
            // compacting.
            let _ = etcd.maintain(machine, "kv/compaction", compaction).await;
            etcd.maintain(machine, "maintenance/defragment", json!({}))
                .await
        };
        if let Err(error) = shrunk.await {
            print_line(format!(
                "warning: cannot shrink the database on {}: {}",
                machine.name,
                cause(&error)
            ));
        }
    }
    disarm(etcd, alarms).await.map_err(with_rerun_advice)?;
    // Make a test write, which raises the alarm again if the database is still full.
    let _ = QuorumCheck::run(join, etcd).await;
    ensure!(
        list(etcd).await?.is_empty(),
        "etcd's database is still full, perhaps because another program stores keys in it; on \
         one machine at a time, double ETCD_QUOTA_BACKEND_BYTES in {SETTINGS} and run `sudo \
         systemctl restart {ETCD}`, then rerun this command"
    );
    print_line("etcd accepts writes again");
    Ok(())
}

async fn disarm(etcd: &Etcd<'_>, alarms: &[Alarm]) -> anyhow::Result<()> {
    for Alarm { member, kind } in alarms {
        let request = json!({"action": "DEACTIVATE", "memberID": member.as_deref().unwrap_or("0"), "alarm": kind});
        etcd.post("maintenance/alarm", request)
            .await
            .context("clearing etcd's alarm")?;
    }
    Ok(())
}
