//! Applier: scans health check scripts, without running them, for lines that stop keepalived.
//!
//! Some scripts written for keepalived trigger a failover by stopping it, and then exit with 0.
//! vip-elector would count that as healthy, and keep the VIP on a host whose service is down.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Limits of the scan: bytes per file, number of files, and number of variable names tracked.
const MAX_BYTES: usize = 256 * 1024;
const MAX_FILES: usize = 16;
const MAX_NAMES: usize = 32;

pub(crate) const ADVICE: &str = "replace that command with `exit 1` on each host";

const SERVICE_MANAGERS: [&str; 7] = [
    "systemctl",
    "service",
    "rc-service",
    "invoke-rc.d",
    "supervisorctl",
    "docker",
    "podman",
];

/// Returns a warning for each line that stops keepalived. It scans `command`, the scripts that it
/// names, and any `.sh` files that those name.
pub(crate) fn stops_of_keepalived(command: &str) -> Vec<String> {
    let describe = |location: &str| {
        format!(
            "{location} stops keepalived to release the VIP, which has no effect on vip-elector"
        )
    };
    let mut found = Vec::from_iter(
        stopping_lines(command)
            .first()
            .map(|_| describe("the command")),
    );
    let mut paths = Vec::from_iter(paths_in(command));
    for next in 0..MAX_FILES {
        let Some(path) = paths.get(next) else { break };
        let text = read(path.as_ref()).unwrap_or_default();
        // Skip files that are not scripts; the command may only read them as data.
        if !text.starts_with("#!") && !path.ends_with(".sh") && !is_run_by(command, path) {
            continue;
        }
        let lines = stopping_lines(&text).into_iter();
        found.extend(lines.map(|line| describe(&format!("line {line} of {path}"))));
        for named in statements(&text).flat_map(|statement| paths_in(statement.text)) {
            if named.ends_with(".sh") && paths.len() < MAX_FILES && !paths.contains(&named) {
                paths.push(named);
            }
        }
    }
    found
}

/// Returns the text of a script, or an empty string for a binary.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    let (about, mut bytes) = (fs::metadata(path)?, Vec::new());
    // Read only non-empty regular files, since reading a pipe, device or `/proc` file may never
    // end.
    if about.is_file() && about.len() > 0 {
        bytes = vip_base::file::read_start(&File::open(path)?, MAX_BYTES)?;
    }
    if bytes.contains(&0) {
        bytes.clear();
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn is_run_by(command: &str, path: &str) -> bool {
    let before = command.split(path).next().unwrap_or_default();
    let word = words(before.rsplit([';', '&']).next().unwrap_or_default()).last();
    word.map(base_name)
        .is_none_or(|word| word == "--" || word.ends_with("sh") || word.starts_with("python"))
}

fn paths_in(text: &str) -> impl Iterator<Item = String> {
    let with_spaces = text.split(['\'', '"']).filter(|part| part.contains(' '));
    let paths = words(text).chain(with_spaces);
    paths
        .filter(|word| word.starts_with('/'))
        .map(str::to_owned)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && !"-_./@+".contains(letter))
        .filter(|word| !word.is_empty())
}

struct Statement<'a> {
    line: usize,
    text: &'a str,
    /// Whether `||` follows this statement, so that the next statement is skipped if this one
    /// succeeds.
    has_fallback: bool,
}

/// Splits a shell script into statements, omitting comments and statements that only print or
/// sleep.
fn statements(text: &str) -> impl Iterator<Item = Statement<'_>> {
    let all = text.lines().zip(1..).flat_map(|(mut rest, line)| {
        std::iter::from_fn(move || {
            let (text, end) = rest.split_at(statement_length(rest));
            rest = end.trim_start_matches([';', '&', '|']);
            let is_over = text.is_empty() && rest == end;
            (!is_over).then(|| Statement {
                line,
                text,
                has_fallback: end.starts_with("||"),
            })
        })
    });
    all.filter(|statement| {
        statement.text.contains('}') && !statement.text.contains('{')
            || deeds(statement.text).next().is_some()
    })
}

fn statement_length(line: &str) -> usize {
    let mut quote = None;
    for (at, letter) in line.char_indices() {
        match (letter, quote) {
            ('"' | '\'', None) => quote = Some(letter),
            ('#', None) if !line[..at].ends_with(|before: char| !before.is_whitespace()) => {
                return at;
            }
            (_, None)
                if [";", "&&", "||"]
                    .iter()
                    .any(|end| line[at..].starts_with(end)) =>
            {
                return at;
            }
            _ => quote = quote.filter(|quote| *quote != letter),
        }
    }
    line.len()
}

/// Returns the words of a shell pipeline, omitting commands that only print or sleep, and
/// `grep -v`.
fn deeds(statement: &str) -> impl Iterator<Item = &str> {
    let acting = statement.split('|').filter(|command| {
        let program = words(command).find(|word| !["then", "else", "do"].contains(word));
        let is_idle = ["echo", "print", "log", "mail", "sleep"]
            .iter()
            .any(|name| program.is_some_and(|program| base_name(program).starts_with(name)));
        !is_idle && !command.contains("grep -v")
    });
    acting.flat_map(words).map(base_name)
}

