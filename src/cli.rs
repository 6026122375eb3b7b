//! Pure: parses the command line. Configuration flags are kept as strings, and are interpreted by
//! the `config` module.
//!
//! `syntax.rs` rewrites the arguments into the form that clap expects, `command.rs` and `setup.rs`
//! define the subcommands, and `conflicts.rs` rejects invalid combinations that clap cannot
//! express.

mod command;
mod conflicts;
mod flags;
pub(crate) mod output;
mod root;
pub(crate) mod setup;
pub mod style;
mod syntax;
mod tips;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::{ArgMatches, FromArgMatches};

pub use self::command::Command;
pub(crate) use self::command::Restart;
pub use self::flags::daemon_flags;
pub use self::root::command;
use self::setup::Setup;
use crate::config::Flags;
use crate::config::options::{INTERFACE, IP};

/// The exit status for invalid flags or an invalid configuration: `EX_USAGE` of sysexits.h.
pub const EXIT_USAGE: u8 = 64;

/// The exit status if a capability is missing: `EX_NOPERM` of sysexits.h.
pub(crate) const EXIT_NO_PERMISSION: u8 = 77;

/// The flag that makes a command interpret its config file and flags in Patroni mode.
pub(crate) const FOLLOW: &str = "--follow";

/// The directory with the config files of `vip-elector-follow@.service`, the unit for Patroni mode.
pub(crate) const FOLLOWER_FILES: &str = "/etc/vip-elector/follow";

/// The parsed command line. `command.rs` defines which flags each subcommand accepts, and what they
/// mean.
#[derive(Clone, Debug, Default)]
pub struct Cli {
    /// The subcommand; `None` when running the election daemon or a setup command.
    pub command: Option<Command>,
    /// The setup command, such as `init` or `join`. If it is set, all other fields are empty.
    pub(crate) setup: Option<Setup>,
    /// The subcommand's positional arguments: host names, group names or a process ID.
    pub names: Vec<String>,
    /// The flags that configure the daemon.
    pub flags: Flags,
    /// The number of trailing command-line arguments that were ignored. As in Go's flag package,
    /// the daemon stops parsing at the first argument that is not a flag. It does so only if the
    /// flags before that argument name a config file.
    pub ignored: usize,
    pub to: Option<String>,
    pub daemon: Option<String>,
    pub(crate) before: Option<Restart>,
    /// How long a pause lasts.
    pub duration: Option<Duration>,
    /// The reason for a pause.
    pub reason: Option<String>,
    pub check: bool,
    pub force: bool,
    pub json: bool,
    pub list: bool,
    pub open: bool,
    pub unless_last: bool,
    pub watch: bool,
    pub wide: bool,
}

/// Parses the command line; `arguments` must start with the program name.
///
/// clap also returns an error for `--help` and `--version`. In every case, print the error and exit
/// with [`exit_code`].
pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Cli, clap::Error> {
    let mut arguments = syntax::with_two_dashes(arguments);
    if let Some(position) = syntax::first_word(&arguments) {
        let argument_text = arguments[position].to_string_lossy();
        if syntax::is_command(&argument_text) {
            // Flags may precede the subcommand, but clap expects them after it, so move the
            // subcommand to the front.
            arguments[1..=position].rotate_right(1);
        } else if !syntax::resembles_command(&argument_text)
            && let Ok(cli) = parse_in_order(&arguments[..position])
            && !cli.flags.vip_manager_config.is_empty()
        {
            // Like Go's flag package, ignore everything from the first non-flag argument on, such
            // as a comment or redirection in systemd's `ExecStart=`. Do so only if the flags before
            // it name a config file, and so form a complete command line. Otherwise clap reports
            // the stray argument as an error.
            let ignored = arguments.len() - position;
            return Ok(Cli { ignored, ..cli });
        }
    }
    parse_in_order(&arguments).map_err(tips::improve)
}

/// Returns the text of `vip-elector --help`.
pub fn overview() -> String {
    command().render_help().to_string()
}

/// Returns the exit status for an error from [`parse`]; 0 for `--help` and `--version`.
pub fn exit_code(error: &clap::Error) -> u8 {
    if error.use_stderr() { EXIT_USAGE } else { 0 }
}

impl Cli {
    /// Returns whether the command line is for Patroni mode. That covers `vip-elector follow`,
    /// which starts the daemon in that mode, and commands such as `status --follow`, which inspect
    /// it.
    pub(crate) const fn follows(&self) -> bool {
        self.flags.follow
    }

