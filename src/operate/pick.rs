//! Pure: resolves the group names on an operator's command line.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use super::text::one_line;
use crate::config::Group;

/// The maximum number of groups listed in the error for an unknown group name.
const MAX_LISTED_GROUPS: usize = 10;

/// A group that an operator can name.
pub(crate) trait Named {
    /// Returns the trigger key.
    fn key(&self) -> &str;

    /// Returns the group's name under `groups:` in its config file, if that is known.
    fn entry(&self) -> Option<&str> {
        None
    }

    /// Returns whether the group is known to have this VIP.
    fn has_vip(&self, vip: IpAddr) -> bool;
}

impl Named for Arc<Group> {
    fn key(&self) -> &str {
        self.name()
    }

    fn entry(&self) -> Option<&str> {
        self.entry.as_deref()
    }

    fn has_vip(&self, vip: IpAddr) -> bool {
        self.unmanaged.contains(&vip) || self.addresses().contains(&vip)
    }
}

/// A group of which only the trigger key is known.
impl Named for String {
    fn key(&self) -> &str {
        self
    }

    fn has_vip(&self, _: IpAddr) -> bool {
        false
    }
}

/// Returns the groups that match one of `names`, or all groups if `names` is empty. A name is a
/// trigger key, a VIP or, failing those, an entry's name or the last path segments of a trigger key.
///
/// # Errors
///
/// Fails with a suggestion or a list of the existing groups if a name matches no group.
pub(super) fn named<'a, G: Named>(groups: &'a [G], names: &[String]) -> Result<Vec<&'a G>, String> {
    let mut picked = BTreeSet::new();
    for name in names {
        let (vip, end) = (name.parse().ok(), format!("/{name}"));
        let is_exact =
            |group: &&G| group.key() == name || vip.is_some_and(|vip| group.has_vip(vip));
        let mut keys = Vec::from_iter(groups.iter().filter(is_exact).map(G::key));
        if keys.is_empty() {
            let is_short = |group: &&G| group.entry() == Some(name) || group.key().ends_with(&end);
            keys.extend(groups.iter().filter(is_short).map(G::key));
        }
        if keys.is_empty() {
            return Err(unknown(&Vec::from_iter(groups.iter().map(G::key)), name));
        }
        picked.extend(keys);
    }
    let is_picked = |group: &&G| names.is_empty() || picked.contains(group.key());
    Ok(groups.iter().filter(is_picked).collect())
}

fn unknown(groups: &[&str], name: &str) -> String {
    let similar = groups.iter().min_by_key(|group| difference(group, name));
    let similar = similar.filter(|group| difference(group, name) <= name.chars().count() / 2);
    let what = format!("no group named {} in this configuration", one_line(name));
    match similar {
        Some(similar) => format!("{what}; did you mean {similar}?"),
        None => format!(
            "{what}; known groups: {}",
            listed(groups, MAX_LISTED_GROUPS)
        ),
    }
}

/// Joins the first `max` group names with commas, and appends "and N more" for the rest.
pub(crate) fn listed(groups: &[&str], max: usize) -> String {
    let shown: Vec<&str> = groups.iter().take(max).copied().collect();
    match groups.len().saturating_sub(max) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

/// Returns the edit distance between `name` and the same number of trailing path segments of the
/// trigger key `group`.
fn difference(group: &str, name: &str) -> usize {
    let parts = name.matches('/').count() + 1;
    let start = group.rmatch_indices('/').nth(parts - 1);
    let end = start.map_or(group, |(slash, _)| &group[slash + 1..]);
    strsim::levenshtein(end, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUPS: [&str; 4] = ["vip/web", "vip/db", "old/web", "service/mail/leader"];

    fn pick(names: &[&str]) -> Result<Vec<String>, String> {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        let groups = GROUPS.map(str::to_owned);
        Ok(named(&groups, &names)?.into_iter().cloned().collect())
    }

    #[test]
    fn group_is_selected_by_trigger_key_or_its_suffix() {
        assert_eq!(pick(&["vip/web"]).unwrap(), ["vip/web"]);
        assert_eq!(pick(&["web"]).unwrap(), ["vip/web", "old/web"]);
        let both = ["web", "vip/web"].map(str::to_owned);
        assert_eq!(named(&both, &["web".to_owned()]).unwrap(), ["web"]);
        assert_eq!(
            pick(&["db", "mail/leader"]).unwrap(),
            ["vip/db", "service/mail/leader"]
        );
    }

    #[test]
    fn unknown_group_name_error_suggests_existing_groups() {
        let why = |name| pick(&[name]).unwrap_err();
        assert!(why("bd").ends_with("known groups: vip/web, vip/db, old/web, service/mail/leader"));
        assert!(
            why("vip/wbe").ends_with("did you mean vip/web?"),
            "{}",
            why("vip/wbe")
        );
        assert!(why("").contains("known groups"), "{}", why(""));
        assert_eq!(listed(&GROUPS, 2), "vip/web, vip/db and 2 more");
        assert!(named::<String>(&[], &["web".to_owned()]).is_err());
    }
}
