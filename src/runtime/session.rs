//! Records a group's store session on disk, so that the next daemon process can adopt it after a
//! restart.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use vip_core::election::session::SessionId;
use vip_core::election::session_record::{PreviousSession, SessionRecord};

use super::RuntimeDirectory;
use super::disk::Disk;
use crate::driver;

/// The file name extension of session files.
const KIND: &str = "session";

/// The file in the runtime directory that records a group's store session. This value also holds
/// the identity of this process, which is saved with each record, and compared with that of a
/// record from an earlier process.
#[derive(Clone, Debug)]
pub struct SessionFile {
    directory: RuntimeDirectory,
    path: PathBuf,
    owner: Owner,
}

/// The identity of a session's owner. A process adopts a recorded session only if all fields match
/// its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Owner {
    boot_id: String,
    network: u64,
    /// The trigger value, which names the host.
    value: String,
    /// The settings that the session was created with.
    terms: String,
}

/// The JSON content of a session file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    #[serde(flatten)]
    owner: Owner,
    name: String,
    session: Option<String>,
    spent: bool,
}

/// The content of a group's session file at the time it was read; `None` if it was missing,
/// unreadable or invalid.
#[derive(Debug, Default)]
pub(crate) struct LastRecord(Option<Record>);

impl LastRecord {
    /// Reads the session file of a group.
    pub(crate) fn read(directory: &RuntimeDirectory, group: &str) -> Self {
        Self(super::read(&directory.file(group, KIND)))
    }
}

/// Returns the sessions that are recorded for groups other than `groups`. May block.
///
/// Such a session may hold the lock of a group that was removed from the configuration while no
/// process could release it. If another group adopted the session, that lock would never be freed.
pub(crate) fn of_other_groups<'a>(
    directory: &RuntimeDirectory,
    groups: impl Iterator<Item = &'a str>,
) -> BTreeSet<SessionId> {
    let own = BTreeSet::from_iter(groups.map(|group| directory.file(group, KIND)));
    let others = directory
        .files_of_kind(KIND)
        .into_iter()
        .filter(|path| !own.contains(path));
    others
        .filter_map(|path| super::read::<Record>(&path)?.session)
        .map(SessionId::new)
        .collect()
}

impl SessionFile {
    /// Returns the session file of a group. `value` is this host's trigger value, and `terms`
    /// describes the settings with which its session is created.
    ///
    /// # Errors
    ///
    /// Fails if the boot ID or the network namespace cannot be determined.
    pub fn of(
        directory: &RuntimeDirectory,
        group: &str,
        value: &str,
        settings: String,
    ) -> io::Result<Self> {
        Ok(Self {
            directory: directory.clone(),
            path: directory.file(group, KIND),
            owner: Owner {
                boot_id: super::boot_id()?,
                network: super::network()?,
                value: value.to_owned(),
                terms: settings,
            },
        })
    }

    /// Returns the path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the file, and returns the session that the previous process left behind.
    pub fn before(&self) -> PreviousSession {
        self.classify(&LastRecord(super::read(&self.path)))
    }

    /// Decides what to do with the session that the previous process recorded in `last`: continue
    /// using it, or clean it up. A record from another host or container is ignored.
    pub(crate) fn classify(&self, last: &LastRecord) -> PreviousSession {
        let Some(record) = last.0.clone() else {
            return PreviousSession::Nothing;
        };
        let Record {
            owner,
            name,
            session,
            spent,
        } = record;
        let same_boot = owner.boot_id == self.owner.boot_id;
        let same_network = owner.network == self.owner.network;
        let same_value = owner.value == self.owner.value;
        // Ignore a session file that another host or container wrote. If it was written since the
        // last boot, a different network namespace means another container. After a reboot,
        // namespaces cannot be compared, so compare the hosts' names instead.
        let foreign = if same_boot {
            !same_network
        } else {
            !same_value
        };
        if foreign {
            return PreviousSession::Nothing;
        }
        let session = session.map(SessionId::new);
        match session {
            Some(session) if !spent && owner == self.owner => {
                PreviousSession::Adoptable { name, session }
            }
            session => PreviousSession::Leftover { name, session },
        }
    }

    /// Replaces the session record. Returns whether the next process is sure not to find an older
    /// record, and the write error, if any.
    ///
    /// If the write fails, for example on a full disk, the old record is deleted instead, which
    /// needs no space.
    pub fn remember(&self, session_record: &SessionRecord) -> (bool, Option<String>) {
        match self.write(session_record) {
            Ok(()) => (true, None),
            Err(error) => {
                let kept = super::remove(&self.path).is_ok();
                (kept, Some(format!("{}: {error}", self.path.display())))
            }
        }
    }

    fn write(&self, session_record: &SessionRecord) -> io::Result<()> {
        let (name, session, spent) = match session_record {
            SessionRecord::Nothing => return super::remove(&self.path),
            SessionRecord::Creating { name } => (name, None, false),
            SessionRecord::Live { name, session } => (name, Some(session), false),
            SessionRecord::Spent { name, session } => (name, Some(session), true),
        };
        let record = Record {
            owner: self.owner.clone(),
            name: name.clone(),
            session: session.map(|session| session.as_str().to_owned()),
            spent,
        };
        self.directory.create(|| super::write(&self.path, &record))
    }
}

