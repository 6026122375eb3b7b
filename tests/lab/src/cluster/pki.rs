//! Applier: creates a CA and TLS certificates for a cluster's store, with `consul tls`.

use std::io;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::Program;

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
        run(Command::new(consul).arg("tls").args(arguments), directory)?;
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

/// Adds a TLS listener on `127.0.0.1:port` to an etcd member. Clients need no certificate.
pub(super) fn encrypt_member(mut member: Program, port: u16) -> Program {
    for argument in &mut member.arguments {
        if argument.starts_with("--listen-client-urls=") {
            *argument = format!("{argument},https://127.0.0.1:{port}");
        }
    }
    member.args([
        "--cert-file={directory}/../dc1-server-consul-0.pem",
        "--key-file={directory}/../dc1-server-consul-0-key.pem",
    ])
}

/// Signs a client certificate with the CA in `directory`, and returns the paths of the certificate
/// and its key.
///
/// `dates` are the validity flags for `openssl ca`, which is used because `consul tls` cannot
/// backdate a certificate.
pub(crate) fn client(directory: &Path, dates: &str) -> io::Result<[String; 2]> {
    let settings = "[it]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\npolicy=any\nx509_extensions=client\n\
                    [any]\ncommonName=supplied\n[client]\nextendedKeyUsage=clientAuth\n";
    std::fs::write(directory.join("ca.conf"), settings)?;
    std::fs::write(directory.join("index"), "")?;
    let key = "dc1-client-consul-0-key.pem";
    for arguments in [
        format!("req -new -key {key} -subj /CN=client -out request"),
        format!(
            "ca -batch -notext -config ca.conf -name it -md sha256 -cert {CA} \
             -keyfile consul-agent-ca-key.pem -in request -out client.pem {dates}"
        ),
    ] {
        run(
            Command::new("openssl").args(arguments.split(' ')),
            directory,
        )?;
    }
    Ok(["client.pem", key].map(|file| directory.join(file).display().to_string()))
}

fn run(command: &mut Command, directory: &Path) -> io::Result<()> {
    let output = command.current_dir(directory).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(
        String::from_utf8_lossy(&output.stderr).trim(),
    ))
}
