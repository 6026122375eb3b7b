//! Tests that the keys which any release has left in Consul or etcd keep their meaning.

use std::time::Duration;

use vip_core::election::candidate::{QUORUM_ENDS, is_demoted};
use vip_core::election::lock::{FORCED, LockState};
use vip_core::election::voters::Voters;
use vip_store::admin::{Admin, Attribution};
use vip_store::entries::pause::PauseNote;

use super::consul::Consul;
use super::release::{FULL_SETS, Release, V0_1, V0_2, V0_3, V0_5, V0_9, V0_10};
use super::stores::Keys;
use super::{KEY, TIMEOUT};

/// Returns each release's sample of a fully populated group, once for each store that has one.
fn full_groups() -> impl Iterator<Item = (Release, Keys)> {
    let releases = Release::all_with("consul.json").into_iter();
    releases.flat_map(|release| {
        let stores = Keys::of_release(release).into_iter();
        stores.map(move |keys| (release, keys))
    })
}

/// Returns the keys that each release's `later.json` has recorded for the scenario `moment`.
fn later(moment: &str) -> impl Iterator<Item = Keys> {
    let releases = Release::all_with("later.json").into_iter();
    releases.flat_map(move |release| Keys::later(release, moment))
}

#[test]
fn held_lock_from_earlier_release_yields_leader_and_peer_list() {
    for (release, keys) in full_groups() {
        let group = keys.group();
        let list = group.voters.map(|read| read.voters.number);
        assert_eq!(list.is_none(), release == V0_1);
        let held = LockState::Held {
            by: group.candidates[0].session.clone(),
            value: "web1".to_owned(),
            index: keys.lock().index().unwrap(),
            is_marked: true,
            is_leaving: false,
            list,
        };
        assert_eq!(keys.lock(), held, "{release:?}");
    }
}

#[test]
fn abandoned_forced_and_released_locks_are_distinguished() {
    for (moment, left_by, is_guarded) in [("abandoned", "web1", true), ("forced", FORCED, false)] {
        for keys in later(moment) {
            let LockState::Abandoned { value, list, .. } = keys.lock() else {
                panic!("{moment}: {:?}", keys.lock());
            };
            assert_eq!((&*value, list.is_some()), (left_by, is_guarded));
        }
    }
    for keys in later("released") {
        assert!(matches!(keys.lock(), LockState::Released { .. }));
    }
}

fn voters(keys: &Keys) -> Voters {
    keys.group().voters.unwrap().voters
}

#[test]
fn peer_list_from_earlier_release_has_machine_id_and_address_of_each_host() {
    for (release, keys) in full_groups().filter(|(release, _)| ![V0_1, V0_2].contains(release)) {
        let (voters, web3) = (voters(&keys), &keys.group().candidates[1]);
        assert!(voters.is_direct, "{release:?}");
        assert_eq!(voters.lock_delay, Duration::from_millis(850));
        let address = "10.77.0.13:8547".parse().ok();
        assert!(voters.lists("web3", web3.machine, address));
        assert!(!voters.lists("web1", web3.machine, address));
    }
}

/// Version 0.2 wrote voter lists without addresses. Such a list still restricts who may take the
/// lock, so its number and timings must be parsed.
#[test]
fn peer_list_without_addresses_is_parsed() {
    let voters = voters(&Keys::load(V0_2, "consul.json"));
    assert_eq!(voters.number.0.get(), 2_973_061_579);
    assert_eq!(voters.lock_delay, Duration::from_millis(500));
    assert!(!voters.is_direct);
}

#[test]
fn peer_list_naming_only_the_leader_makes_other_hosts_wait_ten_minutes() {
    let keys = Keys::load(V0_5, "etcd-alone.json");
    let voters = voters(&keys);
    assert_eq!(voters.hosts.len(), 1);
    assert!(voters.names("lb1", keys.group().candidates[0].machine));
    assert_eq!(voters.unlisted_wait, Duration::from_secs(600));
    assert!(matches!(keys.lock(), LockState::Held { list, .. } if list == Some(voters.number)));
}

