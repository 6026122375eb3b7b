//! Pure: what was read about a group, and what that says about each of its hosts.

use std::collections::BTreeMap;
use std::sync::Arc;

use vip_core::election::candidate::{Candidate, GroupRead};
use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;
use vip_store::admin::{Check, Instance, Note, Session};
use vip_store::history::Move;
use vip_store::reason::NotLeadingReason;
use vip_store::session_name::value_of;

use crate::status::GroupReport;

/// Everything that was read about one group.
#[derive(Clone, Debug)]
pub struct GroupData {
    /// The state of the lock at the trigger key.
    pub lock: LockState,
    /// The keys below the trigger key.
    pub below: GroupRead,
    /// When each host became a candidate, according to its entry, by trigger value.
    pub since: BTreeMap<String, String>,
    /// When the leader that wrote the list of voters began to lead.
    pub led_since: Option<String>,
    /// The newest move on record.
    pub last_move: Option<Move>,
    /// The note of each drain, by trigger value.
    pub notes: BTreeMap<String, Note>,
    /// The note of each drain that holds for all groups of a host, by trigger value.
    pub host_drains: Arc<BTreeMap<String, Note>>,
    /// All sessions, or why they cannot be read.
    pub sessions: Result<Arc<Vec<Session>>, String>,
    /// The services that daemons register, or why they cannot be read.
    pub services: Result<Arc<Vec<Instance>>, String>,
    /// The check of `--check-id` on each node; `None` for a node that does not show it.
    pub checks: BTreeMap<String, Option<Check>>,
    /// The report of this host's daemon, if one runs.
    pub daemon: Option<GroupReport>,
}

impl GroupData {
    /// Returns the sessions that can be read.
    pub(crate) fn known_sessions(&self) -> impl Iterator<Item = &Session> {
        self.sessions.iter().flat_map(|all| all.iter())
    }

    /// Returns the services that can be read.
    pub(crate) fn known_services(&self) -> impl Iterator<Item = &Instance> {
        self.services.iter().flat_map(|all| all.iter())
    }
}

/// What is known about the host with one trigger value.
#[derive(Debug, Default)]
pub(crate) struct HostData {
    pub(crate) candidate: Option<i32>,
    pub(crate) is_witness: bool,
    pub(crate) since: Option<String>,
    /// Its live sessions, with their nodes.
    pub(crate) sessions: Vec<(SessionId, Option<String>)>,
    pub(crate) node: Option<String>,
    /// Whether the daemon lives, as its service shows.
    pub(crate) alive: Option<bool>,
    pub(crate) leads_since: Option<String>,
    /// Why the host would not lead, as its daemon says itself.
    pub(crate) why_not_leading: Option<NotLeadingReason>,
    pub(crate) drained: bool,
    /// Whether it belongs to the group, also while it is off.
    pub(crate) is_known: bool,
    is_member: bool,
}

impl HostData {
    /// Returns whether there is no sign that the host's daemon runs. A member's entry may outlive its daemon.
    pub(crate) fn is_off(&self) -> bool {
        self.sessions.is_empty() && !self.alive.unwrap_or(self.is_member)
    }

    /// Records the entry of a candidate or a witness.
    fn take_part(&mut self, entry: &Candidate, seen: &GroupData) {
        self.since = seen.since.get(&entry.value).cloned();
        if !self.sessions.iter().any(|(id, _)| *id == entry.session) {
            // The session may be named after another group of the same process.
            let mut all = seen.known_sessions();
            let session = all.find(|session| session.id == entry.session);
            let node = session.map(|session| session.node.clone());
            self.node = self.node.take().or_else(|| node.clone());
            self.sessions.push((entry.session.clone(), node));
        }
    }
}

/// Returns the hosts that take part in a group, by trigger value.
pub(crate) fn parts(group: &str, seen: &GroupData) -> BTreeMap<String, HostData> {
    let mut parts: BTreeMap<String, HostData> = BTreeMap::new();
    for session in seen.known_sessions() {
        if let Some(value) = value_of(group, &session.name) {
            let part = parts.entry(value.to_owned()).or_default();
            let (id, node) = (session.id.clone(), session.node.clone());
            part.node = Some(node.clone());
            part.sessions.push((id, Some(node)));
        }
    }
    for candidate in &seen.below.candidates {
        let part = parts.entry(candidate.value.clone()).or_default();
        part.candidate = Some(candidate.priority);
        part.take_part(candidate, seen);
    }
    for witness in &seen.below.witnesses {
        let part = parts.entry(witness.value.clone()).or_default();
        part.is_witness = true;
        part.take_part(witness, seen);
    }
    for member in &seen.below.members {
        parts.entry(member.value.clone()).or_default().is_member = true;
    }
    let mut services: Vec<_> = seen
        .known_services()
        .filter_map(|service| Some((service.host_of(group)?, service)))
        .collect();
    // A process's newest registration overrides its earlier ones.
    services.sort_by_key(|((_, number), _)| *number);
    for ((value, _), service) in services {
        let part = parts.entry(value.to_owned()).or_default();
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
    for known in &seen.below.known {
        parts.entry(known.value.clone()).or_default().is_known = true;
    }
    // The service of a host that has died stays for days, also after the host is retired.
    if !seen.below.known.is_empty() {
        parts.retain(|_, part| part.is_known || !part.is_off());
    }
    for (value, part) in parts.iter_mut().filter(|(_, part)| part.alive.is_none()) {
        // The service, too, may be named after another group of the same process. A process that has died
        // leaves its own behind for a while.
        let shared = seen.known_services().filter(|service| {
            let is_its = part
                .node
                .as_ref()
                .map_or(part.is_known, |node| *node == service.node);
            service.host() == Some(value) && is_its
        });
        let shared = shared.max_by_key(|service| service.alive);
        if let Some(service) = shared {
            part.alive = Some(service.alive);
            part.why_not_leading = service.not_leading.clone();
        }
    }
    for value in &seen.below.drained {
        parts.entry(value.clone()).or_default().drained = true;
    }
    if let Some(daemon) = &seen.daemon {
        parts.entry(daemon.value.clone()).or_default();
    }
    for (value, part) in &mut parts {
        part.drained |= seen.host_drains.contains_key(value);
    }
    parts
}
