//! Pure: judges the election of one group: its lock and its candidates.

use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::lock::LockState;
use vip_store::admin::{READ_SESSIONS, RegularKey, TriggerKey};

use super::report::{Findings, Subject};
use crate::operate::GroupView;
use crate::status::leader::{Asker, who_leads};
use crate::status::reported::Reported;
use crate::status::verdict::leader::lost_leader;
use crate::status::{GroupReport, Role};
use crate::wording::Wording;

/// What the store contains about the group.
#[derive(Clone, Debug)]
pub(crate) struct Facts {
    /// How messages name the store.
    pub store: &'static Wording,
    /// The endpoints for [`Wording::aim`].
    pub endpoints: String,
    /// The trigger key.
    pub key: String,
    /// The trigger value: what this host writes into the trigger key.
    pub value: String,
    /// This host's name according to the kernel.
    pub host_name: String,
    /// The store's name for this host; `None` where it is not known.
    pub node: Option<String>,
    /// Whether the store has such names at all. If not, only the daemons notice that two hosts have the same trigger value.
    pub has_nodes: bool,
    /// Whether the doctor has no token while a daemon, which may have one, is running on this host.
    pub lacks_daemons_token: bool,
    /// What the trigger key holds, with the node of the session that holds it.
    pub lock: Result<(TriggerKey, Option<String>), Failure>,
    /// All candidates, each with the node of its session.
    pub candidates: Result<Vec<Candidate>, Failure>,
    /// The hosts whose daemon runs, but that are no candidates. They vouch, too.
    pub members: Vec<Candidate>,
    /// Whether this host takes part in vouching.
    pub vouching: Vouching,
    /// The report of this host's daemon, if one runs.
    pub daemon: Option<GroupReport>,
    /// The group as `status` shows it, if it could be read.
    pub view: Option<GroupView>,
}

/// A host that has an entry below the trigger key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    /// Its trigger value.
    pub value: String,
    /// The node of its session, where the token may read that.
    pub node: Option<String>,
    /// Whether it can vouch for a leader that the store does not answer.
    pub vouches: bool,
}

/// Whether this host relies on others while the store is silent, and vouches for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Vouching {
    /// It does.
    On,
    /// `--vouch=off` or `--peer-watch=off`.
    Off,
    /// The host has no machine id.
    NoMachineId,
    /// It does not hold the address itself.
    NotNeeded,
}

impl Facts {
    /// Returns who leads. Without a view, the lock and the daemon are the only sources.
    pub(super) fn leader(&self) -> Option<String> {
        if let Some(view) = &self.view {
            return view.leader.clone();
        }
        let (unread, _) = vip_store::entries::read(&self.key, 0, []);
        let asker = Asker::Command(&unread, &[]);
        who_leads(asker, self.lock_state(), self.daemon.as_ref()).map(str::to_owned)
    }

    /// Returns the value of the key, if a session holds it.
    pub(crate) fn holder(&self) -> Option<String> {
        let (key, _) = self.lock.as_ref().ok()?;
        key.lock.holder().map(|_| key.value.clone())
    }

    /// Returns the last leader, if its session has ended and nobody has said that its address is off.
    pub(crate) fn lost_leader(&self) -> Option<String> {
        lost_leader(self.lock_state()?).map(str::to_owned)
    }

    /// Returns the leader if no other host vouches for it, although all of them can: they do not reach
    /// one another. The leader's own daemon says so. Elsewhere, the lock shows it: no list of voters
    /// guards it.
    pub(crate) fn unheard_leader(&self) -> Option<String> {
        let candidates = self.candidates.as_ref().ok()?;
        let leader = self.holder()?;
        let is_ready = candidates.iter().any(|candidate| candidate.value == leader);
        let mut hosts = candidates.iter().chain(&self.members);
        let can_vouch =
            hosts.clone().any(|host| host.value != leader) && hosts.all(|host| host.vouches);
        if self.vouching != Vouching::On || !is_ready || !can_vouch {
            return None;
        }
        let daemon = self.daemon.as_ref();
        let is_unheard = match daemon.filter(|daemon| daemon.role == Role::Leader) {
            Some(daemon) => daemon.statement().has(Reported::Unheard),
            None => self.lock_state()?.list().is_none(),
        };
        is_unheard.then_some(leader)
    }

