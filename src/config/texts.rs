//! Pure: a snapshot of the config files as they were when the configuration was loaded.
//!
//! The daemon keeps the snapshot for CLI commands, which must work even while an operator is
//! editing the files.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::file::have_same_settings;

/// The contents of the config files, packed into one buffer because there may be thousands. Each
/// record consists of the path, NUL, the content's length in decimal, NUL, and the content. The
/// format must stay stable, because other versions of the CLI read it.
#[derive(Default)]
pub(crate) struct Texts(Vec<u8>);

impl Texts {
    pub(super) fn add(&mut self, path: &Path, content: &[u8]) {
        self.0.extend(path.as_os_str().as_bytes());
        self.0.extend(format!("\0{}\0", content.len()).bytes());
        self.0.extend(content);
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the path of a file whose settings differ in the snapshot `later`, or that is in only
    /// one of the two snapshots.
    pub(crate) fn edited<'a>(&'a self, later: &'a Self) -> Option<&'a Path> {
        let [old, new] = [self, later]
            .map(|texts| BTreeMap::from_iter(Self::parse(&texts.0).unwrap_or_default()));
        let differs = |path: &&Path| match (old.get(path), new.get(path)) {
            (Some(old), Some(new)) => old != new && !have_same_settings(path, [old, new]),
            (_, _) => true,
        };
        old.keys().chain(new.keys()).copied().find(differs)
    }

    /// Unpacks a `Texts` buffer into paths and contents; `None` if it is malformed.
    pub(crate) fn parse(mut bytes: &[u8]) -> Option<Vec<(&Path, &[u8])>> {
        let mut files = Vec::new();
        while !bytes.is_empty() {
            let mut parts = bytes.splitn(3, |byte| *byte == 0);
            let path = Path::new(OsStr::from_bytes(parts.next()?));
            let length = str::from_utf8(parts.next()?).ok()?.parse().ok()?;
            let (content, rest) = parts.next()?.split_at_checked(length)?;
            files.push((path, content));
            bytes = rest;
        }
        Some(files)
    }
}

/// Omits the contents, because a config file may contain a token.
impl fmt::Debug for Texts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Texts")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_file_counts_as_edited_when_values_change_rather_than_formatting() {
        let of = |text: &str| {
            let mut texts = Texts::default();
            texts.add(Path::new("vip.yml"), text.as_bytes());
            texts
        };
        let file = "ip: 1\nvip-elector: {routes: [2, 3], on-leader: 'x # y'}\n";
        let times = "dcs-type: etcd\nvip-elector: {lock-delay: 2s, preempt: true, vouch: off}";
        let listed = "vip-elector: {addresses: [{ip: 1, announce-refresh: 1m}]}";
        for (old, new, is_edited) in [
            (
                file,
                "# new\r\nvip-elector:\r\n  on-leader: \"x # y\" # why\r\n  routes:\r\n  - 2\r\n  - '3'\r\nip: 1",
                false,
            ),
            (file, &*file.replace("# y", "# z"), true),
            (file, &file.replace("x #", "X #"), true),
            (file, &file.replace("2, 3", "3, 2"), true),
            (file, &file.replace('}', ", priority: 4}"), true),
            (times, &times.replace("2s", "2000ms"), false),
            (times, &times.replace("2s", "2001ms"), true),
            (times, &times.replace("true", "Yes"), false),
            (times, &times.replace("true", "no"), true),
            (times, &times.replace("off", "False"), false),
            (times, &times.replace("dcs-type: etcd", "type: Etcd"), false),
            (listed, &listed.replace("1m", "60 s"), false),
            (listed, &listed.replace("1m", "61s"), true),
            ("", "---\n# nothing yet\n", false),
            ("", "ip: 1", true),
            ("VIP_IP=1\n", "# why\nVIP_IP=1\n", false),
            ("VIP_IP=1\n", "VIP_IP=2\n", true),
        ] {
            assert_eq!(of(old).edited(&of(new)).is_some(), is_edited, "{new}");
        }
        assert!(of(file).edited(&Texts::default()).is_some());
    }

    #[test]
    fn packed_config_files_round_trip_and_truncated_data_is_rejected() {
        let file = (Path::new("/etc/a b.yml"), &b"\xff\xfei\0p\0"[..]);
        let mut texts = Texts::default();
        texts.add(file.0, file.1);
        for end in 1..texts.0.len() {
            assert_eq!(Texts::parse(&texts.0[..end]), None, "{end}");
        }
        texts.add(file.0, file.1);
        assert_eq!(Texts::parse(&texts.0), Some(vec![file; 2]));
        assert_eq!(Texts::parse(b"a\x0018446744073709551615\0b"), None);
    }
}
