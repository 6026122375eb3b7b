//! Pure: the manual page. Flags and commands are described by the daemon's own help; the rest of
//! the text is in `vip-elector.8`.

use clap::{Arg, ArgAction, Command};
use vip_elector::cli;

use crate::release::Release;

const PAGE: &str = include_str!("../vip-elector.8");

/// Returns the page in the format of man(7).
pub fn page(release: &Release) -> String {
    PAGE.replace("@date@", &day(release.epoch))
        .replace("@version@", &release.version)
        .replace("@commands@\n", &commands())
        .replace("@options@\n", &options())
}

/// Returns a subsection for each command, with its arguments and its own flags.
fn commands() -> String {
    let program = cli::command();
    let listed = program
        .get_subcommands()
        .filter(|command| !command.is_hide_set());
    listed.map(command).collect()
}

fn command(command: &Command) -> String {
    let mut text = format!(".SS {}", dashes(command.get_name()));
    for name in command.get_positionals().map(placeholder) {
        text += &format!(" {name}");
    }
    text += "\n";
    text += &sentence(&command.get_about().unwrap_or_default().to_string());
    for line in command
        .get_before_help()
        .unwrap_or_default()
        .to_string()
        .lines()
    {
        text += &format!("{}\n", escaped(line));
    }
    let shown = command.get_arguments().filter(|flag| !flag.is_hide_set());
    text + &String::from_iter(shown.map(option))
}

/// Returns the usage notation of a positional argument, such as `[GROUP...]`.
fn placeholder(argument: &Arg) -> String {
    let name = argument.get_value_names().and_then(|names| names.first());
    let name = name.map_or("", |name| name.as_str());
    let repeats = matches!(argument.get_action(), ArgAction::Append);
    match (argument.is_required_set(), repeats) {
        (true, _) => name.to_owned(),
        (false, true) => format!("[{name}...]"),
        (false, false) => format!("[{name}]"),
    }
}

/// Returns the daemon's flags below their headings, as `vip-elector help options` lists them.
fn options() -> String {
    let flags = cli::daemon_flags();
    let mut text = String::new();
    for section in flags.chunk_by(|one, next| one.get_help_heading() == next.get_help_heading()) {
        let heading = section.first().and_then(Arg::get_help_heading);
        text += &format!(".SS {}\n", escaped(heading.unwrap_or_default()));
        text.extend(section.iter().map(option));
    }
    text
}

fn option(flag: &Arg) -> String {
    let help = sentence(&flag.get_help().unwrap_or_default().to_string());
    if flag.is_positional() {
        let name = placeholder(flag).replace(['[', ']'], "");
        return format!(".TP\n\\fI{name}\\fR\n{help}");
    }
    let long = dashes(flag.get_long().unwrap_or_default());
    let takes_a_value = matches!(flag.get_action(), ArgAction::Set | ArgAction::Append);
    let name = flag.get_value_names().and_then(|names| names.first());
    let value = match name.filter(|_| takes_a_value) {
        Some(name)
            if flag
                .get_num_args()
                .is_some_and(|number| number.min_values() == 0) =>
        {
            format!("[=\\fI{name}\\fR]")
        }
        Some(name) => format!("=\\fI{name}\\fR"),
        None => String::new(),
    };
    format!(".TP\n\\fB\\-\\-{long}\\fR{value}\n{help}")
}

/// Converts a flag's help text into a sentence for the man page. A `[default: X]` suffix becomes
/// "Default: X."
fn sentence(help: &str) -> String {
    let (words, note) = match help.split_once(" [default: ") {
        Some((words, default)) => (
            words,
            format!(" Default: {}", default.replacen(']', ".", 1)),
        ),
        None => (help, String::new()),
    };
    format!("{}.{}\n", escaped(words), escaped(&note))
}

fn escaped(text: &str) -> String {
    let text = dashes(&text.replace('\\', "\\e"));
    match text.starts_with(['.', '\'']) {
        true => format!("\\&{text}"),
        false => text,
    }
}

/// Escapes `-` for roff, which would otherwise render it as a typographic hyphen that cannot be
/// pasted into a shell.
fn dashes(text: &str) -> String {
    text.replace('-', "\\-")
}

