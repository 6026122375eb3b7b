//! Applier: gives a command the configuration that a daemon has in force, if its files have been edited since.
//!
//! A mistake may hide the group, the way to Consul or the token, and it may also be valid and name other ones.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use vip_base::file;

use super::PATIENCE;
use super::control::Control;
use super::in_force;
use super::settings::Settings;
use crate::cli::Cli;
use crate::config::options::MANAGE_VIP;
use crate::config::{self, Config, Problems, Sources, Texts};
use crate::operate::text::one_line;
use crate::operate::warn;
use crate::runtime::control::FILES;

/// Returns the configuration that the daemon of these files has in force, and says so. `None` if the files count
/// as they are. `cli` and `sources` are what they were read with, and `mistakes` what is wrong with them.
pub(crate) fn configuration_in_force(
    settings: &Settings,
    typed: &[OsString],
    cli: &Cli,
    sources: &Sources<'_>,
    mistakes: Option<&Problems>,
) -> Option<Config> {
    let controls = match settings.pid() {
        Some(pid) => Vec::from_iter(Control::of(pid)),
        // Who names files that are in order means what they say.
        None => mistakes.map(|_| Control::all())?,
    };
    controls.iter().find_map(|control| {
        let files = DaemonFiles::of(control)?;
        let said = match mistakes {
            Some(mistakes) => in_force::words(mistakes, 0),
            None => format!(
                "{} has been edited; until the daemon is reloaded, what it has read before counts",
                one_line(&settings.reading(|| files.edited()).ok()??.to_string_lossy())
            ),
        };
        let mut cli = files.named_by(cli)?;
        let config = if settings.has_daemon() || control.user == nix::unistd::geteuid().as_raw() {
            files.load(settings, &cli, sources)?
        } else {
            // Another user could have forged the files, so neither our rights nor our variables count.
            let mut running = Settings::of_running(typed, &cli).into_iter();
            let settings = running.find(|settings| settings.pid() == Some(control.pid))?;
            let named = std::mem::replace(&mut cli.flags, settings.cli.flags.clone());
            cli.flags.set(MANAGE_VIP.name, named.get(MANAGE_VIP.name));
            cli.flags.vip_manager_config = named.vip_manager_config;
            cli.flags.config_dir = named.config_dir;
            files.load(&settings, &cli, sources)?
        };
        warn(&said);
        Some(config)
    })
}

/// The content of each file in force, by its absolute path.
struct DaemonFiles(BTreeMap<PathBuf, Vec<u8>>);

impl DaemonFiles {
    fn of(control: &Control) -> Option<Self> {
        let answer = control.ask(FILES, PATIENCE).ok()?;
        let mut parts = answer.splitn(2, |byte| *byte == 0);
        let directory = Path::new(OsStr::from_bytes(parts.next()?));
        let files = Texts::parse(parts.next()?)?.into_iter();
        let files = files.map(|(path, content)| (directory.join(path), content.to_vec()));
        Some(Self(files.collect()))
    }

    /// Returns a file that has another content by now.
    fn edited(&self) -> Option<&Path> {
        let mut files = self.0.iter();
        let edited =
            files.find(|(path, content)| file::read(path).is_ok_and(|now| now != **content));
        edited.map(|(path, _)| path.as_path())
    }

    /// Returns the flags with the paths as the daemon writes them; `None` unless they name files of this daemon,
    /// and no others.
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

    /// Tokens and certificates in files of their own are read as they are now.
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
            .reading(|| config::load_active(&cli.flags, &sources))
            .ok()?
            .ok()
    }
}

/// Returns the known path that leads to the same place as the named one, which may be gone.
fn same<'a>(named: &Path, mut known: impl Iterator<Item = &'a Path>) -> Option<PathBuf> {
    let place = |path: &Path| {
        fs::canonicalize(path)
            .or_else(|_| std::path::absolute(path))
            .ok()
    };
    let named = Some(place(named)?);
    known
        .find(|path| place(path) == named)
        .map(Path::to_path_buf)
}
