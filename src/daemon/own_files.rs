//! Applier: tells the verdict what the configuration in force says, and whether the files still say that.

use std::error::Error;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use tokio::task::spawn_blocking;
use vip_base::clock::tick;

use super::checks::{OWN_PACE, REMOTE_PACE};
use crate::config::{Config, Problems, Texts};
use crate::status::board::Board;
use crate::status::verdict::drift::{self, Settings};
use crate::status::verdict::patience::PATIENCE;

/// Reads the configuration again, from where it was read at the start. May block.
pub(crate) type Reread =
    Arc<dyn Fn() -> Result<Config, Box<dyn Error + Send + Sync>> + Send + Sync>;

pub(super) struct OwnFiles {
    board: Board,
    /// The time until the next look; `None` in a large process, which would spend too long on it.
    pause: Option<Duration>,
    /// Whether this process can read its files at all. It may have given up the rights that it had at its start.
    has_read: bool,
    /// The files as they were when a reload was last refused.
    refused: Option<Arc<Texts>>,
}

impl OwnFiles {
    pub(super) fn new(board: Board, in_force: &Config) -> Self {
        let files = Self {
            board,
            pause: (!in_force.pacing().has_worker_threads).then_some(Duration::ZERO),
            has_read: false,
            refused: None,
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

    /// Reads the files as the next start would, and puts nothing into force. `texts` are those in force.
    /// `was_refused` says that a reload has just been refused.
    pub(super) async fn look(
        &mut self,
        reread: &Reread,
        in_force: &Config,
        texts: Arc<Texts>,
        was_refused: bool,
    ) {
        let Some(pause) = &mut self.pause else { return };
        let reread = Arc::clone(reread);
        let read = move || reread().map(|config| (Edit::between(&texts, &config.texts), config));
        let Ok(read) = spawn_blocking(read).await else {
            *pause = REMOTE_PACE;
            return;
        };
        self.has_read |= read.is_ok();
        let (risk, notes, is_edited) = match read {
            Ok((edit, config)) => {
                let is_edited = edit.is_some();
                if was_refused {
                    self.refused = Some(Arc::clone(&config.texts));
                }
                let risk = edit.filter(|it| it.has_lasted).map(|edit| {
                    let (unit, refused) = (edit.unit.as_deref(), self.refused.as_ref());
                    let is_same =
                        refused.is_some_and(|texts| texts.edited(&config.texts).is_none());
                    drift::edited_file(&edit.file, in_force, &config, unit, is_same)
                });
                (risk, drift::unread_files(&config), is_edited)
            }
            Err(error) => {
                // A service for a copy may be enabled right after the start. No missing right looks like that.
                let is_sure = |it: &&Problems| self.has_read || it.repeated_file().is_some();
                let problems = error.downcast_ref::<Problems>().filter(is_sure);
                (problems.and_then(drift::broken_file), Vec::new(), false)
            }
        };
        *pause = match risk.is_some() || is_edited {
            true => OWN_PACE,
            false => REMOTE_PACE,
        };
        self.board
            .update_checks(|checks| (checks.of_files, checks.unread_files) = (risk, notes));
    }
}

/// A file with other settings than are in force.
struct Edit {
    file: PathBuf,
    /// Whether a reload that was meant to follow would have come by now.
    has_lasted: bool,
    /// The service that runs this process.
    unit: Option<String>,
}

impl Edit {
    /// May block.
    fn between(in_force: &Texts, now: &Texts) -> Option<Self> {
        let file = in_force.edited(now)?;
        // A copy may keep the time of its content, but not this one. A file that is gone has changed its folder.
        let about = file.ancestors().find_map(|it| fs::metadata(it).ok());
        let changed = about.and_then(|it| u64::try_from(it.ctime()).ok());
        let age = changed.and_then(|at| (UNIX_EPOCH + Duration::from_secs(at)).elapsed().ok());
        let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let unit = groups.lines().filter_map(|line| line.rsplit('/').next());
        Some(Self {
            file: file.to_owned(),
            has_lasted: age.is_none_or(|age| age > PATIENCE),
            unit: unit.map(str::to_owned).find(|it| it.ends_with(".service")),
        })
    }
}
