//! Tests of the manual: its links work, and it describes exactly the options, variables and
//! commands that exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use vip_elector::cli;

use crate::config::Host;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns every page with its path.
fn pages() -> Vec<(PathBuf, String)> {
    let entries =
        ["docs", "docs/design"].map(|directory| fs::read_dir(root().join(directory)).unwrap());
    let docs = entries
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path());
    let others = [
        "README.md",
        "ARCHITECTURE.md",
        "CONTRIBUTING.md",
        "CHANGELOG.md",
        "vagrant/README.md",
    ];
    let paths = docs.chain(others.map(|page| root().join(page)));
    let pages = paths.filter(|path| path.extension().is_some_and(|kind| kind == "md"));
    let read = |path: PathBuf| {
        let text = fs::read_to_string(&path).unwrap();
        (path, text)
    };
    pages.map(read).collect()
}

fn page(name: &str) -> String {
    fs::read_to_string(root().join(name)).unwrap()
}

/// Returns the text without its code blocks.
fn prose(text: &str) -> String {
    let parts = text.split("```").step_by(2);
    parts.collect()
}

/// Returns the anchors of a page's headings.
fn anchors(text: &str) -> BTreeSet<String> {
    let prose = prose(text);
    let headings = prose.lines().filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| -> String {
        let words = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = words
            .chars()
            .filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        kept.map(|c| if c == ' ' { '-' } else { c }).collect()
    };
    headings.map(anchor).collect()
}

