//! Shared helpers for the tests of `doctor`'s checks.

use super::report::{Findings, Level};

/// A finding that is not "ok": its level, subject and sentence.
pub(super) type Bad = (Level, &'static str, String);

/// Returns the findings that are not "ok", and checks that each one has a remedy.
pub(super) fn bad(evaluate: impl FnOnce(&mut Findings)) -> Vec<Bad> {
    let mut findings = Findings::default();
    evaluate(&mut findings);
    findings
        .done()
        .into_iter()
        .filter(|finding| finding.level != Level::Ok)
        .map(|finding| {
            assert!(finding.remedy.is_some(), "{finding:?}");
            (finding.level, &*finding.about.code().leak(), finding.what)
        })
        .collect()
}

/// Asserts that `found` contains exactly one finding, with the given level and subject, whose text
/// contains `expected_text`.
pub(super) fn assert_alone(found: &[Bad], level: Level, about: &str, expected_text: &str) {
    let [(found_level, found_about, what)] = found else {
        panic!("{expected_text}: {found:?}");
    };
    assert_eq!((*found_level, *found_about), (level, about), "{what}");
    assert!(what.contains(expected_text), "{expected_text}: {what}");
}