#[test]
fn candidate_and_witness_entries_of_earlier_releases_are_parsed() {
    for (release, keys) in full_groups() {
        let group = keys.group();
        let hosts = group.candidates.iter().chain(&group.witnesses);
        for host in hosts.clone() {
            let address = format!("10.77.0.1{}:8547", &host.value["web".len()..]);
            assert_eq!(host.contact.unwrap().address.to_string(), address);
            assert_eq!(host.lock_delay, Duration::from_secs(3));
            assert_eq!(host.machine.is_none(), release == V0_1);
        }
        let (demoted, healthy): (Vec<_>, Vec<_>) =
            hosts.partition(|host| is_demoted(host.priority));
        let healthy = Vec::from_iter(healthy.iter().map(|host| (&*host.value, host.priority)));
        let witnesses = usize::from(release != V0_1);
        assert_eq!(
            healthy,
            [("web1", 1), ("web3", 3), ("web4", 4)][..2 + witnesses]
        );
        assert_eq!(group.witnesses.len(), witnesses);
        assert_eq!(demoted.is_empty(), [V0_1, V0_2, V0_3].contains(&release));
    }
}

#[test]
fn member_and_known_host_entries_of_earlier_releases_are_parsed() {
    for (_, keys) in full_groups().filter(|(release, _)| ![V0_1, V0_2].contains(release)) {
        let group = keys.group();
        let members = Vec::from_iter(group.members.iter().map(|member| &*member.value));
        assert_eq!(members, ["web2", "web5", "web6"]);
        let known = Vec::from_iter(group.known.iter().map(|host| &*host.value));
        assert_eq!(known[..5], ["web1", "web2", "web3", "web4", "web5"]);
    }
}

#[test]
fn drain_entries_of_earlier_releases_are_parsed() {
    for (release, keys) in full_groups() {
        assert_eq!(keys.group().drained, ["web2"]);
        let of_host = (release != V0_1).then(|| "vip-elector/drain/web5".to_owned());
        for key in of_host.into_iter().chain([format!("{KEY}/drain/web2")]) {
            let note: Attribution = serde_json::from_str(&keys.text(&key)).unwrap();
            assert_eq!(note.by, "root@vm");
        }
    }
}

#[test]
fn status_command_shows_stored_drains() {
    for release in Release::all_with("consul.json") {
        let consul = Consul::start(&release.text("consul.json"));
        let status: serde_json::Value = consul.run("status --json").parse().unwrap();
        let hosts = status["groups"][0]["hosts"].as_array().unwrap().iter();
        let drained = Vec::from_iter(hosts.filter(|host| host["drained"] == true));
        assert_eq!(drained.len(), if release == V0_1 { 1 } else { 2 });
        for host in drained {
            let health = host["health"].as_str().unwrap();
            assert!(
                health.starts_with("drained by root@vm since 20"),
                "{health}"
            );
        }
    }
}

#[test]
fn switchover_request_of_earlier_release_is_parsed() {
    for keys in later("switchover").chain(Keys::of_release(V0_1)) {
        assert_eq!(keys.group().request.unwrap().to.as_deref(), Some("web3"));
    }
}

/// The key `switchover-by` stays in the store after the leader has deleted the request.
#[test]
fn switchover_requester_is_parsed_and_is_not_mistaken_for_request() {
    for keys in FULL_SETS.into_iter().flat_map(Keys::of_release) {
        let text = keys.text(&format!("{KEY}/switchover-by"));
        let requester: Attribution = serde_json::from_str(&text).unwrap();
        assert_eq!(requester.by, "root@vm");
        assert!(keys.group().request.is_none());
    }
}

#[tokio::test]
async fn reason_codes_in_consul_service_are_parsed() {
    for release in FULL_SETS {
        let consul = Consul::start(&release.text("consul-codes.json"));
        let mut daemons = Admin::list_daemons(&consul.client, TIMEOUT).await.unwrap();
        let reason = daemons.remove(0).not_leading.unwrap();
        assert_eq!(reason.codes, ["foreign-address"]);
    }
}

#[test]
fn quorum_warning_of_stopping_etcd_member_is_read() {
    let request = Keys::load(V0_5, "etcd-warning.json").group().request;
    assert_eq!(request.unwrap().to.as_deref(), Some(QUORUM_ENDS));
}

#[test]
fn pause_is_parsed_with_its_note_and_leader() {
    for file in ["consul-pause.json", "etcd-pause.json"] {
        let pause = Keys::load(V0_10, file).group().pause.current.unwrap();
        let note = PauseNote::of(&pause);
        assert_eq!(
            (&*note.by, note.reason.as_deref()),
            ("root@vm", Some("upgrade"))
        );
        assert!(note.until_unix.is_some(), "{file}");
        let leader = pause.leader.unwrap();
        assert_eq!((&*leader.value, leader.is_drained), ("web1", false));
    }
}

#[test]
fn only_hosts_of_version_0_9_ignore_pause() {
    for (release, hosts) in [(V0_9, 7), (V0_10, 0)] {
        for keys in Keys::of_release(release) {
            assert_eq!(keys.group().pause.ignored_by.len(), hosts, "{release:?}");
        }
    }
}
