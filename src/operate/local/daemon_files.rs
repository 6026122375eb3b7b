//! Applier: lets a command use the running daemon's configuration when the files on disk have been
//! edited since the daemon loaded them.
//!
//! The edited files may be invalid, or may name a group, store or token that the daemon does not
//! use.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use vip_base::file;

use super::DAEMON_TIMEOUT;
use super::active_groups;
use super::control::Control;
use super::settings::Settings;
use crate::cli::Cli;
use crate::config::options::MANAGE_VIP;
use crate::config::{self, Config, Problems, Sources, Texts};
use crate::operate::text::one_line;

use crate::runtime::control::FILES;

/// If the config files on disk are invalid or have been edited, returns the running daemon's
/// configuration and a warning for the user. Returns `None` if the files on disk should be used.
///
/// `cli` and `sources` are the inputs with which the files were read, and `mistakes` lists the
/// errors found in them.
pub(crate) fn loaded_configuration(
    settings: &Settings,
    typed: &[OsString],
    cli: &Cli,
    sources: &Sources<'_>,
    mistakes: Option<&Problems>,
) -> Option<(Config, String)> {
    let controls = match settings.pid() {
        Some(pid) => Vec::from_iter(Control::of(pid)),
        // The operator named the config files explicitly. Ask the running daemons for their loaded
        // copies only if those files contain errors.
        None => mistakes.map(|_| Control::all())?,
    };
    controls.iter().find_map(|control| {
        let files = DaemonFiles::of(control)?;
        let warning = match mistakes {
            Some(mistakes) => active_groups::config_error_warning(mistakes, 0),
            None => format!(
                "{} has been edited; until you reload it, the daemon keeps using what it has read before",
                one_line(&settings.with_permissions(|| files.edited()).ok()??.to_string_lossy())
            ),
        };
        let mut cli = files.named_by(cli)?;
        let config = if settings.has_daemon() || control.user == nix::unistd::geteuid().as_raw() {
            files.load(settings, &cli, sources)?
        } else {
            // The daemon that sent us these config files runs as another user, who could have
            // forged them to make us read a secret. So use that daemon's permissions and
            // environment, not ours, to load the configuration.
            let mut running = Settings::of_running(typed, &cli).into_iter();
            let settings = running.find(|settings| settings.pid() == Some(control.pid))?;
            let named = std::mem::replace(&mut cli.flags, settings.cli.flags.clone());
            cli.flags.set(MANAGE_VIP.name, named.get(MANAGE_VIP.name));
            cli.flags.is_for_command = named.is_for_command;
            cli.flags.vip_manager_config = named.vip_manager_config;
            cli.flags.config_dir = named.config_dir;
            files.load(&settings, &cli, sources)?
        };
        Some((config, warning))
    })
}

/// The contents of the config files that a daemon has loaded, by absolute path.
struct DaemonFiles(BTreeMap<PathBuf, Vec<u8>>);

impl DaemonFiles {
    fn of(control: &Control) -> Option<Self> {
        let response = control.request(FILES, DAEMON_TIMEOUT).ok()?;
        let mut parts = response.splitn(2, |byte| *byte == 0);
        let directory = Path::new(OsStr::from_bytes(parts.next()?));
        let files = Texts::parse(parts.next()?)?.into_iter();
        let files = files.map(|(path, content)| (directory.join(path), content.to_vec()));
        Some(Self(files.collect()))
    }

    /// Returns the path of a file whose contents on disk differ from what the daemon has loaded, if
    /// there is one.
    fn edited(&self) -> Option<&Path> {
        let mut files = self.0.iter();
        let edited =
            files.find(|(path, content)| file::read(path).is_ok_and(|now| now != **content));
        edited.map(|(path, _)| path.as_path())
    }

    /// Returns a copy of `cli` with its config file paths spelled as the daemon spells them.
    /// Returns `None` if `cli` names no config file, or one that the daemon has not loaded.
    fn named_by(&self, cli: &Cli) -> Option<Cli> {
        let mut cli = cli.clone();
        for named in &mut cli.flags.vip_manager_config {
            *named = same(named, self.0.keys().map(PathBuf::as_path))?;
        }
        match &mut cli.flags.config_dir {
            Some(named) => *named = same(named, self.0.keys().filter_map(|path| path.parent()))?,
            None if cli.flags.vip_manager_config.is_empty() => return None,
            None => {}
        }
        Some(cli)
    }

    /// Loads the configuration from the daemon's copies of its config files. Separate token and
    /// certificate files are read from disk.
    fn load(&self, settings: &Settings, cli: &Cli, sources: &Sources<'_>) -> Option<Config> {
        let read = |path: &Path| match self.0.get(path) {
            Some(content) => Ok(content.clone()),
            None => (sources.read)(path),
        };
        let list = |directory: &Path| {
            if cli.flags.config_dir.as_deref() != Some(directory) {
                return (sources.list)(directory);
            }
            let inside = self
                .0
                .keys()
                .filter(|path| path.parent() == Some(directory));
            Ok(inside.cloned().collect())
        };
        let sources = Sources {
            environment: &|name| settings.environment(name),
            read: &read,
            list: &list,
            ..*sources
        };
        settings
            .with_permissions(|| config::load(&cli.flags, &sources))
            .ok()?
            .ok()
    }
}

/// Returns the path in `known` that refers to the same file as `named`, which need not exist any
/// more.
fn same<'a>(named: &Path, mut known: impl Iterator<Item = &'a Path>) -> Option<PathBuf> {
    let locate = |path: &Path| {
        fs::canonicalize(path)
            .or_else(|_| std::path::absolute(path))
            .ok()
    };
    let named = Some(locate(named)?);
    known
        .find(|path| locate(path) == named)
        .map(Path::to_path_buf)
}
