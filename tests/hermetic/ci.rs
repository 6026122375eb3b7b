//! Tests that every test suite is run by some job ("part") of `.ci/run`, and that each changed file
//! selects the jobs that cover it.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::workspace::{Metadata, Target, metadata};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(file: &str) -> String {
    fs::read_to_string(root().join(file)).unwrap()
}

/// Returns the first word of each row of a table in `.ci`, and the other words.
fn rows(table: &str) -> Vec<(String, Vec<String>)> {
    let row = |line: &str| {
        let mut words = line.split_whitespace().map(str::to_owned);
        Some((
            words.next().filter(|word| !word.starts_with('#'))?,
            words.collect(),
        ))
    };
    read(table).lines().filter_map(row).collect()
}

fn parts() -> Vec<String> {
    rows(".ci/parts")
        .into_iter()
        .map(|(part, _)| part)
        .collect()
}

/// Returns the suites that plain `cargo test` leaves out.
fn suites() -> Vec<Target> {
    let targets = metadata()
        .packages
        .into_iter()
        .flat_map(|package| package.targets);
    targets
        .filter(|target| target.kind == ["test"] && !target.test)
        .collect()
}

fn parts_with(suite: &Target) -> Vec<String> {
    let rows = rows(".ci/parts").into_iter();
    let rows = rows.filter(|(_, suites)| suites.contains(&suite.name));
    rows.map(|(part, _)| part).collect()
}

/// Returns the suite's folder, or its only file, relative to the top folder.
fn source(suite: &Target) -> &Path {
    let file = suite.src_path.strip_prefix(root()).unwrap();
    match file.ends_with("main.rs") {
        true => file.parent().unwrap(),
        false => file,
    }
}

fn files(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(entries) => entries
            .flat_map(|entry| files(entry.unwrap().path()))
            .collect(),
        Err(_) => vec![path],
    }
}

