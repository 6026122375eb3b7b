//! Pins the JSON keys and values that serde derives from the names of Rust fields and variants.
//!
//! Other hosts, later versions and users' programs read these names. The samples of a release cannot
//! pin them all, because many appear only after a rare failure. If a rename changes the snapshot,
//! keep the old name with `#[serde(rename = "...")]`.

use crate::architecture::{PRODUCT, sources};

/// Returns the value of `key = "value"` in these attributes.
fn attribute<'a>(attributes: &'a str, key: &str) -> Option<&'a str> {
    let (_, rest) = attributes.split_once(&format!("{key} = \""))?;
    rest.split('"').next()
}

/// Applies serde's `rename_all` rule to the name of a field or variant.
fn renamed(name: &str, rule: Option<&str>) -> String {
    let mut words: Vec<String> = Vec::new();
    for part in name.split('_') {
        for (index, letter) in part.char_indices() {
            match words.last_mut() {
                Some(word) if index > 0 && !letter.is_uppercase() => word.push(letter),
                Some(_) | None => words.push(letter.to_uppercase().collect()),
            }
        }
    }
    match rule {
        None => name.to_owned(),
        Some("PascalCase") => words.concat(),
        Some("lowercase") => name.to_lowercase(),
        Some("kebab-case") => words.join("-").to_lowercase(),
        Some("snake_case") => words.join("_").to_lowercase(),
        Some(other) => panic!("add the rule {other} here"),
    }
}

/// Returns the sorted serialized names of the type whose definition, formatted by rustfmt, starts
/// `text`. Returns `None` for a tuple struct.
fn names_of_type(text: &str) -> Option<String> {
    let mut lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with("//"));
    let mut attributes = String::new();
    let header = lines.find(|line| {
        attributes.push_str(line);
        !line.starts_with('#')
    })?;
    if !header.ends_with('{') {
        return None;
    }
    let rule = attribute(&attributes, "rename_all");
    let (mut names, mut own, mut depth) = (Vec::new(), String::new(), 0);
    for line in lines {
        if line.starts_with('}') {
            if depth == 0 {
                break;
            }
            depth -= 1;
        } else if line.starts_with('#') {
            own.push_str(line);
        } else if !line.is_empty() {
            let declared = line.split([':', '{', ',']).next()?;
            let declared = declared
                .rsplit_once(") ")
                .map_or(declared, |(_, name)| name);
            let name = declared
                .trim_start_matches("pub ")
                .split(['(', ' '])
                .next()?;
            let name = name.trim_start_matches("r#");
            if !own.contains("skip)") && !own.contains("flatten") {
                // The rule of an enum does not apply to the fields of its variants.
                let derived = || renamed(name, rule.filter(|_| depth == 0));
                names.push(attribute(&own, "rename").map_or_else(derived, str::to_owned));
            }
            depth += usize::from(line.ends_with('{'));
            own.clear();
        }
    }
    names.sort();
    Some(names.join(" "))
}

#[test]
fn serialized_names_are_unchanged() {
    let mut types = Vec::new();
    for (_, text) in sources(PRODUCT) {
        for derived in text.split("#[derive(").skip(1) {
            let (traits, definition) = derived.split_once(")]\n").unwrap();
            if traits.contains("Serialize") || traits.contains("Deserialize") {
                types.extend(names_of_type(definition));
            }
        }
    }
    types.sort();
    insta::assert_snapshot!(types.join("\n"));
}
