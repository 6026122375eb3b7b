//! Applier: reads the scripts of a check, and finds the lines that stop keepalived instead of failing. Nothing is run.
//!
//! Such a script exits with 0, so without keepalived its host would keep the address beside a dead service.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

/// How much of a file is read, and how many files.
const MOST_BYTES: u64 = 256 * 1024;
const MOST_FILES: usize = 16;

pub(crate) const ADVICE: &str = "make that `exit 1` on each host";

const SERVICE_MANAGERS: [&str; 7] = [
    "systemctl",
    "service",
    "rc-service",
    "invoke-rc.d",
    "supervisorctl",
    "docker",
    "podman",
];

/// Returns a sentence for each such line: in the command, in the files that it names, and in the `.sh` files that those name.
pub(crate) fn stops_of_keepalived(command: &str) -> Vec<String> {
    let said = |place: &str| {
        format!("{place} stops keepalived to give the address up, and vip-elector would keep it")
    };
    let mut found = Vec::from_iter(stopping_lines(command).first().map(|_| said("the command")));
    let mut paths = Vec::from_iter(paths_in(command));
    for next in 0..MOST_FILES {
        let Some(path) = paths.get(next) else { break };
        let text = read(path.as_ref()).unwrap_or_default();
        let lines = stopping_lines(&text).into_iter();
        found.extend(lines.map(|line| said(&format!("line {line} of {path}"))));
        for named in statements(&text).flat_map(|(_, statement)| paths_in(statement)) {
            if named.ends_with(".sh") && paths.len() < MOST_FILES && !paths.contains(&named) {
                paths.push(named);
            }
        }
    }
    found
}

/// Returns the text of a script, and none for a compiled program.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    let (about, mut bytes) = (fs::metadata(path)?, Vec::new());
    // A pipe, a device or a file of the kernel may never end. None of them has a length.
    if about.is_file() && about.len() > 0 {
        File::open(path)?.take(MOST_BYTES).read_to_end(&mut bytes)?;
    }
    if bytes.contains(&0) {
        bytes.clear();
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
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

/// Returns each statement with its line, but for comments and those that only print.
fn statements(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let all = text.lines().zip(1..).flat_map(|(line, number)| {
        let comment = line
            .match_indices('#')
            .find(|(at, _)| *at == 0 || line[..*at].ends_with(char::is_whitespace));
        let code = &line[..comment.map_or(line.len(), |(at, _)| at)];
        let parts = code.split(';').flat_map(|part| part.split("&&"));
        parts
            .flat_map(|part| part.split("||"))
            .map(move |part| (number, part))
    });
    all.filter(|(_, statement)| {
        let mut words = words(statement).skip_while(|word| ["then", "else", "do"].contains(word));
        let prints = |program| {
            ["echo", "print", "log"]
                .iter()
                .any(|name| base_name(program).starts_with(name))
        };
        // `echo PASSWORD | sudo -S COMMAND` does more than print.
        !words.next().map_or(statement.trim().is_empty(), prints) || words.any(|word| word == "-S")
    })
}

fn stopping_lines(text: &str) -> Vec<usize> {
    let text = text.replace("SYSTEMCTL", "systemctl");
    let (mut statements, mut lines) = (statements(&text).peekable(), Vec::new());
    while let Some((line, statement)) = statements.next() {
        let has = |names: &[&str]| words(statement).any(|word| names.contains(&base_name(word)));
        let is_managed = has(&SERVICE_MANAGERS) || statement.contains("init.d/");
        let stops = is_managed && has(&["stop", "--now"])
            || has(&["kill", "killall", "pkill"]) && !has(&["-0"]);
        // In `stop || exit 1`, the script goes on.
        let may_go_on = |next: &str| {
            text.lines()
                .nth(line - 1)
                .is_some_and(|whole| whole.contains(&format!("{statement}||{next}")))
        };
        // A restart would bring keepalived back, whatever follows it.
        if has(&["keepalived", "keepalived.service", "keepalived.pid"])
            && (is_managed && has(&["restart"])
                || stops
                    && statements
                        .peek()
                        .is_none_or(|(_, next)| !fails(next) || may_go_on(next)))
        {
            lines.push(line);
        }
    }
    lines.dedup();
    lines
}

fn fails(statement: &str) -> bool {
    matches!(Vec::from_iter(words(statement))[..], ["exit" | "sys.exit", status] if status.parse().is_ok_and(|status: u8| status != 0))
}

fn base_name(word: &str) -> &str {
    word.rsplit('/').next().unwrap_or(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_ways_to_stop_keepalived_are_found() {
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
        ] {
            assert_eq!(stopping_lines(&format!("#!/bin/sh\n{line}")), [2], "{line}");
        }
    }

    #[test]
    fn a_script_that_fails_or_only_speaks_of_keepalived_is_left_alone() {
        for text in [
            "systemctl stop keepalived\n\necho stopped\nexit 1",
            "pidof nginx || { pkill keepalived; exit 2; }",
            "exit 1 # systemctl stop keepalived",
            "#killall keepalived",
            "logger -t keepalived 'nginx is gone, kill keepalived'",
            "killall -0 keepalived",
            "systemctl restart nginx >>/etc/keepalived/log",
        ] {
            assert_eq!(stopping_lines(text), [0; 0], "{text}");
        }
    }

    #[test]
    fn scripts_that_call_each_other_are_read_once_and_a_pipe_never() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name| format!("{}/{name}", folder.path().display());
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
