//! Tests of the keys below the trigger key (candidates and the switchover request), and of the
//! handover between candidates.

use std::net::SocketAddr;
use std::time::Duration;

use libtest_mimic::Trial;
use tokio::sync::watch;
use vip_core::election::call::{Answer, Call, Change, FailureKind, Successor};
use vip_core::election::candidate::{Candidate, Contact, GroupRead, Secret};
use vip_core::election::session::SessionId;
use vip_store::access::Access;
use vip_store::connection::BindingSettings;
use vip_store::consul::WATCH_TIMEOUT;
use vip_store::consul::kv::Entry;
use vip_store::consul::lock::LOCK_FLAG;

use crate::agent::Agent;
use crate::{Host, KEY, access, trial};

/// A lock-delay long enough that a test which waited for it by mistake would fail.
const LONG: Duration = Duration::from_secs(30);

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "candidates_are_visible_to_all_hosts",
            candidates_are_visible_to_all_hosts,
        ),
        trial(
            "candidate_entry_is_deleted_with_its_session",
            candidate_entry_is_deleted_with_its_session,
        ),
        trial(
            "member_entry_is_stored_without_a_session",
            member_entry_is_stored_without_a_session,
        ),
        trial(
            "handover_is_a_single_consul_transaction",
            handover_is_a_single_consul_transaction,
        ),
        trial(
            "switchover_request_withdrawn_too_late_is_still_carried_out",
            switchover_request_withdrawn_too_late_is_still_carried_out,
        ),
        trial(
            "refused_handover_leaves_keys_unchanged",
            refused_handover_leaves_keys_unchanged,
        ),
    ]
}

async fn candidates_are_visible_to_all_hosts() {
    let agent = Agent::server();
    let access = access(&[agent.url()]);
    let (one, two) = (host(&access, "host 1", 7), host(&access, "host2", -7));
    let (s1, s2) = (one.session("one").await, two.session("two").await);

    let empty = group(&two, 0).await;
    assert_eq!((empty.candidates, empty.request), (Vec::new(), None));
    assert!(empty.index > 0);

    // Registering the first candidate must wake a pending watch.
    let watch = group(&two, empty.index);
    let register = async {
        tokio::task::yield_now().await;
        one.done(Call::Change(Change::RegisterCandidate(s1.clone())))
            .await;
    };
    let (mut seen, ()) = tokio::join!(watch, register);
    // A watch on a prefix without keys also wakes for unrelated keys, so its first response may not
    // contain the candidate yet.
    while seen.candidates.is_empty() {
        seen = group(&two, seen.index).await;
    }
    assert_eq!(seen.candidates, [candidate("host 1", &s1, 7)]);

    two.done(Call::Change(Change::RegisterCandidate(s2.clone())))
        .await;
    // Registering again, as a retry after a lost response would, must succeed.
    two.done(Call::Change(Change::RegisterCandidate(s2.clone())))
        .await;
    // Keys that vip-elector did not write must be ignored.
    put(&agent, "candidates/stranger", "{}");
    put(&agent, "notes", "hello");
    let garbage = one.session("garbage").await;
    let path = format!("kv/{}/candidates/garbage?acquire={garbage}", encoded(KEY));
    assert_eq!(agent.request("PUT", &path, "?").trim(), "true");
    put(&agent, "switchover", " host2\n");
    let seen = group(&one, 0).await;
    let both = [candidate("host 1", &s1, 7), candidate("host2", &s2, -7)];
    assert_eq!(seen.candidates, both);
    let request = seen.request.unwrap();
    assert_eq!(request.to.as_deref(), Some("host2"));

    let stale = Call::Change(Change::DropSwitchover {
        index: request.index - 1,
    });
    one.fails(stale, FailureKind::Changed).await;
    assert_eq!(group(&one, 0).await.request, Some(request.clone()));
    let seen = Call::Change(Change::DropSwitchover {
        index: request.index,
    });
    one.done(seen.clone()).await;
    assert_eq!(group(&one, 0).await.request, None);
    one.fails(seen, FailureKind::Changed).await;
}

