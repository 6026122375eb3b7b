//! Pure: the state of a group as operators see it, for people and programs.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use serde::Serialize;
use vip_core::election::candidate::is_demoted;
use vip_core::election::session::SessionId;
use vip_store::admin::Note;
use vip_store::history::Move;

use crate::status::GroupReport;
use crate::status::reported::{Reported, Statement};
use crate::status::verdict::Verdict;

/// The state of all groups of a configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Survey {
    /// The groups, in the order of the configuration.
    pub groups: Vec<GroupView>,
}

/// The state of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct GroupView {
    /// The trigger key.
    pub group: String,
    /// The virtual IPs, as far as the file of the group or this host's daemon names them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<IpAddr>,
    /// The trigger value of the host that holds the lock.
    pub leader: Option<String>,
    /// Whether a failover would work.
    pub verdict: Verdict,
    /// What the trigger key says about the lock.
    pub lock: Lock,
    /// The switchover that was requested and that the leader has not carried out yet: the trigger
    /// value of the next leader, or an empty text for the best candidate.
    pub switchover: Option<String>,
    /// The hosts that vouch for the leader, so that it keeps the address while Consul is silent.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<String>,
    /// How long these hosts wait before one of them takes over from the leader, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lock_delay_ms: Option<u64>,
    /// Whether that wait begins with the leader's death, and not when they have noticed it.
    #[serde(rename = "direct", skip_serializing_if = "std::ops::Not::not")]
    pub is_direct: bool,
    /// The move that has made the present or the last leader, if it is on record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_move: Option<Move>,
    /// The hosts of the group, sorted by trigger value.
    pub hosts: Vec<HostView>,
    /// The hosts that are no candidates, and can vouch all the same.
    #[serde(skip)]
    pub members: Vec<String>,
    /// Sentences about why nobody leads, why this host does not lead, and what is unusual.
    pub remarks: Vec<String>,
    /// The remarks that report a problem.
    #[serde(skip)]
    pub faults: Vec<String>,
    /// Whether the hosts' reports show that none of them has a health check.
    #[serde(skip)]
    pub lacks_health_check: bool,
    /// What could not be read, and why.
    pub unseen: Vec<String>,
    /// The report of this host's daemon, if one runs.
    pub daemon: Option<GroupReport>,
    /// The session that holds the lock.
    #[serde(skip)]
    pub session: Option<SessionId>,
    /// The note of each host that is drained in all its groups, by trigger value. Consul may not show whether
    /// this is one of them.
    #[serde(skip)]
    pub host_drains: Arc<BTreeMap<String, Note>>,
}

/// What the trigger key says about the lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Lock {
    /// A session holds the lock.
    Held,
    /// The last leader has released the lock, after its address was off.
    Released,
    /// The last leader was lost: nobody has said that its address is off.
    Abandoned,
    /// There is no key: nobody has led yet, or the last leader was lost.
    Missing,
    /// The trigger key is not a lock: something else uses it.
    #[expect(clippy::enum_variant_names, reason = "its JSON value is `not-a-lock`")]
    NotALock,
    /// The store does not show the trigger key.
    #[default]
    Unknown,
}

/// The state of one host in a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct HostView {
    /// The trigger value of the host.
    pub host: String,
    /// The role of the host.
    pub role: HostRole,
    /// Since when the host leads or takes part, in RFC 3339, as far as that is known.
    pub since: Option<String>,
    /// The Consul node of the host.
    pub node: Option<String>,
    /// The priority of the host among the candidates; higher is better.
    pub priority: Option<i32>,
    /// Whether the host is fit to lead.
    pub fit: bool,
    /// The health of the host in words.
    pub health: String,
    /// The states that `health` describes.
    #[serde(skip)]
    pub(crate) states: Vec<Reported>,
    /// Whether an operator has drained the host.
    pub drained: bool,
    /// Whether this is the host that the command runs on.
    pub here: bool,
}

/// The role of a host in a group, as Consul shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum HostRole {
    /// The host holds the lock.
    Leader,
    /// The host can lead next.
    Candidate,
    /// The host vouches for a leader, and never leads.
    Witness,
    /// The host takes part, but cannot lead next.
    Standby,
    /// The host does not take part at present.
    Absent,
    /// The host belongs to the group, and its daemon does not run.
    #[serde(rename = "absent")]
    Missing,
}

impl HostRole {
    /// Returns the role as it is printed for people. JSON has the names of the variants.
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
    /// Returns a host of which only the role and the health are known.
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

    /// Returns the health of the host, with its states.
    pub(crate) fn statement(&self) -> Statement {
        Statement {
            text: self.health.clone(),
            states: self.states.clone(),
        }
    }

    /// Returns whether the host fails a check that only lowers its priority.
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