    /// Returns whether nothing shows that a host has ever taken part.
    pub(super) fn is_new(&self) -> bool {
        self.daemon.is_none()
            && self.members.is_empty()
            && self.lock_state() == Some(&LockState::Missing)
    }

    /// Returns the state of the lock, if it could be read.
    pub(super) fn lock_state(&self) -> Option<&LockState> {
        self.lock.as_ref().ok().map(|(key, _)| &key.lock)
    }
}

/// Adds the findings that follow from the facts.
pub(crate) fn judge(facts: &Facts, findings: &mut Findings) {
    judge_lock(facts, findings);
    if facts.daemon.as_ref().is_some_and(|daemon| daemon.drained) {
        findings.warning(
            Subject::Drain,
            "this host is drained, and does not lead",
            "to end that: vip-elector resume, with the same flags",
        );
    }
    match &facts.candidates {
        Ok(candidates) => {
            judge_candidates(facts, candidates, findings);
            judge_vouching(facts, candidates, findings);
        }
        Err(failure) => findings.unknown(
            Subject::Candidates,
            failure,
            format!("see what is said of the {} above", facts.store.account),
        ),
    }
}

fn judge_lock(facts: &Facts, findings: &mut Findings) {
    let (key, store) = (&facts.key, facts.store);
    let (found, node) = match &facts.lock {
        Err(failure) if facts.lacks_daemons_token && failure.kind == FailureKind::Denied => {
            return findings.unknown(Subject::Lock, failure, store.give_credentials);
        }
        Err(failure) => {
            return findings.problem(
                Subject::Lock,
                failure,
                format!(
                    "see what is said of {} and of the {} above",
                    store.name, store.account
                ),
            );
        }
        Ok((
            TriggerKey {
                lock: LockState::Missing,
                ..
            },
            _,
        )) => {
            return findings.ok(
                Subject::Lock,
                format!("{key} is not there yet, the daemon makes it"),
            );
        }
        Ok((found, node)) => (found, node),
    };
    if let Some(RegularKey {
        mark,
        lock_mark,
        delete,
    }) = &found.regular
    {
        return findings.problem(
            Subject::Lock,
            format!("{key} is a regular key ({mark}), and no lock ({lock_mark})"),
            match found.lock.holder() {
                Some(_) => {
                    "another program elects by it, as Patroni does; write a trigger-key of its own"
                        .to_owned()
                }
                None => format!(
                    "{}, unless another program has it, and never make it with {}",
                    store.aim(delete, &facts.endpoints),
                    store.put.0
                ),
            },
        );
    }
    let Some(leader) = facts.holder() else {
        return findings.ok(Subject::Lock, format!("{key} is a lock, and free"));
    };
    findings.ok(Subject::Lock, format!("{key} is held by {leader}"));
    if leader == facts.value && is_elsewhere(facts, node.as_ref()) {
        report_duplicate_name(facts, node.as_ref(), findings);
    }
}

fn judge_candidates(facts: &Facts, candidates: &[Candidate], findings: &mut Findings) {
    let twins = candidates.iter().filter(|candidate| {
        candidate.value == facts.value && is_elsewhere(facts, candidate.node.as_ref())
    });
    let mut alone = facts
        .daemon
        .as_ref()
        .is_none_or(|daemon| daemon.twin.is_none());
    for candidate in twins {
        alone = false;
        report_duplicate_name(facts, candidate.node.as_ref(), findings);
    }
    let values: Vec<_> = candidates
        .iter()
        .map(|candidate| candidate.value.as_str())
        .collect();
    match values.as_slice() {
        [] => findings.ok(Subject::Candidates, "no host can lead yet"),
        values => findings.ok(
            Subject::Candidates,
            format!("can lead: {}", values.join(", ")),
        ),
    }
    if alone && facts.has_nodes && is_unclear(facts, candidates) {
        findings.unknown(
            Subject::Name,
            format!(
                "{} takes part, and whether that is this host is not known",
                facts.value
            ),
            format!("see that no other host is called that, or give the token {READ_SESSIONS}"),
        );
    } else if alone {
        judge_name(facts, &values, findings);
    }
}

