//! Tests every way of configuring access to Consul. Each case starts the real daemon, checks with
//! Consul's CLI that it holds the lock, and stops it.

mod daemon;
mod pki;
mod proxy;
mod troubles;

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use libtest_mimic::Trial;
use serde_json::{Value, json};
use vip_core::election::call::{Call, FailureKind};
use vip_store::access::Access;

use self::daemon::{ConfigSource, goes, refused};
use self::pki::Pki;
use self::proxy::{Proxy, Request};
use crate::agent::{Agent, Ports};
use crate::security::{acl_agent, token_for};
use crate::{Host, access, trial};

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials = vec![
        trial("daemon_connects_over_http_and_unix_socket", plainly),
        trial("daemon_connects_over_tls_with_private_ca", private_ca),
        trial("daemon_connects_with_client_certificate", certificate),
        trial("daemon_connects_through_proxy_with_password", password),
        trial(
            "namespace_and_partition_are_sent_with_every_request",
            namespace,
        ),
        trial("daemon_connects_with_default_deny_acl", default_deny),
    ];
    trials.extend(troubles::trials());
    trials
}

async fn plainly() {
    let directory = tempfile::tempdir().unwrap();
    let socket = format!("unix://{}/consul.sock", directory.path().display());
    let ports = Ports::take();
    let addresses = json!({ "addresses": { "http": format!("127.0.0.1 {socket}") } });
    let agent = Agent::start("n1", ports, &addresses);
    let plain = format!("127.0.0.1:{}", ports.http());
    for way in [
        ConfigSource::new("flag").flag("addr", &format!("http://{plain}")),
        ConfigSource::new("variable").variable("CONSUL_HTTP_ADDR", &plain),
        ConfigSource::new("endpoints").line(&format!("dcs-endpoints: [\"{plain}\"]")),
        ConfigSource::new("option").option("addr", &plain),
        ConfigSource::new("socket-flag").flag("addr", &socket),
        ConfigSource::new("socket-variable").variable("CONSUL_HTTP_ADDR", &socket),
    ] {
        goes(&agent, "", &way);
    }
    // The daemon has no capability that would override the socket's file permissions.
    let at = |name: &str, socket: &str| ConfigSource::new(name).flag("addr", socket);
    let nobody = std::fs::Permissions::from_mode(0o000);
    std::fs::set_permissions(socket.trim_start_matches("unix://"), nobody).unwrap();
    refused(&at("closed", &socket), "may not write to the socket");
    refused(&at("absent", "unix:///none/s"), "the socket does not exist");
}

async fn private_ca() {
    let pki = Pki::of_consul();
    // The certificate is only valid for the first of the two addresses.
    let addresses = json!({ "addresses": { "https": "127.0.0.1 127.0.0.2" } });
    let agent = pki.agent(&json!({ "verify_incoming": false }), &addresses);
    let port = agent.ports.https();
    let at =
        |name: &str| ConfigSource::new(name).flag("addr", &format!("https://127.0.0.1:{port}"));
    let elsewhere =
        |name: &str| ConfigSource::new(name).flag("addr", &format!("https://127.0.0.2:{port}"));
    let (ca, directory) = (pki.file("consul-agent-ca.pem"), pki.directory_of_ca());
    for way in [
        at("ca-flag").flag("ca-file", &ca),
        at("ca-variable").variable("CONSUL_CACERT", &ca),
        at("ca-option").option("ca-file", &ca),
        at("path-flag").flag("ca-path", &directory),
        at("path-variable").variable("CONSUL_CAPATH", &directory),
        at("path-option").option("ca-path", &directory),
        ConfigSource::new("ssl-variable")
            .variable("CONSUL_HTTP_ADDR", &format!("127.0.0.1:{port}"))
            .variable("CONSUL_HTTP_SSL", "true")
            .variable("CONSUL_CACERT", &ca),
        elsewhere("name-flag")
            .flag("ca-file", &ca)
            .flag("tls-server-name", "server.dc1.consul"),
        ConfigSource::new("name-of-a-name")
            .flag("addr", &format!("https://localhost:{port}"))
            .flag("ca-file", &ca)
            .flag("tls-server-name", "server.dc1.consul"),
        elsewhere("name-variable")
            .flag("ca-file", &ca)
            .variable("CONSUL_TLS_SERVER_NAME", "server.dc1.consul"),
        elsewhere("name-option")
            .flag("ca-file", &ca)
            .option("tls-server-name", "server.dc1.consul"),
    ] {
        let output = goes(&agent, "", &way);
        assert!(!output.contains("disables verification"), "{output}");
    }
    // Here neither the CA nor the name is verified, and every start must warn about it.
    for way in [
        elsewhere("unverified-flag").flag("ssl-verify", "false"),
        elsewhere("unverified-variable").variable("CONSUL_HTTP_SSL_VERIFY", "false"),
        elsewhere("unverified-option").option("ssl-verify", "false"),
    ] {
        for _ in 0..2 {
            let output = goes(&agent, "", &way);
            let warnings = warnings(&output);
            assert_eq!(warnings.len(), 1, "{output}");
            assert!(
                warnings[0].contains("disables verification of Consul's certificate"),
                "{output}"
            );
        }
    }
}

async fn certificate() {
    let pki = Pki::of_consul();
    let agent = pki.agent(&json!({ "verify_incoming": true }), &json!({}));
    let ca = pki.file("consul-agent-ca.pem");
    let certificate = pki.file("dc1-client-consul-0.pem");
    let key = pki.file("dc1-client-consul-0-key.pem");
    let port = agent.ports.https();
    let at = |name: &str| {
        ConfigSource::new(name)
            .flag("addr", &format!("https://127.0.0.1:{port}"))
            .flag("ca-file", &ca)
    };
    for way in [
        at("flags")
            .flag("client-cert", &certificate)
            .flag("client-key", &key),
        at("variables")
            .variable("CONSUL_CLIENT_CERT", &certificate)
            .variable("CONSUL_CLIENT_KEY", &key),
        at("options")
            .option("client-cert", &certificate)
            .option("client-key", &key),
    ] {
        goes(&agent, "", &way);
    }
    refused(&at("without"), "Consul requires a client certificate");
}

