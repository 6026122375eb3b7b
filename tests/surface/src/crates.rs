//! Pure: by which paths another program reaches the items of the product's crates.

use std::collections::{BTreeMap, BTreeSet};

use rustdoc_types::{Crate, Id, Item, ItemEnum};

/// The module of a crate that is not offered to other programs.
const INTERNAL: &str = "internal";

/// An item, as one of the crates knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    krate: usize,
    id: Id,
}

impl Key {
    /// Returns an item that this one refers to.
    pub(crate) const fn to(self, id: Id) -> Self {
        Self { id, ..self }
    }
}

pub(crate) struct Crates<'a> {
    all: &'a [Crate],
    /// One path of each item that has any.
    pub(crate) paths: BTreeMap<Key, String>,
    /// The names in each module.
    pub(crate) modules: BTreeMap<String, BTreeSet<&'a str>>,
}

impl<'a> Crates<'a> {
    pub(crate) fn new(all: &'a [Crate]) -> Self {
        let mut crates = Self {
            all,
            paths: BTreeMap::new(),
            modules: BTreeMap::new(),
        };
        for (krate, documented) in all.iter().enumerate() {
            let id = documented.root;
            crates.walk(Key { krate, id }, name(&documented.index[&id]));
        }
        crates
    }

    pub(crate) fn item(&self, key: Key) -> &'a Item {
        &self.all[key.krate].index[&key.id]
    }

    /// Returns the path by which a program names an item; `_` if no program can.
    pub(crate) fn path(&self, key: Key) -> String {
        match self.definition(key) {
            Some(own) => self.paths.get(&own).map_or("_", String::as_str).to_owned(),
            None => library_path(&self.all[key.krate].paths[&key.id].path),
        }
    }

    /// Returns an item as the crate knows it that defines it, unless that is a library.
    fn definition(&self, key: Key) -> Option<Key> {
        let here = &self.all[key.krate];
        if here
            .index
            .get(&key.id)
            .is_some_and(|item| item.crate_id == 0)
        {
            return Some(key);
        }
        let wanted = here.paths.get(&key.id)?;
        let is_home = |home: &Crate| name(&home.index[&home.root]) == wanted.path[0];
        let krate = self.all.iter().position(is_home)?;
        let mut paths = self.all[krate].paths.iter();
        let (&id, _) = paths.find(|(_, own)| own.path == wanted.path && own.kind == wanted.kind)?;
        Some(Key { krate, id })
    }

    fn walk(&mut self, module: Key, module_path: &str) {
        let is_root = !module_path.contains("::");
        for (name, key) in self.exports(module) {
            if is_root && name == INTERNAL {
                continue;
            }
            let names = self.modules.entry(module_path.to_owned()).or_default();
            names.insert(name);
            if let Some(key) = key {
                let path = format!("{module_path}::{name}");
                self.walk(key, &path);
                self.paths.entry(key).or_insert(path);
            }
        }
    }

    /// Returns what a module exports, hidden or not: the name, and the item unless a library defines it.
    fn exports(&self, module: Key) -> Vec<(&'a str, Option<Key>)> {
        let ItemEnum::Module(content) = &self.item(module).inner else {
            return Vec::new();
        };
        let (mut named, mut by_glob) = (Vec::new(), Vec::new());
        for key in content.items.iter().map(|id| module.to(*id)) {
            let item = self.item(key);
            let ItemEnum::Use(export) = &item.inner else {
                named.push((name(item), Some(key)));
                continue;
            };
            let target = export.id.and_then(|id| self.definition(module.to(id)));
            if export.is_glob {
                by_glob.extend(target.into_iter().flat_map(|target| self.exports(target)));
            } else {
                named.push((&export.name, target));
            }
        }
        by_glob.retain(|(name, ..)| named.iter().all(|(own, ..)| own != name));
        [named, by_glob].concat()
    }
}

pub(crate) fn name(item: &Item) -> &str {
    item.name.as_deref().unwrap_or_default()
}

/// Rustdoc only says where a library defines an item, which is often a private module. The compiler names a missing case.
fn library_path(defined: &[String]) -> String {
    match Vec::from_iter(defined.iter().map(String::as_str))[..] {
        [_, "sync", "atomic" | "oneshot" | "watch", _] => defined.join("::"),
        ["std" | "core" | "alloc", module, .., name] => format!("std::{module}::{name}"),
        ["tokio", "runtime", "task", .., name] => format!("tokio::task::{name}"),
        ["http", "header", .., name] => format!("reqwest::header::{name}"),
        ["clap_builder", .., name] => format!("clap::{name}"),
        ["futures_core", module, name] => format!("futures_util::{module}::{name}"),
        ["reqwest", "async_impl", .., name] => format!("reqwest::{name}"),
        ["rustls", "crypto", "signer", name] => format!("rustls::sign::{name}"),
        ["rustls_pki_types", .., name] => format!("rustls::pki_types::{name}"),
        ["serde_core", _, name] => format!("serde::{name}"),
        ["tracing_core", _, name] => format!("tracing::{name}"),
        [library @ ("reqwest" | "rustls" | "url"), _, name] => format!("{library}::{name}"),
        [library, module, .., name] => format!("{library}::{module}::{name}"),
        _ => defined.join("::"),
    }
}
