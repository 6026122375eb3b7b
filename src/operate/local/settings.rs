//! Applier: determines a command's settings. These are its own flags or, if those name no group,
//! the settings of the daemon running on this host.
//!
//! The daemon's settings are its command line and environment, read from `/proc`, which requires
//! root (see proc(5)). They are not sent over the daemon's socket because they may contain secrets.
//!
//! The daemon's user could have forged both, and must not gain privileges that way. Therefore the
//! files that they name are read with that user's permissions, and this process's own environment,
//! which may hold a different token, is ignored. The exception is a container whose PID 1 is a
//! daemon running as root.

use std::collections::BTreeMap;
use std::env;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use nix::unistd::geteuid;
use thiserror::Error;
use vip_store::text::shell_word;

use super::DAEMON_TIMEOUT;
use super::control::directories;
use super::daemons::{RunningDaemon, running};
use super::service::{self, StoppedDaemon, installed_files, why_no_daemon};
use crate::cli::{self, Cli, Command};
use crate::config::options::{DCS_TYPE, TRIGGER_KEY};
use crate::config::{Flags, process_environment};
use crate::operate::text::one_line;
use crate::operate::{pick, warn};
use crate::process::privileges::{self, FileRights};
use crate::status::GroupReport;
use crate::status::verdict::Reason;

/// How many daemons are listed at most.
const MAX_LISTED_DAEMONS: usize = 20;

/// The settings of a command.
#[derive(Debug)]
pub(crate) struct Settings {
    /// The effective flags: those of the daemon, if any, overridden by this command's own.
    pub cli: Cli,
    /// The daemon whose settings are used, and how it was started.
    daemon: Option<(RunningDaemon, Startup)>,
}

/// Why a command's settings could not be determined.
#[derive(Debug, Error)]
pub(crate) enum SettingsError {
    /// Only root can see how the daemon was started.
    #[error("only root can query the local daemon; run: sudo vip-elector {command}")]
    NotRoot {
        /// The command that was typed.
        command: String,
    },
    /// No daemon is running, and there is not exactly one installed config file to fall back on.
    #[error("{0}; name a file with --config, or a group with --trigger-key{1}")]
    NoDaemon(String, String),
    /// Several daemons match the command. Contains one line per daemon.
    #[error("several vip-elector daemons run on this host; select one:{0}")]
    Several(String),
    /// No daemon has the named groups. Contains a line for each daemon.
    #[error("no daemon on this host has the groups that you named; running daemons:{0}")]
    NoSuchDaemon(String),
    /// The command works on one daemon, but the named groups belong to several.
    #[error(
        "the groups that you named belong to different daemons; run the command once for each:{0}"
    )]
    DifferentDaemons(String),
    /// `--daemon` was combined with another flag that selects the group.
    #[error("--daemon cannot be combined with a config file or --trigger-key; omit one of them")]
    ConflictingSelection,
    /// The running daemon's flags cannot be parsed, probably because a different version has been
    /// installed since it started.
    #[error(
        "this version cannot parse the flags of the running daemon (process {pid}); restart the daemon, or name its config file with --config"
    )]
    Flags {
        /// The process id of the daemon.
        pid: u32,
    },
    /// The daemon's `/proc` entry cannot be read, because it has exited or is hidden.
    #[error("cannot read the command line and environment of vip-elector (process {pid})")]
    Startup {
        /// The process id of the daemon.
        pid: u32,
        /// The kernel's error.
        #[source]
        source: io::Error,
    },
}

/// How a daemon was started.
#[derive(Debug)]
struct Startup {
    arguments: Vec<OsString>,
    environment: BTreeMap<OsString, OsString>,
    /// The daemon's working directory, against which its relative paths are resolved.
    directory: PathBuf,
    rights: FileRights,
}

