//! Tests of adding entries on a store that restricts which keys the daemon may write.

use std::fs;
use std::time::Instant;

use libtest_mimic::Trial;
use serde_json::json;
use vip_lab::cluster::{Host, SharedFile, Store};
use vip_lab::parts;

use super::{Outcome, daemon, leader, moved_groups, on_both_stores, setup, try_reload};

/// The Consul token of the agent and of the lab's own requests, which has all rights.
const ROOT: &str = "11111111-1111-1111-1111-111111111111";

/// The daemon's Consul token or etcd password.
const SECRET: &str = "cc000000-0000-0000-0000-000000000001";

/// The prefix of the trigger keys that the daemon may write. It may read all keys.
const WRITABLE: &str = "service/vip/";

pub(super) fn trials() -> Vec<Trial> {
    on_both_stores("reload_refuses_entry_whose_key_is_not_writable", denied).into()
}

fn denied(store: Store) -> Result<(), String> {
    let mut setup = setup(store, 2, SharedFile::new(1)).hosts(1);
    if store == Store::Consul {
        setup = setup.consul(json!({ "acl": {
            "enabled": true,
            "default_policy": "deny",
            "tokens": { "master": ROOT, "agent": ROOT, "default": ROOT },
        }}));
    }
    setup.run_unsettled(|cluster| {
        let host = cluster.host("web1")?;
        fs::write(host.directory().join("secret"), SECRET)?;
        let flags = match store {
            Store::Consul => create_token(host)?,
            Store::Etcd => create_user(host)?,
        };
        cluster.install_daemon("web1", daemon().args(flags))?;
        cluster.start_daemon("web1")?;
        leader(cluster, 1)?;

        let start = Instant::now();
        let file = SharedFile::new(2).set(2, "trigger-key", "others/g2");
        let refusal = try_reload(cluster, "web1", &file)?
            .err()
            .ok_or("the reload succeeded")?;
        assert!(
            refusal.contains("others/g2") && !refusal.contains(SECRET),
            "{refusal}"
        );
        try_reload(cluster, "web1", &SharedFile::new(2))??;
        leader(cluster, 2)?;
        assert_eq!(moved_groups(cluster, start)?, [0; 0]);
        Ok(())
    })
}

/// Creates the daemon's Consul token, and returns the flags that use it.
fn create_token(host: &Host) -> Outcome<Vec<&'static str>> {
    let rules = format!(
        r#"key_prefix "" {{ policy = "read" }}
           key_prefix "{WRITABLE}" {{ policy = "write" }}
           session_prefix "" {{ policy = "write" }}
           agent_prefix "" {{ policy = "read" }}
           node_prefix "" {{ policy = "read" }}
           service "vip-elector" {{ policy = "write" }}"#
    );
    let policy = json!({ "Name": "elector", "Rules": rules });
    host.agent().put("/v1/acl/policy", &policy.to_string())?;
    let token = json!({ "SecretID": SECRET, "Policies": [{ "Name": "elector" }] });
    host.agent().put("/v1/acl/token", &token.to_string())?;
    Ok(vec!["--token-file={directory}/secret"])
}

/// Creates the daemon's etcd user, turns authentication on, and returns the flags for that user.
fn create_user(host: &Host) -> Outcome<Vec<&'static str>> {
    for words in [
        &format!("user add root:{ROOT}"),
        &format!("user add elector:{SECRET}"),
        "role add elector",
        "role grant-permission elector --from-key read a",
        &format!("role grant-permission elector --prefix readwrite {WRITABLE}"),
        "role grant-permission elector --prefix readwrite vip-elector/",
        "user grant-role elector elector",
        "auth enable",
    ] {
        let output = host
            .command(parts::etcdctl()?)
            .args(words.split(' '))
            .output()?;
        assert!(output.status.success(), "{output:?}");
    }
    Ok(vec![
        "--etcd-user=elector",
        "--etcd-password-file={directory}/secret",
    ])
}
