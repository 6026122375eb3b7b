//! Pure: combines the data from the store and the local daemon's report into a `GroupView`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use vip_core::election::candidate::{Demotion, GroupRead, differ};
use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;
use vip_core::election::voters::Voters;
use vip_store::admin::{Attribution, CheckState};
use vip_store::servers::StoreHealth;
use vip_store::text::shell_word;

use super::data::{GroupData, HostData, host_data};
use super::last_move;
use super::remarks::{session_faults, why_not_leader};
use super::view::{GroupView, HostRole, HostView, Lock};
use crate::operate::text::{named, one_line, sentence, since_when, timestamp, with};
use crate::status::host_health::why_failing;
use crate::status::leader::{HostEvidence, Viewer, current_leader};
use crate::status::pause::PauseReport;
use crate::status::reported::{Reported, Statement};
use crate::status::since::Since;
use crate::status::verdict::{
    Election, HostReport, Kind, Reason, State, Verdict, VerdictFacts, evaluate,
};
use crate::status::{GroupReport, Role as Own, mistakes};
use crate::wording;

/// Builds a group's view from its raw data. `own` is this host's name (trigger value).
///
/// The verdict on whether a failover would work also uses the health of the store's `servers`, the
/// session `ttl` and the current time `at`.
pub fn build_view(
    group: &str,
    own: &str,
    check_id: Option<&str>,
    data: GroupData,
    servers: Option<&Result<StoreHealth, String>>,
    (ttl, at): (Duration, u64),
) -> GroupView {
    let parts = host_data(group, &data, at);
    let state = &data.lock;
    let (lock, written) = match state {
        LockState::Held { value, .. } => (Lock::Held, Some(one_line(value))),
        LockState::Released { .. } => (Lock::Released, None),
        LockState::Abandoned { .. } => (Lock::Abandoned, None),
        LockState::Missing => (Lock::Missing, None),
        LockState::NotALock { .. } => (Lock::NotALock, None),
    };
    let written = written.filter(|value| !value.is_empty());
    let leader = leader(&data, &parts);
    let own = data.daemon.as_ref().map_or(own, |daemon| &daemon.value);
    let mut hosts = host_views(&data, &parts, leader.as_deref(), own, check_id);
    let list = leader
        .as_ref()
        .and_then(|_| active_voter_list(state, &data));
    let voters = list.map_or_else(Vec::new, |list| voters(list, leader.as_deref()));
    let of_store = VerdictFacts {
        servers,
        hides_failing_check: check_id.is_some() && data.known_services().next().is_none(),
        ..VerdictFacts::of(None)
    };
    for host in &mut hosts {
        if host.role == HostRole::Leader && lock == Lock::Abandoned {
            (host.fit, host.health) = (false, without_session(&voters));
        } else if host.role == HostRole::Missing && !host.drained {
            host.health = why_missing(&host.host, &of_store);
        }
    }
    let members = data
        .entries
        .members
        .iter()
        .filter(|member| member.machine.is_some());
    let mut view = GroupView {
        group: group.to_owned(),
        lock,
        pause: PauseReport::of(&data.entries, state),
        switchover: data
            .entries
            .request
            .as_ref()
            .map(|request| request.to.clone().unwrap_or_default()),
        voters,
        lock_delay_ms: list.and_then(|list| list.lock_delay.as_millis().try_into().ok()),
        is_direct: list.is_some_and(|list| list.is_direct),
        last_move: last_move::of(data.last_move.clone(), leader.as_deref()),
        leader,
        hosts,
        members: members.map(|member| member.value.clone()).collect(),
        lacks_health_check: lacks_health_check(&data.entries),
        hooks: HostReport::hooks_of_hosts(&data.entries, at),
        unseen: read_errors(&data),
        daemon: data.daemon.clone(),
        session: state.holder().cloned(),
        host_drains: Arc::clone(&data.host_drains),
        ..GroupView::default()
    };
    let unfit = view
        .hosts
        .iter()
        .filter(|host| !host.fit && (host.drained || host.role != HostRole::Missing));
    let unfit = &unfit
        .map(|host| (host.host.clone(), host.statement()))
        .collect();
    let verdict = evaluate(&VerdictFacts {
        leader: view.leader.as_deref(),
        own: Some(own),
        election: Some(Election {
            lock: state,
            entries: &data.entries,
            unfit,
            ttl,
            at,
        }),
        servers,
        found: &session_faults(&view, written.as_deref(), &parts),
        hides_failing_check: of_store.hides_failing_check,
        ..VerdictFacts::of(data.daemon.as_ref())
    });
    let has_reports = verdict.reasons.iter().any(is_stopped_vip_manager);
    view.without_vip_manager = without_vip_manager(&view, &data.entries, has_reports);
    view.leader_vip = view.leader.as_ref().and_then(|leader| {
        let report = HostReport::stored(&data.entries, leader)?.companion?;
        report.conflicting_vip.or(report.vip)
    });
    set_verdict(&mut view, verdict);
    view
}

