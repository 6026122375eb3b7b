//! Tests of `health-mode: prefer`.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Program, Setup, Store};
use vip_lab::time::until;

use crate::failover::forced::{LIMIT, Outcome};
use crate::operate::history::moved;
use crate::operate::host_list::run;
use crate::{DAEMON, site_daemon};

const FLAGS: [&str; 3] = [
    "--health-command=test -e {directory}/well",
    "--health-interval=200ms",
    "--health-mode=prefer",
];

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |(on, store)| {
        let setup = Setup::new().hosts(2).store(store).servers(1).store_apart();
        let setup = setup.daemon(site_daemon().args(FLAGS));
        let name = format!("{on}health_mode_prefer_keeps_vip_up_when_all_hosts_fail");
        Trial::test(name, move || Ok(setup.run(prefers)?))
    };
    let reload = Trial::test("reload_accepts_failing_check_in_health_mode_prefer", || {
        let setup = Setup::new().hosts(1).daemon(Program::manager(DAEMON));
        Ok(setup.run(reloaded)?)
    });
    vec![
        trial(("", Store::Consul)),
        trial(("on_etcd_", Store::Etcd)),
        reload,
    ]
}

/// Starts with the health check failing on both hosts, and checks that the VIP moves to a healthy
/// host when there is one, and otherwise stays up.
fn prefers(cluster: &mut Cluster, a: &str) -> Outcome {
    let began = Instant::now();
    let b = if a == "web1" { "web2" } else { "web1" };
    let (a_is_well, b_is_well) = (
        cluster.host(a)?.directory().join("well"),
        cluster.host(b)?.directory().join("well"),
    );
    until_status(
        cluster,
        b,
        &format!("{a} is the leader, but is unhealthy: health-command"),
    )?;

    fs::write(&b_is_well, "")?;
    moved(cluster, Some(a), b, "was unhealthy: health-command")?;
    until_status(cluster, b, "-10000 health-command")?;
    until_status(
        cluster,
        b,
        &format!("{a} would take over, but is unhealthy"),
    )?;
    let output = run(cluster, b, &["switchover", a]);
    assert!(
        output
            .as_ref()
            .is_err_and(|error| error.contains("cannot lead")),
        "{output:?}"
    );

    fs::write(&a_is_well, "")?;
    fs::remove_file(&b_is_well)?;
    moved(cluster, Some(b), a, "was unhealthy: health-command")?;
    cluster.settle(LIMIT)?;

    let all_fail = Instant::now();
    fs::remove_file(&a_is_well)?;
    until_status(cluster, b, &format!("{a} is the leader, but is unhealthy"))?;
    // Wait longer than an unhealthy leader would before handing over.
    sleep(Duration::from_secs(3));
    assert_eq!(cluster.removals(all_fail..Instant::now())?, 0);

    let died = Instant::now();
    cluster.kill_daemon(a)?;
    cluster.wait_for_successor(died, a, LIMIT)?;
    assert_eq!(cluster.breach(began..Instant::now())?, Duration::ZERO);
    Ok(())
}

fn reloaded(cluster: &mut Cluster, host: &str) -> Outcome {
    let began = Instant::now();
    let file = cluster.host(host)?.directory().join(cluster.group().file());
    let plain = fs::read_to_string(&file)?;
    for (mode, status, answer, shown) in [
        (
            "prefer",
            1,
            "can be the leader only while no other host is healthy",
            "-10000",
        ),
        ("require", 1, "could take the VIP down", "-10000"),
        ("require", 0, "", " 0 healthy"),
    ] {
        let own = format!("vip-elector: {{health-mode: {mode}, health-command: exit {status}}}");
        fs::write(&file, format!("{plain}\n{own}\n"))?;
        let output = run(cluster, host, &["reload"]).unwrap_or_else(|output| output);
        assert!(output.contains(answer), "{output}");
        until_status(cluster, host, shown)?;
    }
    assert_eq!(cluster.removals(began..Instant::now())?, 0);
    Ok(())
}

fn until_status(cluster: &Cluster, host: &str, words: &str) -> Outcome {
    Ok(until(words, LIMIT, || {
        let output = run(cluster, host, &["status"])?;
        output.contains(words).then_some(()).ok_or(output)
    })?)
}
