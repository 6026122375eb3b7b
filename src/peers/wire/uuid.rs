//! Pure: converts a session's id between text and bytes. It is a UUID (RFC 9562), as Consul writes
//! it.

/// The length in bytes, without hyphens.
pub(crate) const LENGTH: usize = 16;

/// The text has a hyphen before each of these bytes.
const HYPHENS: [usize; 4] = [4, 6, 8, 10];

const TEXT: usize = 2 * LENGTH + HYPHENS.len();

/// Reads the text of a UUID. Accepts only text that this module would write itself.
pub(super) fn parse(text: &str) -> Option<[u8; LENGTH]> {
    let mut bytes = [0; LENGTH];
    let mut digits = text.bytes();
    for (index, byte) in bytes.iter_mut().enumerate() {
        if HYPHENS.contains(&index) && digits.next()? != b'-' {
            return None;
        }
        *byte = digit(digits.next()?)? << 4 | digit(digits.next()?)?;
    }
    digits.next().is_none().then_some(bytes)
}

/// Formats the bytes as a lowercase, hyphenated UUID.
pub(crate) fn format(bytes: [u8; LENGTH]) -> String {
    let mut text = String::with_capacity(TEXT);
    for (index, byte) in bytes.into_iter().enumerate() {
        if HYPHENS.contains(&index) {
            text.push('-');
        }
        for half in [byte >> 4, byte & 0xf] {
            text.extend(char::from_digit(half.into(), 16));
        }
    }
    text
}

fn digit(character: u8) -> Option<u8> {
    match character {
        b'0'..=b'9' => Some(character - b'0'),
        b'a'..=b'f' => Some(character - b'a' + 10),
        _ => None,
    }
}
