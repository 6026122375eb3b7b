//! Tests of what the groups of one process do together, with a real Consul.

use std::sync::Arc;
use std::time::Duration;

use libtest_mimic::Trial;
use serde_json::Value;
use vip_core::election::call::{Answer, Call, Change, FailureKind, Successor, VotersChange};
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::{LockRead, LockState, VACANT};
use vip_core::election::note::PreviousSession;
use vip_core::election::session::SessionId;
use vip_store::Store;
use vip_store::consul::head_start::{self, ProvenLock};
use vip_store::consul::txn::KeyLookup;
use vip_store::consul::{Binding, BindingSettings, Client, ConsulBackend};
use vip_store::hub::{GroupClient, Hub};

use crate::agent::{Agent, GENEROUS};
use crate::{access, terms, trial};

const D: Duration = Duration::from_secs(15);

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "several_keys_are_read_together",
            several_keys_are_read_together,
        ),
        trial(
            "groups_share_a_session_and_leave_it_alone",
            groups_share_a_session_and_leave_it_alone,
        ),
        trial(
            "one_that_is_refused_leaves_the_others_alone",
            one_that_is_refused_leaves_the_others_alone,
        ),
        trial(
            "a_folder_is_watched_for_all_its_groups",
            a_folder_is_watched_for_all_its_groups,
        ),
        trial(
            "one_listing_is_the_first_look_of_all_groups_that_have_entered",
            one_listing_is_the_first_look_of_all_groups_that_have_entered,
        ),
        trial(
            "what_is_lost_on_its_way_is_let_go_of",
            what_is_lost_on_its_way_is_let_go_of,
        ),
        trial(
            "locks_are_proven_before_their_groups_run",
            locks_are_proven_before_their_groups_run,
        ),
    ]
}

type Line = GroupClient<ConsulBackend>;

/// A daemon process on a host.
struct Process {
    hub: Hub<ConsulBackend>,
    client: Client,
    value: &'static str,
}

impl Process {
    fn new(agent: &Agent, value: &'static str) -> Self {
        let client = Client::new(&access(&[agent.url()])).unwrap();
        Self {
            hub: Hub::new(ConsulBackend::new(client.clone())),
            client,
            value,
        }
    }

    fn group(&self, key: &str) -> Line {
        self.bound(key, None)
    }

    fn bound(&self, key: &str, check_id: Option<&str>) -> Line {
        let terms = BindingSettings {
            key: key.to_owned(),
            check_id: check_id.map(str::to_owned),
            ..terms(self.value, D)
        };
        self.hub.enter(
            Binding::new(self.client.clone(), terms),
            &PreviousSession::Nothing,
        )
    }
}

async fn locks_are_proven_before_their_groups_run() {
    let agent = Agent::server();
    let (here, there) = (Process::new(&agent, "host1"), Process::new(&agent, "host2"));
    let held = there.group("vips/held");
    let session = session(&held).await;
    lead(&held, &session).await;
    let numbers = 0..head_start::LOCKS - 1;
    let names = numbers.map(|number| format!("vips/{number}"));
    let looks = || -> Vec<_> {
        let keys = names.clone().chain(["vips/held".to_owned()]);
        keys.map(|key| ProvenLock {
            key: key.into(),
            proof: Arc::default(),
        })
        .collect()
    };
    let (ours, theirs) = (looks(), looks());
    // The missing ones are marked by one of the two, and proven by both.
    tokio::join!(
        head_start::prove(&here.client, &ours),
        head_start::prove(&there.client, &theirs)
    );
    let again = looks();
    head_start::prove(&here.client, &again).await;
    let (last, free) = again.split_last().unwrap();
    assert_eq!(last.proof.get(), None, "{last:?}");
    for lock in free {
        let proof = lock.proof.get().unwrap();
        let LockState::Abandoned { value, .. } = &proof.read.state else {
            panic!("{proof:?}")
        };
        assert_eq!(value, VACANT);
        assert_eq!(proof.read, read(&here.group(&lock.key)).await);
    }
    for lock in ours.iter().chain(&theirs) {
        let newest = again.iter().find(|one| one.key == lock.key).unwrap();
        if let Some(proof) = lock.proof.get() {
            assert_eq!(proof.read, newest.proof.get().unwrap().read);
        }
    }
    let marked = ours
        .iter()
        .chain(&theirs)
        .filter(|lock| lock.proof.get().is_some());
    assert!(marked.count() >= free.len());
}

async fn ask(line: &Line, call: Call) -> Answer {
    let asked = call.clone();
    line.call(call, GENEROUS)
        .await
        .unwrap_or_else(|failure| panic!("{asked:?}: {}", failure.message))
}

async fn refusal(line: &Line, call: Call) -> FailureKind {
    line.call(call, GENEROUS).await.unwrap_err().kind
}

async fn session(line: &Line) -> SessionId {
    let call = Call::CreateSession {
        name: "together".to_owned(),
        liveness: false,
    };
    let answer = ask(line, call).await;
    let Answer::Created(session) = answer else {
        panic!("{answer:?}")
    };
    session
}

