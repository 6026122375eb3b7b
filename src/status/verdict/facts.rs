//! Pure: the inputs from which a verdict is computed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use vip_core::election::candidate::{Candidate, GroupRead};
use vip_core::election::lock::LockState;
use vip_core::election::voters::Voters;
use vip_core::follow::Seen;
use vip_store::servers::{Server, Servers, StoreHealth};
use vip_store::urls::cut_urls;

use super::companion::CompanionReport;
use super::drift::Settings;
use super::links::Links;
use super::network::NetworkReport;
use super::servers::{Running, ServerFaults};
use super::value::Reason;
use crate::status::hook_report::HookReport;
use crate::status::reported::{ReportedReason, Statement};
use crate::status::{GroupReport, Role};
use crate::wording::{self, Wording};

#[derive(Clone)]
pub(crate) struct VerdictFacts<'a> {
    pub(crate) leader: Option<&'a str>,
    /// The name of this host.
    pub(crate) own: Option<&'a str>,
    /// The report of this host's daemon, if one runs.
    pub(crate) daemon: Option<&'a GroupReport>,
    /// The error, if the group could not be read from the store. Information about other hosts may
    /// then be stale.
    pub(crate) store_error: Option<&'a str>,
    /// The group's state in the store. `None` in Patroni mode, and until it has been read.
    pub(crate) election: Option<Election<'a>>,
    pub(crate) patroni: Option<&'a Patroni>,
    /// The health of the store's servers, or the error from querying it. `None` if it has not been
    /// queried recently.
    pub(crate) servers: Option<&'a Result<StoreHealth, String>>,
    pub(crate) store: &'static Wording,
    /// The store's endpoints, for use in the commands that remedies suggest.
    pub(crate) endpoints: String,
    /// Additional problems that the caller has found itself.
    pub(crate) found: &'a [Reason],
    /// Whether a host that fails its Consul health check looks the same as one that is powered off.
    /// Such a host has no session, so only the daemon's own liveness check in Consul could show
    /// that it runs. This is true if the local daemon has `check-id` set, and could not register
    /// its liveness check.
    pub(crate) hides_failing_check: bool,
}

/// A group's lock and entries, as read from the store.
#[derive(Clone, Copy)]
pub(crate) struct Election<'a> {
    pub(crate) lock: &'a LockState,
    pub(crate) entries: &'a GroupRead,
    /// Why each unfit host cannot lead, by host name, as far as that is known.
    pub(crate) unfit: &'a BTreeMap<String, Statement>,
    /// The session TTL, which bounds how long a dead host's session lasts.
    pub(crate) ttl: Duration,
    /// The current time in Unix seconds.
    pub(crate) at: u64,
}

/// The state of Patroni's cluster, as seen by a daemon in Patroni mode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Patroni {
    /// This host's member name in Patroni.
    pub(crate) name: String,
    /// Whether any member should currently hold the VIP. `None` until that is known.
    pub(crate) has_leader: Option<bool>,
    pub(crate) is_paused: bool,
    pub(crate) is_for_replicas: bool,
    /// For each member, whether it is eligible for the VIP, or the error from querying its REST
    /// API.
    pub(crate) members: BTreeMap<String, Result<bool, String>>,
    /// How long Patroni, and then vip-elector on the new primary, take to replace a leader that has
    /// died.
    pub(crate) failover: Duration,
    /// Whether the VIP is on this host, regardless of which program added it.
    pub(crate) has_address: bool,
}

