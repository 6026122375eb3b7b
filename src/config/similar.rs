//! Pure: finds "did you mean" suggestions for misspelled keys and values.

/// Returns the word in `known` that is closest to `typed` by edit distance; `None` if none is close
/// enough.
pub(super) fn similar<'a>(
    typed: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    let plain = |word: &str| word.to_lowercase().replace('_', "-");
    let typed = plain(typed);
    let letters = typed.chars().count();
    let measured = known
        .into_iter()
        .map(|word| (strsim::levenshtein(&plain(word), &typed), word));
    let (difference, word) = measured.min_by_key(|(difference, _)| *difference)?;
    // The allowed edit distance grows with the length, because a generous limit would match nearly
    // any short word, such as `no` with `on`.
    let max_distance = match letters {
        0..=2 => 0,
        3..=7 => 1,
        _ => letters / 4,
    };
    (difference <= max_distance).then_some(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typo_gets_suggestion_but_unrelated_word_does_not() {
        const KNOWN: [&str; 8] = [
            "check-id",
            "check-mode",
            "lock-delay",
            "ttl",
            "on",
            "off",
            "session",
            "vouch",
        ];
        for (typed, expected) in [
            ("check_id", Some("check-id")),
            ("Check-ID", Some("check-id")),
            ("chek-mode", Some("check-mode")),
            ("tll", Some("ttl")),
            ("ON", Some("on")),
            ("of", None),
            ("sesion", Some("session")),
            ("yes", None),
            ("", None),
            ("netmask", None),
            ("lock-dealy", Some("lock-delay")),
            ("nosuch", None),
        ] {
            assert_eq!(similar(typed, KNOWN), expected, "{typed}");
        }
        assert_eq!(similar("ttl", []), None);
    }
}
