//! Applier: tells the verdict what the configuration in force says, and whether the next start would accept the files.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use vip_base::clock::tick;

use super::checks::{OWN_PACE, REMOTE_PACE};
use crate::config::{Config, Problems};
use crate::status::board::Board;
use crate::status::verdict::drift::{self, Settings};

/// Reads the configuration again, from where it was read at the start. May block.
pub type Reread = Arc<dyn Fn() -> Result<Config, Box<dyn Error + Send + Sync>> + Send + Sync>;

pub(super) struct OwnFiles {
    board: Board,
    /// The time until the next look; `None` in a large process, which would spend too long on it.
    pause: Option<Duration>,
    /// Whether this process can read its files at all. It may have given up the rights that it had at its start.
    has_read: bool,
}

impl OwnFiles {
    pub(super) fn new(board: Board, in_force: &Config) -> Self {
        let files = Self {
            board,
            pause: (!in_force.pacing().has_worker_threads).then_some(Duration::ZERO),
            has_read: false,
        };
        files.publish(in_force);
        files
    }

    pub(super) fn publish(&self, in_force: &Config) {
        // A large process writes no reports.
        let groups = in_force.groups.iter().filter(|_| self.pause.is_some());
        let settings = groups.map(|it| (it.name().to_owned(), Settings::of(in_force, it)));
        self.board.update_checks(|checks| {
            checks.settings = settings.collect();
            checks.of_settings = drift::checks_of_address(in_force);
        });
    }

    /// Waits until the next look is due.
    pub(super) async fn due(&self) {
        match self.pause {
            Some(Duration::ZERO) => {}
            Some(pause) => tick(pause).await,
            None => std::future::pending().await,
        }
    }

    /// Reads the files as the next start would, and puts nothing into force.
    pub(super) async fn look(&mut self, reread: &Reread) {
        let Some(pause) = &mut self.pause else { return };
        let reread = Arc::clone(reread);
        let refusal = spawn_blocking(move || reread().err()).await.ok().flatten();
        self.has_read |= refusal.is_none();
        let broken = refusal
            .filter(|_| self.has_read)
            .and_then(|error| drift::broken_file(error.downcast_ref::<Problems>()?));
        *pause = if broken.is_some() {
            OWN_PACE
        } else {
            REMOTE_PACE
        };
        self.board
            .update_checks(|checks| checks.broken_file = broken);
    }
}
