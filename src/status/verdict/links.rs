//! Pure: determines which store servers can reach each other, from the port probes of the daemons
//! on their machines.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The result of probing the network path from one store server's machine to another store server.
/// The variants are ordered from no fault to the clearest evidence of a blocked port, so that `max`
/// picks the one to report.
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
    // Each of the two machines probes the other, and their results may differ. Take the result that
    // comes first in this list. A success (`Open`) beats no response (`Unreached`), because one
    // machine may not have noticed yet that the other is back.
    [Link::Closed, Link::Stuck, Link::Open, Link::Unreached]
        .into_iter()
        .find(|link| ends.contains(&Some(*link)))
}