impl Settings {
    /// Returns the settings for the command with the raw arguments `typed`, which were parsed into
    /// `cli`.
    ///
    /// # Errors
    ///
    /// Fails if the current user may not read the daemon's settings, or if no single daemon or
    /// config file can be selected.
    pub(crate) fn of(typed: &[OsString], cli: Cli) -> Result<Self, SettingsError> {
        match names_a_group(&cli) {
            true if cli.daemon.is_some() => return Err(SettingsError::ConflictingSelection),
            true => return Ok(Self { cli, daemon: None }),
            false => {}
        }
        let found = running(&directories());
        let Some(daemon) = choose(found.seen, &cli)? else {
            if found.is_one_hidden {
                return Err(not_root(&cli));
            }
            return Self::of_installed_file(cli);
        };
        Self::of_daemon(daemon, typed, &cli)
    }

    /// Returns the settings for a CLI command that targets a daemon which is not running. `flags`
    /// are the flags that the daemon would be started with.
    pub(crate) fn of_stopped(mut cli: Cli, flags: Flags) -> Self {
        if cli.flags.get(DCS_TYPE.name).is_none() {
            // Ignore a value that refers to a variable, because only systemd can expand it.
            let store = flags.get(DCS_TYPE.name);
            let store = store.filter(|value| !value.contains('$'));
            cli.flags.set(DCS_TYPE.name, store);
        }
        cli.flags.vip_manager_config = flags.vip_manager_config;
        cli.flags.config_dir = flags.config_dir;
        Self { cli, daemon: None }
    }

    /// Falls back to this host's only installed config file, and warns that no daemon is running.
    fn of_installed_file(mut cli: Cli) -> Result<Self, SettingsError> {
        let (why, files) = (why_no_daemon(), installed_files());
        let [file] = files.as_slice() else {
            let lines = files
                .iter()
                .take(MAX_LISTED_DAEMONS)
                .map(|file| format!("\n  --config={}", shell_word(&file.to_string_lossy())));
            return Err(SettingsError::NoDaemon(why, lines.collect()));
        };
        warn(&format!("using {}, because {why}", file.display()));
        cli.add_files(files);
        Ok(Self { cli, daemon: None })
    }

    /// Returns one `Settings` for each local daemon that the command applies to, on a host that
    /// runs several daemons.
    ///
    /// If `cli` names no groups or hosts, the command applies to all daemons. Otherwise it applies
    /// to those that know at least one of the names, and each result keeps only the names that its
    /// daemon knows.
    ///
    /// Returns an empty list if fewer than two daemons are running, or if a flag already selects
    /// the daemon or config file.
    ///
    /// # Errors
    ///
    /// Fails like [`of`](Self::of), and also if no daemon knows one of the names.
    pub(crate) fn of_each(typed: &[OsString], cli: &Cli) -> Result<Vec<Self>, SettingsError> {
        let found = running(&directories()).seen;
        if names_a_group(cli) || cli.daemon.is_some() || found.len() < 2 {
            return Ok(Vec::new());
        }
        let mut names = cli.groups().to_vec();
        let changes_groups = matches!(
            cli.command,
            Some(Command::Switchover | Command::Pause | Command::Unpause)
        );
        if changes_groups && !names.is_empty() {
            // Resolve the names across all daemons, so that an exact match in one daemon rules out
            // a partial match in another.
            let keys = Vec::from_iter(found.iter().flat_map(RunningDaemon::groups));
            let named = pick::named(&keys, &names);
            let named = named.map_err(|_| SettingsError::NoSuchDaemon(listed(&found)))?;
            names = named.into_iter().cloned().collect();
        }
        let (mut each, mut unknown) = (Vec::new(), names.clone());
        for daemon in &found {
            let known = match changes_groups {
                true => Vec::from_iter(
                    daemon
                        .groups()
                        .into_iter()
                        .filter(|key| names.contains(key)),
                ),
                false => daemon.known_among(&names),
            };
            unknown.retain(|name| !known.contains(name));
            if cli.groups().is_empty() {
                each.push(Self::of_daemon(daemon.clone(), typed, cli)?);
            } else if !known.is_empty() {
                let mut settings = Self::of_daemon(daemon.clone(), typed, cli)?;
                // The positional arguments are host names, such as a switchover's target, followed
                // by group names. Replace only the group names.
                let hosts = &cli.names[..cli.names.len() - cli.groups().len()];
                settings.cli.names = [hosts, &known].concat();
                each.push(settings);
            }
        }
        if !unknown.is_empty() {
            return Err(SettingsError::NoSuchDaemon(listed(&found)));
        }
        Ok(each)
    }