fn is_stopped_vip_manager(reason: &Reason) -> bool {
    reason.is(Kind::NoVipManager)
}

/// Returns the standbys whose vip-manager is stopped, according to their priority or, if
/// `has_reports` is set, to the report of their running daemon.
fn without_vip_manager(view: &GroupView, entries: &GroupRead, has_reports: bool) -> Vec<String> {
    let standbys = entries.candidates.iter().filter(|candidate| {
        let is_reported = has_reports
            && HostReport::stored(entries, &candidate.value).is_some_and(|report| {
                report.session == candidate.session.as_str()
                    && report.reasons.iter().any(is_stopped_vip_manager)
            });
        view.leader.as_ref() != Some(&candidate.value)
            && (is_reported || Demotion::of(candidate.priority).lacks_vip_manager)
    });
    standbys.map(|standby| standby.value.clone()).collect()
}

/// Returns true if all candidates have published their settings and no host has a health check.
///
/// Reports from non-candidates are included, because a host whose health check fails stops being a
/// candidate.
fn lacks_health_check(entries: &GroupRead) -> bool {
    let has_check = |host: &str| Some(HostReport::stored(entries, host)?.settings?.has_check());
    let (mut candidates, mut reports) = (entries.candidates.iter(), entries.reports.iter());
    !entries.candidates.is_empty()
        && candidates.all(|candidate| has_check(&candidate.value).is_some())
        && !reports.any(|(host, _)| has_check(host) == Some(true))
}

/// Returns the leader's host name (trigger value).
fn leader(data: &GroupData, parts: &BTreeMap<String, HostData>) -> Option<String> {
    let holder = data.lock.holder();
    let hosts = Vec::from_iter(parts.iter().map(|(value, part)| HostEvidence {
        value,
        has_lock: part.sessions.iter().any(|(id, _)| Some(id) == holder),
        alive: part.alive,
        reports_leading: part.leads_since.is_some(),
    }));
    let asker = Viewer::Command(&data.entries, &hosts);
    let name = current_leader(asker, Some(&data.lock), data.daemon.as_ref())?;
    // Sanitise a name that appears only in the trigger key, because it may be arbitrary text.
    Some(match parts.contains_key(name) {
        true => name.to_owned(),
        false => one_line(name),
    })
}

/// Returns the view of each host, sorted by trigger value. The leader is always among them.
fn host_views(
    data: &GroupData,
    parts: &BTreeMap<String, HostData>,
    leader: Option<&str>,
    own: &str,
    check_id: Option<&str>,
) -> Vec<HostView> {
    let mut hosts = Vec::from_iter(parts.iter().map(|(value, part)| {
        let leads = leader == Some(value);
        let is_twin = leads && data.daemon.as_ref().is_some_and(GroupReport::is_idle_twin);
        let here = value == own && !is_twin;
        view(value, part, leads, here, check_id, data)
    }));
    if let Some(leader) = leader.filter(|leader| !parts.contains_key(*leader)) {
        // The leader has no visible session or entry, so only its name in the trigger key is known.
        let health = HEALTH_UNKNOWN.to_owned();
        hosts.push(HostView::new(leader, HostRole::Leader, true, health));
        hosts.sort_by(|a, b| a.host.cmp(&b.host));
    }
    if let Some(holder) = data.lock.holder() {
        flag_different_vips(&mut hosts, holder, &data.entries);
    }
    hosts
}

