//! Pure: converts the rows of the option table into clap arguments, and reads their values from
//! clap's matches.

use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, value_parser};

use crate::config::Flags;
use crate::config::options::{self, CONFIG, CONFIG_DIR, Flag, Section, VIP_MANAGER_CONFIG};

/// Returns the election daemon's flags, grouped under their help headings.
pub fn daemon_flags() -> Vec<Arg> {
    let mut flags =
        Vec::from_iter(options::flags().filter(|flag| flag.section != Section::Follower));
    flags.sort_by_key(|flag| flag.section);
    let flags = flags.into_iter();
    flags
        .map(|flag| argument(flag).help_heading(flag.section.heading()))
        .collect()
}

/// Returns the clap argument for a configuration flag.
pub(super) fn argument(flag: &Flag) -> Arg {
    let argument = with_value(flag.name, flag.value_name, flag.help());
    match flag.value_name {
        _ if flag.section == Section::Files => argument.value_parser(value_parser!(PathBuf)),
        // As in Go's flag package, a boolean flag takes a value only as `--flag=value`.
        "BOOL" => argument
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true"),
        "NUMBER" | "BITS" => argument.allow_negative_numbers(true),
        _ => argument,
    }
}

/// Returns a clap argument that takes a value. It may be repeated, as in Go's flag package, and all
/// values are kept.
pub(super) fn with_value(
    name: &'static str,
    value_name: &'static str,
    help: impl Into<String>,
) -> Arg {
    let argument = Arg::new(name).long(name).help(help.into());
    argument.value_name(value_name).action(ArgAction::Append)
}

/// Returns a flag without a value. It may be repeated.
pub(super) fn switch(name: &'static str, help: &'static str) -> Arg {
    let argument = Arg::new(name).long(name).help(help);
    argument.action(ArgAction::SetTrue).overrides_with(name)
}

/// Adds those `arguments` that `command` does not define yet, hidden from its help.
pub(super) fn add_hidden(
    mut command: clap::Command,
    arguments: impl Iterator<Item = Arg>,
) -> clap::Command {
    for argument in arguments {
        if command
            .get_arguments()
            .all(|own| own.get_id() != argument.get_id())
        {
            command = command.arg(argument.hide(true));
        }
    }
    command
}

/// Returns the values of the argument `id`; none if the command does not have that argument.
pub(super) fn values<'a, T: Clone + Send + Sync + 'static>(
    matches: &'a ArgMatches,
    id: &str,
) -> impl Iterator<Item = &'a T> + use<'a, T> {
    matches
        .try_get_many(id)
        .ok()
        .flatten()
        .into_iter()
        .flatten()
}

/// Collects the values of all configuration flags from clap's matches.
pub(super) fn read(matches: &ArgMatches) -> Flags {
    let paths = |flag: Flag| values::<PathBuf>(matches, flag.name).cloned();
    let mut flags = Flags::default();
    flags.config.extend(paths(CONFIG));
    flags.vip_manager_config.extend(paths(VIP_MANAGER_CONFIG));
    flags.has_go_flag = !flags.vip_manager_config.is_empty();
    flags.config_dir = paths(CONFIG_DIR).last();
    for flag in options::flags().filter(|flag| flag.section != Section::Files) {
        flags.set(flag.name, values(matches, flag.name).map(String::as_str));
    }
    flags
}