    /// Returns the settings of all running daemons that this user may use.
    pub(crate) fn of_running(typed: &[OsString], cli: &Cli) -> Vec<Self> {
        let daemons = running(&directories()).seen.into_iter();
        let all = daemons.filter_map(|daemon| Self::of_daemon(daemon, typed, cli).ok());
        all.collect()
    }

    /// Returns one `Settings` for each running daemon that the command applies to. If it applies to
    /// no running daemon, returns a single item built from the command line and config files.
    ///
    /// # Errors
    ///
    /// See [`of`](Self::of).
    pub(crate) fn of_all(typed: &[OsString], cli: &Cli) -> Result<Vec<Self>, SettingsError> {
        let each = Self::of_each(typed, cli)?;
        match each.is_empty() {
            true => Ok(vec![Self::of(typed, cli.clone())?]),
            false => Ok(each),
        }
    }

    /// Returns the process id of the daemon whose settings these are.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.daemon.as_ref().map(|(daemon, _)| daemon.pid)
    }

    fn of_daemon(
        daemon: RunningDaemon,
        typed: &[OsString],
        cli: &Cli,
    ) -> Result<Self, SettingsError> {
        let pid = daemon.pid;
        let startup = Startup::of(pid).map_err(|source| {
            if source.kind() == io::ErrorKind::PermissionDenied {
                not_root(cli)
            } else {
                SettingsError::Startup { pid, source }
            }
        })?;
        let cli = startup.with(typed).ok_or(SettingsError::Flags { pid })?;
        Ok(Self {
            cli,
            daemon: Some((daemon, startup)),
        })
    }

    /// Returns whether these settings were taken from a running daemon.
    pub(crate) const fn has_daemon(&self) -> bool {
        self.daemon.is_some()
    }

    /// Returns the status reports of the daemon that these settings were taken from, or an empty
    /// list if there is no such daemon.
    pub(crate) fn reports(&self) -> Vec<GroupReport> {
        let daemon = self.daemon.as_ref();
        daemon.map_or_else(Vec::new, |(daemon, _)| daemon.reports(DAEMON_TIMEOUT))
    }

    /// Returns the user and the group of the daemon whose settings these are.
    pub(crate) fn user(&self) -> Option<(u32, u32)> {
        self.daemon
            .as_ref()
            .map(|(_, startup)| startup.rights.user())
    }

    /// Looks up a variable in the daemon's environment or, if these settings are not a daemon's, in
    /// this process's environment.
    pub(crate) fn environment(&self, name: &str) -> Option<String> {
        match &self.daemon {
            Some((_, startup)) => {
                let value = startup.environment.get(OsStr::new(name))?;
                Some(value.to_string_lossy().into_owned())
            }
            None => process_environment(name),
        }
    }

    /// Runs `read` with the daemon's file permissions or, if these settings are not a daemon's,
    /// with our own.
    ///
    /// # Errors
    ///
    /// Fails if the kernel refuses to change this process's credentials.
    pub(crate) fn with_permissions<T>(
        &self,
        read: impl FnOnce() -> T,
    ) -> Result<T, privileges::Error> {
        match &self.daemon {
            Some((_, startup)) => startup.rights.during(read),
            None => Ok(read()),
        }
    }
}

pub(crate) fn not_root(cli: &Cli) -> SettingsError {
    if geteuid().is_root() {
        let why = "cannot read the daemon's command line and environment, even as root (common in containers)";
        return SettingsError::NoDaemon(why.to_owned(), String::new());
    }
    let command = cli
        .command
        .map(Command::name)
        .map(str::to_owned)
        .into_iter();
    let words = Vec::from_iter(command.chain(cli.names.iter().map(|name| one_line(name))));
    SettingsError::NotRoot {
        command: words.join(" "),
    }
}