async fn candidate_entry_is_deleted_with_its_session() {
    let agent = Agent::server();
    let access = access(&[agent.url()]);
    let host = host(&access, "host1", 0);
    let first = host.session("first").await;
    host.done(Call::Change(Change::RegisterCandidate(first.clone())))
        .await;
    let second = host.session("second").await;
    host.fails(
        Call::Change(Change::RegisterCandidate(second.clone())),
        FailureKind::Held,
    )
    .await;
    host.fails(
        Call::Change(Change::UnregisterCandidate(second.clone())),
        FailureKind::Changed,
    )
    .await;

    // After the candidate entry is deleted explicitly, alone or together with the lock, another
    // session can register at once. A lock-delay would outlast this test.
    host.done(Call::Change(Change::UnregisterCandidate(first.clone())))
        .await;
    assert_eq!(group(&host, 0).await.candidates, []);
    host.done(Call::Change(Change::RegisterCandidate(second.clone())))
        .await;
    host.lead(&second).await;
    host.done(Call::Change(Change::Release {
        session: second.clone(),
        registered: true,
    }))
    .await;
    assert_eq!(group(&host, 0).await.candidates, []);
    assert_eq!(host.entry().await.session, None);
    host.done(Call::DestroySession(second)).await;
    host.done(Call::Change(Change::RegisterCandidate(first.clone())))
        .await;

    // When a session is destroyed, its candidate entry is deleted, and the name cannot be
    // registered again until the lock-delay has passed.
    let before = group(&host, 0).await;
    assert_eq!(before.candidates.len(), 1);
    host.done(Call::DestroySession(first)).await;
    assert_eq!(group(&host, before.index).await.candidates, []);
    let third = host.session("third").await;
    host.fails(
        Call::Change(Change::RegisterCandidate(third)),
        FailureKind::LockDelayed,
    )
    .await;
}

async fn handover_is_a_single_consul_transaction() {
    let agent = Agent::server();
    let access = access(&[agent.url()]);
    let (one, two) = (host(&access, "host1", 0), host(&access, "host 2", 0));
    let (s1, s2) = (one.session("one").await, two.session("two").await);
    one.lead(&s1).await;
    one.done(Call::Change(Change::RegisterCandidate(s1.clone())))
        .await;
    two.done(Call::Change(Change::RegisterCandidate(s2.clone())))
        .await;
    put(&agent, "switchover", "host 2");

    let read = two.read().await;
    let watch = two
        .binding
        .call(Call::Watch { index: read.index }, WATCH_TIMEOUT);
    let hand_over = async {
        tokio::task::yield_now().await;
        one.done(Call::Change(Change::HandOver {
            session: s1.clone(),
            registered: true,
            successor: successor("host 2", &s2),
            requested: true,
        }))
        .await;
    };
    let (woken, ()) = tokio::join!(watch, hand_over);
    let held = two.entry().await;
    assert_eq!(
        held,
        Entry {
            value: Some(b"host 2".to_vec()),
            flags: LOCK_FLAG,
            session: Some(s2.clone()),
            create_index: held.create_index,
            modify_index: held.modify_index,
        }
    );
    match woken {
        Ok(Answer::Lock(seen)) => assert_eq!(seen.state.holder(), Some(&s2)),
        other => panic!("{other:?}"),
    }
    // The old leader's candidate entry and the switchover request were deleted in the same commit,
    // so the index matches the lock's.
    let after = group(&two, 0).await;
    assert_eq!(
        after,
        GroupRead {
            index: held.modify_index,
            candidates: vec![candidate("host 2", &s2, 0)],
            request: None,
            drained: Vec::new(),
            voters: None,
            witnesses: Vec::new(),
            versions: vec![(s2.clone(), env!("CARGO_PKG_VERSION").to_owned())],
            reports: Vec::new(),
            vip_keys: Default::default(),
            pause: Default::default(),
            known: Vec::new(),
            members: Vec::new(),
            vips: Default::default(),
        }
    );

    // The previous leader can no longer restore or release the lock, and destroying its session
    // does not affect the new leader.
    one.fails(Call::Change(Change::Restore(s1.clone())), FailureKind::Held)
        .await;
    one.fails(crate::release(s1.clone()), FailureKind::Changed)
        .await;
    one.done(Call::DestroySession(s1)).await;
    assert_eq!(two.entry().await, held);
    // The previous leader can register again and be handed the lock back without any lock-delay.
    let s3 = one.session("three").await;
    one.done(Call::Change(Change::RegisterCandidate(s3.clone())))
        .await;
    two.done(Call::Change(Change::HandOver {
        session: s2,
        registered: false,
        successor: successor("host1", &s3),
        requested: false,
    }))
    .await;
    assert_eq!(two.entry().await.session, Some(s3));
    assert_eq!(group(&two, 0).await.candidates.len(), 2);
}

/// Ctrl-C on `switchover` deletes the request, possibly after the leader has already removed its
/// VIP. The handover must then still succeed.
async fn switchover_request_withdrawn_too_late_is_still_carried_out() {
    let agent = Agent::server();
    let access = access(&[agent.url()]);
    let (one, two) = (host(&access, "host1", 0), host(&access, "host2", 0));
    let (s1, s2) = (one.session("one").await, two.session("two").await);
    one.lead(&s1).await;
    two.done(Call::Change(Change::RegisterCandidate(s2.clone())))
        .await;
    assert_eq!(group(&one, 0).await.request, None);
    one.done(Call::Change(Change::HandOver {
        session: s1,
        registered: false,
        successor: successor("host2", &s2),
        requested: true,
    }))
    .await;
    assert_eq!(two.entry().await.session, Some(s2));
}

