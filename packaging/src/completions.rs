//! Generates shell completions from the daemon's command-line definitions. Host and group names are
//! completed by the scripts in `packaging/completions`.

use std::sync::LazyLock;

use anyhow::Context;
use clap::builder::PossibleValuesParser;
use clap::{Arg, Command, ValueHint};
use clap_complete::Shell;
use vip_elector::cli;
use vip_elector::config::options;

const BASH: &str = include_str!("../completions/names.bash");
const FISH: &str = include_str!("../completions/names.fish");
const ZSH: &str = include_str!("../completions/names.zsh");

/// Returns the completion script for a shell.
pub fn script(shell: Shell) -> anyhow::Result<String> {
    let mut command = offered();
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "vip-elector", &mut script);
    let script = String::from_utf8(script).context("the completions are not UTF-8")?;
    if shell == Shell::Bash {
        // Work around clap_complete encoding the dash in the program's name in two different ways,
        // which breaks the completion of subcommand flags.
        let script = script.replace("vip__subcmd__elector", "vip__elector");
        Ok(script + &BASH.replace("@switches@", &switches()))
    } else if shell == Shell::Fish {
        Ok(script + FISH)
    } else if shell == Shell::Zsh {
        named_in_zsh(&script)
    } else {
        Ok(script)
    }
}

/// Returns the command definition without hidden commands and flags, which clap_complete would
/// otherwise offer.
fn offered() -> Command {
    static PROGRAM: LazyLock<Command> = LazyLock::new(cli::command);
    let listed = PROGRAM
        .get_subcommands()
        .filter(|command| !command.is_hide_set());
    let commands = listed.map(|command| {
        let flags = command.get_arguments().filter(|flag| !flag.is_hide_set());
        Command::new(command.get_name())
            .about(command.get_about().cloned().unwrap_or_default())
            .args(flags.cloned().map(hinted))
    });
    Command::new("vip-elector")
        .version(PROGRAM.get_version().unwrap_or_default())
        .args(cli::daemon_flags().into_iter().map(hinted))
        .subcommands(commands)
}

/// Returns the boolean flags, whose value is optional, as a bash pattern such as `--a|--b`.
fn switches() -> String {
    let flags = cli::daemon_flags();
    let flags = flags.iter().filter(|flag| is_switch(flag));
    let names = flags.filter_map(|flag| Some(format!("--{}", flag.get_long()?)));
    names.collect::<Vec<_>>().join("|")
}

fn is_switch(flag: &Arg) -> bool {
    let names = flag.get_value_names().unwrap_or_default();
    names.iter().any(|name| name == "BOOL")
}

/// Patches the zsh script to call the functions in `names.zsh` wherever a host or group name is
/// expected.
fn named_in_zsh(script: &str) -> anyhow::Result<String> {
    let lines = script.lines().map(|line| {
        let names = [
            ("'::host ", "hosts"),
            ("'*::groups ", "groups"),
            ("--to=[", "hosts"),
            ("--daemon=[", "groups"),
            ("--trigger-key=[", "groups"),
        ];
        match names.iter().find(|(mark, _)| line.contains(mark)) {
            Some((_, names)) => line.replacen(":_default'", &format!(":_vip-elector_{names}'"), 1),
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

/// Adds completion data to a flag: its possible values, or a hint derived from its value name, such
/// as `FILE`.
fn hinted(flag: Arg) -> Arg {
    // Otherwise zsh would complete only the first group.
    if flag.get_id() == "groups" {
        return flag.num_args(1..);
    }
    let long = flag.get_long().unwrap_or_default();
    if let Some(row) = options::flags().find(|row| row.name == long && !row.words.is_empty()) {
        return flag.value_parser(PossibleValuesParser::new(row.words));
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
            let program = cli::command();
            let commands = program
                .get_subcommands()
                .filter(|command| !command.is_hide_set());
            let mut flags = cli::daemon_flags();
            for command in commands {
                let name = command.get_name();
                assert!(script.contains(name), "{shell}: {name}");
                flags.extend(command.get_arguments().cloned());
            }
            for long in flags
                .iter()
                .filter(|flag| !flag.is_hide_set())
                .filter_map(Arg::get_long)
            {
                let dashes = if shell == Shell::Fish { "-l " } else { "--" };
                assert!(
                    script.contains(&format!("{dashes}{long}")),
                    "{shell}: {long}"
                );
            }
        }
    }

    /// Returns what bash offers for the last of `words`.
    fn complete(words: &[&str]) -> String {
        use std::io::Write;
        use std::process::Stdio;

        let call = format!(
            "COMP_WORDS=(vip-elector {}) COMP_CWORD={}
             _vip_elector vip-elector \"${{COMP_WORDS[-1]}}\" \"${{COMP_WORDS[-2]}}\"
             echo -n \"${{COMPREPLY[*]}}\"",
            words.join(" "),
            words.len()
        );
        let mut bash = std::process::Command::new("bash");
        let mut bash = bash
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let input = script(Shell::Bash).unwrap() + &call;
        bash.stdin
            .take()
            .unwrap()
            .write_all(input.as_bytes())
            .unwrap();
        String::from_utf8(bash.wait_with_output().unwrap().stdout).unwrap()
    }

    #[test]
    fn bash_offers_only_flags_of_typed_command() {
        for (words, offers) in [
            (&["leave", "--"][..], "--force --help"),
            (&["reload", "--"], "--force --daemon --help"),
            (&["check-config", "--c"], "--config --config-dir"),
            (&["--config", "a.yml", "drain", "--u"], "--unless-last"),
            (&["init", "--health-mode", "p"], "prefer"),
            (&["--manage"], "--manage-vip"),
            (&["help", "sw"], "switchover"),
            (&["a"], "acl-policy"),
        ] {
            assert_eq!(complete(words), offers, "{words:?}");
        }
    }

    #[test]
    fn every_shell_completes_option_values_and_host_names_and_group_names() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let script = script(shell).unwrap();
            for row in options::flags().filter(|row| !row.words.is_empty()) {
                let (option, words) = (row.name, row.words);
                let listed = [words.join(" "), words.join("\\t''\n")];
                let is_there = listed.iter().any(|words| script.contains(words));
                assert!(is_there, "{shell}: {option}");
            }
            for names in ["hosts", "groups"] {
                let asked = script.contains(&format!("--complete {names}"));
                let output = script.contains(&format!("names={names}"));
                assert!(asked || output, "{shell}: {names}");
            }
            assert!(!script.contains("@switches@"), "{shell}: a mark was left");
        }
        let zsh = script(Shell::Zsh).unwrap();
        for mark in [
            "--to=[",
            "--daemon=[",
            "--trigger-key=[",
            ":host -- ",
            ":groups -- ",
        ] {
            let lines = Vec::from_iter(zsh.lines().filter(|line| line.contains(mark)));
            assert!(!lines.is_empty(), "{mark}");
            for line in lines {
                assert!(line.contains(":_vip-elector_"), "{line}");
            }
        }
    }
}
