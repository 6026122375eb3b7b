//! Pure: what a row of the option table holds, and the macros that write the rows.

use super::scope::Scope;
use super::syntax::Syntax;

/// An option of the `vip-elector:` mapping. `T` is its parsed value, or `()` if the code that reads
/// the option parses the text itself.
pub(crate) struct OwnOption<T = ()> {
    /// The key in the mapping, and the name in messages.
    pub(crate) name: &'static str,
    /// The name with two dashes before it.
    pub(in crate::config) flag: &'static str,
    pub(in crate::config) reload: Reload,
    pub(in crate::config) scope: Scope,
    pub(in crate::config) syntax: Syntax<T>,
}

/// [`OwnOption::canonical`] of one option.
pub(super) type Canonical = fn(&str) -> Option<String>;

/// What it takes to apply a new value of an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::config) enum Reload {
    /// A reload applies it while the elections run.
    Applies,
    /// A reload makes the group start over, for this reason.
    RestartsGroup(&'static str),
    /// A reload is refused, for this reason.
    NeedsRestart(&'static str),
}

/// A flag, and what the help says about it.
#[derive(Clone, Copy)]
pub struct Flag {
    /// The name without dashes.
    pub name: &'static str,
    /// The name with two dashes before it.
    pub(crate) flag: &'static str,
    /// The values that the flag accepts, if there are only a few.
    pub words: &'static [&'static str],
    pub(crate) section: Section,
    /// The placeholder for the value in the help. The value of a `BOOL` flag may be left out.
    pub(crate) value_name: &'static str,
    /// The row's doc comment.
    pub(super) doc: &'static str,
    pub(super) default: fn() -> Option<String>,
}

/// A heading in the list of all flags, which has this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Section {
    Files,
    NoFile,
    Election,
    Vip,
    Health,
    Hooks,
    Detection,
    Consul,
    Etcd,
    Tls,
    Monitoring,
    /// vip-manager's flags, which only a follower accepts.
    Follower,
}

impl<T> OwnOption<T> {
    /// Returns the option with a default that depends on other settings.
    pub(in crate::config) fn with_default(mut self, default: T) -> Self {
        self.syntax.default = default;
        self
    }

    /// Returns `value` as it is written in a file; `None` if it stands for "not set".
    pub(in crate::config) fn show(&self, value: &T) -> Option<String> {
        (self.syntax.show)(value)
    }

    /// Returns the canonical spelling of a value; `None` for free text and for an invalid value.
    pub(super) fn canonical(&self, text: &str) -> Option<String> {
        self.show(&(self.syntax.parse)(text).ok()?)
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

impl Flag {
    /// Returns the help text, followed by the row's default unless the text explains it.
    pub(crate) fn help(&self) -> String {
        let text = self.doc.trim();
        match (self.default)() {
            Some(default) if default != "false" && !text.contains("[default: ") => {
                format!("{text} [default: {default}]")
            }
            Some(_) | None => text.to_owned(),
        }
    }
}

impl Section {
    pub(crate) const fn heading(self) -> &'static str {
        match self {
            Self::Files => "Configuration files",
            Self::NoFile => "Instead of a file",
            Self::Election => "Election",
            Self::Vip => "Virtual IP",
            Self::Health => "Health",
            Self::Hooks => "Hooks",
            Self::Detection => "Failure detection",
            Self::Consul => "Consul",
            Self::Etcd => "etcd",
            Self::Tls => "Consul and etcd",
            Self::Monitoring => "Monitoring and logging",
            Self::Follower => "Following Patroni",
        }
    }
}

/// Defines a constant for each option, and the lists `OWN_OPTIONS`, `ROWS`, `CANONICAL` and
/// `OPTION_FLAGS`.
macro_rules! option_table {
    ($(
        $(#[doc = $doc:literal])*
        $constant:ident $(: $type:ty)? = $name:literal $(in $section:ident($value_name:literal))?,
        $reload:expr, $scope:expr $(, $syntax:expr)?;
    )*) => {
        $(
            pub(crate) const $constant: OwnOption$(<$type>)? = OwnOption {
                name: $name,
                flag: concat!("--", $name),
                reload: $reload,
                scope: $scope,
                syntax: option_table!(@syntax $($syntax)?),
            };
        )*

        /// The keys that are allowed in the `vip-elector:` mapping.
        pub(super) const OWN_OPTIONS: &[&str] = &[$($name),*];

        /// All options, without their syntax, which differs in type.
        pub(super) const ROWS: &[OwnOption] = &[$({
            let OwnOption { name, flag, reload, scope, .. } = $constant;
            OwnOption { name, flag, reload, scope, syntax: TEXT }
        }),*];

        /// Each option's name, and a function that parses a value and prints it again.
        const CANONICAL: &[(&str, row::Canonical)] = &[$(
            ($name, |text| $constant.canonical(text))
        ),*];

        /// The flag of each option; `None` for an option that only a file can set.
        const OPTION_FLAGS: &[Option<Flag>] = &[$(
            option_table!(@flag $constant, concat!($($doc),*) $(, $section, $value_name)?)
        ),*];
    };
    (@syntax) => { TEXT };
    (@syntax $syntax:expr) => { $syntax };
    (@flag $constant:ident, $doc:expr) => { None };
    (@flag $constant:ident, $doc:expr, $section:ident, $value_name:literal) => {
        Some(Flag {
            name: $constant.name,
            flag: $constant.flag,
            words: $constant.syntax.words,
            section: Section::$section,
            value_name: $value_name,
            doc: $doc,
            default: || $constant.show(&$constant.syntax.default),
        })
    };
}

/// Defines a constant for each flag, and the list `OTHER_FLAGS`.
macro_rules! flag_table {
    ($(
        $(#[doc = $doc:literal])+
        $constant:ident = $name:literal in $section:ident($value_name:literal);
    )*) => {
        $(
            pub(crate) const $constant: Flag = Flag {
                name: $name,
                flag: concat!("--", $name),
                words: &[],
                section: Section::$section,
                value_name: $value_name,
                doc: concat!($($doc),+),
                default: || None,
            };
        )*

        const OTHER_FLAGS: &[Flag] = &[$($constant),*];
    };
}

pub(super) use {flag_table, option_table};
