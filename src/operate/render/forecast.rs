//! Pure: says what would happen to a group if its store became unreachable, or its leader died.

use crate::operate::group::view::{GroupView, Lock};
use crate::operate::text::{named, seconds, sentence};
use crate::status::{GroupReport, Role};
use crate::wording;

/// Returns the forecasts, each as a sentence.
pub(super) fn forecasts(view: &GroupView) -> Vec<String> {
    let own = view.daemon.as_ref();
    let leads = own.is_some_and(|daemon| daemon.role == Role::Leader);
    let mut lines = if leads {
        Vec::new()
    } else {
        of_other_leader(view)
    };
    // Describe what would happen if the store or the leader failed. Skip this if the store is
    // already unreachable and only the peers keep the leader's lease alive: no takeover is possible
    // then, and the outage is reported elsewhere.
    if let Some(daemon) = own.filter(|daemon| daemon.on_voters_since.is_none()) {
        lines.extend(without_store(daemon));
        if view.verdict.replaces_leader || !leads {
            lines.extend(takeover(daemon));
        }
    }
    lines
}

fn of_other_leader(view: &GroupView) -> Vec<String> {
    // Say which peers (voters) would keep the leader's lease alive during a store outage. Skip this
    // if the leader has already lost its session: it then depends on its voters right now, and
    // `status` names them in the leader's row of the table of hosts.
    let is_vouched = !view.voters.is_empty() && view.lock != Lock::Abandoned;
    let Some(leader) = view.leader.as_ref().filter(|_| is_vouched) else {
        return Vec::new();
    };
    let (store, voters) = (wording::store().title, named(&view.voters));
    let mut lines = vec![format!(
        "if {store} becomes unreachable, {leader} keeps the VIP as long as it can reach {voters}"
    )];
    if let Some(delay) = view.lock_delay_ms.filter(|_| view.verdict.replaces_leader) {
        let when = match view.is_direct {
            true => "later",
            false => "after the failure is detected",
        };
        let delay = lock_delay(delay);
        lines.push(format!(
            "if {leader} dies, another host takes over {delay} {when}"
        ));
    }
    lines
}

/// Returns a sentence on whether this host would keep the VIP if the store became unreachable.
fn without_store(daemon: &GroupReport) -> Option<String> {
    let outcome = match daemon.voters.as_deref() {
        Some([]) => "keeps the VIP on its own; if this host fails, the others wait 10 minutes before taking over".to_owned(),
        Some(voters) => format!("keeps the VIP as long as it can reach {}", named(voters)),
        None => format!(
            "releases the VIP: {}",
            sentence(daemon.no_voters.as_ref()?)
        ),
    };
    let store = wording::store().title;
    Some(format!(
        "if {store} becomes unreachable, this host {outcome}"
    ))
}

/// Returns sentences on how quickly another host would take over if this one died, and on what
/// prevents a faster takeover.
fn takeover(daemon: &GroupReport) -> Vec<String> {
    let why = daemon.not_quick.as_deref().map(sentence);
    let Some(delay) = daemon.lock_delay_ms.map(lock_delay) else {
        let slow = "if this host becomes the leader and then dies, the failover will be slower";
        return Vec::from_iter(why.map(|why| format!("{slow}: {why}")));
    };
    let when = why.map_or("later".to_owned(), |why| {
        format!("after the failure is detected (no fast takeover: {why})")
    });
    let mut lines = vec![format!(
        "if this host dies, another host takes over {delay} {when}"
    )];
    // Warn if this host also runs the store's Raft leader, since losing both slows the failover. An
    // etcd cluster set up by `init` needs no warning, because it elects a new Raft leader within
    // the lock-delay.
    if daemon.beside_raft_leader && !wording::store().has_known_timers {
        lines.push(format!(
            "{0}'s raft leader also runs on this host; if both die, the failover takes seconds longer while {0} elects a new one. To avoid that, run `vip-elector switchover`",
            wording::store().title
        ));
    }
    lines
}

/// Formats a lock-delay in seconds, with a second decimal place only if that digit is not zero.
fn lock_delay(millis: u64) -> String {
    match millis % 100 / 10 {
        0 => seconds(millis),
        _ => format!("{}.{:02} s", millis / 1000, millis % 1000 / 10),
    }
}
