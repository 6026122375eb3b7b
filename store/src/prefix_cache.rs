//! Pure: caches the keys of all groups under one key prefix. The cache is updated from recursive
//! listings of the prefix, and reports which groups have changed.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

/// How many groups are updated in one step. The cache is unlocked between steps, so that elections
/// can read it.
const STEP: usize = 64;

/// The kind of server that a listing comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// Any server (a stale read), which may lag far behind the raft leader.
    Any,
    /// The raft leader. Its listing is accepted even if its index is lower than the cached one.
    Leader,
}

/// A key in a listing. Its content is decoded only if the key has changed, which is rare.
pub(crate) trait ListedKey {
    /// The decoded content that the cache stores for a key.
    type Content: Clone + PartialEq;

    /// Returns the full name of the key.
    fn name(&self) -> &str;

    /// Returns the index of the key's last change.
    fn index(&self) -> u64;

    /// Returns the content of the key, or why it cannot be read.
    fn content(&self) -> Result<Self::Content, String>;
}

/// The cached keys of all groups under one key prefix, as of the latest listing.
#[derive(Debug)]
pub(crate) struct PrefixCache<C> {
    /// The key prefix, with a trailing slash.
    key_prefix: String,
    /// The index of the newest listing; 0 before the first one.
    index: u64,
    /// How many times the index has gone backwards, which happens when the store is restored from a
    /// snapshot.
    falls: u64,
    /// How many listings have been recorded.
    listings: u64,
    /// The groups by the last part of their trigger keys.
    groups: BTreeMap<String, Group<C>>,
}

/// The cached keys of one group.
#[derive(Debug)]
struct Group<C> {
    /// How many groups of this process use this trigger key.
    members: usize,
    key: Option<Known<C>>,
    /// The store index at which the group's lock key (the trigger key) last changed; 0 until the
    /// prefix has been read for the first time.
    key_at: u64,
    below: Vec<Known<C>>,
    below_at: u64,
    /// Whether the listing being applied has changed the trigger key. `below_is_new` is the same
    /// for the keys below it.
    key_is_new: bool,
    below_is_new: bool,
}

#[derive(Debug)]
struct Known<C> {
    /// The full name of the key.
    key: String,
    content: C,
    /// The store index of the key's last modification.
    index: u64,
    /// The sequence number of the last recursive read of the prefix that returned this key. Used to
    /// detect deleted keys.
    listing: u64,
}

/// A listing that is being applied to the cache in steps. All keys of one group are updated in the
/// same step.
#[derive(Debug)]
pub(crate) struct Update<'a, L> {
    index: u64,
    source: Source,
    /// The keys that the store returned, sorted by group, as `(group name, is_below, key)`.
    ///
    /// `is_below` is true for a key nested under the group's own key. For example, with the prefix
    /// `vip/`, the key `vip/web` yields `("web", false, ..)`, and `vip/web/drain/a` yields
    /// `("web", true, ..)`.
    entries: Vec<(&'a str, bool, &'a L)>,
    /// The last group that was updated.
    last: Option<String>,
    /// The changes found by the steps so far.
    pub(crate) changes: ListingChanges,
}

impl<'a, L: ListedKey> Update<'a, L> {
    /// Prepares an update from a listing of all keys under `key_prefix`.
    pub(crate) fn new(key_prefix: &str, index: u64, entries: &'a [L], source: Source) -> Self {
        let of_group = |listed: &'a L| {
            let rest = listed.name().strip_prefix(key_prefix)?;
            Some(match rest.split_once('/') {
                Some((name, _)) => (name, true, listed),
                None => (rest, false, listed),
            })
        };
        let mut entries: Vec<_> = entries.iter().filter_map(of_group).collect();
        // The listing is sorted by full key name, which differs from the order of group names
        // because some characters sort before `/`.
        entries.sort_by_key(|(name, ..)| *name);
        Self {
            index,
            source,
            entries,
            last: None,
            changes: ListingChanges::default(),
        }
    }
}

/// Returns the keys in `entries` that belong to `group`. `entries` must be sorted by group name.
///
/// Each key comes with a flag: false for the group's own key, such as `vip/web`, and true for a key
/// nested under it, such as `vip/web/drain/a`.
fn entries_of<'a, L>(
    entries: &[(&'a str, bool, &'a L)],
    group: &str,
) -> impl Iterator<Item = (bool, &'a L)> {
    let first = entries.partition_point(|(name, ..)| *name < group);
    let own = entries[first..]
        .iter()
        .take_while(move |(name, ..)| *name == group);
    own.map(|(_, is_below, listed)| (*is_below, *listed))
}

/// The result of applying a listing to the cache.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ListingChanges {
    /// The trigger keys of the groups that have changed.
    pub(crate) changed: Vec<String>,
    /// The error for the first listed key that could not be decoded, if any. The cache keeps such a
    /// key's previous content.
    pub(crate) unreadable: Option<String>,
}

