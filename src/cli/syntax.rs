//! Pure: preprocesses the arguments for clap, which supports neither the syntax of Go's flag
//! package nor flags that precede their subcommand.

use std::ffi::OsString;

use super::command::Command;
use super::root;
use crate::config::{options, parse_bool};

/// The Jaro similarity above which a word is treated as a mistyped subcommand. clap uses the same
/// threshold for its suggestions.
const SIMILAR: f64 = 0.7;

/// Rewrites Go flag syntax for clap: `-name` becomes `--name`, and `--verbose=true` becomes
/// `--verbose`. Adding a dash is always safe, because all short flags are single letters. Arguments
/// after `--` are not changed.
pub(super) fn with_two_dashes(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut only_values = false;
    let mut taken = Vec::new();
    for argument in arguments {
        only_values |= argument == "--";
        let argument = match argument.to_str() {
            Some(text) if !only_values && is_long_after_one_dash(text) => format!("-{text}").into(),
            Some(_) | None => argument,
        };
        let text = argument.to_str().filter(|_| !only_values);
        match text.and_then(|text| text.split_once('=')) {
            Some((flag @ ("--version" | "--verbose"), value)) if parse_bool(value).is_some() => {
                taken.extend((parse_bool(value) == Some(true)).then(|| flag.into()));
            }
            Some(_) | None => taken.push(argument),
        }
    }
    taken
}

/// Returns the position of the first argument that is neither a flag nor a flag's value.
pub(super) fn first_word(arguments: &[OsString]) -> Option<usize> {
    let mut rest = arguments.iter().enumerate().skip(1);
    while let Some((position, argument)) = rest.next() {
        match argument.as_encoded_bytes() {
            b"--" => return rest.next().map(|(position, _)| position),
            [b'-', b'-', name @ ..] if takes_value(name) => _ = rest.next(),
            [b'-', _, ..] => {}
            _ => return Some(position),
        }
    }
    None
}

pub(super) fn is_command(word: &str) -> bool {
    word == root::HELP || root::command().find_subcommand(word).is_some()
}

/// Returns whether `word` is probably a mistyped command, which must not start a daemon.
pub(super) fn resembles_command(word: &str) -> bool {
    let is_similar = |command: &Command| strsim::jaro(command.name(), word) > SIMILAR;
    Command::ALL.iter().any(is_similar) || means_maintenance(word)
}

/// Returns whether `word` is the name that other tools have for `pause` or `drain`.
pub(super) fn means_maintenance(word: &str) -> bool {
    word.starts_with("maint")
}

/// Returns whether the flag with this name takes the next argument as its value.
fn takes_value(name: &[u8]) -> bool {
    let has_name = |argument: &clap::Arg| argument.get_long().map(str::as_bytes) == Some(name);
    match options::flags().find(|flag| flag.name.as_bytes() == name) {
        Some(flag) => flag.value_name != "BOOL",
        None if name.contains(&b'=') => false,
        None => Command::ALL.iter().any(|command| {
            let definition = command.definition();
            let found = definition
                .get_arguments()
                .find(|argument| has_name(argument));
            found.is_some_and(|argument| argument.get_action().takes_values())
        }),
    }
}

fn is_long_after_one_dash(text: &str) -> bool {
    let mut letters = text.chars();
    letters.next() == Some('-')
        && letters
            .next()
            .is_some_and(|first| first.is_ascii_alphabetic())
        && letters.next().is_some_and(|second| second != '=')
}
