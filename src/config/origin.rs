//! Pure: tracks the source of each configuration value, such as a flag or a line in a file.

use std::fmt;
use std::path::{Path, PathBuf};

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A flag, including its dashes.
    Flag(&'static str),
    /// An environment variable.
    Environment(String),
    /// A key in a file.
    Key {
        /// The file.
        file: PathBuf,
        /// The line number, counted from 1.
        line: u64,
        /// The key as spelled in the file. A key in the `vip-elector:` mapping has that prefix, as
        /// in `vip-elector.ttl`.
        key: String,
    },
    /// A file as a whole.
    File(PathBuf),
    /// A file that the service manager passed as a credential, by the credential's name.
    Credential(&'static str),
    /// The host name that the kernel reports.
    HostName,
    /// The default, because no value was set.
    Default,
    /// A default duration that was increased because the process has many groups or IPv6 VIPs.
    Scale,
}

impl Origin {
    /// Returns the config file that the value is in, if any.
    pub(crate) fn file(&self) -> Option<&Path> {
        let (Self::Key { file, .. } | Self::File(file)) = self else {
            return None;
        };
        Some(file)
    }

    /// Returns this origin with a different line number, to point at one item of a list.
    pub(super) fn at_line(&self, line: u64) -> Self {
        let mut origin = self.clone();
        if let Self::Key { line: own, .. } = &mut origin {
            *own = line;
        }
        origin
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(flag) => write!(f, "flag {flag}"),
            Self::Environment(name) => write!(f, "environment {name}"),
            Self::Key { file, line, key } => {
                write!(f, "{} line {line}, key `{key}`", file.display())
            }
            Self::File(file) => write!(f, "{}", file.display()),
            Self::Credential(name) => write!(f, "systemd credential {name}"),
            Self::HostName => f.write_str("this host's name"),
            Self::Default => f.write_str("default"),
            Self::Scale => f.write_str("default, raised for this many VIPs"),
        }
    }
}

/// A value and its origin. It is not `Debug`, because the value may be a token.
#[derive(Clone)]
pub(super) struct Sourced<T> {
    pub(super) value: T,
    pub(super) origin: Origin,
}

/// An unparsed configuration value and its origin.
pub(super) type Written = Sourced<String>;

impl Written {
    pub(super) fn path(path: &Path, origin: Origin) -> Self {
        Self::new(path.display().to_string(), origin)
    }
}

impl<T> Sourced<T> {
    pub(super) fn new(value: T, origin: Origin) -> Self {
        Self { value, origin }
    }

    pub(super) fn default(value: T) -> Self {
        Self::new(value, Origin::Default)
    }

    /// Returns another value with the same origin, such as the parsed form of this one.
    pub(super) fn with_value<U>(&self, value: U) -> Sourced<U> {
        Sourced::new(value, self.origin.clone())
    }
}
