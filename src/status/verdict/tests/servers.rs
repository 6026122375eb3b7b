//! Tests of the verdict for sites whose store has a fault.

use serde_json::json;
use vip_store::servers::{Server, StoreHealth};

use super::{AtRisk, Ready, Site, Unknown, assert_only};
use crate::status::verdict::servers::{Running, ServerFaults};
use crate::status::verdict::{Kind, Verdict, VerdictFacts, evaluate, shutdown, store};
use crate::wording::{CONSUL, PRIVATE_ETCD, RETIMED_PRIVATE_ETCD};

fn health(change: impl FnOnce(&mut StoreHealth)) -> StoreHealth {
    let mut health = Site::sound().servers.into();
    change(&mut health);
    health
}

fn verdict(change: impl FnOnce(&mut StoreHealth)) -> Verdict {
    Site::sound().verdict_on(&PRIVATE_ETCD, health(change))
}

fn names(names: &str) -> Vec<String> {
    names.split(' ').map(str::to_owned).collect()
}

fn switch_c_off(health: &mut StoreHealth) {
    health.servers.voters[2].is_up = Some(false);
}

#[test]
fn slow_server_does_not_count_towards_quorum() {
    let slow = verdict(|health| health.slow = names("sc"));
    assert_only(&slow, AtRisk, Kind::StoreQuorum, Some("a"));
    assert!(slow.reasons[0].remedy.ends_with("load on sc"));
    let all = verdict(|health| {
        (health.slow, health.raft_leader) = (names("sa sb sc"), Some("sb".into()))
    });
    assert!(all.reasons[0].remedy.ends_with("load on sb"));
}

#[test]
fn one_broken_link_endangers_quorum_in_three_node_but_not_five_node_cluster() {
    let three = verdict(|health| health.disconnected = names("sa sc"));
    assert_only(&three, AtRisk, Kind::StoreQuorum, Some("sb"));
    assert_eq!(
        verdict(|health| health.disconnected = names("sc")).state,
        AtRisk
    );
    let five = verdict(|health| {
        let more = names("sd se").into_iter().map(|name| Server {
            name,
            addresses: Vec::new(),
            is_up: Some(true),
        });
        health.servers.voters.extend(more);
        health.disconnected = names("sa sc");
    });
    assert_eq!(
        (five.state, &*five.notes[0].what),
        (Ready, "etcd has no connection between sa and sc")
    );
}

#[test]
fn status_command_reports_server_as_slow_only_if_daemon_agrees() {
    let observed = health(|health| {
        (health.slow, health.links_unchecked) = (names("sb sc"), Some("one look".into()))
    });
    let daemon = ServerFaults::of(&health(|health| health.slow = names("sc")), None);
    assert_eq!(ServerFaults::of(&observed, Some(&daemon)).slow, ["sc"]);
    let alone = Site::sound().verdict_on(&PRIVATE_ETCD, observed);
    assert_eq!(alone.unchecked, ["the links of etcd's servers: one look"]);
}

#[test]
fn status_lists_stopped_etcd_server_first_and_resulting_closed_port_second() {
    let mut site = Site::sound();
    site.keys.remove("voters");
    site.stop("c");
    let reasons = site.verdict_on(&PRIVATE_ETCD, health(switch_c_off)).reasons;
    assert!(
        reasons[0].remedy.starts_with("start etcd on sc (")
            && !reasons[0].remedy.contains("etcdctl")
    );
    assert_eq!(reasons[1].code, Kind::ClosedPort.code());
}

#[test]
fn status_does_not_advise_powering_on_a_machine_that_is_known_to_be_up() {
    let remedy_text = verdict(switch_c_off).reasons.remove(0).remedy;
    assert_eq!(
        remedy_text,
        "sc is up, so run `sudo vip-elector doctor` there"
    );
    let (_, own) = store::outage_cause(&VerdictFacts {
        own: Some("sc"),
        servers: Some(&Ok(health(|health| {
            switch_c_off(health);
            health.slow = names("sb");
        }))),
        store: &PRIVATE_ETCD,
        ..VerdictFacts::of(None)
    })
    .unwrap();
    assert!(own.starts_with("sc is this machine,"), "{own}");
    assert!(
        !own.contains("power on") && !own.contains("doctor"),
        "{own}"
    );
}

#[test]
fn store_outage_is_blamed_on_servers_when_they_have_lost_quorum() {
    let cause = |health| {
        store::outage_cause(&VerdictFacts {
            servers: Some(&Ok(health)),
            store: &PRIVATE_ETCD,
            ..VerdictFacts::of(None)
        })
    };
    assert_eq!(cause(health(switch_c_off)), None);
    let (what, remedy) = cause(health(|health| {
        health
            .servers
            .voters
            .iter_mut()
            .for_each(|server| server.is_up = Some(false));
        health.leaderless = names("sb");
    }))
    .unwrap();
    assert_eq!(what, "etcd is down on sa and sc");
    assert!(remedy.starts_with("start etcd on sa or sc ("), "{remedy}");
}

#[test]
fn private_etcd_failover_estimate_ignores_raft_leader_location() {
    let mut site = Site::sound();
    let time = |site: &Site, store| {
        let verdict = site.verdict_on(store, site.servers.clone().into());
        (verdict.within_ms.unwrap(), verdict.unchecked.len())
    };
    assert_eq!(time(&site, &PRIVATE_ETCD), (2150, 0));
    site.set_reported("a", "beside-raft-leader", json!(true));
    assert_eq!(time(&site, &PRIVATE_ETCD), (2150, 0));
    assert_eq!(time(&site, &RETIMED_PRIVATE_ETCD), (10_000, 1));
    site.keys.insert(
        "voters".into(),
        json!({"number": 1, "lock_delay_ms": 3000, "hosts": {}}),
    );
    assert_eq!(time(&site, &PRIVATE_ETCD), (15_100, 0));
}