/// The session file, and the thread that writes it while elections run.
#[derive(Clone, Debug)]
pub(crate) struct SessionWriter {
    pub file: SessionFile,
    /// The I/O thread that performs the writes.
    pub disk: Disk,
}

/// `Some` saves the current store session to disk; `None` saves nothing.
///
/// A daemon that does not hold the group's file lock must use `None`. If it saved its session, a
/// second daemon could read the file and take over the session while it is still in use.
impl driver::SessionRecorder for Option<SessionWriter> {
    fn remember(
        &mut self,
        session_record: SessionRecord,
    ) -> impl Future<Output = (bool, Option<String>)> + Send + 'static {
        let writing = self.as_ref().map(|SessionWriter { file, disk }| {
            let file = file.clone();
            disk.run(move || file.remember(&session_record))
        });
        async move {
            match writing {
                Some(writing) => writing.await.unwrap_or_else(|| {
                    (
                        false,
                        Some("the thread that writes to disk has stopped".to_owned()),
                    )
                }),
                None => (true, None),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn sessions_of_unconfigured_groups_are_found() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = RuntimeDirectory::from(temporary.path().to_owned());
        for group in ["vip/kept", "vip/removed"] {
            let (name, session) = (group.to_owned(), SessionId::new(format!("of {group}")));
            let file = SessionFile::of(&directory, group, "a", String::new()).unwrap();
            assert_eq!(
                file.remember(&SessionRecord::Live { name, session }),
                (true, None)
            );
        }
        let found = of_other_groups(&directory, ["vip/kept", "vip/new"].into_iter());
        assert_eq!(found, [SessionId::new("of vip/removed".to_owned())].into());
    }

    const SETTINGS: &str = "ttl=10s lock-delay=3s check-id=vip";

    fn file(directory: &Path, value: &str, settings: &str) -> SessionFile {
        let directory = RuntimeDirectory::of(directory.to_str());
        SessionFile::of(&directory, "key", value, settings.to_owned()).unwrap()
    }

    fn live() -> SessionRecord {
        SessionRecord::Live {
            name: "ours-0".into(),
            session: SessionId::new("id"),
        }
    }

    fn leftover() -> PreviousSession {
        PreviousSession::Leftover {
            name: "ours-0".into(),
            session: Some(SessionId::new("id")),
        }
    }

    #[test]
    fn saved_state_tells_restarted_daemon_whether_to_reuse_its_old_session() {
        let directory = tempfile::tempdir().unwrap();
        let file = file(directory.path(), "web1", SETTINGS);
        assert_eq!(file.before(), PreviousSession::Nothing);
        let name = || "ours-0".to_owned();
        let session = || SessionId::new("id");
        for (session_record, before) in [
            (
                SessionRecord::Creating { name: name() },
                PreviousSession::Leftover {
                    name: name(),
                    session: None,
                },
            ),
            (
                live(),
                PreviousSession::Adoptable {
                    name: name(),
                    session: session(),
                },
            ),
            (
                SessionRecord::Spent {
                    name: name(),
                    session: session(),
                },
                leftover(),
            ),
            (SessionRecord::Nothing, PreviousSession::Nothing),
        ] {
            assert_eq!(file.remember(&session_record), (true, None));
            assert_eq!(file.before(), before, "{session_record:?}");
        }
    }

    #[test]
    fn session_is_reused_only_if_host_boot_id_and_settings_are_unchanged() {
        let directory = tempfile::tempdir().unwrap();
        let own = file(directory.path(), "web1", SETTINGS);
        own.remember(&live());
        let other_settings = file(directory.path(), "web1", "ttl=10s lock-delay=1s check-id=");
        assert_eq!(other_settings.before(), leftover());
        assert_eq!(
            file(directory.path(), "web2", SETTINGS).before(),
            leftover()
        );
        let mut rebooted = own.clone();
        rebooted.owner.boot_id = "another boot".into();
        rebooted.owner.network += 1;
        assert_eq!(rebooted.before(), leftover());
        rebooted.owner.value = "web2".into();
        assert_eq!(rebooted.before(), PreviousSession::Nothing);
        let mut container = own;
        container.owner.network += 1;
        assert_eq!(container.before(), PreviousSession::Nothing);
    }

    #[test]
    fn failed_write_deletes_previous_session_record() {
        let directory = tempfile::tempdir().unwrap();
        let file = file(directory.path(), "web1", SETTINGS);
        assert_eq!(file.remember(&live()), (true, None));
        // Make the write fail, by putting a directory at the path of the temporary file.
        fs::create_dir(directory.path().join("key.session.new")).unwrap();
        let spent = SessionRecord::Spent {
            name: "ours-0".into(),
            session: SessionId::new("id"),
        };
        let (kept, error) = file.remember(&spent);
        assert!(kept && error.is_some());
        assert_eq!(file.before(), PreviousSession::Nothing);
    }

    #[test]
    fn truncated_session_file_is_ignored() {
        let directory = tempfile::tempdir().unwrap();
        let file = file(directory.path(), "web1", SETTINGS);
        file.remember(&live());
        let whole = fs::read_to_string(file.path()).unwrap();
        for length in 0..whole.len() {
            fs::write(file.path(), &whole[..length]).unwrap();
            assert_eq!(
                file.before(),
                PreviousSession::Nothing,
                "{}",
                &whole[..length]
            );
        }
    }
}
