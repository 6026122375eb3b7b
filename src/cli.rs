//! Pure: the command line, as it was typed. What it means is decided by the configuration.
//!
//! Values stay text here, so that a wrong duration and a wrong file are reported together.

mod command;
mod follow;
mod help;
pub(crate) mod keepalived;
pub(crate) mod output;
pub(crate) mod setup;
pub(crate) mod similar;
pub mod style;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgAction, Args, CommandFactory, FromArgMatches, Parser, ValueEnum};
use secrecy::SecretString;

pub use self::command::Command;
pub(crate) use self::follow::FollowFlags;
pub(crate) use self::follow::{FOLLOW, FOLLOWER_FILES};
pub use self::setup::commands as setup_commands;

/// `EX_USAGE`: the status of a process that was started with flags or a configuration it cannot
/// use.
pub const EXIT_USAGE: u8 = 64;

/// The exit status if a capability is missing: `EX_NOPERM` of sysexits.h.
pub(crate) const EXIT_NO_PERMISSION: u8 = 77;

/// What was typed after `vip-elector`.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "vip-elector",
    version,
    about = "Decides through Consul or etcd which host holds a virtual IP, and moves it there",
    args_override_self = true
)]
pub struct Cli {
    /// What to do instead of running the daemon
    // A word among the flags and no clap subcommand: flags before and after it count alike.
    #[arg(index = 1, value_enum, value_name = "COMMAND", hide = true)]
    pub command: Option<Command>,
    /// What the command is about: the host of switchover, drain, resume or retire, by its trigger value, or the
    /// groups of status, history or failover
    #[arg(index = 2, value_name = "NAME", hide = true)]
    pub names: Vec<String>,
    /// The flags, wherever they stood.
    #[command(flatten)]
    pub flags: Flags,
    /// How many arguments at the end mean nothing.
    #[arg(skip)]
    pub ignored: usize,
}

impl Cli {
    /// Returns whether this is a follower, or a command about one.
    pub(crate) fn follows(&self) -> bool {
        let flags = &self.flags.follow;
        self.command == Some(Command::Follow) || flags.follow
    }

    /// Adds configuration files. To a command, one in the folder of the followers' unit is a follower's.
    pub(crate) fn add_files(&mut self, files: Vec<PathBuf>) {
        let follows = files.iter().any(|file| file.starts_with(FOLLOWER_FILES));
        self.flags.follow.follow |= follows;
        match self.follows() {
            true => self.flags.config.extend(files),
            false => self.flags.vip_manager_config.extend(files),
        }
    }

    /// Returns whether this starts a daemon.
    pub fn is_daemon(&self) -> bool {
        matches!(self.command, None | Some(Command::Follow))
    }

    /// Returns the process that was named behind `reload`.
    pub(crate) fn process(&self) -> Option<u32> {
        self.names.first()?.parse().ok().filter(|pid| *pid > 0)
    }

    /// Returns the address of `retire --ip` or `resume --ip`.
    pub(crate) fn marked_address(&self) -> Option<std::net::IpAddr> {
        let (address, prefix) = self
            .marked()?
            .split_once('/')
            .unwrap_or((self.marked()?, "0"));
        prefix.parse::<u8>().ok().and(address.parse().ok())
    }

    /// With `--interface`, the flag describes a group without a file, as in the flags of a daemon.
    fn marked(&self) -> Option<&str> {
        let marks = matches!(self.command, Some(Command::Retire | Command::Resume));
        let is_alone = self.flags.interface.is_none() && !self.follows();
        self.flags.ip.as_deref().filter(|_| marks && is_alone)
    }

    /// Returns the groups that were named behind the command.
    pub(crate) fn groups(&self) -> &[String] {
        match self.command {
            Some(Command::Status | Command::History | Command::Failover) => &self.names,
            Some(Command::Switchover) => self.names.get(1..).unwrap_or_default(),
            Some(
                Command::Drain
                | Command::Resume
                | Command::Retire
                | Command::Rebalance
                | Command::Reload
                | Command::Doctor
                | Command::CheckConfig
                | Command::AclPolicy
                | Command::Follow,
            )
            | None => &[],
        }
    }
}

