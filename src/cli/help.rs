//! Pure: what `-h` and `--help` say around the flags.
//!
//! Both have one line for a flag where it fits, and both name the commands, which clap takes for
//! the values of an argument.

use clap::builder::Styles;
use clap::{Arg, ArgAction, Command, ValueEnum};

const USAGE: &str = "vip-elector [COMMAND [HOST] [GROUP...]] [OPTIONS]";

/// What most hosts need: the flags of `-h`, which fits one screen. All others are in `--help`.
const BRIEF: [&str; 3] = ["vip_manager_config", "health_url", "manage_vip"];

const BRIEF_END: &str = "\
Example: vip-elector --vip-manager-config=/etc/vip-manager.yml --check-id=vip-http
All flags and more examples: vip-elector --help. Everything: man vip-elector";

const FULL_END: &str = "\
Examples:
  Beside vip-manager, which moves the address:
    vip-elector --vip-manager-config=/etc/vip-manager.yml --check-id=vip-http

  All in one, without vip-manager:
    vip-elector --vip-manager-config=/etc/vip-manager.yml --check-id=vip-http --manage-vip

  On etcd, without a file:
    vip-elector --dcs-type=etcd --ip=192.0.2.10/24 --interface=eth0 --trigger-key=/vip/web

  Beside Patroni, in place of vip-manager and with its file:
    vip-elector follow --config=/etc/default/vip-manager.yml

  Check this host and the store:
    vip-elector doctor --vip-manager-config=/etc/vip-manager.yml --check-id=vip-http --manage-vip

  Check the configuration, and show where each value comes from:
    vip-elector check-config --vip-manager-config=/etc/vip-manager.yml

  Show who leads, on a host with a daemon, and from any other host that reaches the store:
    sudo vip-elector status
    vip-elector status --trigger-key=service/web/leader

  Create the ACL policy that the token needs in Consul:
    vip-elector acl-policy --vip-manager-config=/etc/vip-manager.yml --check-id=vip-http |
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
        .after_help(BRIEF_END)
}

fn common(command: Command) -> Command {
    let heading = Styles::styled();
    let heading = heading.get_header();
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{heading}Commands:{heading:#}\n{}\n\
         {{all-args}}{{after-help}}\n",
        commands()
    );
    command
        .override_usage(USAGE)
        .help_template(template)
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
