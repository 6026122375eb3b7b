use super::*;

fn placement(group: usize, leader: usize, able: impl IntoIterator<Item = usize>) -> Placement {
    Placement {
        group: format!("g{group:03}"),
        leader: format!("web{leader}"),
        able: able.into_iter().map(|host| format!("web{host}")).collect(),
    }
}

/// Returns groups that every host can lead. Host `i` currently leads `loads[i]` of them.
fn equal(loads: &[usize]) -> Vec<Placement> {
    let leaders = loads.iter().enumerate();
    let leaders = leaders.flat_map(|(host, load)| std::iter::repeat_n(host, *load));
    let able = |leader| (0..loads.len()).filter(move |host| *host != leader);
    let groups = leaders.enumerate();
    groups
        .map(|(group, leader)| placement(group, leader, able(leader)))
        .collect()
}

/// Returns groups that each have a random leader and a random subset of eligible hosts.
fn random(rng: &mut fastrand::Rng, groups: usize, hosts: usize) -> Vec<Placement> {
    let one = |group| {
        let leader = rng.usize(..hosts);
        let able: Vec<usize> = (0..hosts)
            .filter(|host| *host != leader && rng.bool())
            .collect();
        placement(group, leader, able)
    };
    (0..groups).map(one).collect()
}

fn loads(groups: &[Placement]) -> BTreeMap<&str, usize> {
    let mut loads = BTreeMap::new();
    for group in groups {
        *loads.entry(group.leader.as_str()).or_default() += 1;
        for host in &group.able {
            loads.entry(host).or_default();
        }
    }
    loads
}

/// Applies `moves` to a copy of `groups`. Panics if a group moves twice, or to an ineligible host.
fn moved(groups: &[Placement], moves: &[Move]) -> Vec<Placement> {
    let mut groups = groups.to_vec();
    let mut seen = BTreeSet::new();
    for Move { group, from, to } in moves {
        assert!(seen.insert(group), "{group} is moved twice");
        let found = groups.iter_mut().find(|one| one.group == *group).unwrap();
        assert_eq!(found.leader, *from);
        let place = found.able.iter_mut().find(|host| *host == to).unwrap();
        std::mem::swap(place, &mut found.leader);
    }
    groups
}

/// Returns whether any group could move to a host that leads at least two groups fewer than the
/// group's leader.
fn is_uneven(groups: &[Placement]) -> bool {
    let loads = loads(groups);
    let mut pairs = groups
        .iter()
        .flat_map(|group| group.able.iter().map(|host| (&group.leader, host)));
    pairs.any(|(leader, host)| loads[leader.as_str()] >= loads[host.as_str()] + 2)
}

fn squares(groups: &[Placement]) -> usize {
    loads(groups).values().map(|load| load * load).sum()
}

#[test]
fn plan_balances_equal_hosts_with_fewest_moves() {
    let mut rng = fastrand::Rng::with_seed(7);
    for _ in 0..200 {
        let hosts = rng.usize(1..8);
        let before: Vec<usize> = (0..hosts).map(|_| rng.usize(..30)).collect();
        let groups = equal(&before);
        let moves = plan(&groups);
        let after = moved(&groups, &moves);
        let after = loads(&after);
        let (low, high) = (after.values().min(), after.values().max());
        assert!(low.zip(high).is_none_or(|(low, high)| high - low < 2));
        // The plan is minimal: each overloaded host gives away only its excess groups.
        let (share, rest) = (groups.len() / hosts, groups.len() % hosts);
        let above = before.iter().map(|load| load.saturating_sub(share));
        let kept = before
            .iter()
            .filter(|load| **load > share)
            .count()
            .min(rest);
        assert_eq!(moves.len(), above.sum::<usize>() - kept, "{before:?}");
    }
}

#[test]
fn plan_balances_groups_with_restricted_hosts() {
    let mut rng = fastrand::Rng::with_seed(8);
    for _ in 0..500 {
        let (groups, hosts) = (rng.usize(..40), rng.usize(1..7));
        let groups = random(&mut rng, groups, hosts);
        let moves = plan(&groups);
        let after = moved(&groups, &moves);
        assert!(!is_uneven(&after), "{groups:?}: {moves:?}");
        assert!(squares(&after) <= squares(&groups));
        assert_eq!(plan(&after), [], "it is even, and stays as it is");
    }
}

#[test]
fn group_without_other_eligible_host_is_not_moved() {
    let alone = [
        placement(1, 1, []),
        placement(2, 1, []),
        placement(3, 1, [2]),
    ];
    let moves = plan(&alone);
    assert_eq!(moves.len(), 1);
    assert_eq!(
        (moves[0].group.as_str(), moves[0].to.as_str()),
        ("g003", "web2")
    );
    assert_eq!(plan(&[]), []);
}

#[test]
fn plan_is_independent_of_host_order() {
    let mut groups = equal(&[9, 0, 3, 0]);
    let moves = plan(&groups);
    for group in &mut groups {
        group.able.reverse();
    }
    assert_eq!(plan(&groups), moves);
}
