//! `doctor::group` as released versions have exported it, with a key of Consul among its facts. The doctor itself uses
//! `doctor/election.rs`.

use vip_core::election::call::Failure;

use crate::doctor::election;
pub use crate::doctor::election::{Candidate, Vouching};
use crate::doctor::report::Findings;
use crate::status::GroupReport;

/// What Consul contains about the group.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The trigger key.
    pub key: String,
    /// The trigger value: what this host writes into the trigger key.
    pub value: String,
    /// This host's name according to the kernel.
    pub host_name: String,
    /// The Consul node of this host; `None` where it is not known.
    pub node: Option<String>,
    /// Whether the doctor has no token while a daemon, which may have one, is running on this host.
    pub lacks_daemons_token: bool,
    /// The trigger key's entry, with the node of the session that holds it.
    pub lock: Result<Option<(vip_store::consul::kv::Entry, Option<String>)>, Failure>,
    /// All candidates, each with the node of its session.
    pub candidates: Result<Vec<Candidate>, Failure>,
    /// The hosts whose daemon runs, but that are no candidates. They vouch, too.
    pub members: Vec<Candidate>,
    /// Whether this host takes part in vouching.
    pub vouching: Vouching,
    /// The report of this host's daemon, if one runs.
    pub daemon: Option<GroupReport>,
}

impl Facts {
    /// Returns the trigger value of the leader, if there is one.
    pub fn leader(&self) -> Option<String> {
        self.converted().holder()
    }

    /// Returns the last leader, if its session has ended and nobody has said that its address is off.
    pub fn lost_leader(&self) -> Option<String> {
        self.converted().lost_leader()
    }

    /// Returns the leader that goes on although its session has ended.
    pub fn leader_without_session(&self) -> Option<String> {
        let leader = self.daemon.as_ref()?.leader.as_ref();
        self.lost_leader().filter(|lost| Some(lost) == leader)
    }

    /// Returns the leader if no other host vouches for it, although all of them can.
    pub fn unheard_leader(&self) -> Option<String> {
        self.converted().unheard_leader()
    }

    fn converted(&self) -> election::Facts {
        let facts = self.clone();
        election::Facts {
            has_nodes: true,
            lock: facts.lock.map(|found| {
                let (entry, node) = found.unzip();
                let key = vip_store::consul::trigger_key(&self.key, entry.as_ref());
                (key, node.flatten())
            }),
            key: facts.key,
            value: facts.value,
            host_name: facts.host_name,
            node: facts.node,
            lacks_daemons_token: facts.lacks_daemons_token,
            candidates: facts.candidates,
            members: facts.members,
            vouching: facts.vouching,
            daemon: facts.daemon,
            view: None,
        }
    }
}

/// Adds the findings that follow from the facts.
pub fn judge(facts: &Facts, findings: &mut Findings) {
    election::judge(&facts.converted(), findings);
    for reason in facts
        .daemon
        .iter()
        .flat_map(|daemon| crate::status::verdict::of_host(crate::wording::store(), daemon))
    {
        crate::doctor::verdict::add(&reason, findings);
    }
}
