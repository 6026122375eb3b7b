//! Assertions that apply to every text that is shown to the operator.

/// Asserts that a text is one line, and no longer than `limit` characters.
pub(crate) fn assert_line(text: &str, limit: usize) {
    assert!(!text.trim().is_empty(), "nothing is said");
    assert!(
        !text.chars().any(char::is_control),
        "a control character stands in {text:?}"
    );
    let length = text.chars().count();
    assert!(length <= limit, "a line of {length} characters: {text}");
}

/// Asserts that an untrusted name is a single non-empty line of at most 256 characters.
pub(crate) fn assert_name(name: &str) {
    assert_line(name, 256);
}