impl<C: Clone + PartialEq> PrefixCache<C> {
    pub(crate) fn new(key_prefix: String) -> Self {
        Self {
            key_prefix,
            index: 0,
            falls: 0,
            listings: 0,
            groups: BTreeMap::new(),
        }
    }

    /// Starts caching the group whose lock key is `key`. Returns how many distinct groups the cache
    /// now serves.
    pub(crate) fn enter(&mut self, key: &str) -> usize {
        if let Some(name) = key.strip_prefix(&self.key_prefix) {
            self.groups.entry(name.to_owned()).or_default().members += 1;
        }
        self.groups.len()
    }

    /// Undoes one call of `enter` for the group whose lock key is `key`. Returns how many distinct
    /// groups the cache still serves.
    pub(crate) fn depart(&mut self, key: &str) -> usize {
        if let Some(name) = key.strip_prefix(&self.key_prefix)
            && let Some(group) = self.groups.get_mut(name)
        {
            group.members = group.members.saturating_sub(1);
            if group.members == 0 {
                self.groups.remove(name);
            }
        }
        self.groups.len()
    }

    pub(crate) fn index(&self) -> u64 {
        self.index
    }

    pub(crate) fn groups(&self) -> usize {
        self.groups.len()
    }

    /// Estimates the number of hosts, from the group with the most keys. Each host registers itself
    /// by writing keys under its group's key, so the key count grows with the number of hosts.
    pub(crate) fn hosts(&self) -> usize {
        let counts = self.groups.values().map(|group| group.below.len());
        counts.max().unwrap_or_default()
    }

    pub(crate) fn falls(&self) -> u64 {
        self.falls
    }

    /// Updates the next `STEP` groups in the cache from `update`, the result of a recursive read of
    /// the prefix. Returns true once all groups are done.
    ///
    /// Call this repeatedly until it returns true, and start no other update in between.
    ///
    /// A read that is older than the cache is ignored, unless it came from the raft leader.
    pub(crate) fn step<L: ListedKey<Content = C>>(&mut self, update: &mut Update<'_, L>) -> bool {
        let index = update.index;
        let fell = index < self.index;
        if fell && update.source == Source::Any {
            return true;
        }
        if update.last.is_none() {
            self.listings += 1;
        }
        let after = update.last.take().map_or(Unbounded, Excluded);
        let groups = self.groups.range_mut::<String, _>((after, Unbounded));
        for (name, group) in groups.take(STEP) {
            for (is_below, listed) in entries_of(&update.entries, name) {
                if let Err(why) = group.see(listed, is_below, self.listings, fell) {
                    update.changes.unreadable.get_or_insert(why);
                }
            }
            if group.settle(index, self.listings) || fell {
                update
                    .changes
                    .changed
                    .push(format!("{}{name}", self.key_prefix));
            }
            update.last = Some(name.clone());
        }
        let last = update.last.as_ref();
        let is_done =
            last.is_none_or(|last| self.groups.keys().next_back().is_none_or(|end| end <= last));
        if is_done {
            self.falls += u64::from(fell);
            self.index = index;
        }
        is_done
    }

    /// Returns the store's index of the last change to `key`, a group's lock key; 0 if unknown.
    pub(crate) fn key_at(&self, key: &str) -> u64 {
        self.group(key).map_or(0, |group| group.key_at)
    }

    /// Returns the cached index and content of the trigger key, as a single-key read would return
    /// them.
    pub(crate) fn key(&self, key: &str) -> (u64, Option<C>) {
        let group = self.group(key);
        let content = group.and_then(|group| Some(group.key.as_ref()?.content.clone()));
        (group.map_or(1, |group| group.key_at), content)
    }

    /// Returns the store index of the last change to any key under `<key>/`, or 0 if the cache has
    /// no data for that group.
    pub(crate) fn below_at(&self, key: &str) -> u64 {
        self.group(key).map_or(0, |group| group.below_at)
    }

    /// Returns the cached keys under `<key>/`, where `key` is a group's lock key: the index of
    /// their last change, then their names and contents.
    pub(crate) fn below(&self, key: &str) -> (u64, Vec<(String, C)>) {
        let pair = |known: &Known<C>| (known.key.clone(), known.content.clone());
        let group = self.group(key);
        let below = group.map(|group| group.below.iter().map(pair).collect());
        (
            group.map_or(1, |group| group.below_at),
            below.unwrap_or_default(),
        )
    }

    fn group(&self, key: &str) -> Option<&Group<C>> {
        self.groups
            .get(key.strip_prefix(&self.key_prefix)?)
            .filter(|group| group.key_at > 0)
    }
}

