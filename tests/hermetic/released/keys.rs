//! Tests of the keys in Consul and in etcd since 0.3. What is read is written again, so a field that is not read is missed.

use std::time::{Duration, SystemTime};

use vip_base::calendar;
use vip_core::election::call::Change;
use vip_core::election::candidate::is_demoted;
use vip_core::election::lock::{FORCED, LockState};
use vip_elector::status::verdict::HostReport;
use vip_store::admin::{Admin, Note};
use vip_store::etcd::changes::Writer;
use vip_store::etcd::lock::session_of;

use super::consul::Consul;
use super::release::V0_3;
use super::stores::Keys;
use super::{KEY, LIMIT, assert_has, assert_read_whole};

#[tokio::test]
async fn the_lock_and_its_voters_are_read_and_written() {
    for (release, keys) in Keys::all() {
        let group = keys.group();
        let voters = group.voters.unwrap().voters;
        assert!(voters.is_direct, "{release:?}");
        assert_eq!(voters.lock_delay, Duration::from_millis(850));
        assert!(voters.names("web3", group.candidates[1].machine));
        let (session, index) = (
            group.candidates[0].session.clone(),
            keys.lock().index().unwrap(),
        );
        let guarded = LockState::Held {
            by: session.clone(),
            value: "web1".to_owned(),
            index,
            is_marked: true,
            list: Some(voters.number),
        };
        assert_eq!(keys.lock(), guarded, "{release:?}");

        let leader = Writer {
            vips: &group.vips.of_list,
            leads_since: Some(SystemTime::now()),
            ..writer("web1")
        };
        let change = Change::SetVoters {
            session,
            index,
            voters: Some(voters),
        };
        keys.assert_written(leader, change, &["", "/lock", "/holder", "/voters"])
            .await;
    }
}

#[tokio::test]
async fn candidates_and_witnesses_are_read_and_written() {
    for (release, keys) in Keys::all() {
        let group = keys.group();
        let hosts = group.candidates.iter().chain(&group.witnesses);
        let (failing, well): (Vec<_>, Vec<_>) =
            hosts.clone().partition(|host| is_demoted(host.priority));
        let well = Vec::from_iter(well.iter().map(|host| (&*host.value, host.priority)));
        assert_eq!(well, [("web1", 1), ("web3", 3), ("web4", 4)]);
        assert_eq!(failing.len(), usize::from(release != V0_3));
        assert_eq!(group.vips.of_candidates.len(), group.candidates.len());
        for host in hosts {
            let witness = group.witnesses.contains(host);
            let (priority, change) = match &*host.value {
                "web7" => (7, Change::RegisterDemoted(host.session.clone())),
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
            let folder = if witness { "witnesses" } else { "candidates" };
            keys.assert_written(writer, change, &[&format!("/{folder}/{}", host.value)])
                .await;
        }
    }
}

#[tokio::test]
async fn members_are_read_and_written() {
    for (_, keys) in Keys::all() {
        let members = keys.group().members;
        let names = Vec::from_iter(members.iter().map(|member| &*member.value));
        assert_eq!(names, ["web2", "web5", "web6"]);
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

/// Both stores take the names and contents of these keys from the same code, so they are only written into Consul.
#[tokio::test]
async fn drains_known_hosts_and_reports_are_read_and_written() {
    for (release, keys) in Keys::all() {
        let (consul, group) = (Consul::start("{}"), keys.group());
        let client = &consul.client;

        assert_eq!(group.drained, ["web2"]);
        let drains = [&format!("{KEY}/drain/web2"), "vip-elector/drain/web5"];
        let [web2, web5]: [Note; 2] =
            drains.map(|key| serde_json::from_str(&keys.text(key)).unwrap());
        let _ = Admin::drain(client, KEY, "web2", &web2, &[], LIMIT).await;
        let _ = Admin::drain_everywhere(client, "web5", &web5, &[], LIMIT).await;
        for key in drains {
            assert_has(
                &consul.written(key).parse().unwrap(),
                &keys.text(key).parse().unwrap(),
            );
        }

        let known = Vec::from_iter(group.known.iter().map(|host| &*host.value));
        assert_eq!(known[..5], ["web1", "web2", "web3", "web4", "web5"]);
        let _ = Admin::enrol(client, &[KEY], "web1", LIMIT).await;
        let key = format!("{KEY}/hosts/web1");
        for time in [consul.written(&key), keys.text(&key)] {
            assert!(calendar::parse(&time).is_some(), "{time}");
        }

        assert_eq!(group.reports.is_empty(), release == V0_3);
        for (host, report) in &group.reports {
            assert_read_whole::<HostReport>(&serde_json::from_slice(report).unwrap());
            let _ = Admin::write_reports(client, &[(KEY, &report[..])], host, LIMIT).await;
            let key = format!("{KEY}/reports/{host}");
            assert_eq!(consul.written(&key), keys.text(&key));
        }
    }
}

#[test]
fn a_request_for_a_switchover_is_read() {
    for keys in Keys::later("switchover") {
        assert_eq!(keys.group().request.unwrap().to.as_deref(), Some("web3"));
    }
}

#[tokio::test]
async fn a_free_lock_says_how_it_was_left() {
    for (moment, left_by, is_guarded) in [("abandoned", "web1", true), ("forced", FORCED, false)] {
        for keys in Keys::later(moment) {
            let LockState::Abandoned { value, list, .. } = keys.lock() else {
                panic!("{moment}: {:?}", keys.lock());
            };
            assert_eq!((&*value, list.is_some()), (left_by, is_guarded));
        }
    }
    for keys in Keys::later("released") {
        assert!(matches!(keys.lock(), LockState::Released { .. }));
        let change = Change::Release {
            session: session_of(1),
            registered: true,
        };
        keys.assert_written(writer("web3"), change, &["", "/holder"])
            .await;
    }
}

/// Returns a host that says nothing but its name.
pub(super) fn writer(value: &str) -> Writer<'_> {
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
