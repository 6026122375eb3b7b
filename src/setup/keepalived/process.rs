//! Pure: converts a `vrrp_track_process` block into a shell command that counts the same processes.

use super::command::{has_password, quoted};
use super::directive::Directive;

/// Returns the health command for a `vrrp_track_process` block. `line` is the block's `process`
/// directive.
pub(super) fn command(block: &Directive, line: &Directive) -> Option<String> {
    if has_password(&line.words.join(" ")) {
        line.refuse("the line seems to contain a password, which `status` and the log would show; use `param_match` and omit the password");
        return None;
    }
    let words: Option<Vec<_>> = (1..line.words.len().max(2))
        .map(|at| line.value(at))
        .collect();
    let pattern = escaped(&words?.join(" "));
    let has_parameters = line.words.len() > 2;
    let is_full = block
        .last("full_command")
        .map(|line| line.take(1))
        .is_some();
    let whole_line = |end| format!("pgrep -f {}", quoted(&format!("^{pattern}{end}")));
    let list = match block.last("param_match").map(|line| line.take(2).word(1)) {
        Some("initial") if has_parameters => whole_line(""),
        Some("initial" | "partial") => whole_line("( |$)"),
        Some(_) => whole_line("$"),
        None if has_parameters => whole_line("$"),
        None if is_full => whole_line("( |$)"),
        // Search `/proc` directly, because `pgrep -x` would also count zombie processes.
        None => format!(
            "grep -Els {} /proc/[0-9]*/stat",
            quoted(&format!("^[0-9]+ [(]{pattern}[)] [^Z]"))
        ),
    };
    let count = |name| block.last(name)?.number(1, 0..=65535);
    let (min, max) = (count("quorum"), count("quorum_max"));
    let too_many = max.map(|max| format!(" || NR > {max}")).unwrap_or_default();
    let min = min.unwrap_or_else(|| i64::from(max != Some(0)));
    Some(format!(
        "{list} | awk 'END {{ print NR, \"running\"; exit (NR < {min}{too_many}) }}'"
    ))
}

fn escaped(text: &str) -> String {
    let escape = |letter| r"\.[(){*+?|^$".contains(letter).then_some('\\');
    text.chars()
        .flat_map(|letter| escape(letter).into_iter().chain([letter]))
        .collect()
}