/// Every flag.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// Every value of each health flag and of `--check-id`, in order, by flag (`--health-url`).
    /// The other fields hold only the last value.
    #[arg(skip)]
    pub(crate) check_values: BTreeMap<String, Vec<String>>,

    /// Configuration file; an elector takes one for each group
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Vec<PathBuf>,

    /// The same as --config, by the Go vip-elector's name
    #[arg(long, value_name = "FILE", action = ArgAction::Append)]
    pub vip_manager_config: Vec<PathBuf>,

    /// Directory of such files (*.yml, *.yaml), one for each group; SIGHUP applies changes
    #[arg(long, value_name = "DIR")]
    pub config_dir: Option<PathBuf>,

    /// The store that holds the lock: consul or etcd [default: the file's, else consul]
    #[arg(long, value_name = "STORE", help_heading = "Instead of a file")]
    pub dcs_type: Option<String>,

    /// The address to hold, such as 192.0.2.10/24; for retire and resume, the one that is meant
    #[arg(long, value_name = "ADDRESS", help_heading = "Instead of a file")]
    pub ip: Option<String>,

    /// The interface that it belongs on
    #[arg(long, value_name = "NAME", help_heading = "Instead of a file")]
    pub interface: Option<String>,

    /// The key in the store that the leader holds; also for the commands
    #[arg(long, value_name = "KEY", help_heading = "Instead of a file")]
    pub trigger_key: Option<String>,

    /// Value written into the trigger key [default: trigger-value, else the host name]
    #[arg(long, value_name = "NAME", help_heading = "Election")]
    pub hostname: Option<String>,

    /// Consul check that must pass for this host to lead
    #[arg(long, value_name = "ID", help_heading = "Election")]
    pub check_id: Option<String>,

    /// session: a failing check ends the Consul session; watch: the daemon follows the check, and
    /// hands the lock over without the lock-delay [default: session]
    #[arg(long, value_name = "MODE", help_heading = "Election")]
    pub check_mode: Option<String>,

    /// TTL of the session, 10s to 24h [default: 10s]
    #[arg(long, value_name = "DURATION", help_heading = "Election")]
    pub ttl: Option<String>,

    /// How long a leader may be silent before another host takes over, up to 60s [default: 850ms with
    /// --manage-vip, and 3s while no other host vouches for the leader; without it, vip-manager's interval plus 1s]
    #[arg(long, value_name = "DURATION", help_heading = "Election")]
    pub lock_delay: Option<String>,

    /// Add the address to the interface; vip-manager is not needed then
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = "Election"
    )]
    pub manage_vip: Option<String>,

    /// auto: the kernel removes the address if the daemon is killed or frozen; off: it does not
    /// [default: auto]
    #[arg(long, value_name = "MODE", help_heading = "Election")]
    pub kernel_lease: Option<String>,

    /// Lifetime of the address behind the fence, in whole seconds up to 15s. It is renewed at half of that, and
    /// outlasts a dead daemon for as long [default: as short as possible]
    #[arg(long, value_name = "DURATION", help_heading = "Address")]
    pub(crate) address_lifetime: Option<String>,

    /// Duplicate address detection before an IPv6 address is used: on or off [default: off]
    #[arg(long, value_name = "MODE", help_heading = "Address")]
    pub ipv6_dad: Option<String>,

    /// Whether this host may use an IPv6 address for its own connections: avoid or allow [default:
    /// avoid]
    #[arg(long, value_name = "MODE", help_heading = "Address")]
    pub vip_source: Option<String>,

    /// How long the interface may be without a carrier before another host takes over, up to 60s
    /// [default: 300ms]
    #[arg(long, value_name = "DURATION", help_heading = "Address")]
    pub carrier_delay: Option<String>,

    /// Ask the network before the address is added. auto: wait while another host of the group has it; up to
    /// 2s: ask for so long whether any machine has it; 0s: do not ask [default: auto]
    #[arg(long, value_name = "DURATION", help_heading = "Address")]
    pub probe_before_takeover: Option<String>,

    /// Reset the clients' connections when the address moves, so that they reconnect at once: on or
    /// off [default: on]
    #[arg(long, value_name = "MODE", help_heading = "Address")]
    pub reset_clients: Option<String>,

    /// Hosts vouch for a leader while the store is silent, so that it keeps the address: auto or off
    /// [default: auto]
    #[arg(long, value_name = "MODE", help_heading = "Address")]
    pub vouch: Option<String>,

    /// Only vouch for leaders, and never lead: for a third machine beside two hosts
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = "Address"
    )]
    pub witness: Option<String>,

    /// TCP port of the service behind the address: the other hosts connect to it to see whether it
    /// answers; 0: they only look for the address [default: 0]
    #[arg(long, value_name = "PORT", help_heading = "Address")]
    pub service_port: Option<String>,

    /// Hand over, once, when the address answers no other host
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = "Address"
    )]
    pub give_up_when_unreachable: Option<String>,

    /// The standby with the highest priority leads next; -1000 to 1000 [default: 0]
    #[arg(
        long,
        value_name = "NUMBER",
        allow_negative_numbers = true,
        help_heading = "Election"
    )]
    pub priority: Option<String>,

    /// Hand over to a standby of higher priority, even while this host is healthy
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = "Election"
    )]
    pub preempt: Option<String>,

    /// How long that host must have been a standby before [default: 60s]
    #[arg(long, value_name = "DURATION", help_heading = "Election")]
    pub preempt_delay: Option<String>,

    /// As a standby, take over from a leader of lower priority after this time [default: never]
    #[arg(long, value_name = "DURATION", help_heading = "Election")]
    pub(crate) reclaim_after: Option<String>,

    /// After 10 minutes, hand groups to equal hosts that lead fewer
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = "Election"
    )]
    pub spread: Option<String>,

    /// Only lead while this systemd unit runs; several with commas
    #[arg(long, value_name = "UNIT", help_heading = "Health")]
    pub health_unit: Option<String>,

    /// Only lead while this TCP port accepts: PORT on 127.0.0.1, or ADDR:PORT; several with commas
    #[arg(long, value_name = "PORT", help_heading = "Health")]
    pub health_port: Option<String>,

    /// Only lead while this interface is up and has a carrier; several with commas
    #[arg(long, value_name = "NAME", help_heading = "Health")]
    pub health_interface: Option<String>,

    /// Only lead while this http:// or https:// URL answers with 2xx
    #[arg(long, value_name = "URL", help_heading = "Health")]
    pub health_url: Option<String>,

    /// CA that has signed the certificate of --health-url, PEM [default: the system's]
    #[arg(long, value_name = "FILE", help_heading = "Health")]
    pub health_ca_file: Option<String>,

    /// Whether to verify the certificate of --health-url [default: true]
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = "Health"
    )]
    pub health_ssl_verify: Option<String>,

    /// Only lead while this command (for /bin/sh -c) exits with 0
    #[arg(long, value_name = "COMMAND", help_heading = "Health")]
    pub health_command: Option<String>,

    /// Time from one try to the next, 50ms to 1h [default: 1s]
    #[arg(long, value_name = "DURATION", help_heading = "Health")]
    pub health_interval: Option<String>,

    /// Timeout of a try; a command that takes longer is killed [default: 1s]
    #[arg(long, value_name = "DURATION", help_heading = "Health")]
    pub health_timeout: Option<String>,

    /// Failures in a row that make this host unhealthy, 1 to 100 [default: 3]
    #[arg(long, value_name = "NUMBER", help_heading = "Health")]
    pub health_fall: Option<String>,

    /// Successes in a row that make it healthy again, 1 to 100 [default: 2]
    #[arg(long, value_name = "NUMBER", help_heading = "Health")]
    pub health_rise: Option<String>,

    /// require: a host whose check fails never leads; prefer: it leads while no host passes
    /// [default: require]
    #[arg(long, value_name = "MODE", help_heading = "Health")]
    pub health_mode: Option<String>,

    /// Command (for /bin/sh -c) to run when this host leads and has the address
    #[arg(long, value_name = "COMMAND", help_heading = "Hooks")]
    pub on_leader: Option<String>,

    /// Command to run each time that the address has been added, also after something has removed it
    #[arg(long, value_name = "COMMAND", help_heading = "Hooks")]
    pub on_address: Option<String>,

    /// Command to run when it no longer leads, or when another host leads
    #[arg(long, value_name = "COMMAND", help_heading = "Hooks")]
    pub on_standby: Option<String>,

    /// Command to run when it cannot lead: unhealthy, no store, address blocked
    #[arg(long, value_name = "COMMAND", help_heading = "Hooks")]
    pub on_fault: Option<String>,

    /// Timeout of each hook, after which it is killed [default: 10s]
    #[arg(long, value_name = "DURATION", help_heading = "Hooks")]
    pub hook_timeout: Option<String>,

    /// Give up no privileges, so that hooks and the health command have all that this process has
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = "Hooks"
    )]
    pub keep_privileges: Option<String>,

    /// How soon the store misses a killed or frozen daemon; 0s: only after --ttl [default: 3s]
    #[arg(long, value_name = "DURATION", help_heading = "Failure detection")]
    pub liveness_ttl: Option<String>,

    /// Heartbeats between the hosts, which find a dead leader sooner than the store: on or off [default:
    /// on]
    #[arg(long, value_name = "MODE", help_heading = "Failure detection")]
    pub peer_watch: Option<String>,

    /// UDP address that receives heartbeats [default: 0.0.0.0:8547]
    #[arg(long, value_name = "ADDR:PORT", help_heading = "Failure detection")]
    pub peer_listen: Option<String>,

    /// Time from one heartbeat to the next, 10ms to 10s [default: 50ms]
    #[arg(long, value_name = "DURATION", help_heading = "Failure detection")]
    pub peer_interval: Option<String>,

    /// For switchover: the host that is to lead, like switchover HOST
    #[arg(long, value_name = "HOST", help_heading = "Operation")]
    pub to: Option<String>,

    /// For status, history and doctor: print JSON
    #[arg(long, help_heading = "Operation")]
    pub json: bool,

    /// For doctor: also show what is fine. For follow: log more
    #[arg(long, help_heading = "Operation")]
    pub verbose: bool,

    /// For status: show it again whenever it changes
    #[arg(long, help_heading = "Operation")]
    pub watch: bool,

    /// For status: print a line for each group, with its addresses and leader
    #[arg(long, help_heading = "Operation")]
    pub list: bool,

    /// For status: print one line, and exit with 0 ready, 1 at risk, 2 down, 3 unknown
    #[arg(long, conflicts_with_all = ["json", "watch", "list", "open"], help_heading = "Operation")]
    pub check: bool,

    /// For drain and switchover: do not ask. For failover: the last leader is off. For reload: a new health check may fail
    #[arg(long, help_heading = "Operation")]
    pub force: bool,

    /// For drain: refuse if no other host can lead, or the store needs it
    #[arg(long, conflicts_with = "force", help_heading = "Operation")]
    pub unless_last: bool,

    /// For status and history: show times instead of ages
    #[arg(long, help_heading = "Operation")]
    pub wide: bool,

    /// For commands on a host with several daemons: the one that has this group
    #[arg(long, value_name = "GROUP", help_heading = "Operation")]
    pub daemon: Option<String>,

    /// For status: open the daemon's page in a browser
    #[arg(long, help_heading = "Operation")]
    pub open: bool,

    /// For vip-elector-renew: doctor exits with 65 if the unit must not get a new process, and shows why
    #[arg(long, hide = true, help_heading = "Operation")]
    pub(crate) before: Option<Restart>,

    /// Address of Consul, or several with commas [default: the file's, else http://127.0.0.1:8500]
    #[arg(long, value_name = "URL", help_heading = "Consul")]
    pub addr: Option<String>,

    /// ACL token; all users of this host can read a command line, so --token-file is better
    #[arg(long, value_name = "TOKEN", value_parser = secret, help_heading = "Consul")]
    pub token: Option<SecretString>,

    /// File with the ACL token
    #[arg(long, value_name = "FILE", help_heading = "Consul")]
    pub token_file: Option<String>,

    /// File with user:password for HTTP basic authentication
    #[arg(long, value_name = "FILE", help_heading = "Consul")]
    pub http_auth_file: Option<String>,

    /// File with the CA that issued Consul's certificate, PEM [default: the CAs of the system]
    #[arg(long, value_name = "FILE", help_heading = "Consul")]
    pub ca_file: Option<String>,

    /// Directory with such files
    #[arg(long, value_name = "DIR", help_heading = "Consul")]
    pub ca_path: Option<String>,

    /// Client certificate for Consul, PEM; needs --client-key
    #[arg(long, value_name = "FILE", help_heading = "Consul")]
    pub client_cert: Option<String>,

    /// Its private key, PEM
    #[arg(long, value_name = "FILE", help_heading = "Consul")]
    pub client_key: Option<String>,

    /// Addresses of etcd, with commas; without a scheme, TLS [default: the file's, else
    /// http://127.0.0.1:2379]
    #[arg(long, value_name = "URL", help_heading = "etcd")]
    pub etcd_endpoints: Option<String>,

    /// User in etcd, or user:password
    #[arg(long, value_name = "NAME", value_parser = secret, help_heading = "etcd")]
    pub etcd_user: Option<SecretString>,

    /// Its password; all users of this host can read a command line, so --etcd-password-file is better
    #[arg(long, value_name = "PASSWORD", value_parser = secret, help_heading = "etcd")]
    pub etcd_password: Option<SecretString>,

    /// File with the password
    #[arg(long, value_name = "FILE", help_heading = "etcd")]
    pub etcd_password_file: Option<String>,

    /// File with the CA that issued etcd's certificate, PEM [default: the file's, else the CAs of the
    /// system]
    #[arg(long, value_name = "FILE", help_heading = "etcd")]
    pub etcd_ca_file: Option<String>,

    /// Client certificate for etcd, PEM; needs --etcd-key-file
    #[arg(long, value_name = "FILE", help_heading = "etcd")]
    pub etcd_cert_file: Option<String>,

    /// Its private key, PEM
    #[arg(long, value_name = "FILE", help_heading = "etcd")]
    pub etcd_key_file: Option<String>,

    /// Name that the store's certificate must have [default: the host in its address]
    #[arg(long, value_name = "NAME", help_heading = "Consul and etcd")]
    pub tls_server_name: Option<String>,

    /// Whether to verify the store's certificate; false is only for tests [default: true]
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        help_heading = "Consul and etcd"
    )]
    pub ssl_verify: Option<String>,

    /// Namespace in Consul Enterprise
    #[arg(long, value_name = "NAME", help_heading = "Consul")]
    pub namespace: Option<String>,

    /// Admin partition in Consul Enterprise
    #[arg(long, value_name = "NAME", help_heading = "Consul")]
    pub partition: Option<String>,

    /// Serve /metrics, /livez, /readyz, /leader and /status over HTTP, preferably on 127.0.0.1
    /// [default: off]
    #[arg(long, value_name = "ADDR:PORT", help_heading = "Monitoring")]
    pub listen: Option<String>,

    /// /metrics has numbers of each group (groups), or only sums over all groups (summary) [default:
    /// groups]
    #[arg(long, value_name = "DETAIL", help_heading = "Monitoring")]
    pub metrics: Option<String>,

    /// text, json, go (like the Go vip-elector) or journald; auto: journald if standard output is
    /// connected to the journal, else text [default: auto]
    #[arg(long, value_name = "FORMAT", help_heading = "Logging")]
    pub log_format: Option<String>,

    /// error, warn, info, debug or trace [default: info]
    #[arg(long, value_name = "LEVEL", help_heading = "Logging")]
    pub log_level: Option<String>,

    #[command(flatten)]
    pub follow: FollowFlags,
}

