//! Tests of our client and of the daemon with a real Consul. They need Linux namespaces, and
//! download Consul on the first run.
#![expect(
    clippy::unwrap_used,
    reason = "all of this is test code, though not below `#[test]`"
)]

mod access;
mod acl;
mod agent;
mod borrowed_token;
mod candidates;
mod checks;
#[path = "../store/clusters.rs"]
mod clusters;
mod conformance;
#[path = "../store/daemon.rs"]
mod daemon;
mod doctor;
mod election;
mod endpoints;
mod failover;
#[path = "../store/findings.rs"]
mod findings;
mod foreign;
mod go_tool;
mod liveness;
mod names;
mod odd_keys;
mod operate;
#[expect(dead_code, reason = "etcd's tests use the rest")]
#[path = "../store/relay.rs"]
mod relay;
mod secrets;
mod security;
mod server;
#[path = "../store/suite.rs"]
mod store;
mod together;
mod tokens;
mod unheard;

use std::future::Future;
use std::process::ExitCode;
use std::time::Duration;

use libtest_mimic::Trial;
use vip_core::election::call::{Answer, Call, Change, Failure, FailureKind, VotersChange};
use vip_core::election::lock::LockRead;
use vip_core::election::session::SessionId;
use vip_lab::parts::Part;
use vip_store::access::{Access, Endpoint};
use vip_store::connection::{BindingSettings, Published};
use vip_store::consul::kv::{Consistency, Entry, KeyRead};
use vip_store::consul::{Client, ConsulGroup};

use crate::agent::GENEROUS;

const DCS_TYPE: &str = "consul";

/// The trigger key that most tests use.
pub(crate) const KEY: &str = "service/pg cluster/leader";

fn main() -> ExitCode {
    let trials = [
        store::trials::<agent::Agent>(),
        election::trials(),
        endpoints::trials(),
        candidates::trials(),
        together::trials(),
        checks::trials(),
        liveness::trials(),
        failover::trials(),
        foreign::trials(),
        go_tool::trials(),
        access::trials(),
        odd_keys::trials(),
        names::trials(),
        security::trials(),
        acl::trials(),
        doctor::trials(),
        secrets::trials(),
        borrowed_token::trials(),
        tokens::trials(),
        unheard::trials(),
        operate::trials(),
        conformance::trials(),
    ];
    vip_lab::runner::main_with_priority(&[Part::Consul], trials.into_iter().flatten().collect())
}

/// Returns the call that releases the lock without also deleting a candidate entry.
pub(crate) const fn release(session: SessionId) -> Call {
    Call::Change(Change::Release {
        session,
        registered: false,
    })
}

/// Creates a test that runs an async function on its own single-threaded runtime.
pub(crate) fn trial<F: Future<Output = ()>>(
    name: &str,
    test: impl FnOnce() -> F + Send + 'static,
) -> Trial {
    Trial::test(name, move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(test());
        Ok(())
    })
}

/// Stands in for one daemon: a Consul client bound to a group, with helpers for the election's
/// store calls.
pub(crate) struct Host {
    pub(crate) binding: ConsulGroup,
    pub(crate) client: Client,
}

impl Host {
    pub(crate) fn new(access: &Access, value: &str, lock_delay: Duration) -> Self {
        Self::with_check(access, value, lock_delay, None)
    }

    pub(crate) fn with_check(
        access: &Access,
        value: &str,
        lock_delay: Duration,
        check_id: Option<&str>,
    ) -> Self {
        let binding_settings = BindingSettings {
            check_id: check_id.map(String::from),
            ..binding_settings(value, lock_delay)
        };
        Self::of(access, binding_settings)
    }

    pub(crate) fn of(access: &Access, binding_settings: BindingSettings) -> Self {
        let client = Client::new(access).unwrap();
        Self {
            binding: ConsulGroup::new(client.clone(), binding_settings, Published::default()),
            client,
        }
    }

    pub(crate) async fn call(&self, call: Call) -> Result<Answer, Failure> {
        self.binding.call(call, GENEROUS).await
    }

    /// Makes `call`, and asserts that it returns `Answer::Done`.
    pub(crate) async fn done(&self, call: Call) {
        assert_eq!(self.call(call.clone()).await, Ok(Answer::Done), "{call:?}");
    }

    /// Makes `call`, asserts that it fails with `kind`, and returns the error message.
    pub(crate) async fn fails(&self, call: Call, kind: FailureKind) -> String {
        let failure = self
            .call(call.clone())
            .await
            .expect_err(&format!("{call:?}"));
        assert_eq!(failure.kind, kind, "{call:?}: {}", failure.message);
        failure.message
    }

    pub(crate) async fn session(&self, name: &str) -> SessionId {
        match self
            .call(Call::CreateSession {
                name: name.to_owned(),
                liveness: false,
            })
            .await
        {
            Ok(Answer::Created(id)) => id,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn find(&self, name: &str) -> Option<SessionId> {
        match self
            .call(Call::FindSession {
                name: name.to_owned(),
                id: None,
            })
            .await
        {
            Ok(Answer::Found(found)) => found,
            other => panic!("{other:?}"),
        }
    }

    /// Reads the lock as the election does.
    pub(crate) async fn lock(&self) -> LockRead {
        match self.call(Call::Read).await {
            Ok(Answer::Lock(read)) => read,
            other => panic!("{other:?}"),
        }
    }

    /// Reads the raw trigger key with a consistent read.
    pub(crate) async fn read(&self) -> KeyRead {
        let read = self.client.read(KEY, Consistency::Consistent, GENEROUS);
        read.await.unwrap()
    }

    /// Reads the key, which must exist.
    pub(crate) async fn entry(&self) -> Entry {
        self.read().await.entry.expect("the key is there")
    }

    /// Acquires the lock of a key that was released, or that does not exist yet.
    pub(crate) async fn lead(&self, session: &SessionId) {
        if self.read().await.entry.is_none() {
            self.done(Call::Change(Change::MarkAbandoned {
                index: None,
                voters: VotersChange::Ignored,
            }))
            .await;
        }
        let index = self.entry().await.modify_index;
        self.done(Call::Change(Change::Acquire {
            session: session.clone(),
            index,
            voters: VotersChange::Ignored,
        }))
        .await;
    }
}

/// Returns minimal group settings for the host with the trigger value `value`.
pub(crate) fn binding_settings(value: &str, lock_delay: Duration) -> BindingSettings {
    BindingSettings {
        key: KEY.to_owned(),
        value: value.to_owned(),
        ttl: Duration::from_secs(10),
        lock_delay,
        session_lock_delay: lock_delay,
        check_id: None,
        priority: 0,
        contact: tokio::sync::watch::channel(None).1,
        liveness_ttl: None,
        machine: None,
        witness: false,
        shares_heartbeats: true,
    }
}

pub(crate) fn access(endpoints: &[String]) -> Access {
    Access::plain(endpoints.iter().map(|url| endpoint(url)).collect())
}

fn endpoint(url: &str) -> Endpoint {
    match url.strip_prefix("unix://") {
        Some(path) => Endpoint::Unix(path.into()),
        None => Endpoint::Http(url.parse().unwrap()),
    }
}
