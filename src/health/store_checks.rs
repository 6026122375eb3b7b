//! The checks that a store runs for this host: what its servers list, and what its agent on this host knows.

use std::future::Future;

use tokio::sync::watch;
use vip_core::election::health::Health;

use super::judge::{Listed, Shown, Wanted};

/// A store's checks of this host. A store that has none reports a good health, and is never asked for a check.
pub trait StoreChecks: Sync {
    /// Follows the servers' catalog for ever. If it is aborted, nothing is lost.
    fn follow_catalog(
        &self,
        group: &str,
        wanted: &Wanted,
        report: &Report,
    ) -> impl Future<Output = ()> + Send;

    /// Returns the agent that runs this host's checks.
    fn agent(&self) -> impl Agent;
}

/// The agent that runs this host's checks.
pub trait Agent: Send {
    /// Asks for all checks, unless an answer is still owed.
    fn ask(&mut self);

    /// Waits for the next answer. Cancel safe.
    fn answer(&mut self) -> impl Future<Output = Answer> + Send;
}

/// An answer of the agent.
pub struct Answer {
    /// `None` if the agent refuses to show its checks.
    pub(super) shown: Option<Shown>,
    /// Whether the agent may have restarted since its previous answer.
    pub(super) was_interrupted: bool,
}

/// What the catalog says.
#[derive(Default)]
pub struct Report {
    /// This host's health by the maintenance of its node and of the check's service.
    pub(super) maintenance: watch::Sender<Health>,
    pub(super) check: watch::Sender<Listed>,
}
