//! Tests which inputs of the machine the schedules give, and that the page about the checks names the others.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use vip_sim::sweep::sweep;
use vip_sim::tally::Given;
use vip_sim::world::RunOptions;

/// Only real tests give these, except that the companion simulation gives `Looked`.
const NEVER_GIVEN: [&str; 5] = ["Looked", "Moved", "Withdraw", "has_vouched", "was_running"];

/// Adds the public methods that change a `Machine`, as the sources below `path` have them.
fn methods(path: &Path, found: &mut BTreeSet<String>) {
    if path.is_dir() {
        return fs::read_dir(path)
            .unwrap()
            .for_each(|entry| methods(&entry.unwrap().path(), found));
    }
    let text = fs::read_to_string(path).unwrap();
    for block in text
        .split("\nimpl ")
        .filter_map(|rest| rest.split("\n}\n").next())
    {
        let public = match block.lines().next().unwrap_or_default() {
            "Machine {" => "pub ",
            head if head.ends_with(" for Machine {") => "fn ",
            _ => continue,
        };
        let items = block
            .split("\n    ")
            .filter(|item| item.starts_with(public));
        let names = items.filter_map(|item| item.split_once("fn ")?.1.split_once("(&mut self"));
        found.extend(names.map(|(name, _)| name.to_owned()));
    }
}

#[test]
fn the_inputs_that_no_schedule_gives_are_listed() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut inputs = BTreeSet::new();
    methods(&root.join("core/src/election"), &mut inputs);
    // `Given::of` makes the compiler ask for each event of a step.
    assert!(inputs.remove("step"), "{inputs:?}");
    inputs.extend(Given::ALL.map(|(_, name)| name.to_owned()));
    let several = RunOptions {
        has_several_groups: true,
        ..RunOptions::default()
    };
    let mut tally = sweep(0..200, RunOptions::default(), 1).tally;
    tally.add(&sweep(0..50, several, 1).tally);
    for (_, name) in Given::ALL
        .into_iter()
        .filter(|(input, _)| tally.has_given(*input))
    {
        inputs.remove(name);
    }
    assert_eq!(Vec::from_iter(&inputs), NEVER_GIVEN);
    let page = fs::read_to_string(root.join("docs/design/checks.md")).unwrap();
    for name in NEVER_GIVEN {
        assert!(
            page.contains(&format!("`{name}`")),
            "checks.md lacks {name}"
        );
    }
}