/// Why a unit is to get a new process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Restart {
    Renewal,
    Upgrade,
}

/// Reads the arguments, the program's name first.
///
/// The error is also how clap asks for `--help` and `--version` to be printed: print it, and leave
/// with [`exit_code`].
pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Cli, clap::Error> {
    let arguments = as_in_go(arguments);
    parse_all(&arguments)
        .or_else(|error| up_to_a_stray_word(&arguments, &error).ok_or(error))
        .map_err(keepalived::with_advice)
}

fn parse_all(arguments: &[OsString]) -> Result<Cli, clap::Error> {
    let has = |word: &str| arguments.iter().skip(1).any(|argument| argument == word);
    let mut commands = Command::value_variants().iter();
    let mut command =
        match commands.find(|command| has(&command.name()) && (has("-h") || has("--help"))) {
            Some(asked) => help::of_command(Cli::command(), *asked),
            None if has("-h") => help::brief(Cli::command()),
            None => command(),
        };
    let mut matches = command.try_get_matches_from_mut(arguments)?;
    let mut cli =
        Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))?;
    if !cli.follows() {
        let files = std::mem::take(&mut cli.flags.config);
        cli.add_files(files);
    }
    cli.flags.check_values = check_values(arguments);
    let mut named = BTreeSet::new();
    let files = &mut cli.flags.vip_manager_config;
    files.retain(|file| named.insert(file.clone()));
    misplaced(&cli).map_or(Ok(cli), |why| {
        Err(command.error(ErrorKind::ArgumentConflict, why))
    })
}

