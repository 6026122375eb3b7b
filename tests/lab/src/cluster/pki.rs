//! Applier: a certificate authority for the agents of one cluster, and their certificates, made by
//! `consul tls`.

use std::io;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

/// The file with the authority's certificate, in the cluster's directory.
pub const CA: &str = "consul-agent-ca.pem";

/// Creates the authority in `directory`, with one certificate that all agents share, and one for a
/// client.
///
/// # Errors
///
/// When `consul tls` cannot be run, or fails.
pub fn make(consul: &Path, directory: &Path) -> io::Result<()> {
    for arguments in [
        ["ca", "create"].as_slice(),
        &["cert", "create", "-server"],
        &["cert", "create", "-client"],
    ] {
        let output = Command::new(consul)
            .arg("tls")
            .args(arguments)
            .current_dir(directory)
            .output()?;
        if !output.status.success() {
            let reason = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            return Err(io::Error::other(reason));
        }
    }
    Ok(())
}

/// Returns the part of an agent's configuration that names the files which [`make`] has created in
/// `directory`.
pub fn files(directory: &Path) -> Value {
    json!({
        "ca_file": directory.join(CA),
        "cert_file": directory.join("dc1-server-consul-0.pem"),
        "key_file": directory.join("dc1-server-consul-0-key.pem"),
    })
}

/// Returns the TLS part of an agent's configuration. `host` is the directory of the agent's host.
/// Clients need no certificate.
pub(super) fn configuration(host: &Path, port: u16) -> Value {
    let mut configuration = files(&host.join(".."));
    configuration["ports"] = json!({ "https": port });
    configuration["verify_incoming"] = false.into();
    configuration
}
