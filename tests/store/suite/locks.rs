//! Tests of what docs/design/safety.md assumes of the sessions and the lock of one group.

use std::num::NonZero;
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, FailureKind, Successor, VotersChange};
use vip_core::election::candidate::Secret;
use vip_core::election::lock::LockState;
use vip_core::election::peer::{Datagram, Message};
use vip_core::election::session::SessionId;
use vip_core::election::voters::{ListNumber, MachineId, Voters};
use vip_elector::peers::wire::Key;
use vip_store::admin::Admin;
use vip_store::connection::BindingSettings;

use super::calls::{
    LIMIT, SESSION_NAME, candidates, holder, lead, lock, refusal, send_call, session,
};
use super::{Host, Server};

const KEY: &str = "vip/a";

fn acquire(session: &SessionId, index: u64) -> Call {
    Call::Change(Change::Acquire {
        session: session.clone(),
        index,
        voters: VotersChange::Ignored,
    })
}

fn release(session: &SessionId) -> Call {
    Call::Change(Change::Release {
        session: session.clone(),
        registered: true,
    })
}

/// A heartbeat datagram can carry only a session ID in UUID format. With any other format, no
/// heartbeat would be sent.
pub(super) async fn session_id_fits_into_heartbeat(server: impl Server) {
    let id = session(&Host::new(&server, "host1").group(KEY)).await;
    let datagram = Datagram {
        from: id.clone(),
        leader: id.clone(),
        sequence: 1,
        message: Message::LeaderQuery,
    };
    assert!(Key::new(&Secret([0; 32])).sign(&datagram).is_some(), "{id}");
}

pub(super) async fn session_can_be_found_and_renewed_until_destroyed(server: impl Server) {
    let [ours, theirs] = ["host1", "host2"].map(|value| Host::new(&server, value).group(KEY));
    let id = session(&ours).await;
    let find = || Call::FindSession {
        name: SESSION_NAME.to_owned(),
        id: Some(id.clone()),
    };
    let next_process = || Host::new(&server, "host1").group(KEY);
    assert_eq!(
        send_call(&next_process(), find()).await,
        Answer::Found(Some(id.clone()))
    );
    send_call(&ours, Call::RenewSession(id.clone())).await;
    send_call(&theirs, Call::Depose(id.clone())).await;
    assert_eq!(
        send_call(&next_process(), find()).await,
        Answer::Found(None)
    );
    let renewal = Call::RenewSession(id.clone());
    assert_eq!(
        refusal(&next_process(), renewal).await,
        FailureKind::SessionGone
    );
}

pub(super) async fn acquire_fails_if_lock_was_held_since_read(server: impl Server) {
    let [ours, theirs] = ["host1", "host2"].map(|value| Host::new(&server, value).group(KEY));
    let (s, t) = (session(&ours).await, session(&theirs).await);
    let (index, voters) = (None, VotersChange::Ignored);
    let mark = Call::Change(Change::MarkAbandoned { index, voters });
    send_call(&ours, mark.clone()).await;
    let before = lock(&ours).await.index().unwrap();
    lead(&theirs, &t).await;
    let held = lock(&ours).await.index().unwrap();
    assert_eq!(refusal(&ours, mark).await, FailureKind::Changed);
    assert_eq!(refusal(&ours, acquire(&s, held)).await, FailureKind::Held);
    assert_eq!(holder(&ours).await, Some(t.clone()));
    send_call(&theirs, release(&t)).await;
    assert_eq!(
        refusal(&ours, acquire(&s, before)).await,
        FailureKind::Changed
    );
    let LockState::Released { index } = lock(&ours).await else {
        panic!("a release must not be waited out")
    };
    send_call(&ours, acquire(&s, index)).await;
    assert_eq!(holder(&theirs).await, Some(s.clone()));
    // The old index must also be rejected if the intervening leader lost its session, and so wrote
    // nothing when its leadership ended.
    send_call(&theirs, Call::Depose(s)).await;
    let refused = refusal(&theirs, acquire(&t, index)).await;
    assert!(
        matches!(refused, FailureKind::Changed | FailureKind::LockDelayed),
        "{refused:?}"
    );
}

pub(super) async fn destroyed_session_does_not_leave_lock_cleanly_released(server: impl Server) {
    for (key, machine) in [("vip/a", None), ("vip/b", Some(MachineId(1)))] {
        let host = Host::new(&server, "host1");
        let ours = host.group_with(BindingSettings {
            machine,
            ..host.settings(key)
        });
        let theirs = Host::new(&server, "host2").group(key);
        let id = session(&ours).await;
        lead(&ours, &id).await;
        send_call(&theirs, Call::Depose(id)).await;
        let left = lock(&theirs).await;
        if let LockState::Abandoned { value, .. } = &left {
            assert_eq!(value, "host1");
        } else {
            // The key may be deleted only if voters are not in use. A leader with voters needs its
            // name in the key to reacquire the lock.
            assert_eq!((left, machine), (LockState::Missing, None));
        }
        assert_eq!(candidates(&theirs).await.candidates, []);
    }
}

