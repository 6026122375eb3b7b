//! Tests of a process that has no session record on disk, but finds the previous process's
//! candidate entry.

use std::net::SocketAddr;

use super::*;
use crate::election::candidate::{Candidate, Secret};

fn contact(host: u8, process: u8) -> Contact {
    Contact {
        address: SocketAddr::from(([10, 0, 0, host], 8547)),
        secret: Secret([process; 32]),
    }
}

fn entry(value: &str, contact: Contact, session: &str) -> Candidate {
    Candidate {
        value: value.to_owned(),
        session: SessionId::new(session),
        priority: 0,
        lock_delay: D,
        contact: Some(contact),
        machine: None,
        addresses: None,
    }
}

/// Returns process 1 on host 1 (`web1`), after it has read the candidate entry `entry`.
fn seeing(entry: Candidate) -> Bench {
    let options = Options {
        candidates: true,
        first_contact: Some(contact(1, 1)),
        ..Options::default()
    };
    Bench::with(options, vec![entry])
}

#[test]
fn host_destroys_old_session_registered_under_its_own_name_and_address() {
    let bench = seeing(entry("web1", contact(1, 0), "old"));
    let old = SessionId::new("old");
    let destroys = |(_, call): &(_, Call)| *call == Call::DestroySession(old.clone());
    assert!(bench.in_flight.iter().any(destroys));
    assert_eq!(bench.machine.status().predecessor, Some(old));
}

#[test]
fn cleanup_of_old_sessions_spares_those_of_other_machines_and_of_the_current_process() {
    for entry in [
        entry("web1", contact(2, 0), "clone"),
        entry("web2", contact(1, 0), "neighbour"),
        entry("web1", contact(1, 1), "shared"),
    ] {
        assert!(
            !seeing(entry.clone()).has_request(Kind::DestroySession),
            "{entry:?}"
        );
    }
}

#[test]
fn restarted_daemon_retries_destroying_its_previous_session() {
    let mut bench = seeing(entry("web1", contact(1, 0), "old"));
    bench.answer(Kind::DestroySession, Err(failure(FailureKind::Unavailable)));
    bench.answer(Kind::RegisterCandidate, Err(failure(FailureKind::Held)));
    assert!(bench.has_request(Kind::DestroySession));
}

#[test]
fn host_that_remembers_its_previous_session_does_not_search_for_leftover_sessions() {
    let mut bench = seeing(entry("web2", contact(2, 0), "theirs"));
    let params = &mut bench.machine.core.params;
    params.options.first_contact = Some(contact(1, 1));
    params.previous_session = adoptable();
    bench.advance(ms(20));
    bench.answer_group(7, vec![entry("web1", contact(1, 0), "old")], None);
    assert!(!bench.has_request(Kind::DestroySession));
}

#[test]
fn daemon_does_not_destroy_session_of_newer_daemon_with_same_name() {
    let mut bench = seeing(entry("web2", contact(2, 0), "theirs"));
    bench.advance(ms(20));
    bench.answer_group(7, vec![entry("web1", contact(1, 0), "twin")], None);
    assert!(!bench.has_request(Kind::DestroySession));
}
