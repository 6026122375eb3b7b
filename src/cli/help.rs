//! Pure: what `-h` and `--help` say around the flags.
//!
//! Both have one line for a flag where it fits, and both name the commands, which clap takes for
//! the values of an argument.

use clap::builder::Styles;
use clap::{Arg, ArgAction, Command, ValueEnum};

const USAGE: &str = "vip-elector [COMMAND [HOST] [GROUP...]] [OPTIONS]";

/// What most hosts need: the flags of `-h`, which fits one screen. All others are in `--help`.
const BRIEF: [&str; 3] = ["config", "health_unit", "manage_vip"];

const MORE: &str = "more: vip-elector COMMAND --help, vip-elector --help, man vip-elector";

const FULL_END: &str = "\
Examples:
  Beside vip-manager, which moves the address:
    vip-elector --vip-manager-config=/etc/vip-manager.yml --check-id=vip-http

  All in one, in the foreground, on a host where HAProxy runs and the service vip-elector@vip does not:
    vip-elector --config=/etc/vip-elector/vip.yml --manage-vip \\
      --health-unit=haproxy --health-mode=prefer

  On etcd, without a file:
    vip-elector --dcs-type=etcd --ip=192.0.2.10/24 --interface=eth0 --trigger-key=/vip/web

  Beside Patroni, in place of vip-manager and with its file:
    vip-elector follow --config=/etc/default/vip-manager.yml

  Check this host and the store:
    sudo vip-elector doctor --config=/etc/vip-elector/vip.yml

  Check the configuration, and show where each value comes from:
    sudo vip-elector check-config --config=/etc/vip-elector/vip.yml

  Show who leads, on a host with a daemon, and from any other host with a Consul agent:
    sudo vip-elector status
    vip-elector status --trigger-key=service/web/leader

  Create the ACL policy that the token needs in Consul:
    vip-elector acl-policy --config=/etc/vip-elector/vip.yml |
      consul acl policy create -name vip-elector -rules -

Durations: 10s, 1m30s, 1.5s, 250ms. One dash (-check-id=vip-http) works as well as two.
Environment: on Consul, CONSUL_HTTP_ADDR, CONSUL_HTTP_TOKEN, CONSUL_CACERT and its other variables;
on etcd, ETCDCTL_ENDPOINTS, ETCDCTL_USER, ETCDCTL_PASSWORD, ETCDCTL_CACERT, ETCDCTL_CERT and
ETCDCTL_KEY; and VIP_* as in vip-manager. Flags override the environment, which overrides the file;
but CONSUL_HTTP_ADDR and ETCDCTL_ENDPOINTS are only used if the file has no endpoint.
SIGHUP: reads files, secrets and certificates again, without losing the lock.";

/// `--help`: every flag, below its heading.
pub(super) fn full(command: Command) -> Command {
    common(command).after_help(FULL_END)
}

/// `-h`: the commands, and the flags that most hosts need.
pub(super) fn brief(command: Command) -> Command {
    let version = Arg::new("version").short('V').long("version");
    common(command)
        .mut_args(|flag| {
            let hidden = !BRIEF.contains(&flag.get_id().as_str());
            flag.hide(hidden).help_heading(None)
        })
        .disable_version_flag(true)
        .arg(version.action(ArgAction::Version).hide(true))
        .help_template(template(
            "",
            &format!("{} ({MORE}):\n{{options}}", heading("Options")),
        ))
}

/// `COMMAND --help`: what one command does, and its flags.
pub(super) fn of_command(command: Command, asked: super::Command) -> Command {
    let (arguments, text, flags) = page(asked);
    let about = asked
        .to_possible_value()
        .and_then(|value| value.get_help().cloned());
    let is_follower = asked == super::Command::Follow;
    let version = Arg::new("version").short('V').long("version");
    common(command)
        .mut_args(|flag| {
            let id = flag.get_id().as_str();
            let is_followers =
                flag.get_help_heading() == Some(super::follow::HEADING) && id != "follow";
            let is_shown = flags.contains(&id) || is_follower && is_followers;
            let flag = match id {
                "dcs_type" if is_follower => {
                    flag.help("Where to learn who leads: etcd, consul or patroni [default: etcd]")
                }
                "config" if is_follower => flag.help("Configuration file"),
                _ => flag,
            };
            flag.hide(!is_shown).help_heading(None)
        })
        .disable_version_flag(true)
        .arg(version.action(ArgAction::Version).hide(true))
        .about(about.unwrap_or_default())
        .override_usage(format!("vip-elector {}{arguments} [OPTIONS]", asked.name()))
        .help_template(format!(
            "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{text}\n\n{{all-args}}\n\n\
             All flags, such as those for the store: vip-elector --help\n"
        ))
}

