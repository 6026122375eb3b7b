//! Pure: defines the subcommands that use a daemon's configuration, such as `status` and `drain`,
//! with their flags and help.

use std::time::Duration;

use clap::{Arg, ArgAction, ValueEnum, value_parser};
use vip_store::entries::pause::MAX_REASON;

use super::flags::{add_hidden, argument, switch, with_value};
use crate::config::duration;
use crate::config::options::{self, CONFIG, CONFIG_DIR, DCS_TYPE, INTERFACE, IP, TRIGGER_KEY};

/// A subcommand of `vip-elector`, other than the setup commands. Without a subcommand, the election
/// daemon runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    Status,
    History,
    Switchover,
    Failover,
    Drain,
    Resume,
    Pause,
    Unpause,
    Retire,
    Rebalance,
    Doctor,
    CheckConfig,
    AclPolicy,
    Reload,
    Follow,
}

/// The reason for an upcoming restart of a systemd service, as passed to `doctor --before`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Restart {
    Renewal,
    Upgrade,
}

impl Command {
    /// All commands.
    pub const ALL: [Self; 15] = [
        Self::Status,
        Self::History,
        Self::Switchover,
        Self::Failover,
        Self::Drain,
        Self::Resume,
        Self::Pause,
        Self::Unpause,
        Self::Retire,
        Self::Rebalance,
        Self::Doctor,
        Self::CheckConfig,
        Self::AclPolicy,
        Self::Reload,
        Self::Follow,
    ];

    /// Returns the subcommand's name on the command line.
    pub fn name(self) -> &'static str {
        self.row().0
    }

    pub(super) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|command| command.name() == name)
    }

    /// Returns whether this command accepts `--trigger-key` by itself to select a group, without
    /// `--ip` and `--interface`.
    pub(super) const fn works_with_key_alone(self) -> bool {
        !matches!(
            self,
            Self::Rebalance | Self::Doctor | Self::CheckConfig | Self::AclPolicy | Self::Follow
        )
    }

    /// Returns the clap definition of this subcommand.
    ///
    /// In addition to the flags in its help, it accepts all daemon flags. Commands are run with the
    /// flags of a systemd unit or a running daemon, from which they get the store's address and
    /// credentials.
    pub(super) fn definition(self) -> clap::Command {
        let (name, define) = self.row();
        define(clap::Command::new(name))
            .display_name("vip-elector")
            .version(env!("CARGO_PKG_VERSION"))
            .disable_version_flag(true)
            .help_template(TEMPLATE)
            .defer(|command| {
                let version = Arg::new("version").short('V').long("version");
                let others = [follower(), verbose(), version.action(ArgAction::Version)];
                add_hidden(command, options::flags().map(argument).chain(others))
            })
    }

    fn row(self) -> (&'static str, fn(clap::Command) -> clap::Command) {
        match self {
            Self::Status => ("status", status),
            Self::History => ("history", history),
            Self::Switchover => ("switchover", switchover),
            Self::Failover => ("failover", failover),
            Self::Drain => ("drain", drain),
            Self::Resume => ("resume", resume),
            Self::Pause => ("pause", pause),
            Self::Unpause => ("unpause", unpause),
            Self::Retire => ("retire", retire),
            Self::Rebalance => ("rebalance", rebalance),
            Self::Doctor => ("doctor", doctor),
            Self::CheckConfig => ("check-config", check_config),
            Self::AclPolicy => ("acl-policy", acl_policy),
            Self::Reload => ("reload", reload),
            Self::Follow => ("follow", follow),
        }
    }
}

/// The help template of a subcommand. `before_help` holds its description, and `after_help` its
/// examples.
const TEMPLATE: &str = "\
{about-with-newline}
{usage-heading} {usage}

{before-help}{all-args}{after-help}

Daemon flags, such as the store's address, are also accepted; see vip-elector help options";

