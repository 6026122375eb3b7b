//! Pure: the raw data read about a group, and the per-host information derived from it.

use std::collections::BTreeMap;
use std::sync::Arc;

use vip_core::election::candidate::{Candidate, GroupRead};
use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;
use vip_store::admin::{Attribution, Check, Instance, Session};
use vip_store::entries::is_trigger_value;
use vip_store::history::Move;
use vip_store::reason::NotLeadingReason;
use vip_store::session_name::value_of;

use crate::status::GroupReport;
use crate::status::host_health::{DaemonSigns, reported_reason, why_unfit};
use crate::status::reported::ReportedReason;

/// Everything that was read about one group.
#[derive(Clone, Debug)]
pub struct GroupData {
    /// The state of the lock at the trigger key.
    pub lock: LockState,
    /// The keys stored below the trigger key, such as candidates and drains.
    pub entries: GroupRead,
    /// The time at which each host became a candidate, by host name (trigger value).
    pub since: BTreeMap<String, String>,
    /// The time at which the leader took over, as recorded in its voter list.
    pub led_since: Option<String>,
    /// The most recent leader change in the group's history.
    pub last_move: Option<Move>,
    /// Who drained each host in this group and when, by host name.
    pub attributions: BTreeMap<String, Attribution>,
    /// Who drained each host in all of its groups and when, by host name.
    pub host_drains: Arc<BTreeMap<String, Attribution>>,
    /// All sessions, or why they cannot be read.
    pub sessions: Result<Arc<Vec<Session>>, String>,
    /// The Consul services that the daemons have registered, or the error from reading them.
    pub services: Result<Arc<Vec<Instance>>, String>,
    /// The `--check-id` health check of each Consul node; `None` if the check is missing or hidden
    /// on that node.
    pub checks: BTreeMap<String, Option<Check>>,
    /// The report of this host's daemon, if one runs.
    pub daemon: Option<GroupReport>,
}

impl GroupData {
    /// Returns all sessions, or none if they could not be read.
    pub(crate) fn known_sessions(&self) -> impl Iterator<Item = &Session> {
        self.sessions.iter().flat_map(|all| all.iter())
    }

    /// Returns the daemons' Consul services, or none if they could not be read.
    pub(crate) fn known_services(&self) -> impl Iterator<Item = &Instance> {
        self.services.iter().flat_map(|all| all.iter())
    }
}

/// What the store shows about one host of a group.
#[derive(Debug, Default)]
pub(crate) struct HostData {
    pub(crate) candidate: Option<i32>,
    pub(crate) is_witness: bool,
    pub(crate) since: Option<String>,
    /// The host's live sessions, each with its Consul node if known.
    pub(crate) sessions: Vec<(SessionId, Option<String>)>,
    pub(crate) node: Option<String>,
    /// Whether the daemon's liveness check passes; `None` if it has no registered service.
    pub(crate) alive: Option<bool>,
    pub(crate) leads_since: Option<String>,
    /// Why the host cannot lead this group, if its daemon runs and has published a reason.
    pub(crate) why_not_leading: Option<NotLeadingReason>,
    pub(crate) drained: bool,
    /// Whether the host is on the group's list of known hosts, where it stays while it is offline.
    pub(crate) is_known: bool,
    is_member: bool,
}

impl HostData {
    /// Returns whether the host's daemon appears not to be running: it has no session, and its
    /// Consul liveness check fails. If there is no such check, the absence of the host's `members/`
    /// key decides instead. That key is weaker evidence, because it can outlive the daemon.
    pub(crate) fn is_off(&self) -> bool {
        self.sessions.is_empty() && !self.alive.unwrap_or(self.is_member)
    }

    /// Fills in this host's data from `entry`, the store key with which it has registered as a
    /// candidate or witness. That gives the time of the registration, the host's session and,
    /// through the session, its Consul node.
    fn record_entry(&mut self, entry: &Candidate, data: &GroupData) {
        self.since = data.since.get(&entry.value).cloned();
        if !self.sessions.iter().any(|(id, _)| *id == entry.session) {
            // Look the session up by ID, because its name may refer to another group of the same
            // process.
            let mut all = data.known_sessions();
            let session = all.find(|session| session.id == entry.session);
            let node = session.map(|session| session.node.clone());
            self.node = self.node.take().or_else(|| node.clone());
            self.sessions.push((entry.session.clone(), node));
        }
    }

