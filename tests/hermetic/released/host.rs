//! Tests of what a host keeps, takes and says about itself, for each release since 0.2.

use std::fs;

use vip_core::election::call::Call;
use vip_core::election::candidate::Candidate;
use vip_elector::config::{HookKind, MetricsDetail};
use vip_elector::operate::survey;
use vip_elector::runtime::RuntimeDirectory;
use vip_elector::runtime::address::{AddressFile, AddressRecord};
use vip_elector::runtime::secret::SecretFile;
use vip_elector::status::verdict::Verdict;
use vip_elector::status::{Report, Role};
use vip_store::reason::NotLeadingReason;

use super::c22e87ab::{binding, see, web3};
use super::consul::Consul;
use super::release::{V0_2, V0_3};
use super::{
    KEY, LIMIT, assert_file_means, assert_has, assert_has_series, assert_hook_is_told,
    assert_read_whole, assert_sessions_are_read, assert_shaped, read_status,
};
use crate::config::Host;
use crate::status::{NOW, ask, leader, view};

#[tokio::test]
async fn the_status_command_says_the_same_of_each_host() {
    for release in V0_2.onwards() {
        let seen = see(&Consul::start(&release.text("consul.json"))).await;
        let mut view = survey(KEY, "elsewhere", None, seen);
        // The command takes them from its configuration.
        view.addresses = vec![[10, 77, 0, 100].into()];
        let now = serde_json::to_value(view).unwrap();
        let mut then = release.json("status-command.json")["groups"][0].take();
        // These two also depend on the store's servers and on the time.
        let fields = then.as_object_mut().unwrap();
        assert!(fields.remove("remarks").is_some() && now["remarks"].is_array());
        if let Some(verdict) = fields.remove("verdict") {
            assert_read_whole::<Verdict>(&verdict);
            assert!(now["verdict"].is_object());
        }
        assert_has(&now, &then);
    }
}

#[tokio::test]
async fn the_service_and_the_session_of_a_host_are_made_as_they_were() {
    for release in V0_2.onwards() {
        let (consul, then) = (
            Consul::start(&release.text("consul.json")),
            release.json("consul.json"),
        );
        let since = then["services"][5]["Service"]["Meta"]["why-since"].clone();
        let value = "web6".to_owned();
        let binding =
            binding(&consul, Candidate { value, ..web3() }).with_reason_source(move || {
                Some(NotLeadingReason {
                    why: "health-command 'false' exited with status 1".to_owned(),
                    since: since.as_str().unwrap().to_owned(),
                })
            });
        let _ = binding
            .call(Call::RegisterLivenessCheck { leads: false }, LIMIT)
            .await;
        let (written, service) = (consul.service(), &then["services"][5]["Service"]);
        assert_eq!(written["Name"], service["Service"]);
        for field in ["/ID", "/Tags", "/Meta/why", "/Meta/why-since"] {
            assert_eq!(written.pointer(field), service.pointer(field), "{field}");
        }

        let mut sessions = then["sessions"].as_array().unwrap().iter();
        let session = sessions
            .find(|session| session["Name"].as_str().unwrap().contains(" web6 "))
            .unwrap();
        let name = session["Name"].as_str().unwrap().to_owned();
        let _ = binding
            .call(
                Call::CreateSession {
                    name,
                    liveness: true,
                },
                LIMIT,
            )
            .await;
        let written = consul.session();
        for field in [
            "/Name",
            "/Behavior",
            "/TTL",
            "/NodeChecks",
            "/ServiceChecks/0/ID",
        ] {
            assert_eq!(written.pointer(field), session.pointer(field), "{field}");
        }
    }
}

