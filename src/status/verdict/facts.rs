//! Pure: what a verdict is made from.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use vip_core::election::candidate::{Candidate, GroupRead};
use vip_core::election::lock::LockState;
use vip_core::election::voters::Voters;
use vip_core::follow::Seen;
use vip_store::servers::{Server, Servers, StoreHealth};

use super::drift::Settings;
use super::links::Links;
use super::network::NetworkReport;
use super::servers::{Running, ServerFaults};
use super::value::Reason;
use crate::status::reported::Statement;
use crate::status::{GroupReport, Role};
use crate::wording::{self, Wording};

#[derive(Clone)]
pub(crate) struct Facts<'a> {
    pub(crate) leader: Option<&'a str>,
    /// The name of this host.
    pub(crate) own: Option<&'a str>,
    /// The report of this host's daemon, if one runs.
    pub(crate) daemon: Option<&'a GroupReport>,
    /// Why the store does not show the group. What is known of other hosts may be old then.
    pub(crate) silent_store: Option<&'a str>,
    /// `None` for a follower, and until it has been read.
    pub(crate) election: Option<Election<'a>>,
    pub(crate) patroni: Option<&'a Patroni>,
    /// `None` if they have not been asked for.
    pub(crate) servers: Option<&'a Result<StoreHealth, String>>,
    pub(crate) store: &'static Wording,
    /// The store's endpoints, for the commands that a remedy names.
    pub(crate) endpoints: String,
    /// What the caller has found by means of its own.
    pub(crate) found: &'a [Reason],
    /// Whether a host that fails its check in Consul looks like one that is off: it has no session, and no liveness check shows it.
    pub(crate) hides_illness: bool,
}

/// What the store holds about a group.
#[derive(Clone, Copy)]
pub(crate) struct Election<'a> {
    pub(crate) lock: &'a LockState,
    pub(crate) entries: &'a GroupRead,
    /// Why hosts cannot lead, as far as that is known.
    pub(crate) unfit: &'a BTreeMap<String, Statement>,
    /// How long the session of a dead host may last.
    pub(crate) ttl: Duration,
    /// The time in seconds since 1970.
    pub(crate) at: u64,
}

/// What a follower knows of Patroni's cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Patroni {
    /// This host's name there.
    pub(crate) name: String,
    /// Whether some member should have the address; `None` until that is known.
    pub(crate) has_leader: Option<bool>,
    pub(crate) is_paused: bool,
    pub(crate) is_for_replicas: bool,
    /// Whether each member could get the address, or why its API does not say so.
    pub(crate) members: BTreeMap<String, Result<bool, String>>,
    /// How long Patroni and the next follower take to replace a leader that has died.
    pub(crate) failover: Duration,
    /// Whether the address is on this host, whoever has added it.
    pub(crate) has_address: bool,
}

/// What only a host's own daemon knows. It keeps that in the store, so that all hosts come to the same verdict.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct HostReport {
    /// The key outlives the daemon, and counts only while this session holds the host's entry or the lock.
    pub(crate) session: String,
    /// When the report was written, in seconds since 1970. A daemon that is locked out of the store may keep its session, so an old
    /// report is the only sign of the lockout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) at: Option<u64>,
    pub(crate) leads: bool,
    /// A hash of the machine's id, which tells a twin from this host's last process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) machine: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) settings: Option<Settings>,
    /// The server of the store that runs on this host.
    pub(crate) server: Option<String>,
    /// The state of the links from that server to the others.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) links: Links,
    /// What the daemon has lately seen of all servers. That is for commands on its host, and is not kept in the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) server_faults: Option<ServerFaults>,
    pub(crate) beside_raft_leader: bool,
    pub(crate) reasons: Vec<Reason>,
    pub(crate) unchecked: Vec<String>,
    /// What is worth knowing about the host, and no risk.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) notes: Vec<Reason>,
    /// Why the host fails a check that only lowers its priority. The failure itself shows in the host's entry, which is written sooner.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failing: Option<String>,
    /// What the host's check in Consul warns of, if that moves nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warning: Option<String>,
    /// Whether the address of another leader answers this host. That is not kept in the store.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) address_answers: bool,
    /// Whether the host passes its checks but does not count as healthy, because it is or may be drained. Not kept in the store.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) passes_checks: bool,
    /// The kinds of reasons that have [lasted](super::patience), if the daemon keeps track of them. Not kept in the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lasting: Option<BTreeSet<String>>,
    /// The daemon's longest recent pause, if it has had one. Not kept in the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) longest_pause_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) network: Option<NetworkReport>,
    /// The addresses in the host's file that the group has removed. Not kept in the store.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) removed: Vec<IpAddr>,
    /// Whether the host may lead without an address of its file, because that is new to the group.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) waits_for_new_addresses: bool,
}

