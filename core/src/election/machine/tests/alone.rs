//! Tests of a leader that is warned that the store is about to lose its quorum.

use super::takeover::ours;
use super::vouching::{guarded, left, silence, voter, with_support, written};
use super::*;
use crate::election::candidate::{QUORUM_ENDS, Request};
use crate::election::health::Health;
use crate::election::voters::{ListNumber, UNLISTED_WAIT, Voters};

/// A leader, and the state of its lock in the simulated store.
struct Site {
    bench: Bench,
    index: u64,
    number: Option<ListNumber>,
    /// The last voter list that the leader has written.
    list: Option<Voters>,
}

impl Site {
    fn with_support() -> Self {
        let (mut bench, number) = with_support();
        bench.step(Event::Moved(voter(1).contact));
        let mut site = Self {
            bench,
            index: 9,
            number: Some(number),
            list: None,
        };
        site.run(ms(3_000), &[2, 3]);
        site
    }

    fn alone() -> Self {
        let mut site = Self::with_support();
        site.warn();
        site.run(ms(3_000), &[]);
        site
    }

    fn warn(&mut self) {
        let request = Request {
            index: 100,
            to: Some(QUORUM_ENDS.to_owned()),
        };
        self.bench
            .answer_group(100, vec![ours(), voter(2)], Some(request));
    }

    /// Advances time while the store responds, and while `hosts` vouch for the leader.
    fn run(&mut self, time: Duration, hosts: &[u8]) {
        let end = self.bench.now + time;
        while self.bench.now < end {
            for (_, call) in self.bench.in_flight.clone() {
                if let Call::Change(Change::SetVoters { voters, .. }) = call {
                    self.number = voters.as_ref().map(|list| list.number);
                    (self.index, self.list) = (self.index + 1, voters);
                    self.bench.answer(Kind::SetVoters, Ok(Answer::Done));
                }
            }
            self.confirm(hosts);
        }
    }

    fn confirm(&mut self, hosts: &[u8]) {
        silence(&mut self.bench, ms(100), hosts);
        if self.bench.has_request(Kind::Read) {
            self.bench.answer_read(match self.number {
                Some(number) => guarded(self.index, "ours", number),
                None => held(self.index, "ours"),
            });
        }
    }

    fn listed(&self) -> Vec<&str> {
        let hosts = self.list.iter().flat_map(|list| &list.hosts);
        hosts.map(|host| host.value.as_str()).collect()
    }
}

#[test]
fn lone_leader_keeps_vip_for_limited_time_during_planned_store_outage() {
    let mut site = Site::alone();
    assert_eq!(site.listed(), ["web1"]);
    assert!(site.bench.has_request(Kind::DropSwitchover));
    site.bench.advance(UNLISTED_WAIT - ms(10_000));
    assert!(site.bench.leads());
    site.bench.advance(ms(4_000));
    assert!(!site.bench.leads());
}

#[test]
fn lone_leader_loses_vip_during_unplanned_store_outage() {
    let mut site = Site::with_support();
    site.run(ms(4_000), &[]);
    assert_eq!(site.list, None);
    site.bench.advance(D);
    assert!(!site.bench.leads());
}

#[test]
fn leader_cannot_extend_its_lease_alone_until_store_has_recorded_that_mode() {
    let mut site = Site::with_support();
    site.run(ms(4_000), &[]);
    site.warn();
    (0..20).for_each(|_| site.confirm(&[]));
    assert_eq!(written(&site.bench).unwrap().1, ["web1"]);
    site.bench.advance(D);
    assert!(!site.bench.leads() && !site.bench.has_request(Kind::DropSwitchover));
}

#[test]
fn leader_acknowledges_store_outage_announcement_by_deleting_it() {
    let mut site = Site::with_support();
    site.warn();
    site.run(ms(1_000), &[2]);
    assert!(!site.bench.has_request(Kind::DropSwitchover));
    site.run(ms(2_000), &[2]);
    assert!(site.bench.has_request(Kind::DropSwitchover));
    assert_eq!(site.listed(), ["web1", "web2"]);
    site.run(ms(4_000), &[]);
    assert_eq!(site.list, None);
}

#[test]
fn leader_ends_preparation_for_store_outage_if_announced_quorum_loss_does_not_happen() {
    let mut site = Site::alone();
    site.run(ms(30_000), &[]);
    assert_eq!(site.list, None);
}

#[test]
fn lone_leader_stops_extending_its_own_lease_once_a_peer_returns() {
    let mut site = Site::alone();
    (0..20).for_each(|_| site.confirm(&[2]));
    assert_eq!(written(&site.bench).unwrap().1, ["web1", "web2"]);
    site.bench.advance(D);
    assert!(!site.bench.leads());
}

#[test]
fn lone_leader_survives_session_expiry_during_planned_store_outage() {
    let Site {
        mut bench,
        index,
        number,
        ..
    } = Site::alone();
    bench.advance(ms(1_500));
    bench.answer_read(left(index + 1, "web1", number));
    bench.advance(D * 2);
    assert!(bench.leads() && bench.has_request(Kind::DestroySession));
    bench.step(Event::Health(Health::Bad("it is ill".into())));
    assert!(!bench.leads());
}

#[test]
fn leader_retries_failed_deletion_of_store_outage_announcement() {
    let mut site = Site::alone();
    site.bench
        .answer(Kind::DropSwitchover, Err(failure(FailureKind::Unavailable)));
    site.run(ms(2_000), &[]);
    assert!(site.bench.has_request(Kind::DropSwitchover));
}
