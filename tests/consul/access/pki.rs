//! Certificates that are created as the README describes, and agents that use them.

use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;
use vip_lab::cluster::pki;

use crate::agent::{Agent, Ports, consul, merge};

/// The test certificates that `consul tls` cannot create. They come from `tests/pki/make.sh`.
pub(super) const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/pki");

/// A private CA, with one certificate for a server and one for a client.
pub(super) struct Pki {
    directory: TempDir,
}

impl Pki {
    /// Creates the certificates with `consul tls`.
    pub(super) fn of_consul() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let at = directory.path();
        pki::make(&consul(), at).unwrap();
        std::fs::create_dir(at.join("ca")).unwrap();
        std::fs::copy(at.join(pki::CA), at.join("ca/consul.pem")).unwrap();
        std::fs::write(at.join("ca/README"), "certificates of CAs\n").unwrap();
        Self { directory }
    }

    pub(super) fn file(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    /// Returns a directory that contains the CA's certificate and another file.
    pub(super) fn directory_of_ca(&self) -> String {
        self.file("ca")
    }

    /// Starts an agent with the server's certificate.
    pub(super) fn agent(&self, verify: &Value, more: &Value) -> Agent {
        let mut config = pki::files(self.directory.path());
        merge(&mut config, verify);
        merge(&mut config, more);
        Agent::start("n1", Ports::take(), &config)
    }
}

/// Starts an agent that requires client certificates and uses one of the certificates in
/// `tests/pki`.
pub(super) fn agent_with(certificate: &str, more: &Value) -> Agent {
    let at = Path::new(FIXTURES);
    let mut config = json!({
        "verify_incoming": true,
        "ca_file": at.join("ca.pem"),
        "cert_file": at.join(certificate),
        "key_file": at.join("key.pem"),
    });
    merge(&mut config, more);
    Agent::start("n1", Ports::take(), &config)
}