impl<C> Default for Group<C> {
    fn default() -> Self {
        Self {
            members: 0,
            key: None,
            key_at: 0,
            below: Vec::new(),
            below_at: 0,
            key_is_new: false,
            below_is_new: false,
        }
    }
}

impl<C: Clone + PartialEq> Group<C> {
    /// Records a key from a listing. A key with an unchanged index is not decoded again, unless the
    /// store's index has gone backwards (`fell`), since a restored store reuses indexes.
    fn see(
        &mut self,
        listed: &impl ListedKey<Content = C>,
        is_below: bool,
        listing: u64,
        fell: bool,
    ) -> Result<(), String> {
        let place = self
            .below
            .binary_search_by(|known| known.key.as_str().cmp(listed.name()));
        let known = match (is_below, place) {
            (true, Ok(at)) => self.below.get_mut(at),
            (true, Err(_)) => None,
            (false, _) => self.key.as_mut(),
        };
        if let Some(known) = known {
            known.listing = listing;
            if known.index == listed.index() && !fell {
                return Ok(());
            }
            let content = listed.content()?;
            let is_new = known.index != listed.index() || known.content != content;
            (known.index, known.content) = (listed.index(), content);
            if is_below {
                self.below_is_new |= is_new;
            } else {
                self.key_is_new |= is_new;
            }
            return Ok(());
        }
        let known = Known {
            key: listed.name().to_owned(),
            content: listed.content()?,
            index: listed.index(),
            listing,
        };
        match (is_below, place) {
            (true, Ok(at) | Err(at)) => {
                self.below.insert(at, known);
                self.below_is_new = true;
            }
            (false, _) => {
                self.key = Some(known);
                self.key_is_new = true;
            }
        }
        Ok(())
    }

