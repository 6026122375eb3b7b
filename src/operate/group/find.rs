//! Pure: selects the groups that `status` shows, by group name, VIP or leader name.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::view::GroupView;
use crate::operate::pick::{self, Named};

impl Named for GroupView {
    fn key(&self) -> &str {
        &self.group
    }

    fn entry(&self) -> Option<&str> {
        self.entry.as_deref()
    }

    fn has_vip(&self, vip: IpAddr) -> bool {
        self.addresses.contains(&vip)
    }
}

/// Filters `groups` by `names`. A group name selects that group, and a host name selects the groups
/// that the host leads. Keeps all groups if `names` is empty. Returns whether any of the names is a
/// host name.
///
/// # Errors
///
/// Fails with a list of the existing groups if a name matches neither a group nor a host.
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
