//! Tests that this version writes the same keys, services and sessions as 0.9 and 0.10.
//!
//! Most tests write back what they have read from a sample, so they also fail if the reader drops
//! a field.

use std::time::{Duration, SystemTime};

use vip_base::calendar;
use vip_core::election::call::{Call, Change};
use vip_core::election::candidate::{DEMOTION, Demotion};
use vip_core::election::lock::LockState;
use vip_store::admin::{Admin, Attribution};
use vip_store::entries::pause::PauseNote;
use vip_store::etcd::changes::Writer;
use vip_store::etcd::lock::session_of;
use vip_store::reason::NotLeadingReason;

use super::consul::Consul;
use super::release::{FULL_SETS, Release, V0_5, V0_10};
use super::stores::{Keys, assert_content, binding};
use super::{KEY, TIMEOUT, assert_has};

/// Returns the fully populated group of each full set of samples, once for each store.
fn full_groups() -> impl Iterator<Item = Keys> {
    FULL_SETS.into_iter().flat_map(Keys::of_release)
}

/// Returns the keys that each full set of samples has for the scenario `moment` in `later.json`.
fn later(moment: &str) -> impl Iterator<Item = Keys> {
    let releases = FULL_SETS.into_iter();
    releases.flat_map(move |release| Keys::later(release, moment))
}

#[tokio::test]
async fn lock_and_peer_list_are_written_as_in_previous_release() {
    // The newest sample of a leader-only voter list is that of 0.5.
    let leader_only = Keys::load(V0_5, "etcd-alone.json");
    for keys in full_groups().chain([leader_only]) {
        let group = keys.group();
        let LockState::Held {
            by, value, index, ..
        } = keys.lock()
        else {
            panic!("{:?}", keys.lock());
        };
        let leader = Writer {
            vips: &group.vips.of_list,
            leads_since: Some(SystemTime::now()),
            ..writer(&value)
        };
        let change = Change::SetVoters {
            session: by,
            index,
            voters: Some(group.voters.unwrap().voters),
        };
        keys.assert_written(leader, change, &["", "/lock", "/holder", "/voters"])
            .await;
    }
}

#[tokio::test]
async fn released_lock_is_unchanged() {
    for keys in later("released") {
        let change = Change::Release {
            session: session_of(1),
            registered: true,
        };
        keys.assert_written(writer("web3"), change, &["", "/holder"])
            .await;
    }
}

#[tokio::test]
async fn candidate_and_witness_entries_are_unchanged() {
    for keys in full_groups() {
        let group = keys.group();
        assert_eq!((group.candidates.len(), group.witnesses.len()), (3, 1));
        for host in group.candidates.iter().chain(&group.witnesses) {
            let witness = group.witnesses.contains(host);
            let (priority, change) = match &*host.value {
                "web7" => (
                    7,
                    Change::RegisterDemoted(host.session.clone(), Demotion::of(-DEMOTION)),
                ),
                _ => (
                    host.priority,
                    Change::RegisterCandidate(host.session.clone()),
                ),
            };
            let writer = Writer {
                priority,
                lock_delay: host.lock_delay,
                contact: host.contact,
                machine: host.machine,
                witness,
                addresses: host.addresses,
                vips: &group.vips.of_candidates[0].1,
                ..writer(&host.value)
            };
            let prefix = if witness { "witnesses" } else { "candidates" };
            keys.assert_written(writer, change, &[&format!("/{prefix}/{}", host.value)])
                .await;
        }
    }
}

#[tokio::test]
async fn member_entries_are_unchanged() {
    for keys in full_groups() {
        let members = keys.group().members;
        assert_eq!(members.len(), 3);
        for member in &members {
            let writer = Writer {
                contact: Some(member.contact),
                machine: member.machine,
                ..writer(&member.value)
            };
            keys.assert_written(
                writer,
                Change::RegisterMember,
                &[&format!("/members/{}", member.value)],
            )
            .await;
        }
    }
}