async fn read(line: &Line) -> LockRead {
    let answer = ask(line, Call::Read).await;
    let Answer::Lock(read) = answer else {
        panic!("{answer:?}")
    };
    read
}

async fn lock(line: &Line) -> LockState {
    read(line).await.state
}

async fn lead(line: &Line, session: &SessionId) {
    if lock(line).await == LockState::Missing {
        ask(
            line,
            Call::Change(Change::MarkAbandoned {
                index: None,
                voters: VotersChange::Ignored,
            }),
        )
        .await;
    }
    ask(
        line,
        Call::Change(Change::RegisterCandidate(session.clone())),
    )
    .await;
    let index = lock(line).await.index().unwrap();
    let session = session.clone();
    ask(
        line,
        Call::Change(Change::Acquire {
            session,
            index,
            voters: VotersChange::Ignored,
        }),
    )
    .await;
}

async fn holder(line: &Line) -> Option<SessionId> {
    lock(line).await.holder().cloned()
}

async fn is_vacant(line: &Line) -> bool {
    matches!(lock(line).await, LockState::Abandoned { value, .. } if value == "(vacant)")
}

fn sessions(agent: &Agent) -> usize {
    agent.get("session/list").as_array().map_or(0, Vec::len)
}

async fn several_keys_are_read_together() {
    let agent = Agent::server();
    let client = Client::new(&access(&[agent.url()])).unwrap();
    assert_eq!(agent.ask("PUT", "kv/vip/a", "one").trim(), "true");
    assert_eq!(agent.ask("PUT", "kv/vip/c", "three").trim(), "true");
    let read = client
        .read_together(&["vip/a", "vip/b", "vip/c"], GENEROUS)
        .await
        .unwrap();
    let [KeyLookup::Key(a), KeyLookup::Missing, KeyLookup::Key(c)] = read.as_slice() else {
        panic!("{read:?}");
    };
    assert_eq!(a.value.as_deref(), Some(&b"one"[..]));
    assert_eq!(c.value.as_deref(), Some(&b"three"[..]));
    let none = client
        .read_together(&["vip/x", "vip/y"], GENEROUS)
        .await
        .unwrap();
    assert_eq!(none, [KeyLookup::Missing, KeyLookup::Missing]);
}

async fn groups_share_a_session_and_leave_it_alone() {
    let agent = Agent::server();
    let process = Process::new(&agent, "host1");
    let (a, b) = (process.group("vip/a"), process.group("vip/b"));
    let bound = process.bound("vip/c", Some("serfHealth"));
    let (s, t, u) = tokio::join!(session(&a), session(&b), session(&bound));
    assert_eq!(s, t);
    assert_ne!(s, u, "what one dies of is none of the other's business");
    assert_eq!(sessions(&agent), 2);
    tokio::join!(lead(&a, &s), lead(&b, &s));

    // A group that has released the lock never gets the same session again. The other group keeps
    // it.
    let release = Call::Change(Change::Release {
        session: s.clone(),
        registered: true,
    });
    ask(&a, release).await;
    ask(&a, Call::DestroySession(s.clone())).await;
    assert_eq!(holder(&b).await, Some(s.clone()));
    let next = session(&a).await;
    assert_ne!(next, s);
    lead(&a, &next).await;
    assert_eq!(sessions(&agent), 3);

    // Without a release, the group detaches from the session, and the key does not look as if it
    // had been released cleanly.
    ask(&b, Call::Change(Change::UnregisterCandidate(s.clone()))).await;
    ask(&a, Call::DestroySession(next.clone())).await;
    let left = lock(&a).await;
    let why = "nobody else had that one, so it was destroyed";
    assert_eq!(left, LockState::Missing, "{why}");
    let c = process.group("vip/d");
    assert_eq!(session(&c).await, s);
    lead(&c, &s).await;
    ask(&c, Call::DestroySession(s.clone())).await;
    assert!(is_vacant(&c).await);
    assert_eq!(candidates(&c).await.candidates, []);
    assert_eq!(holder(&b).await, Some(s.clone()));

    // The last group that uses the session destroys it.
    ask(&b, Call::DestroySession(s)).await;
    assert_eq!(lock(&b).await, LockState::Missing);
    assert_eq!(sessions(&agent), 1);
}

