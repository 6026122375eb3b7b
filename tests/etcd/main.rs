//! Tests of our client and of the daemon with a real etcd. They need Linux namespaces, and download etcd on the first run.
#![expect(
    clippy::unwrap_used,
    reason = "all of this is test code, though not below `#[test]`"
)]

mod access;
#[path = "../store/clusters.rs"]
mod clusters;
#[expect(dead_code, reason = "Consul's tests use the rest")]
#[path = "../store/daemon.rs"]
mod daemon;
mod election;
mod endpoints;
#[path = "../store/findings.rs"]
mod findings;
mod healing;
mod hidden_status;
mod member;
mod model;
mod others;
#[path = "../store/relay.rs"]
mod relay;
mod servers;
#[path = "../store/suite.rs"]
mod store;
mod trio;
mod watches;

use std::process::ExitCode;
use std::time::Duration;

use libtest_mimic::Trial;
use vip_lab::parts::Part;
use vip_store::etcd::EtcdConnection;

use crate::member::{Member, Version};

const DCS_TYPE: &str = "etcd";

/// Longer than anything takes here, even on a busy machine.
const GENEROUS: Duration = Duration::from_secs(30);

/// The trigger key that most tests use. On etcd, the leading slash is part of the key.
const KEY: &str = "/service/pg/vip";

fn main() -> ExitCode {
    let trials = [
        store::trials::<Version<4>>(),
        store::trials::<Version<5>>(),
        on_all("simulation_model_matches_real_etcd", |part| {
            let member = Member::start(part, &[]);
            block_on(model::simulation_model_matches_real_etcd(&member.client()));
        }),
        on_all(
            "lock_confirmation_goes_through_raft_log",
            lock_confirmation_goes_through_raft_log,
        ),
        access::trials(),
        election::trials(),
        endpoints::trials(),
        healing::trials(),
        hidden_status::trials(),
        vec![
            trial("doctor_reports_slow_store_and_suggests_lock_delay", || {
                let member = Member::start(Part::Etcd35, &[]);
                findings::doctor_reports_slow_store_and_suggests_lock_delay(&member.url);
            }),
            trial(
                "doctor_reports_slow_store_in_patroni_mode",
                doctor_reports_slow_store_in_patroni_mode,
            ),
            trial("doctor_explains_tls_error_only_once", || {
                let member = Member::start(Part::Etcd35, &[]);
                findings::doctor_explains_tls_error_only_once(&member.url);
            }),
        ],
        others::trials(),
        servers::trials(),
        watches::trials(),
    ];
    let parts = [Part::Etcd34, Part::Etcd35, Part::Etcd3530, Part::Etcdctl];
    vip_lab::runner::main_with_priority(&parts, trials.into_iter().flatten().collect())
}

/// Lock confirmations must go through the raft log, because an ordinary linearizable read may be
/// stale on these etcd versions.
fn lock_confirmation_goes_through_raft_log(part: Part) {
    let member = Member::start(part, &[]);
    let status = || {
        let status = member.ctl(&["endpoint", "status", "--write-out=json"]);
        let status = &serde_json::from_str::<serde_json::Value>(&status).unwrap()[0]["Status"];
        [&status["raftIndex"], &status["header"]["revision"]].map(|number| number.as_u64().unwrap())
    };
    let [entries, revision] = status();
    let group = store::Host::on(EtcdConnection::new(member.client()), "web1").group(KEY);
    block_on(async {
        for _ in 0..20 {
            store::calls::lock(&group).await;
        }
    });
    let [entries_now, revision_now] = status();
    assert!(entries_now >= entries + 20, "{entries}, then {entries_now}");
    assert_eq!(revision_now, revision);
}

fn doctor_reports_slow_store_in_patroni_mode() {
    let (member, key) = (Member::start(Part::Etcd35, &[]), "/service/pg/leader");
    member.ctl(&["put", key, "db2"]);
    let slow = relay::Relay::start(&member.url, Duration::from_millis(850));
    let site = daemon::Site::follower(key, "db1").more(&format!("dcs-endpoints: {}\n", slow.url));
    let (_, printed) = run(&site, &["doctor"]);
    assert!(
        printed.contains("too slow for a lock-delay of 4s"),
        "{printed}"
    );
}

fn block_on(test: impl Future<Output = ()>) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build().unwrap().block_on(test);
}

/// Returns a trial for each tested etcd version. 3.5.30 differs from 3.5.16 mostly in the
/// permissions that it requires.
fn on_all(name: &str, test: fn(Part)) -> Vec<Trial> {
    let mut trials = on_both(name, test);
    trials.push(trial(&format!("v3_5_30::{name}"), move || {
        test(Part::Etcd3530)
    }));
    trials
}

/// Returns a trial for etcd 3.4.23, and one for 3.5.16.
fn on_both(name: &str, test: fn(Part)) -> Vec<Trial> {
    let versions = [("v3_4", Part::Etcd34), ("v3_5", Part::Etcd35)];
    Vec::from(
        versions.map(|(version, part)| trial(&format!("{version}::{name}"), move || test(part))),
    )
}

fn trial(name: &str, test: impl FnOnce() + Send + 'static) -> Trial {
    Trial::test(name, move || {
        test();
        Ok(())
    })
}

/// Runs a command of a host. Returns its exit code and all that it has printed.
fn run(site: &daemon::Site, arguments: &[&str]) -> (i32, String) {
    let output = site.output(arguments);
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(!printed.to_lowercase().contains("consul"), "{printed}");
    (output.status.code().unwrap(), printed)
}
