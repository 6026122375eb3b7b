//! Pure: improves clap's suggestions for an unknown flag or subcommand.

use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::command::Command;
use super::{root, syntax};
use crate::config::keepalived::instead_of;
use crate::config::options;

/// Replaces clap's suggestion if the unknown flag belongs to other subcommands, or is a keepalived
/// directive. clap would suggest the most similar flag, which may mean the opposite.
pub(super) fn improve(mut error: clap::Error) -> clap::Error {
    if error.kind() == ErrorKind::UnknownArgument
        && let Some(ContextValue::String(flag)) = error.get(ContextKind::InvalidArg)
        && let Some(tip) = flag.strip_prefix("--").and_then(tip)
    {
        error.remove(ContextKind::SuggestedArg);
        let tips = ContextValue::StyledStrs(vec![tip.into()]);
        error.insert(ContextKind::Suggested, tips);
    }
    if let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) {
        let similar = similar_commands(word);
        error.remove(ContextKind::SuggestedSubcommand);
        if !similar.is_empty() {
            error.insert(
                ContextKind::SuggestedSubcommand,
                ContextValue::Strings(similar),
            );
        }
    }
    error
}

/// Returns the commands to suggest for the unknown command `word`. clap's own suggestions include
/// hidden commands, and are missing after `help`.
fn similar_commands(word: &str) -> Vec<String> {
    if syntax::means_maintenance(word) {
        return [Command::Pause, Command::Drain]
            .map(|command| command.name().to_owned())
            .into();
    }
    let root = root::command();
    let failed = root
        .clone()
        .try_get_matches_from(["vip-elector", word])
        .err();
    let Some(ContextValue::Strings(mut similar)) =
        failed.and_then(|mut error| error.remove(ContextKind::SuggestedSubcommand))
    else {
        return Vec::new();
    };
    similar.retain(|name| {
        !root
            .find_subcommand(name)
            .is_some_and(clap::Command::is_hide_set)
    });
    similar
}

fn tip(name: &str) -> Option<String> {
    // Give no tip for a daemon flag, since a list of subcommands would wrongly imply that the
    // daemon does not accept it.
    if options::flags().any(|flag| flag.name == name) {
        return None;
    }
    let has_flag = |command: &Command| {
        let definition = command.definition();
        let mut flags = definition.get_arguments();
        flags.any(|flag| flag.get_long() == Some(name))
    };
    let owners = Vec::from_iter(Command::ALL.into_iter().filter(has_flag).map(Command::name));
    match owners.is_empty() {
        true => Some(format!(
            "this is a keepalived directive; {}",
            instead_of(name)?
        )),
        false => Some(format!("--{name} applies only to {}", owners.join(", "))),
    }
}
