//! Pure: texts from outside, each as one short line.

use vip_base::calendar::whole_seconds;
use vip_store::text::is_unprintable;

use crate::status::since::Since;

/// How many characters of a text from outside are shown at most in a table.
const SHOWN: usize = 120;

/// How many characters of it are shown at most in a sentence of its own, which may end with the
/// remedy.
const SHOWN_IN_FULL: usize = 600;

/// Returns a number of groups in words.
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

/// Returns a state with the time since when it holds, if that is known.
pub(super) fn since_when(what: &str, since: &str) -> String {
    match moment(since).as_str() {
        "" => what.to_owned(),
        since => Since::Aside.time(what, since),
    }
}

/// Returns a time that another program has written, in whole seconds.
pub(super) fn moment(since: &str) -> String {
    one_line(&whole_seconds(since))
}

/// Returns milliseconds as seconds with one decimal place.
pub(crate) fn seconds(millis: u64) -> String {
    format!("{}.{} s", millis / 1000, millis % 1000 / 100)
}

/// Returns a state with the beginning of what a program printed about it.
pub(super) fn with(what: &str, output: &str) -> String {
    match one_line(output).as_str() {
        "" => what.to_owned(),
        output => format!("{what}: {output}"),
    }
}

/// Returns a text from outside as one short line without control characters, which could change the
/// terminal.
pub(super) fn one_line(text: &str) -> String {
    line(text, SHOWN)
}

/// Returns a text from outside that stands on a line of its own.
pub(super) fn sentence(text: &str) -> String {
    line(text, SHOWN_IN_FULL)
}

fn line(text: &str, most: usize) -> String {
    let mut line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    line.retain(|letter| !is_unprintable(letter));
    if let Some((end, _)) = line.char_indices().nth(most) {
        line.truncate(end);
        line.push('…');
    }
    line
}
