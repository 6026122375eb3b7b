//! Tests with the `.join` files of released versions. They leave out the checks of the machine and of its clock.

use std::fs;

use super::*;
use crate::setup::change::Change;

const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/597231f5/setup");

fn released(machine: &str) -> JoinFile {
    read(format!("{SAMPLES}/{machine}.join").as_ref()).unwrap()
}

#[test]
fn a_released_file_installs_what_it_did() {
    for machine in ["lb1", "arb"] {
        let join = released(machine);
        let mut groups = join.machine.groups.clone();
        if let Some(db) = groups.get_mut(1) {
            // The check of the machine has chosen it.
            assert_eq!(db.interface.replace("eth0".to_owned()), None);
        }
        let root = tempfile::tempdir().unwrap();
        write_below(root.path(), &join, &groups).unwrap();
        assert_installed(root.path(), &Path::new(SAMPLES).join(machine));
        let begins_a_cluster = root.path().join("run/vip-elector-etcd.env").exists();
        assert_eq!(begins_a_cluster, machine == "lb1");
    }
}

#[test]
fn a_file_of_0_5_installs_what_it_did_on_a_member_and_on_a_further_host() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/280bdfea/setup");
    for machine in ["lb1", "lb3"] {
        let join: JoinFile = read(&samples.join(format!("{machine}.join"))).unwrap();
        let groups = join.machine.groups.clone();
        let root = tempfile::tempdir().unwrap();
        write_below(root.path(), &join, &groups).unwrap();
        assert_installed(root.path(), &samples.join(machine));
        let runs_a_member = root.path().join(&files::SETTINGS[1..]).exists();
        assert_eq!(runs_a_member, machine == "lb1");
    }
}

#[test]
fn a_file_of_0_6_has_the_changes_that_its_machine_has_recorded() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/0.6.0");
    let (join, then) = (
        read(&samples.join("lb1.join")).unwrap(),
        samples.join("lb1"),
    );
    let mut groups = join.machine.groups.clone();
    groups[0].interface = Some("eth0".to_owned());
    let root = tempfile::tempdir().unwrap();
    write_below(root.path(), &join, &groups).unwrap();
    assert_installed(root.path(), &then);
    let recorded: Vec<Change> = system::read_json(&then.join(&files::CHANGES[1..])).unwrap();
    assert_eq!(recorded, join.site.changes);
}

#[test]
fn a_file_of_0_7_installs_the_shared_file_and_that_of_its_machine() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/0.7.0");
    let join: JoinFile = read(&samples.join("a.join")).unwrap();
    let root = tempfile::tempdir().unwrap();
    write_below(root.path(), &join, &join.machine.groups).unwrap();
    assert_installed(root.path(), &samples.join("a"));
}

#[test]
fn a_released_installation_is_recognised_by_the_next_join() {
    let installed = |path: &str| fs::read_to_string(format!("{SAMPLES}/lb1{path}")).unwrap();
    let (mut join, settings) = (released("lb1"), installed(files::SETTINGS));
    for line in files::identity(&join).lines() {
        assert!(settings.lines().any(|setting| setting == line), "{line}");
    }
    let text = installed(&files::configuration("vip"));
    assert!(text.contains(files::CA));
    join.site.machines[1].address = [10, 77, 0, 22].into();
    assert_eq!(
        files::with_endpoints(&join, &text),
        Some(text.replace("10.77.0.12", "10.77.0.22"))
    );
}

/// Checks that each file is still written, with each of its lines that is no comment.
fn assert_installed(now: &Path, then: &Path) {
    if then.is_dir() {
        for entry in fs::read_dir(then).unwrap() {
            let name = entry.unwrap().file_name();
            assert_installed(&now.join(&name), &then.join(&name));
        }
        return;
    }
    let [written, sample] = [now, then].map(|path| system::read(path).unwrap());
    for line in sample
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        // That level floods the journal.
        .filter(|line| *line != "ETCD_LOG_LEVEL=warn")
    {
        assert!(
            written.lines().any(|written| written == line),
            "{}: {line}",
            then.display()
        );
    }
}
