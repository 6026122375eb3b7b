//! Pure: the command lines of `init`, `join`, `leave` and `import`. They take none of the daemon's flags.

use std::path::PathBuf;

use clap::builder::{NonEmptyStringValueParser, StringValueParser, TypedValueParser};
use clap::{Args, Subcommand};

use super::command::examples;
use crate::config::duration;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Setup {
    /// Create the configuration and certificates for a new cluster with its own etcd
    #[command(after_help = examples(&INIT_EXAMPLES))]
    Init(Box<Init>),
    /// Set up etcd, configuration and services from this machine's .join file
    #[command(after_help = examples(&["sudo vip-elector join lb1.join", "sudo vip-elector join --repair"]))]
    Join(Join),
    /// Undo join on this machine, and delete its etcd data
    #[command(after_help = examples(&["sudo vip-elector leave", "sudo vip-elector leave --force"]))]
    Leave {
        /// Really remove everything; without this flag, only list what would be removed
        #[arg(long)]
        force: bool,
    },
    /// Convert a keepalived.conf, and list what could not be converted
    #[command(after_help = examples(&["vip-elector import /etc/keepalived/keepalived.conf"]))]
    Import {
        /// The keepalived.conf to convert
        file: PathBuf,
        /// Print only the group with this name
        #[arg(long)]
        name: Option<String>,
    },
    /// Used by vip-elector-etcd.service: warn the leaders if stopping this member loses the quorum
    #[command(hide = true)]
    BeforeEtcdStops,
    /// Send gratuitous ARP or neighbour advertisements for VIPs that you added manually
    #[command(hide = true)]
    Announce {
        /// The VIPs to announce; they must be on this host
        #[arg(required = true)]
        addresses: Vec<std::net::IpAddr>,
    },
}

const INIT_EXAMPLES: [&str; 3] = [
    "vip-elector init --ip 192.0.2.10/24 --health-unit haproxy --health-mode prefer \\",
    "  --host lb1=192.0.2.11 --host lb2=192.0.2.12 --witness arb=192.0.2.13",
    "vip-elector init --update ca --output changed --change-ip 192.0.2.10=192.0.2.20/24",
];

#[derive(Clone, Debug, Args)]
pub(crate) struct Init {
    /// The virtual IP, such as 192.0.2.10/24; repeat the flag for VIPs that move together
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) ip: Vec<String>,
    /// Import VIPs and health checks from a keepalived.conf: one for all hosts, or one for each --host
    #[arg(long, value_name = "FILE", conflicts_with = "ip")]
    pub(crate) from: Vec<PathBuf>,
    /// A machine that may hold the virtual IP, and its own address
    #[arg(long, value_name = "NAME=ADDRESS")]
    pub(crate) host: Vec<String>,
    /// A machine that is part of the etcd quorum, but never holds the virtual IP
    #[arg(long, value_name = "NAME=ADDRESS")]
    pub(crate) witness: Vec<String>,
    /// With --update: add a host to a running cluster; the host runs no etcd
    #[arg(long, value_name = "NAME=ADDRESS", requires = "update")]
    pub(crate) add_host: Vec<String>,
    /// With --update: remove a host that was added with --add-host and has left
    #[arg(long, value_name = "NAME", requires = "update")]
    pub(crate) remove_host: Vec<String>,
    /// With --update: remove a virtual IP
    #[arg(long, value_name = "ADDRESS", requires = "update")]
    pub(crate) remove_ip: Vec<String>,
    /// With --update: replace a virtual IP, as in 192.0.2.10=192.0.2.20/24
    #[arg(long, value_name = "OLD=NEW", requires = "update")]
    pub(crate) change_ip: Vec<String>,
    /// The interface for the virtual IP [default: on each host, the one in the VIP's network]
    #[arg(long, value_name = "NAME")]
    pub(crate) interface: Option<String>,
    /// The name of the virtual IP's file and service [default: vip]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// How long to wait for an unresponsive leader; above 2s, the fast takeover is unavailable
    /// [default: 2s; with --update, the current value]
    #[arg(long, value_name = "TIME", value_parser = NonEmptyStringValueParser::new().map(|time| duration::tidy(&time)))]
    pub(crate) lock_delay: Option<String>,
    /// The ca directory from an earlier init; use it to renew certificates, change virtual IPs, or
    /// change the address of a --host or --witness
    #[arg(long, value_name = "DIR")]
    pub(crate) update: Option<PathBuf>,
    /// Where to write the files
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(crate) output: PathBuf,
    /// Validity of the machines' certificates, in days
    #[arg(long, default_value_t = 3650, value_parser = clap::value_parser!(u32).range(1..=7300))]
    pub(crate) days: u32,
    /// TCP port for etcd, which also uses the next port
    #[arg(
        long,
        value_name = "PORT",
        default_value_t = 8579,
        conflicts_with = "update"
    )]
    pub(crate) etcd_port: u16,

    /// Health check: this systemd unit must be active
    #[arg(long, value_name = "UNIT", help_heading = "Health")]
    health_unit: Vec<String>,
    /// Health check: this TCP port must accept connections
    #[arg(long, value_name = "PORT", help_heading = "Health")]
    health_port: Vec<String>,
    /// Health check: this interface must be up
    #[arg(long, value_name = "NAME", help_heading = "Health")]
    health_interface: Vec<String>,
    /// Health check: this URL must return a 2xx status
    #[arg(long, value_name = "URL", help_heading = "Health")]
    health_url: Option<String>,
    /// Health check: this command must exit with 0
    #[arg(long, value_name = "COMMAND", help_heading = "Health")]
    health_command: Option<String>,
    /// prefer: one host keeps the VIP even if all hosts are unhealthy [default: require]
    #[arg(long, value_name = "MODE", help_heading = "Health", value_parser = StringValueParser::new().map(|mode| mode.to_ascii_lowercase()))]
    health_mode: Option<String>,
}

impl Init {
    /// Returns the `--health-*` flags that were given, as pairs of config option name and value.
    pub(crate) fn health(&self) -> impl Iterator<Item = (&'static str, String)> {
        let all = [
            ("health-unit", self.health_unit.as_slice()),
            ("health-port", self.health_port.as_slice()),
            ("health-interface", self.health_interface.as_slice()),
            ("health-url", self.health_url.as_slice()),
            ("health-command", self.health_command.as_slice()),
            ("health-mode", self.health_mode.as_slice()),
        ];
        let typed = all.into_iter().filter(|(_, values)| !values.is_empty());
        typed.map(|(option, values)| (option, values.join(",")))
    }
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Join {
    /// The .join file that init created for this machine
    #[arg(required_unless_present = "repair")]
    pub(crate) file: Option<PathBuf>,
    /// Rebuild this machine's etcd member from the others, if its data is damaged, lost or full;
    /// needs no .join file
    #[arg(long, exclusive = true)]
    repair: bool,
    /// The interface for the virtual IP [default: from the file, else the one in the VIP's network]
    #[arg(long, value_name = "NAME")]
    pub(crate) interface: Option<String>,
    /// Do not wait for unreachable machines; use only if you know that they have never joined
    #[arg(long)]
    pub(crate) first_time: bool,
    /// Only write the files for a first setup into this directory; does not need root
    #[arg(long, value_name = "DIR")]
    pub(crate) output: Option<PathBuf>,
}