/// Returns the definitions of all flags and commands, with the help as `--help` shows it.
pub fn command() -> clap::Command {
    help::full(Cli::command())
}

/// Returns [`Flags::check_values`]. This takes a second pass, because the first keeps only the last
/// value of a flag, as Go's parser does.
fn check_values(arguments: &[OsString]) -> BTreeMap<String, Vec<String>> {
    let is_check = |id: &str| id.starts_with("health_") || id == "check_id";
    let command = Cli::command().mut_args(|flag| match is_check(flag.get_id().as_str()) {
        true => flag.action(ArgAction::Append),
        false => flag,
    });
    // The first pass has accepted the same arguments.
    let matches = command.try_get_matches_from(arguments).unwrap_or_default();
    let ids = matches.ids().map(|id| id.as_str());
    let values = ids.filter(|id| is_check(id)).map(|id| {
        let values = matches.get_many::<String>(id).into_iter().flatten();
        let flag = format!("--{}", id.replace('_', "-"));
        (flag, values.cloned().collect())
    });
    values.collect()
}

/// What was typed that this command does nothing with.
fn misplaced(cli: &Cli) -> Option<String> {
    let Cli {
        command,
        names,
        flags,
        ignored: _,
    } = cli;
    let is = |wanted| *command == Some(wanted);
    let max_names = command.map_or(0, Command::max_names);
    if let Some(name) = names.get(max_names) {
        return Some(format!("'{name}' is not expected here"));
    }
    if cli.marked().is_some() && (cli.marked_address().is_none() || !names.is_empty()) {
        return Some("--ip takes one address here, such as 192.0.2.10, and no host".to_owned());
    }
    if is(Command::Retire) && names.is_empty() && flags.ip.is_none() {
        return Some("name the host that is gone: vip-elector retire HOST".to_owned());
    }
    if flags.to.is_some() && !is(Command::Switchover) {
        return Some("--to belongs to switchover".to_owned());
    }
    if flags.to.is_some() && !names.is_empty() {
        return Some("switchover HOST and --to say the same: leave one out".to_owned());
    }
    if flags.json && !is(Command::Status) && !is(Command::History) && !is(Command::Doctor) {
        return Some("--json belongs to status, history and doctor".to_owned());
    }
    if flags.verbose && !is(Command::Doctor) && !cli.follows() {
        return Some("--verbose belongs to doctor and follow".to_owned());
    }
    if flags.before.is_some() && !is(Command::Doctor) {
        return Some("--before belongs to doctor".to_owned());
    }
    if flags.watch && !is(Command::Status) {
        return Some("--watch belongs to status".to_owned());
    }
    if flags.check && !is(Command::Status) {
        return Some("--check belongs to status".to_owned());
    }
    if flags.list && !is(Command::Status) {
        return Some("--list belongs to status".to_owned());
    }
    if flags.force
        && !is(Command::Drain)
        && !is(Command::Switchover)
        && !is(Command::Failover)
        && !is(Command::Reload)
    {
        return Some("--force belongs to drain, switchover, failover and reload".to_owned());
    }
    if flags.unless_last && !is(Command::Drain) {
        return Some("--unless-last belongs to drain".to_owned());
    }
    if flags.wide && !is(Command::Status) && !is(Command::History) {
        return Some("--wide belongs to status and history".to_owned());
    }
    if flags.daemon.is_some() && !command.is_some_and(Command::follows_a_daemon) {
        return Some("--daemon belongs to the commands that ask a running daemon".to_owned());
    }
    if flags.open && !is(Command::Status) {
        return Some("--open belongs to status".to_owned());
    }
    let has_files = !flags.vip_manager_config.is_empty() || flags.config_dir.is_some();
    if cli.follows() || flags.follow.first_given().is_some() {
        return follow::misplaced(cli);
    }
    if is(Command::Reload) {
        let is_process = cli.process().is_some() && flags.daemon.is_none();
        if has_files || flags.trigger_key.is_some() || !(names.is_empty() || is_process) {
            let why = "reload is for a daemon that runs; to choose one, name either its process id or --daemon=GROUP";
            return Some(why.to_owned());
        }
    }
    let of_group = [
        ("--trigger-key", &flags.trigger_key),
        ("--ip", &flags.ip.clone().filter(|_| cli.marked().is_none())),
        ("--interface", &flags.interface),
    ];
    if has_files && let Some((flag, _)) = of_group.iter().find(|(_, typed)| typed.is_some()) {
        let why = format!("{flag} is for where there is no configuration file");
        return Some(why);
    }
    let typed = of_group.iter().filter(|(_, typed)| typed.is_some());
    let is_key_of_a_command = flags.trigger_key.is_some() && max_names > 0;
    if (1..of_group.len()).contains(&typed.count()) && !is_key_of_a_command {
        let why = "to hold an address without a configuration file, name --ip, --interface and --trigger-key";
        return Some(why.to_owned());
    }
    // A daemon may have been started with --ip, and its flags stand before those of a command.
    if flags.daemon.is_some() && flags.trigger_key.is_some() && flags.ip.is_none() {
        return Some("--daemon and --trigger-key exclude each other".to_owned());
    }
    None
}

