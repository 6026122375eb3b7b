//! Applier: moves a machine that has already joined to a new IP address.
//!
//! Its etcd member is replaced as in a [repair], after the same check that the cluster works
//! without it. If the member kept its ID, a clone of the machine at the old address could vote in
//! its name.
//!
//! The installed certificate is updated last, so it has the old address until all other files have
//! the new one. An interrupted `join` therefore starts the renumbering again.
//!
//! A site cannot move all its machines at once to a network that cannot reach the old one. The
//! operator has to run `leave` everywhere, and start again with a new `init`.

use std::net::IpAddr;

use anyhow::{Context, anyhow, ensure};

use super::certificates::Subject;
use super::etcd::{Etcd, cause};
use super::files::{self, SETTINGS};
use super::retry::retry_briefly;
use super::site::JoinFile;
use super::system::{self, systemctl};
use super::{edit, member_preflight, print_line, repair, with_rerun_advice};

/// Returns this machine's previous IP address if the `.join` file renumbers it, that is, if the
/// file has the same name and site as the installed certificate but another address.
pub(super) fn old_address(join: &JoinFile) -> Option<IpAddr> {
    let (old, new) = (
        system::certificate_subject().ok()?,
        Subject::of(&join.certificate).ok()?,
    );
    old.address
        .filter(|_| old != new && (&old.name, &old.site) == (&new.name, &new.site))
}

/// Returns whether etcd has a member with this machine's name but a different IP address, as when
/// this machine replaces an older one.
pub(super) async fn is_known_elsewhere(join: &JoinFile, etcd: &Etcd<'_>) -> bool {
    let members = etcd.served().await;
    let mut own = members
        .iter()
        .filter(|member| member.name == join.machine.name);
    own.any(|member| !member.peer_urls.contains(&join.peer_url()))
}

/// Returns a problem if another machine's etcd member runs at a different address than the `.join`
/// file gives. After joining with that file, this machine could no longer reach the member.
pub(super) async fn contradiction(join: &JoinFile, etcd: &Etcd<'_>) -> Option<String> {
    for member in etcd.served().await {
        if let Some(other) = join.others().find(|other| other.name == member.name)
            && let [url] = &member.peer_urls[..]
            && *url != join.site.peer_url(other)
            && etcd.members(url).await.is_ok()
        {
            return Some(format!(
                "this .join file lists {0} at {1}, but {0} runs at {url}; if you are changing \
                 the IP address of {0}, run join there first; otherwise create a new file with \
                 `init --update` from the newest ca directory",
                other.name, other.address
            ));
        }
    }
    None
}

/// Stops the daemons and the etcd member, and writes the new IP address into their settings. `join`
/// then continues as on a machine without etcd data.
pub(super) async fn leave_address(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    old: IpAddr,
) -> anyhow::Result<()> {
    if join.is_member() && system::has_data() {
        check(join, etcd, old)
            .await
            .context("nothing was changed")?;
        repair::set_member_aside(join, etcd).await?;
    }
    rewrite(join, old).map_err(with_rerun_advice)?;
    print_line(format!(
        "changing the IP address of {} from {old} to {}",
        join.machine.name, join.machine.address
    ));
    Ok(())
}

async fn check(join: &JoinFile, etcd: &Etcd<'_>, old: IpAddr) -> anyhow::Result<()> {
    ensure!(
        join.others().next().is_some(),
        "cannot change the IP address of a single-machine site; run `vip-elector leave --force`, and start over with init"
    );
    for other in join.others() {
        retry_briefly(async || etcd.read(other, "any").await)
            .await
            .map_err(|why| {
                anyhow!(
                    "changing a machine's IP address needs etcd on all other machines, but {} is \
                 unreachable at {} ({}); start etcd there, open its ports to this machine's new \
                 IP address, and change only one IP address in each `init --update`",
                    other.name,
                    other.address,
                    cause(&why)
                )
            })?;
    }
    let url = edit::replace(
        &join.peer_url(),
        &join.machine.address.to_string(),
        &old.to_string(),
    );
    ensure!(
        crate::peers::own::has_address(old) || etcd.members(&url).await.is_err(),
        "another machine still runs {} at {old}; if this machine is a clone, power off the original first",
        join.machine.name
    );
    let problem = member_preflight::version(join, etcd, true)
        .await
        .or_else(member_preflight::disk);
    problem.map_or(Ok(()), |problem| Err(anyhow::Error::msg(problem)))
}

/// Returns `text` with the machine's `old` IP address replaced by its new one.
pub(super) fn edit(join: &JoinFile, old: IpAddr, text: &str) -> String {
    edit::replace(text, &old.to_string(), &join.machine.address.to_string())
}

fn rewrite(join: &JoinFile, old: IpAddr) -> anyhow::Result<()> {
    for (name, text) in system::installed_groups() {
        // Stop the daemon, because a reload cannot change the heartbeat address.
        systemctl(&["stop", &files::unit(&name)])?;
        if !files::is_shared(&text) {
            system::put(&(files::configuration(&name), edit(join, old, &text)))?;
        } else if let Ok(text) = system::read(files::local(&name).as_ref()) {
            system::put(&(files::local(&name), edit(join, old, &text)))?;
        }
    }
    match system::read(SETTINGS.as_ref()) {
        Ok(text) => system::put(&(SETTINGS.to_owned(), edit(join, old, &text))),
        Err(_) => Ok(()),
    }
}
