//! Pure: finds booleans, placeholders and gaps in a text of the configuration, and makes such a text safe to print.

use vip_store::text::is_unprintable;

/// Parses a boolean like Go's `strconv.ParseBool`, which Consul uses for its variables.
pub(super) fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "TRUE" | "true" | "True" => Some(true),
        "0" | "f" | "F" | "FALSE" | "false" | "False" => Some(false),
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

/// Returns whether an option is a health check, or says how one is judged.
pub(super) fn is_about_health(option: &str) -> bool {
    option.starts_with("health-") || option.starts_with("check-")
}

/// Returns whether the value of an option is a command for the shell.
pub(super) fn is_command(option: &str) -> bool {
    option == "health-command" || option.starts_with("on-")
}

/// Returns whether a character stands between the words of an option that takes several.
pub(super) const fn separates_words(letter: char) -> bool {
    letter == ',' || letter.is_ascii_whitespace()
}

/// Returns the lines of a block, without empty ones and comments. YAML leaves those in, and keepalived's may begin with `!`.
pub(super) fn block_lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text
        .lines()
        .filter_map(|line| line.split(['#', '!']).next());
    lines.map(str::trim).filter(|line| !line.is_empty())
}

/// Returns whether a value is blank, or one in a list with commas is, as a variable that is not set leaves it.
pub(super) fn has_gap(text: &str, is_list: bool) -> bool {
    text.split(|letter| is_list && letter == ',')
        .any(|part| part.trim().is_empty())
}
