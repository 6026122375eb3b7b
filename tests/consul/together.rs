//! Tests the Consul-specific batching of requests across the groups of one process.

use std::sync::Arc;
use std::time::Duration;

use libtest_mimic::Trial;
use vip_core::election::call::{Answer, Call};
use vip_core::election::lock::{LockState, VACANT};
use vip_core::election::session_record::PreviousSession;
use vip_store::Store;
use vip_store::connection::{BindingSettings, LockToConfirm, Published};
use vip_store::consul::preread;
use vip_store::consul::txn::KeyLookup;
use vip_store::consul::{Client, ConsulBackend, ConsulGroup};
use vip_store::hub::{GroupClient, Hub};

use crate::agent::{Agent, GENEROUS};
use crate::store::calls::{candidates, lead, read, session};
use crate::{access, binding_settings, trial};

const D: Duration = Duration::from_secs(15);

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "several_keys_are_read_in_one_request",
            several_keys_are_read_in_one_request,
        ),
        trial(
            "groups_registered_at_startup_share_one_key_listing_request",
            groups_registered_at_startup_share_one_key_listing_request,
        ),
        trial(
            "locks_are_confirmed_before_their_groups_start",
            locks_are_confirmed_before_their_groups_start,
        ),
    ]
}

type Line = GroupClient<ConsulBackend>;

/// Stands in for one daemon process, whose groups share a client.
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
        let params = BindingSettings {
            key: key.to_owned(),
            ..binding_settings(self.value, D)
        };
        self.hub.enter(
            ConsulGroup::new(self.client.clone(), params, Published::default()),
            &PreviousSession::Nothing,
        )
    }
}

async fn locks_are_confirmed_before_their_groups_start() {
    let agent = Agent::server();
    let (here, there) = (Process::new(&agent, "host1"), Process::new(&agent, "host2"));
    let held = there.group("vips/held");
    let session = session(&held).await;
    lead(&held, &session).await;
    let numbers = 0..preread::LOCKS - 1;
    let names = numbers.map(|number| format!("vips/{number}"));
    let reads = || -> Vec<_> {
        let keys = names.clone().chain(["vips/held".to_owned()]);
        keys.map(|key| LockToConfirm {
            key: key.into(),
            confirmation: Arc::default(),
        })
        .collect()
    };
    let (ours, theirs) = (reads(), reads());
    // Two processes race to create the missing trigger keys as vacant. Any state that either of
    // them confirms must match a later read.
    tokio::join!(
        preread::confirm(&here.client, &ours),
        preread::confirm(&there.client, &theirs)
    );
    let again = reads();
    preread::confirm(&here.client, &again).await;
    let (last, free) = again.split_last().unwrap();
    assert_eq!(last.confirmation.get(), None, "{last:?}");
    for lock in free {
        let proof = lock.confirmation.get().unwrap();
        let LockState::Abandoned { value, .. } = &proof.read.state else {
            panic!("{proof:?}")
        };
        assert_eq!(value, VACANT);
        assert_eq!(proof.read, read(&here.group(&lock.key)).await);
    }
    for lock in ours.iter().chain(&theirs) {
        let newest = again.iter().find(|one| one.key == lock.key).unwrap();
        if let Some(proof) = lock.confirmation.get() {
            assert_eq!(proof.read, newest.confirmation.get().unwrap().read);
        }
    }
    let marked = ours
        .iter()
        .chain(&theirs)
        .filter(|lock| lock.confirmation.get().is_some());
    assert!(marked.count() >= free.len());
}

async fn several_keys_are_read_in_one_request() {
    let agent = Agent::server();
    let client = Client::new(&access(&[agent.url()])).unwrap();
    assert_eq!(agent.request("PUT", "kv/vip/a", "one").trim(), "true");
    assert_eq!(agent.request("PUT", "kv/vip/c", "three").trim(), "true");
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

async fn groups_registered_at_startup_share_one_key_listing_request() {
    let agent = Agent::server();
    let drain =
        |key: &str, host: &str| agent.request("PUT", &format!("kv/{key}/drain/{host}"), "x");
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
    // The cached listing serves only each group's first read. A second read, or a group added
    // later, must list the keys again.
    drain("vips/b", "host2");
    assert_eq!(candidates(&second).await.drained, ["host1", "host2"]);
    assert_eq!(
        candidates(&process.group("vips/c")).await.drained,
        ["host1"]
    );
}
