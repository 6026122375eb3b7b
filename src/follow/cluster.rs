//! Pure: the daemon's view of a Patroni cluster: its members, its settings and this host's Patroni.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use url::Url;
use vip_core::election::time::Timestamp;
use vip_core::follow::heartbeat::{PeerId, Roster, Times};
use vip_store::explanation::Explanation;
use vip_store::patroni::documents::{Settings, Status};

use crate::peers::wire::group_id;

/// How many former members are remembered.
const MAX_FORMER: usize = 16;

/// The advice shown when Patroni reports a leader, but none of its keys are in the store.
pub(crate) const NOT_IN_V3: &str = "check trigger-key and dcs-endpoints; with an `etcd:` section, \
    Patroni writes keys that etcd's v3 API cannot read, so set `dcs-type: patroni`, or switch \
    Patroni to `etcd3:`";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cluster {
    /// The Patroni members by name, including this host. The last known list is kept if a read
    /// fails.
    pub(crate) members: BTreeMap<String, Member>,
    /// Members that have left the list, most recent first. They are remembered because their
    /// vip-elector may still run, and their Patroni may return unnoticed.
    pub(crate) former: Vec<(String, Member)>,
    pub(crate) times: Times,
    /// When the request for the current member list was sent; `None` if there is no list yet.
    pub(crate) listed_at: Option<Timestamp>,
    /// Whether the wait for the first member list is over: the list has been read, or it is known
    /// that the store cannot provide it.
    pub(crate) is_settled: bool,
    /// The error from the last attempt to list the members, if it failed.
    pub(crate) unlisted: Option<Explanation>,
    /// This host's name in Patroni.
    pub(crate) name: Option<String>,
    /// The base URL of this host's Patroni API. The next field holds its last response.
    pub(crate) own_api: Option<Url>,
    pub(crate) own: Option<Result<Status, Explanation>>,
    /// The leader according to Patroni's `/cluster` endpoint. This may be stale, so it does not
    /// confirm leadership.
    pub(crate) leader: Option<String>,
    pub(crate) settings: Settings,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) api: Option<Url>,
    /// The IP addresses of the member's Patroni API. The next field has those of its PostgreSQL.
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) database: Vec<IpAddr>,
}

impl Member {
    pub(super) fn is_at(&self, address: IpAddr) -> bool {
        self.addresses.contains(&address) || self.database.contains(&address)
    }
}

pub(super) fn peer_id(name: &str) -> PeerId {
    PeerId(group_id(name).0)
}

impl Cluster {
    pub(super) fn replace_members(&mut self, members: BTreeMap<String, Member>) {
        let known = self
            .known()
            .map(|(name, member)| (name.clone(), member.clone()));
        let is_gone = |(name, old): &(String, Member)| {
            !members.contains_key(name) && members.values().all(|member| member.api != old.api)
        };
        self.former = known.filter(is_gone).take(MAX_FORMER).collect();
        self.members = members;
    }

    /// Returns all current and former Patroni members, except this host.
    pub(super) fn known(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.others()
            .chain(self.former.iter().map(|(name, member)| (name, member)))
    }

    /// Returns the IP addresses of all current and former Patroni members, except this host.
    pub(super) fn peer_addresses(&self) -> Vec<IpAddr> {
        let all = self
            .known()
            .flat_map(|(_, member)| member.addresses.iter().chain(&member.database));
        BTreeSet::from_iter(all.copied()).into_iter().collect()
    }

    /// Returns whether this host cannot recognise any other member on the network: a member list
    /// that was requested after `since` has no address of one, or no list is available.
    pub(super) fn lacks_peer_addresses(&self, since: Timestamp) -> bool {
        let is_final = match self.listed_at {
            Some(at) => at >= since,
            // If the local Patroni responds, its API is about to provide the list.
            None => self.is_settled && self.own_status().is_none(),
        };
        is_final && self.peer_addresses().is_empty()
    }

    pub(super) fn find(&self, id: PeerId) -> Option<(&String, &Member)> {
        self.known().find(|(name, _)| peer_id(name) == id)
    }

    /// Returns the member IDs and timings for the state machine; `None` until the member list and
    /// this host's name are known.
    pub(super) fn roster(&self) -> Option<Roster> {
        let is_known = self.listed_at.is_some() && self.name.is_some();
        is_known.then(|| Roster {
            listed: self.others().map(|(name, _)| peer_id(name)).collect(),
            former: self.former.iter().map(|(name, _)| peer_id(name)).collect(),
            has_us: self.has_us() && self.other_name().is_none(),
            times: self.times,
        })
    }

    pub(crate) fn others(&self) -> impl Iterator<Item = (&String, &Member)> {
        let members = self.members.iter();
        members.filter(|(name, _)| Some(*name) != self.name.as_ref())
    }

    /// Returns whether this host is among the members.
    pub(crate) fn has_us(&self) -> bool {
        self.name
            .as_ref()
            .is_some_and(|name| self.members.contains_key(name))
    }

    /// Returns the IP addresses of every member's Patroni API and PostgreSQL.
    pub(crate) fn named_addresses(&self) -> Vec<IpAddr> {
        let members = self.members.values();
        members
            .flat_map(|member| member.addresses.iter().chain(&member.database))
            .copied()
            .collect()
    }

    pub(crate) fn own_status(&self) -> Option<&Status> {
        self.own.as_ref()?.as_ref().ok()
    }

    /// Returns the name that this host's Patroni reports, if it differs from the configured name.
    pub(crate) fn other_name(&self) -> Option<&str> {
        let reported = self.own_status()?.name.as_deref()?;
        (Some(reported) != self.name.as_deref()).then_some(reported)
    }

    /// Returns whether Patroni's keys appear to be stored elsewhere: the local Patroni reports a
    /// leader, but the store lists no members.
    pub(crate) fn is_elsewhere(&self) -> bool {
        let has_leader = self
            .own_status()
            .is_some_and(|status| !status.answer.is_unlocked);
        has_leader && self.listed_at.is_some() && self.members.is_empty()
    }
}
