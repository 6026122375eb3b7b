//! Pure: validates and sanitizes untrusted text, such as names in the store's responses, before it
//! goes into log lines, paths and files.

use std::error::Error;

use vip_core::election::session::SessionId;

/// The longest session id that is accepted, in bytes. A real one is a UUID, which is shorter.
const MAX_SESSION: usize = 64;

/// The longest node name that is accepted, in bytes. No real one is longer.
const MAX_NODE: usize = 256;

/// The maximum number of characters of untrusted text that a message quotes.
pub(crate) const SHOWN: usize = 200;

/// Validates a session ID that the store has sent.
///
/// # Errors
///
/// Returns a message for the operator if the ID is empty, too long, or contains anything but
/// visible ASCII characters.
pub(crate) fn session(text: &str) -> Result<SessionId, String> {
    let fits = (1..=MAX_SESSION).contains(&text.len());
    if fits && text.bytes().all(|byte| byte.is_ascii_graphic()) {
        Ok(SessionId::new(text))
    } else {
        Err(format!(
            "the response has an invalid session ID: '{}'",
            shorten(text.as_bytes())
        ))
    }
}

/// Checks the name of a node.
///
/// # Errors
/// What is wrong with the name, for an operator.
pub(crate) fn node(text: String) -> Result<String, String> {
    if is_name(&text, MAX_NODE) {
        Ok(text)
    } else {
        Err(format!(
            "the response has an invalid node name: '{}'",
            shorten(text.as_bytes())
        ))
    }
}

/// Returns whether a text is a valid name: not blank, at most `max` bytes long, and without
/// control characters.
pub(crate) fn is_name(text: &str, max: usize) -> bool {
    !text.trim().is_empty() && text.len() <= max && !text.chars().any(char::is_control)
}

/// Converts untrusted text into one printable line, truncated to `SHOWN` characters.
pub fn shorten(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(&text[..text.len().min(4 * SHOWN)]);
    let printable = printable(&text);
    let words: Vec<&str> = printable.split_whitespace().collect();
    cut(&words.join(" "), SHOWN)
}

/// Quotes a name for the shell, unless it is safe without quotes. Messages that suggest a shell
/// command must pass every name through this function.
pub fn shell_word(text: &str) -> String {
    let is_safe = |c: char| c.is_alphanumeric() || "/_-.,:@=+%".contains(c);
    match !text.is_empty() && text.chars().all(is_safe) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

/// Returns whether a character can change how the text around it is displayed: a C0 or C1 control,
/// a line or paragraph separator, or a bidirectional control.
pub fn is_unprintable(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}')
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Replaces each [unprintable](is_unprintable) character with a space.
pub fn printable(text: &str) -> String {
    text.replace(is_unprintable, " ")
}

/// Rewrites each [unprintable](is_unprintable) character in serialized `json` as a `\u` escape, which
/// a parser reads as the same character. Serializers escape only the C0 controls.
pub fn escape_json(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for c in json.chars() {
        // Any C0 control that is left is white space between values.
        match c > ' ' && is_unprintable(c) {
            true => escaped += &format!("\\u{:04x}", u32::from(c)),
            false => escaped.push(c),
        }
    }
    escaped
}

pub fn cut(line: &str, max: usize) -> String {
    match line.char_indices().nth(max) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line.to_owned(),
    }
}

/// Serializes a value that consists of strings and numbers, which cannot fail.
pub(crate) fn json(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

/// Returns the message of an error's root cause, which is the most specific one.
pub fn innermost(error: &(dyn Error + 'static)) -> String {
    shorten(root_cause(error).to_string().as_bytes())
}

pub(crate) fn root_cause<'a>(mut error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    loop {
        // `source` skips the error that an `io::Error` wraps.
        let wrapped = error.downcast_ref().and_then(std::io::Error::get_ref);
        match wrapped.map(|inner| inner as _).or(error.source()) {
            Some(cause) => error = cause,
            None => return error,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_word_quotes_only_unsafe_text() {
        assert_eq!(shell_word("vip/db:1@a"), "vip/db:1@a");
        assert_eq!(shell_word("a b;'c"), r"'a b;'\''c'");
        assert_eq!(shell_word(""), "''");
    }

    #[test]
    fn c1_and_bidirectional_controls_are_replaced() {
        assert_eq!(printable("a\u{9b}b\u{202e}c\u{2066}d"), "a b c d");
        assert_eq!(printable("wéb שרת"), "wéb שרת");
    }

    #[test]
    fn escaped_json_has_same_value_and_no_unprintable_character() {
        let value = serde_json::json!({"a\u{9b}": ["\\\u{202e}\u{7f}\n é"]});
        let escaped = escape_json(&format!("{value:#}"));
        assert!(!escaped.replace('\n', "").contains(is_unprintable));
        assert_eq!(escaped.parse::<serde_json::Value>().unwrap(), value);
    }

    #[test]
    fn session_ids_and_node_names_must_be_short_and_printable() {
        for good in ["565fe19a-7a4f-4a3e-9d8b-5d0c3f1e2a4b", "s1"] {
            assert_eq!(session(good), Ok(SessionId::new(good)));
        }
        for bad in ["", "a b", "a\nb", "é", &"x".repeat(65)] {
            session(bad).unwrap_err();
        }
        for good in ["web1", "web 1.example", "wéb"] {
            assert_eq!(node(good.to_owned()), Ok(good.to_owned()));
        }
        for bad in ["", " ", "a\x1b[31mb", "a\nb", &"x".repeat(257)] {
            node(bad.to_owned()).unwrap_err();
        }
    }

    #[test]
    fn shorten_turns_untrusted_text_into_one_short_line() {
        assert_eq!(shorten(b" a\r\n\tb\x1b[31m\0 "), "a b [31m");
        let long = shorten("ä".repeat(10_000).as_bytes());
        assert_eq!(long.chars().count(), SHOWN + 1);
        assert!(long.ends_with('…'));
        assert_eq!(shorten(b"\xff\xfe"), "\u{fffd}\u{fffd}");
    }
}
