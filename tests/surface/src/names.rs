//! Pure: a line for everything that another program can name.

use std::collections::BTreeSet;

use rustdoc_types::{Id, ItemEnum, StructKind, VariantKind};

use crate::crates::{Crates, name};
use crate::syntax::Scope;

/// Returns every path, and below one path of each item its fields, variants, methods and traits.
pub(crate) fn offered(crates: &Crates) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for (module, names) in &crates.modules {
        lines.extend(names.iter().map(|name| format!("{module}::{name}")));
    }
    for (&item, path) in &crates.paths {
        let scope = Scope {
            crates,
            item,
            this: "Self",
            elided: "'_",
        };
        scope.list(path, &crates.item(item).inner, &mut lines);
    }
    lines
}

impl Scope<'_> {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the others have no members")]
    fn list(self, path: &str, item: &ItemEnum, lines: &mut BTreeSet<String>) {
        let public = |fields: &[Option<Id>]| Vec::from_iter(fields.iter().flatten().copied());
        let (mut members, impls): (Vec<Id>, &[Id]) = match item {
            ItemEnum::Struct(structure) => match &structure.kind {
                StructKind::Unit => (Vec::new(), &structure.impls),
                StructKind::Tuple(fields) => (public(fields), &structure.impls),
                StructKind::Plain { fields, .. } => (fields.clone(), &structure.impls),
            },
            ItemEnum::Variant(variant) => match &variant.kind {
                VariantKind::Plain => return,
                VariantKind::Tuple(fields) => (public(fields), &[]),
                VariantKind::Struct { fields, .. } => (fields.clone(), &[]),
            },
            ItemEnum::Enum(enumeration) => (enumeration.variants.clone(), &enumeration.impls),
            ItemEnum::Trait(trait_) => (trait_.items.clone(), &trait_.implementations),
            _ => return,
        };
        // Nobody writes the synthetic ones, `Send` and the like: they come and go with private fields.
        for block in self.offered_impls(impls).filter(|it| !it.is_synthetic) {
            match &block.trait_ {
                Some(trait_) => {
                    let (this, trait_) = (self.type_(&block.for_), self.path(trait_));
                    lines.insert(format!("{this}: {trait_}"));
                }
                None => members.extend(&block.items),
            }
        }
        for member in members.iter().map(|id| self.member(id)) {
            // A method may have the name of a field.
            let is_field = matches!(member.inner, ItemEnum::StructField(_));
            let path = format!(
                "{path}{}{}",
                if is_field { "." } else { "::" },
                name(member)
            );
            self.list(&path, &member.inner, lines);
            lines.insert(path);
        }
    }
}
