//! Tests of endpoints that belong to different clusters.

use libtest_mimic::Trial;

use crate::agent::Agent;
use crate::{clusters, trial};

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "daemon_uses_the_cluster_that_most_endpoints_belong_to",
            async || {
                let [ours, stranger] = [Agent::server(), Agent::server()];
                let by_name = ours.url().replace("127.0.0.1", "localhost");
                clusters::most_endpoints_count([&ours.url(), &by_name], &stranger.url());
            },
        ),
        trial(
            "daemon_uses_no_cluster_when_endpoints_are_split_evenly_between_two",
            async || {
                let [one, other] = [Agent::server(), Agent::server()];
                clusters::none_counts_in_a_tie([&one.url(), &other.url()]);
            },
        ),
    ]
}