fn status(command: clap::Command) -> clap::Command {
    command
        .about("Show which host has the VIP, and whether a failover would work")
        .before_help(
            "Run it with sudo on a host of the group. Elsewhere, use --config or --trigger-key.\n\
             Exits with 1 if a group has no leader, or its verdict is down.",
        )
        .arg(groups(
            "Show only these groups: by name, VIP or current leader",
        ))
        .arg(
            switch(
                "check",
                "Print one line, and exit with 0 ready, 1 at risk, 2 down, 3 unknown",
            )
            .conflicts_with_all(["json", "watch", "list", "open"]),
        )
        .arg(switch(
            "list",
            "Print one line for each group, with its VIPs and leader",
        ))
        .arg(switch(
            "watch",
            "Print the status again whenever it changes",
        ))
        .arg(switch("open", "Open the daemon's status page in a browser"))
        .arg(verbose().help("Also show what was not checked, and this host's recent role changes"))
        .args([wide(), json()])
        .args(target())
        .after_help(examples(&[
            "sudo vip-elector status",
            "vip-elector status --trigger-key=service/web/leader",
        ]))
}

fn history(command: clap::Command) -> clap::Command {
    command
        .about("Show recent moves of the VIP, and their causes")
        .before_help(
            "The store keeps the last 50 moves. In Patroni mode, only moves since the daemon started are shown.",
        )
        .args([groups("Show only these groups"), wide(), json()])
        .args(target())
        .after_help(examples(&["sudo vip-elector history"]))
}

fn switchover(command: clap::Command) -> clap::Command {
    command
        .about("Move the VIP to another host")
        .before_help(
            "The leader removes the VIP and hands over. The command waits up to 15 s for the handover.\n\
             When migrating from keepalived: if it has the VIP on HOST and is stopped on all other hosts, this\n\
             command lets vip-elector on HOST take over as soon as you stop keepalived there.",
        )
        .arg(host("The host to move the VIP to [default: the best standby]"))
        .arg(groups("Move only these groups [default: all]"))
        .arg(with_value("to", "HOST", "Alternative to the HOST argument").conflicts_with("host"))
        .arg(switch("force", "Do not ask for confirmation"))
        .args(target())
        .after_help(examples(&["sudo vip-elector switchover", "sudo vip-elector switchover web2 mail"]))
}

fn failover(command: clap::Command) -> clap::Command {
    command
        .about("Take over now from an unreachable leader that you know is powered off")
        .before_help(
            "If the leader and all its voters fail together, the remaining hosts wait for 10 minutes.\n\
             This command skips the wait. Make sure that the leader is powered off: if it is only cut off from\n\
             the network, two hosts will have the VIP.\n\
             With GROUP, it also skips the wait before a newly added VIP is first used; the VIP's old server\n\
             must have released it permanently.",
        )
        .arg(groups("Skip the wait only in these groups"))
        .arg(switch("force", "Confirm that the previous leader is powered off"))
        .args(target())
        .after_help(examples(&["sudo vip-elector failover --force"]))
}

fn drain(command: clap::Command) -> clap::Command {
    command
        .about("Keep the VIP off a host until you run resume, even across reboots")
        .before_help(
            "A leader hands over first. The command refuses to take the VIP down, or to move it from a healthy\n\
             host to an unhealthy one. On a terminal, it asks instead.",
        )
        .arg(host("The host to drain [default: this host]"))
        .arg(switch("force", "Drain even if no other healthy host can lead"))
        .arg(switch("unless-last", "Refuse if no other healthy host can lead, or if the store's quorum needs this machine")
            .conflicts_with("force"))
        .args(target())
        .after_help(examples(&["sudo vip-elector drain web1", "sudo vip-elector drain --unless-last"]))
}