fn judge_vouching(facts: &Facts, candidates: &[Candidate], findings: &mut Findings) {
    let store = facts.store.name;
    let cost = &format!("the leader gives the address up when {store} falls silent");
    match facts.vouching {
        Vouching::NotNeeded => return,
        Vouching::Off => return findings.ok(Subject::Vouching, format!("off: {cost}")),
        Vouching::NoMachineId => {
            return findings.warning(
                Subject::Vouching,
                format!("/etc/machine-id has no id: {cost}"),
                "systemd-machine-id-setup, then restart the daemon",
            );
        }
        Vouching::On => {}
    }
    let hosts = candidates.iter().chain(&facts.members);
    let mut others = hosts.filter(|host| host.value != facts.value);
    if let Some(other) = others.clone().find(|host| !host.vouches) {
        // A host that only lacks its port does not stop the others from vouching.
        let cost = match facts.lock_state().and_then(LockState::list) {
            Some(_) => "the leader has one voter less",
            None => cost,
        };
        findings.warning(
            Subject::Vouching,
            format!("{} cannot vouch for the leader: {cost}", other.value),
            "upgrade it, and take --vouch=off and --peer-watch=off from it; if its log says that hosts cannot hear one another \
             there, another program has the port: free it, or set --peer-listen to another one",
        );
    } else if others.next().is_some() {
        let what =
            format!("the hosts are set up to vouch for the leader when {store} falls silent");
        findings.ok(Subject::Vouching, what);
    }
}

fn report_duplicate_name(facts: &Facts, node: Option<&String>, findings: &mut Findings) {
    let Facts { value, .. } = facts;
    let node = node.map_or("another node", String::as_str);
    findings.problem(
        Subject::Name,
        format!("{node} takes part as {value}, too: nobody could tell the two hosts apart"),
        "give each host a trigger-value, or --hostname, of its own",
    );
}

/// Returns whether a session certainly belongs to another host.
fn is_elsewhere(facts: &Facts, node: Option<&String>) -> bool {
    match (&facts.node, node) {
        (Some(own), Some(node)) => own != node,
        (_, _) => false,
    }
}

/// Returns whether a host takes part under this host's name, on a node that may or may not be this
/// one.
fn is_unclear(facts: &Facts, candidates: &[Candidate]) -> bool {
    let leader = facts.holder().filter(|leader| *leader == facts.value);
    let lock = facts.lock.as_ref().ok();
    let leads_on = leader.and(lock).map(|(_, node)| node);
    let same = candidates.iter().filter(|one| one.value == facts.value);
    let mut nodes = same.map(|one| &one.node).chain(leads_on);
    nodes.any(|node| node.is_none() || facts.node.is_none())
}

/// Compares the form of this host's name with that of the other hosts. Where short names and full
/// names are mixed, vip-manager compares one of them with the wrong name.
fn judge_name(facts: &Facts, others: &[&str], findings: &mut Findings) {
    let Facts {
        value, host_name, ..
    } = facts;
    let is_full = |name: &str| name.contains('.') && name.parse::<std::net::IpAddr>().is_err();
    let short = |name: &str| name.split('.').next().unwrap_or_default().to_owned();
    let mut others = others.iter().filter(|other| **other != value);
    if let Some(other) = others.clone().find(|other| short(other) == short(value)) {
        findings.warning(
            Subject::Name,
            format!(
                "{other} is a standby, and this host is {value}: are they one host with two names?"
            ),
            "write the same trigger-value, or --hostname, wherever this host is named",
        );
    } else if let Some(other) = others.find(|other| is_full(other) != is_full(value)) {
        findings.warning(
            Subject::Name,
            format!("this host is {value}, and another one {other}: one name is short and the other full"),
            "use one kind on all hosts; vip-manager compares with the full host name unless told otherwise",
        );
    } else if value == host_name || *value == short(host_name) {
        findings.ok(Subject::Name, format!("this host is {value}"));
    } else {
        findings.ok(
            Subject::Name,
            format!("this host is {value}, and its kernel calls it {host_name}"),
        );
    }
}

#[cfg(test)]
mod tests;
