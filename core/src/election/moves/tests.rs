use super::spread::SETTLED;
use super::*;
use crate::election::balance::Move;
use crate::election::candidate::DEMOTION;
use crate::election::time::Timestamp;

const OWN: &str = "web1";

/// Returns this host's view of a group that `leader` has led for a long time.
fn group(number: usize, leader: &str, ready: &[(&str, i32)]) -> Standing {
    Standing {
        leader: Some(leader.to_owned()),
        leads: leader == OWN,
        in_role_for: Duration::MAX,
        ready: ready
            .iter()
            .map(|(host, of)| ((*host).to_owned(), *of))
            .collect(),
        address_answers: Some(true),
        ..Standing::of(&format!("vips/{number}"), OWN, &Status::default())
    }
}

/// Returns a group that web2 leads. `own` and `leader` are the advertised priorities; this host's
/// configured priority is 0.
fn led_by_other(own: i32, leader: i32) -> Standing {
    group(0, "web2", &[(OWN, own), ("web2", leader)])
}

fn reclaims(reclaim: &mut Reclaim, second: u64, after: u64, group: &Standing) -> bool {
    let (now, after) = (
        Timestamp::from_boot(Duration::from_secs(second)),
        Duration::from_secs(after),
    );
    !reclaim
        .due(now, Some(after), core::slice::from_ref(group))
        .is_empty()
}

fn ever_reclaims(group: &Standing) -> bool {
    let reclaim = &mut Reclaim::default();
    (0..60).any(|second| reclaims(reclaim, second, 0, group))
}

/// Returns the moves that a new balancer requests at each of the given times.
fn spread<const N: usize>(groups: &[Standing], times: [Duration; N]) -> [Vec<Move>; N] {
    let mut balancer = Balancer::default();
    times.map(|time| balancer.due(Timestamp::from_boot(time), groups))
}

fn forty(leader: &str, ready: &[(&str, i32)]) -> Vec<Standing> {
    (0..40).map(|number| group(number, leader, ready)).collect()
}

#[test]
fn paused_groups_are_neither_reclaimed_nor_spread() {
    for is_paused in [false, true] {
        let paused = |group| Standing { is_paused, ..group };
        assert_eq!(ever_reclaims(&paused(led_by_other(0, -1))), !is_paused);
        let groups = forty(OWN, &[(OWN, 0), ("web2", 0)]);
        let groups = Vec::from_iter(groups.into_iter().map(paused));
        let [_, later] = spread(&groups, [0, 3600].map(Duration::from_secs));
        assert_eq!(later.is_empty(), is_paused);
    }
}

#[test]
fn host_preempts_only_if_its_configured_and_current_priority_are_both_higher() {
    for (own, leader, outranks) in [
        (0, -1, true),
        (0, 0, false),
        (-DEMOTION, -1, false),
        (-DEMOTION, -1 - DEMOTION, true),
        (0, 1 - DEMOTION, false),
    ] {
        assert_eq!(
            ever_reclaims(&led_by_other(own, leader)),
            outranks,
            "{own}, {leader}"
        );
    }
}

#[test]
fn preemption_retries_use_exponential_backoff_only_if_leader_can_reject_them() {
    for (leader_may_refuse, expected) in [(true, [1, 11, 31, 71]), (false, [1, 11, 21, 31])] {
        let group = Standing {
            leader_may_refuse,
            ..led_by_other(0, -1)
        };
        let reclaim = &mut Reclaim::default();
        let requests = (0..100).filter(|second| reclaims(reclaim, *second, 0, &group));
        assert_eq!(Vec::from_iter(requests.take(4)), expected);
    }
}

#[test]
fn host_does_not_preempt_leader_if_vip_has_been_unreachable_on_either_of_them() {
    let status = Status {
        step_down_reason: Some(StepDownReason::Unanswered("web2".to_owned())),
        ..Status::default()
    };
    let mut group = led_by_other(0, -1);
    group.is_in_doubt = Standing::of("", OWN, &status).is_in_doubt;
    assert!(!ever_reclaims(&group));
    (group.is_in_doubt, group.address_answers) = (false, Some(false));
    assert!(!ever_reclaims(&group));
}

#[test]
fn preempt_delay_restarts_when_hosts_priority_drops_briefly() {
    let reclaim = &mut Reclaim::default();
    let asked = (0..25).filter(|second| {
        let own = if *second == 3 { -DEMOTION } else { 0 };
        reclaims(reclaim, *second, 5, &led_by_other(own, -1))
    });
    assert_eq!(Vec::from_iter(asked), [9, 19]);
}

#[test]
fn each_expired_lease_doubles_wait_before_host_preempts() {
    let (reclaim, group) = (&mut Reclaim::default(), &mut led_by_other(0, -1));
    let waits = [0, 100, 200, 1000].map(|expired_at| {
        group.expired_leases += 1;
        (0..100).find(|wait| reclaims(reclaim, expired_at + wait, 0, group))
    });
    assert_eq!(waits, [11, 21, 41, 11].map(Some));
}

#[test]
fn preemption_is_delayed_while_vip_reachability_is_unknown() {
    let (reclaim, group) = (&mut Reclaim::default(), &mut led_by_other(0, -1));
    group.address_answers = None;
    let asked = [0, 5, 10].map(|second| reclaims(reclaim, second, 0, group));
    assert_eq!(asked, [false, false, true]);
}

#[test]
fn rebalancing_moves_groups_in_small_batches_without_repeats() {
    let groups = forty(OWN, &[(OWN, 0), ("web2", 0)]);
    let times = [
        Duration::ZERO,
        SETTLED,
        SETTLED + MOVE_INTERVAL / 2,
        SETTLED + MOVE_INTERVAL,
    ];
    let [at_once, first, meanwhile, second] = spread(&groups, times);
    assert_eq!((at_once, meanwhile), (vec![], vec![]));
    assert_eq!(first.len(), 2, "20 should move");
    assert!(first.iter().all(|one| one.from == OWN && one.to == "web2"));
    // The first handovers did not take effect, so the second round picks other groups.
    assert_eq!(second.len(), 2);
    assert!(second.iter().all(|one| !first.contains(one)));
}

#[test]
fn rebalancing_skips_recently_moved_groups_and_respects_leadership_and_priority() {
    let mut moved_here = forty(OWN, &[(OWN, 0), ("web2", 0)]);
    moved_here
        .iter_mut()
        .for_each(|group| group.in_role_for = Duration::ZERO);
    let led_by_other = forty("web2", &[(OWN, 0), ("web2", 0), ("web3", 0)]);
    let led_by_better = forty(OWN, &[(OWN, 10), ("web2", 0)]);
    for groups in [moved_here, led_by_other, led_by_better] {
        assert_eq!(spread(&groups, [Duration::ZERO, SETTLED]), [[], []]);
    }
}
