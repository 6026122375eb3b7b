//! Tests of TLS misconfigurations between the daemon and Consul. Each must produce its own distinct
//! error message.

use std::time::Duration;

use libtest_mimic::Trial;
use serde_json::json;
use vip_core::election::call::{Call, FailureKind};
use vip_store::access::{Access, Identity};

use super::pki::{FIXTURES, agent_with};
use crate::agent::Agent;
use crate::{Host, access, trial};

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("server_certificate_problems_are_explained", of_consul),
        trial("client_certificate_problems_are_explained", of_ours),
        trial("mixing_up_tls_and_plain_http_is_explained", mixed_up),
    ]
}

const UNTRUSTED: &str = "the CA that signed Consul's certificate is not trusted";
const EXPIRED: &str = "Consul's certificate has expired";
const ANOTHER_NAME: &str = "Consul's certificate is for another name";
const WANTED: &str = "Consul requires a client certificate";
const REJECTED: &str = "Consul rejects this host's client certificate";
/// The part of the message that is common to both errors for an expired client certificate. Newer
/// Consul versions report it as expired, older ones only as bad.
const OURS: &str = "this host's client certificate";

/// A change to the connection settings, and the error message that it must cause.
type Case<'a> = (&'a dyn Fn(&mut Access), &'a str);

async fn of_consul() {
    let agent = agent_with(
        "server.pem",
        &json!({ "addresses": { "https": "127.0.0.1 127.0.0.2" } }),
    );
    let port = agent.ports.https();
    let cases: [Case<'_>; 5] = [
        (
            &|access| access.tls.roots = vec![file("stranger.pem")],
            UNTRUSTED,
        ),
        // With no CA configured, the system's CAs are used, and none of them has signed the
        // certificate.
        (&|access| access.tls.roots.clear(), UNTRUSTED),
        (
            &|access| access.endpoints = at("https", "127.0.0.2", port),
            ANOTHER_NAME,
        ),
        (
            &|access| access.tls.server_name = Some("db.example".to_owned()),
            ANOTHER_NAME,
        ),
        (
            &|access| access.tls.server_name = Some("consul".to_owned()),
            ANOTHER_NAME,
        ),
    ];
    for (change, says) in cases {
        fails(&agent, change, FailureKind::Unavailable, says).await;
    }
    works(&agent).await;
    let expired = agent_with("server-expired.pem", &json!({}));
    fails(&expired, &|_| {}, FailureKind::Unavailable, EXPIRED).await;
}

async fn of_ours() {
    let agent = agent_with("server.pem", &json!({}));
    let cases: [Case<'_>; 3] = [
        (&|access| access.tls.identity = None, WANTED),
        (
            &|access| access.tls.identity = identity("stranger.pem", "key-rsa.pem"),
            REJECTED,
        ),
        (
            &|access| access.tls.identity = identity("client-expired.pem", "key.pem"),
            OURS,
        ),
    ];
    for (change, says) in cases {
        fails(&agent, change, FailureKind::Unavailable, says).await;
    }
    works(&agent).await;
}

async fn mixed_up() {
    let agent = agent_with("server.pem", &json!({}));
    let (plain, tls) = (agent.ports.http(), agent.ports.https());
    fails(
        &agent,
        &|access| access.endpoints = at("http", "127.0.0.1", tls),
        FailureKind::Refused,
        "this port uses TLS, so start the endpoint with https://",
    )
    .await;
    fails(
        &agent,
        &|access| access.endpoints = at("https", "127.0.0.1", plain),
        FailureKind::Unavailable,
        "this port does not use TLS: start the URL with http://",
    )
    .await;
}

/// Checks that the unchanged settings work, so that the other failures come from the changes.
async fn works(agent: &Agent) {
    Host::new(&good(agent), "host1", Duration::ZERO)
        .read()
        .await;
}

async fn fails(agent: &Agent, change: &dyn Fn(&mut Access), kind: FailureKind, says: &str) {
    let mut access = good(agent);
    change(&mut access);
    let message = Host::new(&access, "host1", Duration::ZERO)
        .fails(Call::Read, kind)
        .await;
    assert!(message.contains(says), "{says:?} is not in: {message}");
    for other in [UNTRUSTED, EXPIRED, ANOTHER_NAME, WANTED, REJECTED] {
        assert!(
            other.contains(says) || !message.contains(other),
            "{message}"
        );
    }
}

fn good(agent: &Agent) -> Access {
    let mut access = access(&[]);
    access.endpoints = at("https", "127.0.0.1", agent.ports.https());
    access.tls.roots = vec![file("ca.pem")];
    access.tls.identity = identity("client.pem", "key.pem");
    access
}

fn at(scheme: &str, address: &str, port: u16) -> Vec<vip_store::access::Endpoint> {
    access(&[format!("{scheme}://{address}:{port}")]).endpoints
}

fn identity(certificate: &str, key: &str) -> Option<Identity> {
    Some(Identity {
        certificate: file(certificate),
        key: String::from_utf8(file(key)).unwrap().into(),
    })
}

fn file(name: &str) -> Vec<u8> {
    std::fs::read(format!("{FIXTURES}/{name}")).unwrap()
}