/// The facts that only a host's own daemon knows. The daemon publishes them in the store, so that
/// all hosts reach the same verdict.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct HostReport {
    /// The ID of the store session of the daemon that wrote this report.
    ///
    /// A report stays in the store after its daemon exits. So readers trust it only while this
    /// session is alive: the session must hold the lock, or the key that registers the host as a
    /// candidate or witness.
    pub(crate) session: String,
    /// When the report was written, in Unix seconds. Other hosts use its age to detect a daemon
    /// that can no longer write to the store, because such a daemon may still keep its session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) at: Option<u64>,
    pub(crate) leads: bool,
    /// A hash of the machine ID. A daemon that finds a report under its own name uses this to tell
    /// whether its previous process wrote it, or another machine with the same name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) machine: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) settings: Option<Settings>,
    /// The name of the store server that runs on this host, if any.
    pub(crate) server: Option<String>,
    /// The state of the network links from this host's store server to the other servers.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) links: Links,
    /// The faults of the store's servers at the daemon's last check. Only for commands on the same
    /// host; not written to the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) server_faults: Option<ServerFaults>,
    pub(crate) beside_raft_leader: bool,
    pub(crate) reasons: Vec<Reason>,
    pub(crate) unchecked: Vec<String>,
    /// Findings about the host that are worth showing, but do not put the group at risk.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) notes: Vec<Reason>,
    /// Why the host's health check fails under `health-mode: prefer`, where a failure only lowers
    /// the host's priority. Readers detect the failure itself from that priority, which reaches the
    /// store sooner than this report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failing: Option<String>,
    /// Why the host cannot lead this group. Unlike the other fields, this one does not depend on
    /// `session`; see [`crate::status::host_health`]. Only written to the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) not_leading: Option<ReportedReason>,
    /// The warning of the host's Consul check, if the warning does not cause a failover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warning: Option<String>,
    /// Whether this host's probes of the VIP get replies, and the replies come from another host of
    /// the group. Not written to the store.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) address_answers: bool,
    /// Whether the host passes its health checks although its status does not say "healthy". That
    /// happens while it is drained, or cannot read whether it is drained. Not written to the store.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) passes_checks: bool,
    /// The interface that is down or has no carrier, if the host may need it to reach the store: a
    /// VIP's interface, or the host's only link. Not written to the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) dead_link: Option<String>,
    /// The codes of the problems that have [persisted](super::repair_delay) long enough to advise a
    /// repair. `None` if the daemon does not track that. Not written to the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lasting: Option<BTreeSet<String>>,
    /// The daemon's longest recent scheduling delay, if it has had one. Not written to the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) longest_pause_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) network: Option<NetworkReport>,
    /// The VIPs that are still configured on the host although they were removed from the group.
    /// Not written to the store.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) removed: Vec<IpAddr>,
    /// Whether the host holds back newly configured VIPs until it has probed them, and so may lead
    /// without one of its VIPs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) waits_for_new_addresses: bool,
    /// `None` if the host manages the VIP itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) companion: Option<CompanionReport>,
    /// `None` if the host has neither `before-leader` nor `before-standby`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hooks: Option<HookReport>,
}

pub(super) type Reports<'a> = BTreeMap<&'a str, HostReport>;

impl<'a> VerdictFacts<'a> {
    /// Creates the verdict's inputs from the local daemon's report, if there is one. The fields
    /// that come from reading the store are left empty, for the caller to fill in.
    pub(crate) fn of(daemon: Option<&'a GroupReport>) -> Self {
        let settings = daemon.and_then(|daemon| daemon.host_report.as_ref()?.settings.as_ref());
        Self {
            leader: daemon.and_then(|daemon| daemon.leader.as_deref()),
            own: daemon.map(|daemon| daemon.value.as_str()),
            daemon,
            store_error: None,
            election: None,
            patroni: None,
            servers: None,
            store: wording::store(),
            endpoints: wording::endpoints(),
            found: &[],
            hides_failing_check: daemon.is_some_and(GroupReport::lacks_liveness_check)
                && settings.is_some_and(Settings::has_check_id),
        }
    }

