use std::sync::Arc;

use super::*;
use crate::operate::group::view::{HostRole, HostView, Lock};

fn host(name: &str, role: HostRole, priority: i32) -> HostView {
    HostView {
        host: name.to_owned(),
        role,
        since: None,
        node: None,
        priority: Some(priority),
        fit: true,
        health: "healthy".to_owned(),
        states: Vec::new(),
        drained: false,
        here: false,
    }
}

#[test]
fn rebalance_never_moves_vip_to_an_unhealthy_or_lower_priority_host() {
    let sick = HostView {
        fit: false,
        ..host("web5", HostRole::Candidate, 9)
    };
    let view = GroupView {
        entry: None,
        group: "vip/web".to_owned(),
        addresses: Vec::new(),
        leader: Some("web1".to_owned()),
        lock: Lock::Held,
        pause: None,
        switchover: None,
        hooks: Default::default(),
        last_move: None,
        voters: Vec::new(),
        members: Vec::new(),
        lock_delay_ms: None,
        is_direct: false,
        hosts: vec![
            host("web1", HostRole::Leader, 5),
            host("web2", HostRole::Candidate, 5),
            host("web3", HostRole::Candidate, 4),
            host("web4", HostRole::Candidate, 6),
            sick,
            host("web6", HostRole::Witness, 9),
            host("web7", HostRole::Candidate, 9),
        ],
        remarks: Vec::new(),
        faults: Vec::new(),
        verdict: Default::default(),
        unseen: Vec::new(),
        daemon: None,
        session: None,
        host_drains: Arc::default(),
        lacks_health_check: false,
        without_vip_manager: vec!["web7".to_owned()],
        leader_vip: None,
    };
    let placed = placement(&view).unwrap();
    assert_eq!(placed.leader, "web1");
    assert_eq!(placed.able, ["web2", "web4"]);

    // A leader without a priority is another program, which ignores switchover requests.
    let mut foreign = view;
    foreign.hosts[0].priority = None;
    assert_eq!(placement(&foreign), None);
}
