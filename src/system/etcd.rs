//! Applier: searches this machine's file system for the etcd binary, and parses etcd version
//! numbers.

use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use nix::unistd::User;

/// The name of the private etcd's systemd unit, of its user, and of the Unix group that may read
/// its TLS key.
pub(crate) const ETCD: &str = "vip-elector-etcd";

/// Returns the etcd binary that the systemd unit would start: the first one on the path that the
/// unit's user may execute.
pub(crate) fn binary() -> Option<PathBuf> {
    installed().find(|path| may_run(path))
}

/// Returns the first etcd binary on the path if the unit's user may not execute it, as happens
/// after a `cp` under a strict umask.
pub(crate) fn inaccessible_binary() -> Option<PathBuf> {
    installed().next().filter(|path| !may_run(path))
}

fn installed() -> impl Iterator<Item = PathBuf> {
    let paths = super::PATH
        .split(':')
        .map(|directory| Path::new(directory).join("etcd"));
    paths.filter(|path| path.is_file())
}

/// Returns whether etcd's user may execute `path`, judging by the modes of the file and its
/// directories. Only root could test this directly, and the user does not exist before the first
/// `join`.
fn may_run(path: &Path) -> bool {
    let user = User::from_name(ETCD).ok().flatten();
    let target = path.canonicalize().unwrap_or_default();
    let parts = path.ancestors().chain(target.ancestors());
    parts.flat_map(Path::metadata).all(|part| {
        let bit = match &user {
            Some(user) if user.uid.as_raw() == part.uid() => 0o100,
            Some(user) if user.gid.as_raw() == part.gid() => 0o010,
            Some(_) | None => 0o001,
        };
        part.mode() & bit != 0
    })
}

/// Returns the version of the etcd binary that the systemd unit would start, or why it cannot be
/// determined.
pub(crate) fn installed_version() -> Result<Version, String> {
    let mut command = Command::new(binary().ok_or("not installed")?);
    let output = command.arg("--version").stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("cannot run `etcd --version`: {error}"))?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let read = |line: &str| Version::read(line.strip_prefix("etcd Version: ")?);
    printed.lines().find_map(read).ok_or_else(|| {
        let stderr = String::from_utf8_lossy(&output.stderr);
        String::from(format!("`etcd --version` printed no version. {stderr}").trim_end())
    })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) minor: MinorVersion,
    pub(crate) patch: u32,
}

/// The major and minor number of an etcd version. etcd can only run alongside, and upgrade to, an
/// adjacent minor version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MinorVersion(pub(crate) u32, pub(crate) u32);

impl Version {
    /// Parses a version such as `3.5.16` or `3.6.0-rc.1`.
    pub(crate) fn read(text: &str) -> Option<Self> {
        let mut numbers = text.split(['.', '-']).map_while(|part| part.parse().ok());
        Some(Self {
            minor: MinorVersion(numbers.next()?, numbers.next()?),
            patch: numbers.next().unwrap_or_default(),
        })
    }
}

impl MinorVersion {
    pub(crate) const fn next(self) -> Self {
        Self(self.0, self.1.saturating_add(1))
    }

    pub(crate) const fn previous(self) -> Self {
        Self(self.0, self.1.saturating_sub(1))
    }

    /// Returns distribution-independent instructions for installing this minor version. They use
    /// `/usr/local/bin`, which systemd searches before the distribution's directories.
    pub(crate) fn how_to_install(self) -> String {
        format!(
            "copy the etcd executable from the etcd project's newest release {self}.x to /usr/local/bin with `sudo install`"
        )
    }
}

impl fmt::Display for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.minor, self.patch)
    }
}

impl fmt::Display for MinorVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.0, self.1)
    }
}