fn stopping_lines(text: &str) -> Vec<usize> {
    let mut names = vec![
        "keepalived",
        "keepalived.service",
        "keepalived.pid",
        "keepalived.sh",
    ];
    let (mut statements, mut lines) = (statements(text).peekable(), Vec::new());
    while let Some(Statement {
        line,
        text,
        has_fallback,
    }) = statements.next()
    {
        let has = |all: &[&str]| {
            deeds(text).any(|word| all.iter().any(|one| one.eq_ignore_ascii_case(word)))
        };
        if !has(&names) {
            continue;
        }
        // This statement mentions keepalived. If it assigns a variable, as in
        // `PID=$(pidof keepalived)`, remember the variable's name, so that a later `kill $PID` is
        // detected too.
        let variable = text.trim().split_once('=').map(|(name, _)| name);
        names.extend(variable.filter(|_| names.len() < MAX_NAMES));
        let is_managed =
            has(&SERVICE_MANAGERS) || has(&["keepalived.sh"]) || text.contains("init.d/");
        let kills = has(&["kill", "killall", "pkill"])
            && !has(&["-0"])
            && !["USR", "HUP", "signum"]
                .iter()
                .any(|signal| text.contains(signal));
        let stops = kills || is_managed && has(&["stop", "--now"]);
        let then_fails = !has_fallback && statements.peek().is_some_and(|next| fails(next.text));
        // Report a line that stops keepalived to force a failover, because that has no effect on
        // vip-elector. Skip the line if the script exits with an error right after it, since the
        // health check then fails as it should.
        //
        // Always report a line that restarts keepalived, because it would bring keepalived back.
        if stops && !then_fails || is_managed && has(&["restart"]) {
            lines.push(line);
        }
    }
    lines.dedup();
    lines
}

fn fails(statement: &str) -> bool {
    let is_failure = |status: &str| status.parse().is_ok_and(|status: i32| status != 0);
    matches!(Vec::from_iter(words(statement))[..], ["exit" | "sys.exit", status] if is_failure(status))
}

fn base_name(word: &str) -> &str {
    word.rsplit('/').next().unwrap_or(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_commands_that_stop_keepalived_are_detected() {
        for line in [
            "  systemctl stop keepalived\nfi\nexit 1",
            "pidof nginx || sudo /bin/systemctl stop keepalived.service # gone",
            "if [ $n -eq 0 ]; then service keepalived stop; fi",
            "/etc/init.d/keepalived stop\r\nexit 0",
            "echo gone && killall -9 keepalived",
            "echo $WORD | sudo -S pkill keepalived",
            "kill $(cat /run/keepalived.pid)",
            "ps -ef | grep keepalived | awk '{print $2}' | xargs kill",
            "os.system('systemctl stop keepalived')",
            "systemctl restart keepalived; exit 1",
            "systemctl stop keepalived || exit 1",
            "pid=$(pidof keepalived); pidof nginx || kill $pid",
            "K=keepalived; $SYSTEMCTL stop ${K}",
            "/opt/keepalived.sh stop",
            "sh -c 'pidof nginx || pkill keepalived'",
        ] {
            assert_eq!(stopping_lines(&format!("#!/bin/sh\n{line}")), [2], "{line}");
        }
    }

    #[test]
    fn harmless_scripts_do_not_trigger_the_warning_about_stopping_keepalived() {
        for text in [
            "systemctl stop keepalived\n\necho stopped\nexit 1",
            "pidof nginx || { pkill keepalived; exit 2; }",
            "exit 1 # systemctl stop keepalived",
            "#killall keepalived",
            "logger -t keepalived 'nginx is gone, kill keepalived'",
            "killall -0 keepalived",
            "kill -USR1 $(cat /run/keepalived.pid)",
            "systemctl restart nginx 2>&1 | logger -t keepalived",
            "pgrep -a nginx | grep -v keepalived | xargs kill",
            "echo 'nginx is down; kill keepalived'",
            "pkill keepalived; sleep 1; exit -1",
            "systemctl restart nginx >>/etc/keepalived/log",
        ] {
            assert_eq!(stopping_lines(text), [0; 0], "{text}");
        }
    }

    #[test]
    fn recursive_scripts_are_read_once_and_fifos_are_skipped() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| format!("{}/{name}", directory.path().display());
        fs::write(path("a b"), path("inner.sh")).unwrap();
        fs::write(path("inner.sh"), path("inner.sh") + "\npkill keepalived").unwrap();
        nix::unistd::mkfifo(&*path("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        let found = stops_of_keepalived(&format!("/bin/sh '{}' {}", path("a b"), path("pipe")));
        assert!(
            matches!(&found[..], [one] if one.starts_with(&format!("line 2 of {}", path("inner.sh")))),
            "{found:?}"
        );
    }
}
