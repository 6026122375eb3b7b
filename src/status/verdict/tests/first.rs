//! Tests of the verdict for sites whose setup is incomplete.

use std::collections::BTreeMap;
use std::time::Duration;

use vip_core::election::lock::LockState;

use super::{AtRisk, Down, Site, Unknown};
use crate::status::reported::Reported::{self, ForeignAddress, Keepalived, Prepared};
use crate::status::reported::Statement;
use crate::status::verdict::{Election, Verdict, VerdictFacts, evaluate};
use crate::wording::PRIVATE_ETCD;

/// Returns a site with a private etcd, in which the group has never run on `hosts`.
fn without(hosts: &[&str]) -> Site {
    let mut site = Site::sound();
    site.keys
        .retain(|key, _| !hosts.iter().any(|host| key.ends_with(&format!("/{host}"))));
    for (server, name) in site.servers.voters.iter_mut().zip(["a", "b", "c"]) {
        name.clone_into(&mut server.name);
    }
    for report in site
        .keys
        .values_mut()
        .filter_map(|value| value.as_object_mut())
    {
        report.remove("server");
    }
    site
}

/// Returns the verdict for a group that has never had a leader. `of_a` is why host `a` cannot lead.
fn before_first(mut site: Site, of_a: Option<Vec<Reported>>) -> Verdict {
    site.keys.remove("candidates/a");
    evaluate(&VerdictFacts {
        election: Some(Election {
            lock: &LockState::Missing,
            entries: &site.entries(),
            unfit: &BTreeMap::from_iter(of_a.map(|states| {
                (
                    "a".to_owned(),
                    Statement {
                        text: "it cannot lead".to_owned(),
                        states,
                    },
                )
            })),
            ttl: Duration::from_secs(10),
            at: 1000,
        }),
        servers: Some(&Ok(site.servers.clone().into())),
        store: &PRIVATE_ETCD,
        ..VerdictFacts::of(None)
    })
}

#[test]
fn verdict_names_next_migration_step_while_keepalived_holds_vip() {
    let mut half = without(&["b"]);
    half.servers.voters[1].is_up = Some(false);
    for (site, state, step) in [
        (
            half,
            ForeignAddress,
            "running there, and run `sudo vip-elector join FILE` on b",
        ),
        (without(&[]), ForeignAddress, "vip-elector switchover a"),
        (without(&[]), Prepared, "run on a:"),
    ] {
        let verdict = before_first(site, Some(vec![state, Keepalived]));
        let message = verdict.reasons[0].to_string();
        assert!(
            verdict.state == AtRisk && message.contains(step),
            "{message}"
        );
    }
    // Without keepalived, the state is unknown, because the program that added the VIP may be
    // serving clients.
    let foreign = before_first(without(&[]), Some(vec![ForeignAddress]));
    assert_eq!(foreign.state, Unknown);
}

#[test]
fn status_during_initial_setup_lists_the_machines_that_still_need_installing() {
    let verdict = before_first(without(&["a", "b"]), None);
    let message = verdict.reasons[0].to_string();
    assert!(
        verdict.state == Unknown && message.contains("enable its service on a and b"),
        "{message}"
    );
    let ill = before_first(without(&["b"]), Some(Vec::new()));
    assert_eq!(ill.state, Down);

    for (lacking, step) in [
        (&["b", "c"][..], "enable its service on b and c"),
        (&["c"], "enable its service on c"),
        (&["c"], "to c, and run `sudo vip-elector reload` there"),
    ] {
        let site = without(lacking);
        let verdict = site.verdict_on(&PRIVATE_ETCD, site.servers.clone().into());
        let message = verdict.reasons[0].to_string();
        assert!(
            verdict.state == AtRisk && message.contains(step),
            "{message}"
        );
    }
}

#[test]
fn status_suggests_running_join_on_unreachable_machine_that_was_never_set_up() {
    let mut site = without(&["c"]);
    site.servers.voters[2].is_up = Some(false);
    let verdict = site.verdict_on(&PRIVATE_ETCD, site.servers.clone().into());
    let message = verdict.reasons[0].to_string();
    assert!(
        message.contains("down on c") && message.contains("join FILE"),
        "{message}"
    );
}

#[test]
fn status_never_suggests_removing_a_host_that_is_an_etcd_member() {
    let (known, unknown) = (Ok(without(&[]).servers.into()), Err(String::new()));
    let facts = |servers| VerdictFacts {
        servers: Some(servers),
        store: &PRIVATE_ETCD,
        ..VerdictFacts::of(None)
    };
    assert!(facts(&known).may_retire("added"));
    assert!(!facts(&known).may_retire("b"));
    assert!(!facts(&unknown).may_retire("b"));
}
