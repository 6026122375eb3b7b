//! Pure: which servers of the store can be counted on, and what is wrong with the others.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use vip_core::election::call::FailureKind;
use vip_core::election::cause::Cause;
use vip_store::servers::{Server, Servers, StoreHealth};

use super::links::{self, Link, Links};
use crate::wording::Wording;

const RECOVERING: &str =
    "new connections pass, and the old ones recover within two minutes, so ask again";

/// The names of the servers that could not help to commit. [`StoreHealth`] explains the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub(crate) struct ServerFaults {
    /// How many servers there are.
    pub(super) voters: usize,
    /// The servers that do not answer at all.
    pub(super) silent: Vec<String>,
    pub(super) leaderless: Vec<String>,
    pub(super) slow: Vec<String>,
    pub(super) deaf: Vec<String>,
    pub(super) links_unchecked: Option<String>,
    /// The clearest fault that daemons have found on a link.
    #[serde(skip)]
    worst_link: Option<Link>,
}

impl ServerFaults {
    /// Returns the faults that one check shows. A single check cannot tell a slow disk from one slow flush, but this host's `daemon` can.
    pub(crate) fn of(health: &StoreHealth, daemon: Option<&Self>) -> Self {
        let voters = health.servers.voters.iter();
        let silent = voters.filter(|server| {
            server.is_up == Some(false) && !health.leaderless.contains(&server.name)
        });
        let mut silent = Vec::from_iter(silent.map(|server| server.name.clone()));
        silent.sort();
        let has_lasted = |name: &&String| daemon.is_none_or(|daemon| daemon.doubts(name));
        Self {
            voters: health.servers.voters.len(),
            silent,
            leaderless: health.leaderless.clone(),
            slow: health.slow.iter().filter(has_lasted).cloned().collect(),
            deaf: health.deaf.clone(),
            links_unchecked: health.links_unchecked.clone(),
            worst_link: None,
        }
    }

    /// Adds the links that daemons have `tried` from each server. For those links, the store's own report counts only if both
    /// ends agree: one late failure of a request makes a member of etcd consider a healthy peer lost.
    pub(super) fn with_links(
        mut self,
        health: &StoreHealth,
        tried: &BTreeMap<&str, &Links>,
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
                // Two servers may accept each other's connections, and refuse each other's certificates.
                let are_deaf = health.deaf.contains(one) && health.deaf.contains(other);
                let link = links::between(one, other, tried).max(are_deaf.then_some(Link::Closed));
                self.worst_link = self.worst_link.max(link);
                match link {
                    Some(Link::Closed | Link::Stuck | Link::Unreached) => {
                        broken.extend([one, other])
                    }
                    Some(Link::Open) => {}
                    // A commit through a follower proves its link to the raft leader.
                    None if [one, other]
                        .map(Some)
                        .contains(&health.raft_leader.as_ref()) => {}
                    None => untried.extend([one, other]),
                }
            }
        }
        broken.extend(health.deaf.iter().filter(|name| untried.contains(name)));
        self.deaf = broken.into_iter().cloned().collect();
        self.links_unchecked
            .take_if(|_| untried.is_empty() && !tried.is_empty());
        self
    }

    /// Returns the faults if none of these servers answers.
    pub(crate) fn of_silence(silent: Vec<String>, why: String) -> Self {
        Self {
            voters: silent.len(),
            silent,
            links_unchecked: Some(why),
            ..Self::default()
        }
    }

    /// Returns whether a server has been slow, or worse.
    pub(crate) fn doubts(&self, name: &String) -> bool {
        [&self.silent, &self.leaderless, &self.slow]
            .iter()
            .any(|names| names.contains(name))
    }

    /// Returns whether every server has committed in time.
    pub(crate) fn all_commit(&self) -> bool {
        self.silent.is_empty() && self.leaderless.is_empty() && self.slow.is_empty()
    }

    /// Returns whether a majority could commit without the machines of the `lost` servers. `if_unseen` says whether a server in an
    /// unknown state counts as up.
    pub(super) fn leave_quorum(
        &self,
        servers: &Servers,
        lost: &[&Server],
        if_unseen: bool,
    ) -> bool {
        let left = servers.voters.iter().filter(|server| {
            server.is_up.unwrap_or(if_unseen)
                && !self.slow.contains(&server.name)
                && !lost.iter().any(|lost| server.shares_machine_with(lost))
        });
        let (deaf, sound): (Vec<_>, Vec<_>) =
            left.partition(|server| self.deaf.contains(&server.name));
        // Two deaf servers are the ends of one link, and either of them can commit with the rest.
        let one_end = usize::from(self.deaf.len() == 2 && !deaf.is_empty());
        2 * (sound.len() + one_end) > servers.voters.len()
    }

    /// Returns the gravest fault, as words that follow the store's name, and its remedy.
    pub(super) fn explain(
        &self,
        store: &Wording,
        raft_leader: Option<&String>,
        running: &Running<'_>,
    ) -> Option<(String, String)> {
        let [silent, leaderless, slow, deaf] =
            [&self.silent, &self.leaderless, &self.slow, &self.deaf].map(|names| names.join(", "));
        let connect = format!(
            "let TCP through between all its servers, both ways (port {})",
            store.server_port
        );
        Some(if !silent.is_empty() {
            (
                format!("is down on {silent}"),
                running.revive(store, &self.silent, " and "),
            )
        } else if !leaderless.is_empty() {
            (
                format!("reaches no raft leader on {leaderless}"),
                match store.is_private
                    && self
                        .leaderless
                        .iter()
                        .all(|name| Some(&**name) != running.own)
                {
                    true => format!("{}; if that names no cause, {connect}", store.revive_server),
                    false => format!("{connect}; if it passes, see their logs"),
                },
            )
        } else if !slow.is_empty() {
            // Every commit waits for the raft leader.
            let first = raft_leader
                .filter(|name| self.slow.contains(name))
                .unwrap_or(&slow);
            (
                format!(
                    "is slow on {slow}, where a write takes more than {:?}",
                    store.commit_limit
                ),
                format!("see what is busy on {first}: its disk, its processor or its network"),
            )
        } else {
            let connect = match self.worst_link {
                Some(Link::Stuck) => RECOVERING.to_owned(),
                Some(Link::Unreached) => "see vip-elector status on those machines".to_owned(),
                Some(Link::Closed | Link::Open) | None => connect,
            };
            match &self.deaf[..] {
                [] => return None,
                [one, other] => (format!("has no link between {one} and {other}"), connect),
                _ => (
                    format!("does not hear all its other servers on {deaf}"),
                    connect,
                ),
            }
        })
    }
}