#[tokio::test]
async fn the_runtime_directory_is_read_and_written_as_it_was() {
    for release in V0_2.onwards() {
        assert_sessions_are_read(
            [
                &release.text("live.session"),
                &release.text("spent.session"),
            ],
            "web3",
            release.json("live.session")["session"].as_str().unwrap(),
        );

        let directory = tempfile::tempdir().unwrap();
        let runtime = RuntimeDirectory::of(directory.path().to_str());
        let names = release.text("runtime.txt");
        let path = |kind| {
            directory
                .path()
                .join(names.lines().find(|name| name.ends_with(kind)).unwrap())
        };
        assert_eq!(runtime.lock_file(KEY), path("lock"));
        assert_eq!(runtime.socket(KEY), path("sock"));
        // Replaces a file by its sample, as if that had been written on this machine since it was booted.
        let replace = |kind| {
            let written = serde_json::from_slice(&fs::read(path(kind)).unwrap()).unwrap();
            let mut then = release.json(&format!("web3.{kind}"));
            assert_shaped(&written, &then, kind);
            for here in ["boot_id", "network"] {
                if let Some(value) = then.get_mut(here) {
                    *value = written[here].clone();
                }
            }
            fs::write(path(kind), then.to_string()).unwrap();
        };

        let file = SecretFile::of(&runtime, KEY);
        file.get().unwrap();
        replace("secret");
        let seen = see(&Consul::start(&release.text("consul.json"))).await;
        assert_eq!(
            file.get(),
            seen.below.candidates[1]
                .contact
                .map(|contact| contact.secret)
        );

        let address = "10.77.0.100".parse().unwrap();
        let file = AddressFile::of(&runtime, KEY, address);
        let record: AddressRecord = assert_read_whole(&release.json("web3.address"));
        let ours = AddressRecord::now("eth0", address).unwrap();
        let mut ours = serde_json::to_value(ours).unwrap();
        ours["boot_id"] = release.json("web3.address")["boot_id"].take();
        assert_has(&serde_json::to_value(&record).unwrap(), &ours);
        file.write(&record).unwrap();
        replace("address");
        assert_eq!(file.read(), Some(record));
    }
}

#[test]
fn what_a_daemon_says_of_itself_is_read_and_still_said() {
    for release in V0_2.onwards() {
        for (name, role, is_candidate, is_healthy) in [
            ("leader", Role::Leader, true, true),
            ("standby", Role::Standby, true, true),
            ("witness", Role::Standby, false, true),
            ("drained", Role::Standby, false, false),
            ("unhealthy", Role::Standby, false, false),
        ] {
            let file = format!("status-{name}.json");
            let read = read_status(&release.text(&file));
            assert_eq!((read.role, read.candidate), (role, is_candidate), "{name}");
            assert_eq!(read.healthy, Some(is_healthy), "{name}");
            assert_read_whole::<Report>(&release.json(&file));
        }
    }
}

#[test]
fn what_a_follower_says_of_itself_is_read() {
    for release in V0_3.onwards() {
        let report: Report = assert_read_whole(&release.json("status-follower.json"));
        let db1 = &report.groups[0];
        assert_eq!(
            (db1.role, db1.leader.as_deref()),
            (Role::Leader, Some("db1"))
        );
        assert!(db1.addresses[0].held);
    }
}

#[test]
fn every_series_of_the_metrics_is_still_there() {
    for release in V0_2.onwards() {
        let mut view = view(vec![leader(KEY)]);
        assert_has_series(
            &ask(&view, NOW, "/metrics").body,
            &release.text("metrics.txt"),
        );
        view.metrics = MetricsDetail::Summary;
        assert_has_series(
            &ask(&view, NOW, "/metrics").body,
            &release.text("metrics-summary.txt"),
        );
    }
}

#[tokio::test]
async fn hooks_are_told_the_same_in_the_same_variables() {
    for release in V0_2.onwards() {
        let (holds, drained) = (
            "this host holds the lock",
            "this host is not healthy: drained",
        );
        for (role, reason, file) in [
            (HookKind::Leader, holds, "hook-leader.txt"),
            (HookKind::Standby, "web1 leads", "hook-standby.txt"),
            (HookKind::Fault, drained, "hook-fault.txt"),
        ] {
            let told = release.text(file);
            let term = told
                .lines()
                .find_map(|line| line.strip_prefix("VIP_ELECTOR_TERM=")?.parse().ok());
            assert_hook_is_told(role, "web1", reason, term, &told).await;
        }
    }
}

#[test]
fn files_are_taken_as_they_were() {
    for (name, since) in [
        ("every-option", V0_2),
        ("other-options", V0_2),
        ("etcd-options", V0_3),
        ("follower-options", V0_3),
    ] {
        for release in since.onwards() {
            let [text, means] = ["yml", "txt"].map(|kind| release.text(&format!("{name}.{kind}")));
            let host = match name {
                "follower-options" => Host::new()
                    .argument("follow")
                    .argument("--config=/pg.yml")
                    .file("/pg.yml", text),
                _ => Host::with_file(text),
            };
            // This default is `auto` since 0.4, on purpose.
            let means = means
                .lines()
                .filter(|line| *line != "probe-before-takeover: 0s");
            assert_file_means(host, means);
        }
    }
}
