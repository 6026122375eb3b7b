//! Tests of daemons with a machine's file, whose group gets an address that it has never held.

use std::fs;

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Program, Setup, Store};
use vip_lab::time::until;

use crate::DAEMON;
use crate::duplicates::until_has;
use crate::failover::{LIMIT, Outcome, run};
use crate::interference::ip;
use crate::removed::until_says;

const IS_TAKEN: &str = "never held 10.77.0.201, and the machine with the MAC";

pub(crate) fn trials() -> Vec<Trial> {
    let of = |store: Store| {
        let daemon = ["--config={config}", "--manage-vip", "--lock-delay=2s"];
        let setup = Setup::new().store(store).servers(1);
        let setup = setup.daemon(Program::new(DAEMON).args(daemon));
        let name = format!(
            "new_addresses::on_{}_only_a_new_address_waits",
            store.name()
        );
        Trial::test(name, move || Ok(setup.run(added)?))
    };
    vec![of(Store::Consul), of(Store::Etcd)]
}

fn added(cluster: &mut Cluster, first: &str) -> Outcome {
    let others = Vec::from_iter(cluster.others(first).map(|host| host.name().to_owned()));
    let (second, server) = (&*others[0], &*others[1]);
    cluster.stop_daemon(server)?;
    let network = cluster
        .host(server)?
        .command("sh")
        .args(["-c", "echo 1 >/proc/sys/net/ipv4/icmp_echo_ignore_all"])
        .output()?;
    assert!(network.status.success());
    ip(cluster, server, "address add 10.77.0.201/32 dev eth0")?;

    // The leader's file has no such line, so its standby keeps the record.
    share(cluster, second)?;
    until_says(cluster, second, "AT RISK", IS_TAKEN)?;
    cluster.stop_daemon(first)?;
    until_has(cluster, second, "0")?;
    until_says(cluster, second, "AT RISK", IS_TAKEN)?;

    // A new process has not heard that server, and waits for the shorter time.
    share(cluster, first)?;
    cluster.start_daemon(first)?;
    until_says(cluster, first, "AT RISK", IS_TAKEN)?;
    cluster.stop_daemon(first)?;
    ip(cluster, server, "address delete 10.77.0.201/32 dev eth0")?;
    cluster.stop_daemon(second)?;
    cluster.start_daemon(first)?;
    until_has(cluster, first, "01")?;
    let store = cluster.hosts()[0].store_client();
    until("the record", LIMIT, || {
        match store.key("service/demo/leader/held/10.77.0.201") {
            Ok(Some(_)) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?;

    // Now it is not new, not even to a process that has just started.
    cluster.stop_daemon(first)?;
    let log = cluster.host(second)?.log().clone();
    let from = log.len();
    cluster.start_daemon(second)?;
    until_has(cluster, second, "01")?;
    assert!(
        log.wait_for("never held", from, Default::default())
            .is_err()
    );

    // It is removed and given away. When the mark is lifted, it is new again.
    order(cluster, second, "retire")?;
    cluster.stop_daemon(second)?;
    ip(cluster, server, "address add 10.77.0.201/32 dev eth0")?;
    cluster.start_daemon(first)?;
    until_says(cluster, first, "AT RISK", "has removed 10.77.0.201")?;
    order(cluster, first, "resume")?;
    until_says(cluster, first, "AT RISK", IS_TAKEN)?;
    until_has(cluster, first, "0")?;
    let (is_done, said) = run(cluster, first, &["retire", "--ip=10.77.0.209"])?;
    assert!(!is_done && said.contains("no group here has had"), "{said}");
    Ok(())
}

/// Gives a host a machine's file and a second address, and reloads its daemon if that runs.
fn share(cluster: &Cluster, host: &str) -> Outcome {
    let folder = cluster.host(host)?.directory();
    let (file, name) = (
        folder.join(cluster.group().file()),
        format!("trigger-value: {host}\n"),
    );
    fs::write(folder.join("machine"), &name)?;
    let text = fs::read_to_string(&file)?
        .replace(&name, "")
        .replace("interface: eth0\n", "");
    fs::write(
        file,
        text + "vip-elector:\n  machine-file: machine\n  addresses: [10.77.0.201]\n",
    )?;
    run(cluster, host, &["reload"]).map(drop)
}

fn order(cluster: &Cluster, host: &str, command: &str) -> Outcome {
    let (is_done, said) = run(cluster, host, &[command, "--ip=10.77.0.201"])?;
    assert!(is_done, "{said}");
    Ok(())
}
