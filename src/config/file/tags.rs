//! Pure: reports the tags of YAML. To YAML, a first word that begins with `!` is no part of the value.

use super::super::origin::Origin;
use super::super::report::{Fault, Findings, WarningKind};
use super::super::text::{is_about_health, is_command};
use super::yaml::{BARE_TAG, Node};

/// Reports the tag of a key's value, if it has one. The tag is not quoted: it may be a password.
pub(super) fn report(node: &Node, origin: &Origin, findings: &mut Findings) {
    let (key, Some(tag)) = (&node.key, &node.tag) else {
        return;
    };
    let is_command = is_command(key);
    // Elsewhere nobody means "not" by it, and some programs that write YAML put it before quotes.
    if tag != BARE_TAG || !(is_command || is_about_health(key)) {
        return findings.warning_at(key, origin, WarningKind::Tag);
    }
    // Problems are logged, and the command may contain a password, so it is not quoted either.
    let option = if is_command { key } else { "health-command" };
    let spelling = format!("{option}: '! COMMAND'");
    findings.problem_at(key, origin, Fault::Negation { spelling });
}