/// Stores `verdict`, the assessment of whether a failover would work, in `view`. Also rebuilds the
/// lists of messages that are derived from it, `faults` and `remarks`.
fn set_verdict(view: &mut GroupView, verdict: Verdict) {
    let known = verdict
        .reasons
        .iter()
        .filter(|reason| reason.state != State::Unknown);
    view.faults = known.map(ToString::to_string).collect();
    view.verdict = verdict;
    let here = why_not_leader(view);
    view.remarks = view.faults.iter().cloned().chain(here).collect();
}

/// Returns the likely causes, with advice, for a host that belongs to the group but shows no sign
/// of running.
fn why_missing(host: &str, facts: &VerdictFacts<'_>) -> String {
    if facts.hides_failing_check {
        return format!(
            "down, or its health check fails; {}",
            facts.failing_check_advice()
        );
    }
    match facts.may_retire(host) {
        true => format!(
            "{DOWN}; if it is permanently gone: vip-elector retire {}",
            shell_word(host)
        ),
        false => format!("{DOWN}; if it is permanently gone, replace it (see setup.md)"),
    }
}

/// Marks candidates as unfit if they are configured with none of the leader's VIPs, so that
/// commands do not rely on them to take over.
fn flag_different_vips(hosts: &mut [HostView], holder: &SessionId, below: &GroupRead) {
    for candidate in &below.candidates {
        let vips = below.vips.of(&candidate.session);
        if differ(&vips, &below.vips.of(holder))
            && let Some(host) = hosts
                .iter_mut()
                .find(|host| host.fit && host.host == candidate.value)
        {
            host.fit = false;
            host.health = format!(
                "configured with different VIPs ({}) than the leader; takes over only if all hosts with the leader's VIPs are drained or down",
                mistakes::list(&vips)
            );
        }
    }
}

/// Makes a host that is drained in all groups appear in every group's host list.
///
/// The store may show such a host in only one group. A drained host is not registered as a
/// candidate, and its shared session carries the name of just one group.
pub(crate) fn show_host_drains(groups: &mut [GroupView], drains: &BTreeMap<String, Attribution>) {
    for (value, attribution) in drains {
        let Some(known) = groups.iter().find_map(|group| group.host(value)).cloned() else {
            continue;
        };
        let host = HostView {
            role: HostRole::Standby,
            since: None,
            priority: None,
            fit: false,
            health: drained(Some(attribution)),
            states: vec![Reported::Drained],
            drained: true,
            ..known
        };
        for group in groups.iter_mut().filter(|one| one.host(value).is_none()) {
            group.hosts.push(host.clone());
            group.hosts.sort_by(|a, b| a.host.cmp(&b.host));
        }
    }
}

/// Returns the current list of the leader's voters (the peers that extend its lease). The list is
/// stored in its own key, and is current only if the lock carries the list's number.
fn active_voter_list<'a>(state: &LockState, data: &'a GroupData) -> Option<&'a Voters> {
    let (LockState::Held { list, .. } | LockState::Abandoned { list, .. }) = state else {
        return None;
    };
    let read = data.entries.voters.as_ref()?;
    (Some(read.voters.number) == *list).then_some(&read.voters)
}

/// Returns the names in the voter list, excluding the leader's.
fn voters(list: &Voters, leader: Option<&str>) -> Vec<String> {
    let values = list.hosts.iter().map(|host| one_line(&host.value));
    values
        .filter(|value| Some(value.as_str()) != leader)
        .collect()
}

