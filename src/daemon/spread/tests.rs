use std::sync::Arc;
use std::time::SystemTime;

use vip_core::election::lease::{Lease, LeaseTerms};
use vip_core::election::session::SessionId;
use vip_core::election::status::{Holder, Phase};
use vip_core::election::time::Timestamp;

use super::*;
use crate::status::snapshot::About;
use crate::status::takeover::Obstacles;

pub(in crate::daemon) const OWN: &str = "web1";

/// Returns the state of a group that `leader` leads, as `OWN` sees it.
pub(in crate::daemon) fn group(number: usize, leader: &str, ready: &[&str]) -> Snapshot {
    let terms = LeaseTerms::companion(Duration::from_secs(1), Duration::from_secs(10));
    let about = About {
        group: format!("vips/{number}"),
        value: OWN.to_owned(),
        priority: 0,
        terms,
        vips: Vec::new(),
        address_counters: Arc::default(),
        hooks: Arc::default(),
        obstacles: Obstacles::default(),
    };
    let mut group = Snapshot::new(about, SystemTime::UNIX_EPOCH, Timestamp::ZERO);
    if leader == OWN {
        group.role = Role::Leader;
        group.status.phase = Phase::Leading(Lease::new(terms, Timestamp::ZERO));
    } else {
        group.status.holder = Some(Holder {
            session: SessionId::new("theirs"),
            value: leader.to_owned(),
        });
    }
    group.ready = ready.iter().map(|host| ((*host).to_owned(), 0)).collect();
    group
}

fn look(balancer: &mut Balancer, now: Instant, groups: &[Snapshot]) -> Vec<Move> {
    balancer.see(now, groups);
    balancer.plan(now, groups)
}

#[test]
fn a_group_that_was_moved_here_on_purpose_stays() {
    let hosts = [OWN, "web2"];
    let mut groups: Vec<_> = (0..40).map(|number| group(number, OWN, &hosts)).collect();
    for group in &mut groups {
        group.since = SystemTime::now();
    }
    let mut balancer = Balancer::default();
    let start = Instant::now();
    look(&mut balancer, start, &groups);
    assert_eq!(look(&mut balancer, start + SETTLED, &groups), []);
}

#[test]
fn a_settled_host_gets_some_groups_at_a_time_and_none_twice() {
    let hosts = [OWN, "web2"];
    let groups: Vec<_> = (0..40).map(|number| group(number, OWN, &hosts)).collect();
    let mut balancer = Balancer::default();
    let start = Instant::now();
    assert_eq!(look(&mut balancer, start, &groups), [], "it has just come");
    let first = look(&mut balancer, start + SETTLED, &groups);
    assert_eq!(first.len(), 2, "20 should move");
    assert!(first.iter().all(|one| one.from == OWN && one.to == "web2"));
    // The handovers were refused. Other groups get their turn.
    let second = look(&mut balancer, start + SETTLED + PACE, &groups);
    assert_eq!(second.len(), 2);
    assert!(second.iter().all(|one| !first.contains(one)));
}

#[test]
fn a_host_hands_over_only_what_it_leads() {
    let hosts = [OWN, "web2", "web3"];
    let groups: Vec<_> = (0..9).map(|number| group(number, "web2", &hosts)).collect();
    let mut balancer = Balancer::default();
    let start = Instant::now();
    look(&mut balancer, start, &groups);
    assert_eq!(look(&mut balancer, start + SETTLED, &groups), []);
}

#[test]
fn a_better_host_keeps_its_groups() {
    let mut groups: Vec<_> = (0..9).map(|number| group(number, OWN, &[])).collect();
    for group in &mut groups {
        group.ready = [(OWN.to_owned(), 10), ("web2".to_owned(), 0)].into();
    }
    let mut balancer = Balancer::default();
    let start = Instant::now();
    look(&mut balancer, start, &groups);
    assert_eq!(look(&mut balancer, start + SETTLED, &groups), []);
}