/// The servers whose machines are known to be on.
#[derive(Default)]
pub(super) struct Running<'a> {
    pub(super) own: Option<&'a str>,
    /// The servers whose machines run a daemon that has a session.
    pub(super) heard: Vec<&'a str>,
    /// The servers whose machines may not have joined yet.
    pub(super) new: Vec<&'a Server>,
}

impl Running<'_> {
    /// Returns the remedy for `silent` servers. `and` joins those that may be off.
    pub(super) fn revive(&self, store: &Wording, silent: &[String], and: &str) -> String {
        let names = silent.iter().map(String::as_str);
        let (own, others): (Vec<_>, Vec<_>) = names.partition(|name| Some(*name) == self.own);
        let (heard, off): (Vec<_>, Vec<_>) =
            others.into_iter().partition(|it| self.heard.contains(it));
        let is_new = |name: &&str| self.new.iter().any(|new| new.name == *name);
        let first = match off.iter().any(is_new) {
            true => "unless it has joined, run there: sudo vip-elector join FILE; else ",
            false => "",
        };
        let off = (!off.is_empty()).then(|| format!("{first}{}", switch_on(store, &off.join(and))));
        let heard = heard
            .iter()
            .map(|name| format!("{name} is on, so {}", store.revive_server));
        let own = own
            .iter()
            .map(|name| format!("{name} is this machine: see {}'s log here", store.title));
        Vec::from_iter(off.into_iter().chain(heard).chain(own)).join("; ")
    }
}

/// Returns whether a server has answered with a refusal. The election treats a failed login or handshake as silence, and retries.
pub(crate) fn is_refused(kind: FailureKind, causes: &[Cause]) -> bool {
    matches!(kind, FailureKind::Denied | FailureKind::Refused)
        || causes.contains(&Cause::WrongPassword)
        || causes.iter().any(Cause::is_tls)
}

/// Returns the remedy for servers that do not answer.
pub(super) fn switch_on(store: &Wording, names: &str) -> String {
    format!(
        "switch on {names}; if it is on, check the network to it, or {}",
        store.revive_server
    )
}
