//! Pure: the types for the rows of the option table, and the macros that generate the table.

use super::scope::Scope;
use super::syntax::Syntax;

/// An option of the `vip-elector:` mapping. `T` is its parsed value, or `()` if the code that reads
/// the option parses the text itself.
pub(crate) struct OwnOption<T = ()> {
    /// The key in the mapping, and the name in messages.
    pub(crate) name: &'static str,
    /// The command-line spelling, such as `--lock-delay`.
    pub(in crate::config) flag: &'static str,
    pub(in crate::config) reload: Reload,
    pub(in crate::config) scope: Scope,
    pub(in crate::config) syntax: Syntax<T>,
}

/// A function that normalises the spelling of one option's value; see [`OwnOption::canonical`].
pub(super) type Canonical = fn(&str) -> Option<String>;

/// What it takes to apply a new value of an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::config) enum Reload {
    /// A reload applies the new value without interrupting any election.
    Applies,
    /// A reload restarts the group's election. The string gives the reason.
    RestartsGroup(&'static str),
    /// A reload is rejected, and the daemon must be restarted. The string gives the reason.
    NeedsRestart(&'static str),
}

/// A command-line flag and its help text.
#[derive(Clone, Copy)]
pub struct Flag {
    /// The name without dashes.
    pub name: &'static str,
    /// The command-line spelling, such as `--lock-delay`.
    pub(crate) flag: &'static str,
    /// The values that the flag accepts, if there are only a few.
    pub words: &'static [&'static str],
    pub(crate) section: Section,
    /// The placeholder for the value in the help. The value of a `BOOL` flag may be left out.
    pub(crate) value_name: &'static str,
    /// The help text, taken from the doc comment of the flag's row in the table.
    pub(super) doc: &'static str,
    pub(super) default: fn() -> Option<String>,
}

/// A heading under which flags are grouped in the help. Headings appear in the order of the
/// variants.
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
    /// vip-manager's flags, which are accepted only in Patroni mode.
    Follower,
}

impl<T> OwnOption<T> {
    /// Returns the option with its default replaced, for defaults that depend on other settings.
    pub(in crate::config) fn with_default(mut self, default: T) -> Self {
        self.syntax.default = default;
        self
    }

    /// Formats `value` as it would be written in a config file; `None` if the value means "not
    /// set".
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
    /// Returns the help text, with the default value appended unless it is `false` or the text
    /// already states it.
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

        /// All options, with their syntax replaced by `TEXT` so that they have the same type.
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