async fn refused_handover_leaves_keys_unchanged() {
    let agent = Agent::server();
    let access = access(&[agent.url()]);
    let (one, two) = (host(&access, "host1", 0), host(&access, "host2", 0));
    let (s1, s2) = (one.session("one").await, two.session("two").await);
    let (other, dead) = (two.session("other").await, two.session("dead").await);
    let ghost = host(&access, "ghost", 0);
    ghost
        .done(Call::Change(Change::RegisterCandidate(dead.clone())))
        .await;
    ghost.done(Call::DestroySession(dead.clone())).await;
    one.lead(&s1).await;
    one.done(Call::Change(Change::RegisterCandidate(s1.clone())))
        .await;
    two.done(Call::Change(Change::RegisterCandidate(s2.clone())))
        .await;
    put(&agent, "switchover", "host2");

    let from = |session: &SessionId, successor, requested| {
        Call::Change(Change::HandOver {
            session: session.clone(),
            registered: true,
            successor,
            requested,
        })
    };
    let (to_two, request) = (successor("host2", &s2), true);
    let all = || agent.get(&format!("kv/{}?recurse", encoded(KEY)));
    let before = all();
    assert_eq!(before.as_array().map(Vec::len), Some(4), "{before}");
    for (what, call, kind) in [
        (
            "an entry of another session",
            from(&s1, successor("host2", &other), request),
            FailureKind::Changed,
        ),
        (
            "no entry",
            from(&s1, successor("host3", &other), request),
            FailureKind::Changed,
        ),
        // The successor's session is dead. The error must not be `SessionGone`, which the leader
        // would take to mean its own session.
        (
            "a dead session",
            from(&s1, successor("ghost", &dead), request),
            FailureKind::Changed,
        ),
        (
            "not the holder's",
            from(&other, to_two.clone(), request),
            FailureKind::Held,
        ),
    ] {
        one.fails(call, kind).await;
        assert_eq!(all(), before, "{what}");
    }

    // With the correct sessions, the same handover succeeds.
    one.done(from(&s1, to_two.clone(), request)).await;
    assert_ne!(all(), before);
    // Once the leader's session is destroyed, an otherwise valid handover must fail.
    let s3 = one.session("three").await;
    one.done(Call::Change(Change::RegisterCandidate(s3.clone())))
        .await;
    two.done(Call::DestroySession(s2.clone())).await;
    let late = from(&s2, successor("host1", &s3), false);
    two.fails(late, FailureKind::LockDelayed).await;
    assert_eq!(two.read().await.entry, None);
}

async fn member_entry_is_stored_without_a_session() {
    let agent = Agent::server();
    let one = host(&access(&[agent.url()]), "host 1", 0);
    one.done(Call::Change(Change::RegisterMember)).await;
    let member = group(&one, 0).await.members.remove(0);
    assert_eq!(
        (&*member.value, member.contact),
        ("host 1", contact("host 1"))
    );
    let delete = |index| {
        Call::Change(Change::UnregisterMember {
            value: member.value.clone(),
            index,
        })
    };
    one.fails(delete(member.index - 1), FailureKind::Changed)
        .await;
    one.done(delete(member.index)).await;
    assert_eq!(group(&one, 0).await.members, []);
}

fn host(access: &Access, value: &str, priority: i32) -> Host {
    Host::of(
        access,
        BindingSettings {
            priority,
            contact: watch::channel(Some(contact(value))).1,
            ..crate::binding_settings(value, LONG)
        },
    )
}

fn candidate(value: &str, session: &SessionId, priority: i32) -> Candidate {
    Candidate {
        value: value.to_owned(),
        session: session.clone(),
        priority,
        lock_delay: LONG,
        contact: Some(contact(value)),
        machine: None,
        addresses: None,
    }
}

/// Returns a heartbeat address and secret derived from `value`, so that each host has its own.
fn contact(value: &str) -> Contact {
    let byte = value.bytes().fold(0, u8::wrapping_add);
    Contact {
        address: SocketAddr::from(([10, 0, 0, byte], 8547)),
        secret: Secret([byte; 32]),
    }
}

fn successor(value: &str, session: &SessionId) -> Successor {
    Successor {
        session: session.clone(),
        value: value.to_owned(),
    }
}

async fn group(host: &Host, index: u64) -> GroupRead {
    let watch = Call::WatchGroup { index };
    match host.binding.call(watch, WATCH_TIMEOUT).await {
        Ok(Answer::Group(read)) => read,
        other => panic!("{other:?}"),
    }
}

/// Writes a key below the trigger key, as an operator does.
fn put(agent: &Agent, name: &str, value: &str) {
    let key = format!("{KEY}/{name}");
    agent.cli("", &["kv", "put", &key, value]).unwrap();
}

fn encoded(key: &str) -> String {
    key.replace(' ', "%20")
}
