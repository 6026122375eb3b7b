//! Tests of the faults that concern the lock and its list of voters.

use vip_core::election::status::Feature;
use vip_sim::StoreKind::Consul;
use vip_sim::fault::Target::Host;
use vip_sim::fault::{Fault, NetworkConditions, Record, Ways};
use vip_sim::schedule::HostPlan;

use super::{bare_host, cut_agent, cut_peers, kill};
use crate::regressions::{assert_stays_right, host, schedule};

/// The acquire of host 1 waits in its server while host 0 takes the lock and loses it, unseen. Only the index
/// shows that.
#[test]
fn a_late_acquire_took_a_key_that_had_changed() {
    let hosts = [bare_host(0), bare_host(1)];
    let faults = [
        (10_000, 10_000, Fault::DestroySession),
        (12_500, 14_100, Fault::FreezeServer { whom: Host(1) }),
        (12_500, 14_100, cut_agent(Host(1), Ways::In)),
        (14_000, 20_000, kill(Host(0), Record::Kept)),
        (14_000, 14_000, Fault::WriteValue),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// The list that adds host 2 arrives twice, and the refusal of the copy is the first answer. The leader then
/// relied on host 1 alone.
#[test]
fn a_refused_list_was_in_force() {
    let hosts = [host(0), host(1), host(2)];
    let doubling = NetworkConditions {
        twice: 1.0,
        ..NetworkConditions::default()
    };
    let faults = [
        (0, 10_000, cut_peers(0, 2)),
        (10_000, 10_400, Fault::FreezeServer { whom: Host(0) }),
        (10_000, 10_300, Fault::Weather(doubling)),
        (10_300, 15_000, cut_agent(Host(0), Ways::Out)),
        (10_300, 15_000, cut_peers(0, 2)),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// The write takes the guard off, and the next list is late. It was a short one, but the leader found no list
/// when it began again, and took a long lease.
#[test]
fn a_short_list_was_under_way_beside_an_unguarded_lock() {
    let hosts = [host(0), host(1)];
    let faults = [
        (10_000, 10_000, Fault::Overwrite),
        (10_000, 12_000, Fault::SlowWrites),
        (11_500, 11_600, kill(Host(0), Record::Kept)),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// Without the guard, the leader's lease is long again. Host 1 put the guard back, and waited only for the
/// short lock-delay of that list.
#[test]
fn an_overwritten_lock_was_waited_for_by_its_old_list() {
    let hosts = [host(0), host(1)];
    let faults = [
        (10_000, 10_000, Fault::Overwrite),
        (10_000, 10_300, Fault::SlowWrites),
        (10_300, 15_000, Fault::Freeze { whom: Host(0) }),
        (10_300, 10_300, Fault::DestroySession),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// The session of the dead leader ends after the operator has tidied up. No list shows that the key was a
/// lock, and nobody took it.
#[test]
fn an_overwritten_lock_was_left_alone_for_ever() {
    let hosts = [0, 1].map(|number| HostPlan {
        denied: Some(Feature::Candidates),
        liveness_ttl: None,
        ..host(number)
    });
    let faults = [
        (10_000, 10_100, kill(Host(0), Record::Lost)),
        (10_000, 10_000, Fault::Overwrite),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// The new host never sees the mark of the lock, only that a candidate holds the key. It left the key alone
/// when that session had ended.
#[test]
fn a_new_host_did_not_recognise_an_overwritten_lock() {
    let hosts = [HostPlan {
        liveness_ttl: None,
        ..host(0)
    }];
    let faults = [
        (9_900, 10_000, Fault::Freeze { whom: Host(0) }),
        (9_900, 9_900, Fault::Overwrite),
        (10_000, 10_200, Fault::Replace { whom: Host(0) }),
        (10_100, 10_100, Fault::Rename { whom: Host(0) }),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}
