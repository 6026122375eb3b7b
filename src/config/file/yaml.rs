//! Pure: parses YAML into a tree of strings with line numbers.
//!
//! Unquoted values keep their spelling from the file, even if YAML reads them as numbers:
//! vip-manager accepts both `netmask: 24` and `netmask: "24"`, and a host may be called `007`.

use std::fmt;

use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_yaml::{Error, Location, Spanned, Tagged, UserMessageFormatter};
use vip_store::text::cut;

use super::super::report::{Fault, MAX_QUOTED};
use super::hints;

/// One key of a mapping and its value.
pub(super) struct Node {
    /// The key, truncated to `MAX_QUOTED` characters, which is far longer than any valid key.
    pub(super) key: String,
    pub(super) line: u64,
    pub(super) content: Content,
    /// Whether the value is an unquoted scalar.
    pub(super) plain: bool,
    /// The YAML tag on the value or, if the value is a list, on one of its items.
    pub(super) tag: Option<String>,
}

/// YAML's non-specific tag, a lone `!`.
pub(super) const BARE_TAG: &str = "!";

/// The value of a key, or the whole document.
pub(super) enum Content {
    Nothing,
    One(String),
    /// The items, each with its line.
    List(Vec<(u64, Content)>),
    Mapping(Vec<Node>),
}

impl Content {
    pub(super) const fn kind(&self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::One(_) => "a single value",
            Self::List(_) => "a list",
            Self::Mapping(_) => "a mapping",
        }
    }
}

/// Parses a YAML document. The error gives the line and column but includes no value, since that
/// could be a token.
pub(super) fn parse(text: &str) -> Result<Content, Fault> {
    let tree: Spanned<Tree> =
        serde_yaml::from_str_with_options(text, bounds()).map_err(|error| {
            let error = error.without_snippet();
            let cause = if let Error::AliasError { error, .. } = error {
                error
            } else {
                error
            };
            if matches!(cause, Error::Budget { .. }) {
                return Fault::TooManyValues { max: MAX_EVENTS };
            }
            let mut reason = error.render_with_formatter(&UserMessageFormatter);
            if let Some(hint) = error
                .location()
                .and_then(|at| hints::for_error_at(text, at.line()))
            {
                reason = format!("{reason}; {hint}");
            } else if reason.contains("did not find expected") {
                reason += "; check the indentation of that line and the lines above it";
            }
            Fault::NotYaml { reason }
        })?;
    resolve(text, tree).map_err(|reason| Fault::NotYaml { reason })
}

/// Returns the parser's limits against alias expansion ("billion laughs"). Ten lines of aliases can
/// expand to gigabytes, whereas a real vip-manager config has fewer than a hundred values.
fn bounds() -> serde_yaml::Options {
    serde_yaml::options! {
        budget: serde_yaml::budget! {
            max_events: MAX_EVENTS,
            max_nodes: MAX_EVENTS,
        },
        alias_limits: serde_yaml::alias_limits! {
            max_total_replayed_events: MAX_EVENTS,
        },
    }
}

/// The highest number of parser events: values, keys, and the beginning and end of each mapping and
/// list.
const MAX_EVENTS: usize = 10_000;

/// The tree as the YAML parser returns it.
enum Tree {
    Nothing,
    /// A value without quotes that YAML reads as a number or a boolean.
    Plain,
    Text(String),
    List(Vec<Tagged<Spanned<Tree>>>),
    Mapping(Vec<(Spanned<String>, Tagged<Spanned<Tree>>)>),
}

