//! Tests of what the groups of one process do together.

use std::time::Duration;

use tokio::time::timeout;
use vip_core::election::call::{Answer, Call, Change, FailureKind, Successor, VotersChange};
use vip_core::election::lock::LockState;
use vip_store::Store;
use vip_store::connection::BindingSettings;

use super::calls::{
    LIMIT, candidates, holder, is_vacant, lead, lock, read, refusal, send_call, session,
};
use super::{Host, Server};

pub(super) async fn shared_session_survives_until_last_group_leaves<S: Server>(server: S) {
    let has_ended = |lock: LockState| match S::HAS_LOCK_APART {
        true => matches!(lock, LockState::Abandoned { value, .. } if value == "host1"),
        false => lock == LockState::Missing,
    };
    let host = Host::new(&server, "host1");
    let (a, b) = (host.group("vip/a"), host.group("vip/b"));
    let longer = host.group_with(BindingSettings {
        ttl: Duration::from_secs(20),
        ..host.settings("vip/c")
    });
    let (s, t, u) = tokio::join!(session(&a), session(&b), session(&longer));
    assert_eq!(s, t);
    assert_ne!(s, u, "only groups with the same settings share a session");
    assert_eq!(server.sessions(), 2);
    tokio::join!(lead(&a, &s), lead(&b, &s));

    // A group that has released the lock never gets the same session again. The other group keeps
    // it.
    let release = Call::Change(Change::Release {
        session: s.clone(),
        registered: true,
    });
    send_call(&a, release).await;
    send_call(&a, Call::DestroySession(s.clone())).await;
    assert_eq!(holder(&b).await, Some(s.clone()));
    let next = session(&a).await;
    assert_ne!(next, s);
    lead(&a, &next).await;
    assert_eq!(server.sessions(), 3);

    // Without a release, the group detaches from the session, and the key does not look as if it
    // had been released cleanly.
    send_call(&b, Call::Change(Change::UnregisterCandidate(s.clone()))).await;
    send_call(&a, Call::DestroySession(next.clone())).await;
    let why = "nobody else had that one, so it was destroyed";
    assert!(has_ended(lock(&a).await), "{why}");
    let c = host.group("vip/d");
    assert_eq!(session(&c).await, s);
    lead(&c, &s).await;
    send_call(&c, Call::DestroySession(s.clone())).await;
    assert!(is_vacant(&c).await);
    assert_eq!(candidates(&c).await.candidates, []);
    assert_eq!(holder(&b).await, Some(s.clone()));

    // The last group that uses the session destroys it.
    send_call(&b, Call::DestroySession(s)).await;
    assert!(has_ended(lock(&b).await));
    assert_eq!(server.sessions(), 1);
}

pub(super) async fn rejected_change_does_not_fail_rest_of_batch(server: impl Server) {
    let (ours, theirs) = (Host::new(&server, "host1"), Host::new(&server, "host2"));
    let keys = ["vip/a", "vip/b", "vip/c", "vip/d"];
    let groups = keys.map(|key| ours.group(key));
    let others = keys.map(|key| theirs.group(key));
    let s = session(&groups[0]).await;
    for group in &groups {
        assert_eq!(session(group).await, s);
        lead(group, &s).await;
    }
    let t = session(&others[0]).await;
    for other in &others[1..] {
        session(other).await;
        // Skipping the first group leaves it without a successor, so its handover must fail.
        send_call(other, Call::Change(Change::RegisterCandidate(t.clone()))).await;
    }
    let handover = Call::Change(Change::HandOver {
        session: s.clone(),
        registered: true,
        successor: Successor {
            session: t.clone(),
            value: "host2".to_owned(),
        },
        requested: false,
    });
    let [a, b, c, d] = &groups;
    let results = tokio::join!(
        a.call(handover.clone(), LIMIT),
        b.call(handover.clone(), LIMIT),
        c.call(handover.clone(), LIMIT),
        d.call(handover.clone(), LIMIT)
    );
    assert_eq!(results.0.unwrap_err().kind, FailureKind::Changed);
    for result in [results.1, results.2, results.3] {
        assert_eq!(result, Ok(Answer::Done));
    }
    assert_eq!(holder(a).await, Some(s));
    let mut changed = Vec::new();
    for group in [b, c, d] {
        let state = lock(group).await;
        assert_eq!(state.holder(), Some(&t));
        changed.push(state.index());
    }
    changed.dedup();
    assert_eq!(changed.len(), 1, "in one transaction");
}

