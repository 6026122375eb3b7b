//! Pure: deduplicates messages about many groups, so that each is printed once with the groups that
//! it applies to.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::net::SocketAddr;

use crate::operate::MAX_LISTED_GROUPS;
use crate::operate::pick::listed;
use crate::operate::text::groups;

/// How many reasons are shown at most.
const MAX_REASONS: usize = 20;

/// A message about a group that can be merged with similar messages about other groups.
pub(crate) trait Reason: Display + Ord {
    /// Returns a deduplication key: this message without the details that differ between groups,
    /// such as times and IP addresses.
    fn kind(&self) -> Self;
}

/// A message that exists only as free text, for example because it quotes another daemon, a health
/// check or the store.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Quoted(pub(crate) String);

impl Reason for Quoted {
    fn kind(&self) -> Self {
        Self(without_numbers(&self.0))
    }
}

impl Display for Quoted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A list of messages in insertion order, each with the groups that it applies to.
///
/// Messages that differ only in details such as times and IP addresses are merged, and the text of
/// the first one is kept.
pub(crate) struct Reasons<'a, R> {
    /// Maps each deduplication key to its index in `groups`.
    indices: BTreeMap<R, usize>,
    groups: Vec<(R, Vec<&'a str>)>,
}

impl<'a, R: Reason> Reasons<'a, R> {
    pub(crate) const fn new() -> Self {
        Self {
            indices: BTreeMap::new(),
            groups: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, group: &'a str, reason: R) {
        let next = self.groups.len();
        let index = *self.indices.entry(reason.kind()).or_insert(next);
        match self.groups.get_mut(index) {
            Some((_, groups)) => groups.push(group),
            None => self.groups.push((reason, vec![group])),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Returns the total number of groups listed under all messages.
    pub(crate) fn groups(&self) -> usize {
        self.groups.iter().map(|(_, groups)| groups.len()).sum()
    }

    /// Formats each message as two lines: its text, and the groups that it applies to.
    pub(crate) fn show(&self) -> String {
        let shown = self.groups.iter().take(MAX_REASONS);
        let mut text: String = shown
            .map(|(reason, groups)| {
                format!("  {reason}\n    {}\n", listed(groups, MAX_LISTED_GROUPS))
            })
            .collect();
        let more = self.groups.iter().skip(MAX_REASONS);
        let more: usize = more.map(|(_, groups)| groups.len()).sum();
        if more > 0 {
            text += &format!("  and other reasons in {}\n", groups(more));
        }
        text
    }
}

/// Removes the words that are timestamps, counts or IP addresses from `text`, so that similar
/// messages compare equal. Keeps port numbers, which tell the groups' health checks apart.
pub(crate) fn without_numbers(text: &str) -> String {
    let mut words: Vec<String> = Vec::new();
    for word in text.split(' ') {
        // An IPv6 address may begin with a letter.
        let is_number =
            word.starts_with(|first: char| first.is_ascii_digit()) || word.contains("::");
        if let Ok(address) = word.trim_end_matches([':', ',', ';']).parse::<SocketAddr>() {
            words.push(address.port().to_string());
        } else if !is_number || words.last().is_some_and(|last| last.ends_with("port")) {
            words.push(word.to_owned());
        }
    }
    words.join(" ")
}
