//! Pure: defines how the values of configuration options are parsed and printed, for types such as
//! booleans, durations, numbers and keywords.

use vip_core::election::machine::GiveUp;

use crate::config::parse::boolean;
use crate::config::report::Fault;
use crate::config::text::{keyword, parse_bool};

/// An option's default, and how its value is parsed and printed.
pub(in crate::config) struct Syntax<T> {
    pub(in crate::config) default: T,
    pub(in crate::config) parse: fn(&str) -> Result<T, Fault>,
    /// Formats a value; returns `None` for the value that means "not set".
    pub(super) show: fn(&T) -> Option<String>,
    /// The accepted keywords of an enum-like option; empty for other options.
    pub(super) words: &'static [&'static str],
}

/// Any text, without a default.
pub(super) const TEXT: Syntax<()> = custom((), |_| Ok(()), |()| None);

/// `true` or `false`.
pub(super) const fn switch(default: bool) -> Syntax<bool> {
    custom(default, boolean, |value| Some(value.to_string()))
}

/// `true` or `false`, without a default.
pub(super) const OPTIONAL_SWITCH: Syntax<Option<bool>> = custom(
    None,
    |text| boolean(text).map(Some),
    |value| value.map(|value| value.to_string()),
);

/// `auto`, or any spelling of `true` or `false`.
pub(super) const GIVE_UP: Syntax<GiveUp> = Syntax {
    default: GiveUp::IfLost,
    parse: |text| match parse_bool(text) {
        Some(true) => Ok(GiveUp::IfSilent),
        Some(false) => Ok(GiveUp::Never),
        None if keyword(text) == "auto" => Ok(GiveUp::IfLost),
        None => Err(Fault::NotOneOf {
            known: "auto, true or false",
        }),
    },
    show: |value| {
        let word = match value {
            GiveUp::IfLost => "auto",
            GiveUp::IfSilent => "true",
            GiveUp::Never => "false",
        };
        Some(word.to_owned())
    },
    words: &["auto", "true", "false"],
};

/// Defines an option's value type by its default and by the functions that parse and print it.
pub(super) const fn custom<T>(
    default: T,
    parse: fn(&str) -> Result<T, Fault>,
    show: fn(&T) -> Option<String>,
) -> Syntax<T> {
    Syntax {
        default,
        parse,
        show,
        words: &[],
    }
}

/// A duration within a range: `duration!(default, least..=most)`.
macro_rules! duration {
    ($default:expr, $range:expr) => {
        custom(
            $default,
            |text| parse::duration_within($range, text),
            |duration| Some(Go(*duration).to_string()),
        )
    };
}

/// A whole number within a range: `number!(default, least..=most)`.
macro_rules! number {
    ($default:expr, $range:expr) => {
        custom(
            $default,
            |text| parse::number_within($range, text),
            |number| Some(number.to_string()),
        )
    };
}

/// One of a few words: `choice!(default; "word" => value, ...)`. Messages list them in this order.
macro_rules! choice {
    (@list $one:literal, $last:literal) => { concat!($one, " or ", $last) };
    (@list $one:literal, $($more:literal),+) => { concat!($one, ", ", choice!(@list $($more),+)) };
    ($default:expr; $($word:literal => $value:expr),+) => {
        Syntax {
            default: $default,
            parse: |text| match keyword(text).as_str() {
                $($word => Ok($value),)+
                _ => Err(Fault::NotOneOf { known: choice!(@list $($word),+) }),
            },
            show: |value| {
                let found = [$(($word, $value)),+].into_iter().find(|(_, known)| known == value);
                found.map(|(word, _)| word.to_owned())
            },
            words: &[$($word),+],
        }
    };
}

pub(super) use {choice, duration, number};