/// Formats a Unix timestamp as a UTC date, using Howard Hinnant's `civil_from_days` algorithm.
fn day(epoch: u64) -> String {
    let days = epoch / 86_400 + 719_468;
    let (era, of_era) = (days / 146_097, days % 146_097);
    let year = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year + year / 4 - year / 100);
    let month = (5 * of_year + 2) / 153;
    let day = of_year - (153 * month + 2) / 5 + 1;
    let (month, next) = if month < 10 {
        (month + 3, 0)
    } else {
        (month - 9, 1)
    };
    format!("{:04}-{month:02}-{day:02}", year + era * 400 + next)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn release() -> Release {
        Release {
            version: "1.2.3".to_owned(),
            epoch: 1_709_210_096,
            maintainer: "Somebody <somebody@example.org>",
            homepage: "https://example.org",
        }
    }

    #[test]
    fn man_page_documents_every_flag_and_command() {
        let page = page(&release());
        for mark in ["@date@", "@version@", "@commands@", "@options@"] {
            assert!(!page.contains(mark), "{mark} was left");
        }
        let program = cli::command();
        let commands = program
            .get_subcommands()
            .filter(|command| !command.is_hide_set());
        let commands = Vec::from_iter(commands);
        let own = commands.iter().flat_map(|command| command.get_arguments());
        let own = own
            .filter(|flag| !flag.is_hide_set())
            .filter_map(Arg::get_long);
        for long in own.chain(vip_elector::config::options::flags().map(|flag| flag.name)) {
            let entry = format!("\\fB\\-\\-{}\\fR", dashes(long));
            let after = page
                .split(&entry)
                .nth(1)
                .unwrap_or_else(|| panic!("no {entry}"));
            let words = after.lines().nth(1).unwrap();
            assert!(words.len() > 10, "{entry}: {words}");
        }
        for name in commands.iter().map(|command| command.get_name()) {
            assert!(page.contains(&format!("\n.SS {}", dashes(name))), "{name}");
        }
    }

    #[test]
    fn man_page_lists_every_environment_variable() {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../src");
        let page = page(&release());
        let mut seen = 0;
        for variable in variables(source.as_ref()) {
            assert!(page.contains(&variable), "{variable}");
            seen += 1;
        }
        assert!(seen > 12, "only {seen}");
    }

    /// Returns the names of environment variables that appear as string literals in the source.
    fn variables(under: &std::path::Path) -> std::collections::BTreeSet<String> {
        let mut found = std::collections::BTreeSet::new();
        for entry in std::fs::read_dir(under).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                // Skip `logging`, whose journal field names look like environment variables.
                if !path.ends_with("logging") {
                    found.extend(variables(&path));
                }
                continue;
            }
            let text = std::fs::read_to_string(&path).unwrap();
            for word in text.split('"') {
                let known = [
                    "CONSUL_",
                    "CREDENTIALS_",
                    "ETCDCTL_",
                    "JOURNAL_",
                    "NOTIFY_",
                    "NO_COLOR",
                    "RUNTIME_",
                    "VIP_ELECTOR_",
                    "WATCHDOG_",
                ];
                let is_name = word
                    .chars()
                    .all(|letter| letter.is_ascii_uppercase() || letter == '_');
                if is_name && known.iter().any(|known| word.starts_with(known)) {
                    found.insert(word.to_owned());
                }
            }
        }
        found
    }

    #[test]
    fn unix_time_is_formatted_as_calendar_date() {
        for (epoch, expected) in [
            (0, "1970-01-01"),
            (951_782_400, "2000-02-29"),
            (1_709_210_096, "2024-02-29"),
            (1_767_225_599, "2025-12-31"),
        ] {
            assert_eq!(day(epoch), expected);
        }
    }

    #[test]
    fn help_text_is_converted_to_escaped_man_page_sentences() {
        for (help, expected) in [
            ("Print help", "Print help.\n"),
            ("A try [default: 1s]", "A try. Default: 1s.\n"),
            (".hidden in C:\\", "\\&.hidden in C:\\e.\n"),
            ("with --client-key", "with \\-\\-client\\-key.\n"),
        ] {
            assert_eq!(sentence(help), expected);
        }
    }
}
