//! Tests of rotating and revoking the leader's ACL token, on a Consul that denies everything by
//! default.

use std::error::Error;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use serde_json::json;
use vip_lab::cluster::{CHECK_ID, Cluster, Host, Setup};
use vip_lab::parts;
use vip_lab::time::until;

use crate::single_host::{LIMIT, command, lead, run_on, until_up};
use crate::{DAEMON, LOCK_FLAG};

/// A token with all rights. It is also the default for requests without a token: those of the agent
/// itself and of the test's observers.
const ROOT: &str = "11111111-1111-1111-1111-111111111111";

pub(crate) fn trials() -> Vec<Trial> {
    let setup = Setup::new().consul(json!({ "acl": {
        "enabled": true,
        "default_policy": "deny",
        "tokens": { "master": ROOT, "agent": ROOT, "default": ROOT },
    }}));
    let name = "vip_survives_token_rotation_but_is_dropped_while_token_is_revoked";
    let other = setup.clone();
    vec![
        Trial::test(name, move || run_on(setup, rotation_and_revocation)),
        Trial::test(
            "check_hidden_from_token_is_not_reported_missing",
            move || run_on(other, hidden_check),
        ),
    ]
}

/// Uses a token with only the permissions that the Go predecessor of vip-elector needs. It cannot
/// read services, so the health check is invisible to it.
fn hidden_check(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let rules = format!(
        r#"key_prefix "{}" {{ policy = "write" }}
           session_prefix "" {{ policy = "write" }}
           agent_prefix "" {{ policy = "read" }}
           node_prefix "" {{ policy = "read" }}"#,
        cluster.key()
    );
    Token::new(host, 1, &rules)?.install(host)?;
    let token = format!("--token-file={}", file(host).display());
    let check = format!("--check-id={CHECK_ID}");
    let _daemon = lead(host, &[&token, &check])?;
    for (name, wanted) in [
        ("status", "healthy"),
        ("doctor", "exists, but the token may not read it"),
    ] {
        let output = command(host, DAEMON, &[name, "--manage-vip", &token, &check]).output()?;
        let printed = Vec::from_iter(
            String::from_utf8(output.stdout)?
                .split_whitespace()
                .map(str::to_owned),
        )
        .join(" ");
        assert!(
            printed.contains(wanted)
                && !printed.contains("no check")
                && !printed.contains("is missing on its Consul node"),
            "{printed}"
        );
    }
    Ok(())
}

fn rotation_and_revocation(cluster: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let election = format!(
        r#"key_prefix "{}" {{ policy = "write" }}
           session_prefix "" {{ policy = "write" }}
           node_prefix "" {{ policy = "read" }}
           service "vip-guard" {{ policy = "read" }}"#,
        cluster.key()
    );
    let more = format!(r#"{election} service "vip-elector" {{ policy = "write" }}"#);
    let first = Token::new(host, 1, &election)?;
    let second = Token::new(host, 2, &election)?;
    let third = Token::new(host, 3, &more)?;
    first.install(host)?;
    let flag = format!("--token-file={}", file(host).display());
    let daemon = lead(host, &[&flag])?;
    daemon
        .log
        .wait_for("cannot register the liveness check", 0, LIMIT)?;
    let session = holder(cluster, host)?;
    let up_since = cluster.addresses().events()?.len();

    // Rotate the token. At the next request Consul no longer knows the old one.
    second.install(host)?;
    first.revoke(host)?;
    daemon
        .log
        .wait_for("using the new Consul token", 0, LIMIT)?;
    let mark = daemon.log.len();
    host.agent()
        .put(&format!("/v1/kv/{}", cluster.key()), "vandal")?;
    until(
        "the leader to set its key right, with the new token",
        LIMIT,
        || match host.agent().key(cluster.key()) {
            Ok(Some(key)) if key.value.as_deref() == Some("web1") && key.flags == LOCK_FLAG => {
                Ok(())
            }
            key => Err(format!("{key:?}")),
        },
    )?;
    assert_eq!(holder(cluster, host)?, session);
    let lost = |line: &vip_lab::process::Line| line.text.contains("LOCK LOST");
    assert!(!daemon.log.read(|lines| lines.iter().any(lost)));
    let moves = cluster.addresses().events()?.len();
    assert_eq!(moves, up_since, "the address never left");

    // Revoke the token. The lease ends at most 3 s after the last lock confirmation; the extra 2 s
    // allow for a slow machine.
    let revoked = Instant::now();
    second.revoke(host)?;
    until_up(host, false)?;
    let gone = revoked.elapsed();
    assert!(gone < Duration::from_secs(5), "it went after {gone:?}");
    let printed = daemon.log.wait_for("*** LOCK LOST ***", mark, LIMIT)?.text;
    for words in [
        "the leader's lease expired",
        "403: ACL not found",
        "Consul does not know this token",
    ] {
        assert!(printed.contains(words), "{words} is not in {printed}");
    }
    assert!(!printed.contains(&second.secret), "{printed}");

    // Install a valid token. The daemon recovers by itself, with the same session.
    third.install(host)?;
    until_up(host, true)?;
    assert_eq!(holder(cluster, host)?, session);

    // With a new session, the daemon retries registering the liveness check, which Consul denied to
    // the earlier tokens.
    let session = session.ok_or("nobody holds the lock")?;
    host.agent()
        .put(&format!("/v1/session/destroy/{session}"), "")?;
    Ok(until("the liveness service", LIMIT, || {
        match host.agent().liveness_service() {
            Ok(Some(_)) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?)
}

fn file(host: &Host) -> PathBuf {
    host.directory().join("consul-token")
}

fn holder(cluster: &Cluster, host: &Host) -> Result<Option<String>, Box<dyn Error>> {
    Ok(host.agent().key(cluster.key())?.and_then(|key| key.session))
}

struct Token {
    accessor: String,
    secret: String,
}

impl Token {
    fn new(host: &Host, number: u8, rules: &str) -> Result<Self, Box<dyn Error>> {
        let id = |first: &str| format!("{first}000000-0000-0000-0000-00000000000{number}");
        let (accessor, secret) = (id("aa"), id("cc"));
        let name = format!("elector-{number}");
        let policy = json!({ "Name": name, "Rules": rules });
        host.agent().put("/v1/acl/policy", &policy.to_string())?;
        let token = json!({
            "AccessorID": accessor, "SecretID": secret, "Policies": [{ "Name": name }],
        });
        host.agent().put("/v1/acl/token", &token.to_string())?;
        Ok(Self { accessor, secret })
    }

    /// Atomically replaces the daemon's token file with this token.
    fn install(&self, host: &Host) -> Result<(), Box<dyn Error>> {
        let beside = host.directory().join("consul-token.new");
        fs::write(&beside, format!("{}\n", self.secret))?;
        Ok(fs::rename(beside, file(host))?)
    }

    fn revoke(&self, host: &Host) -> Result<(), Box<dyn Error>> {
        let mut command = host.command(parts::consul()?);
        command.args(["acl", "token", "delete", "-id", &self.accessor]);
        let output = command.output()?;
        if output.status.success() {
            return Ok(());
        }
        Err(String::from_utf8_lossy(&output.stderr).into_owned().into())
    }
}
