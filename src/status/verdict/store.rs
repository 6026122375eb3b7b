//! Pure: whether the store could give the lock to another host, now and without one of its machines.

use vip_core::election::candidate::GroupRead;
use vip_store::servers::{Server, Servers};

use super::facts::{Facts, HostReport, Reports, server_on};
use super::value::State::{AtRisk, Ready, Unknown};
use super::value::{Verdict, code};
use crate::status::Role;
use crate::wording;

/// What an operator should do while a leader has no proof from the store.
pub(crate) fn keep_running() -> String {
    format!(
        "see that {} runs and answers this host; if the leader's daemon, or that of a host that vouches for it, is stopped or restarted before that, nobody has \
         the address",
        wording::store().title
    )
}

/// Judges a group that the store does not show. Only a daemon can know then that the address is held.
pub(super) fn judge_silent(facts: &Facts<'_>, why: &str, verdict: &mut Verdict) {
    let store = wording::store().title;
    let is_held = facts.daemon.is_some_and(|it| it.role == Role::Leader)
        || facts.own_report().is_some_and(|it| it.address_answers);
    if !is_held {
        let what = format!("it is not known whether a host has the address: {why}");
        let remedy = format!(
            "see that this host reaches {store}, and that most of its servers run; do not stop any vip-elector meanwhile"
        );
        verdict.doubt(code::STORE_SILENT, &what, &remedy);
    } else if !verdict
        .reasons
        .iter()
        .any(|it| [code::STORE_SILENT, code::STORE_TROUBLE].contains(&&*it.code))
    {
        let reason = AtRisk.because(
            code::STORE_SILENT,
            format!("no host can take over without {store}: {why}"),
            keep_running(),
        );
        verdict.reasons.insert(0, reason.if_lost(facts.leader));
    }
}

/// Returns whether the store takes writes after the loss of the leader's host.
pub(super) fn judge(facts: &Facts<'_>, reports: &Reports<'_>, verdict: &mut Verdict) -> bool {
    let store = wording::store();
    let title = store.title;
    let servers = match facts.servers {
        Some(Ok(servers)) if !servers.voters.is_empty() => servers,
        Some(Ok(_)) => return not_checked(facts, "it lists no server", verdict),
        Some(Err(why)) => return not_checked(facts, why, verdict),
        None => return not_checked(facts, "it has not been asked yet", verdict),
    };
    let alarm = servers.alarms.iter().flatten().next();
    if let Some(alarm) = alarm {
        let reason = AtRisk.because(
            code::STORE_FULL,
            format!("{title} takes no writes ({alarm}): no other host can take over"),
            "do not stop or restart any vip-elector; after NOSPACE, compact and defragment etcd, then run etcdctl alarm disarm",
        );
        verdict.reasons.insert(0, reason.if_lost(facts.leader));
    }
    if let Err(why) = &servers.alarms {
        verdict
            .unchecked
            .push(format!("whether {title} is full: {why}"));
    }
    let all = &servers.voters;
    let down = names(all.iter().filter(|it| it.is_up == Some(false)));
    let bring_back = format!("bring {down} back: {}", store.list_servers);
    let needed = Vec::from_iter(
        all.iter()
            .filter(|it| it.is_up != Some(false) && !has_quorum_without(servers, it, true)),
    );
    let Some(first) = needed.first().copied().or(all
        .first()
        .filter(|it| !has_quorum_without(servers, it, true)))
    else {
        if !down.is_empty() {
            verdict.notes.push(Ready.because(
                code::STORE_QUORUM,
                format!("{title} is down on {down}"),
                bring_back,
            ));
        }
        let unseen = format!(
            "it is not shown whether it is up on {}",
            names(all.iter().filter(|it| it.is_up.is_none()))
        );
        let is_sure = all.iter().all(|it| has_quorum_without(servers, it, false));
        return (is_sure || not_checked(facts, &unseen, verdict)) && alarm.is_none();
    };
    let leader = facts.leader.filter(|it| {
        facts
            .server_on(it, reports)
            .is_some_and(|it| needed.contains(&it))
    });
    let machine = leader.unwrap_or(&first.name);
    let spread = "run three or five servers, each on a machine of its own";
    let (why, remedy) = match all.len() {
        count if !down.is_empty() => (
            format!("{title} has {count} servers, and is down on {down}"),
            bring_back.as_str(),
        ),
        1 => (format!("{title} has only one server"), spread),
        2 => (format!("{title} has only two servers"), spread),
        _ => (
            format!("several servers of {title} share a machine"),
            spread,
        ),
    };
    let what = format!("{why}: if {machine} is lost, it has no quorum, and no host can take over");
    verdict.reasons.push(
        AtRisk
            .because(code::STORE_QUORUM, what, remedy)
            .if_lost(machine),
    );
    all.len() == 1 && leader.is_none() && alarm.is_none()
}

/// A follower's rights are for Patroni's keys alone, and it may not know the store at all.
fn not_checked(facts: &Facts<'_>, why: &str, verdict: &mut Verdict) -> bool {
    let what = format!("whether the store keeps its quorum without one of its servers: {why}");
    match facts.patroni {
        Some(_) => verdict.unchecked.push(what),
        None => verdict.reasons.push(Unknown.because(
            code::STORE_QUORUM,
            format!("it is not known {what}"),
            wording::store().show_servers,
        )),
    }
    facts.patroni.is_some()
}

/// Returns a warning if the store would have no quorum while this host is off, or if that is not known.
pub(crate) fn before_shutdown(
    servers: &Result<Servers, String>,
    entries: &GroupRead,
    host: &str,
) -> Option<String> {
    let store = wording::store();
    let unknown = |why: &str| {
        format!(
            "it is not known whether {} keeps its quorum if {host} is switched off: {why}",
            store.title
        )
    };
    let servers = match servers {
        Ok(servers) => servers,
        Err(why) => return Some(unknown(why)),
    };
    let server = server_on(
        servers,
        host,
        HostReport::stored(entries, host).as_ref(),
        Some(entries),
    )?;
    if has_quorum_without(servers, server, true) {
        return (!has_quorum_without(servers, server, false)).then(|| unknown(store.show_servers));
    }
    let remedy = match names(servers.voters.iter().filter(|it| it.is_up == Some(false))).as_str() {
        "" => "it needs three servers, each on a machine of its own".to_owned(),
        down => format!("bring it back on {down} first"),
    };
    Some(format!(
        "do not switch {host} off: {} would lose its majority, so that no host could take over, or keep the address for long; {remedy}",
        store.title
    ))
}

/// `if_unseen` says whether a server counts of which it is not known whether it is up.
fn has_quorum_without(servers: &Servers, lost: &Server, if_unseen: bool) -> bool {
    let left = servers
        .voters
        .iter()
        .filter(|it| it.is_up.unwrap_or(if_unseen) && !it.shares_machine_with(lost));
    2 * left.count() > servers.voters.len()
}

fn names<'a>(servers: impl Iterator<Item = &'a Server>) -> String {
    Vec::from_iter(servers.map(|it| it.name.as_str())).join(", ")
}
