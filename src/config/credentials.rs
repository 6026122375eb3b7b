//! Pure: secrets that the service manager passes (`LoadCredential=` of systemd.exec(5)). They are
//! files with fixed names in `$CREDENTIALS_DIRECTORY`, and are only used if no other setting
//! of ours applies.

use std::io::ErrorKind;
use std::path::Path;

use super::layers::ConfigLayers;
use super::origin::{Origin, Written};

/// The ACL token.
pub(super) const TOKEN: &str = "consul-token";
/// The CA to trust.
pub(super) const CA: &str = "consul-ca.pem";
/// The client certificate.
pub(super) const CERTIFICATE: &str = "consul-cert.pem";
/// The client certificate's key.
pub(super) const KEY: &str = "consul-key.pem";

/// The password of etcd's user.
pub(super) const PASSWORD: &str = "etcd-password";
/// The CA to trust for etcd.
pub(super) const ETCD_CA: &str = "etcd-ca.pem";
/// The client certificate for etcd.
pub(super) const ETCD_CERTIFICATE: &str = "etcd-cert.pem";
/// Its key.
pub(super) const ETCD_KEY: &str = "etcd-key.pem";

impl ConfigLayers<'_> {
    /// Returns the path of a credential, if it was passed.
    pub(super) fn credential(&self, name: &'static str) -> Option<Written> {
        let directory = self.environment("CREDENTIALS_DIRECTORY")?.value;
        let path = Path::new(&directory).join(name);
        let is_passed = match (self.sources.list)(Path::new(&directory)) {
            Ok(passed) => passed.contains(&path),
            // If the directory cannot be listed, reading the file later reports what is wrong.
            Err(error) => error.kind() != ErrorKind::NotFound,
        };
        if !is_passed {
            return None;
        }
        Some(Written::new(
            path.display().to_string(),
            Origin::Credential(name),
        ))
    }
}
