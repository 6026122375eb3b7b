//! Pure: decides how a machine without etcd data becomes a cluster member.
//!
//! Two etcd clusters would elect two leaders for the VIP. A new cluster is therefore bootstrapped
//! only from the first `init`'s files, on a machine that has never joined, and only if every other
//! machine has shown that it runs no cluster. A member that has lost its data has forgotten its
//! Raft votes, so it never rejoins under its old ID: it is removed and added as a new member.
//!
//! A reinstalled machine looks as if it had never joined. With a file from the first `init`, it
//! therefore starts a second cluster if etcd is stopped on all other machines.

use serde::Deserialize;

use super::site::JoinFile;

/// An etcd member, as returned by `/members` on the peer port.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(default)]
pub(super) struct Member {
    pub(super) id: u64,
    pub(super) name: String,
    #[serde(rename = "peerURLs")]
    pub(super) peer_urls: Vec<String>,
    #[serde(rename = "clientURLs")]
    client_urls: Vec<String>,
}

/// The result of requesting the member list from another machine's etcd peer port.
#[derive(Clone, Debug)]
pub(super) enum PeerResponse {
    Members(Vec<Member>),
    /// The connection was refused: the machine is up, but runs no etcd member.
    Closed,
    /// The request failed for a reason other than a refused connection, such as a timeout, so the
    /// machine may be running etcd. Contains a message that names the machine and the error.
    Unknown(String),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Wait for the listed machines, which may already run a cluster.
    Wait(Vec<String>),
    Remove(Member),
    Add,
    /// Start the member with these `ETCD_INITIAL_CLUSTER*` settings.
    Start(String),
}

impl Member {
    /// Returns whether the member has ever been part of a quorum. It has if it lists client URLs,
    /// which it can publish only through the Raft log.
    pub(super) const fn has_served(&self) -> bool {
        !self.client_urls.is_empty()
    }
}

/// Returns the next step towards membership, given the other machines' `responses`. With
/// `is_first_time` (`--first-time`), the operator asserts that unreachable machines have never
/// joined.
pub(super) fn next(join: &JoinFile, responses: &[PeerResponse], is_first_time: bool) -> Step {
    let (mut clusters, mut unknown) = (Vec::new(), Vec::new());
    for (machine, response) in join.others().zip(responses) {
        match response {
            PeerResponse::Members(all) if all.iter().any(Member::has_served) => clusters.push(all),
            PeerResponse::Unknown(why) if !is_first_time => unknown.push(why.clone()),
            PeerResponse::Members(_) | PeerResponse::Closed
                if join.has_cluster && !is_first_time =>
            {
                unknown.push(machine.name.clone())
            }
            PeerResponse::Members(_) | PeerResponse::Closed | PeerResponse::Unknown(_) => {}
        }
    }
    let Some(members) = clusters.first() else {
        return if unknown.is_empty() {
            Step::Start(new_cluster(join))
        } else {
            Step::Wait(unknown)
        };
    };
    let url = join.peer_url();
    let is_here = |member: &Member| member.peer_urls.contains(&url);
    // Search the member lists of all machines, because any one of them may be stale.
    let mut listed = clusters.iter().copied().flatten();
    if let Some(old) = listed.find(|member| {
        member.name == join.machine.name && (member.has_served() || !is_here(member))
    }) {
        return Step::Remove(old.clone());
    }
    // Match by peer URL, because a member that was added but has not started yet has no name.
    if !members
        .iter()
        .any(|member| is_here(member) && !member.has_served())
    {
        return Step::Add;
    }
    let entries = members.iter().flat_map(|member| {
        // Build the `NAME=URL` entries of `ETCD_INITIAL_CLUSTER`. The other members' IDs can stand
        // in for their names, because etcd compares only the peer URLs.
        let name = if is_here(member) {
            join.machine.name.clone()
        } else {
            format!("{:x}", member.id)
        };
        member
            .peer_urls
            .iter()
            .map(move |url| format!("{name}={url}"))
    });
    Step::Start(first_start("existing", entries))
}

