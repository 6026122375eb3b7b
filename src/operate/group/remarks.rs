//! Pure: builds the remarks in `status` about faults that the sessions reveal, and about why this
//! host is not the leader.

use std::collections::{BTreeMap, BTreeSet};

use super::data::HostData;
use super::view::{GroupView, HostRole};
use crate::operate::text::{seconds, sentence, since_when};
use crate::status::verdict::{Kind, Reason, State};

/// Detects two faults: the store key that names the leader has been overwritten, or several hosts
/// use the same name. `written` is that key's current value.
pub(crate) fn session_faults(
    view: &GroupView,
    written: Option<&str>,
    parts: &BTreeMap<String, HostData>,
) -> Vec<Reason> {
    let mut reasons = Vec::new();
    if let (Some(leader), Some(written)) = (&view.leader, written)
        && leader != written
    {
        let what = format!(
            "the leader is {leader}, but the trigger key contains {written}; the key was overwritten, or vip-manager uses a different trigger value"
        );
        reasons.push(State::AtRisk.because(
            Kind::KeyOverwritten,
            what,
            "stop any other program that writes this key; the leader restores the value",
        ));
    }
    for (value, part) in parts {
        let nodes =
            BTreeSet::from_iter(part.sessions.iter().filter_map(|(_, node)| node.as_deref()));
        if nodes.len() > 1 {
            let what = format!(
                "several hosts use the name {value}, on the nodes {}",
                Vec::from_iter(nodes).join(", ")
            );
            reasons.push(State::AtRisk.because(
                Kind::SameName,
                what,
                "give each host a unique trigger-value",
            ));
        }
    }
    reasons
}

/// Returns a sentence that explains why this host is not the leader, preferably with the reason
/// that its daemon reports.
pub(crate) fn why_not_leader(view: &GroupView) -> Option<String> {
    let here = view.here()?;
    let why = match &view.daemon {
        Some(daemon) => {
            let why = sentence(daemon.why.as_ref()?);
            match daemon.lock_delay_left_ms {
                // This host is waiting for a lost leader's lease to run out. Do not suggest
                // `failover --force` here, because a separate remark does so whenever the group has
                // no leader.
                Some(left) if daemon.unlisted_wait_left_ms.is_some() => format!(
                    "waiting for the unreachable previous leader's lease to expire (this host is not one of its voters), about {} left",
                    seconds(left)
                ),
                Some(left) => format!("{why}, about {} left", seconds(left)),
                None => since_when(&why, daemon.why_since.as_deref().unwrap_or_default()),
            }
        }
        None if here.role == HostRole::Leader => return None,
        None if here.role == HostRole::Missing => "no response from the local daemon".to_owned(),
        None if !here.fit => here.health.clone(),
        None => format!("{} is the leader", view.leader.as_ref()?),
    };
    Some(format!(
        "{} (this host) is not the leader: {why}",
        here.host
    ))
}

/// The most likely explanation for a host that appears in other groups but not in this one.
pub(crate) const NOT_IN_GROUP: &str = "not in this group, probably because it lacks the group's config file or needs a reload; run `vip-elector status` on that host";