    /// Replaces the reason from the daemon record with the one that the host has `reported` for
    /// this group, if that one is current.
    ///
    /// Also records the session that the report names. An unfit host has no entry that would, and
    /// the session's name may refer to another group of the same process.
    fn record_report(&mut self, reported: Option<ReportedReason>, data: &GroupData) {
        let named = reported.as_ref().and_then(|one| one.session.as_deref());
        let mut all = data.known_sessions();
        let session = all.find(|session| Some(session.id.as_str()) == named);
        if let Some(session) = session.filter(|_| self.sessions.is_empty()) {
            let node = self.node.get_or_insert_with(|| session.node.clone());
            self.sessions.push((session.id.clone(), Some(node.clone())));
        }
        let sees_sessions = data.known_sessions().next().is_some();
        let daemon = DaemonSigns {
            is_alive: self.alive,
            reason: self.why_not_leading.as_ref(),
            has_session: (named.is_some() && sees_sessions).then_some(session.is_some()),
        };
        self.why_not_leading = why_unfit(reported, daemon);
    }
}

/// Returns the data of each host in a group, by host name (trigger value). `at` is the current Unix
/// time.
pub(crate) fn host_data(group: &str, data: &GroupData, at: u64) -> BTreeMap<String, HostData> {
    let mut host_data: BTreeMap<String, HostData> = BTreeMap::new();
    for session in data.known_sessions() {
        if let Some(value) = value_of(group, &session.name) {
            let part = host_data.entry(value.to_owned()).or_default();
            let (id, node) = (session.id.clone(), session.node.clone());
            part.node = Some(node.clone());
            part.sessions.push((id, Some(node)));
        }
    }
    for candidate in &data.entries.candidates {
        let part = host_data.entry(candidate.value.clone()).or_default();
        part.candidate = Some(candidate.priority);
        part.record_entry(candidate, data);
    }
    for witness in &data.entries.witnesses {
        let part = host_data.entry(witness.value.clone()).or_default();
        part.is_witness = true;
        part.record_entry(witness, data);
    }
    for member in &data.entries.members {
        host_data.entry(member.value.clone()).or_default().is_member = true;
    }
    let mut services: Vec<_> = data
        .known_services()
        .filter_map(|service| Some((service.host_of(group)?, service)))
        .collect();
    // A process's newest registration overrides its earlier ones.
    services.sort_by_key(|((_, number), _)| *number);
    for ((value, _), service) in services {
        let part = host_data.entry(value.to_owned()).or_default();
        part.alive = Some(service.alive);
        part.why_not_leading = service.not_leading.clone();
        part.node.get_or_insert_with(|| service.node.clone());
        let since = service.since.clone();
        if service.leads {
            part.leads_since = since;
        } else if part.since.is_none() {
            part.since = since;
        }
    }
    for known in &data.entries.known {
        host_data.entry(known.value.clone()).or_default().is_known = true;
    }
    // A paused group waits for its leader, even if no host has recorded that leader as known.
    if let Some(leader) = data.entries.paused_leader(&data.lock)
        && is_trigger_value(leader)
    {
        host_data.entry(leader.to_owned()).or_default().is_known = true;
    }
    // Hide hosts that are offline and no longer listed as known. A dead host's Consul service
    // remains for days, even after `retire`.
    if !data.entries.known.is_empty() {
        host_data.retain(|_, part| part.is_known || !part.is_off());
    }
    for (value, part) in host_data
        .iter_mut()
        .filter(|(_, part)| part.alive.is_none())
    {
        // This host has no Consul service named after this group. The service may be named after
        // another of the daemon's groups, so search by host and node. Prefer a live service,
        // because a dead daemon's service stays registered for a while.
        let shared = data.known_services().filter(|service| {
            let is_same_node = part
                .node
                .as_ref()
                .map_or(part.is_known || part.is_member, |node| {
                    *node == service.node
                });
            service.host() == Some(value) && is_same_node
        });
        let shared = shared.max_by_key(|service| (service.alive, service.not_leading.is_some()));
        if let Some(service) = shared {
            part.alive = Some(service.alive);
            part.why_not_leading = service.not_leading.clone();
        }
    }
    for value in &data.entries.drained {
        host_data.entry(value.clone()).or_default().drained = true;
    }
    if let Some(daemon) = &data.daemon {
        host_data.entry(daemon.value.clone()).or_default();
    }
    for (value, part) in &mut host_data {
        part.drained |= data.host_drains.contains_key(value);
        part.record_report(reported_reason(&data.entries, value, at), data);
    }
    host_data
}
