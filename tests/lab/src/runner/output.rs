//! Pure: extracts the output of a test from everything that its process printed.

/// Returns whether exactly one test ran, and passed. A process may also succeed without having run
/// any test.
pub(super) fn passed(printed: &str) -> bool {
    printed
        .lines()
        .any(|line| line.starts_with("test result: ok. 1 passed; 0 failed; 0 ignored;"))
}

/// Returns the output and the failure message of a failed test, or `None` if its process did not
/// get that far.
pub(super) fn of_failed(name: &str, printed: &str) -> Option<String> {
    // Do not match the start of the line, because the harness may print the test's kind before its
    // name.
    let (_, from_test) = printed.split_once(&format!(" {name} ... "))?;
    let verdict = format!("FAILED\n\nfailures:\n\n---- {name} ----\n");
    let (said, from_message) = from_test.rsplit_once(&verdict)?;
    let (message, _) = from_message.rsplit_once("\n\nfailures:\n")?;
    Some(format!("{said}{}", message.trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSED: &str = "\nrunning 1 test\ntest it ... ok\n\ntest result: ok. 1 passed; 0 failed; \
                          0 ignored; 0 measured; 9 filtered out; finished in 0.00s\n\n";

    fn failed(said: &str, message: &str) -> String {
        format!(
            "\nrunning 1 test\ntest it ... {said}FAILED\n\nfailures:\n\n---- it ----\n{message}\n\n\
             \nfailures:\n    it\n\ntest result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; \
             9 filtered out; finished in 0.00s\n\n"
        )
    }

    #[test]
    fn test_output_counts_as_pass_only_if_exactly_one_test_passed() {
        assert!(passed(PASSED));
        let result = |counts: &str| PASSED.replace("1 passed; 0 failed; 0 ignored", counts);
        for counts in [
            "0 passed; 0 failed; 0 ignored",
            "0 passed; 0 failed; 1 ignored",
            "1 passed; 0 failed; 1 ignored",
            "2 passed; 0 failed; 0 ignored",
            "10 passed; 0 failed; 0 ignored",
        ] {
            assert!(!passed(&result(counts)), "{counts}");
        }
        assert!(!passed(&failed("", "no")));
        assert!(!passed(""));
    }

    #[test]
    fn only_captured_output_and_error_message_are_extracted_from_log_of_failed_test() {
        for (said, message, told) in [
            ("", "it is wrong", "it is wrong"),
            ("one\ntwo\n", "three\nfour", "one\ntwo\nthree\nfour"),
            ("it panicked\n", "", "it panicked\n"),
            (
                "failures:\n\nno\n",
                "\n\nfailures:\nmany",
                "failures:\n\nno\n\n\nfailures:\nmany",
            ),
        ] {
            assert_eq!(
                of_failed("it", &failed(said, message)).as_deref(),
                Some(told)
            );
        }
    }

    #[test]
    fn output_parser_returns_none_unless_the_named_test_reported_a_failure() {
        for printed in [
            "",
            "\nrunning 1 test\n",
            "\nrunning 1 test\ntest it ... dying",
            PASSED,
        ] {
            assert_eq!(of_failed("it", printed), None, "{printed:?}");
        }
        assert_eq!(of_failed("another", &failed("", "no")), None);
    }
}
