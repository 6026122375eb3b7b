//! Pure: defines the top-level clap command and its help. Without a subcommand, it runs the
//! election daemon.

use clap::Subcommand;
use clap::builder::Styles;

use super::command::{Command, follower, verbose};
use super::flags::{add_hidden, argument, daemon_flags};
use super::setup::Setup;
use crate::config::options::{self, CONFIG, CONFIG_DIR, HEALTH_PORT, HEALTH_UNIT, MANAGE_VIP};

/// The name of clap's built-in `help` subcommand.
pub(super) const HELP: &str = "help";

/// The topic that lists all flags of the daemon: `vip-elector help options`.
pub(super) const OPTIONS: &str = "options";

/// The headings of `--help`, each with the subcommands listed under it.
const GROUPS: [(&str, &[&str]); 4] = [
    ("Inspect:", &["status", "history", "doctor", "check-config"]),
    (
        "Operate:",
        &[
            "switchover",
            "failover",
            "drain",
            "resume",
            "pause",
            "unpause",
            "retire",
            "rebalance",
            "reload",
        ],
    ),
    (
        "Set up:",
        &["init", "join", "leave", "import", "acl-policy"],
    ),
    ("Run with Patroni:", &["follow"]),
];

/// The most common daemon flags, which are the only ones that `--help` lists.
const COMMON: [&str; 5] = [
    CONFIG.name,
    CONFIG_DIR.name,
    MANAGE_VIP.name,
    HEALTH_UNIT.name,
    HEALTH_PORT.name,
];

const USAGE: &str = "\
vip-elector [OPTIONS]          run the daemon
       vip-elector COMMAND [OPTIONS]";

const MORE: &str = "\
More help:
  vip-elector help COMMAND  a command's flags and examples
  vip-elector help options  all flags of the daemon
  man vip-elector           the manual page";

const OPTIONS_END: &str = "\
Durations look like 10s, 1m30s, 1.5s or 250ms. One dash (-check-id=web) works as well as two.

Flags override the environment, which overrides the file; but CONSUL_HTTP_ADDR and
ETCDCTL_ENDPOINTS apply only if the file has no endpoint. The daemon reads Consul's CONSUL_*
variables, etcd's ETCDCTL_* variables, and vip-manager's VIP_* variables; see man vip-elector.

Examples:
  vip-elector --config=/etc/vip-elector/vip.yml --manage-vip --health-unit=haproxy
  vip-elector --vip-manager-config=/etc/vip-manager.yml --check-id=vip-http
  vip-elector --dcs-type=etcd --ip=192.0.2.10/24 --interface=eth0 --trigger-key=/vip/web";

/// Returns the clap definition of the whole command line. Hidden flags are added lazily, only when
/// clap builds the command that has them.
pub fn command() -> clap::Command {
    let root = clap::Command::new("vip-elector").subcommands(Command::ALL.map(Command::definition));
    let root = Setup::augment_subcommands(root).subcommand(options_topic());
    let common = options::flags().filter(|flag| COMMON.contains(&flag.name));
    let template = template(&root);
    root.bin_name("vip-elector")
        .version(env!("CARGO_PKG_VERSION"))
        .about("Decides through Consul or etcd which host holds a virtual IP (VIP), and moves it there")
        .long_about(None)
        .override_usage(USAGE)
        .help_template(template)
        .max_term_width(100)
        .args(common.map(argument))
        .defer(|root| {
            // Accept the Patroni-mode flags here too, so that `conflicts.rs` can reject them with a
            // helpful message.
            add_hidden(root, options::flags().map(argument).chain([follower(), verbose()]))
        })
}

fn options_topic() -> clap::Command {
    clap::Command::new(OPTIONS)
        .hide(true)
        .about(
            "All flags of the daemon. Most can also be set under `vip-elector:` in the config file",
        )
        .override_usage("vip-elector [OPTIONS]")
        .after_help(OPTIONS_END)
        .disable_help_flag(true)
        .defer(|topic| topic.args(daemon_flags()))
}

/// Returns the help template for `--help`. The list of subcommands is built manually, because clap
/// cannot group them under several headings.
fn template(root: &clap::Command) -> String {
    let (header, literal) = (
        *Styles::styled().get_header(),
        *Styles::styled().get_literal(),
    );
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        text += &format!("\n{header}{heading}{header:#}\n");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let (name, about) = (command.get_name(), command.get_about().unwrap_or_default());
            text += &format!("  {literal}{name:12}{literal:#}  {about}\n");
        }
    }
    text + &format!("\n{header}Common options of the daemon:{header:#}\n{{options}}\n\n{MORE}")
}
