//! Pure: the state of a group as `status` presents it, in text and in JSON.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use serde::Serialize;
use vip_core::election::candidate::is_demoted;
use vip_core::election::session::SessionId;
use vip_store::admin::Attribution;
use vip_store::history::Move;

use crate::status::GroupReport;
use crate::status::hook_report::HookReport;
use crate::status::pause::PauseReport;
use crate::status::reported::{Reported, Statement};
use crate::status::verdict::Verdict;

/// The state of all groups of a configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct GroupsReport {
    /// The groups, in the order of the configuration.
    pub groups: Vec<GroupView>,
}

/// The state of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct GroupView {
    /// The trigger key.
    pub group: String,
    /// The group's name under `groups:` in its config file.
    #[serde(skip)]
    pub entry: Option<String>,
    /// The group's VIPs, taken from the local daemon's report or from the config file. Empty if
    /// neither lists any.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<IpAddr>,
    /// The leader's host name (trigger value), if there is a leader.
    pub leader: Option<String>,
    /// Whether a failover would work.
    pub verdict: Verdict,
    /// The state of the lock on the trigger key.
    pub lock: Lock,
    /// The group's pause, if an operator has paused it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause: Option<PauseReport>,
    /// The target host of a pending switchover request. An empty string means the best candidate.
    pub switchover: Option<String>,
    /// The hosts that extend the leader's lease, so that it keeps the VIP while the store is
    /// unreachable.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<String>,
    /// How long the voters wait before one of them takes over from an unresponsive leader, in
    /// milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lock_delay_ms: Option<u64>,
    /// Whether the fast takeover is available: a standby may take over one lock-delay after the
    /// leader's last heartbeat, without waiting for the leader's session to expire.
    #[serde(rename = "direct", skip_serializing_if = "std::ops::Not::not")]
    pub is_direct: bool,
    /// The leader change that installed the current or most recent leader, if it was recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_move: Option<Move>,
    /// The hosts of the group, sorted by trigger value.
    pub hosts: Vec<HostView>,
    /// The unfit or drained hosts that can still extend the leader's lease by replying to its
    /// heartbeats. Their daemons are running and have published a machine ID, which vouching needs.
    #[serde(skip)]
    pub members: Vec<String>,
    /// Human-readable notes: why there is no leader, why this host is not the leader, and anything
    /// unusual.
    pub remarks: Vec<String>,
    /// The remarks that report a problem.
    #[serde(skip)]
    pub faults: Vec<String>,
    /// Whether the hosts' reports show that none of them has a health check.
    #[serde(skip)]
    pub lacks_health_check: bool,
    /// The standbys that report a stopped vip-manager. Such a host can take the lock, but would not
    /// add the VIP.
    #[serde(skip)]
    pub without_vip_manager: Vec<String>,
    /// The IP that the leader's vip-manager must remove before a handover, if the leader has
    /// reported one.
    #[serde(skip)]
    pub leader_vip: Option<IpAddr>,
    /// What the hosts that have `before-leader` or `before-standby` report about them.
    #[serde(skip)]
    pub(crate) hooks: BTreeMap<String, HookReport>,
    /// Error messages for the data that could not be read.
    pub unseen: Vec<String>,
    /// The report of this host's daemon, if one runs.
    pub daemon: Option<GroupReport>,
    /// The session that holds the lock.
    #[serde(skip)]
    pub session: Option<SessionId>,
    /// The hosts that are drained in all of their groups, each with who drained it and when. This
    /// may include hosts that do not belong to this group.
    #[serde(skip)]
    pub host_drains: Arc<BTreeMap<String, Attribution>>,
}

/// The state of the lock on the trigger key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Lock {
    /// A session holds the lock.
    Held,
    /// The previous leader removed the VIP and then released the lock.
    Released,
    /// The lock is free, but the previous leader has not confirmed that it removed the VIP.
    Abandoned,
    /// The trigger key does not exist: either no host has led yet, or the key was deleted.
    Missing,
    /// The trigger key is not a lock: something else uses it.
    #[expect(clippy::enum_variant_names, reason = "its JSON value is `not-a-lock`")]
    NotALock,
    /// The trigger key could not be read from the store.
    #[default]
    Unknown,
}