#[test]
fn documentation_has_no_broken_links() {
    let mut dead = Vec::new();
    for (path, text) in pages() {
        let prose = prose(&text);
        let links = prose
            .split("](")
            .skip(1)
            .filter_map(|behind| behind.split_once(')'));
        for (link, _) in links {
            if link.contains("://") {
                continue;
            }
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => path.clone(),
                file => path.parent().unwrap().join(file),
            };
            let has_anchor = || anchors(&fs::read_to_string(&target).unwrap()).contains(anchor);
            if !target.exists() || (!anchor.is_empty() && !has_anchor()) {
                dead.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(dead.is_empty(), "{dead:#?}");
}

#[test]
fn pages_cited_by_released_versions_still_exist() {
    assert!(anchors(&page("docs/stores.md")).contains("restore-the-store"));
    assert!(page("docs/safety.md").contains("](design/safety.md)"));
    assert!(root().join("docs/keepalived.md").exists());
}

/// Returns the options of the configuration file, as an error message lists them.
fn options_of_the_file() -> Vec<String> {
    let text = "dcs-type: consul\ntrigger-key: a/b\nvip-elector: {nosuch: 1}\n";
    let refusal = Host::with_file(text).refusal();
    let (_, options) = refusal.split_once("the options are ").unwrap();
    let options = options.split([';', '\n']).next().unwrap();
    let options: Vec<_> = options.split([',', ' ']).map(str::to_owned).collect();
    let is_option = |word: &String| !word.is_empty() && word != "and";
    options.into_iter().filter(is_option).collect()
}

#[test]
fn every_option_is_documented() {
    let text = page("docs/configuration.md");
    let lines = text.lines().filter(|line| line.starts_with("| `"));
    let names: String = lines.filter_map(|line| line.split(" | ").next()).collect();
    let flags = vip_elector::config::options::flags().map(|flag| flag.name.to_owned());
    let options = options_of_the_file();
    assert!(options.len() > 40, "{options:?}");
    let missing: Vec<_> = flags
        .chain(options)
        .filter(|name| {
            !names.contains(&format!("`--{name}`")) && !names.contains(&format!("`{name}`"))
        })
        .collect();
    assert!(
        missing.is_empty(),
        "docs/configuration.md lacks {missing:#?}"
    );
}

#[test]
fn every_consul_and_etcd_variable_is_documented() {
    let text = page("docs/configuration.md");
    let mut names = BTreeSet::new();
    for file in [
        "access.rs",
        "access/endpoint.rs",
        "access/etcd.rs",
        "access/tls.rs",
    ] {
        let path = root().join("src/config").join(file);
        let source = fs::read_to_string(path).unwrap();
        let words = source
            .split('"')
            .filter(|word| word.starts_with("CONSUL_") || word.starts_with("ETCDCTL_"));
        names.extend(words.map(str::to_owned));
    }
    assert!(names.len() > 8, "{names:?}");
    names.retain(|name| !text.contains(&format!("`{name}`")));
    assert!(names.is_empty(), "docs/configuration.md lacks {names:#?}");
}

#[test]
fn commands_in_manual_use_existing_flags() {
    let mut command = cli::command();
    command.build();
    let mut wrong = Vec::new();
    for (path, text) in pages() {
        let blocks = text.split("```").skip(1).step_by(2);
        let lines = blocks.flat_map(str::lines);
        let calls = lines.filter_map(|line| {
            let call = line
                .trim_start_matches(['$', ' '])
                .trim_start_matches("sudo ");
            call.strip_prefix("vip-elector ")
        });
        for call in calls {
            let words = call.split(['#', '|']).next().unwrap_or_default();
            let own = words
                .split(' ')
                .find_map(|word| command.find_subcommand(word));
            let command = own.unwrap_or(&command);
            for word in words.split_whitespace() {
                let Some(flag) = word.strip_prefix("--") else {
                    continue;
                };
                let flag = flag.split('=').next().unwrap_or_default();
                if !command
                    .get_arguments()
                    .any(|known| known.get_long() == Some(flag))
                {
                    wrong.push(format!("{}: {call}", path.display()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Returns the identifiers that start a line in the test lab's sources, in kebab-case. These
/// include the fields and variants from which clap derives the flags and subcommands of
/// `cargo lab`.
fn lab_words() -> BTreeSet<String> {
    fn walk(path: &Path, words: &mut BTreeSet<String>) {
        if path.is_dir() {
            for entry in fs::read_dir(path).unwrap() {
                walk(&entry.unwrap().path(), words);
            }
            return;
        }
        for line in fs::read_to_string(path).unwrap().lines() {
            let name = line.trim().trim_start_matches("pub(super) ");
            let name = name.trim_start_matches("pub(crate) ");
            let end = name.find(|c: char| !c.is_alphanumeric() && c != '_');
            words.insert(
                name[..end.unwrap_or(name.len())]
                    .replace('_', "-")
                    .to_lowercase(),
            );
        }
    }
    let mut words = BTreeSet::new();
    walk(&root().join("tests/lab/src"), &mut words);
    walk(&root().join("tests/sim/examples"), &mut words);
    words
}

#[test]
fn documented_cargo_lab_commands_exist() {
    let known = lab_words();
    let (mut calls, mut wrong) = (0, Vec::new());
    for (path, text) in pages() {
        let lines = text.split(['\n', '`']);
        for call in lines.filter_map(|line| line.trim().strip_prefix("cargo lab ")) {
            calls += 1;
            let call = call.split('#').next().unwrap_or_default();
            let mut words = call.split_whitespace();
            let command = words.next().unwrap_or_default().trim_start_matches("--");
            let flags = words.filter_map(|word| word.strip_prefix("--"));
            let flags = flags.filter_map(|flag| flag.split('=').next());
            let output = [command].into_iter().chain(flags);
            let missing =
                output.filter(|word| !known.contains(*word) && *word != "help" && *word != "NAME");
            wrong.extend(missing.map(|word| format!("{}: {word} in {call}", path.display())));
        }
    }
    assert!(calls > 20, "{calls}");
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The manual's sections that may refer to the plain `vip-elector.service`. All other sections must
/// use a template instance, such as `vip-elector@NAME`.
const WITH_THE_PLAIN_UNIT: [&str; 6] = [
    "1. Swap the program",
    "2. Run beside vip-manager",
    "3. Drop vip-manager",
    "The package's unit",
    "With vip-elector alone",
    "Many groups",
];

fn texts_below(path: PathBuf) -> Vec<(PathBuf, String)> {
    match fs::read_dir(&path) {
        Ok(entries) => entries
            .flat_map(|entry| texts_below(entry.unwrap().path()))
            .collect(),
        Err(_) => vec![(path.clone(), fs::read_to_string(path).unwrap())],
    }
}

/// Returns the vip-elector units named in the `systemctl` and `journalctl` commands in `text`.
/// Commands may span several lines.
fn units_in_commands(text: &str) -> Vec<String> {
    let text = text.replace("\\-", "-").replace("\\\n", " ");
    let commands = ["systemctl", "journalctl"]
        .iter()
        .flat_map(|program| text.match_indices(program));
    let words = commands.flat_map(|(at, _)| {
        let ends = if text[..at].trim_end_matches("sudo ").ends_with('`') {
            "`"
        } else {
            "`\n#|;&\","
        };
        text[at..]
            .split(|letter| ends.contains(letter))
            .next()
            .unwrap()
            .split([' ', '\n', '=', '\''])
    });
    words
        .filter(|word| word.starts_with("vip-elector"))
        .map(|unit| {
            unit.trim_end_matches('.')
                .trim_end_matches(".service")
                .to_owned()
        })
        .collect()
}

#[test]
fn systemctl_commands_in_docs_name_the_correct_units() {
    let others = [
        "docs/monitoring",
        "packaging/vip-elector.8",
        "packaging/vip.yml",
        "systemd/vip-elector.service.d",
        "src",
        "store/src",
    ];
    let others = others
        .into_iter()
        .flat_map(|path| texts_below(root().join(path)));
    let (mut seen, mut wrong) = (0, Vec::new());
    for (path, text) in pages().into_iter().chain(others) {
        // The monitoring docs apply to both election mode and Patroni mode, so they must use the
        // wildcard `vip-elector*`.
        let is_for_all = path
            .strip_prefix(root())
            .unwrap()
            .to_string_lossy()
            .starts_with("docs/monitoring");
        for section in text.split("\n## ") {
            let heading = section.lines().next().unwrap_or_default();
            for unit in units_in_commands(section) {
                let is_there = match unit.split_once('@') {
                    _ if unit == "vip-elector*" => true,
                    _ if is_for_all => false,
                    Some((_, "")) => false,
                    Some(("vip-elector", _)) => !path.ends_with("patroni.md"),
                    Some((template, _)) => {
                        root().join(format!("systemd/{template}@.service")).exists()
                    }
                    None if unit == "vip-elector" => WITH_THE_PLAIN_UNIT.contains(&heading),
                    None => ["", ".service"]
                        .iter()
                        .any(|suffix| root().join(format!("systemd/{unit}{suffix}")).exists()),
                };
                seen += 1;
                if !is_there {
                    wrong.push(format!("{}, {heading}: {unit}", path.display()));
                }
            }
        }
    }
    assert!(seen > 40 && wrong.is_empty(), "of {seen}: {wrong:#?}");
}

/// Returns whether a shell command could overwrite or delete one of the user's existing files.
fn replaces_a_file(line: &str) -> bool {
    // A write is safe if the line first tests whether the user already has such a file.
    let is_guarded = line.contains("[ -e ") || line.contains("grep '^trigger-key:'");
    let has = |words: &[&str]| words.iter().any(|word| line.contains(word));
    let writes = has(&["tee /", "tee $", "> /etc", ">/etc", "sudo rm "]) && !has(&[">>"]);
    let copies = has(&["install -", "ln -s", "sudo mv ", "sudo cp "]) && !has(&["--backup"]);
    // These overwrites are intended: a manual installation replaces vip-elector's own files, and a
    // new token replaces the old one.
    let is_meant = has(&[
        "cargo install",
        "systemd/vip-elector-renew",
        "systemd/*.service",
        "consul-token",
    ]);
    (writes && !is_guarded) || (copies && !is_meant && !line.contains("[ -e "))
}

#[test]
fn commands_in_manual_never_overwrite_user_files() {
    let docs = root().join("docs");
    let mut scripts = Vec::new();
    for (path, text) in pages() {
        if path.parent() == Some(&docs) || path == root().join("README.md") {
            let blocks = text.split("```").skip(1).step_by(2);
            scripts.push((path, blocks.collect::<String>()));
        }
    }
    scripts.extend(texts_below(root().join("systemd/vip-elector.service.d")));
    let mut harmful = Vec::new();
    for (path, script) in scripts {
        let script = script.replace("||\n", "||");
        let lines = script.lines().filter(|line| replaces_a_file(line));
        harmful.extend(lines.map(|line| format!("{}: {line}", path.display())));
    }
    assert!(harmful.is_empty(), "{harmful:#?}");
}
