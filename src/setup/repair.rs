//! Driver: `join --repair`, which replaces this machine's member of etcd by a new one if it does not work.
//!
//! - **Nothing that was committed is lost.** A member without its data has forgotten its votes and what it has acknowledged. As
//!   itself it could elect a second leader of etcd, or one that lacks the lock. So its id is removed for good *before* its data
//!   is moved, and it is added under a new one.
//! - **The others can do without it.** It is removed only after they have committed a write while it was stopped. Their leader
//!   then has all that was ever committed. [`proof`] has why that is this same cluster.
//! - **The quorum stays.** A member that works is left alone. Any other is stopped only while a majority works without it, and
//!   by one machine at a time ([`turn`]). To remove a stopped member takes no vote away, and etcd adds one only while all others run.
//!   Only a member that etcd itself calls corrupt is stopped and loses its data at once: until then, no member serves anything.
//! - **No cluster is formed.** `membership::next` begins none where there has been one and there are other machines.
//! - **It can be interrupted.** It keeps no notes. After each step the member either has its id and its data, or does not work,
//!   which the next repair finds.

mod alarms;
mod installed;
mod proof;
mod turn;

use anyhow::{Context, anyhow, bail, ensure};

use self::proof::Proof;
use super::etcd::Etcd;
use super::files::ETCD;
use super::membership::{Answer, Member};
use super::retry::{retry, retry_briefly};
use super::site::JoinFile;
use super::system::{self, systemctl};
use super::verdict::verdict;
use super::{fitness, member, refuse, say, try_again};

pub(super) async fn run() -> anyhow::Result<()> {
    ensure!(
        nix::unistd::geteuid().is_root(),
        "a repair changes services, so run it with sudo"
    );
    let _lock = system::lock()?;
    let (join, members) = installed::read().await.context("nothing has changed")?;
    let etcd = Etcd::new(&join)?;
    refuse(fitness::version(&join, &etcd, false).await.as_slice())?;
    // It may only be stopped, also by a repair that was interrupted.
    if system::has_data() {
        member::try_to_start()?;
    }
    say("checking etcd on all machines");
    let alarms = retry_briefly(async || alarms::list(&etcd).await)
        .await
        .map_err(no_quorum)?;
    let is_corrupt = alarms::is_corrupt_here(&join, &members, &alarms)?;
    if !is_corrupt {
        alarms::make_room(&join, &etcd, &alarms).await?;
    }
    if !is_corrupt
        && system::has_data()
        && retry_briefly(async || works(&join, &etcd).await)
            .await
            .is_ok()
    {
        say("etcd works on this machine, and keeps its data");
    } else {
        let problems = [fitness::disk(), fitness::version(&join, &etcd, true).await];
        refuse(&Vec::from_iter(problems.into_iter().flatten()))?;
        if is_corrupt {
            alarms::end_corruption(&etcd, &alarms).await?;
        }
        turn::take(&join, &etcd).await?;
        let replaced = replace(&join, &etcd).await;
        turn::give_back(&join, &etcd).await;
        replaced?;
        say("etcd works on this machine again, with the data of the others");
    }
    say(verdict(&join).await);
    Ok(())
}

async fn works(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<()> {
    Proof::ask(join, etcd).await?.with_this_machine()
}

/// Stops the member for good, once the others have shown that they do without it. It stays on their list.
pub(super) async fn set_member_aside(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<()> {
    turn::take(join, etcd).await?;
    let stopped = stop(join, etcd).await;
    turn::give_back(join, etcd).await;
    stopped.and_then(|_| member::stop_for_good())
}

/// Stops the member if a majority commits without it, before and afterwards. Returns the site with only that majority.
async fn stop(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<JoinFile> {
    let prove = async || Proof::ask(join, etcd).await?.without_this_machine();
    retry_briefly(prove).await.map_err(no_quorum)?;
    systemctl(&["stop", ETCD])?;
    let proven = retry_briefly(prove).await;
    if proven.is_err() && system::has_data() {
        member::try_to_start()?;
    }
    proven.map_err(no_quorum)
}

async fn replace(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<()> {
    let proven = stop(join, etcd).await?;
    let replaced = async {
        let majority = Etcd::new(&proven)?;
        retry(async || remove(&proven, &majority).await).await?;
        member::start_anew(&proven, &majority, false).await?;
        retry(async || works(join, etcd).await).await
    };
    replaced.await.map_err(try_again)
}

/// Succeeds once nobody lists a member at this address. Even one that has never served may have voted.
async fn remove(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<()> {
    let is_here = |member: &&Member| member.peer_urls.contains(&join.peer_url());
    for (machine, answer) in join.others().zip(etcd.survey().await) {
        let Answer::Members(members) = answer else {
            bail!(
                "{} does not answer at TCP port {}",
                machine.name,
                join.site.peer_port()
            );
        };
        if let Some(old) = members.iter().find(is_here) {
            etcd.remove(old)
                .await
                .context("removing this machine's member from etcd")?;
            say(format!(
                "removed the earlier {} from etcd",
                join.machine.name
            ));
            bail!("etcd's list of members still changes");
        }
    }
    Ok(())
}

fn no_quorum(why: anyhow::Error) -> anyhow::Error {
    anyhow!(
        "the data stays as it is, because etcd does not work without this machine ({why:#}); do what \
         `sudo vip-elector status` says, first here and then on the others, and repeat this command. If half of all machines or more have lost their data, run \
         `sudo vip-elector leave --force` on each, and begin again with init"
    )
}