fn resume(command: clap::Command) -> clap::Command {
    command
        .about("Allow a drained host to hold the VIP again")
        .before_help("The host becomes a standby. The VIP does not return to it automatically.")
        .arg(host("The host to resume [default: this host]"))
        .arg(argument(&IP).help("Allow this retired VIP again, instead of resuming a host"))
        .args(target())
        .after_help(examples(&[
            "sudo vip-elector resume web1",
            "sudo vip-elector resume --ip 192.0.2.10",
        ]))
}

fn pause(command: clap::Command) -> clap::Command {
    let duration = with_value(
        "for",
        "DURATION",
        "End the pause after this time, such as 30m or 2h, even if the VIP then moves",
    );
    let reason = with_value("reason", "TEXT", "Why; status and history show this");
    command
        .about("Prevent failovers until you run unpause, even across reboots")
        .before_help(
            "The leader keeps the VIP even if its health check fails. If the leader stops or crashes, the VIP\n\
             is down until that host is back. Only switchover and drain move the VIP to another host.",
        )
        .arg(groups("Pause only these groups [default: all]"))
        .args([duration.value_parser(pause_duration), reason.value_parser(pause_reason)])
        .args(target())
        .after_help(examples(&["sudo vip-elector pause", "sudo vip-elector pause db --for 2h --reason upgrade"]))
}

fn pause_duration(text: &str) -> Result<Duration, String> {
    match duration::parse(text) {
        Ok(Duration::ZERO) => Err("omit --for to pause until `vip-elector unpause`".to_owned()),
        Ok(duration) => Ok(duration),
        Err(duration::ParseError::NoUnit { number, .. }) => {
            Err(format!("it has no unit; use {number}m or {number}h"))
        }
        Err(why) => Err(format!("it {why}")),
    }
}

fn pause_reason(text: &str) -> Result<String, String> {
    match text.len() <= MAX_REASON {
        true => Ok(text.to_owned()),
        false => Err(format!("it is longer than {MAX_REASON} bytes")),
    }
}

fn unpause(command: clap::Command) -> clap::Command {
    command
        .about("Allow failovers again after a pause")
        .before_help(
            "The command refuses if the VIP would then move or go down. On a terminal, it asks instead.",
        )
        .arg(groups("Unpause only these groups [default: all]"))
        .arg(switch("force", "Unpause even if the VIP would move or go down"))
        .args(target())
        .after_help(examples(&["sudo vip-elector unpause"]))
}

fn retire(command: clap::Command) -> clap::Command {
    command
        .about("Remove a host or a VIP that is permanently gone from its group")
        .before_help(
            "A retired host is no longer reported as missing. Stop and disable vip-elector on it first,\n\
             or the host rejoins the group.",
        )
        .arg(host("The host to remove"))
        .arg(argument(&IP).help("Retire this VIP instead of a host; no host adds it again, even with an outdated config file"))
        .args(target())
        .after_help(examples(&["sudo vip-elector retire web3", "sudo vip-elector retire --ip 192.0.2.10"]))
}

fn rebalance(command: clap::Command) -> clap::Command {
    command
        .about("Spread many groups evenly over their hosts")
        .before_help("A group moves by a handover, and only to a standby with at least the leader's priority.")
        .args([argument(&CONFIG), argument(&CONFIG_DIR), daemon()])
        .after_help(examples(&["sudo vip-elector rebalance"]))
}

fn doctor(command: clap::Command) -> clap::Command {
    // `vip-elector-renew` uses this hidden flag to check whether a unit may be restarted.
    let before = with_value(
        "before",
        "RESTART",
        "Exit with 65 if the unit must not be restarted",
    );
    command
        .about("Check this host and the store, and report what to fix")
        .before_help(
            "Changes nothing, and exits with 1 if there is a problem. With sudo, it uses the settings of the\n\
             running daemon, and runs the health command as that daemon's user and in its sandbox.",
        )
        .args([verbose().help("Also show the checks that pass"), json()])
        .args([argument(&CONFIG), follower(), daemon()])
        .arg(before.value_parser(value_parser!(Restart)).hide(true))
        .after_help(examples(&["sudo vip-elector doctor", "sudo vip-elector doctor --config=/etc/vip-elector/vip.yml"]))
}

