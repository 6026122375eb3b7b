//! Pure: parses TOML into the same tree as YAML.

use toml::Spanned;
use toml::de::{DeTable, DeValue};
use vip_store::text::cut;

use super::super::report::{Fault, MAX_QUOTED};
use super::yaml::{Content, Node};

/// Parses a TOML document. The error gives the line number but includes no value, since that could
/// be a token.
pub(super) fn parse(text: &str) -> Result<Content, Fault> {
    let table = DeTable::parse(text).map_err(|error| {
        let line = line_at(text, error.span().unwrap_or_default().start);
        let reason = format!("line {line}: {}", error.message());
        Fault::NotToml { reason }
    })?;
    Ok(mapping(text, table.get_ref()))
}

fn mapping(text: &str, table: &DeTable<'_>) -> Content {
    let nodes = table.iter().map(|(key, value)| Node {
        key: cut(key.get_ref(), MAX_QUOTED),
        line: line_at(text, key.span().start),
        content: content(text, value),
        plain: false,
        tag: None,
    });
    let mut nodes = Vec::from_iter(nodes);
    nodes.sort_by_key(|node| node.line);
    Content::Mapping(nodes)
}

fn content(text: &str, value: &Spanned<DeValue<'_>>) -> Content {
    match value.get_ref() {
        DeValue::String(string) => Content::One(string.to_string()),
        DeValue::Integer(number) => Content::One(number.to_string()),
        DeValue::Float(_) | DeValue::Boolean(_) | DeValue::Datetime(_) => {
            Content::One(text.get(value.span()).unwrap_or_default().to_owned())
        }
        DeValue::Array(items) => {
            let items = items.iter();
            Content::List(
                items
                    .map(|item| (line_at(text, item.span().start), content(text, item)))
                    .collect(),
            )
        }
        DeValue::Table(table) => mapping(text, table),
    }
}

fn line_at(text: &str, offset: usize) -> u64 {
    text.bytes()
        .take(offset)
        .map(|byte| u64::from(byte == b'\n'))
        .sum::<u64>()
        + 1
}
