//! Pure: reports YAML tags in the config file. YAML treats a leading word that starts with `!` as a
//! tag and drops it from the value.

use super::super::origin::Origin;
use super::super::report::{Fault, Findings, WarningKind};
use super::super::text::{is_about_health, is_command};
use super::yaml::{BARE_TAG, Node};

/// Reports the YAML tag on a key's value, if it has one. The message omits the tag, which may
/// really be a password that starts with `!`.
pub(super) fn report(node: &Node, origin: &Origin, findings: &mut Findings) {
    let (key, Some(tag)) = (&node.key, &node.tag) else {
        return;
    };
    let is_command = is_command(key);
    // YAML drops the `!` of `health-command: ! cmd` as a tag, and so loses the intended negation.
    // That is an error on commands and health options. Any other tag only gets a warning, since
    // some YAML emitters put `!` before quoted strings.
    if tag != BARE_TAG || !(is_command || is_about_health(key)) {
        return findings.warning_at(key, origin, WarningKind::Tag);
    }
    // The error shows a placeholder instead of the command, because errors are logged and the
    // command may contain a password.
    let option = if is_command { key } else { "health-command" };
    let spelling = format!("{option}: '! COMMAND'");
    findings.problem_at(key, origin, Fault::Negation { spelling });
}
