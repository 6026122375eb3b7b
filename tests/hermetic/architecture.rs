//! Tests that the code follows the dependency rules in ARCHITECTURE.md.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use crate::workspace::{Target, cargo, metadata};

/// The source directories of the shipped binary, separated by spaces.
pub(crate) const PRODUCT: &str = "src base/src core/src netlink/src store/src";

fn has_product_code(directory: &Path) -> bool {
    let mut names = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    !directory.ends_with("tests")
        && names.any(|name| name != "tests.rs" && name.to_string_lossy().ends_with(".rs"))
}

pub(crate) fn sources(under: &str) -> Vec<(PathBuf, String)> {
    fn walk(path: &Path, into: &mut Vec<(PathBuf, String)>) {
        if path.is_dir() {
            for entry in fs::read_dir(path).unwrap() {
                walk(&entry.unwrap().path(), into);
            }
        } else if path.extension().is_some_and(|extension| extension == "rs")
            && !path.components().any(|part| part.as_os_str() == "tests")
            && !path.ends_with("tests.rs")
        {
            into.push((path.to_owned(), fs::read_to_string(path).unwrap()));
        }
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = Vec::new();
    for path in under.split(' ') {
        walk(&root.join(path), &mut found);
    }
    assert!(!found.is_empty(), "nothing under {under}");
    found
}

/// Returns the packages that a package of this workspace is built from, directly or not.
fn dependencies(package: &str) -> BTreeSet<String> {
    let tree = cargo(&[
        "tree",
        "--edges=normal",
        "--prefix=none",
        "--package",
        package,
    ]);
    let names = tree
        .lines()
        .skip(1)
        .filter_map(|line| line.split(' ').next());
    names.map(str::to_owned).collect()
}

/// Being `no_std` with almost no dependencies is what prevents the core crate from doing I/O or
/// reading a clock.
#[test]
fn core_crate_is_no_std_and_has_no_async_code() {
    assert_eq!(Vec::from_iter(dependencies("vip-core")), ["fastrand"]);
    let (_, root) = &sources("core/src/lib.rs")[0];
    assert!(root.contains("#![cfg_attr(not(test), no_std)]"));
    for (path, text) in sources("core/src") {
        for word in ["extern crate std", "async fn", ".await"] {
            let mut behind = text.split(word).skip(1);
            let is_there = behind.any(|rest| !rest.starts_with(char::is_alphanumeric));
            assert!(!is_there, "{} has {word}", path.display());
        }
    }
}

#[test]
fn store_simulator_and_lab_do_not_depend_on_daemon() {
    for package in ["vip-store", "vip-sim", "vip-lab"] {
        let needs = dependencies(package);
        assert!(needs.contains("vip-core"), "{package}: {needs:?}");
        assert!(!needs.contains("vip-elector"), "{package}");
        assert!(!needs.contains("vip-netlink"), "{package}");
    }
}

/// If any dependency got different features, `cargo pack` would recompile what
/// `cargo build --release` has already built.
#[test]
fn dependency_features_do_not_depend_on_selected_package() {
    let libraries = |selection: &[&str]| -> BTreeSet<String> {
        let tree = [
            "tree",
            "--edges=no-dev",
            "--prefix=none",
            "--format={p} {f}",
        ];
        let tree = cargo(&[&tree, selection].concat()).replace(" (*)", "");
        tree.lines().map(str::to_owned).collect()
    };
    let alone = libraries(&["--package=vip-elector"]);
    for selection in [&["--package=vip-pack"][..], &[]] {
        let changed = &alone - &libraries(selection);
        assert!(changed.is_empty(), "with {selection:?}: {changed:#?}");
    }
}

/// Maps each module in `directory` to the sibling modules that it refers to. `path` is the folder's
/// module path, such as `crate::config::`.
fn modules(directory: &Path, path: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut modules: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (file, text) in sources(&directory.to_string_lossy()) {
        let inside: Vec<_> = file.strip_prefix(directory).unwrap().iter().collect();
        let module = Path::new(inside[0]).file_stem().unwrap();
        let module = module.to_string_lossy().into_owned();
        let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let code = product
            .lines()
            .filter(|line| !line.trim_start().starts_with("//"));
        let code = code.collect::<Vec<_>>().join("\n");
        let climbs = "super::".repeat(inside.len());
        let named = named_after(&code, path).chain(named_after(&code, &climbs));
        let others = named.filter(|name| *name != module).collect::<Vec<_>>();
        modules.entry(module).or_default().extend(others);
    }
    modules
}

/// Returns the path segment that follows each occurrence of the prefix `path` in `code`. For a
/// `{a, b::c}` group, returns the first segment of each item.
fn named_after(code: &str, path: &str) -> impl Iterator<Item = String> {
    let mut named = Vec::new();
    for (at, _) in code.match_indices(path) {
        if code[..at].ends_with("::") {
            continue;
        }
        let behind = &code[at + path.len()..];
        let mut depth = 0;
        let end = behind.find(|c: char| {
            depth += i32::from(c == '{') - i32::from(c == '}');
            depth == 0 && !c.is_alphanumeric() && c != '_'
        });
        let group = behind[..end.unwrap_or(behind.len())].trim_start_matches('{');
        let mut depth = 0;
        let parts = group.split(|c: char| {
            depth += i32::from(c == '{') - i32::from(c == '}');
            depth == 0 && c == ','
        });
        named.extend(parts.map(|part| {
            let part = part.trim();
            let end = part.find(|c: char| !c.is_alphanumeric() && c != '_');
            part[..end.unwrap_or(part.len())].to_owned()
        }));
    }
    named.into_iter()
}

/// Repeatedly removes the modules that depend on no remaining module. What is left are import
/// cycles and the modules that depend on them.
fn circles(mut modules: BTreeMap<String, BTreeSet<String>>) -> BTreeMap<String, BTreeSet<String>> {
    loop {
        let known: BTreeSet<_> = modules.keys().cloned().collect();
        let before = modules.len();
        modules.retain(|_, named| !named.is_disjoint(&known));
        if modules.len() == before {
            return modules;
        }
    }
}

/// Returns a folder and all below it that have product code, each with its module path.
fn directories(directory: PathBuf, path: String) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(&directory).unwrap() {
        let inner = entry.unwrap().path();
        if inner.is_dir() && has_product_code(&inner) {
            let path = format!("{path}{}::", inner.file_name().unwrap().display());
            found.extend(directories(inner, path));
        }
    }
    found.push((directory, path));
    found
}