fn resolve(text: &str, tree: Spanned<Tree>) -> Result<Content, String> {
    let at = tree.defined;
    Ok(match tree.value {
        Tree::Nothing => Content::Nothing,
        Tree::Plain => Content::One(spelling(text, at)?),
        Tree::Text(value) => Content::One(value),
        Tree::List(items) => {
            let items = items.into_iter().map(|Tagged(item, _)| {
                let line = item.referenced.line();
                Ok((line, resolve(text, item)?))
            });
            Content::List(items.collect::<Result<_, String>>()?)
        }
        Tree::Mapping(entries) => {
            let entries = entries.into_iter().map(|(key, value)| {
                let line = key.referenced.line();
                let tag = tag(&value, false).cloned();
                let Tagged(value, _) = value;
                let plain = is_plain(text, &value);
                Ok(Node {
                    key: cut(&key.value, MAX_QUOTED),
                    line,
                    content: resolve(text, value)?,
                    plain,
                    tag,
                })
            });
            Content::Mapping(entries.collect::<Result<_, String>>()?)
        }
    })
}

/// Returns a YAML tag (such as `!foo`) on this value or, if the value is a list, anywhere inside
/// it. If there are several, a lone `!` wins, because that one may be an error rather than a
/// warning.
///
/// The search does not enter a mapping unless it is inside a list. Each key of such a mapping gets
/// its own call.
fn tag(Tagged(tree, own): &Tagged<Spanned<Tree>>, is_in_list: bool) -> Option<&String> {
    let below = match &tree.value {
        Tree::List(items) => items.iter().collect(),
        Tree::Mapping(entries) if is_in_list => entries.iter().map(|(_, value)| value).collect(),
        Tree::Mapping(_) | Tree::Nothing | Tree::Plain | Tree::Text(_) => Vec::new(),
    };
    let below = below.into_iter().filter_map(|value| tag(value, true));
    own.iter().chain(below).max_by_key(|tag| *tag == BARE_TAG)
}

fn is_plain(text: &str, tree: &Spanned<Tree>) -> bool {
    match &tree.value {
        Tree::Plain => true,
        // The source text of a quoted string includes the quotes, so it equals the value only if
        // the string is unquoted.
        Tree::Text(value) => spelling(text, tree.defined).is_ok_and(|spelling| spelling == *value),
        Tree::Nothing | Tree::List(_) | Tree::Mapping(_) => false,
    }
}

fn spelling(text: &str, at: Location) -> Result<String, String> {
    let range = at
        .span()
        .byte_offset()
        .zip(at.span().byte_len())
        .and_then(|(start, length)| {
            let start = usize::try_from(start).ok()?;
            text.get(start..start.checked_add(usize::try_from(length).ok()?)?)
        });
    range
        .map(str::to_owned)
        .ok_or_else(|| format!("quote the value in line {}", at.line()))
}

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TreeVisitor)
    }
}

struct TreeVisitor;

impl<'de> Visitor<'de> for TreeVisitor {
    type Value = Tree;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E: de::Error>(self) -> Result<Tree, E> {
        Ok(Tree::Nothing)
    }

    fn visit_none<E: de::Error>(self) -> Result<Tree, E> {
        Ok(Tree::Nothing)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Tree, D::Error> {
        Tree::deserialize(deserializer)
    }

    fn visit_bool<E: de::Error>(self, _: bool) -> Result<Tree, E> {
        Ok(Tree::Plain)
    }

    fn visit_i64<E: de::Error>(self, _: i64) -> Result<Tree, E> {
        Ok(Tree::Plain)
    }

    fn visit_i128<E: de::Error>(self, _: i128) -> Result<Tree, E> {
        Ok(Tree::Plain)
    }

    fn visit_u64<E: de::Error>(self, _: u64) -> Result<Tree, E> {
        Ok(Tree::Plain)
    }

    fn visit_u128<E: de::Error>(self, _: u128) -> Result<Tree, E> {
        Ok(Tree::Plain)
    }

    fn visit_f64<E: de::Error>(self, _: f64) -> Result<Tree, E> {
        Ok(Tree::Plain)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Tree, E> {
        Ok(Tree::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Tree, A::Error> {
        let mut all = Vec::new();
        while let Some(item) = items.next_element()? {
            all.push(item);
        }
        Ok(Tree::List(all))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Tree, A::Error> {
        let mut all = Vec::new();
        while let Some(entry) = entries.next_entry()? {
            all.push(entry);
        }
        Ok(Tree::Mapping(all))
    }
}
