//! Pure: determines which of the store's servers can contribute to a quorum, and what is wrong with
//! the others.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use vip_core::election::call::FailureKind;
use vip_core::election::cause::Cause;
use vip_store::servers::{Server, Servers, StoreHealth};

use super::links::{self, Link, Links};
use crate::wording::Wording;

const RECOVERING: &str =
    "the port is open again, and existing connections recover within two minutes; check again then";

/// The names of the store servers that have a fault, by type of fault. See [`StoreHealth`] for the
/// meaning of the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub(crate) struct ServerFaults {
    /// The total number of voting servers.
    pub(super) voters: usize,
    /// The servers that do not respond at all.
    pub(super) silent: Vec<String>,
    pub(super) leaderless: Vec<String>,
    pub(super) slow: Vec<String>,
    pub(super) deaf: Vec<String>,
    pub(super) links_unchecked: Option<String>,
    /// The greatest `Link` value among all pairs of servers, which determines the repair advice.
    /// For example, a blocked port (`Closed`) takes precedence over a server that does not respond
    /// (`Unreached`).
    #[serde(skip)]
    worst_link: Option<Link>,
}

impl ServerFaults {
    /// Extracts the faults from one health check of the store.
    ///
    /// A single check cannot tell a slow disk from one slow flush. The optional argument `daemon`
    /// provides a second opinion: the faults that the local daemon has found. If it is given, a
    /// server counts as slow only if the daemon has also found a fault on it.
    pub(crate) fn of(health: &StoreHealth, daemon: Option<&Self>) -> Self {
        let voters = health.servers.voters.iter();
        let silent = voters.filter(|server| {
            server.is_up == Some(false) && !health.leaderless.contains(&server.name)
        });
        let mut silent = Vec::from_iter(silent.map(|server| server.name.clone()));
        silent.sort();
        let has_lasted = |name: &&String| daemon.is_none_or(|daemon| daemon.has_fault(name));
        Self {
            voters: health.servers.voters.len(),
            silent,
            leaderless: health.leaderless.clone(),
            slow: health.slow.iter().filter(has_lasted).cloned().collect(),
            deaf: health.disconnected.clone(),
            links_unchecked: health.links_unchecked.clone(),
            worst_link: None,
        }
    }

    /// Recomputes which servers have a broken connection to another server. `probed` has the
    /// results of the port probes that daemons run between the servers' machines.
    ///
    /// The store also reports lost connections itself, but not reliably: one request that fails
    /// belatedly makes an etcd member consider a healthy peer lost. So a successful probe overrides
    /// the store's report, unless both servers report a lost connection.
    pub(super) fn with_links(
        mut self,
        health: &StoreHealth,
        probed: &BTreeMap<&str, &Links>,
    ) -> Self {
        let up = health
            .servers
            .voters
            .iter()
            .filter(|server| server.is_up != Some(false));
        let up = Vec::from_iter(up.map(|server| &server.name));
        let (mut broken, mut untried) = (BTreeSet::new(), BTreeSet::new());
        for (place, &one) in up.iter().enumerate() {
            for &other in &up[..place] {
                // Treat the link between two store servers as broken if each reports a lost
                // connection. An open port does not disprove that: they may be rejecting each
                // other's certificates.
                let both_lost_peer =
                    health.disconnected.contains(one) && health.disconnected.contains(other);
                let link =
                    links::between(one, other, probed).max(both_lost_peer.then_some(Link::Closed));
                self.worst_link = self.worst_link.max(link);
                match link {
                    Some(Link::Closed | Link::Stuck | Link::Unreached) => {
                        broken.extend([one, other])
                    }
                    Some(Link::Open) => {}
                    // No daemon has probed this link, but one of the two servers is the raft
                    // leader. The link must be working, because the health check has sent a test
                    // write to the other server, which had to forward it to the raft leader.
                    None if [one, other]
                        .map(Some)
                        .contains(&health.raft_leader.as_ref()) => {}
                    None => untried.extend([one, other]),
                }
            }
        }
        broken.extend(
            health
                .disconnected
                .iter()
                .filter(|name| untried.contains(name)),
        );
        self.deaf = broken.into_iter().cloned().collect();
        self.links_unchecked
            .take_if(|_| untried.is_empty() && !probed.is_empty());
        self
    }

    /// Builds the result for a store that cannot be reached at all. `silent` names its servers, and
    /// `why` is the error message.
    pub(crate) fn all_unreachable(silent: Vec<String>, why: String) -> Self {
        Self {
            voters: silent.len(),
            silent,
            links_unchecked: Some(why),
            ..Self::default()
        }
    }

    /// Returns whether the server `name` is slow, unreachable or without a raft leader.
    pub(crate) fn has_fault(&self, name: &String) -> bool {
        [&self.silent, &self.leaderless, &self.slow]
            .iter()
            .any(|names| names.contains(name))
    }

    /// Returns whether every server has committed a write in time.
    pub(crate) fn all_commit(&self) -> bool {
        self.silent.is_empty() && self.leaderless.is_empty() && self.slow.is_empty()
    }

