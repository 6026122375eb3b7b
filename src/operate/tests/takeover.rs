//! Tests the lines in which `status` predicts what happens if the leader dies.

use super::*;

#[test]
fn status_predicts_takeover_time_after_leader_death() {
    let number = ListNumber(NonZero::<u32>::MIN);
    let hosts = ["web1", "web2"].map(|value| Host {
        value: value.to_owned(),
        machine: MachineId(1),
        address: None,
    });
    let voters = Voters {
        number,
        is_direct: true,
        unlisted_wait: Duration::from_secs(600),
        lock_delay: Duration::from_millis(850),
        hosts: hosts.into(),
    };
    let mut group = usual();
    group.entries.voters = Some(VotersRead {
        index: 41,
        voters,
        since: None,
    });
    let LockState::Held { list, .. } = &mut group.lock else {
        panic!("{:?}", group.lock);
    };
    *list = Some(number);
    let lines = |own: &str, group: &GroupData| {
        let shown = shown(own, group.clone());
        let lines = shown.lines().filter(|line| {
            line.starts_with("  if ")
                || line.starts_with("  this host hears ")
                || line.starts_with("  Consul's raft leader ")
        });
        lines.map(|line| format!("{line}\n")).collect::<String>()
    };
    let elsewhere = lines("desk", &group);
    let leader = |voters: bool, delay, why: Option<&str>| GroupReport {
        voters: voters.then(|| vec!["web2".to_owned()]),
        no_voters: (!voters).then(|| "no other host answers".to_owned()),
        lock_delay_ms: Some(delay),
        not_quick: why.map(str::to_owned),
        ..daemon("web1", Own::Leader, None)
    };
    let mut here = |daemon| {
        group.daemon = Some(daemon);
        lines("web1", &group)
    };
    let fast = here(leader(true, 850, None));
    let alone = here(GroupReport {
        silent_hosts: vec!["web2".to_owned()],
        ..leader(false, 3000, Some("nobody vouches for it"))
    });
    let why = "the kernel has no sets of nf_tables (Linux 4.18)";
    let old_kernel = here(leader(true, 3000, Some(why)));
    let on_raft_leader = here(GroupReport {
        beside_raft_leader: true,
        ..leader(true, 850, None)
    });
    let silent = here(GroupReport {
        on_voters_since: Some("2026-11-22T12:04:05.678Z".to_owned()),
        ..leader(true, 850, None)
    });
    assert_eq!(silent, "", "nobody can take over while consul is silent");
    group.daemon = Some(GroupReport {
        not_quick: Some(why.to_owned()),
        ..daemon("web2", Own::Standby, Some("web1 leads"))
    });
    let standby = lines("web2", &group);
    let mut last = group.clone();
    last.entries.candidates.clear();
    last.daemon = Some(leader(false, 3000, None));
    let last = shown("web1", last);
    assert!(
        last.contains("at risk: there is no standby") && !last.contains("takes over"),
        "{last}"
    );
    let all = [elsewhere, fast, alone, old_kernel, standby, on_raft_leader];
    insta::assert_snapshot!("takeover", all.join("\n"));
}

#[test]
fn local_daemon_explains_why_host_cannot_lead_when_groups_share_a_session() {
    let own = GroupReport {
        session: Some("shared".to_owned()),
        candidate: false,
        ..daemon("web9", Own::Standby, Some("eth0 is down"))
    };
    let view = seen(
        "web9",
        GroupData {
            daemon: Some(own),
            ..usual()
        },
    );
    assert_eq!(view.here().unwrap().health, "eth0 is down");
}