    /// Evicts this group's deleted keys: those that the latest recursive read of the prefix did not
    /// return. Call this after recording all keys that it did return. Returns whether any of the
    /// group's keys has changed.
    fn settle(&mut self, index: u64, listing: u64) -> bool {
        let first = self.key_at == 0;
        let gone = |known: &mut Known<C>| known.listing != listing;
        self.key_is_new |= self.key.take_if(gone).is_some();
        let many = self.below.len();
        self.below.retain_mut(|known| !gone(known));
        self.below_is_new |= self.below.len() != many;
        let (key_is_new, below_is_new) = (
            std::mem::take(&mut self.key_is_new) || first,
            std::mem::take(&mut self.below_is_new) || first,
        );
        if key_is_new {
            self.key_at = self.key.as_ref().map_or(index, |known| known.index);
        }
        if below_is_new {
            self.below_at = index;
        }
        key_is_new || below_is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A listed key for tests: name, index and content. The content `?` fails to decode.
    struct Key(&'static str, u64, &'static str);

    impl ListedKey for Key {
        type Content = &'static str;

        fn name(&self) -> &str {
            self.0
        }

        fn index(&self) -> u64 {
            self.1
        }

        fn content(&self) -> Result<Self::Content, String> {
            match self.2 {
                "?" => Err("no base64".to_owned()),
                content => Ok(content),
            }
        }
    }

    type Tree = PrefixCache<&'static str>;

    fn update(tree: &mut Tree, index: u64, keys: &[Key], source: Source) -> ListingChanges {
        let mut update = Update::new(&tree.key_prefix, index, keys, source);
        while !tree.step(&mut update) {}
        update.changes
    }

    fn take(
        tree: &mut Tree,
        index: u64,
        keys: &[(&'static str, u64)],
        source: Source,
    ) -> Vec<String> {
        let keys: Vec<Key> = keys.iter().map(|(name, at)| Key(name, *at, "v")).collect();
        let taken = update(tree, index, &keys, source);
        assert_eq!(taken.unreadable, None);
        taken.changed
    }

    fn tree() -> Tree {
        let mut tree = Tree::new("vip/".to_owned());
        assert_eq!(tree.enter("vip/a"), 1);
        assert_eq!(tree.enter("vip/b"), 2);
        tree
    }

    #[test]
    fn listing_reports_only_groups_whose_keys_changed() {
        let mut tree = tree();
        assert_eq!((tree.key_at("vip/a"), tree.below_at("vip/a")), (0, 0));
        let first = [
            ("vip/a", 5),
            ("vip/a/candidates/x", 6),
            ("vip/ab", 7),
            ("vip/b", 4),
        ];
        assert_eq!(take(&mut tree, 7, &first, Source::Any), ["vip/a", "vip/b"]);
        assert_eq!((tree.key_at("vip/a"), tree.key("vip/a").0), (5, 5));
        assert_eq!((tree.key_at("vip/b"), tree.below_at("vip/b")), (4, 7));
        assert_eq!(tree.below("vip/a").1.len(), 1);
        assert_eq!(tree.below("vip/b").1.len(), 0);
        let second = [("vip/a", 5), ("vip/a/candidates/x", 6), ("vip/b", 9)];
        assert_eq!(take(&mut tree, 9, &second, Source::Any), ["vip/b"]);
        assert_eq!((tree.key_at("vip/a"), tree.below_at("vip/a")), (5, 7));
        assert_eq!((tree.key_at("vip/b"), tree.below_at("vip/b")), (9, 7));
        // A change to an unrelated key under the prefix raises the index, but changes no group.
        assert!(take(&mut tree, 10, &second, Source::Any).is_empty());
    }

    #[test]
    fn keys_of_a_group_stay_sorted_by_name() {
        let mut tree = tree();
        let names = |tree: &Tree| -> Vec<String> {
            let (_, below) = tree.below("vip/a");
            below.into_iter().map(|(name, _)| name).collect()
        };
        let (w, x, y) = ("vip/a/candidates/w", "vip/a/candidates/x", "vip/a/drain/y");
        take(&mut tree, 5, &[(x, 5), (y, 4)], Source::Any);
        let changed = take(&mut tree, 6, &[(w, 6), (x, 5), (y, 4)], Source::Any);
        assert_eq!(
            (changed, names(&tree)),
            (vec!["vip/a".to_owned()], vec![w.into(), x.into(), y.into()])
        );
        take(&mut tree, 7, &[(w, 6), (y, 4)], Source::Any);
        assert_eq!(
            (names(&tree), tree.below_at("vip/a")),
            (vec![w.into(), y.into()], 7)
        );
    }

    #[test]
    fn cache_keeps_previous_value_of_key_whose_new_value_cannot_be_decoded() {
        let mut tree = tree();
        take(&mut tree, 5, &[("vip/a", 5), ("vip/b", 5)], Source::Any);
        let listing = [Key("vip/a", 6, "?"), Key("vip/b", 6, "v")];
        let taken = update(&mut tree, 6, &listing, Source::Any);
        assert_eq!(taken.changed, ["vip/b"]);
        assert!(taken.unreadable.unwrap().contains("base64"));
        assert_eq!((tree.key_at("vip/a"), tree.key_at("vip/b")), (5, 6));
        assert_eq!(tree.key("vip/a").1, Some("v"));
    }

    #[test]
    fn deleted_key_is_returned_as_absent_with_up_to_date_index() {
        let mut tree = tree();
        take(&mut tree, 5, &[("vip/a", 5)], Source::Leader);
        assert_eq!(tree.key("vip/b").1, None);
        take(&mut tree, 8, &[], Source::Leader);
        assert_eq!(tree.key("vip/a"), (8, None));
    }

    #[test]
    fn cache_accepts_response_with_lower_index_only_if_it_comes_from_raft_leader() {
        let mut tree = tree();
        take(&mut tree, 9, &[("vip/a", 9)], Source::Any);
        let old = [("vip/a", 5)];
        assert!(take(&mut tree, 5, &old, Source::Any).is_empty());
        assert_eq!((tree.falls(), tree.key("vip/a").0), (0, 9));
        assert_eq!(take(&mut tree, 5, &old, Source::Leader), ["vip/a", "vip/b"]);
        assert_eq!((tree.falls(), tree.key("vip/a").0), (1, 5));
    }

    #[test]
    fn large_listing_is_applied_in_steps_with_each_group_updated_atomically() {
        let mut tree = Tree::new("vip/".to_owned());
        let names: Vec<String> = (0..STEP + 1).map(|n| format!("vip/{n:03}")).collect();
        let names: Vec<&'static str> = names.into_iter().map(|name| &*name.leak()).collect();
        for name in &names {
            tree.enter(name);
        }
        let listed = |index| names.iter().map(|name| Key(name, index, "v")).collect();
        let (old, new): (Vec<Key>, Vec<Key>) = (listed(5), listed(6));
        update(&mut tree, 5, &old, Source::Any);
        let mut rest = Update::new("vip/", 6, &new, Source::Any);
        assert!(!tree.step(&mut rest));
        let at = |tree: &Tree| {
            (
                tree.key_at(names[0]),
                tree.key_at(names[STEP]),
                tree.index(),
            )
        };
        assert_eq!(at(&tree), (6, 5, 5));
        assert!(tree.step(&mut rest));
        assert_eq!(at(&tree), (6, 6, 6));
        assert_eq!(rest.changes.changed, names);
    }

    /// After a snapshot restore, the store reuses indexes, so an equal index does not imply equal
    /// content.
    #[test]
    fn key_with_same_index_is_reread_after_store_restore() {
        let mut tree = tree();
        take(&mut tree, 9, &[("vip/a", 5)], Source::Any);
        update(&mut tree, 6, &[Key("vip/a", 5, "new")], Source::Leader);
        assert_eq!(tree.key("vip/a").1, Some("new"));
    }
}
