//! Pure: what a follower knows of Patroni's cluster beside its leader.

use std::collections::BTreeMap;
use std::net::IpAddr;

use url::Url;
use vip_core::election::time::Timestamp;
use vip_core::follow::heartbeat::{PeerId, Roster, Times};
use vip_store::explanation::Explanation;
use vip_store::patroni::documents::{Settings, Status};

use crate::peers::wire::group_id;

/// How many former members are remembered.
const MAX_FORMER: usize = 16;

/// What to say if Patroni has a leader, and the store has none of its keys.
pub(crate) const NOT_IN_V3: &str = "check trigger-key and dcs-endpoints; if Patroni has an `etcd:` section, it writes keys that etcd's v3 API \
                                    does not show: write `dcs-type: patroni`, or move Patroni to `etcd3:`";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cluster {
    /// The members, this host included. While they cannot be read, they stay as they were.
    pub(crate) members: BTreeMap<String, Member>,
    /// The former members, the latest first. A follower outlives its Patroni, which may come back unnoticed.
    pub(crate) former: Vec<(String, Member)>,
    pub(crate) times: Times,
    /// When the newest list was asked for; `None` if there has been none.
    pub(crate) listed_at: Option<Timestamp>,
    /// Whether it is known who the members are, or that nobody will say so.
    pub(crate) is_settled: bool,
    /// Why the members were not listed at the last try.
    pub(crate) unlisted: Option<Explanation>,
    /// This host's name in Patroni.
    pub(crate) name: Option<String>,
    /// The base URL of this host's Patroni API, and its last answer.
    pub(crate) own_api: Option<Url>,
    pub(crate) own: Option<Result<Status, Explanation>>,
    /// The leader according to `/cluster`. That is no proof.
    pub(crate) leader: Option<String>,
    pub(crate) settings: Settings,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) api: Option<Url>,
    /// The addresses of the member's API host, and of its PostgreSQL.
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
        let known = self.known().map(|(name, it)| (name.clone(), it.clone()));
        let is_gone = |(name, old): &(String, Member)| {
            !members.contains_key(name) && members.values().all(|it| it.api != old.api)
        };
        self.former = known.filter(is_gone).take(MAX_FORMER).collect();
        self.members = members;
    }

    /// Returns the other members, and the former ones.
    pub(super) fn known(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.others()
            .chain(self.former.iter().map(|(name, it)| (name, it)))
    }

    pub(super) fn find(&self, id: PeerId) -> Option<(&String, &Member)> {
        self.known().find(|(name, _)| peer_id(name) == id)
    }

    /// Returns `None` while it is not known who the others are.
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

    /// Returns the addresses by which Patroni names its members.
    pub(crate) fn named_addresses(&self) -> Vec<IpAddr> {
        let members = self.members.values();
        members
            .flat_map(|it| it.addresses.iter().chain(&it.database))
            .copied()
            .collect()
    }

    pub(crate) fn own_status(&self) -> Option<&Status> {
        self.own.as_ref()?.as_ref().ok()
    }

    /// Returns the name that this host's Patroni gives itself, if the trigger value is another one.
    pub(crate) fn other_name(&self) -> Option<&str> {
        let said = self.own_status()?.name.as_deref()?;
        (Some(said) != self.name.as_deref()).then_some(said)
    }

    /// Returns whether this host's Patroni has a leader, and the store has no member.
    pub(crate) fn is_elsewhere(&self) -> bool {
        let has_leader = self.own_status().is_some_and(|it| !it.answer.is_unlocked);
        has_leader && self.listed_at.is_some() && self.members.is_empty()
    }
}