    /// Returns whether the store would keep its quorum without the machines of the `lost` servers.
    /// A server in an unknown state is assumed to be up if `if_unknown` is true.
    pub(super) fn keeps_quorum_without(
        &self,
        servers: &Servers,
        lost: &[&Server],
        if_unknown: bool,
    ) -> bool {
        let left = servers.voters.iter().filter(|server| {
            server.is_up.unwrap_or(if_unknown)
                && !self.slow.contains(&server.name)
                && !lost.iter().any(|lost| server.shares_machine_with(lost))
        });
        let (deaf, sound): (Vec<_>, Vec<_>) =
            left.partition(|server| self.deaf.contains(&server.name));
        // `self.deaf` lists the servers that have lost the connection to another server. They
        // normally do not count towards the quorum. But if it lists exactly two servers, only the
        // link between those two is broken. Either of them can still form a quorum with the rest,
        // so count one.
        let one_end = usize::from(self.deaf.len() == 2 && !deaf.is_empty());
        2 * (sound.len() + one_end) > servers.voters.len()
    }

    /// Returns the most serious fault and its remedy, or `None` if there is no fault. The
    /// description is a phrase to follow the store's name, such as "is down on lb2".
    pub(super) fn explain(
        &self,
        store: &Wording,
        raft_leader: Option<&String>,
        running: &Running<'_>,
    ) -> Option<(String, String)> {
        let [silent, leaderless, slow, deaf] =
            [&self.silent, &self.leaderless, &self.slow, &self.deaf].map(
                |names| match &names[..] {
                    [others @ .., last] if !others.is_empty() => {
                        format!("{} and {last}", others.join(", "))
                    }
                    _ => names.concat(),
                },
            );
        let connect = format!(
            "open the TCP port between all servers, in both directions (port {})",
            store.server_port
        );
        Some(if !silent.is_empty() {
            (
                format!("is down on {silent}"),
                running.recovery_advice(store, &self.silent, " and "),
            )
        } else if !leaderless.is_empty() {
            (
                format!("has no raft leader on {leaderless}"),
                match store.is_private
                    && self
                        .leaderless
                        .iter()
                        .all(|name| Some(&**name) != running.own)
                {
                    true => format!("{}; if that finds nothing, {connect}", store.start_server),
                    false => format!("{connect}; if the port is open, check the servers' logs"),
                },
            )
        } else if !slow.is_empty() {
            // Point to the raft leader if it is among the slow servers, because every commit waits
            // for it.
            let first = raft_leader
                .filter(|name| self.slow.contains(name))
                .unwrap_or(&slow);
            (
                format!(
                    "is slow on {slow} (writes take over {:?})",
                    store.commit_limit
                ),
                format!("check the disk, CPU and network load on {first}"),
            )
        } else {
            let connect = match self.worst_link {
                Some(Link::Stuck) => RECOVERING.to_owned(),
                Some(Link::Unreached) => "run `vip-elector status` on those machines".to_owned(),
                Some(Link::Closed | Link::Open) | None => connect,
            };
            match &self.deaf[..] {
                [] => return None,
                [one, other] => (
                    format!("has no connection between {one} and {other}"),
                    connect,
                ),
                _ => (
                    format!("cannot reach all of its other servers from {deaf}"),
                    connect,
                ),
            }
        })
    }
}

/// The store servers whose machines are known to be running. If such a server is down, the advice
/// is to start it, rather than to power on its machine.
#[derive(Default)]
pub(super) struct Running<'a> {
    pub(super) own: Option<&'a str>,
    /// The servers on machines whose vip-elector daemon has a session.
    pub(super) with_session: Vec<&'a str>,
    /// The servers on machines that may not have run `join` yet.
    pub(super) new: Vec<&'a Server>,
}

impl Running<'_> {
    /// Returns the remedy for the unreachable servers in `silent`. `and` is the separator between
    /// the names of machines that may be off.
    pub(super) fn recovery_advice(&self, store: &Wording, silent: &[String], and: &str) -> String {
        let names = silent.iter().map(String::as_str);
        let (own, others): (Vec<_>, Vec<_>) = names.partition(|name| Some(*name) == self.own);
        let (with_session, off): (Vec<_>, Vec<_>) = others
            .into_iter()
            .partition(|name| self.with_session.contains(name));
        let is_new = |name: &&str| self.new.iter().any(|new| new.name == *name);
        let first = match off.iter().any(is_new) {
            true => {
                "on a host that has not joined yet, run `sudo vip-elector join FILE`; otherwise "
            }
            false => "",
        };
        let off =
            (!off.is_empty()).then(|| format!("{first}{}", power_on_advice(store, &off.join(and))));
        let with_session = with_session
            .iter()
            .map(|name| format!("{name} is up, so {}", store.start_server));
        let own = own.iter().map(|name| {
            format!(
                "{name} is this machine, so check the {} log here",
                store.title
            )
        });
        Vec::from_iter(off.into_iter().chain(with_session).chain(own)).join("; ")
    }
}

/// Returns whether a failure means that the store rejected the client, rather than being
/// unreachable. This includes failed logins and TLS handshakes, which the election treats as an
/// outage and retries.
pub(crate) fn is_refused(kind: FailureKind, causes: &[Cause]) -> bool {
    matches!(kind, FailureKind::Denied | FailureKind::Refused)
        || causes.contains(&Cause::WrongPassword)
        || causes.iter().any(Cause::is_tls)
}

/// Returns the remedy for unreachable servers whose machines may be off.
pub(super) fn power_on_advice(store: &Wording, names: &str) -> String {
    let start = store.start_server;
    match store.is_private {
        true => format!(
            "start etcd on {names} (service vip-elector-etcd), or power on the machine if it is \
             off; if etcd is already running, check the network, or {start}"
        ),
        false => format!("power on {names}; if already on, check the network, or {start}"),
    }
}