pub(super) async fn shared_prefix_watch_wakes_only_changed_group<S: Server>(server: S) {
    let host = Host::new(&server, "host1");
    let groups = ["vip/a", "vip/b", "vip/c"].map(|key| host.group(key));
    let [a, b, _] = &groups;
    let s = session(a).await;
    session(b).await;
    assert_eq!(candidates(a).await.candidates, []);
    lead(a, &s).await;
    let known = read(a).await.index;
    let [below] = candidates(a).await.candidates.try_into().unwrap();
    assert_eq!((below.value.as_str(), below.session), ("host1", s.clone()));

    // A watch is only woken up by changes of its own group's keys.
    let watch = |group, index| send_call(group, Call::Watch { index });
    let through = |group, index| send_call(group, Call::WatchThroughLeader { index });
    server.put("vip/b", "b");
    assert!(matches!(watch(b, 1).await, Answer::Lock(read) if read.state != LockState::Missing));
    assert!(
        timeout(Duration::from_millis(500), watch(a, known))
            .await
            .is_err(),
        "woken by another's key"
    );
    let changes = async {
        tokio::task::yield_now().await;
        server.put("vip/a", "overwritten");
    };
    let (one, other, ()) = tokio::join!(watch(a, known), through(a, known), changes);
    for seen in [one, other] {
        let Answer::Lock(seen) = seen else {
            panic!("{seen:?}")
        };
        assert!(seen.index > known);
        let LockState::Held { by, value, .. } = seen.state else {
            panic!("{seen:?}")
        };
        assert_eq!((by, value.as_str()), (s.clone(), "overwritten"));
    }

    // A watch also sees that a key is deleted.
    let index = read(a).await.index;
    let goes = async {
        tokio::task::yield_now().await;
        server.delete("vip/a");
    };
    let (gone, ()) = tokio::join!(watch(a, index), goes);
    let Answer::Lock(gone) = gone else {
        panic!("{gone:?}")
    };
    assert!(gone.index > index);
    match S::HAS_LOCK_APART {
        true => assert!(matches!(
            gone.state,
            LockState::Held {
                is_marked: false,
                ..
            }
        )),
        false => assert_eq!(gone.state, LockState::Missing),
    }
}

/// If an acquire was never answered and arrives late, it fails, because the group that detached has
/// changed the key.
pub(super) async fn delayed_acquire_fails_after_group_leaves_session(server: impl Server) {
    let host = Host::new(&server, "host1");
    let (a, b) = (host.group("vip/a"), host.group("vip/b"));
    let s = session(&a).await;
    session(&b).await;
    send_call(
        &a,
        Call::Change(Change::MarkAbandoned {
            index: None,
            voters: VotersChange::Ignored,
        }),
    )
    .await;
    let index = lock(&a).await.index().unwrap();
    let late = Call::Change(Change::Acquire {
        session: s.clone(),
        index,
        voters: VotersChange::Ignored,
    });
    // Simulate a lost acquire: the group abandons the call, and the store gets the request only
    // after the group has left the session.
    let unanswered = futures_util::FutureExt::now_or_never(a.call(late.clone(), LIMIT));
    assert_eq!(unanswered, None);
    send_call(&a, Call::DestroySession(s.clone())).await;
    assert_eq!(refusal(&a, late).await, FailureKind::Changed);
    assert!(is_vacant(&a).await);
    // A group that has sent no acquire does not change its key when it leaves the session.
    let c = host.group("vip/c");
    assert_eq!(session(&c).await, s);
    let (index, voters) = (None, VotersChange::Ignored);
    send_call(&c, Call::Change(Change::MarkAbandoned { index, voters })).await;
    let before = lock(&c).await;
    send_call(&c, Call::DestroySession(s)).await;
    assert_eq!(lock(&c).await, before);
    assert_eq!(server.sessions(), 1);
}