pub(super) async fn handover_requires_lock_holder_and_registered_successor(server: impl Server) {
    let [ours, theirs] = ["host1", "host2"].map(|value| Host::new(&server, value).group(KEY));
    let (s, t) = (session(&ours).await, session(&theirs).await);
    let handover = |from: &SessionId| {
        Call::Change(Change::HandOver {
            session: from.clone(),
            registered: true,
            successor: Successor {
                session: t.clone(),
                value: "host2".to_owned(),
            },
            requested: false,
        })
    };
    lead(&ours, &s).await;
    assert_eq!(refusal(&ours, handover(&s)).await, FailureKind::Changed);
    send_call(&theirs, Call::Change(Change::RegisterCandidate(t.clone()))).await;
    refusal(&theirs, handover(&t)).await;
    refusal(&theirs, release(&t)).await;
    assert_eq!(holder(&theirs).await, Some(s.clone()));
    send_call(&ours, handover(&s)).await;
    let LockState::Held { by, value, .. } = lock(&theirs).await else {
        panic!("nobody has the lock")
    };
    assert_eq!((by, value.as_str()), (t, "host2"));
}

pub(super) async fn voter_list_changes_atomically_with_lock(server: impl Server) {
    let host = Host::new(&server, "host1");
    let machine = Some(MachineId(1));
    let group = host.group_with(BindingSettings {
        machine,
        ..host.settings(KEY)
    });
    let id = session(&group).await;
    lead(&group, &id).await;
    let index = lock(&group).await.index().unwrap();
    let list = |number| Voters {
        number: ListNumber(NonZero::new(number).unwrap()),
        lock_delay: Duration::from_secs(3),
        is_direct: false,
        unlisted_wait: Duration::from_secs(600),
        hosts: Vec::new(),
    };
    let write = |number| {
        Call::Change(Change::SetVoters {
            session: id.clone(),
            index,
            voters: Some(list(number)),
        })
    };
    send_call(&group, write(1)).await;
    assert_eq!(refusal(&group, write(2)).await, FailureKind::Changed);
    assert_eq!(lock(&group).await.list(), Some(list(1).number));
    assert_eq!(candidates(&group).await.voters.unwrap().voters, list(1));
    send_call(&group, release(&id)).await;
    assert_eq!(candidates(&group).await.voters, None);
}

pub(super) async fn takeover_fails_if_holder_has_written_since_read(server: impl Server) {
    let [ours, theirs] = [("host1", 1), ("host2", 2)].map(|(value, machine)| {
        let host = Host::new(&server, value);
        host.group_with(BindingSettings {
            machine: Some(MachineId(machine)),
            ..host.settings(KEY)
        })
    });
    let (s, t) = (session(&ours).await, session(&theirs).await);
    lead(&ours, &s).await;
    send_call(&theirs, Call::Change(Change::RegisterCandidate(t.clone()))).await;
    let write = |number, index| {
        Call::Change(Change::SetVoters {
            session: s.clone(),
            index,
            voters: Some(Voters {
                number: ListNumber(NonZero::new(number).unwrap()),
                lock_delay: Duration::from_millis(850),
                is_direct: true,
                unlisted_wait: Duration::from_secs(600),
                hosts: Vec::new(),
            }),
        })
    };
    let take_over = |index| {
        Call::Change(Change::TakeOver {
            holder: s.clone(),
            entry: Some("host1".to_owned()),
            index,
            session: Some(t.clone()),
        })
    };
    let seen = lock(&theirs).await.index().unwrap();
    send_call(&ours, write(1, seen)).await;
    let refused = refusal(&theirs, take_over(seen)).await;
    assert_eq!(refused, FailureKind::Changed);
    assert!(candidates(&theirs).await.voters.unwrap().voters.is_direct);

    let seen = lock(&theirs).await.index().unwrap();
    send_call(&theirs, take_over(seen)).await;
    refusal(&ours, write(2, seen)).await;
    assert_eq!(holder(&ours).await, Some(t));
    let group = candidates(&ours).await;
    assert_eq!((group.voters, group.candidates.len()), (None, 1));
    assert_eq!(server.sessions(), 2, "no session ends");
}

pub(super) async fn pending_switchover_request_is_not_overwritten(server: impl Server) {
    let host = Host::new(&server, "host1");
    let admin = server.admin();
    let request = |to| admin.request_switchover(KEY, Some(to), "ada@host1", LIMIT);
    request("host2").await.unwrap();
    assert_eq!(
        request("host3").await.unwrap_err().kind,
        FailureKind::Changed
    );
    let group = host.group(KEY);
    let found = candidates(&group).await.request.unwrap();
    assert_eq!(found.to.as_deref(), Some("host2"));
    send_call(
        &group,
        Call::Change(Change::DropSwitchover { index: found.index }),
    )
    .await;
    request("host3").await.unwrap();
}
