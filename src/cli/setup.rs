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
    /// Set this machine up from its file of init: etcd, configuration and services
    #[command(after_help = examples(&["sudo vip-elector join lb1.join", "sudo vip-elector join --repair"]))]
    Join(Join),
    /// Remove all that join has set up on this machine, including its etcd data
    #[command(after_help = examples(&["sudo vip-elector leave", "sudo vip-elector leave --force"]))]
    Leave {
        /// Do it; without this, only list what would be removed
        #[arg(long)]
        force: bool,
    },
    /// Convert a keepalived.conf, and list what could not be converted
    #[command(after_help = examples(&["vip-elector import /etc/keepalived/keepalived.conf"]))]
    Import {
        /// keepalived's file
        file: PathBuf,
        /// Print only this one of several groups
        #[arg(long)]
        name: Option<String>,
    },
    /// For vip-elector-etcd.service: warn the leaders if its stop takes the quorum away
    #[command(hide = true)]
    BeforeEtcdStops,
    /// Tell the neighbours of addresses that were added by hand, as `status` advises on the last machine
    #[command(hide = true)]
    Announce {
        /// Addresses that this host has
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
    /// The virtual IP, such as 192.0.2.10/24; several move together
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) ip: Vec<String>,
    /// Take addresses and checks from a keepalived.conf: one for all hosts, or one for each --host
    #[arg(long, value_name = "FILE", conflicts_with = "ip")]
    pub(crate) from: Vec<PathBuf>,
    /// A machine that may hold the virtual IP, and its own address
    #[arg(long, value_name = "NAME=ADDRESS")]
    pub(crate) host: Vec<String>,
    /// A machine that only counts for the quorum
    #[arg(long, value_name = "NAME=ADDRESS")]
    pub(crate) witness: Vec<String>,
    /// With --update: a further host for a running site; it needs no etcd
    #[arg(long, value_name = "NAME=ADDRESS", requires = "update")]
    pub(crate) add_host: Vec<String>,
    /// With --update: forget a host of --add-host that has left
    #[arg(long, value_name = "NAME", requires = "update")]
    pub(crate) remove_host: Vec<String>,
    /// With --update: give a virtual IP up
    #[arg(long, value_name = "ADDRESS", requires = "update")]
    pub(crate) remove_ip: Vec<String>,
    /// With --update: replace a virtual IP, as in 192.0.2.10=192.0.2.20/24
    #[arg(long, value_name = "OLD=NEW", requires = "update")]
    pub(crate) change_ip: Vec<String>,
    /// The interface for the virtual IP [default: each host's in that network]
    #[arg(long, value_name = "NAME")]
    pub(crate) interface: Option<String>,
    /// The name of the virtual IP's file and service [default: vip]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// How long a silent leader keeps the lead; above 2s, a takeover is no longer fast [default: 2s; --update keeps the site's]
    #[arg(long, value_name = "TIME", value_parser = NonEmptyStringValueParser::new().map(|time| duration::tidy(&time)))]
    pub(crate) lock_delay: Option<String>,
    /// The folder ca of an earlier init: renew its certificates, change its virtual IPs, or renumber a --host or --witness
    #[arg(long, value_name = "DIR")]
    pub(crate) update: Option<PathBuf>,
    /// Where to write the files
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(crate) output: PathBuf,
    /// How long the machines' certificates last
    #[arg(long, default_value_t = 3650, value_parser = clap::value_parser!(u32).range(1..=7300))]
    pub(crate) days: u32,
    /// etcd takes this TCP port and the next
    #[arg(
        long,
        value_name = "PORT",
        default_value_t = 8579,
        conflicts_with = "update"
    )]
    pub(crate) etcd_port: u16,

    /// Only lead while this systemd unit runs
    #[arg(long, value_name = "UNIT", help_heading = "Health")]
    health_unit: Vec<String>,
    /// Only lead while this TCP port accepts
    #[arg(long, value_name = "PORT", help_heading = "Health")]
    health_port: Vec<String>,
    /// Only lead while this interface is up
    #[arg(long, value_name = "NAME", help_heading = "Health")]
    health_interface: Vec<String>,
    /// Only lead while this URL answers with 2xx
    #[arg(long, value_name = "URL", help_heading = "Health")]
    health_url: Option<String>,
    /// Only lead while this command exits with 0
    #[arg(long, value_name = "COMMAND", help_heading = "Health")]
    health_command: Option<String>,
    /// prefer: one host keeps the address even if the checks of all fail [default: require]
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
    /// What init has written for this machine
    #[arg(required_unless_present = "repair")]
    pub(crate) file: Option<PathBuf>,
    /// Mend this machine's etcd from the others, if its data is damaged, lost or full; needs no file
    #[arg(long, exclusive = true)]
    repair: bool,
    /// The interface for the virtual IP, if it is not the one in the file or in that network
    #[arg(long, value_name = "NAME")]
    pub(crate) interface: Option<String>,
    /// Do not wait for machines that are off: you know that they have never joined
    #[arg(long)]
    pub(crate) first_time: bool,
    /// Only write the files of a first set-up below this folder; needs no root
    #[arg(long, value_name = "DIR")]
    pub(crate) output: Option<PathBuf>,
}
