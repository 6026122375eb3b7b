//! Pure: which cluster counts, if the endpoints of a store name different ones.
//!
//! Each endpoint has one vote, and the cluster with the most votes counts; in a tie, none does. So hosts with the same endpoints
//! agree, in whatever order they name them. A vote for the cluster that counts stays when its endpoint dies or names another
//! one: the leader may still be there. Only a follower's votes move with their endpoints, because Patroni does.

use std::collections::BTreeSet;
use std::fmt;

/// What tells one cluster from another.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Cluster {
    /// etcd's id.
    Id(u64),
    /// The addresses of Consul's servers. It has no id.
    Servers(BTreeSet<String>),
}

impl Cluster {
    fn is(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Id(one), Self::Id(other)) => one == other,
            // Servers come and go. One of three is too few: a cluster still lists a server that was set up anew, alone.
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

/// The endpoints, in the order of the configuration.
pub(super) struct Votes(Vec<Endpoint>);

#[derive(Clone)]
struct Endpoint {
    label: String,
    vote: Option<Cluster>,
    /// The cluster that it has last named.
    named: Option<Cluster>,
    /// Its last answer itself. The list of servers in `named` follows those of the other endpoints.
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

    /// Goes on from the votes before a reload, so that a cluster which most endpoints have named still counts.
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
            // A server that is cut off repeats an old list, which must not replace a newer one.
            return;
        }
        if !self.counts(self.0[number].vote.as_ref()) {
            self.0[number].vote = Some(cluster.clone());
        }
        self.0[number].named = Some(cluster.clone());
        if let Cluster::Servers(_) = cluster {
            self.follow_servers(cluster);
        }
    }

    /// Frees an endpoint to vote for the next cluster that it names.
    pub(super) fn withdraw(&mut self, number: usize) {
        self.0[number].vote = None;
    }

    /// Keeps up with a Consul whose servers change: one by one, or all at once if most endpoints say so.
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

    /// Returns whether this endpoint has answered, and those that have not cannot change the choice.
    pub(super) fn is_settled_for(&self, number: usize) -> bool {
        let has_majority = |cluster| self.votes_for(cluster) * 2 > self.0.len();
        self.0[number].named.is_some() && self.chosen().is_some_and(has_majority)
    }

    /// Returns whether the endpoint is known to belong to the cluster that counts.
    pub(super) fn is_ours(&self, number: usize) -> bool {
        self.counts(self.0[number].named.as_ref())
    }

    /// Returns why the endpoint must not be used, if it is known to belong to a cluster that does not count.
    pub(super) fn refusal(&self, number: usize) -> Option<String> {
        (self.0[number].named.is_some() && !self.is_ours(number)).then(|| self.describe())
    }

    /// Returns why any endpoint must not be used.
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
        let used = self.chosen().map_or("none of them".to_owned(), |cluster| {
            format!("only {cluster}")
        });
        format!(
            "an endpoint belongs to another cluster: {clusters}; {used} is used; correct the \
             endpoints, or if the store was restored or replaced, \
             stop the daemons on all hosts before you start any (stores.md#restore-the-store)"
        )
    }

    fn counts(&self, cluster: Option<&Cluster>) -> bool {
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

    /// Each letter is an endpoint.
    fn votes(labels: &str) -> Votes {
        Votes::new(labels.chars().map(String::from))
    }

    /// Returns the endpoints that are ours after these answers. An answer is an endpoint, then an id or a letter for each server.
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
    fn the_cluster_with_the_most_votes_counts() {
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
    fn a_reload_keeps_the_cluster_and_may_end_a_tie() {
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