/// The same code builds these keys for both stores, so it is enough to test the Consul client
/// against the samples of both.
#[tokio::test]
async fn drains_known_hosts_and_reports_are_unchanged() {
    for keys in full_groups() {
        let consul = Consul::start("{}");
        let client = &consul.client;

        let drains = [&format!("{KEY}/drain/web2"), "vip-elector/drain/web5"];
        let [web2, web5]: [Attribution; 2] =
            drains.map(|key| serde_json::from_str(&keys.text(key)).unwrap());
        let _ = Admin::drain(client, KEY, "web2", &web2, &[], TIMEOUT).await;
        let _ = Admin::drain_everywhere(client, "web5", &web5, &[], TIMEOUT).await;
        for key in drains {
            assert_has(
                &consul.written(key).parse().unwrap(),
                &keys.text(key).parse().unwrap(),
            );
        }

        let _ = Admin::enrol(client, &[KEY], "web1", TIMEOUT).await;
        let key = format!("{KEY}/hosts/web1");
        for time in [consul.written(&key), keys.text(&key)] {
            assert!(calendar::parse(&time).is_some(), "{time}");
        }

        let key = format!("{KEY}/reports/web1");
        let report = keys.text(&key);
        let _ = Admin::write_reports(client, &[(KEY, report.as_bytes())], "web1", TIMEOUT).await;
        assert_eq!(consul.written(&key), report);
    }
}

#[tokio::test]
async fn switchover_request_is_unchanged() {
    let consul = Consul::start("{}");
    let _ = Admin::request_switchover(&consul.client, KEY, Some("web3"), "ada@web1", TIMEOUT).await;
    let key = format!("{KEY}/switchover");
    for keys in later("switchover") {
        assert_eq!(consul.written(&key), keys.text(&key));
    }
}

#[tokio::test]
async fn switchover_requester_is_unchanged() {
    let consul = Consul::start("{}");
    let _ = Admin::request_switchover(&consul.client, KEY, Some("web3"), "root@vm", TIMEOUT).await;
    let key = format!("{KEY}/switchover-by");
    for keys in later("switchover") {
        assert_content(consul.written(&key).as_bytes(), keys.text(&key).as_bytes());
    }
}

#[test]
fn pause_is_unchanged() {
    for file in ["consul-pause.json", "etcd-pause.json"] {
        let keys = Keys::load(V0_10, file);
        let pause = keys.group().pause.current.unwrap();
        let now = PauseNote::of(&pause).to_bytes(pause.leader.as_ref());
        assert_content(&now, keys.text(&format!("{KEY}/pause")).as_bytes());
    }
}

#[tokio::test]
async fn consul_service_and_session_are_unchanged() {
    for release in FULL_SETS {
        assert_service_and_session_unchanged(release).await;
    }
}

async fn assert_service_and_session_unchanged(release: Release) {
    let (consul, sample) = (Consul::start("{}"), release.json("consul.json"));
    let web6 = &sample["services"][5];
    let service = &web6["Service"];
    let since = service["Meta"]["why-since"].as_str().unwrap().to_owned();
    let host = Writer {
        machine: Keys::load(release, "consul.json").group().members[2].machine,
        ..writer("web6")
    };
    let why = service["Meta"]["why"].as_str().unwrap().to_owned();
    let binding = binding(
        &consul,
        host,
        Some(NotLeadingReason {
            why,
            codes: Vec::new(),
            since,
        }),
    );

    let call = Call::RegisterLivenessCheck { leads: false };
    let _ = binding.call(call, TIMEOUT).await;
    let written = consul.service();
    assert_eq!(written["Name"], service["Service"]);
    assert_eq!(written["Check"]["CheckID"], web6["Checks"][1]["CheckID"]);
    assert!(written["Meta"]["since"].is_string());
    for field in ["/ID", "/Tags", "/Meta/why", "/Meta/why-since"] {
        assert_eq!(written.pointer(field), service.pointer(field), "{field}");
    }

    let mut sessions = sample["sessions"].as_array().unwrap().iter();
    let session = sessions
        .find(|session| session["Name"].as_str().unwrap().contains(" web6 "))
        .unwrap();
    let call = Call::CreateSession {
        name: session["Name"].as_str().unwrap().to_owned(),
        liveness: true,
    };
    let _ = binding.call(call, TIMEOUT).await;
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

/// Returns a writer for the host `value`, with all optional settings unset.
fn writer(value: &str) -> Writer<'_> {
    Writer {
        key: KEY,
        value,
        priority: 0,
        lock_delay: Duration::ZERO,
        contact: None,
        machine: None,
        witness: false,
        addresses: None,
        vips: &[],
        leads_since: None,
    }
}
