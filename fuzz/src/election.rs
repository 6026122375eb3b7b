//! The election's store calls, and the invariants that their results must satisfy on both Consul
//! and etcd.

use std::time::Duration;

use tokio::sync::watch;
use vip_core::election::call::{Answer, Call, Change, Successor, VotersChange};
use vip_core::election::candidate::{Contact, GroupRead, Secret};
use vip_core::election::session::SessionId;
use vip_store::connection::BindingSettings;

use crate::text::assert_name;

/// The longest lock-delay that Consul allows (`MaxLockDelay`).
pub(crate) const LONGEST_LOCK_DELAY: Duration = Duration::from_secs(60);

pub(crate) fn assert_answer(answer: &Answer) {
    match answer {
        Answer::Created(id) => assert_name(id.as_str()),
        Answer::Found(id) => {
            if let Some(id) = id {
                assert_name(id.as_str());
            }
        }
        Answer::LockDelay(time) => assert!(time.is_none_or(|time| time <= LONGEST_LOCK_DELAY)),
        Answer::Lock(read) => {
            assert!(read.index > 0);
            if let Some(holder) = read.state.holder() {
                assert_name(holder.as_str());
            }
        }
        Answer::Group(group) => assert_group(group),
        Answer::Done => {}
    }
}

fn assert_group(group: &GroupRead) {
    assert!(group.index > 0);
    assert!(group.candidates.len() <= 256);
    for candidate in &group.candidates {
        assert_name(&candidate.value);
        assert!(!candidate.value.contains('/'));
        assert_name(candidate.session.as_str());
        assert!(candidate.lock_delay <= LONGEST_LOCK_DELAY);
    }
    if let Some(to) = group
        .request
        .as_ref()
        .and_then(|request| request.to.as_ref())
    {
        assert_name(to);
    }
}

pub(crate) fn binding_settings() -> BindingSettings {
    BindingSettings {
        key: "service/db/leader".to_owned(),
        value: "web1".to_owned(),
        ttl: Duration::from_secs(10),
        lock_delay: Duration::from_secs(3),
        session_lock_delay: Duration::from_secs(3),
        check_id: Some("vip-http".to_owned()),
        priority: 0,
        contact: watch::channel(Some(Contact {
            address: ([192, 0, 2, 1], 8547).into(),
            secret: Secret([7; 32]),
        }))
        .1,
        liveness_ttl: Some(Duration::from_secs(3)),
        machine: None,
        witness: false,
        shares_heartbeats: true,
    }
}

/// Maps a byte to a store call. The letters from `a` onwards select the calls in order, and other
/// bytes wrap around.
pub(crate) fn calls(choice: u8, [ours, theirs]: [SessionId; 2]) -> Call {
    let name = "vip-elector web1 0".to_owned();
    match choice.wrapping_sub(b'a') % 21 {
        0 => Call::CreateSession {
            name,
            liveness: true,
        },
        1 => Call::FindSession { name, id: None },
        2 => Call::RenewSession(ours),
        3 => Call::DestroySession(ours),
        4 => Call::SessionLockDelay(ours),
        5 => Call::Read,
        6 => Call::Watch { index: 7 },
        7 => Call::WatchThroughLeader { index: 7 },
        8 => Call::Change(Change::MarkAbandoned {
            index: None,
            voters: VotersChange::Ignored,
        }),
        9 => Call::Change(Change::Acquire {
            session: ours,
            index: 7,
            voters: VotersChange::Ignored,
        }),
        10 => Call::Change(Change::Restore(ours)),
        11 => Call::Change(Change::Release {
            session: ours,
            registered: true,
        }),
        12 => Call::Change(Change::HandOver {
            session: ours,
            registered: true,
            successor: Successor {
                session: theirs,
                value: "web2".to_owned(),
            },
            requested: true,
        }),
        13 => Call::RegisterLivenessCheck { leads: true },
        14 => Call::PassLivenessCheck,
        15 => Call::DeregisterLivenessCheck,
        16 => Call::WatchGroup { index: 7 },
        17 => Call::Change(Change::RegisterCandidate(ours)),
        18 => Call::Change(Change::UnregisterCandidate(ours)),
        19 => Call::Change(Change::DropSwitchover { index: 9 }),
        _ => Call::Depose(ours),
    }
}