#[test]
fn host_may_shut_down_only_if_store_keeps_quorum() {
    let entries = Site::sound().entries();
    let without_b = |health, is_c_drained| {
        shutdown::relies_on(
            &CONSUL,
            &health,
            None,
            &entries,
            "b",
            &[("a", false), ("c", is_c_drained)],
        )
    };
    assert_eq!(without_b(Ok(health(|_| ())), false), Ok(vec!["a", "c"]));
    for (health, is_c_drained, fragments) in [
        (Ok(health(switch_c_off)), false, "sc is up, so"),
        (
            Ok(health(|health| health.disconnected = names("sa sc"))),
            false,
            "no connection",
        ),
        (Ok(health(|_| ())), true, "resume c"),
        (
            Ok(health(|health| health.servers.voters[2].is_up = None)),
            false,
            "cannot tell",
        ),
        (Err("denied".to_owned()), false, "cannot tell"),
    ] {
        let warning = without_b(health, is_c_drained).unwrap_err();
        assert!(warning.contains(fragments), "{warning}");
    }
    assert!(
        shutdown::relies_on(&CONSUL, &Ok(health(switch_c_off)), None, &entries, "c", &[]).is_ok()
    );
}

#[test]
fn verdict_is_unknown_if_store_shows_lock_but_cannot_commit() {
    let stuck = verdict(|health| {
        switch_c_off(health);
        health.slow = names("sb");
    });
    assert_eq!(
        (verdict(switch_c_off).state, stuck.state),
        (AtRisk, Unknown)
    );
}

#[test]
fn status_on_last_running_machine_lists_store_outage_above_local_network_problems() {
    let health = health(|health| {
        health.servers.voters.reverse();
        for server in &mut health.servers.voters {
            server.is_up = Some(false);
        }
        health.leaderless = names("sb");
    });
    let verdict = evaluate(&VerdictFacts {
        store_error: Some("no answer"),
        servers: Some(&Ok(health)),
        store: &PRIVATE_ETCD,
        found: &[Kind::CutOff, Kind::ClosedPort].map(|kind| AtRisk.because(kind, "?", "?")),
        ..VerdictFacts::of(None)
    });
    let codes = Vec::from_iter(verdict.reasons.iter().map(|reason| &*reason.code));
    assert_eq!(codes, [Kind::StoreSilent, Kind::CutOff].map(Kind::code));
    assert!(
        verdict.reasons[0]
            .remedy
            .starts_with("start etcd on sa or sc (")
    );
}

#[test]
fn server_that_answers_cli_slowly_is_reported_as_slow_even_if_daemon_thinks_it_is_down() {
    let observed = health(|health| health.slow = names("sc"));
    let daemon = ServerFaults::of(&health(switch_c_off), None);
    assert_eq!(ServerFaults::of(&observed, Some(&daemon)).slow, ["sc"]);
}

#[test]
fn port_probes_take_precedence_over_connectivity_reported_by_etcd() {
    for (from_a, from_c, etcd_reports_down, state, advice) in [
        ("open", "open", true, Ready, ""),
        ("open", "", true, Ready, ""),
        ("closed", "open", false, AtRisk, "open the TCP port"),
        ("open", "stuck", false, AtRisk, "check again"),
        ("unreached", "unreached", false, AtRisk, "open the TCP port"),
        ("unreached", "open", false, Ready, ""),
        ("unreached", "", false, AtRisk, "on those machines"),
        ("", "", false, Ready, "nobody has tried"),
        ("", "", true, AtRisk, "open the TCP port"),
    ] {
        let mut site = Site::sound();
        for (host, to, link) in [("a", "sc", from_a), ("c", "sa", from_c)] {
            if !link.is_empty() {
                site.set_reported(host, "links", json!({to: link}));
            }
        }
        let observed = health(|health| {
            (health.raft_leader, health.links_unchecked) =
                (Some("sb".into()), Some("nobody has tried".into()));
            health
                .disconnected
                .extend(etcd_reports_down.then(|| "sa".to_owned()));
        });
        let verdict = site.verdict_on(&PRIVATE_ETCD, observed);
        let message = verdict
            .reasons
            .first()
            .map_or(verdict.unchecked.concat(), |reason| reason.remedy.clone());
        assert!(
            verdict.state == state
                && message.contains(advice)
                && message.is_empty() == advice.is_empty(),
            "{from_a}, {from_c}: {verdict:?}"
        );
    }
}

#[test]
fn advice_for_etcd_member_without_raft_leader_does_not_blame_the_disk() {
    let faults = ServerFaults::of(&health(|health| health.leaderless = names("sc")), None);
    let running = Running {
        own: Some("sc"),
        ..Running::default()
    };
    let (_, remedy) = faults.explain(&PRIVATE_ETCD, None, &running).unwrap();
    assert!(
        !remedy.contains("doctor") && !remedy.contains("disk"),
        "{remedy}"
    );
}

#[test]
fn open_ports_do_not_hide_lost_connections_between_etcd_members() {
    let mut site = Site::sound();
    site.set_reported("a", "links", json!({"sb": "open", "sc": "open"}));
    let observed = health(|health| health.disconnected = names("sa sc"));
    assert_eq!(site.verdict_on(&PRIVATE_ETCD, observed).state, AtRisk);
}