/// Returns the arguments of a command, what there is to know of it, and its flags.
const fn page(command: super::Command) -> (&'static str, &'static str, &'static [&'static str]) {
    use super::Command as Of;
    match command {
        Of::Status => (
            " [GROUP|ADDRESS|HOST...]",
            "Run it with sudo on a host of the group. Elsewhere, name the file or the trigger key.",
            &[
                "config",
                "trigger_key",
                "daemon",
                "json",
                "list",
                "check",
                "watch",
                "wide",
                "open",
            ],
        ),
        Of::History => (
            " [GROUP...]",
            "The store keeps the last 50 moves. A follower shows those that it has seen since it was started.",
            &["config", "trigger_key", "daemon", "json", "wide"],
        ),
        Of::Switchover => (
            " [HOST [GROUP...]]",
            "The leader takes the address off and hands over. The command waits for that, up to 15 s.\n\
             While keepalived still has the address on HOST, and is off elsewhere, this prepares HOST to take it over.",
            &["config", "trigger_key", "daemon", "to", "force"],
        ),
        Of::Failover => (
            " [GROUP...]",
            "If a leader was lost together with all hosts that vouched for it, the others wait for 10 minutes.\n\
             Make sure that it is off: if it is only cut off, two hosts have the address afterwards.\n\
             With GROUP, this also ends the wait for a new address, once its old server has given it up for good.",
            &["config", "trigger_key", "daemon", "force"],
        ),
        Of::Drain => (
            " [HOST]",
            "A leader hands over first. The host stays drained until: vip-elector resume [HOST]\n\
             If no other host can lead, the address is then on no host. On a terminal, the command asks\n\
             first; elsewhere it warns and goes on, unless you add --unless-last. That also refuses if the\n\
             store could lose its quorum without this machine. If every other host fails its health check,\n\
             the command asks, warns or refuses in the same way.",
            &["config", "trigger_key", "daemon", "force", "unless_last"],
        ),
        Of::Resume => (
            " [HOST]",
            "The host becomes a standby. The address does not return to it by itself.\n\
             With --ip, the group may have an address again that retire has removed.",
            &["ip", "config", "trigger_key", "daemon"],
        ),
        Of::Retire => (
            " HOST|--ip ADDRESS",
            "Stop and disable vip-elector on that host first. If it runs there again, the host is back.\n\
             With --ip, no host adds that virtual IP any more, not even one that is off now and has it in its file.",
            &["ip", "config", "trigger_key", "daemon"],
        ),
        Of::Rebalance => (
            "",
            "A group only goes to a standby whose priority is not lower than the leader's.",
            &["config", "config_dir", "daemon"],
        ),
        Of::Doctor => (
            "",
            "It changes nothing. With sudo, it uses the settings of the running daemon, and runs the health\n\
             command as that daemon's user and in its sandbox.",
            &["config", "follow", "daemon", "json", "verbose"],
        ),
        Of::CheckConfig => (
            "",
            "It asks neither the store nor a daemon. It prints all mistakes at once, and exits with 64 then.",
            &["config", "config_dir", "follow"],
        ),
        Of::AclPolicy => (
            "",
            "Without --config, it uses the file and the flags of the running daemon.\n\
             For Consul: sudo vip-elector acl-policy | consul acl policy create -name vip-elector -rules -",
            &["config", "config_dir", "follow", "daemon"],
        ),
        Of::Reload => (
            " [PROCESS]",
            "A reload applies everything or nothing. systemctl reload does the same.",
            &["force", "daemon"],
        ),
        Of::Follow => (
            "",
            "The file is vip-manager's: YAML, JSON, TOML, or lines of VIP_*=. Each of its keys is also a flag.",
            &[
                "config",
                "ip",
                "interface",
                "dcs_type",
                "trigger_key",
                "verbose",
            ],
        ),
    }
}

/// Returns the layout, with `gap` around the commands.
fn template(gap: &str, flags: &str) -> String {
    let line = |command: Command| {
        format!(
            "  {:12}  {}\n",
            command.get_name(),
            command.get_about().unwrap_or_default()
        )
    };
    let setup = String::from_iter(super::setup::commands().into_iter().map(line));
    format!(
        "{{about-with-newline}}{{usage-heading}} {{usage}}\n{gap}{}\n{}{setup}{gap}{flags}\n",
        heading("Commands:"),
        commands()
    )
}

fn heading(text: &str) -> String {
    let style = *Styles::styled().get_header();
    format!("{style}{text}{style:#}")
}

fn common(command: Command) -> Command {
    command
        .override_usage(USAGE)
        .help_template(template("\n", "{all-args}{after-help}"))
        .max_term_width(100)
        // clap's own would put each flag's words on a line of their own.
        .disable_help_flag(true)
        .next_help_heading(None)
        .arg(
            Arg::new("help")
                .short('h')
                .long("help")
                .action(ArgAction::HelpShort)
                .help("Print help: -h the short one, --help everything"),
        )
}

/// A line for each command.
fn commands() -> String {
    let named: Vec<_> = super::Command::value_variants()
        .iter()
        .filter_map(ValueEnum::to_possible_value)
        .collect();
    let width = named.iter().map(|value| value.get_name().len()).max();
    let width = width.unwrap_or_default();
    let line = |value: &clap::builder::PossibleValue| {
        let help = value.get_help().map(ToString::to_string);
        format!(
            "  {:width$}  {}\n",
            value.get_name(),
            help.unwrap_or_default()
        )
    };
    named.iter().map(line).collect()
}
