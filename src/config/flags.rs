//! Pure: the daemon's configuration flags, as given on the command line.
//!
//! Values are not parsed here, so that errors in flags and errors in config files can be reported
//! together.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use secrecy::{ExposeSecret, SecretString};

/// The configuration flags of one command line.
#[derive(Clone, Debug, Default)]
pub struct Flags {
    /// The config file in Patroni mode (`--config`).
    pub(crate) config: Vec<PathBuf>,
    /// The config files in election mode, one per group (`--config` or `--vip-manager-config`).
    pub vip_manager_config: Vec<PathBuf>,
    /// Whether `--vip-manager-config` was used. Messages then name that flag instead of `--config`.
    pub(crate) has_go_flag: bool,
    /// A directory with additional config files, in election mode (`--config-dir`).
    pub config_dir: Option<PathBuf>,
    /// Whether the flags and files are for Patroni mode rather than for an election.
    pub follow: bool,
    /// Whether an operator command, such as `status`, loads the configuration. Such a command turns
    /// `manage-vip` off for itself, but must still know of which groups this host is a witness.
    pub(crate) is_for_command: bool,
    /// Whether `--verbose` was given, which sets the default log level to debug in Patroni mode.
    pub verbose: bool,
    /// The flags that have no field of their own. Maps a flag's name, without dashes, to its values
    /// in command-line order. All values are hidden from `Debug`, because some are secrets.
    values: BTreeMap<&'static str, Vec<SecretString>>,
}

impl Flags {
    /// Returns the flags for election mode with `path` as the only config file.
    pub(crate) fn for_file(path: impl Into<PathBuf>) -> Self {
        let mut flags = Self::default();
        flags.vip_manager_config.push(path.into());
        flags
    }

    /// Returns the config files for election mode, skipping empty paths.
    pub(super) fn files(&self) -> impl Iterator<Item = &PathBuf> {
        let paths = self.vip_manager_config.iter();
        paths.filter(|path| !path.as_os_str().is_empty())
    }

    /// Returns the directory of configuration files, if one is set.
    pub(super) fn directory(&self) -> Option<&Path> {
        let directory = self.config_dir.as_deref();
        directory.filter(|directory| !directory.as_os_str().is_empty())
    }

    /// Returns whether this process has several groups, or may get them later.
    pub(super) fn has_many_groups(&self) -> bool {
        self.files().nth(1).is_some() || self.directory().is_some()
    }

    /// Returns the value of the flag `name`. If the flag was repeated, the last value applies.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next_back()
    }

    /// Returns every value of the flag `name`, in order.
    pub(crate) fn all(&self, name: &str) -> impl DoubleEndedIterator<Item = &str> {
        let values = self.values.get(name).into_iter().flatten();
        values.map(ExposeSecret::expose_secret)
    }

    /// Replaces all values of the flag `name`. No values means that the flag was not given.
    pub(crate) fn set<'a>(
        &mut self,
        name: &'static str,
        values: impl IntoIterator<Item = &'a str>,
    ) {
        let values = Vec::from_iter(values.into_iter().map(SecretString::from));
        match values.is_empty() {
            true => self.values.remove(name),
            false => self.values.insert(name, values),
        };
    }

    /// Overrides these flags' values with those that are set in `other`. The config file paths are
    /// not changed.
    pub(crate) fn override_with(&mut self, other: Self) {
        self.values.extend(other.values);
    }
}