/// Returns whether the flags or the environment of this process name a group, so that no daemon has to
/// be asked.
pub(crate) fn names_a_group(cli: &Cli) -> bool {
    let flags = &cli.flags;
    let is_named = |path: &PathBuf| !path.as_os_str().is_empty();
    let is_set = |name: &str| process_environment(name).is_some_and(|key| !key.is_empty());
    let has_file = flags
        .vip_manager_config
        .iter()
        .chain(&flags.config_dir)
        .any(is_named);
    has_file
        || cli.follows()
        || flags.get(TRIGGER_KEY.name).is_some()
        || cli.daemon.is_none() && ["VIP_TRIGGER_KEY", "VIP_KEY"].into_iter().any(is_set)
}

/// Returns the daemons that should run on this host but do not, or `None` if systemd cannot be
/// queried. The list is empty if the command selects specific groups or a daemon.
pub(crate) fn stopped_daemons(cli: &Cli) -> Option<Vec<StoppedDaemon>> {
    match !names_a_group(cli) && cli.daemon.is_none() && cli.groups().is_empty() {
        true => service::stopped_daemons(),
        false => Some(Vec::new()),
    }
}

/// Returns a warning for each of the [`stopped_daemons`].
pub(crate) fn stopped_services(cli: &Cli) -> Option<Vec<Reason>> {
    let daemons = stopped_daemons(cli)?.into_iter();
    Some(daemons.map(|daemon| daemon.reason).collect())
}

/// Selects the daemon that the command applies to; `None` if no daemon is running.
pub(crate) fn choose(
    found: Vec<RunningDaemon>,
    cli: &Cli,
) -> Result<Option<RunningDaemon>, SettingsError> {
    let named = match &cli.daemon {
        Some(group) => std::slice::from_ref(group),
        None if found.len() < 2 => return Ok(found.into_iter().next()),
        None => cli.groups(),
    };
    let has_all = |daemon: &&RunningDaemon| pick::named(&daemon.groups(), named).is_ok();
    let all_groups = || Vec::from_iter(found.iter().flat_map(RunningDaemon::groups));
    match Vec::from_iter(found.iter().filter(has_all))[..] {
        [daemon] => Ok(Some(daemon.clone())),
        [] if found.is_empty() => Ok(None),
        [] if pick::named(&all_groups(), named).is_ok() => {
            Err(SettingsError::DifferentDaemons(listed(&found)))
        }
        [] => Err(SettingsError::NoSuchDaemon(listed(&found))),
        _ => Err(SettingsError::Several(listed(&found))),
    }
}

/// Returns a line for each daemon, with the flag that chooses it.
fn listed(daemons: &[RunningDaemon]) -> String {
    let line = |daemon: &RunningDaemon| {
        let groups = daemon.groups();
        let first = groups
            .first()
            .map_or_else(String::new, |group| shell_word(&one_line(group)));
        let more = match groups.len() {
            0 | 1 => String::new(),
            count => format!(" and {} more", count - 1),
        };
        format!("\n  --daemon={first}{more}  (process {})", daemon.pid)
    };
    daemons.iter().take(MAX_LISTED_DAEMONS).map(line).collect()
}

impl Startup {
    fn of(pid: u32) -> io::Result<Self> {
        let about = PathBuf::from(format!("/proc/{pid}"));
        let words = |name: &str| fs::read(about.join(name)).map(|bytes| words(&bytes));
        let rights = FileRights::of(pid)?;
        let is_container = pid == 1 && rights.user().0 == 0 && geteuid().is_root();
        let (environment, directory) = match words("environ") {
            Ok(variables) => (
                variables.into_iter().filter_map(variable).collect(),
                fs::read_link(about.join("cwd"))?,
            ),
            // Reading the daemon's environment from `/proc` fails in a container, where root lacks
            // `CAP_SYS_PTRACE`. Use our own environment and directory instead: commands in a
            // container get the same ones as PID 1.
            Err(_) if is_container => (env::vars_os().collect(), env::current_dir()?),
            Err(error) => return Err(error),
        };
        Ok(Self {
            arguments: words("cmdline")?,
            environment,
            directory,
            rights,
        })
    }