async fn one_that_is_refused_leaves_the_others_alone() {
    let agent = Agent::server();
    let (ours, theirs) = (Process::new(&agent, "host1"), Process::new(&agent, "host2"));
    let keys = ["vip/a", "vip/b", "vip/c", "vip/d"];
    let lines = keys.map(|key| ours.group(key));
    let others = keys.map(|key| theirs.group(key));
    let s = session(&lines[0]).await;
    for line in &lines {
        assert_eq!(session(line).await, s);
        lead(line, &s).await;
    }
    let t = session(&others[0]).await;
    for other in &others[1..] {
        session(other).await;
        // There is no candidate for the first key.
        ask(other, Call::Change(Change::RegisterCandidate(t.clone()))).await;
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
    let [a, b, c, d] = &lines;
    let results = tokio::join!(
        a.call(handover.clone(), GENEROUS),
        b.call(handover.clone(), GENEROUS),
        c.call(handover.clone(), GENEROUS),
        d.call(handover.clone(), GENEROUS)
    );
    assert_eq!(results.0.unwrap_err().kind, FailureKind::Changed);
    for result in [results.1, results.2, results.3] {
        assert_eq!(result, Ok(Answer::Done));
    }
    assert_eq!(holder(a).await, Some(s));
    let mut changed = Vec::new();
    for line in [b, c, d] {
        let state = lock(line).await;
        assert_eq!(state.holder(), Some(&t));
        changed.push(state.index());
    }
    changed.dedup();
    assert_eq!(changed.len(), 1, "in one transaction");
}

async fn candidates(line: &Line) -> GroupRead {
    let answer = ask(line, Call::WatchGroup { index: 0 }).await;
    let Answer::Group(group) = answer else {
        panic!("{answer:?}")
    };
    group
}

async fn one_listing_is_the_first_look_of_all_groups_that_have_entered() {
    let agent = Agent::server();
    let drain = |key: &str, host: &str| agent.ask("PUT", &format!("kv/{key}/drain/{host}"), "x");
    let process = Process::new(&agent, "host1");
    let (first, second) = (process.group("vips/a"), process.group("vips/b"));
    drain("vips/b", "host1");
    drain("vips/c", "host1");
    candidates(&first).await;
    agent.freeze();
    let unasked = second.call(Call::WatchGroup { index: 0 }, Duration::from_secs(1));
    let unasked = tokio::time::timeout(Duration::from_secs(1), unasked).await;
    agent.thaw();
    assert!(
        matches!(&unasked, Ok(Ok(Answer::Group(read))) if read.drained == ["host1"]),
        "{unasked:?}"
    );
    // Its next session, and a group that enters later, need another listing.
    drain("vips/b", "host2");
    assert_eq!(candidates(&second).await.drained, ["host1", "host2"]);
    assert_eq!(
        candidates(&process.group("vips/c")).await.drained,
        ["host1"]
    );
}

async fn a_folder_is_watched_for_all_its_groups() {
    let agent = Agent::server();
    let process = Process::new(&agent, "host1");
    let lines = ["vip/a", "vip/b", "vip/c"].map(|key| process.group(key));
    let [a, b, _] = &lines;
    let s = session(a).await;
    session(b).await;
    assert_eq!(candidates(a).await.candidates, []);
    lead(a, &s).await;
    let known = read(a).await.index;
    let [below] = candidates(a).await.candidates.try_into().unwrap();
    assert_eq!((below.value.as_str(), below.session), ("host1", s.clone()));

    // A watch is only woken up by changes of its own group's keys.
    let watch = |line, index| ask(line, Call::Watch { index });
    let through = |line, index| ask(line, Call::WatchThroughLeader { index });
    let other = agent.ask("PUT", "kv/vip/b", "b");
    assert_eq!(other.trim(), "true");
    assert!(matches!(watch(b, 1).await, Answer::Lock(read) if read.state != LockState::Missing));
    assert!(
        watch(a, known).now_or_soon().await.is_none(),
        "woken by another's key"
    );
    let changes = async {
        tokio::task::yield_now().await;
        assert_eq!(agent.ask("PUT", "kv/vip/a", "overwritten").trim(), "true");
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
        agent.ask("DELETE", "kv/vip/a", "");
    };
    let (gone, ()) = tokio::join!(watch(a, index), goes);
    assert!(
        matches!(gone, Answer::Lock(read) if read.state == LockState::Missing && read.index > index)
    );
}

/// If an acquire was never answered and arrives late, it fails, because the group that detached has
/// changed the key.
async fn what_is_lost_on_its_way_is_let_go_of() {
    let agent = Agent::server();
    let process = Process::new(&agent, "host1");
    let (a, b) = (process.group("vip/a"), process.group("vip/b"));
    let s = session(&a).await;
    session(&b).await;
    ask(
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
    // The group asks and gives up. Consul gets the request only after the group has left.
    let unanswered = futures_util::FutureExt::now_or_never(a.call(late.clone(), GENEROUS));
    assert_eq!(unanswered, None);
    ask(&a, Call::DestroySession(s.clone())).await;
    assert_eq!(refusal(&a, late).await, FailureKind::Changed);
    assert!(is_vacant(&a).await);
    // A group that has asked for nothing leaves its key as it is.
    let c = process.group("vip/c");
    assert_eq!(session(&c).await, s);
    let (index, voters) = (None, VotersChange::Ignored);
    ask(&c, Call::Change(Change::MarkAbandoned { index, voters })).await;
    let before = lock(&c).await;
    ask(&c, Call::DestroySession(s)).await;
    assert_eq!(lock(&c).await, before);
    let all: Value = agent.get("session/list");
    assert_eq!(all.as_array().map(Vec::len), Some(1), "{all}");
}

/// Waits for a future, but only for a short time.
trait NowOrSoon: Future + Sized {
    async fn now_or_soon(self) -> Option<Self::Output> {
        tokio::time::timeout(Duration::from_millis(500), self)
            .await
            .ok()
    }
}

impl<F: Future> NowOrSoon for F {}
