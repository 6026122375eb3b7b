//! Runs every input of the fuzzing corpus through the same functions that the fuzzer calls.

use std::path::{Path, PathBuf};
use std::{fs, panic};

use vip_fuzz::memory::Allocator;
use vip_fuzz::{TARGETS, etcd};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// All inputs share one test, because the memory that an input allocates can be measured only while
/// no other test runs.
#[test]
fn fuzz_corpus_inputs_pass_the_checks_of_their_fuzz_targets() {
    the_client_of_etcd_reads_what_an_input_says();
    let mut bad = Vec::new();
    for target in TARGETS {
        let inputs = inputs(target.name);
        assert!(!inputs.is_empty(), "no inputs for {}", target.name);
        // Warm up, so that one-time allocations are not attributed to the first input.
        (target.take)(b"");
        for input in inputs {
            let bytes = fs::read(&input).expect("an input");
            if panic::catch_unwind(|| target.check(&bytes)).is_err() {
                bad.push(input);
            }
        }
    }
    assert!(bad.is_empty(), "see above: {bad:#?}");
}

#[test]
fn every_corpus_directory_belongs_to_a_fuzz_target() {
    let known = TARGETS.map(|target| target.name);
    for directory in fs::read_dir(corpus()).expect("the inputs") {
        let name = directory.expect("a directory").file_name();
        let name = name.to_string_lossy().into_owned();
        assert!(known.contains(&name.as_str()), "{name} is no target");
    }
}

/// Checks that the fuzz input reaches the etcd client as a server response. If it did not, every
/// input of that target would pass trivially.
fn the_client_of_etcd_reads_what_an_input_says() {
    let input = include_bytes!("../fuzz/corpus/etcd/read-held");
    assert_eq!(etcd::run(input[0], &input[1..]), Ok(()));
    let refused = etcd::run(input[0], b"7 permission denied").expect_err("a refusal");
    assert!(refused.message.contains("acl-policy"), "{refused:?}");
}

fn inputs(target: &str) -> Vec<PathBuf> {
    let mut inputs: Vec<PathBuf> = fs::read_dir(corpus().join(target))
        .expect("a directory of inputs for each target")
        .map(|entry| entry.expect("an input").path())
        .collect();
    inputs.sort();
    inputs
}

fn corpus() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus")
}
