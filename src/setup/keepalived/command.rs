//! Pure: splits a keepalived script command into arguments, and converts it into a shell command or
//! a built-in health check.

use std::net::Ipv4Addr;

use super::super::group::is_name;
use super::directive::{Directive, is_placeholder, is_unreadable};
use super::notes::Difference;
use super::parser::{placeholder, word};
use crate::config::ProbeTarget;

/// Parses a script directive into the program and arguments that keepalived passes to execve(2).
/// Returns `None` after reporting a problem.
pub(super) fn arguments(line: &Directive) -> Option<Vec<String>> {
    let text = line.take(2).word(1).trim();
    let (mut rest, mut words) = (text, Vec::new());
    while !rest.is_empty() {
        let Some(word) = word(&mut rest, false) else {
            line.refuse("the command has an unclosed quote, or a backslash that keepalived versions interpret differently; use single quotes inside the double quotes, or move the command to a script");
            return None;
        };
        words.push(word);
        rest = rest.trim_start();
    }
    // Look for template placeholders that were never filled in, such as `{{ port }}` or `<HOST>`.
    // Two lookalikes are allowed: Go templates such as `{{.State}}`, which are arguments for docker
    // and the like, and `${X}` or `<` in a `sh -c` command.
    let has_shell = words.iter().any(|word| word == "-c");
    let mut unfilled = text
        .char_indices()
        .filter_map(|(at, _)| placeholder(&text[at..]));
    let unfilled = unfilled.find(|found| match found.starts_with('{') {
        true => !found.contains("{.") && !found.contains(" ."),
        false => !has_shell && !found.contains('/'),
    });
    let program = words
        .first()
        .map_or("", |word| word.trim_start_matches('<'));
    if has_password(text) {
        line.refuse("the command seems to contain a password, which `status` and the log would show; move the command to a script");
    } else if let Some(word) = unfilled.or(is_placeholder(program).then_some(program)) {
        line.refuse_placeholder(word);
    } else if words.is_empty() || text.contains(|letter| letter != '\t' && is_unreadable(letter)) {
        line.refuse("the command is missing, or is not plain UTF-8 text; retype it");
    } else if let Some(path) = text.strip_prefix('<') {
        // A command that starts with `<` is the only kind that keepalived passes to a shell. Use
        // bash, because only bash supports `/dev/tcp`.
        return Some(vec![
            "bash".to_owned(),
            "-c".to_owned(),
            format!("<{}", quoted(path.trim())),
        ]);
    } else {
        let is_syntax = |word: &String| {
            word.starts_with(['|', '&', '>', '<', '`', '$'])
                || word.ends_with(';')
                || word.starts_with("2>")
        };
        if words.iter().any(is_syntax) {
            line.warn(Difference::Script, "keepalived 2 runs commands without a shell, so `|`, `&&`, `>` and `$` were quoted as plain arguments; remove the quotes if they are meant for a shell");
        }
        return Some(words);
    }
    None
}

/// Returns the built-in health option and value that are exactly equivalent to a script, if any. A
/// near equivalent is only suggested in a note.
pub(super) fn built_in(line: &Directive, words: &[String]) -> Option<(&'static str, String)> {
    let mut words = Vec::from_iter(words.iter().map(String::as_str));
    let program = words.first_mut()?;
    *program = program
        .trim_start_matches("/usr")
        .trim_start_matches("/bin/")
        .trim_start_matches("/sbin/");
    if *program == "systemctl" {
        words.retain(|word| !["-q", "--quiet", "--no-pager", "--system"].contains(word));
    }
    let port = |(host, port): (&str, &str)| {
        let is_known = host == "localhost"
            || host
                .parse()
                .is_ok_and(|address: Ipv4Addr| address.is_loopback());
        (is_known && port.parse::<u16>().is_ok()).then(|| ("health-port", format!("{host}:{port}")))
    };
    match words[..] {
        ["systemctl", "is-active" | "status", unit] => {
            return Some(("health-unit", service(unit)?));
        }
        ["nc" | "ncat", "-z" | "-zv" | "-vz", host, number] => return port((host, number)),
        ["bash", "-c", text] if text.starts_with('<') => {
            return port(text.strip_prefix("</dev/tcp/")?.split_once('/')?);
        }
        ["sh" | "bash", "-c", text] => {
            let plain = text.replace(" > /", " >/");
            let plain = plain
                .split(' ')
                .filter(|word| !["", ">/dev/null", "2>/dev/null", "2>&1"].contains(word));
            return built_in(line, &Vec::from_iter(plain.map(str::to_owned)));
        }
        ["killall" | "pkill", "-0", name] | ["pidof" | "pgrep", name] | ["pgrep", "-x", name] => {
            line.note(&format!(
                "for a systemd service, use `health-unit: {name}`, which needs neither a script nor root"
            ));
        }
        ["curl" | "wget", ..] => line
            .note("if you only check for a 2xx status, use `health-url`, which needs neither a script nor root"),
        _ => {}
    }
    None
}

/// Returns the value for `health-unit` if systemctl would interpret `unit` as a service, rather
/// than as another unit type or a PID.
fn service(unit: &str) -> Option<String> {
    match unit.rsplit_once('.') {
        _ if !is_name(&unit.replace('@', "")) || unit.parse::<u32>().is_ok() => None,
        None => Some(unit.to_owned()),
        Some(_) => ProbeTarget::service_name(unit),
    }
}

/// Quotes and joins `words` into a shell command that runs with exactly these arguments.
pub(super) fn shell_line(words: &[String]) -> String {
    Vec::from_iter(words.iter().map(|word| quoted(word))).join(" ")
}

pub(super) fn quoted(word: &str) -> String {
    if !word.is_empty()
        && word
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-_./:@,+".contains(letter))
    {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Returns whether `command` appears to contain a password, judging by common flags, assignments
/// and URLs.
pub(super) fn has_password(command: &str) -> bool {
    let words = Vec::from_iter(command.split([' ', '\t', '"', '\'']));
    let flags = [
        ("mysql", "-p"),
        ("mariadb", "-p"),
        ("sshpass", "-p"),
        ("redis-cli", "-a"),
        ("curl", "-u"),
    ];
    let lower = command.to_lowercase();
    let markers = [
        "password=",
        "passwd=",
        "pass=",
        "pwd=",
        "token=",
        "secret=",
        "-password ",
        "-pass ",
        "-token ",
        "authorization:",
    ];
    markers.iter().any(|marker| lower.contains(marker))
        || (lower.contains("curl ") && lower.contains("--user "))
        || flags.iter().any(|(program, flag)| {
            command.contains(program) && words.iter().any(|word| word.starts_with(flag))
        })
        || words
            .iter()
            .any(|word| url::Url::parse(word).is_ok_and(|url| url.password().is_some()))
}