async fn password() {
    let agent = Agent::server();
    // This is `user:s3cret` in base64.
    let proxy = Proxy::that_wants(agent.ports.http(), "Basic dXNlcjpzM2NyZXQ=");
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let file = directory.path().join(name);
        std::fs::write(&file, text).unwrap();
        file.display().to_string()
    };
    let (file, wrong) = (
        write("auth", "user:s3cret\n"),
        write("wrong", "user:guess\n"),
    );
    let at = |name: &str| {
        ConfigSource::new(name).flag("addr", &format!("http://127.0.0.1:{}", proxy.port))
    };
    for way in [
        at("auth-flag").flag("http-auth-file", &file),
        at("auth-variable").variable("CONSUL_HTTP_AUTH", "user:s3cret"),
        at("auth-option").option("http-auth-file", &file),
    ] {
        let output = goes(&agent, "", &way);
        assert!(!output.contains("s3cret"), "{output}");
    }
    for way in [at("without"), at("wrong").flag("http-auth-file", &wrong)] {
        refused(&way, "requires a valid user and password");
    }
}

async fn namespace() {
    let agent = Agent::server();
    let at = |port: u16| format!("http://127.0.0.1:{port}");
    for (way, namespace, partition, query) in [
        (
            ConfigSource::new("flags")
                .flag("namespace", "team")
                .flag("partition", "west"),
            "team",
            "west",
            ["ns=team", "partition=west"],
        ),
        (
            ConfigSource::new("variables")
                .variable("CONSUL_NAMESPACE", "a b")
                .variable("CONSUL_PARTITION", "c&d"),
            "a b",
            "c&d",
            ["ns=a+b", "partition=c%26d"],
        ),
        (
            ConfigSource::new("options")
                .option("namespace", "x")
                .option("partition", "y"),
            "x",
            "y",
            ["ns=x", "partition=y"],
        ),
    ] {
        let proxy = Proxy::to_enterprise(agent.ports.http());
        goes(&agent, "", &way.flag("addr", &at(proxy.port)));
        let requests = proxy.requests();
        // The daemon must have made requests for sessions, keys, transactions, services and checks.
        for kind in [
            "/v1/session/create",
            "/v1/kv/",
            "/v1/txn",
            "/v1/agent/",
            "/v1/session/destroy/",
        ] {
            let asked = requests.iter().any(|one| one.target.contains(kind));
            assert!(asked, "no {kind} in {requests:#?}");
        }
        for Request { target, body } in &requests {
            let (path, given) = target.split_once('?').unwrap_or((target, ""));
            for parameter in query {
                let output = given.split('&').filter(|pair| *pair == parameter).count();
                assert_eq!(output, 1, "{target}");
            }
            // For these requests, Consul does not take the namespace and partition from the query
            // string alone, so the body must contain them too.
            let body: Value = serde_json::from_str(body).unwrap_or_default();
            if path == "/v1/txn" {
                for operation in body.as_array().unwrap() {
                    assert_eq!(operation["KV"]["Namespace"], namespace, "{operation}");
                    assert_eq!(operation["KV"]["Partition"], partition, "{operation}");
                }
            }
            if path == "/v1/session/create" {
                let check = &body["ServiceChecks"][0];
                assert_eq!(check["Namespace"], namespace, "{body}");
            }
        }
    }

    // A Consul without namespace support rejects the request, and the error must mention Consul
    // Enterprise.
    let mut access: Access = access(&[agent.url()]);
    access.namespace = Some("team".to_owned());
    let host = Host::new(&access, "host1", Duration::from_secs(1));
    let message = host.fails(Call::Read, FailureKind::Refused).await;
    assert!(message.contains("Enterprise"), "{message}");
}

async fn default_deny() {
    let (agent, root) = acl_agent();
    let key = daemon::KEY;
    let policy = format!(
        r#"key "{key}" {{ policy = "write" }}
           key_prefix "{key}/" {{ policy = "write" }}
           session_prefix "" {{ policy = "write" }}
           service "vip-elector" {{ policy = "write" }}
           node_prefix "" {{ policy = "read" }}
           agent_prefix "" {{ policy = "read" }}"#
    );
    let token = token_for(&agent, &root, "elector", &policy);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("token");
    std::fs::write(&file, format!("{token}\n")).unwrap();
    let file = file.display().to_string();
    let at = |name: &str| ConfigSource::new(name).flag("addr", &agent.url());
    for way in [
        at("token-flag").flag("token-file", &file),
        at("token-variable").variable("CONSUL_HTTP_TOKEN", &token),
        at("token-file-variable").variable("CONSUL_HTTP_TOKEN_FILE", &file),
        at("token-option").option("token-file", &file),
        at("token-key").line(&format!("consul-token: {token}")),
    ] {
        let output = goes(&agent, &root, &way);
        assert!(!output.contains(&token), "{output}");
        assert!(
            warnings(&output).is_empty(),
            "the policy leaves something out: {output}"
        );
    }
    refused(&at("without"), "the token needs");
}

/// Returns the warning lines in the daemon's log `output`.
fn warnings(output: &str) -> Vec<&str> {
    output
        .lines()
        .filter(|line| line.contains("WARN"))
        // Ignore the warning about the short lock-delay that keeps these tests fast.
        .filter(|line| !line.contains("lock-delay"))
        .collect()
}
