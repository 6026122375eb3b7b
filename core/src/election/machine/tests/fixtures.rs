//! Values for the unit tests of single components, which need no machine.

pub(crate) use super::answers::{abandoned, failure, held, released};
pub(crate) use super::vouching::{contact, voter};
use super::*;
use crate::election::candidate::{Candidate, GroupRead};
use crate::election::machine::probes::failover_times::FailoverTimes;
use crate::election::machine::store_state::group::Group;
use crate::election::status::Occupant;

/// A machine that answers for the VIP.
pub(crate) const OCCUPANT: Occupant = Occupant {
    address: core::net::IpAddr::V4(core::net::Ipv4Addr::new(192, 0, 2, 10)),
    mac: [2; 6],
};

/// Returns the instant `millis` milliseconds after the start of a test.
pub(crate) fn at(millis: u64) -> Timestamp {
    Timestamp::from_boot(Duration::from_secs(1000) + ms(millis))
}

/// Returns lease parameters with a lock-delay of 3 s and a TTL of 10 s.
pub(crate) fn default_lease_params() -> LeaseParams {
    LeaseParams::managed(D, T)
}

pub(crate) fn failover_times() -> FailoverTimes {
    FailoverTimes {
        lease_params: default_lease_params(),
        liveness_ttl: None,
    }
}

/// Returns the parameters of the host `web1`, which has vouching enabled and is reached at
/// `contact(1)`.
pub(crate) fn web1() -> Params {
    Params {
        options: vouching::vouching(),
        ..params(default_lease_params())
    }
}

pub(crate) fn group_read(candidates: Vec<Candidate>) -> GroupRead {
    GroupRead {
        index: 1,
        candidates,
        request: None,
        drained: Vec::new(),
        voters: None,
        witnesses: Vec::new(),
        versions: Vec::new(),
        reports: Vec::new(),
        vip_keys: Default::default(),
        pause: Default::default(),
        known: Vec::new(),
        members: Vec::new(),
        vips: Default::default(),
    }
}

pub(crate) fn group_of(candidates: Vec<Candidate>) -> Group {
    let mut group = Group::default();
    group.update(at(0), group_read(candidates));
    group
}

/// Returns the ID of the only request among `actions`.
pub(crate) fn only_request(actions: &[Action]) -> OpId {
    let [Action::Call { op, .. }] = actions else {
        panic!("expected one request: {actions:?}");
    };
    *op
}
