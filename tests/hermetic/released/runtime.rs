//! Tests that a restarted daemon takes over the runtime directory of 0.9 and 0.10.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use vip_core::election::session::SessionId;
use vip_core::election::session_record::{PreviousSession, SessionRecord};
use vip_elector::runtime::RuntimeDirectory;
use vip_elector::runtime::address::{AddressFile, AddressRecord};
use vip_elector::runtime::secret::SecretFile;
use vip_elector::runtime::session::SessionFile;

use super::release::{FULL_SETS, Release};
use super::stores::Keys;
use super::{KEY, assert_has, assert_read_whole, assert_shaped};

/// Returns the path that `release` gives the file with this extension.
fn path(release: Release, directory: &Path, extension: &str) -> PathBuf {
    let names = release.text("runtime.txt");
    directory.join(
        names
            .lines()
            .find(|name| name.ends_with(extension))
            .unwrap(),
    )
}

/// Overwrites the runtime file at `path` with the release's `sample`, and returns the
/// file's old and new contents.
///
/// The sample's boot ID and network namespace are replaced with the current ones, because the
/// reader would otherwise ignore the file.
fn replace(release: Release, path: &Path, sample: &str) -> (Value, Value) {
    let now: Value = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
    let mut then = release.json(sample);
    assert_shaped(&now, &then, sample);
    for field in ["boot_id", "network"] {
        if let Some(value) = then.get_mut(field) {
            *value = now[field].clone();
        }
    }
    fs::write(path, then.to_string()).unwrap();
    (now, then)
}

#[test]
fn lock_file_and_socket_keep_their_names() {
    for release in FULL_SETS {
        let directory = tempfile::tempdir().unwrap();
        let runtime = RuntimeDirectory::of(directory.path().to_str());
        assert_eq!(
            runtime.lock_file(KEY),
            path(release, directory.path(), ".lock")
        );
        assert_eq!(
            runtime.socket(KEY),
            path(release, directory.path(), ".sock")
        );
    }
}

#[test]
fn session_saved_by_earlier_release_is_reused_if_it_has_not_released_the_lock() {
    for release in FULL_SETS {
        let directory = tempfile::tempdir().unwrap();
        let runtime = RuntimeDirectory::of(directory.path().to_str());
        let path = path(release, directory.path(), ".session");
        let sample = release.json("live.session");
        let text = |field: &str| sample[field].as_str().unwrap().to_owned();
        let (name, session) = (text("name"), SessionId::new(text("session")));

        let file = SessionFile::of(&runtime, KEY, "web3", text("terms")).unwrap();
        let record = SessionRecord::Live {
            name: name.clone(),
            session: session.clone(),
        };
        assert_eq!(file.remember(&record), (true, None));
        let (now, then) = replace(release, &path, "live.session");
        assert_has(&now, &then);
        let adoptable = PreviousSession::Adoptable {
            name: name.clone(),
            session: session.clone(),
        };
        assert_eq!(file.before(), adoptable);

        replace(release, &path, "spent.session");
        let session = Some(session);
        assert_eq!(file.before(), PreviousSession::Leftover { name, session });
    }
}

#[test]
fn stored_peer_secret_matches_candidate_entry() {
    for release in FULL_SETS {
        let directory = tempfile::tempdir().unwrap();
        let file = SecretFile::of(&RuntimeDirectory::of(directory.path().to_str()), KEY);
        file.get().unwrap();
        replace(
            release,
            &path(release, directory.path(), ".secret"),
            "web3.secret",
        );
        let web3 = &Keys::load(release, "consul.json").group().candidates[1];
        assert_eq!(file.get(), Some(web3.contact.unwrap().secret));
    }
}

#[test]
fn vip_record_is_read_and_written() {
    for release in FULL_SETS {
        let directory = tempfile::tempdir().unwrap();
        let vip = "10.77.0.100".parse().unwrap();
        let file = AddressFile::of(&RuntimeDirectory::of(directory.path().to_str()), KEY, vip);
        let sample = release.json("web3.address");
        let record: AddressRecord = assert_read_whole(&sample);

        let mut new = serde_json::to_value(AddressRecord::now("eth0", vip).unwrap()).unwrap();
        new["boot_id"] = sample["boot_id"].clone();
        assert_has(&sample, &new);

        file.write(&record).unwrap();
        replace(
            release,
            &path(release, directory.path(), ".address"),
            "web3.address",
        );
        assert_eq!(file.read(), Some(record));
    }
}
