//! Shell completions, generated from the daemon's own command-line definitions, and for names of hosts
//! and groups the scripts in `packaging/completions`.

use std::sync::LazyLock;

use anyhow::Context;
use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::{Arg, ValueEnum, ValueHint};
use clap_complete::Shell;
use vip_elector::config::CHOICES;

const BASH: &str = include_str!("../completions/names.bash");
const FISH: &str = include_str!("../completions/names.fish");
const ZSH: &str = include_str!("../completions/names.zsh");

/// Returns the completion script for a shell.
pub fn script(shell: Shell) -> anyhow::Result<String> {
    let mut command = vip_elector::cli::command()
        .mut_arg("command", |it| it.hide(false).value_parser(commands()));
    for flag in vip_elector::cli::setup_commands()
        .iter()
        .flat_map(|it| it.get_arguments())
    {
        if command
            .get_arguments()
            .all(|it| it.get_long() != flag.get_long())
        {
            command = command.arg(flag);
        }
    }
    let mut command = command.mut_args(hinted);
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "vip-elector", &mut script);
    let script = String::from_utf8(script).context("the completions are no text")?;
    if shell == Shell::Bash {
        Ok(script + &BASH.replace("@switches@", &switches()))
    } else if shell == Shell::Fish {
        Ok(script + &commands_for_fish() + FISH)
    } else if shell == Shell::Zsh {
        named_in_zsh(&script)
    } else {
        Ok(script)
    }
}

/// Returns the flags that may stand without a value, as a pattern of bash.
fn switches() -> String {
    let command = vip_elector::cli::command();
    let flags = command.get_arguments().filter(|flag| is_switch(flag));
    let names = flags.filter_map(|flag| Some(format!("--{}", flag.get_long()?)));
    names.collect::<Vec<_>>().join("|")
}

fn is_switch(flag: &Arg) -> bool {
    let names = flag.get_value_names().unwrap_or_default();
    names.iter().any(|name| name == "BOOL")
}

/// Lets the script for zsh call our functions where a name of a host or a group belongs.
fn named_in_zsh(script: &str) -> anyhow::Result<String> {
    let lines = script.lines().map(|line| {
        let names = [
            ("'*::names ", "names"),
            ("'--to=", "hosts"),
            ("'--daemon=", "groups"),
            ("'--trigger-key=", "groups"),
        ];
        let named = names.iter().find(|(begin, _)| line.starts_with(begin));
        match named {
            // With two colons, the function would not see the command before the names.
            Some((_, names)) => line.replacen("'*::names ", "'*:names ", 1).replacen(
                ":_default'",
                &format!(":_vip-elector_{names}'"),
                1,
            ),
            None => line.to_owned(),
        }
    });
    let script = lines.collect::<Vec<_>>().join("\n") + "\n";
    let begin = "\n_vip-elector() {\n";
    let (head, body) = script
        .split_once(begin)
        .context("the completions for zsh have no function")?;
    Ok(format!("{head}{ZSH}{}{body}", &begin[1..]))
}

/// Returns what clap_complete leaves out for fish: the values of an argument without a flag.
fn commands_for_fish() -> String {
    let line = |value: PossibleValue| {
        let help = value.get_help().map(ToString::to_string);
        let help = help.unwrap_or_default().replace('\'', "\\'");
        let name = value.get_name();
        format!("complete -c vip-elector -n __fish_is_first_arg -f -a {name} -d '{help}'\n")
    };
    commands().into_iter().map(line).collect()
}

fn commands() -> Vec<PossibleValue> {
    static SETUP: LazyLock<Vec<clap::Command>> = LazyLock::new(vip_elector::cli::setup_commands);
    let setup = SETUP.iter().map(|it| {
        PossibleValue::new(it.get_name()).help(it.get_about().cloned().unwrap_or_default())
    });
    let others = vip_elector::cli::Command::value_variants().iter();
    others
        .filter_map(ValueEnum::to_possible_value)
        .chain(setup)
        .collect()
}

/// Adds what a flag accepts: its words, or a hint chosen by the name of the flag's value.
fn hinted(flag: Arg) -> Arg {
    let long = flag.get_long().unwrap_or_default();
    if let Some((_, words)) = CHOICES.iter().find(|(option, _)| *option == long) {
        return flag.value_parser(PossibleValuesParser::new(*words));
    }
    if is_switch(&flag) {
        return flag.value_parser(PossibleValuesParser::new(["true", "false"]));
    }
    let names = flag.get_value_names().unwrap_or_default();
    let hint = match names.first().map(|name| name.as_str()) {
        Some("FILE") => ValueHint::FilePath,
        Some("DIR") => ValueHint::DirPath,
        Some("URL") => ValueHint::Url,
        Some("COMMAND") if flag.get_long().is_some() => ValueHint::CommandString,
        _ => return flag,
    };
    flag.value_hint(hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_shell_completes_every_flag_and_every_command() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let script = script(shell).unwrap();
            for flag in vip_elector::cli::command().get_arguments() {
                let Some(long) = flag.get_long() else {
                    continue;
                };
                let dashes = if shell == Shell::Fish { "-l " } else { "--" };
                let long = format!("{dashes}{long}");
                assert!(script.contains(&long), "{shell}: {long}");
            }
            for command in vip_elector::cli::Command::value_variants() {
                let value = command.to_possible_value().unwrap();
                let command = value.get_name();
                assert!(script.contains(command), "{shell}: {command}");
            }
        }
    }

    #[test]
    fn every_shell_completes_words_and_asks_the_daemon_for_names() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let script = script(shell).unwrap();
            for (option, words) in CHOICES {
                let listed = [words.join(" "), words.join("\\t''\n")];
                let is_there = listed.iter().any(|words| script.contains(words));
                assert!(is_there, "{shell}: {option}");
            }
            for names in ["hosts", "groups"] {
                let asked = script.contains(&format!("--complete {names}"));
                let said = script.contains(&format!("names={names}"));
                assert!(asked || said, "{shell}: {names}");
            }
            assert!(!script.contains("@switches@"), "{shell}: a mark was left");
        }
        let zsh = script(Shell::Zsh).unwrap();
        for flag in ["--to", "--daemon", "--trigger-key"] {
            let line = zsh
                .lines()
                .find(|line| line.starts_with(&format!("'{flag}=")));
            assert!(
                line.is_some_and(|line| line.contains(":_vip-elector_")),
                "{flag}"
            );
        }
    }
}