#[test]
fn modules_have_no_import_cycles() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let packages = PRODUCT.split(' ').chain(["packaging/src"]);
    let directories =
        packages.flat_map(|package| directories(root.join(package), "crate::".to_owned()));
    let directories = Vec::from_iter(directories);
    assert!(directories.len() > 15, "{directories:?}");
    for (directory, path) in directories {
        let mut modules = modules(&directory, &path);
        if path == "crate::election::machine::roles::" {
            // Cycles among the state machine's states are allowed, because each state refers to its
            // successors.
            let states = ["joining", "leading", "member", "resigning", "standby"];
            for state in states {
                let named = modules.get_mut(state).unwrap();
                named.retain(|other| !states.contains(&other.as_str()));
            }
        }
        let left = circles(modules);
        let directory = directory.display();
        assert!(
            left.is_empty(),
            "{directory}: in a circle, or above one: {left:#?}"
        );
    }
}

/// A component with access to `MachineContext` could modify every other component of the state
/// machine.
#[test]
fn election_components_do_not_import_state_machine_context() {
    for directory in ["heartbeats", "host", "probes", "store_state", "voters"] {
        for (path, text) in sources(&format!("core/src/election/machine/{directory}")) {
            assert!(!text.contains("MachineContext"), "{}", path.display());
        }
    }
}