pub(super) type Reports<'a> = BTreeMap<&'a str, HostReport>;

impl<'a> Facts<'a> {
    /// Returns the facts that come from this host's daemon alone, and the store of this process.
    pub(crate) fn of(daemon: Option<&'a GroupReport>) -> Self {
        let settings = daemon.and_then(|it| it.host_report.as_ref()?.settings.as_ref());
        Self {
            leader: daemon.and_then(|daemon| daemon.leader.as_deref()),
            own: daemon.map(|daemon| daemon.value.as_str()),
            daemon,
            silent_store: None,
            election: None,
            patroni: None,
            servers: None,
            store: wording::store(),
            endpoints: wording::endpoints(),
            found: &[],
            hides_illness: daemon.is_some_and(GroupReport::lacks_liveness_check)
                && settings.is_some_and(Settings::has_check_id),
        }
    }

    pub(super) fn own_report(&self) -> Option<&'a HostReport> {
        self.daemon?.host_report.as_ref()
    }

    /// Returns whether this host's probes show that another host of the group answers for the VIP.
    pub(super) fn vip_answers(&self) -> bool {
        self.own_report().is_some_and(|own| own.address_answers)
    }

    /// Returns whether this host's daemon leads.
    pub(super) fn leads_here(&self) -> bool {
        self.daemon.is_some_and(|own| own.role == Role::Leader)
    }

    /// Returns the reasons that only this host's daemon can find.
    pub(super) fn own_reasons(&self) -> &'a [Reason] {
        self.own_report().map_or(&[], |own| &own.reasons)
    }

    /// Returns the state of the store's servers, if it is known.
    pub(super) fn store_health(&self) -> Option<&'a StoreHealth> {
        self.servers?.as_ref().ok()
    }

    /// Returns the present report of each host that has one.
    pub(super) fn reports(&self) -> Reports<'a> {
        let stored = self.election.into_iter().flat_map(|election| {
            // A leader that is cut off has no entry.
            let leader = self.leader.zip(election.lock.holder());
            let live = election
                .live()
                .map(|host| (host.value.as_str(), &host.session));
            live.chain(leader).filter_map(move |(host, session)| {
                let report = HostReport::stored(election.entries, host)?;
                (report.session == session.as_str()).then_some((host, report))
            })
        });
        // The name of an idle twin may stand for the leader.
        let daemon = self.daemon.filter(|daemon| !daemon.is_idle_twin());
        let own = daemon.and_then(|daemon| Some((&*daemon.value, daemon.host_report.clone()?)));
        stored.chain(own).collect()
    }

    /// Returns the servers of the store whose machines are on. If the local server has lost its address, this host's name identifies it.
    pub(super) fn running(&self, reports: &Reports<'_>) -> Running<'a> {
        let live = self.election.into_iter().flat_map(Election::live);
        let heard = live.filter_map(|entry| self.server_on(&entry.value, reports));
        let own = self.own_report().and_then(|own| own.server.as_deref());
        Running {
            own: own.or(self.own),
            heard: heard.map(|server| server.name.as_str()).collect(),
            new: self.newcomers(),
        }
    }

    /// Returns the members of the private etcd of whose machines the group has no trace. Each of them is meant to run it.
    pub(super) fn newcomers(&self) -> Vec<&'a Server> {
        let health = self.store_health().filter(|_| self.store.is_private);
        let Some((election, health)) = self.election.zip(health) else {
            return Vec::new();
        };
        let known = election.entries.known.iter().map(|host| &*host.value);
        let members = election.entries.members.iter().map(|host| &*host.value);
        let live = election.live().map(|host| &*host.value);
        let hosts = live.chain(known).chain(members).chain(self.own);
        let taken = Vec::from_iter(hosts.filter_map(|host| {
            let last = HostReport::stored(election.entries, host);
            server_on(&health.servers, host, last.as_ref(), Some(election.entries))
        }));
        let servers = health.servers.voters.iter();
        servers.filter(|server| !taken.contains(server)).collect()
    }

    /// Returns whether `retire` is the way to give a host up. A member of the private etcd is part of the quorum, and is replaced instead.
    pub(crate) fn may_retire(&self, host: &str) -> bool {
        !self.store.is_private
            || matches!(self.servers, Some(Ok(_)))
                && self.server_on(host, &Reports::new()).is_none()
    }

    /// Returns how to end [`hides_illness`](Self::hides_illness).
    pub(crate) fn how_to_see_illness(&self) -> String {
        let grant = self.store.grant_liveness;
        format!("only the liveness check tells which: {grant}")
    }

    /// Returns the server of the store that runs on a host.
    pub(super) fn server_on(&self, host: &str, reports: &Reports<'_>) -> Option<&'a Server> {
        let servers = &self.store_health()?.servers;
        let entries = self.election.map(|election| election.entries);
        server_on(servers, host, reports.get(host), entries)
    }
}

