//! Pure: determines which store servers can reach each other, from the port probes of the daemons
//! on their machines.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The state of the network link from a daemon's machine to another store server. More definite
/// faults compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Link {
    Open,
    /// The other server does not respond to this daemon at all, and may be off.
    Unreached,
    /// The other server's peer port accepts new connections, but an existing connection between the
    /// two servers is stuck in retransmissions.
    Stuck,
    /// The other server responds to this daemon on its client port, but its peer port is
    /// unreachable.
    Closed,
}

/// The state of one store server's links, keyed by the name of the server at the other end.
pub(crate) type Links = BTreeMap<String, Link>;

/// Combines the results from both ends of the link between two running servers. Returns `None` if
/// neither end has tested it.
pub(super) fn between(one: &str, other: &str, tried: &BTreeMap<&str, &Links>) -> Option<Link> {
    let ends = [(one, other), (other, one)].map(|(from, to)| tried.get(from)?.get(to).copied());
    if ends == [Some(Link::Unreached); 2] {
        return Some(Link::Closed);
    }
    // If the two ends disagree, return the first match in this list. `Open` precedes `Unreached`,
    // because one end may not have noticed yet that the other machine is back.
    [Link::Closed, Link::Stuck, Link::Open, Link::Unreached]
        .into_iter()
        .find(|link| ends.contains(&Some(*link)))
}
