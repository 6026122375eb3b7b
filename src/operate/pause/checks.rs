//! Pure: which hosts would ignore a pause, and what a pause and its end do to the VIP.

use std::collections::BTreeMap;

use vip_core::election::candidate::GroupRead;
use vip_store::admin::GroupState;
use vip_store::text::shell_word;

use crate::operate::group::balance;
use crate::operate::group::view::{GroupView, HostRole, HostView, Lock};
use crate::operate::refuse;
use crate::status::pause::PauseReport;
use crate::status::verdict::drift::Settings;
use crate::status::verdict::{HostReport, Kind, State};
use crate::wording;

/// Why a host may ignore a pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::operate) enum Support {
    /// The host runs a version that does not know about pauses.
    TooOld,
    /// The host has no entry in the group now, and ran such a version when it last reported.
    WasTooOld,
    /// The host has a session, but has written neither an entry nor why it cannot lead. It runs an
    /// old version, or may not access the group's keys.
    Unregistered,
    /// The host is down, and has never written a report.
    Unknown,
}

impl Support {
    pub(in crate::operate) fn describe(self, host: &str) -> String {
        match self {
            Self::TooOld => format!(
                "{host} would ignore the pause, because it runs vip-elector 0.9 or older; upgrade {host} first"
            ),
            Self::WasTooOld => format!(
                "{host} last ran vip-elector 0.9 or older, which would ignore the pause; upgrade and start vip-elector there, or run `vip-elector drain {}`",
                shell_word(host)
            ),
            Self::Unregistered => format!(
                "{host} would ignore the pause, because it cannot read the group's keys, or runs vip-elector 0.9 or older; run `vip-elector doctor` there to check its {}",
                wording::store().account
            ),
            Self::Unknown => format!(
                "cannot tell whether {host} respects a pause; if it has vip-elector 0.9 or older, do not start that during the pause"
            ),
        }
    }
}

/// Returns the hosts of a group that are not known to respect a pause. `at` is the Unix time.
pub(in crate::operate) fn doubtful_hosts(
    view: &GroupView,
    entries: &GroupRead,
    at: u64,
) -> Vec<(String, Support)> {
    let hosts = view.hosts.iter().filter(|_| view.lock != Lock::NotALock);
    let doubt = |host: &HostView| Some((host.host.clone(), doubt(host, entries, at)?));
    hosts.filter_map(doubt).collect()
}

fn doubt(host: &HostView, entries: &GroupRead, at: u64) -> Option<Support> {
    let name = &host.host;
    if entries.pause.ignored_by.contains(name) {
        return Some(Support::TooOld);
    }
    let live = entries.candidates.iter().chain(&entries.witnesses);
    let members = entries.members.iter().map(|member| &member.value);
    let mut registered = live.map(|entry| &entry.value).chain(members);
    if host.drained || registered.any(|other| other == name) {
        return None;
    }
    // An unfit host has no entry unless it receives heartbeats, but it says why in its report.
    if HostReport::of_unfit(entries, name, at).is_some() {
        return None;
    }
    match (host.role, settings_of(entries, name)) {
        (HostRole::Leader | HostRole::Candidate | HostRole::Witness | HostRole::Standby, _) => {
            Some(Support::Unregistered)
        }
        (HostRole::Absent | HostRole::Missing, Some(settings)) => {
            (!settings.respects_pause).then_some(Support::WasTooOld)
        }
        (HostRole::Absent | HostRole::Missing, None) => Some(Support::Unknown),
    }
}

/// Returns what to tell the operator about a group that has just been paused with `note`. Returns
/// `None` while the group has a leader that has not confirmed the pause.
pub(in crate::operate) fn outcome_of_pause(now: &GroupState, note: &PauseReport) -> Option<String> {
    let entries = &now.entries.read;
    let Some(pause) = &entries.pause.current else {
        return Some("the pause has already ended".to_owned());
    };
    let until = note.deadline();
    let until = until.as_deref().unwrap_or("`vip-elector unpause`");
    let is_held = now.lock.holder().is_some();
    let vip = match PauseReport::of(entries, &now.lock)?.leader {
        _ if is_held && pause.leader.is_none() => return None,
        Some(leader) if is_held => format!("the VIP stays on {leader}"),
        Some(leader) => format!("no host holds the lock, and only {leader} may take it"),
        None => "the VIP will stay on the next leader".to_owned(),
    };
    Some(format!("paused until {until}; {vip}"))
}

/// Returns the warning for a group whose session depends on the Consul check `id`.
pub(in crate::operate) fn bound_check(id: &str) -> String {
    format!(
        "while the check {id} is critical, Consul ends the session, so the VIP is down until the check passes on the same host; to keep the VIP up, set `check-mode: watch`"
    )
}

/// Returns how the end of the pause would move the VIP or take it down, or `None` if it would not.
/// A host that publishes no settings is assumed to have this host's, `own`.
pub(in crate::operate) fn after_unpause(
    view: &GroupView,
    entries: &GroupRead,
    own: &Settings,
) -> Option<String> {
    let incumbent = view.incumbent()?;
    let settings = |host: &str| settings_of(entries, host).unwrap_or_else(|| own.clone());
    let successor = refuse::expected_successor(view, incumbent).and_then(|next| view.host(next));
    let moves =
        |to: &HostView, why: &str| format!("the VIP would move to {}, because {why}", to.host);
    let Some(leader) = view.host(incumbent).filter(|_| view.leader.is_some()) else {
        return Some(moves(successor?, &format!("{incumbent} does not lead")));
    };
    if leader.is_failing() || !leader.fit && view.lock == Lock::Held {
        let why = format!("{incumbent} is not healthy");
        match successor {
            Some(next) if !next.is_failing() => return Some(moves(next, &why)),
            _ if settings(incumbent).only_prefers => {}
            Some(next) => return Some(moves(next, &why)),
            None => {
                return Some(format!(
                    "the VIP would go down, because {why} and there is no standby"
                ));
            }
        }
    }
    let mut reasons = view.verdict.reasons.iter();
    if reasons.any(|reason| {
        reason.state == State::Down && reason.is_any(&[Kind::CutOff, Kind::NoAddress])
    }) {
        return Some(moves(
            successor?,
            &format!("it is unreachable on {incumbent}"),
        ));
    }
    let mut standbys = view.candidates().filter(|host| host.fit);
    let better = standbys.find(|host| {
        leader
            .priority
            .is_some_and(|priority| host.priority > Some(priority))
            && (settings(incumbent).preempts || settings(&host.host).reclaims)
    })?;
    Some(moves(better, "that host has a higher priority"))
}

/// Returns which of `all` groups `spread` would move once the groups in `unpaused` are no longer
/// paused, each with a message.
pub(in crate::operate) fn spread_after_unpause(
    mut all: Vec<GroupView>,
    unpaused: &[GroupView],
) -> BTreeMap<String, String> {
    for view in &mut all {
        let ends = unpaused.iter().any(|other| other.group == view.group);
        view.pause.take_if(|_| ends);
    }
    let moves = balance::moves(&all).into_iter();
    moves
        .map(|one| {
            (
                one.group,
                format!("`spread` may move the VIP to {}", one.to),
            )
        })
        .collect()
}

fn settings_of(entries: &GroupRead, host: &str) -> Option<Settings> {
    HostReport::stored(entries, host)?.settings
}