/// Returns the server that runs on `host`. The host may have no report, or one that does not name
/// the server because the server runs in a container.
pub(super) fn server_on<'a>(
    servers: &'a Servers,
    host: &str,
    report: Option<&HostReport>,
    entries: Option<&GroupRead>,
) -> Option<&'a Server> {
    let name = report.and_then(|report| report.server.as_deref());
    let address = entries.and_then(|entries| published_address(entries, host));
    servers.voters.iter().find(|server| {
        server.name == name.unwrap_or(host)
            || address.is_some_and(|address| server.addresses.contains(&address))
    })
}

/// Returns the IP address at which a host receives heartbeats.
fn published_address(entries: &GroupRead, host: &str) -> Option<IpAddr> {
    let mut live = entries.candidates.iter().chain(&entries.witnesses);
    let member = entries.members.iter().find(|member| member.value == host);
    let contact = live
        .find(|entry| entry.value == host)
        .and_then(|entry| entry.contact);
    Some(
        contact
            .or(member.map(|member| member.contact))?
            .address
            .ip(),
    )
}

impl HostReport {
    /// After how many seconds a report is written again, and after how many it is too old.
    pub(crate) const RENEWED: u64 = 60;
    pub(super) const OUTDATED: u64 = 150;

    /// Returns what is wrong with a host whose entry says that its check fails.
    pub(crate) fn why_failing(report: Option<&Self>) -> &str {
        report
            .and_then(|report| report.failing.as_deref())
            .unwrap_or("its health check fails")
    }

    pub(super) fn tried_links(&self) -> Option<(&str, &Links)> {
        Some((self.server.as_deref()?, &self.links)).filter(|_| !self.links.is_empty())
    }

    pub(crate) fn stored(entries: &GroupRead, host: &str) -> Option<Self> {
        let (_, content) = entries.reports.iter().find(|(name, _)| name == host)?;
        serde_json::from_slice(content).ok()
    }
}

impl<'a> Election<'a> {
    /// Returns the hosts whose session holds an entry.
    pub(super) fn live(self) -> impl Iterator<Item = &'a Candidate> + Clone {
        self.entries
            .candidates
            .iter()
            .chain(&self.entries.witnesses)
    }

    /// Returns the list of voters that guards the lock.
    pub(super) fn list(self) -> Option<&'a Voters> {
        let list = &self.entries.voters.as_ref()?.voters;
        (Some(list.number) == self.lock.list()).then_some(list)
    }
}

impl Patroni {
    /// Adds what the newest read has shown.
    pub(crate) fn with_choice(self, seen: Option<&Seen>) -> Self {
        let has_leader = seen.map(|seen| match seen {
            Seen::Other(None) if self.is_for_replicas => {
                self.members.is_empty() || self.members.values().any(|answer| *answer != Ok(false))
            }
            Seen::Own { .. } | Seen::Other(_) => true,
            Seen::Vacant | Seen::Unlocked { .. } => false,
        });
        Self { has_leader, ..self }
    }

    /// Returns the member that should have an address for replicas, if this host does not match.
    pub(crate) fn replica(&self, seen: Option<&Seen>) -> Option<&str> {
        let (name, _) = self
            .members
            .iter()
            .find(|(name, answer)| **name != self.name && **answer == Ok(true))?;
        (self.is_for_replicas && seen == Some(&Seen::Other(None))).then_some(name)
    }
}