    pub(super) fn own_report(&self) -> Option<&'a HostReport> {
        self.daemon?.host_report.as_ref()
    }

    /// Returns whether this host's probes show that another host of the group answers for the VIP.
    pub(super) fn vip_responds(&self) -> bool {
        self.own_report().is_some_and(|own| own.address_answers)
    }

    /// Returns whether this host's daemon leads.
    pub(super) fn leads_here(&self) -> bool {
        self.daemon.is_some_and(|own| own.role == Role::Leader)
    }

    /// Returns the problems that this host's daemon has found by its own checks.
    pub(super) fn own_reasons(&self) -> &'a [Reason] {
        self.own_report().map_or(&[], |own| &own.reasons)
    }

    /// Returns the state of the store's servers, if it is known.
    pub(super) fn store_health(&self) -> Option<&'a StoreHealth> {
        self.servers?.as_ref().ok()
    }

    /// Returns the valid report of each host that has one. A stored report is valid if it was
    /// written under the host's current session.
    pub(super) fn reports(&self) -> Reports<'a> {
        let stored = self.election.into_iter().flat_map(|election| {
            // Add the lock's holder to the running hosts explicitly. A leader that is cut off from
            // the VIP's network keeps the lock, but is no longer registered as a candidate.
            let leader = self.leader.zip(election.lock.holder());
            let live = election
                .live()
                .map(|host| (host.value.as_str(), &host.session));
            live.chain(leader).filter_map(move |(host, session)| {
                let report = HostReport::stored(election.entries, host)?;
                (report.session == session.as_str()).then_some((host, report))
            })
        });
        // Add the local daemon's own report, which replaces any stored report under the same host
        // name. Skip that if another host uses our name by mistake and we do not lead. The stored
        // report could then be the leader's.
        let daemon = self.daemon.filter(|daemon| !daemon.is_idle_twin());
        let own = daemon.and_then(|daemon| Some((&*daemon.value, daemon.host_report.clone()?)));
        stored.chain(own).collect()
    }

    /// Returns which of the Consul or etcd servers are on machines that are known to be up: this
    /// machine, and those whose vip-elector daemon has a session.
    ///
    /// The daemon normally recognises the server on this machine by its IP address. If that has
    /// failed, as after an address change, the server that has this host's name is assumed to be
    /// the local one.
    pub(super) fn running(&self, reports: &Reports<'_>) -> Running<'a> {
        let live = self.election.into_iter().flat_map(Election::live);
        let running = live.filter_map(|entry| self.server_on(&entry.value, reports));
        let own = self.own_report().and_then(|own| own.server.as_deref());
        Running {
            own: own.or(self.own),
            with_session: running.map(|server| server.name.as_str()).collect(),
            new: self.newcomers(),
        }
    }

    /// Returns the etcd servers that are on machines where this group has never run, which suggests
    /// an unfinished setup.
    ///
    /// The result is empty unless `vip-elector join` installed etcd. Only then is every etcd
    /// machine expected to run the group.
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

    /// Returns whether messages may advise the operator to run `vip-elector retire` for a host that
    /// is gone.
    ///
    /// That advice is wrong if the host is one of the etcd servers that `vip-elector join` has set
    /// up. The server still counts towards etcd's quorum, so the machine must be replaced instead.
    pub(crate) fn may_retire(&self, host: &str) -> bool {
        !self.store.is_private
            || matches!(self.servers, Some(Ok(_)))
                && self.server_on(host, &Reports::new()).is_none()
    }

    /// Returns advice to permit the daemon's liveness check in Consul.
    ///
    /// Without that check, a host whose health check fails looks the same to the others as a host
    /// that is powered off. See [`hides_failing_check`](Self::hides_failing_check).
    pub(crate) fn failing_check_advice(&self) -> String {
        let grant = self.store.grant_liveness;
        format!("telling the two apart needs the liveness check: {grant}")
    }

    /// Returns the store server that runs on `host`, if any.
    pub(super) fn server_on(&self, host: &str, reports: &Reports<'_>) -> Option<&'a Server> {
        let servers = &self.store_health()?.servers;
        let entries = self.election.map(|election| election.entries);
        server_on(servers, host, reports.get(host), entries)
    }
}

/// Returns the Consul or etcd server that runs on `host`, if any.
///
/// A server matches if it has the host's IP address, or the server name given in the host's status
/// `report`. If there is no such name, the host's own name is tried instead. That happens if the
/// report is missing, or if the server runs in a container.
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
    /// The age in seconds at which a host rewrites its report in the store even if nothing has
    /// changed. Other hosts consider a report stale after `OUTDATED` seconds, by their own clocks.
    /// So a host whose clock is 75 s behind can make their verdict `Unknown`.
    pub(crate) const RENEWED: u64 = 60;
    pub(crate) const OUTDATED: u64 = 150;

    /// Returns why a host's health check fails according to its `report`, or a generic message if
    /// the report gives no reason.
    pub(crate) fn why_failing(report: Option<&Self>) -> &str {
        report
            .and_then(|report| report.failing.as_deref())
            .unwrap_or("its health check fails")
    }

    /// Returns whether the host leads, and keeps the VIP down while a hook runs.
    pub(super) fn runs_hook(&self) -> bool {
        self.hooks.iter().any(|hooks| hooks.running.is_some())
    }

    /// Returns what the hosts have reported about their hooks, by host name. Skips the reports that
    /// are outdated at the Unix time `at`.
    pub(crate) fn hooks_of_hosts(entries: &GroupRead, at: u64) -> BTreeMap<String, HookReport> {
        let hooks = entries.reports.iter().filter_map(|(host, _)| {
            let report = Self::stored(entries, host)?;
            let is_recent = at.saturating_sub(report.at?) <= Self::OUTDATED;
            Some((host.clone(), report.hooks.filter(|_| is_recent)?))
        });
        hooks.collect()
    }

    pub(super) fn probed_links(&self) -> Option<(&str, &Links)> {
        Some((self.server.as_deref()?, &self.links)).filter(|_| !self.links.is_empty())
    }

    /// Returns the stored report of `host` if it says why the host cannot lead, and is not outdated
    /// at the Unix time `at`.
    pub(crate) fn of_unfit(entries: &GroupRead, host: &str, at: u64) -> Option<Self> {
        let report = Self::stored(entries, host)?;
        let is_recent = at.saturating_sub(report.at?) <= Self::OUTDATED;
        (is_recent && report.not_leading.is_some()).then_some(report)
    }

    pub(crate) fn stored(entries: &GroupRead, host: &str) -> Option<Self> {
        let (_, content) = entries.reports.iter().find(|(name, _)| name == host)?;
        let mut report: Self = serde_json::from_slice(content).ok()?;
        // Versions up to 0.9 quote a check's output with whole URLs.
        for text in report.failing.iter_mut().chain(&mut report.warning) {
            *text = cut_urls(text);
        }
        Some(report)
    }
}

