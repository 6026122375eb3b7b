//! Pure: the flags that only a follower has. They are vip-manager's, and are named after the keys of its file.

use clap::Args;
use secrecy::{ExposeSecret, SecretString};

use super::{Cli, Command, secret};

/// Says to a command that it is about a follower, also if that has no file.
pub(crate) const FOLLOW: &str = "--follow";

/// Where `vip-elector-follow@.service` has its files.
pub(crate) const FOLLOWER_FILES: &str = "/etc/vip-elector/follow";

/// What the help lists these flags under.
pub(super) const HEADING: &str = "Following Patroni";

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = HEADING, about = None, long_about = None)]
pub struct FollowFlags {
    /// For status, doctor, check-config and acl-policy: the file or the flags are a follower's
    #[arg(long)]
    pub(crate) follow: bool,

    /// Addresses of the store, with commas, or that of Patroni's API
    #[arg(long, value_name = "URL")]
    dcs_endpoints: Option<String>,

    /// This host's name in Patroni; with --dcs-type=patroni, an HTTP status [default: the host name, or 200]
    #[arg(long, value_name = "VALUE")]
    trigger_value: Option<String>,

    /// Prefix length of --ip
    #[arg(long, value_name = "BITS", allow_negative_numbers = true)]
    netmask: Option<String>,

    /// The same as --token
    #[arg(long, value_name = "TOKEN", value_parser = secret)]
    consul_token: Option<SecretString>,

    /// basic: put the address on the interface; hetzner: have a failover IP routed here [default: basic]
    #[arg(long, value_name = "TYPE")]
    manager_type: Option<String>,

    /// Longest time between two reads; it can only make them more frequent
    #[arg(long, value_name = "MS")]
    interval: Option<String>,

    /// Ignored, as in vip-manager
    #[arg(long, value_name = "NUMBER")]
    retry_num: Option<String>,

    /// Ignored, as in vip-manager
    #[arg(long, value_name = "MS")]
    retry_after: Option<String>,
}

impl FollowFlags {
    /// Returns the flag for a setting of vip-manager's and its value, if it was given.
    pub(crate) fn setting(&self, name: &str) -> Option<(&'static str, String)> {
        self.given()
            .find(|(flag, _)| flag.strip_prefix("--") == Some(name))
    }

    pub(super) fn first_given(&self) -> Option<&'static str> {
        self.given().next().map(|(flag, _)| flag)
    }

    fn given(&self) -> impl Iterator<Item = (&'static str, String)> {
        let all = [
            ("--dcs-endpoints", self.dcs_endpoints.as_deref()),
            ("--trigger-value", self.trigger_value.as_deref()),
            ("--netmask", self.netmask.as_deref()),
            (
                "--consul-token",
                self.consul_token.as_ref().map(ExposeSecret::expose_secret),
            ),
            ("--manager-type", self.manager_type.as_deref()),
            ("--interval", self.interval.as_deref()),
            ("--retry-num", self.retry_num.as_deref()),
            ("--retry-after", self.retry_after.as_deref()),
        ];
        all.into_iter()
            .filter_map(|(flag, value)| Some((flag, value?.to_owned())))
    }
}

/// Returns what does not fit together where a follower or one of its flags is named.
pub(super) fn misplaced(cli: &Cli) -> Option<String> {
    let flags = &cli.flags;
    let why = match flags.follow.first_given() {
        Some(flag) if !cli.follows() => {
            return Some(format!("{flag} belongs to `vip-elector follow`"));
        }
        _ if cli.command.is_none() => "to follow Patroni, write `vip-elector follow --config FILE`",
        _ if cli.command == Some(Command::Reload) => {
            "reload is for a daemon that runs; to choose one, name either its process id or --daemon=GROUP"
        }
        _ if !flags.vip_manager_config.is_empty()
            || flags.config_dir.is_some()
            || flags.config.len() > 1 =>
        {
            "a follower has one file: name it with --config, and run a process for each"
        }
        Some(_) | None => return None,
    };
    Some(why.to_owned())
}
