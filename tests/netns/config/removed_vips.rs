//! Tests of daemons whose config files still list VIPs that a tombstone in the store marks as
//! removed.

use std::fs;

use libtest_mimic::Trial;
use serde_json::json;
use vip_lab::cluster::{Cluster, Program, Setup, Store};
use vip_lab::time::until;

use crate::DAEMON;
use crate::failover::forced::{LIMIT, Outcome, run};
use crate::network::duplicate_vips::until_has;
use crate::vip::interference::ip;

/// The ACL management token, used by the Consul agents and the test. `TOKEN` below is the daemons'
/// token.
const ROOT: &str = "11111111-1111-1111-1111-111111111111";
const TOKEN: &str = "22222222-2222-2222-2222-222222222222";

/// The ACL policy that `acl-policy` printed in version 0.6. Existing sites still have it in Consul
/// after an upgrade.
const POLICY: &str = r#"
key "service/demo/leader" { policy = "write" }
key_prefix "service/demo/leader/" { policy = "write" }
key_prefix "vip-elector/drain/" { policy = "write" }
session_prefix "" { policy = "write" }
node_prefix "" { policy = "read" }
service "vip-elector" { policy = "write" }"#;

pub(crate) fn trials() -> Vec<Trial> {
    let of = |store: Store| {
        // With these timings, the kernel keeps the VIP and the standby waits for long enough that
        // even a busy machine can restart the daemon.
        let daemon = Program::new(DAEMON).args([
            "--config={config}",
            "--manage-vip",
            "--peer-interval=300ms",
            "--lock-delay=6s",
        ]);
        let setup = Setup::new().store(store).servers(1).daemon(daemon);
        let acl = json!({ "acl": {
            "enabled": true,
            "default_policy": "deny",
            "tokens": { "master": ROOT, "agent": ROOT, "default": ROOT },
        }});
        let setup = match store {
            Store::Consul => setup.consul(acl),
            Store::Etcd => setup,
        };
        let name = format!(
            "removed::on_{}_no_host_adds_vip_with_tombstone",
            store.name()
        );
        Trial::test(name, move || Ok(setup.run(marked)?))
    };
    vec![of(Store::Consul), of(Store::Etcd)]
}

fn marked(cluster: &mut Cluster, first: &str) -> Outcome {
    let others = Vec::from_iter(cluster.others(first).map(|host| host.name().to_owned()));
    let (second, server) = (&*others[0], &*others[1]);
    let more = token(cluster)? + "vip-elector:\n  addresses: [10.77.0.201]\n";
    for host in [server, second, first] {
        cluster.stop_daemon(host)?;
        let file = cluster.host(host)?.directory().join(cluster.group().file());
        fs::write(&file, fs::read_to_string(&file)? + &more)?;
    }
    cluster.start_daemon(first)?;
    until_has(cluster, first, "01")?;
    let store = cluster.hosts()[0].store_client();
    let mark = |digit| format!("service/demo/leader/removed/10.77.0.20{digit}");

    // A tombstone does not take a VIP from the current leader, even across a restart of its daemon.
    let events = cluster.addresses().events()?.len();
    store.write(&mark(1), "")?;
    restart(cluster, first)?;
    assert_eq!(cluster.addresses().events()?.len(), events);

    // The next leader adds only the remaining VIP, also after a restart. It does not treat the
    // removed VIP's new owner as a conflict.
    cluster.start_daemon(second)?;
    cluster.stop_daemon(first)?;
    until_has(cluster, second, "0")?;
    restart(cluster, second)?;
    until_has(cluster, second, "0")?;
    ip(cluster, server, "address add 10.77.0.201/32 dev eth0")?;
    cluster.stop_daemon(second)?;
    cluster.start_daemon(first)?;
    until_has(cluster, first, "0")?;
    until_reports(
        cluster,
        first,
        "AT RISK",
        "10.77.0.201 was removed from the group, so this host does not add it",
    )?;

    // Once every VIP has a tombstone, no new leader is elected. Resuming or retiring a host must
    // not delete the tombstones.
    store.write(&mark(0), "")?;
    until_reports(cluster, first, "AT RISK", "but this leader still holds it")?;
    store.write(&format!("service/demo/leader/hosts/{server}"), "")?;
    for command in ["resume", "retire"] {
        store.write(&format!("service/demo/leader/drain/{server}"), "")?;
        let (is_done, output) = run(cluster, first, &[command, server])?;
        assert!(is_done, "{output}");
    }
    cluster.stop_daemon(first)?;
    cluster.start_daemon(second)?;
    until_reports(
        cluster,
        second,
        "DOWN",
        "10.77.0.200, 10.77.0.201 were removed from the group, so there is no leader",
    )?;
    until_has(cluster, second, "")?;
    let (_, output) = run(cluster, second, &["doctor"])?;
    assert!(
        output.contains(" removed from the group")
            && !output.contains("stop what adds it")
            && !output.contains("stop the program that adds"),
        "{output}"
    );

    ip(cluster, server, "address delete 10.77.0.201/32 dev eth0")?;
    for (digit, held) in [(0, "0"), (1, "01")] {
        store.delete(&mark(digit))?;
        until_has(cluster, second, held)?;
    }
    Ok(())
}

/// Creates the daemons' Consul token, and returns the config line that sets it. On etcd, returns an
/// empty string.
fn token(cluster: &Cluster) -> Outcome<String> {
    if cluster.store() == Store::Etcd {
        return Ok(String::new());
    }
    let agent = cluster.hosts()[0].agent();
    let policy = json!({ "Name": "released", "Rules": POLICY });
    agent.put("/v1/acl/policy", &policy.to_string())?;
    let token = json!({ "SecretID": TOKEN, "Policies": [{ "Name": "released" }] });
    agent.put("/v1/acl/token", &token.to_string())?;
    Ok(format!("consul-token: {TOKEN}\n"))
}

/// Kills and restarts the leader's daemon, and waits until the new process has adopted the old
/// session.
fn restart(cluster: &mut Cluster, host: &str) -> Outcome {
    cluster.kill_daemon(host)?;
    let log = cluster.host(host)?.log().clone();
    let from = log.len();
    cluster.start_daemon(host)?;
    log.wait_for("resumed the previous process's session", from, LIMIT)?;
    until_reports(cluster, host, "AT RISK", "")
}

pub(crate) fn until_reports(cluster: &Cluster, host: &str, state: &str, words: &str) -> Outcome {
    Ok(until(&format!("{state}: {words}"), LIMIT, || {
        match run(cluster, host, &["status", "--check"]) {
            Ok((_, output)) if output.starts_with(state) && output.contains(words) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?)
}
