//! What the conformance tests need from a Consul, whether it is real or a model.

use std::time::Duration;

use vip_core::election::call::FailureKind;
use vip_core::election::session::SessionId;
use vip_sim::store::{Command, Reply, Session};
use vip_store::consul::kv::KeyRead;

/// The name of the node that exists from the start, with a passing `serfHealth` check.
pub(crate) const NODE: &str = "n1";

/// A Consul with one server.
pub(crate) trait Consul {
    /// Creates a session.
    async fn create(&mut self, session: &Session) -> Result<SessionId, FailureKind>;

    /// Restarts a session's TTL.
    async fn renew(&mut self, id: &SessionId) -> Result<(), FailureKind>;

    /// Returns whether a session is alive.
    async fn alive(&mut self, id: &SessionId) -> bool;

    /// Carries out any command but [`Command::CreateSession`].
    async fn write(&mut self, command: &Command) -> Reply;

    /// Reads a key.
    async fn read(&mut self, key: &str) -> KeyRead;

    /// Returns the time elapsed since this Consul was started.
    fn now(&self) -> Duration;

    /// Advances the model's clock by `time`, or sleeps for that long on a real Consul.
    async fn pass(&mut self, time: Duration);
}
