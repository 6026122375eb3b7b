//! Pure: what is wrong with groups, each reason once, with the groups that it concerns.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use crate::operate::NAMED;
use crate::operate::pick::listed;
use crate::operate::text::groups;

/// How many reasons are shown at most.
const MAX_REASONS: usize = 20;

/// Something that is said of a group. Its sentence is only written when it is shown.
pub(crate) trait Reason: Display + Ord {
    /// Returns the reason without what differs from group to group, such as times and addresses. Reasons of one
    /// kind are shown once.
    fn kind(&self) -> Self;
}

/// A reason that is only known as a sentence, because it may quote another daemon, a check or the store.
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

/// The first reason of each kind, in the order in which they were added.
pub(crate) struct Reasons<'a, R> {
    /// The place of each kind in `groups`.
    places: BTreeMap<R, usize>,
    groups: Vec<(R, Vec<&'a str>)>,
}

impl<'a, R: Reason> Reasons<'a, R> {
    pub(crate) const fn new() -> Self {
        Self {
            places: BTreeMap::new(),
            groups: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, group: &'a str, reason: R) {
        let next = self.groups.len();
        let place = *self.places.entry(reason.kind()).or_insert(next);
        match self.groups.get_mut(place) {
            Some((_, groups)) => groups.push(group),
            None => self.groups.push((reason, vec![group])),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Returns how many groups have a reason.
    pub(crate) fn groups(&self) -> usize {
        self.groups.iter().map(|(_, groups)| groups.len()).sum()
    }

    /// Returns two lines for each reason: the reason, and the groups.
    pub(crate) fn show(&self) -> String {
        let shown = self.groups.iter().take(MAX_REASONS);
        let mut text: String = shown
            .map(|(reason, groups)| format!("  {reason}\n    {}\n", listed(groups, NAMED)))
            .collect();
        let more = self.groups.iter().skip(MAX_REASONS);
        let more: usize = more.map(|(_, groups)| groups.len()).sum();
        if more > 0 {
            text += &format!("  and other reasons in {}\n", groups(more));
        }
        text
    }
}

/// Returns a quoted text without its numbers, which are times, counts and addresses.
pub(crate) fn without_numbers(text: &str) -> String {
    // An IPv6 address may begin with a letter.
    let is_number =
        |word: &&str| word.starts_with(|first: char| first.is_ascii_digit()) || word.contains("::");
    let words: Vec<&str> = text.split(' ').filter(|word| !is_number(word)).collect();
    words.join(" ")
}