    /// Parses the daemon's flags followed by `typed`, this command's arguments, which take
    /// precedence. Returns `None` if this version cannot parse them.
    fn with(&self, typed: &[OsString]) -> Option<Cli> {
        let own = cli::parse(self.arguments.iter().cloned()).ok()?;
        let flags = self.arguments.len().checked_sub(own.ignored)?;
        let mut all = self.arguments[..flags].to_vec();
        if own.follows() {
            // The daemon's arguments and ours are parsed as one command line, which can have only
            // one subcommand. So replace the daemon's `follow` subcommand with the equivalent flag.
            *all.iter_mut().skip(1).find(|word| *word == "follow")? = cli::FOLLOW.into();
        }
        let mut cli = cli::parse(all.into_iter().chain(typed.iter().skip(1).cloned())).ok()?;
        // A flag given to this command deliberately overrides the daemon's, so it must not be
        // reported as a duplicate.
        let typed = cli::parse(typed.iter().cloned()).map(|typed| typed.flags);
        cli.flags.override_with(typed.unwrap_or_default());
        let files = cli
            .flags
            .vip_manager_config
            .iter_mut()
            .chain(&mut cli.flags.config);
        for path in files.chain(&mut cli.flags.config_dir) {
            *path = self.directory.join(&path);
        }
        Some(cli)
    }
}

/// Splits the NUL-separated contents of a `/proc` file such as `cmdline` or `environ`.
fn words(bytes: &[u8]) -> Vec<OsString> {
    let bytes = bytes.strip_suffix(&[0]).unwrap_or(bytes);
    let words = bytes.split(|byte| *byte == 0);
    words
        .map(|word| OsStr::from_bytes(word).to_owned())
        .collect()
}

fn variable(word: OsString) -> Option<(OsString, OsString)> {
    let bytes = word.as_bytes();
    let end = bytes.iter().position(|byte| *byte == b'=')?;
    let part = |bytes: &[u8]| OsStr::from_bytes(bytes).to_owned();
    Some((part(&bytes[..end]), part(&bytes[end + 1..])))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn typed(words: &[&str]) -> Vec<OsString> {
        words.iter().map(Into::into).collect()
    }

    fn startup(arguments: &[u8]) -> Startup {
        Startup {
            arguments: words(arguments),
            environment: words(b"VIP_TRIGGER_VALUE=web1\0EMPTY=\0odd\0A=b=c\0")
                .into_iter()
                .filter_map(variable)
                .collect(),
            directory: "/srv".into(),
            rights: FileRights::default(),
        }
    }

    #[test]
    fn command_line_flags_override_running_daemons_flags() {
        let startup =
            startup(b"/usr/bin/vip-elector\0--vip-manager-config=vip.yml\0-ttl\0" as &[u8]);
        assert!(startup.with(&typed(&["vip-elector", "status"])).is_none());

        let unit =
            b"vip-elector\0--vip-manager-config=vip.yml\0--ttl=20s\0--check-id\0\0#\0leads\0";
        let daemon = self::startup(unit);
        let cli = daemon
            .with(&typed(&["vip-elector", "status", "web", "--ttl=30s"]))
            .unwrap();
        assert_eq!(cli.command, Some(Command::Status));
        assert_eq!(cli.names, ["web"]);
        assert_eq!(cli.flags.vip_manager_config, [Path::new("/srv/vip.yml")]);
        assert_eq!(cli.flags.get("ttl"), Some("30s"));
        assert_eq!(cli.flags.get("check-id"), Some(""));

        let without_file =
            b"vip-elector\0--ip=192.0.2.10/24\0--interface=eth0\0--trigger-key=web\0";
        let daemon = self::startup(without_file);
        let chosen = daemon.with(&typed(&["vip-elector", "status", "--daemon=web"]));
        assert_eq!(chosen.unwrap().flags.get("trigger-key"), Some("web"));
    }

    #[test]
    fn environment_variables_are_read_from_running_daemon_not_from_the_cli_process() {
        let settings = Settings {
            cli: cli::parse(typed(&["vip-elector", "status"])).unwrap(),
            daemon: Some((RunningDaemon::default(), startup(b"vip-elector\0"))),
        };
        let variable = |name| settings.environment(name);
        assert_eq!(variable("VIP_TRIGGER_VALUE").as_deref(), Some("web1"));
        assert_eq!(variable("EMPTY").as_deref(), Some(""));
        assert_eq!(variable("A").as_deref(), Some("b=c"));
        assert_eq!(variable("PATH"), None);
    }
}