    /// Adds config files. A file in the directory `FOLLOWER_FILES` switches the command to Patroni
    /// mode.
    pub(crate) fn add_files(&mut self, files: Vec<PathBuf>) {
        self.flags.follow |= files.iter().any(|file| file.starts_with(FOLLOWER_FILES));
        match self.follows() {
            true => self.flags.config.extend(files),
            false => self.flags.vip_manager_config.extend(files),
        }
    }

    /// Returns whether the command line starts a daemon, in election mode or Patroni mode.
    pub fn is_daemon(&self) -> bool {
        self.setup.is_none() && matches!(self.command, None | Some(Command::Follow))
    }

    /// Returns the process ID given as the argument of `reload`.
    pub(crate) fn process(&self) -> Option<u32> {
        self.names.first()?.parse().ok().filter(|pid| *pid > 0)
    }

    /// Returns the VIP given to `retire --ip` or `resume --ip`.
    pub(crate) fn tombstone_address(&self) -> Option<IpAddr> {
        let tombstone = self.tombstone_argument()?;
        let (address, prefix) = tombstone.split_once('/').unwrap_or((tombstone, "0"));
        prefix.parse::<u8>().ok().and(address.parse().ok())
    }

    /// Returns the unparsed VIP argument of `retire --ip VIP` or `resume --ip VIP`.
    ///
    /// Returns `None` in Patroni mode, or if `--interface` is also given. In those cases `--ip` is
    /// not an argument of the command, but the daemon option that configures a VIP without a config
    /// file.
    fn tombstone_argument(&self) -> Option<&str> {
        let takes_vip = matches!(self.command, Some(Command::Retire | Command::Resume));
        let is_alone = self.flags.get(INTERFACE.name).is_none() && !self.follows();
        self.flags.get(IP.name).filter(|_| takes_vip && is_alone)
    }

    /// Returns the group names given as positional arguments.
    pub(crate) fn groups(&self) -> &[String] {
        match self.command {
            Some(
                Command::Status
                | Command::History
                | Command::Failover
                | Command::Pause
                | Command::Unpause,
            ) => &self.names,
            Some(Command::Switchover) => self.names.get(1..).unwrap_or_default(),
            Some(_) | None => &[],
        }
    }

    /// Builds a `Cli` from clap's matches for `command`. Flags that the command does not define are
    /// treated as unset.
    fn from_matches(command: Option<Command>, matches: &ArgMatches) -> Self {
        let texts = |id| flags::values::<String>(matches, id).cloned();
        let is_set = |id| flags::values::<bool>(matches, id).any(|is_set| *is_set);
        let mut cli = Self {
            command,
            setup: None,
            names: ["host", "groups", "process"]
                .into_iter()
                .flat_map(texts)
                .collect(),
            flags: flags::read(matches),
            ignored: 0,
            to: texts("to").last(),
            daemon: texts("daemon").last(),
            before: flags::values(matches, "before").last().copied(),
            duration: flags::values(matches, "for").last().copied(),
            reason: texts("reason").last(),
            check: is_set("check"),
            force: is_set("force"),
            json: is_set("json"),
            list: is_set("list"),
            open: is_set("open"),
            unless_last: is_set("unless-last"),
            watch: is_set("watch"),
            wide: is_set("wide"),
        };
        cli.flags.follow = command == Some(Command::Follow) || is_set("follow");
        cli.flags.verbose = is_set("verbose");
        let files = std::mem::take(&mut cli.flags.config);
        cli.add_files(files);
        let mut named = BTreeSet::new();
        let files = &mut cli.flags.vip_manager_config;
        files.retain(|file| named.insert(file.clone()));
        cli
    }
}

/// Parses arguments in which the subcommand, if there is one, precedes all flags.
fn parse_in_order(arguments: &[OsString]) -> Result<Cli, clap::Error> {
    let mut definition = command();
    let matches = definition.try_get_matches_from_mut(arguments)?;
    let cli = match matches.subcommand() {
        None => Cli::from_matches(None, &matches),
        Some((root::OPTIONS, _)) => {
            return parse(["vip-elector", root::HELP, root::OPTIONS].map(OsString::from));
        }
        Some((name, own)) => match Command::named(name) {
            Some(command) => Cli::from_matches(Some(command), own),
            None => Cli {
                setup: Some(Setup::from_arg_matches(&matches)?),
                ..Cli::default()
            },
        },
    };
    let Some(why) = conflicts::find(&cli) else {
        return Ok(cli);
    };
    let subcommand = matches.subcommand_name().unwrap_or_default();
    Err(match definition.find_subcommand_mut(subcommand) {
        Some(subcommand) => subcommand.error(ErrorKind::ArgumentConflict, why),
        None => definition.error(ErrorKind::ArgumentConflict, why),
    })
}
