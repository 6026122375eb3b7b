//! Pure: the command line, as it was typed. What its values mean is decided by the configuration.
//!
//! `syntax.rs` rewrites the arguments into the form that clap expects, `command.rs` and `setup.rs`
//! define the subcommands, and `conflicts.rs` refuses combinations that clap cannot describe.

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

use clap::error::ErrorKind;
use clap::{ArgMatches, FromArgMatches};

pub use self::command::Command;
pub(crate) use self::command::Restart;
pub use self::flags::daemon_flags;
pub use self::root::command;
use self::setup::Setup;
use crate::config::Flags;
use crate::config::options::{INTERFACE, IP};

/// `EX_USAGE`: the status of a process that was started with flags or a configuration it cannot
/// use.
pub const EXIT_USAGE: u8 = 64;

/// The exit status if a capability is missing: `EX_NOPERM` of sysexits.h.
pub(crate) const EXIT_NO_PERMISSION: u8 = 77;

/// Tells a command that its file or flags are a follower's.
pub(crate) const FOLLOW: &str = "--follow";

/// Where `vip-elector-follow@.service` has its files.
pub(crate) const FOLLOWER_FILES: &str = "/etc/vip-elector/follow";

/// What was typed after `vip-elector`. `command.rs` says which command has which flag, and what the
/// flag means there.
#[derive(Clone, Debug, Default)]
pub struct Cli {
    /// The command; `None` for the elector's daemon, and for the commands that set machines up.
    pub command: Option<Command>,
    /// A command that sets machines up. All other fields are empty then.
    pub(crate) setup: Option<Setup>,
    /// The hosts, groups or process that were named behind the command.
    pub names: Vec<String>,
    /// The flags of the configuration.
    pub flags: Flags,
    /// How many arguments at the end are ignored, as Go's flag package would.
    pub ignored: usize,
    pub to: Option<String>,
    pub daemon: Option<String>,
    pub(crate) before: Option<Restart>,
    pub check: bool,
    pub force: bool,
    pub json: bool,
    pub list: bool,
    pub open: bool,
    pub unless_last: bool,
    pub watch: bool,
    pub wide: bool,
}

/// Reads the arguments, the program's name first.
///
/// The error is also how clap asks for `--help` and `--version` to be printed: print it, and leave
/// with [`exit_code`].
pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Cli, clap::Error> {
    let mut arguments = syntax::with_two_dashes(arguments);
    if let Some(position) = syntax::first_word(&arguments) {
        let word = arguments[position].to_string_lossy();
        if syntax::is_command(&word) {
            // Flags may stand before the command, but clap expects them behind it.
            arguments[1..=position].rotate_right(1);
        } else if !syntax::resembles_command(&word)
            && let Ok(cli) = parse_in_order(&arguments[..position])
            && !cli.flags.vip_manager_config.is_empty()
        {
            // Go's flag package stops at the first word, such as a comment or a redirection behind
            // `ExecStart=`. Without a file before it, the word is a mistake.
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

/// The status to leave with after [`parse`] failed: 0 for `--help` and `--version`.
pub fn exit_code(error: &clap::Error) -> u8 {
    if error.use_stderr() { EXIT_USAGE } else { 0 }
}

impl Cli {
    /// Returns whether this is a follower, or a command about one.
    pub(crate) const fn follows(&self) -> bool {
        self.flags.follow
    }

    /// Adds configuration files. To a command, one in the folder of the followers' unit is a follower's.
    pub(crate) fn add_files(&mut self, files: Vec<PathBuf>) {
        self.flags.follow |= files.iter().any(|file| file.starts_with(FOLLOWER_FILES));
        match self.follows() {
            true => self.flags.config.extend(files),
            false => self.flags.vip_manager_config.extend(files),
        }
    }

    /// Returns whether this starts a daemon.
    pub fn is_daemon(&self) -> bool {
        self.setup.is_none() && matches!(self.command, None | Some(Command::Follow))
    }

    /// Returns the process that was named behind `reload`.
    pub(crate) fn process(&self) -> Option<u32> {
        self.names.first()?.parse().ok().filter(|pid| *pid > 0)
    }

    /// Returns the address of `retire --ip` or `resume --ip`.
    pub(crate) fn marked_address(&self) -> Option<IpAddr> {
        let marked = self.marked()?;
        let (address, prefix) = marked.split_once('/').unwrap_or((marked, "0"));
        prefix.parse::<u8>().ok().and(address.parse().ok())
    }

    /// With `--interface`, the flag describes a group without a file, as in the flags of a daemon.
    fn marked(&self) -> Option<&str> {
        let marks = matches!(self.command, Some(Command::Retire | Command::Resume));
        let is_alone = self.flags.get(INTERFACE.name).is_none() && !self.follows();
        self.flags.get(IP.name).filter(|_| marks && is_alone)
    }

    /// Returns the groups that were named behind the command.
    pub(crate) fn groups(&self) -> &[String] {
        match self.command {
            Some(Command::Status | Command::History | Command::Failover) => &self.names,
            Some(Command::Switchover) => self.names.get(1..).unwrap_or_default(),
            Some(_) | None => &[],
        }
    }

    /// Reads what clap has found for `command`. A flag that the command lacks counts as not given.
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

/// Parses arguments in which the command, if there is one, comes first.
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
