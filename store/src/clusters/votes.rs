//! Pure: chooses which store cluster to trust when the configured endpoints report different ones.
//!
//! Each endpoint has one vote, and the cluster with the most votes is chosen; in a tie, none is.
//! Hosts with the same endpoints therefore agree, in whatever order they list them.
//!
//! A vote for the chosen cluster persists when its endpoint dies or reports another cluster,
//! because the leader may still hold the lock in the chosen one. Only in Patroni mode do votes
//! change with their endpoints, since Patroni also moves to the new cluster.

use std::collections::BTreeSet;
use std::fmt;

/// The identity of a store cluster.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Cluster {
    /// An etcd cluster ID.
    Id(u64),
    /// A Consul cluster. It has no ID, so the addresses of its servers identify it.
    Servers(BTreeSet<String>),
}

impl Cluster {
    fn is(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Id(one), Self::Id(other)) => one == other,
            // Consul clusters are compared by their server lists. Servers can be replaced, so two
            // lists count as the same cluster if they share at least half of the longer list. A
            // lower threshold would be wrong: if X of [X, Y, Z] is reinstalled as its own cluster
            // [X], the two lists still share one of three.
            (Self::Servers(one), Self::Servers(other)) => {
                one.intersection(other).count() * 2 >= one.len().max(other.len())
            }
            (Self::Id(_), Self::Servers(_)) | (Self::Servers(_), Self::Id(_)) => false,
        }
    }
}

impl fmt::Display for Cluster {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(out, "cluster {id:x}"),
            Self::Servers(all) => {
                let all = Vec::from_iter(all.iter().map(String::as_str)).join(" ");
                write!(
                    out,
                    "the cluster with the servers [{}]",
                    crate::text::shorten(all.as_bytes())
                )
            }
        }
    }
}

/// Decides which store cluster to trust, if the configured endpoints belong to different ones.
///
/// It holds the state of each endpoint, in configuration order. Each endpoint counts as one vote
/// for its cluster, and the cluster with the most votes wins. A vote for the winner stays even if
/// its endpoint later moves to another cluster.
pub(super) struct Votes(Vec<Endpoint>);

#[derive(Clone)]
struct Endpoint {
    label: String,
    vote: Option<Cluster>,
    /// The cluster that the endpoint last reported.
    named: Option<Cluster>,
    /// The cluster exactly as this endpoint last reported it, kept to detect a repeated response.
    /// The field `named` starts as the same value, but is updated when other endpoints report a
    /// newer Consul server list.
    answer: Option<Cluster>,
}

impl Votes {
    pub(super) fn new(labels: impl Iterator<Item = String>) -> Self {
        let endpoint = |label| Endpoint {
            label,
            vote: None,
            named: None,
            answer: None,
        };
        Self(labels.map(endpoint).collect())
    }

    /// Keeps the choice of store cluster across a configuration reload. If a majority of the old
    /// endpoints belonged to one cluster, that cluster stays in use.
    pub(super) fn inherit(&mut self, last: &Self) {
        let labels =
            |votes: &Self| Vec::from_iter(votes.0.iter().map(|endpoint| endpoint.label.clone()));
        let is_unchanged = labels(self) == labels(last);
        let settled = last
            .chosen()
            .filter(|cluster| last.votes_for(cluster) * 2 > last.0.len());
        for endpoint in &mut self.0 {
            if let Some(known) = last
                .0
                .iter()
                .find(|earlier| earlier.label == endpoint.label)
            {
                *endpoint = Endpoint {
                    answer: None,
                    ..known.clone()
                };
            }
            if !is_unchanged && let Some(chosen) = settled {
                endpoint.vote = Some(chosen.clone());
            }
        }
    }

    pub(super) fn record(&mut self, number: usize, cluster: &Cluster) {
        let last = self.0[number].answer.replace(cluster.clone());
        if matches!(cluster, Cluster::Servers(_)) && last.as_ref() == Some(cluster) {
            // A partitioned server repeats its old server list, which must not replace a newer one.
            return;
        }
        if !self.is_trusted(self.0[number].vote.as_ref()) {
            self.0[number].vote = Some(cluster.clone());
        }
        self.0[number].named = Some(cluster.clone());
        if let Cluster::Servers(_) = cluster {
            self.follow_servers(cluster);
        }
    }

    /// Stops counting an endpoint towards any cluster's majority, until it next reports which
    /// cluster it belongs to.
    pub(super) fn withdraw(&mut self, number: usize) {
        self.0[number].vote = None;
    }

    /// Keeps track of a Consul cluster whose servers get replaced. Consul has no cluster ID, so a
    /// cluster is identified by its list of servers. `cluster` is the list that an endpoint has
    /// just reported.
    ///
    /// - If servers are replaced one by one, the new list overlaps with the old one. Every saved
    ///   list that still counts as the same cluster is updated to the new list.
    /// - If all servers are replaced at once, there is no overlap. So once most endpoints report
    ///   the new cluster, the votes of all endpoints move to it.
    fn follow_servers(&mut self, cluster: &Cluster) {
        let naming = self
            .0
            .iter()
            .flat_map(|endpoint| &endpoint.named)
            .filter(|named| named.is(cluster));
        let is_named_by_most = naming.count() * 2 > self.0.len();
        for endpoint in &mut self.0 {
            if is_named_by_most {
                endpoint.vote = Some(cluster.clone());
            }
            let known = endpoint.vote.iter_mut().chain(&mut endpoint.named);
            known
                .filter(|known| known.is(cluster))
                .for_each(|known| known.clone_from(cluster));
        }
    }