pub(super) fn new_cluster(join: &JoinFile) -> String {
    let machines = join.site.machines.iter();
    first_start(
        "new",
        machines.map(|machine| format!("{}={}", machine.name, join.site.peer_url(machine))),
    )
}

fn first_start(state: &str, members: impl Iterator<Item = String>) -> String {
    let members = Vec::from_iter(members).join(",");
    format!("ETCD_INITIAL_CLUSTER_STATE={state}\nETCD_INITIAL_CLUSTER={members}\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::PeerResponse::{Closed, Members, Unknown};
    use super::*;

    /// Returns the next step for the first of three machines, given the responses of the other two.
    fn step(responses: [PeerResponse; 2], is_first_time: bool) -> Step {
        next(&first_file(), &responses, is_first_time)
    }

    fn first_file() -> JoinFile {
        let machines = [1, 2, 3].map(|number| json!({"name": format!("m{number}"), "address": format!("10.0.0.{number}"), "is_witness": false, "groups": []}));
        let site =
            json!({"format": 1, "token": "t", "etcd_port": 1, "machines": machines, "ca": ""});
        let join = json!({"machine": machines[0], "site": site, "certificate": "", "key": ""});
        serde_json::from_value(join).unwrap()
    }

    #[test]
    fn new_etcd_cluster_is_not_bootstrapped_just_because_existing_members_refuse_connections() {
        let join = JoinFile {
            has_cluster: true,
            ..first_file()
        };
        assert_eq!(
            next(&join, &[Closed, Closed], false),
            Step::Wait(vec!["m2".into(), "m3".into()])
        );
        assert!(matches!(
            next(&join, &[Closed, Closed], true),
            Step::Start(_)
        ));
    }

    fn member(id: u64, name: &str, has_served: bool) -> Member {
        Member {
            id,
            name: name.to_owned(),
            peer_urls: vec![format!("https://10.0.0.{id}:2")],
            client_urls: Vec::from_iter(has_served.then(String::new)),
        }
    }

    fn cluster_with(own: Member) -> PeerResponse {
        Members(vec![own, member(2, "m2", true)])
    }

    #[test]
    fn new_etcd_cluster_is_created_only_after_ruling_out_an_existing_one() {
        let (waiting, off) = (
            || Members(vec![member(2, "m2", false)]),
            || Unknown("m3".to_owned()),
        );
        let begins = |step| matches!(step, Step::Start(settings) if settings.contains("STATE=new"));
        assert!(begins(step([Closed, Closed], false)));
        assert!(begins(step([waiting(), Closed], false)));
        assert!(begins(step([waiting(), off()], true)));
        for other in [Closed, waiting()] {
            assert_eq!(
                step([other, off()], false),
                Step::Wait(vec!["m3".to_owned()])
            );
        }
        assert_eq!(
            step([waiting(), cluster_with(member(3, "m3", true))], true),
            Step::Add
        );
    }

    #[test]
    fn stale_etcd_member_is_removed_before_its_machine_rejoins() {
        for old in [
            member(1, "m1", true),
            member(9, "m1", true),
            member(9, "m1", false),
        ] {
            let behind = cluster_with(member(1, "m1", false));
            assert_eq!(
                step([behind, cluster_with(old.clone())], true),
                Step::Remove(old)
            );
        }
    }

    #[test]
    fn registered_etcd_member_that_never_ran_starts_without_being_added_again() {
        let settings = "ETCD_INITIAL_CLUSTER_STATE=existing\nETCD_INITIAL_CLUSTER=m1=https://10.0.0.1:2,2=https://10.0.0.2:2\n";
        for name in ["m1", ""] {
            assert_eq!(
                step([cluster_with(member(1, name, false)), Closed], false),
                Step::Start(settings.to_owned())
            );
        }
    }
}
