//! Applier: collects the README and the files in `docs/` for installation by a package, and adjusts
//! their links.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::Context;

use crate::files;

/// The directory in which the monitoring examples are installed. In the source, they are in
/// `docs/monitoring`.
const MONITORING: &str = "examples/monitoring";

/// Returns every document, by its path below the documents' directory. Links to files that are not
/// installed become plain text.
pub fn all(root: &Path) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let pages = files::files(&root.join("docs"))?;
    let pages = pages.into_iter().map(|page| Path::new("docs").join(page));
    let sources = pages.chain([PathBuf::from("README.md")]);
    let mut documents = BTreeMap::new();
    for source in sources {
        let path = root.join(&source);
        let bytes = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let place = match source.strip_prefix("docs/monitoring") {
            Ok(file) => Path::new(MONITORING).join(file),
            Err(_) => source,
        };
        documents.insert(place, bytes);
    }
    let places: Vec<_> = documents.keys().cloned().collect();
    for (place, bytes) in &mut documents {
        if place.extension().is_some_and(|kind| kind == "md") {
            let text = String::from_utf8(std::mem::take(bytes))?;
            let text = text.replace("](monitoring/)", &format!("](../{MONITORING}/)"));
            let is_valid_link = |link: &str| {
                let target = resolve(place, link);
                places.iter().any(|place| place.starts_with(&target))
            };
            *bytes = without_dead_links(&text, is_valid_link).into_bytes();
        }
    }
    Ok(documents)
}

/// Returns the path to which a relative link in `page` points.
fn resolve(page: &Path, link: &str) -> PathBuf {
    let mut target = page.to_owned();
    let path = link.split('#').next().unwrap_or_default();
    if !path.is_empty() {
        target.pop();
    }
    for part in Path::new(path).components() {
        match part {
            Component::ParentDir => {
                target.pop();
            }
            Component::Normal(name) => target.push(name),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    target
}

/// Replaces links that lead nowhere by their text.
fn without_dead_links(text: &str, is_valid_link: impl Fn(&str) -> bool) -> String {
    let mut done = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(begin) = rest.find('[') {
        done.push_str(&rest[..begin]);
        rest = &rest[begin..];
        match link(rest) {
            Some((words, target, length)) if !target.contains("://") && !is_valid_link(target) => {
                done.push_str(words);
                rest = &rest[length..];
            }
            _ => {
                done.push('[');
                rest = &rest[1..];
            }
        }
    }
    done + rest
}

/// Returns the text, the target and the whole length of the link at the start of `text`.
fn link(text: &str) -> Option<(&str, &str, usize)> {
    let (words, behind) = text.strip_prefix('[')?.split_once("](")?;
    let (target, _) = behind.split_once(')')?;
    let length = "[](".len() + words.len() + target.len() + ")".len();
    (!words.contains('[')).then_some((words, target, length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dead_links_become_plain_text() {
        let text = "[HOST] [a](a.md), [b `c`](../b.md#c), ![d](d.svg) and [e](https://e.example/)";
        let kept = without_dead_links(text, |link| link.starts_with('a') || link.starts_with('d'));
        let expected = "[HOST] [a](a.md), b `c`, ![d](d.svg) and [e](https://e.example/)";
        assert_eq!(kept, expected);
    }

    #[test]
    fn links_are_relative_to_their_page() {
        let page = Path::new("docs/install.md");
        for (link, expected) in [
            ("security.md#acl-policy", "docs/security.md"),
            ("../README.md", "README.md"),
            ("#the-package", "docs/install.md"),
            ("../examples/monitoring/", "examples/monitoring"),
        ] {
            assert_eq!(resolve(page, link), Path::new(expected));
        }
    }

    #[test]
    fn installed_pages_link_only_to_installed_files() {
        let documents = all(&files::root()).unwrap();
        let text = |place: &str| String::from_utf8(documents[Path::new(place)].clone()).unwrap();
        assert!(text("README.md").contains("](docs/install.md)"));
        assert!(!text("README.md").contains("](ARCHITECTURE.md)"));
        assert!(text("docs/monitoring.md").contains("](../examples/monitoring/)"));
        assert!(documents.contains_key(Path::new("examples/monitoring/alerts.yml")));
    }
}