impl<'a> Election<'a> {
    /// Returns the store entries of the running hosts: those that are fit to lead (candidates), and
    /// those that only support the leader (witnesses). An entry disappears with its host's session.
    pub(super) fn live(self) -> impl Iterator<Item = &'a Candidate> + Clone {
        self.entries
            .candidates
            .iter()
            .chain(&self.entries.witnesses)
    }

    /// Returns the stored list of hosts that extend the leader's lease (its voters). Returns `None`
    /// if the list's number differs from the one recorded in the lock, because the list is then not
    /// in effect.
    pub(super) fn list(self) -> Option<&'a Voters> {
        let list = &self.entries.voters.as_ref()?.voters;
        (Some(list.number) == self.lock.list()).then_some(list)
    }
}

impl Patroni {
    /// Sets `has_leader` from `seen`, the latest read of Patroni's leader.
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

    /// For a VIP that belongs on a Patroni replica, returns another member that qualifies for it.
    /// Returns `None` unless this host is known not to qualify.
    pub(crate) fn replica(&self, seen: Option<&Seen>) -> Option<&str> {
        let (name, _) = self
            .members
            .iter()
            .find(|(name, answer)| **name != self.name && **answer == Ok(true))?;
        (self.is_for_replicas && seen == Some(&Seen::Other(None))).then_some(name)
    }
}