fn view(
    value: &str,
    part: &HostData,
    leads: bool,
    here: bool,
    check_id: Option<&str>,
    data: &GroupData,
) -> HostView {
    let daemon = data.daemon.as_ref().filter(|_| here);
    // `part.sessions` can miss this host's session. Several groups can share one session, and its
    // name mentions only one of them. So also accept the local daemon's report that it has a
    // session.
    let has_session = !part.sessions.is_empty() || daemon.is_some_and(|own| own.session.is_some());
    let role = if leads {
        HostRole::Leader
    } else if part.candidate.is_some() {
        HostRole::Candidate
    } else if part.is_witness {
        HostRole::Witness
    } else if part.is_known && part.is_off() && daemon.is_none() {
        HostRole::Missing
    } else if !has_session {
        HostRole::Absent
    } else {
        HostRole::Standby
    };
    let (fit, health) = health(value, part, role, check_id, data, here);
    let own_report = daemon.filter(|daemon| (daemon.role == Own::Leader) == leads);
    let since = match own_report {
        Some(daemon) => Some(daemon.since.clone()),
        // Find out when this host became leader. The best source is the timestamp on the list of
        // peers (voters) that the leader writes for this group. Without that list, use the time in
        // the host's Consul service. That is less exact, because it says when the host first led
        // any of its groups.
        None if leads => active_voter_list(&data.lock, data)
            .and(data.led_since.clone())
            .or_else(|| part.leads_since.clone()),
        None => part.since.clone(),
    };
    HostView {
        host: value.to_owned(),
        role,
        since: since.as_deref().map(timestamp),
        node: part.node.clone(),
        priority: part.candidate.or(daemon.map(|daemon| daemon.priority)),
        fit,
        health: health.text,
        states: health.states,
        drained: part.drained,
        here,
    }
}

/// The start of the health text of a host that shows no sign of running.
pub(in crate::operate) const DOWN: &str = "down or unreachable";

/// The health of a running witness in JSON, where scripts may compare it.
pub(in crate::operate) const WITNESS_HEALTH: &str = "vouches for the leader, and never leads";

const HEALTH_UNKNOWN: &str = "unknown: its session is unreadable, or belongs to another program";

/// Describes, for `status`, a leader that has lost its session but keeps the VIP because the peers
/// in `voters` extend its lease.
fn without_session(voters: &[String]) -> String {
    let who = match voters {
        [] => "other hosts".to_owned(),
        voters => named(voters),
    };
    format!("its session has ended; keeps the VIP as long as it can reach {who}")
}