/// Returns the CI jobs that `.ci/run parts` selects when `paths` have changed.
fn needed(paths: &[&str]) -> Vec<String> {
    let mut script = Command::new("bash")
        .arg(root().join(".ci/needs"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let input = String::from_iter(paths.iter().flat_map(|path| [*path, "\0"]));
    script
        .stdin
        .take()
        .unwrap()
        .write_all(input.as_bytes())
        .unwrap();
    let output = script.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8(output.stdout).unwrap();
    printed.lines().map(str::to_owned).collect()
}

/// Each test binary must be in the `test-quick` or `test-real` Cargo alias. Otherwise neither the
/// documented commands nor CI would run it.
#[test]
fn every_test_binary_is_in_exactly_one_cargo_alias() {
    for (alias, is_quick) in [("test-quick", true), ("test-real", false)] {
        let mut lines = include_str!("../../.cargo/config.toml").lines();
        let line = lines.find(|line| line.starts_with(alias)).unwrap();
        let names = line.split(" --test ").skip(1);
        let named = names.filter_map(|name| name.split([' ', '"']).next().map(str::to_owned));
        let targets = metadata()
            .packages
            .into_iter()
            .flat_map(|package| package.targets);
        let tests = targets.filter(|target| target.kind == ["test"] && target.test == is_quick);
        assert_eq!(
            BTreeSet::from_iter(named),
            tests.map(|target| target.name).collect(),
            "{alias}"
        );
    }
}

#[test]
fn every_non_default_suite_runs_in_exactly_one_ci_job() {
    let suites = suites();
    for suite in &suites {
        let (name, parts) = (source(suite).display(), parts_with(suite));
        assert_eq!(parts.len(), 1, "name {name} once in .ci/parts: {parts:?}");
    }
    for name in rows(".ci/parts").into_iter().flat_map(|(_, names)| names) {
        let is_suite = suites.iter().any(|suite| suite.name == name);
        assert!(is_suite, "take {name} out of .ci/parts");
    }
}

/// Unit tests in a non-default package would never run: the CI gate runs plain `cargo test`, and
/// the other jobs run only integration suites.
#[test]
fn packages_skipped_by_plain_cargo_test_contain_no_unit_tests() {
    let Metadata {
        packages,
        workspace_default_members: taken,
    } = metadata();
    let left_out = packages
        .iter()
        .filter(|package| !taken.contains(&package.id));
    let directories = left_out
        .flat_map(|package| &package.targets)
        .map(|target| target.src_path.parent().unwrap());
    let sources = Vec::from_iter(directories.flat_map(|directory| files(directory.to_owned())));
    assert!(sources.len() > 10, "{sources:?}");
    for path in sources
        .iter()
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
    {
        let has_test = fs::read_to_string(path).unwrap().contains("#[test]");
        assert!(!has_test, "nothing runs the tests in {}", path.display());
    }
}

#[test]
fn ci_test_list_refers_only_to_existing_test_suites() {
    let suites = suites();
    let sources = suites.iter().map(|suite| source(suite).with_extension(""));
    let mut headings = BTreeSet::from_iter(sources.map(|source| format!("[{}]", source.display())));
    let list = read(".ci/gate");
    let lines = Vec::from_iter(list.lines().filter(|line| line.starts_with('[')));
    assert!(lines.len() > 3, "{lines:?}");
    for line in lines {
        assert!(headings.remove(line), "{line} is no suite, or stands twice");
    }
}

#[test]
fn github_workflow_and_contributing_guide_list_every_ci_job() {
    let (workflow, guide) = (read(".github/workflows/ci.yml"), read("CONTRIBUTING.md"));
    let matrix = format!("part: [gate, {}]\n", parts().join(", "));
    assert!(workflow.contains(&matrix), "the workflow lacks {matrix}");
    for part in parts() {
        assert!(guide.contains(&format!("\n| `{part}` | ")), "{part}");
    }
}

#[test]
fn every_rule_in_ci_paths_file_names_existing_jobs_and_is_not_shadowed_by_an_earlier_rule() {
    let (rows, parts) = (rows(".ci/paths"), parts());
    for (place, (path, named)) in rows.iter().enumerate() {
        let full = root().join(path);
        let is_there = path.contains('*') || full.exists() || full.with_extension("rs").exists();
        assert!(is_there, "{path} is gone; correct .ci/paths");
        let earlier = rows[..place]
            .iter()
            .find(|(earlier, _)| path.starts_with(earlier));
        assert_eq!(earlier, None, "that row hides {path}");
        let are_parts = !named.is_empty() && named.iter().all(|part| parts.contains(part));
        assert!(are_parts || named == &["-"], "{path}: {named:?}");
    }
}

#[test]
fn change_selects_ci_jobs_of_all_changed_paths() {
    for (paths, parts) in [
        (&[][..], ""),
        (&["README.md", "docs/terms.md"], ""),
        (&["src/setup/join/tests.rs", "core/src/a/tests/b.rs"], ""),
        (&["docs/setup.md"], "systemd"),
        (&["docs/a new *\npage.md"], ""),
        (&["src/vip.rs", "src/vip/fence.rs"], "netns rest"),
        (
            &["src/setup/join.rs", "tests/sim/src/lib.rs"],
            "simulation systemd rest",
        ),
        (&["core/src/election/lease.rs"], "simulation netns rest"),
        (&["src/a_new_subject.rs"], "netns systemd rest"),
        (&["Cargo.lock"], "simulation netns systemd rest"),
        (
            &["a-new-folder/docs/setup.md"],
            "simulation netns systemd rest",
        ),
    ] {
        assert_eq!(needed(paths).join(" "), parts, "{paths:?}");
    }
}

#[test]
fn changing_suite_or_its_docs_selects_its_ci_job() {
    let pages = fs::read_dir(root().join("docs")).unwrap();
    let pages =
        Vec::from_iter(pages.map(|entry| entry.unwrap().file_name().into_string().unwrap()));
    let mut read_pages = 0;
    for suite in suites() {
        let sources = files(root().join(source(&suite)));
        let text = String::from_iter(sources.iter().map(|file| fs::read_to_string(file).unwrap()));
        let is_named = |page: &&String| {
            let mut ways = [format!("\"{page}\""), format!("docs/{page}\"")].into_iter();
            page.ends_with(".md") && ways.any(|way| text.contains(&way))
        };
        let mut paths = Vec::from_iter(
            pages
                .iter()
                .filter(is_named)
                .map(|page| format!("docs/{page}")),
        );
        read_pages += paths.len();
        paths.push(
            suite
                .src_path
                .strip_prefix(root())
                .unwrap()
                .display()
                .to_string(),
        );
        let parts = parts_with(&suite);
        for path in &paths {
            let is_needed = needed(&[path]).iter().any(|part| parts.contains(part));
            assert!(is_needed, "in .ci/paths, give {path} the part {parts:?}");
        }
    }
    assert!(read_pages > 8, "{read_pages}");
}