    /// Returns whether this endpoint has responded and the chosen cluster has an absolute majority,
    /// so that outstanding responses cannot change the choice.
    pub(super) fn is_settled_for(&self, number: usize) -> bool {
        let has_majority = |cluster| self.votes_for(cluster) * 2 > self.0.len();
        self.0[number].named.is_some() && self.chosen().is_some_and(has_majority)
    }

    /// Returns whether the endpoint is known to belong to the chosen cluster.
    pub(super) fn is_ours(&self, number: usize) -> bool {
        self.is_trusted(self.0[number].named.as_ref())
    }

    /// Returns an error message if the endpoint has reported a cluster that is not the chosen one.
    pub(super) fn refusal(&self, number: usize) -> Option<String> {
        (self.0[number].named.is_some() && !self.is_ours(number)).then(|| self.describe())
    }

    /// Returns an error message if any endpoint has reported a cluster that is not the chosen one.
    pub(super) fn conflict(&self) -> Option<String> {
        (0..self.0.len()).find_map(|number| self.refusal(number))
    }

    fn describe(&self) -> String {
        let mut clusters: Vec<(&Cluster, Vec<&str>)> = Vec::new();
        for Endpoint { label, named, .. } in &self.0 {
            let Some(named) = named else { continue };
            match clusters.iter_mut().find(|(known, _)| known.is(named)) {
                Some((_, labels)) => labels.push(label),
                None => clusters.push((named, vec![label])),
            }
        }
        let clusters = clusters
            .iter()
            .map(|(cluster, labels)| format!("{cluster} answers at {}", labels.join(" and ")));
        let clusters = Vec::from_iter(clusters).join(", ");
        let used = self.chosen().map_or("no endpoint".to_owned(), |cluster| {
            format!("only {cluster}")
        });
        format!(
            "an endpoint belongs to another cluster: {clusters}; {used} is used; correct the \
             endpoints. If the store was restored or replaced, stop the daemons on all hosts \
             before you start any (stores.md#restore-the-store)"
        )
    }

    fn is_trusted(&self, cluster: Option<&Cluster>) -> bool {
        cluster
            .zip(self.chosen())
            .is_some_and(|(cluster, chosen)| cluster.is(chosen))
    }

    fn chosen(&self) -> Option<&Cluster> {
        let best = self.votes().max_by_key(|cluster| self.votes_for(cluster))?;
        let ties =
            |other: &Cluster| !other.is(best) && self.votes_for(other) == self.votes_for(best);
        (!self.votes().any(ties)).then_some(best)
    }

    fn votes_for(&self, cluster: &Cluster) -> usize {
        self.votes().filter(|vote| vote.is(cluster)).count()
    }

    fn votes(&self) -> impl Iterator<Item = &Cluster> {
        self.0.iter().flat_map(|endpoint| &endpoint.vote)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates `Votes` with one endpoint for each character of `labels`.
    fn votes(labels: &str) -> Votes {
        Votes::new(labels.chars().map(String::from))
    }

    /// Records the space-separated `answers`, and returns the labels of the endpoints in the chosen
    /// cluster. Each answer is an endpoint's label, followed by a numeric etcd cluster ID or by one
    /// letter for each Consul server.
    fn ours(votes: &mut Votes, answers: &str) -> String {
        for (label, name) in answers.split(' ').map(|answer| answer.split_at(1)) {
            let servers = Cluster::Servers(name.chars().map(String::from).collect());
            let number = votes
                .0
                .iter()
                .position(|endpoint| endpoint.label == label)
                .unwrap();
            votes.record(number, &name.parse().map_or(servers, Cluster::Id));
        }
        let ours = (0..votes.0.len()).filter(|number| votes.is_ours(*number));
        ours.map(|number| &*votes.0[number].label).collect()
    }

    #[test]
    fn cluster_with_most_endpoint_votes_is_chosen() {
        for (case, answers, expected) in [
            ("the others are down", "A1", "A"),
            ("a tie", "A1 B2", ""),
            ("the first is outvoted", "A1 B2 C2", "BC"),
            ("a tie is mended", "A1 B2 A2", "AB"),
            ("a member is set up anew", "A1 B1 A2", "B"),
            ("and joins again", "A1 B1 A2 A1", "AB"),
            ("all are set up anew", "A1 B1 A2 B2 C2", ""),
            ("a server is alone, and still listed", "Ax Bxyz Cxyz", "BC"),
            (
                "servers are replaced in turn",
                "Axyz Bxyz Auyz Auvz Auvw",
                "AB",
            ),
            ("servers are replaced at once", "Axyz Bxyz Auvw Buvw", "AB"),
            ("one of two servers leaves", "Axy Bxy Ax", "AB"),
            (
                "a server that is cut off keeps its old list",
                "Axyz Bxyz Buyz Axyz Buvz",
                "AB",
            ),
        ] {
            assert_eq!(ours(&mut votes("ABC"), answers), expected, "{case}");
        }
    }

    #[test]
    fn config_reload_keeps_chosen_cluster_and_can_resolve_a_tie() {
        for (before, labels, after, expected) in [
            ("A1 B1", "DEF", "D2 E2 F1", "F"),
            ("A1 B2", "B", "B2", "B"),
            ("A1", "ABC", "B2 C2", "BC"),
            ("A1", "CBA", "B2 C2", "CB"),
        ] {
            let (mut last, mut next) = (votes("ABC"), votes(labels));
            ours(&mut last, before);
            next.inherit(&last);
            assert_eq!(ours(&mut next, after), expected, "{before}, {after}");
        }
    }
}
