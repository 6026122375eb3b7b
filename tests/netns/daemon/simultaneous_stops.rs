//! Tests of hosts that stop at the same time.

use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, ProxyFault, SETTLE_LIMIT, Setup};

use crate::failover::forced::{LIMIT, Outcome, run};
use crate::site_daemon;

pub(crate) fn trials() -> Vec<Trial> {
    let daemon = site_daemon().proxied();
    let setup = Setup::new()
        .servers(1)
        .store_apart()
        .groups(2)
        .daemon(daemon);
    let name = "two_hosts_stopping_together_hand_locks_to_third_host";
    vec![Trial::test(name, move || Ok(setup.run(together)?))]
}

fn together(cluster: &mut Cluster, _: &str) -> Outcome {
    let pair = ["web1", "web2"];
    cluster.stop_daemon("web3")?;
    cluster.install_daemon("web3", site_daemon().args(["--priority=-1"]))?;
    cluster.start_daemon("web3")?;
    for (number, host) in pair.into_iter().enumerate() {
        cluster.select_group(number);
        if cluster.settle(SETTLE_LIMIT)? != host {
            let (is_done, output) = run(cluster, host, &["switchover", host, cluster.key()])?;
            assert!(is_done, "{output}");
        }
    }
    cluster.settle(SETTLE_LIMIT)?;
    let handed = |cluster: &Cluster| -> Outcome<usize> {
        let logs = [cluster.host("web1")?, cluster.host("web2")?]
            .map(|host| host.log().tail(1000))
            .join("\n");
        Ok(logs
            .lines()
            .filter(|line| line.contains("lock handed over") && !line.contains("web3"))
            .count())
    };
    let (before, began) = (handed(cluster)?, Instant::now());
    for host in pair {
        cluster.set_proxy_fault(host, ProxyFault::LateAnswers(Duration::from_millis(150)))?;
    }
    pair.iter()
        .try_for_each(|host| cluster.begin_to_stop_daemon(host))?;
    for (number, host) in pair.into_iter().enumerate() {
        assert!(cluster.wait_for_daemon(host)?.success());
        cluster.select_group(number);
        cluster.wait_for_successor(began, host, LIMIT)?;
    }
    assert_eq!(handed(cluster)?, before);
    Ok(())
}
