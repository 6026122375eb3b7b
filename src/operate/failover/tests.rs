use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZero;
use std::time::Duration;

use vip_core::election::lock::{FORCED, VACANT};
use vip_core::election::session::SessionId;
use vip_core::election::voters::{Host, ListNumber, MachineId, UNLISTED_WAIT, Voters};

use super::*;
use crate::status::{Address, GroupReport, Role};

const VIP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 10));
const NUMBER: ListNumber = ListNumber(NonZero::<u32>::MIN);
const BOTH: [&str; 2] = ["192.0.2.1:8547", "192.0.2.2:8547"];

fn voters(addresses: [&str; 2]) -> Voters {
    let hosts = ["web1", "web2"]
        .into_iter()
        .zip(addresses)
        .map(|(value, address)| Host {
            value: value.to_owned(),
            machine: MachineId(1),
            address: address.parse().ok(),
        });
    Voters {
        number: NUMBER,
        lock_delay: Duration::from_secs(3),
        is_direct: false,
        unlisted_wait: UNLISTED_WAIT,
        hosts: hosts.collect(),
    }
}

fn abandoned(value: &str, list: Option<ListNumber>) -> LockState {
    LockState::Abandoned {
        index: 7,
        value: value.to_owned(),
        list,
    }
}

fn daemon(left: u64, is_unlisted: bool) -> GroupReport {
    let daemon = serde_json::json!({
        "group": "k", "value": "web1", "role": Role::Standby, "since": "", "candidate": true, "priority": 0,
        "health": "healthy", "addresses": [], "transitions": [], "lost": {},
        "lock-delay-left-ms": left, "unlisted-wait-left-ms": is_unlisted.then_some(left),
    });
    serde_json::from_value(daemon).unwrap()
}

#[test]
fn forced_failover_is_allowed_only_while_group_waits_for_unreachable_leader() {
    let guarded = abandoned("web1", Some(NUMBER));
    let released = LockState::Released { index: 7 };
    let held = LockState::Held {
        by: SessionId::new("s"),
        value: "web1".into(),
        index: 7,
        is_marked: true,
        is_leaving: false,
        list: Some(NUMBER),
    };
    let vouching = GroupReport {
        leader: Some("web1".into()),
        ..daemon(500, false)
    };
    for (lock, daemon, expected) in [
        (&guarded, None, Ok(true)),
        (&guarded, Some(daemon(5_000, true)), Ok(true)),
        (&guarded, Some(daemon(30_000, false)), Ok(false)),
        (
            &guarded,
            Some(vouching),
            Err(Refusal::SessionlessLeader("web1".into())),
        ),
        (&abandoned("web1", None), None, Ok(false)),
        (&abandoned(FORCED, None), None, Ok(false)),
        (&LockState::Missing, None, Ok(false)),
        (&released, None, Ok(false)),
        // After Consul was restored from a backup, only the daemon's report shows the wait.
        (&released, Some(daemon(500_000, true)), Ok(true)),
        (&LockState::Missing, Some(daemon(500_000, true)), Ok(true)),
        (
            &held,
            Some(daemon(500_000, true)),
            Err(Refusal::Held("web1".into())),
        ),
    ] {
        let wait = plan::wait(lock, None, daemon.as_ref(), &[VIP], |_| false);
        assert_eq!(
            wait.map(|wait| wait.is_some()),
            expected,
            "{lock:?} {daemon:?}"
        );
    }
}

#[test]
fn failover_probes_every_host_that_may_have_been_leader() {
    for (value, addresses, is_here, expected) in [
        ("web1", BOTH, false, &["web1"][..]),
        (VACANT, BOTH, false, &["web1", "web2"]),
        ("web9", BOTH, false, &["web1", "web2"]),
        (VACANT, BOTH, true, &["web2"]),
        ("web1", ["", ""], false, &[]),
        ("web1", ["0.0.0.0:0", BOTH[1]], false, &[]),
    ] {
        let (lock, own) = (abandoned(value, Some(NUMBER)), daemon(500_000, true));
        let wait = plan::wait(&lock, Some(&voters(addresses)), Some(&own), &[VIP], |_| {
            is_here
        });
        let wait = wait.unwrap().unwrap();
        let queried: Vec<_> = wait.daemons.iter().map(|(host, _)| host).collect();
        assert_eq!(queried, expected, "{value} {addresses:?}");
        assert_eq!(
            wait.claim().to_string().contains("can only probe the VIP"),
            queried.is_empty()
        );
    }
}

#[test]
fn forced_failover_is_refused_when_no_vip_is_known() {
    let lock = abandoned("web1", Some(NUMBER));
    let wait = |daemon: Option<&GroupReport>| plan::wait(&lock, None, daemon, &[], |_| false);
    assert_eq!(wait(None), Err(Refusal::VipUnknown));
    for candidate in [true, false] {
        let addresses = vec![Address {
            address: VIP,
            prefix: 24,
            interface: "eth0".into(),
            held: false,
        }];
        let own = GroupReport {
            candidate,
            addresses,
            ..daemon(500_000, true)
        };
        let vips = wait(Some(&own)).unwrap().unwrap().vips;
        assert_eq!(vips[0].interface.is_some(), candidate);
    }
}
