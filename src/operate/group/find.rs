//! Pure: finds the groups that `status` is asked for: by their names, a virtual IP, or the host that leads them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::view::GroupView;
use crate::operate::pick;

/// The groups that were asked for.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Found {
    /// Their trigger keys.
    pub(crate) groups: BTreeSet<String>,
    /// Whether a host was named, which may lead many groups.
    pub(crate) has_host: bool,
}

/// Returns the groups that have one of these names: a trigger key or its last part, a virtual IP, or the
/// trigger value of the leader.
///
/// # Errors
/// When a name means nothing, with the groups that there are.
pub(crate) fn find(groups: &[GroupView], names: &[String]) -> Result<Found, String> {
    let keys: Vec<&str> = groups.iter().map(|group| group.group.as_str()).collect();
    let mut found = Found::default();
    for name in names {
        let address: Option<IpAddr> = name.parse().ok();
        let has_address =
            |group: &&GroupView| address.is_some_and(|address| group.addresses.contains(&address));
        let named = match pick::named(&keys, std::slice::from_ref(name)) {
            Ok(named) => named,
            Err(_) if groups.iter().any(|group| has_address(&group)) => {
                let having = groups.iter().filter(has_address);
                having.map(|group| group.group.as_str()).collect()
            }
            Err(_) if groups.iter().any(|group| group.host(name).is_some()) => {
                found.has_host = true;
                let led = groups
                    .iter()
                    .filter(|group| group.leader.as_ref() == Some(name));
                led.map(|group| group.group.as_str()).collect()
            }
            Err(why) => return Err(why),
        };
        found.groups.extend(named.into_iter().map(str::to_owned));
    }
    Ok(found)
}
