//! Applier: warns about config files that were edited or broken after the daemon loaded them. It
//! also publishes the active settings, which are used to assess whether a failover would work.

use std::error::Error;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use tokio::task::spawn_blocking;
use vip_base::clock::tick;

use super::{LOCAL_CHECK_INTERVAL, REMOTE_CHECK_INTERVAL};
use crate::config::{Config, Problems, Texts, VipDependency};
use crate::interfaces::has_permanent_copy;
use crate::status::hook_report::HookTimeouts;
use crate::status::registry::StatusRegistry;
use crate::status::verdict::drift::{self, Settings};
use crate::status::verdict::repair_delay::REPAIR_DELAY;
use crate::system::unit;

/// Rereads the configuration from the same sources as at startup. May block.
pub(crate) type Reread =
    Arc<dyn Fn() -> Result<Config, Box<dyn Error + Send + Sync>> + Send + Sync>;

pub(in crate::daemon) struct OwnFiles {
    registry: StatusRegistry,
    /// The time until the configuration files are next compared with the active settings. `None` if
    /// they never are, because with more than 100 groups that would take too long.
    pause: Option<Duration>,
    /// Whether rereading the configuration files has ever succeeded. It may never succeed, because
    /// the process drops its privileges after startup.
    has_read: bool,
    /// The contents of the configuration files at the last refused reload.
    refused: Option<Arc<Texts>>,
}

impl OwnFiles {
    pub(in crate::daemon) fn new(registry: StatusRegistry, active: &Config) -> Self {
        let files = Self {
            registry,
            pause: (!active.is_large()).then_some(Duration::ZERO),
            has_read: false,
            refused: None,
        };
        files.publish(active);
        files
    }

    pub(in crate::daemon) fn publish(&self, active: &Config) {
        // Collect each group's settings for the report that this host writes to the store. With
        // more than 100 groups, `pause` is `None` and no report is written.
        let groups = active.groups.iter().filter(|_| self.pause.is_some());
        let settings = groups.map(|group| (group.name().to_owned(), Settings::of(group)));
        let timeouts = active
            .groups
            .iter()
            .filter_map(|group| Some((group.name().to_owned(), HookTimeouts::of(&group.hooks)?)));
        self.registry.update_checks(|checks| {
            checks.settings = settings.collect();
            checks.hook_timeouts = Arc::new(timeouts.collect());
        });
    }

    /// Publishes the `active` settings that depend on a VIP, and returns them. The result can change
    /// without a reload, because a permanent copy of the VIP may be added at any time.
    pub(in crate::daemon) fn check_settings(&self, active: &Config) -> Vec<VipDependency> {
        let found = active.vip_dependencies(has_permanent_copy);
        let reasons = Vec::from_iter(found.iter().map(drift::depends_on_vip));
        self.registry
            .update_checks(|checks| checks.of_settings = reasons);
        found
    }

    /// Waits until the next check of the configuration files is due.
    pub(in crate::daemon) async fn due(&self) {
        match self.pause {
            Some(Duration::ZERO) => {}
            Some(pause) => tick(pause).await,
            None => std::future::pending().await,
        }
    }

    /// Reads the configuration files as a restart would, and reports edits and errors without
    /// applying anything. `was_refused` is true right after a
    /// refused reload.
    pub(in crate::daemon) async fn check_files(
        &mut self,
        reread: &Reread,
        active: &Config,
        was_refused: bool,
    ) {
        self.check_settings(active);
        let Some(pause) = &mut self.pause else { return };
        let (reread, texts) = (Arc::clone(reread), Arc::clone(&active.texts));
        let read = move || reread().map(|config| (Edit::between(&texts, &config.texts), config));
        let Ok(read) = spawn_blocking(read).await else {
            *pause = REMOTE_CHECK_INTERVAL;
            return;
        };
        self.has_read |= read.is_ok();
        let (risk, notes, is_edited) = match read {
            Ok((edit, config)) => {
                let is_edited = edit.is_some();
                if was_refused {
                    self.refused = Some(Arc::clone(&config.texts));
                }
                let risk = edit.filter(|edit| edit.has_lasted).map(|edit| {
                    let (unit, refused) = (edit.unit.as_deref(), self.refused.as_ref());
                    let is_same =
                        refused.is_some_and(|texts| texts.edited(&config.texts).is_none());
                    drift::edited_file(&edit.file, active, &config, unit, is_same)
                });
                (risk, drift::unread_files(&config), is_edited)
            }
            Err(error) => {
                // A failed read does not prove that the config files are broken: this process may
                // have lost access to them when it dropped its privileges. So report errors only if
                // it has reread the files successfully before.
                //
                // The exception is two files with the same trigger key or VIP. Always report that,
                // because someone may copy a file for a second daemon before our first reread.
                let is_definite =
                    |problems: &&Problems| self.has_read || problems.repeated_file().is_some();
                let problems = error.downcast_ref::<Problems>().filter(is_definite);
                (problems.and_then(drift::broken_file), Vec::new(), false)
            }
        };
        *pause = match risk.is_some() || is_edited {
            true => LOCAL_CHECK_INTERVAL,
            false => REMOTE_CHECK_INTERVAL,
        };
        self.registry
            .update_checks(|checks| (checks.of_files, checks.unread_files) = (risk, notes));
    }
}

/// A configuration file whose settings differ from the active ones.
struct Edit {
    file: PathBuf,
    /// Whether the edit is so old that an intended reload would have happened by now.
    has_lasted: bool,
    /// The systemd unit that runs this process, if any.
    unit: Option<String>,
}

impl Edit {
    /// Compares the config files in use (`active`) with their latest contents (`now`), and returns
    /// the file that has been edited, if any. May block.
    fn between(active: &Texts, now: &Texts) -> Option<Self> {
        let file = active.edited(now)?;
        // Use ctime, because a copied file may keep its old mtime. For a deleted file, use the
        // ctime of its directory.
        let about = file.ancestors().find_map(|path| fs::metadata(path).ok());
        let changed = about.and_then(|metadata| u64::try_from(metadata.ctime()).ok());
        let age = changed.and_then(|at| (UNIX_EPOCH + Duration::from_secs(at)).elapsed().ok());
        Some(Self {
            file: file.to_owned(),
            has_lasted: age.is_none_or(|age| age > REPAIR_DELAY),
            unit: unit::own(),
        })
    }
}