fn check_config(command: clap::Command) -> clap::Command {
    command
        .about("Check the configuration, and print each value with its source")
        .before_help("Does not contact the store. Prints all errors at once, and then exits with 64. With sudo and\n\
             without --config, it uses the flags of the running daemon or of its unit.")
        .args([argument(&CONFIG), argument(&CONFIG_DIR), follower()])
        .after_help(examples(&["sudo vip-elector check-config", "vip-elector check-config --config=vip.yml"]))
}

fn acl_policy(command: clap::Command) -> clap::Command {
    command
        .about("Print the Consul ACL policy or the etcd role that the daemon needs")
        .before_help("Without --config, it uses the file and the flags of the running daemon.")
        .args([
            argument(&CONFIG),
            argument(&CONFIG_DIR),
            follower(),
            daemon(),
        ])
        .after_help(examples(&[
            "sudo vip-elector acl-policy | consul acl policy create -name vip-elector -rules -",
        ]))
}

fn reload(command: clap::Command) -> clap::Command {
    let process = Arg::new("process").value_name("PID");
    command
        .about("Make the running daemon reload its configuration")
        .before_help(
            "The daemon applies all changes or none. If it refuses them, the command prints the reason and exits with 1.\n\
             systemctl reload does the same.",
        )
        .arg(process.help("Process ID of the daemon, if several run on this host"))
        .args([switch("force", "Apply a new health check even if it fails"), daemon()])
        .after_help(examples(&["sudo vip-elector reload"]))
}

fn follow(command: clap::Command) -> clap::Command {
    command
        .about("Keep the VIP on Patroni's leader, in place of vip-manager")
        .before_help("Reads a vip-manager config file: YAML, JSON, TOML or VIP_*= lines. Each key is also a flag.")
        .arg(argument(&CONFIG).help("Configuration file"))
        .args([argument(&IP), argument(&INTERFACE)])
        .arg(argument(&TRIGGER_KEY).help("Patroni's leader key; with --dcs-type=patroni, a path of its API"))
        .arg(argument(&DCS_TYPE).help("Where to look up Patroni's leader: etcd, consul or patroni [default: etcd]"))
        .args(options::follower_flags().map(argument))
        .arg(verbose())
        .after_help(examples(&["vip-elector follow --config=/etc/default/vip-manager.yml"]))
}

/// Returns the flags that select the groups on which a command operates.
fn target() -> [Arg; 3] {
    [
        argument(&CONFIG).help("Use this file instead of the running daemon's settings"),
        argument(&TRIGGER_KEY)
            .help("Select the group by its trigger key; needs no config file or daemon"),
        daemon(),
    ]
}

fn daemon() -> Arg {
    with_value(
        "daemon",
        "GROUP",
        "Select the daemon by its group, if several run on this host",
    )
}

pub(super) fn follower() -> Arg {
    switch(
        "follow",
        "Patroni mode: read the config file and flags as `vip-elector follow` does",
    )
}

pub(super) fn verbose() -> Arg {
    switch("verbose", "Log at debug level")
}

fn json() -> Arg {
    switch("json", "Print JSON")
}

fn wide() -> Arg {
    switch("wide", "Show timestamps instead of relative times")
}

fn host(help: &'static str) -> Arg {
    Arg::new("host").value_name("HOST").help(help)
}

fn groups(help: &'static str) -> Arg {
    Arg::new("groups")
        .value_name("GROUP")
        .action(ArgAction::Append)
        .help(help)
}

/// Formats the "Examples" section at the end of a command's help.
pub(super) fn examples(lines: &[&str]) -> String {
    format!("Examples:\n  {}", lines.join("\n  "))
}
