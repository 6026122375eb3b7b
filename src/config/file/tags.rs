//! Pure: reports the tags of YAML. To YAML, a first word that begins with `!` is no part of the value.

use super::super::origin::Origin;
use super::super::report::{Fault, Findings, WarningKind};
use super::super::text::{is_about_health, is_command};
use super::yaml::{BARE_TAG, Content, Node};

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
    let spelling = match (&node.content, is_command) {
        (Content::One(text), true) if node.plain => {
            format!("{key}: '! {}'", text.replace('\'', "''"))
        }
        (_, true) => format!("{key}: '! COMMAND'"),
        (_, false) => "health-command: '! COMMAND'".to_owned(),
    };
    findings.problem_at(key, origin, Fault::Negation { spelling });
}