fn health(
    value: &str,
    part: &HostData,
    role: HostRole,
    check_id: Option<&str>,
    data: &GroupData,
    here: bool,
) -> (bool, Statement) {
    let daemon = data.daemon.as_ref().filter(|_| here);
    let plain = |fit, text: &str| (fit, text.to_owned().into());
    if part.drained {
        let attribution = data.attributions.get(value);
        let text = drained(attribution.or(data.host_drains.get(value)));
        let states = vec![Reported::Drained];
        return (false, Statement { text, states });
    }
    if role == HostRole::Missing {
        return plain(false, DOWN);
    }
    let check = part.node.as_ref().and_then(|node| data.checks.get(node));
    match (check_id, check) {
        (Some(id), Some(Some(check))) if check.state == CheckState::Critical => {
            // Consul does not report when a check turned critical. But if the check has ended the
            // host's session, its daemon publishes why it cannot lead, with a timestamp. So use
            // that timestamp if the session is gone.
            let word = part
                .why_not_leading
                .as_ref()
                .filter(|_| part.sessions.is_empty());
            let since = word.map(|word| Since::State.time("", &timestamp(&word.since)));
            let state = format!("check {id} is critical{}", since.unwrap_or_default());
            // The output of a Consul check stays on its host.
            let output = if here { &check.output } else { "" };
            return (false, with(&state, output).into());
        }
        // Consul did not return the health check for this host's node. The check is either missing,
        // or hidden from our ACL token. A leader or candidate could not have its role without the
        // check, so report this only for other hosts.
        (Some(id), Some(None)) if matches!(role, HostRole::Standby | HostRole::Absent) => {
            return plain(
                false,
                &format!("check {id} is missing on its Consul node, or hidden from this token"),
            );
        }
        (_, _) => {}
    }
    if let Some(daemon) = daemon.filter(|daemon| daemon.healthy == Some(false)) {
        let only_prefers = daemon
            .host_report
            .as_ref()
            .is_some_and(|report| report.failing.is_some());
        let may_lead = matches!(role, HostRole::Leader | HostRole::Candidate);
        return (
            only_prefers && may_lead,
            Statement::read(&sentence(&daemon.health), &daemon.why_codes),
        );
    }
    match role {
        _ if part.alive == Some(false) => plain(false, "no response from its daemon"),
        HostRole::Leader if part.is_off() && daemon.is_none() => plain(true, HEALTH_UNKNOWN),
        HostRole::Leader | HostRole::Candidate => {
            let failing = why_failing(&data.lock, &data.entries, value);
            plain(true, &sentence(failing.as_deref().unwrap_or("healthy")))
        }
        HostRole::Witness => plain(true, WITNESS_HEALTH),
        HostRole::Standby | HostRole::Absent | HostRole::Missing => {
            (false, why_unfit(part, role, check_id, daemon))
        }
    }
}

/// Returns why a host is not a candidate: the reason that its daemon reports, or else what the
/// store shows.
fn why_unfit(
    part: &HostData,
    role: HostRole,
    check_id: Option<&str>,
    daemon: Option<&GroupReport>,
) -> Statement {
    let own = daemon.filter(|daemon| !daemon.candidate && part.sessions.is_empty());
    if let Some(GroupReport {
        why: Some(why),
        why_codes,
        ..
    }) = own
    {
        return Statement::read(&sentence(why), why_codes);
    }
    let why = match (&part.why_not_leading, role, part.alive) {
        (Some(word), _, _) => {
            let text = since_when(&sentence(&word.why), &word.since);
            return Statement::read(&text, &word.codes);
        }
        // The host has not said why it is not a standby, so do not guess. Its daemon may even be
        // dead: a session outlives a killed daemon for a while, and a passing liveness check may
        // belong to another daemon on the same host.
        (_, HostRole::Standby, _) => {
            "not a standby, and has reported no reason; run `vip-elector status` on that host"
        }
        (_, _, Some(true)) => {
            "no session, and has reported no reason; check that its daemon is running, and has loaded a file with this group"
        }
        (_, _, None) if check_id.is_some() => {
            "stopped, or failing its health check; run `vip-elector status` on that host to see which"
        }
        (_, _, _) => "its daemon is not running, or has no session",
    };
    why.to_owned().into()
}

pub(crate) fn drained(attribution: Option<&Attribution>) -> String {
    let mut text = "drained".to_owned();
    if let Some(Attribution { by, since }) = attribution {
        for (word, what) in [
            (" by ", one_line(by)),
            (Since::Action.separator(), timestamp(since)),
        ] {
            if !what.is_empty() {
                text += word;
                text += &what;
            }
        }
    }
    text
}

fn read_errors(data: &GroupData) -> Vec<String> {
    let sessions = data.sessions.as_ref().err().cloned();
    let services = data.services.as_ref().err().cloned();
    let held = data.lock.holder().is_some();
    // Consul before 1.11 silently omits the sessions that a token may not read.
    let hidden = held && data.sessions.as_ref().is_ok_and(|all| all.is_empty());
    let store = wording::store();
    let hidden = store.read_sessions.filter(|_| hidden).map(|right| {
        format!(
            "cannot read the session that holds the lock; the {} needs {right}",
            store.account
        )
    });
    [sessions, services, hidden].into_iter().flatten().collect()
}