#[test]
fn cycle_detector_finds_import_cycle() {
    let code = "use crate::a::{b::{c, d}, e};\nuse crate::a::f::g;\nfn h() { super::i::j(); }";
    let named: Vec<_> = named_after(code, "crate::a::").collect();
    assert_eq!(named, ["b", "e", "f"]);
    assert_eq!(named_after(code, "super::").collect::<Vec<_>>(), ["i"]);
    let named = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    let modules = [
        ("a", named(&["b"])),
        ("b", named(&["a", "c"])),
        ("c", named(&[])),
    ];
    let modules = modules.map(|(name, named)| (name.to_owned(), named));
    let left = circles(modules.into());
    assert_eq!(left.keys().collect::<Vec<_>>(), ["a", "b"]);
}

#[test]
fn daemon_does_not_import_setup_module() {
    let modules = modules(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("src"),
        "crate::",
    );
    assert!(modules["setup"].contains("config"));
    for (module, named) in &modules {
        assert!(!named.contains("setup"), "{module}");
    }
}

/// Asserts that only the files whose paths contain one of `homes` use the crate `library`.
fn only(library: &str, homes: &[&str]) {
    for (path, text) in sources("src base/src core/src store/src") {
        let at_home = homes
            .iter()
            .any(|home| path.to_string_lossy().contains(home));
        let named =
            text.contains(&format!("{library}::")) || text.contains(&format!("use {library}"));
        assert!(at_home || !named, "{} names {library}", path.display());
    }
}

#[test]
fn each_library_is_used_only_in_designated_modules() {
    only("rtnetlink", &[]);
    only("netlink_packet_route", &[]);
    only("pnet", &[]);
    only(
        "vip_netlink",
        &[
            "src/clients",
            "src/process/memory.rs",
            "src/vip/shared_kernel.rs",
            "src/vip/announcement_queue.rs",
            "src/vip/probing",
            "src/vip/reachability_monitor.rs",
            "src/vip/manual.rs",
            "src/vip/kernel",
            "src/vip/fence",
            "src/vip/unmarked.rs",
            "src/vip/probe.rs",
            "src/vip/reach.rs",
            "src/vip/route.rs",
            "src/vip/own_routes.rs",
            // These two files use the crate only for its route type.
            "src/config.rs",
            "src/config/route.rs",
            // This file uses the crate only to test whether a subnet contains an IP address.
            "src/config/network.rs",
            "src/vip/takeover.rs",
            "src/vip/conflict_monitor.rs",
            "src/vip/conflict_probes.rs",
            "src/daemon",
            "src/doctor/gather",
            "src/interfaces.rs",
            "src/logging.rs",
            "src/operate/failover/addresses.rs",
            "src/setup/checks.rs",
        ],
    );
    only(
        "reqwest",
        &[
            "store/src/build_error.rs",
            "store/src/consul",
            "store/src/etcd",
            "store/src/names.rs",
            "store/src/patroni.rs",
            "store/src/pool.rs",
            "store/src/tls.rs",
            "store/src/validity.rs",
            "src/health/url.rs",
            "src/setup/etcd.rs",
        ],
    );
    only("statvfs", &["src/system/disk.rs"]);
    only("anyhow", &["src/commands", "src/setup"]);
    only("httparse", &["src/status/http.rs"]);
    only("caps", &["src/process/privileges.rs"]);
    only("serde_yaml", &["src/config"]);
    only("clap", &["src/cli", "src/main.rs"]);
}

/// Asserts that each of `words` occurs in the code of the file or directory `home`, and nowhere
/// else in `src`. Comments are ignored.
fn only_in(home: &str, words: &[&str]) {
    let mut unused = BTreeSet::from_iter(words);
    for (path, text) in sources("src") {
        let lines = text
            .lines()
            .filter(|line| !line.trim_start().starts_with("//"));
        let code = String::from_iter(lines.flat_map(str::split_whitespace));
        for word in words.iter().filter(|word| code.contains(*word)) {
            assert!(
                path.to_string_lossy().contains(home),
                "{} has {word}",
                path.display()
            );
            unused.remove(word);
        }
    }
    assert!(unused.is_empty(), "{home} lacks {unused:?}");
}

