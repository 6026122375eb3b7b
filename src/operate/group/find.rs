//! Pure: finds the groups that `status` is asked for: by their names, a virtual IP, or the host that leads them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::view::GroupView;
use crate::operate::pick::{self, Named};

impl Named for GroupView {
    fn key(&self) -> &str {
        &self.group
    }

    fn has_vip(&self, vip: IpAddr) -> bool {
        self.addresses.contains(&vip)
    }
}

/// Keeps the groups that have one of these names, or are led by a host with that name. Keeps all
/// if there is no name. Returns whether a host was named.
///
/// # Errors
/// When a name means nothing, with the groups that there are.
pub(crate) fn keep_named(groups: &mut Vec<GroupView>, names: &[String]) -> Result<bool, String> {
    let (mut keys, mut hosts) = (BTreeSet::new(), Vec::new());
    for name in names {
        match pick::named(groups, std::slice::from_ref(name)) {
            Ok(named) => keys.extend(named.iter().map(|view| view.group.clone())),
            Err(_) if groups.iter().any(|view| view.host(name).is_some()) => hosts.push(Some(name)),
            Err(why) => return Err(why),
        }
    }
    groups.retain(|view| {
        names.is_empty() || keys.contains(&view.group) || hosts.contains(&view.leader.as_ref())
    });
    Ok(!hosts.is_empty())
}
