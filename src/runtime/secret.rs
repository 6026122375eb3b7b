//! The secret by which the other hosts know this one.
//!
//! They learn it from Consul. A process that is started while Consul is silent can vouch for the
//! leader only if it has the secret of the process before it.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use vip_core::election::candidate::Secret;

use super::RuntimeDirectory;
use crate::peers::own;

/// A group's file with the secret.
#[derive(Clone, Debug)]
pub struct SecretFile {
    directory: RuntimeDirectory,
    path: PathBuf,
}

/// The content of the file. A copy of this host has another boot, and must not speak for it.
#[derive(Deserialize, Serialize)]
struct Record {
    boot_id: String,
    network: u64,
    secret: [u8; 32],
}

impl SecretFile {
    /// Returns the file of a group.
    pub fn of(directory: &RuntimeDirectory, group: &str) -> Self {
        Self {
            directory: directory.clone(),
            path: directory.file(group, "secret"),
        }
    }

    /// Returns the secret of the previous process, or else a new one, which is kept for the next
    /// process if the file can be written. `None` if there is no randomness.
    pub fn get(&self) -> Option<Secret> {
        let here = super::boot_id().ok().zip(super::network().ok());
        let before = super::read(&self.path).filter(|record: &Record| {
            let Some((boot_id, network)) = &here else {
                return false;
            };
            record.boot_id == *boot_id && record.network == *network
        });
        if let Some(Record { secret, .. }) = before {
            return Some(Secret(secret));
        }
        let secret = own::fresh_secret().ok()?;
        if let Some((boot_id, network)) = here {
            let record = Record {
                boot_id,
                network,
                secret: secret.0,
            };
            // Without the file, the next process has another secret.
            let written = self.directory.make();
            let _ = written.and_then(|()| super::write(&self.path, &record));
        }
        Some(secret)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_next_process_has_the_same_secret_unless_it_is_on_a_copy_of_the_host() {
        let directory = tempfile::tempdir().unwrap();
        let file = |group| {
            let path = directory.path().join("made");
            SecretFile::of(&RuntimeDirectory::from(path), group)
        };
        let secret = file("key").get();
        assert!(secret.is_some());
        assert_eq!(file("key").get(), secret);
        assert_ne!(file("other").get(), secret, "each group has its own");
        let text = fs::read_to_string(&file("key").path).unwrap();
        let boot = super::super::boot_id().unwrap();
        fs::write(&file("key").path, text.replace(&boot, "another")).unwrap();
        assert_ne!(file("key").get(), secret);
        fs::write(&file("key").path, "garbage").unwrap();
        assert!(file("key").get().is_some());
    }
}