#[test]
fn network_probes_and_system_queries_stay_in_designated_modules() {
    only_in(
        "src/vip/probing/",
        &[".solicit(", "announcer.probe(", ".ping(", "DISCARD"],
    );
    only_in(
        "src/system/unit.rs",
        &["\"show\",PROPERTIES", "\"/run/systemd/system\""],
    );
    only_in("src/system/etcd.rs", &["etcdVersion:"]);
    only_in("src/operate/wait.rs", &["ctrl_c()"]);
}

#[test]
fn vip_and_election_code_do_not_depend_on_status_evaluation() {
    for (path, text) in sources("src/vip src/driver.rs src/driver") {
        assert!(!text.contains("status::verdict"), "{}", path.display());
    }
}

/// The verdict code must not read the process-wide Consul or etcd wording, because its unit tests
/// could not control that global.
#[test]
fn status_evaluation_does_not_read_store_name_from_global_state() {
    for (path, text) in sources("src/status/verdict.rs src/status/verdict src/status/checks.rs") {
        let named = BTreeSet::from_iter(named_after(&text.replace("crate::", ""), "wording::"));
        let allowed: &[_] = match path.ends_with("verdict/facts.rs") {
            true => &["Wording", "endpoints", "self", "store"],
            false => &["Wording"],
        };
        let others = Vec::from_iter(
            named
                .iter()
                .filter(|name| !allowed.contains(&name.as_str())),
        );
        assert!(others.is_empty(), "{}: {others:?}", path.display());
    }
}

/// Returns whether `code` compares or searches the text of a variable or field named `remedy`.
fn reads_remedy(code: &str) -> bool {
    let searches =
        "== != .eq( .ne( .contains( .starts_with( .ends_with( .find( .matches( .split .strip_";
    let is_of_path = |c: char| c.is_alphanumeric() || "_.&*".contains(c);
    code.match_indices("remedy").any(|(at, word)| {
        let before = code[..at].trim_end_matches(is_of_path).trim_end();
        let after = code[at + word.len()..].trim_start();
        let after = after.trim_start_matches(".as_str()");
        let after = after.trim_start_matches(".as_deref()").trim_start();
        let mut searches = searches.split(' ');
        searches.any(|search| before.ends_with(search) || after.starts_with(search))
    })
}

/// Other code rewrites and extends remedy texts, so matching on them would make the result depend
/// on the order of calls.
#[test]
fn production_code_never_branches_on_the_wording_of_advice_messages() {
    for code in [
        "a.remedy != B",
        "a == b.remedy",
        "a.remedy\n.ends_with(B)",
        "all.contains(&a.remedy)",
    ] {
        assert!(reads_remedy(code), "{code}");
    }
    let mut readers = sources(PRODUCT);
    readers
        .retain(|(_, text)| reads_remedy(text.split("#[cfg(test)]\nmod tests {").next().unwrap()));
    let readers = Vec::from_iter(readers.into_iter().map(|(path, _)| path));
    assert!(readers.is_empty(), "ask for the kind instead: {readers:#?}");
}

/// `cargo install --git URL` refuses a repository in which several packages have programs.
#[test]
fn only_main_package_has_installable_binary() {
    let metadata = metadata();
    assert!(metadata.packages.len() > 4);
    let is_program = |target: &Target| target.kind.iter().any(|kind| kind == "bin");
    let installed = metadata
        .packages
        .iter()
        .filter(|package| package.targets.iter().any(is_program));
    let names: Vec<_> = installed.map(|package| package.name.as_str()).collect();
    assert_eq!(names, ["vip-elector"]);
}

#[test]
fn product_code_has_no_unwrap_expect_or_panic() {
    for (path, text) in sources(PRODUCT) {
        let product = text
            .split("#[cfg(test)]\nmod tests {")
            .next()
            .unwrap_or_default();
        for word in [
            ".unwrap()",
            ".expect(",
            "panic!(",
            "unreachable!(",
            "todo!(",
            "unimplemented!(",
        ] {
            assert!(!product.contains(word), "{} has {word}", path.display());
        }
    }
}
