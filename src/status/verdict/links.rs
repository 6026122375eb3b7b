//! Pure: which servers of the store hear each other, by what the daemons on their machines have tried.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The state of the link from a daemon's machine to another server. Clearer faults compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Link {
    Open,
    /// The server does not answer this daemon at all. It may be off.
    Unreached,
    /// Its port for other servers answers, but a connection that the two servers already have passes nothing.
    Stuck,
    /// The server answers this daemon, but that port does not.
    Closed,
}

/// The links of one server, by the names of the others.
pub(crate) type Links = BTreeMap<String, Link>;

/// Returns the state of the link between two servers that are up; `None` if nobody has tried it.
pub(super) fn between(one: &str, other: &str, tried: &BTreeMap<&str, &Links>) -> Option<Link> {
    let ends = [(one, other), (other, one)].map(|(from, to)| tried.get(from)?.get(to).copied());
    if ends == [Some(Link::Unreached); 2] {
        return Some(Link::Closed);
    }
    // `Open` wins over `Unreached`: one end has not yet noticed that the other machine is back.
    [Link::Closed, Link::Stuck, Link::Open, Link::Unreached]
        .into_iter()
        .find(|link| ends.contains(&Some(*link)))
}