/// The status to leave with after [`parse`] failed: 0 for `--help` and `--version`.
pub fn exit_code(error: &clap::Error) -> u8 {
    if error.use_stderr() { EXIT_USAGE } else { 0 }
}

/// Go's flag package ends at the first word that is no flag's value, such as a comment or a
/// redirection that somebody has written behind `ExecStart=`. A word that resembles a command is a
/// mistake, and so is one without a file before it.
fn up_to_a_stray_word(arguments: &[OsString], error: &clap::Error) -> Option<Cli> {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidValue) else {
        return None;
    };
    if error.get(ContextKind::SuggestedValue).is_some() {
        return None;
    }
    // The word may also be the value of a flag before it, which is then without one, and not
    // parsed.
    let ends = (1..arguments.len()).filter(|at| arguments[*at] == **word);
    let mut parsed = ends.filter_map(|end| {
        let cli = parse_all(&arguments[..end]).ok()?;
        let ignored = arguments.len() - end;
        Some(Cli { ignored, ..cli })
    });
    parsed.find(|cli| cli.command.is_none() && !cli.flags.vip_manager_config.is_empty())
}

/// Go's flag package takes a long name after one dash, and a value for every switch. No short flag
/// of ours has more than one letter, so a second dash is never wrong. What follows `--` is left
/// alone.
fn as_in_go(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut only_values = false;
    let mut taken = Vec::new();
    for argument in arguments {
        only_values |= argument == "--";
        let argument = match argument.to_str() {
            Some(text) if !only_values && is_long_after_one_dash(text) => format!("-{text}").into(),
            Some(_) | None => argument,
        };
        match argument.to_str().filter(|_| !only_values) {
            Some("--version=true") => taken.push("--version".into()),
            Some("--verbose=true") => taken.push("--verbose".into()),
            Some("--version=false" | "--verbose=false") => {}
            Some(_) | None => taken.push(argument),
        }
    }
    taken
}

fn is_long_after_one_dash(text: &str) -> bool {
    let mut letters = text.chars();
    letters.next() == Some('-')
        && letters
            .next()
            .is_some_and(|first| first.is_ascii_alphabetic())
        && letters.next().is_some_and(|second| second != '=')
}

fn secret(text: &str) -> Result<SecretString, Infallible> {
    Ok(text.into())
}
