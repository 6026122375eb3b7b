//! Pure: validates tokens and passwords from files and environment variables. Each must be the bare
//! value, without surrounding syntax, and valid in a request.

use std::io;

use secrecy::zeroize::Zeroizing;
use secrecy::{ExposeSecret, SecretString};
use thiserror::Error;
use vip_base::encoding::decode;

/// Why a file contains no usable secret. Each message is written to follow the file's name.
#[derive(Debug, Error)]
pub enum TokenFileError {
    /// The file does not exist, or this user may not read it.
    #[error("cannot be read{}", vip_base::file::advice(.0))]
    Unreadable(#[source] io::Error),
    /// The file is neither UTF-8 nor UTF-16.
    #[error("is not UTF-8 text")]
    NotText,
    /// The file contains nothing but whitespace.
    #[error("is empty; write {wanted} into it")]
    Empty {
        /// The content that is expected.
        wanted: &'static str,
    },
    /// The file contains more than the secret.
    #[error("contains {what}; write only the value into the file")]
    NotBare {
        /// What the file contains instead of the bare secret, such as "a NAME=value assignment".
        what: &'static str,
    },
    /// The secret has more than one line, or characters that are not printable ASCII.
    #[error("cannot be sent in an HTTP header; write one line of printable ASCII")]
    NotAHeader,
    /// The secret has more than one line, or a control character.
    #[error("cannot be sent; write one line of text")]
    NotALine,
}

/// Reads the token from a file's content: one line, which may be surrounded by whitespace.
///
/// # Errors
/// When the content is not a usable token.
pub fn parse(bytes: &[u8]) -> Result<SecretString, TokenFileError> {
    let token = parse_bare(bytes, "the token")?;
    check(token.expose_secret())?;
    Ok(token)
}

/// Reads `user:password` from a file's content: one line, which may be surrounded by whitespace.
pub fn parse_http_auth(bytes: &[u8]) -> Result<SecretString, TokenFileError> {
    let auth = parse_bare(bytes, "user:password")?;
    check_http_auth(auth.expose_secret())?;
    Ok(auth)
}

fn parse_bare(bytes: &[u8], wanted: &'static str) -> Result<SecretString, TokenFileError> {
    let text = decode(bytes).ok_or(TokenFileError::NotText)?;
    let text = Zeroizing::new(text.into_owned());
    let text = text.trim();
    if text.is_empty() {
        return Err(TokenFileError::Empty { wanted });
    }
    check_bare(text)?;
    Ok(SecretString::from(text))
}

/// Checks that the text is the bare secret, rather than JSON, a quoted value or a `NAME=value`
/// assignment.
fn check_bare(text: &str) -> Result<(), TokenFileError> {
    let stands_between = |(first, last)| text.starts_with(first) && text.ends_with(last);
    let what = if [('{', '}'), ('[', ']'), ('"', '"'), ('\'', '\'')]
        .into_iter()
        .any(stands_between)
    {
        "JSON, or a value in quotes"
    } else if text.lines().any(assigns) {
        "a NAME=value assignment"
    } else {
        return Ok(());
    };
    Err(TokenFileError::NotBare { what })
}

/// Returns whether a line assigns a value to a variable. A Base64 text may also contain `=`, but
/// only at its end.
fn assigns(line: &str) -> bool {
    let line = line.trim();
    let line = line.strip_prefix("export ").unwrap_or(line);
    line.split_once('=').is_some_and(|(name, value)| {
        let mut letters = name.bytes();
        letters
            .next()
            .is_some_and(|first| first.is_ascii_uppercase())
            && letters.all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'))
            && !value.trim_matches('=').is_empty()
    })
}

/// Checks that `token` is valid in an HTTP header, and has no extra text around it, such as a
/// `Bearer ` prefix.
pub fn check(token: &str) -> Result<(), TokenFileError> {
    check_bare(token)?;
    let prefixes = ["Bearer ", "SecretID", "X-Consul-Token"];
    if prefixes.iter().any(|word| token.starts_with(word)) {
        let what = "a word in front of the token";
        return Err(TokenFileError::NotBare { what });
    }
    let fits = |byte: u8| byte == b' ' || byte.is_ascii_graphic();
    match token.bytes().all(fits) {
        true => Ok(()),
        false => Err(TokenFileError::NotAHeader),
    }
}

/// Checks that `user:password` can be sent. Nearly any text can, because it is encoded (RFC 7617).
/// A replacement character shows that the original was not valid text.
pub fn check_http_auth(auth: &str) -> Result<(), TokenFileError> {
    match auth.contains(|letter: char| letter.is_control() || letter == '\u{fffd}') {
        true => Err(TokenFileError::NotALine),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret;

    use super::*;

    #[test]
    fn token_is_trimmed_and_must_be_one_ascii_line() {
        for (bytes, expected) in [
            (&b"abc"[..], Ok("abc")),
            (b" abc\r\n", Ok("abc")),
            (b"a b", Ok("a b")),
            (b"", Err("is empty; ")),
            (b" \n\t\n", Err("is empty; ")),
            (b"abc\ndef\n", Err("cannot be sent in an HTTP header; ")),
            (
                "größe".as_bytes(),
                Err("cannot be sent in an HTTP header; "),
            ),
            (&[0xff], Err("is not UTF-8 text")),
        ] {
            match (parse(bytes), expected) {
                (Ok(token), Ok(expected)) => assert_eq!(token.expose_secret(), expected),
                (Err(error), Err(expected)) => {
                    assert!(error.to_string().starts_with(expected), "{error}");
                }
                (parsed, expected) => panic!("{expected:?}, but {:?}", parsed.map(|_| "a token")),
            }
        }
    }
}
