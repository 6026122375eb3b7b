//! Pure: finds the groups that an operator names.

use super::text::one_line;

/// How many groups are listed at most if none has the name.
const LISTED: usize = 10;

/// Returns which of `groups`, which are trigger keys, have one of these names: a trigger key, or the last
/// part of one.
///
/// # Errors
/// When no group has one of the names, with the groups that there are.
pub(super) fn named<'a>(groups: &[&'a str], names: &[String]) -> Result<Vec<&'a str>, String> {
    let mut picked = Vec::new();
    for name in names {
        if let Some(group) = groups.iter().find(|group| **group == name.as_str()) {
            picked.push(*group);
            continue;
        }
        let ends_so = |group: &&&str| {
            let rest = group.strip_suffix(name.as_str());
            rest.is_some_and(|rest| rest.ends_with('/'))
        };
        let before = picked.len();
        picked.extend(groups.iter().filter(ends_so));
        if picked.len() == before {
            return Err(unknown(groups, name));
        }
    }
    Ok(picked)
}

fn unknown(groups: &[&str], name: &str) -> String {
    let similar = groups.iter().min_by_key(|group| difference(group, name));
    let similar = similar.filter(|group| difference(group, name) <= name.chars().count() / 2);
    let what = format!(
        "no group of this configuration is called {}",
        one_line(name)
    );
    match similar {
        Some(similar) => format!("{what}; did you mean {similar}?"),
        None => format!("{what}; there are: {}", listed(groups, LISTED)),
    }
}

/// Returns the first groups of a list as text, and how many there are beside them.
pub(crate) fn listed(groups: &[&str], most: usize) -> String {
    let shown: Vec<&str> = groups.iter().take(most).copied().collect();
    match groups.len().saturating_sub(most) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

/// Returns how many letters differ between a name and the end of a trigger key that has as many parts.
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

    fn pick(names: &[&str]) -> Result<Vec<&'static str>, String> {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        named(&GROUPS, &names)
    }

    #[test]
    fn a_group_is_named_by_its_key_or_the_end_of_it() {
        assert_eq!(pick(&["vip/web"]).unwrap(), ["vip/web"]);
        assert_eq!(pick(&["web"]).unwrap(), ["vip/web", "old/web"]);
        let both = ["web", "vip/web"];
        assert_eq!(named(&both, &["web".to_owned()]).unwrap(), ["web"]);
        assert_eq!(
            pick(&["db", "mail/leader"]).unwrap(),
            ["vip/db", "service/mail/leader"]
        );
    }

    #[test]
    fn who_mistypes_a_group_is_told_which_there_are() {
        let why = |name| pick(&[name]).unwrap_err();
        assert!(why("bd").ends_with("there are: vip/web, vip/db, old/web, service/mail/leader"));
        assert!(
            why("vip/wbe").ends_with("did you mean vip/web?"),
            "{}",
            why("vip/wbe")
        );
        assert!(why("").contains("there are"), "{}", why(""));
        assert_eq!(listed(&GROUPS, 2), "vip/web, vip/db and 2 more");
        assert!(named(&[], &["web".to_owned()]).is_err());
    }
}
