//! Pure: detects invalid combinations of flags and arguments that clap cannot express.

use super::{Cli, Command};
use crate::config::options::{INTERFACE, IP, TRIGGER_KEY, follower_flags};

const RELOAD: &str =
    "reload acts on a running daemon; select it with either its process ID or --daemon=GROUP";

/// Returns the error message for the first invalid combination of arguments in `cli`, if there is
/// one.
pub(super) fn find(cli: &Cli) -> Option<String> {
    if cli.tombstone_argument().is_some()
        && (cli.tombstone_address().is_none() || !cli.names.is_empty())
    {
        return Some(
            "--ip needs a single VIP, such as 192.0.2.10, and cannot be combined with a host name"
                .to_owned(),
        );
    }
    let has_ip = cli.flags.get(IP.name).is_some();
    if cli.command == Some(Command::Retire) && cli.names.is_empty() && !has_ip {
        return Some("specify the host to remove: vip-elector retire HOST".to_owned());
    }
    match cli.follows() {
        true => of_follower(cli).map(str::to_owned),
        false => of_elector(cli),
    }
}

fn of_follower(cli: &Cli) -> Option<&'static str> {
    let flags = &cli.flags;
    if cli.command.is_none() {
        return Some("to follow Patroni, run `vip-elector follow --config FILE`");
    }
    if cli.command == Some(Command::Reload) {
        return Some(RELOAD);
    }
    let has_other_files = !flags.vip_manager_config.is_empty() || flags.config_dir.is_some();
    (has_other_files || flags.config.len() > 1).then_some(
        "`vip-elector follow` takes a single --config file; run one daemon for each file",
    )
}

fn of_elector(cli: &Cli) -> Option<String> {
    let flags = &cli.flags;
    let has = |name| flags.get(name).is_some();
    if flags.verbose && !matches!(cli.command, Some(Command::Doctor | Command::Status)) {
        return Some("--verbose applies only to status, doctor and follow".to_owned());
    }
    if let Some(flag) = follower_flags().find(|flag| has(flag.name)) {
        return Some(format!(
            "{} applies only to `vip-elector follow`",
            flag.flag
        ));
    }
    let has_files = !flags.vip_manager_config.is_empty() || flags.config_dir.is_some();
    if cli.command == Some(Command::Reload) {
        let is_process = cli.process().is_some() && cli.daemon.is_none();
        if has_files || has(TRIGGER_KEY.name) || !(cli.names.is_empty() || is_process) {
            return Some(RELOAD.to_owned());
        }
    }
    let of_group = [
        (TRIGGER_KEY.flag, has(TRIGGER_KEY.name)),
        (IP.flag, has(IP.name) && cli.tombstone_argument().is_none()),
        (INTERFACE.flag, has(INTERFACE.name)),
    ];
    let given = Vec::from_iter(of_group.iter().filter(|(_, is_given)| *is_given));
    if has_files && let Some((flag, _)) = given.first() {
        return Some(format!(
            "{flag} cannot be combined with a configuration file"
        ));
    }
    let key_suffices =
        has(TRIGGER_KEY.name) && cli.command.is_some_and(Command::works_with_key_alone);
    if (1..of_group.len()).contains(&given.len()) && !key_suffices {
        let why =
            "without a configuration file, --ip, --interface and --trigger-key are all required";
        return Some(why.to_owned());
    }
    // `--daemon` and `--trigger-key` both select a group, so the user may give only one of them.
    //
    // But `cli` may also contain flags copied from the running daemon that `--daemon` selects. A
    // daemon without a config file runs with both `--trigger-key` and `--ip`. So if `--ip` is set,
    // assume that the key is the daemon's and not the user's.
    (cli.daemon.is_some() && has(TRIGGER_KEY.name) && !has(IP.name))
        .then(|| "--daemon and --trigger-key cannot be used together".to_owned())
}
