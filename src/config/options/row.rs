//! Pure: what a row of the option table holds, and the macro that writes the rows.

use super::scope::Scope;
use crate::cli::Flags;
use crate::config::report::Fault;

/// An option of the `vip-elector:` mapping. `T` is what its words mean, if it takes one of a few.
pub(in crate::config) struct OwnOption<T: 'static = ()> {
    /// The key in the mapping, and the name in messages.
    pub(in crate::config) name: &'static str,
    /// The name with two dashes before it.
    pub(in crate::config) flag: &'static str,
    /// Returns the value of the flag; always `None` for an option that has no flag.
    pub(in crate::config) typed: fn(&Flags) -> Option<&String>,
    pub(in crate::config) reload: Reload,
    pub(in crate::config) scope: Scope,
    pub(super) words: &'static [&'static str],
    /// The meaning of each word.
    pub(super) meanings: &'static [T],
    /// The words as a message lists them: `on or off`.
    pub(super) listed: &'static str,
}

/// What it takes to put a new value of an option into force.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::config) enum Reload {
    /// A reload applies it while the elections run.
    Applies,
    /// A reload makes the group start over, for this reason.
    RestartsGroup(&'static str),
    /// A reload is refused, for this reason.
    NeedsRestart(&'static str),
}

/// The names of a flag that is no option of the mapping.
pub(crate) struct FlagOnly {
    pub(crate) name: &'static str,
    /// The name with two dashes before it.
    pub(crate) flag: &'static str,
}

impl<T: Copy + PartialEq> OwnOption<T> {
    /// Returns what a word means.
    pub(in crate::config) fn parse(&self, text: &str) -> Result<T, Fault> {
        let mut choices = self.words.iter().zip(self.meanings);
        let found = choices.find_map(|(word, meaning)| (*word == text).then_some(*meaning));
        found.ok_or(Fault::NotOneOf { known: self.listed })
    }

    /// Returns the word that means `value`.
    pub(in crate::config) fn word(&self, value: T) -> &'static str {
        let mut choices = self.words.iter().zip(self.meanings);
        let found = choices.find_map(|(word, meaning)| (*meaning == value).then_some(*word));
        found.unwrap_or_default()
    }
}

impl Reload {
    /// Returns why a new value cannot be applied while the election runs; `None` if it can.
    pub(in crate::config) const fn obstacle(self) -> Option<&'static str> {
        match self {
            Self::Applies => None,
            Self::RestartsGroup(why) | Self::NeedsRestart(why) => Some(why),
        }
    }
}

impl FlagOnly {
    pub(in crate::config) const fn new(flag: &'static str) -> Self {
        let (_, name) = flag.split_at("--".len());
        Self { name, flag }
    }
}

/// Returns how many rows have words.
pub(super) const fn count_choices(mut rows: &[OwnOption]) -> usize {
    let mut count = 0;
    while let [OwnOption { words, .. }, rest @ ..] = rows {
        count += !words.is_empty() as usize;
        rows = rest;
    }
    count
}

/// Returns the rows that have words. `N` is what [`count_choices`] returns.
pub(super) const fn choices<const N: usize>(
    mut rows: &[OwnOption],
) -> [(&'static str, &'static [&'static str]); N] {
    let mut choices: [(&str, &[&str]); N] = [("", &[]); N];
    let mut count = 0;
    while let [OwnOption { name, words, .. }, rest @ ..] = rows {
        if !words.is_empty() {
            choices[count] = (name, words);
            count += 1;
        }
        rows = rest;
    }
    choices
}

/// Defines a constant for each row, and the lists `OWN_OPTIONS` and `ROWS` of all rows.
macro_rules! option_table {
    ($(
        $constant:ident = $name:literal $(in $($field:ident).+)?, $reload:expr, $scope:expr
        $(, $type:ty { $($word:literal => $meaning:expr),+ })?;
    )*) => {
        $(pub(super) const $constant: OwnOption$(<$type>)? = OwnOption {
            name: $name,
            flag: concat!("--", $name),
            typed: typed_by!($($($field).+)?),
            reload: $reload,
            scope: $scope,
            words: &[$($($word),+)?],
            meanings: &[$($($meaning),+)?],
            listed: list_words!($($($word),+)?),
        };)*

        /// The keys that are allowed in the `vip-elector:` mapping.
        pub(super) const OWN_OPTIONS: &[&str] = &[$($name),*];

        /// All rows, without the meanings of their words, because those differ in type.
        pub(super) const ROWS: &[OwnOption] = &[$({
            let OwnOption { name, flag, typed, reload, scope, words, listed, .. } = $constant;
            OwnOption { name, flag, typed, reload, scope, words, listed, meanings: &[] }
        }),*];
    };
}

macro_rules! typed_by {
    () => {
        |_| None
    };
    ($($field:ident).+) => {
        |flags| flags.$($field).+.as_ref()
    };
}

macro_rules! list_words {
    () => { "" };
    ($one:literal, $last:literal) => { concat!($one, " or ", $last) };
    ($one:literal, $($more:literal),+) => { concat!($one, ", ", list_words!($($more),+)) };
}

pub(super) use {list_words, option_table, typed_by};
