//! Persists the secret that authenticates this host's datagrams to the other hosts.
//!
//! The other hosts learn the secret from the store. A daemon that restarts while the store is
//! unreachable can therefore vouch for the leader (extend its lease) only if it reuses the previous
//! process's secret.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use vip_core::election::candidate::Secret;

use super::RuntimeDirectory;
use crate::peers::own;

/// The file in the runtime directory that holds this host's secret for one group.
#[derive(Clone, Debug)]
pub struct SecretFile {
    directory: RuntimeDirectory,
    path: PathBuf,
}

/// The content of the file that stores this host's secret for signing datagrams.
///
/// The secret is reused only if the boot ID and network namespace still match. Otherwise a cloned
/// machine or container could use its copy of the file to impersonate the original host.
#[derive(Deserialize, Serialize)]
struct Record {
    boot_id: String,
    network: u64,
    secret: [u8; 32],
}

impl SecretFile {
    /// Returns the secret file of a group.
    pub fn of(directory: &RuntimeDirectory, group: &str) -> Self {
        Self {
            directory: directory.clone(),
            path: directory.file(group, "secret"),
        }
    }

    /// Returns the previous process's secret, or else generates a new one and tries to save it for
    /// the next process. Returns `None` if no random bytes are available.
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
            // Ignore write errors; the next process then just generates a new secret.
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
    fn secret_survives_restart_unless_boot_id_differs() {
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
