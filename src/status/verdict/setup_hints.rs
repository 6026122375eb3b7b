//! Pure: determines the next setup step, and on which machine, while a group is being installed or
//! migrated from keepalived.

use vip_core::election::lock::{LockState, VACANT};
use vip_store::servers::Server;
use vip_store::text::shell_word;

use super::facts::{Election, VerdictFacts};
use super::kind::Kind;
use super::value::Reason;
use super::value::State::{AtRisk, Unknown};
use crate::status::Role;
use crate::status::reported::Reported;

/// If the group has never had a leader because its setup is incomplete, returns a reason that names
/// the next step.
pub(super) fn next_setup_step(facts: &VerdictFacts<'_>, election: Election<'_>) -> Option<Reason> {
    let is_vacant = matches!(election.lock, LockState::Abandoned { value, .. } if value == VACANT);
    if !is_vacant && *election.lock != LockState::Missing {
        return None;
    }
    let lacking = lacking(facts);
    let mut unfit = election.unfit.iter();
    if let Some((host, why)) =
        unfit.find(|(_, why)| why.has(Reported::Keepalived) && why.is_inheritable())
    {
        let remedy = match lacking {
            _ if why.has(Reported::Prepared) => format!(
                "once keepalived is stopped on all other hosts, run on {host}: sudo systemctl \
                 disable --now keepalived"
            ),
            Some(lacking) => format!("leave keepalived running there, and {}", lacking.remedy),
            None => format!(
                "leave keepalived running there, and stop it on all other hosts; then run `sudo \
                 vip-elector switchover {}` and follow its instructions",
                shell_word(host)
            ),
        };
        let what =
            format!("keepalived still has the VIP on {host}; vip-elector has not taken over yet");
        return Some(
            AtRisk
                .because(Kind::BesideKeepalived, what, remedy)
                .if_lost(host.as_str()),
        );
    }
    if !election.unfit.is_empty() {
        return None;
    }
    // If vip-elector has not run on some machines yet, one of them may be serving the VIP with
    // keepalived. So report `Unknown` rather than `Down`.
    let occupied = facts.daemon.and_then(|daemon| daemon.occupied.as_ref());
    let begin = occupied.map_or_else(
        || "the group has never had a leader".to_owned(),
        ToString::to_string,
    );
    if let Some(Reason { what, remedy, .. }) = lacking {
        let or = occupied.map_or(
            "",
            |_| "; if that is already done, compare trigger-key and ip with the other hosts",
        );
        return Some(Unknown.because(Kind::HalfSetUp, format!("{begin}; {what}"), remedy + or));
    }
    // Look for another host that runs vip-elector but cannot lead. During a migration, the likely
    // cause is that keepalived still holds the VIP there.
    //
    // The message says "possibly", because we cannot verify that. The daemon does not fetch the
    // other hosts' explanations from the store. And if this machine is a witness, which never
    // leads, it does not even probe the VIP.
    let is_own = |host: &str| facts.own == Some(host);
    let is_witness = election
        .entries
        .witnesses
        .iter()
        .any(|witness| is_own(&witness.value));
    let mut members = election.entries.members.iter().map(|member| &member.value);
    let other =
        members.find(|host| !is_own(host) && election.live().all(|entry| entry.value != **host))?;
    (occupied.is_some() || is_witness).then(|| {
        Unknown.because(
            Kind::HalfSetUp,
            format!("{begin}; {other} cannot lead, possibly because keepalived has the VIP there"),
            "run `vip-elector status` to see the cause and the next step",
        )
    })
}

/// Returns the next setup step if the store is unreachable while keepalived holds the VIP on this
/// host.
///
/// That is normal early in a migration: the etcd cluster that `join` installs has no quorum until a
/// second machine has joined.
pub(super) fn without_store(facts: &VerdictFacts<'_>, why: &str) -> Option<Reason> {
    // Assume an unfinished setup only if the daemon is still getting a session and knows of no
    // leader. If the group has a leader, keepalived holding the VIP is a split brain instead.
    let daemon = facts.daemon.filter(|daemon| {
        daemon.role == Role::Joining && daemon.occupied.is_none() && facts.leader.is_none()
    })?;
    daemon.statement().has(Reported::Keepalived).then_some(())?;
    let step = match facts.store.is_private {
        true => "run `sudo vip-elector join FILE` on the other hosts; if they have already \
            joined, run `sudo vip-elector doctor` there"
            .to_owned(),
        false => format!("check that this host can reach {}", facts.store.title),
    };
    Some(AtRisk.because(
        Kind::BesideKeepalived,
        format!(
            "this host has the VIP and runs keepalived; vip-elector cannot take over yet: {why}"
        ),
        format!("leave keepalived running, and {step}"),
    ))
}

/// Reports an unfinished setup if this group has never run on some of the machines on which `join`
/// installs etcd. The advice says how to start the group there.
pub(super) fn lacking(facts: &VerdictFacts<'_>) -> Option<Reason> {
    let (off, on): (Vec<_>, Vec<_>) = facts
        .newcomers()
        .into_iter()
        .partition(|server| server.is_up == Some(false));
    let names = |servers: &[&Server]| {
        Vec::from_iter(servers.iter().map(|server| &*server.name)).join(" and ")
    };
    let name = facts
        .daemon
        .and_then(|daemon| daemon.group.rsplit('/').next());
    let (names, remedy) = match (names(&off), names(&on)) {
        (off, _) if !off.is_empty() => {
            let remedy = format!(
                "run `sudo vip-elector join FILE` on {off}, or power on a host that has already joined"
            );
            (off, remedy)
        }
        (_, on) if !on.is_empty() => {
            let install = match name {
                Some(name) => format!(
                    "install {name}.yml and run `sudo systemctl enable --now vip-elector@{}`",
                    shell_word(name)
                ),
                None => "install this group's config file and enable its service".to_owned(),
            };
            let remedy = format!(
                "copy the file with this VIP to {on}, and run `sudo vip-elector reload` there; if the VIP has a file of its own, {install} on {on}"
            );
            (on, remedy)
        }
        _ => return None,
    };
    let what = format!("vip-elector has never run for this VIP on {names}");
    Some(Unknown.because(Kind::HalfSetUp, what, remedy))
}
