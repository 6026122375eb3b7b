//! Pure: string helpers for configuration values: parsing booleans, detecting placeholders and
//! empty items, and escaping for display.

use std::path::Path;

use vip_store::text::is_unprintable;

/// Returns the canonical spelling of a keyword: trimmed, in lower case, and with `on` and `off` for
/// YAML's other booleans. Templates often turn `off` into `False`.
pub fn keyword(text: &str) -> String {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" => "on".to_owned(),
        "false" | "no" => "off".to_owned(),
        other => other.to_owned(),
    }
}

/// Parses the booleans of YAML 1.1 and of Go's `strconv.ParseBool`, in any case.
pub(crate) fn parse_bool(text: &str) -> Option<bool> {
    match keyword(text).as_str() {
        "on" | "1" | "t" | "y" => Some(true),
        "off" | "0" | "f" | "n" => Some(false),
        _ => None,
    }
}

/// Returns whether a text still contains placeholders of an Ansible, Salt or Helm template.
pub(super) fn is_template(text: &str) -> bool {
    let begins = text.find("{{").or_else(|| text.find("{%"));
    begins.is_some_and(|at| text[at..].contains("}}") || text[at..].contains("%}"))
}

/// Returns the text with control characters escaped, because they could move a terminal's cursor.
pub(super) fn plain(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for c in text.chars() {
        if is_unprintable(c) {
            plain.extend(c.escape_default());
        } else {
            plain.push(c);
        }
    }
    plain
}

/// Returns whether a file name ends in `.toml`. TOML is supported only in Patroni mode.
pub(super) fn is_toml(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    extension.eq_ignore_ascii_case("toml")
}

/// Returns whether an option defines or tunes a health check.
pub(super) fn is_about_health(option: &str) -> bool {
    option.starts_with("health-") || option.starts_with("check-")
}

/// Returns whether the value of an option is a command for the shell.
pub(crate) fn is_command(option: &str) -> bool {
    option == "health-command" || option.starts_with("on-") || option.starts_with("before-")
}

/// Returns whether a character separates the values of a multi-valued option.
pub(super) const fn separates_words(letter: char) -> bool {
    letter == ',' || letter.is_ascii_whitespace()
}

/// Returns the lines of a YAML block scalar, without blank lines and comments. YAML keeps comments
/// inside such a block. They start with `#` or, as in keepalived, with `!`.
pub(super) fn block_lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text
        .lines()
        .filter_map(|line| line.split(['#', '!']).next());
    lines.map(str::trim).filter(|line| !line.is_empty())
}

/// Returns whether a value is blank or, if `is_list`, has a blank comma-separated item. That
/// typically results from an unset variable.
pub(super) fn has_gap(text: &str, is_list: bool) -> bool {
    text.split(|letter| is_list && letter == ',')
        .any(|part| part.trim().is_empty())
}