/// The state of one host in a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct HostView {
    /// The host's name in the group (its trigger value).
    pub host: String,
    pub role: HostRole,
    /// When the host became leader or joined the group, in RFC 3339 format, if known.
    pub since: Option<String>,
    /// The Consul node of the host.
    pub node: Option<String>,
    /// The priority of the host among the candidates; higher is better.
    pub priority: Option<i32>,
    /// Whether the host is fit to lead.
    pub fit: bool,
    /// A human-readable description of the host's health.
    pub health: String,
    /// Machine-readable codes for the conditions that the `health` text describes.
    #[serde(skip)]
    pub(crate) states: Vec<Reported>,
    /// Whether an operator has drained the host.
    pub drained: bool,
    /// Whether this is the host that the command runs on.
    pub here: bool,
}

/// The role of a host in a group, according to the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum HostRole {
    /// The host holds the lock.
    Leader,
    /// The host can lead next.
    Candidate,
    /// The host only acts as a voter that extends the leader's lease, and never leads.
    Witness,
    /// The host has a session but cannot lead. The text output calls this "unfit".
    Standby,
    /// The host has no session at present.
    Absent,
    /// The host belongs to the group, and its daemon does not run.
    #[serde(rename = "absent")]
    Missing,
}

impl HostRole {
    /// Returns the role's name in the text output, which differs from its name in JSON.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Candidate => "standby",
            Self::Witness => "witness",
            Self::Standby | Self::Absent => "unfit",
            Self::Missing => "missing",
        }
    }
}

impl HostView {
    /// Creates a view of a host for which only the role and health are known.
    pub(crate) fn new(host: &str, role: HostRole, fit: bool, health: String) -> Self {
        Self {
            host: host.to_owned(),
            role,
            since: None,
            node: None,
            priority: None,
            fit,
            health,
            states: Vec::new(),
            drained: false,
            here: false,
        }
    }

    /// Returns the host's name for a table.
    pub(crate) fn label(&self) -> String {
        let here = if self.here { " (this host)" } else { "" };
        format!("{}{here}", self.host)
    }

    /// Returns the host's health text together with its machine-readable codes.
    pub(crate) fn statement(&self) -> Statement {
        Statement {
            text: self.health.clone(),
            states: self.states.clone(),
        }
    }

    /// Returns whether the host's priority is lowered because its health check fails
    /// (`health-mode: prefer`).
    pub(crate) fn is_failing(&self) -> bool {
        self.priority.is_some_and(is_demoted)
    }

    /// Returns whether the host leads, or can lead next.
    pub(crate) fn may_lead(&self) -> bool {
        match self.role {
            HostRole::Leader | HostRole::Candidate => true,
            HostRole::Witness | HostRole::Standby | HostRole::Absent | HostRole::Missing => false,
        }
    }
}

impl GroupView {
    /// Finds a host by its trigger value.
    pub(crate) fn host(&self, value: &str) -> Option<&HostView> {
        self.hosts.iter().find(|host| host.host == value)
    }

    /// Returns the candidates, without the leader.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = &HostView> {
        self.hosts
            .iter()
            .filter(|host| host.role == HostRole::Candidate)
    }

    /// Returns the host on which a pause keeps the VIP, even if that host is down.
    pub(crate) fn paused_leader(&self) -> Option<&str> {
        self.pause.as_ref()?.leader.as_deref()
    }

    /// Returns the host that a move would take the VIP from: the leader, or else the paused leader
    /// that the group is waiting for.
    pub(crate) fn incumbent(&self) -> Option<&str> {
        self.leader.as_deref().or(self.paused_leader())
    }

    /// Returns the host that the command runs on, if it takes part.
    pub(crate) fn here(&self) -> Option<&HostView> {
        self.hosts.iter().find(|host| host.here)
    }
}

/// Returns the names of the groups that match a predicate.
pub(crate) fn groups_where(views: &[GroupView], is_so: impl Fn(&&GroupView) -> bool) -> Vec<&str> {
    views
        .iter()
        .filter(is_so)
        .map(|view| view.group.as_str())
        .collect()
}
