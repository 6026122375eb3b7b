//! Pure: selects the tests of a suite that are named in a list file such as `.ci/gate`.
//!
//! A line like `[tests/netns]` begins the section of a suite, and each line below it is the full
//! name of a test. Lines that start with `#` are comments.

use libtest_mimic::Trial;

use super::ALONE;

/// Returns the name of the suite whose `main` is in this file: its path, without `/main.rs` or `.rs`.
pub(super) fn suite(source: &str) -> &str {
    let path = source.strip_suffix(".rs").unwrap_or(source);
    path.strip_suffix("/main").unwrap_or(path)
}

/// Returns the trials that `list` names for `suite`, or else a line for each name that cannot be run as listed.
pub(super) fn select(
    list: &str,
    suite: &str,
    mut trials: Vec<Trial>,
) -> Result<Vec<Trial>, Vec<String>> {
    let names = names(list, suite);
    let problem = |name: &&str| {
        let problem = match trials.iter().find(|trial| trial.name() == *name) {
            None => "no test has this name; correct the list",
            Some(trial) if trial.kind() == ALONE => {
                "it needs the machine to itself; take it off the list"
            }
            Some(trial) if trial.has_ignored_flag() => {
                "it is ignored on this machine; install what it needs"
            }
            Some(_) => return None,
        };
        Some(format!("{name}: {problem}"))
    };
    let problems: Vec<_> = names.iter().filter_map(problem).collect();
    if !problems.is_empty() {
        return Err(problems);
    }
    trials.retain(|trial| names.contains(&trial.name()));
    Ok(trials)
}

fn names<'a>(list: &'a str, suite: &str) -> Vec<&'a str> {
    let heading = format!("[{suite}]");
    list.lines()
        .map(str::trim)
        .skip_while(|line| *line != heading)
        .skip(1)
        .take_while(|line| !line.starts_with('['))
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(list: &str, suite: &str) -> Result<Vec<String>, Vec<String>> {
        let trial = |name| Trial::test(name, || Ok(()));
        let trials = vec![
            trial("one"),
            trial("one_more"),
            trial("two"),
            trial("heavy").with_kind(ALONE),
            trial("lacking").with_ignored_flag(true),
        ];
        let chosen = select(list, suite, trials)?;
        Ok(chosen.iter().map(|trial| trial.name().to_owned()).collect())
    }

    #[test]
    fn test_list_file_selects_tests_by_exact_suite_and_test_name() {
        let list = "# Why.\n[netlink/tests/netns]\none_more\n\n[tests/netns]\r\n# Why.\ntwo \n\none\n[tests/etcd]\nother\n";
        assert_eq!(selected(list, "tests/netns").unwrap(), ["one", "two"]);
        assert_eq!(selected(list, "netlink/tests/netns").unwrap(), ["one_more"]);
        assert_eq!(selected(list, "tests/consul").unwrap(), [""; 0]);
    }

    #[test]
    fn all_unrunnable_tests_in_a_list_file_are_reported_together() {
        let problems = selected("[suite]\none\non\nheavy\nlacking\n", "suite").unwrap_err();
        let expected = [
            "on: no test has this name; correct the list",
            "heavy: it needs the machine to itself; take it off the list",
            "lacking: it is ignored on this machine; install what it needs",
        ];
        assert_eq!(problems, expected);
    }

    #[test]
    fn suite_is_named_after_its_directory_or_file() {
        assert_eq!(suite("tests/netns/main.rs"), "tests/netns");
        assert_eq!(suite("tests/lab/tests/netns.rs"), "tests/lab/tests/netns");
    }
}
