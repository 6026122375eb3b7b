//! Pure: small text formatting helpers, including the sanitising of untrusted text for the
//! terminal.

use vip_base::calendar::whole_seconds;
use vip_store::text::is_unprintable;

use crate::status::since::Since;

/// The maximum number of characters of untrusted text in a table cell.
const MAX_CELL_CHARS: usize = 120;

/// The maximum number of characters of an untrusted message on its own line. It is generous because
/// the advice often comes at the end.
const MAX_MESSAGE_CHARS: usize = 600;

/// Formats `count` as "1 group" or "N groups".
pub(super) fn groups(count: usize) -> String {
    match count {
        1 => "1 group".to_owned(),
        count => format!("{count} groups"),
    }
}

/// Returns the hosts as a list: `web2, web3`.
pub(super) fn named(hosts: &[String]) -> String {
    let hosts: Vec<String> = hosts.iter().map(|host| one_line(host)).collect();
    hosts.join(", ")
}

/// Returns `what` with ", since TIME" appended, unless `since` is empty.
pub(super) fn since_when(what: &str, since: &str) -> String {
    match timestamp(since).as_str() {
        "" => what.to_owned(),
        since => Since::Parenthetical.time(what, since),
    }
}

/// Sanitises an untrusted timestamp and removes its fractional seconds.
pub(super) fn timestamp(since: &str) -> String {
    one_line(&whole_seconds(since))
}

/// Returns milliseconds as seconds with one decimal place.
pub(crate) fn seconds(millis: u64) -> String {
    format!("{}.{} s", millis / 1000, millis % 1000 / 100)
}

/// Returns `what` followed by a colon and the sanitised start of a program's `output`, or just
/// `what` if the output is empty.
pub(super) fn with(what: &str, output: &str) -> String {
    match one_line(output).as_str() {
        "" => what.to_owned(),
        output => format!("{what}: {output}"),
    }
}

/// Turns untrusted text into one short line, without control characters that could manipulate the
/// terminal.
pub(super) fn one_line(text: &str) -> String {
    line(text, MAX_CELL_CHARS)
}

/// Like `one_line`, but with the higher length limit for a message that is printed on its own line.
pub(super) fn sentence(text: &str) -> String {
    line(text, MAX_MESSAGE_CHARS)
}

fn line(text: &str, max_chars: usize) -> String {
    let mut line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    line.retain(|letter| !is_unprintable(letter));
    if let Some((end, _)) = line.char_indices().nth(max_chars) {
        line.truncate(end);
        line.push('…');
    }
    line
}
