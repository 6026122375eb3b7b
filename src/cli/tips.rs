//! Pure: improves clap's suggestions for an unknown flag or subcommand.

use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::command::Command;
use super::root;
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
    // clap suggests a command for `stauts`, but not for `help stauts`.
    if let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand)
        && let Err(mut alone) = root::command().try_get_matches_from(["vip-elector", word])
        && let Some(similar) = alone.remove(ContextKind::SuggestedSubcommand)
    {
        error.insert(ContextKind::SuggestedSubcommand, similar);
    }
    error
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
