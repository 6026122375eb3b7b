//! Pure: the encodings in which people save their files.

use std::borrow::Cow;

/// Decodes UTF-8, and UTF-16 with a byte-order mark, as Windows writes it. The result does not
/// include the mark. Returns `None` for any other encoding.
pub fn decode(bytes: &[u8]) -> Option<Cow<'_, str>> {
    let (unit, rest): (fn([u8; 2]) -> u16, _) = match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => return std::str::from_utf8(rest).ok().map(Cow::from),
        [0xff, 0xfe, rest @ ..] => (u16::from_le_bytes, rest),
        [0xfe, 0xff, rest @ ..] => (u16::from_be_bytes, rest),
        _ => return std::str::from_utf8(bytes).ok().map(Cow::from),
    };
    let (pairs, []) = rest.as_chunks() else {
        return None;
    };
    let units = pairs.iter().map(|pair| unit(*pair));
    let text: Result<String, _> = char::decode_utf16(units).collect();
    text.ok().map(Cow::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_tells_the_encoding() {
        let texts: [(&[u8], Option<&str>); 8] = [
            (b"ip", Some("ip")),
            (b"\xef\xbb\xbfip", Some("ip")),
            (b"\xff\xfei\0p\0", Some("ip")),
            (b"\xfe\xff\0i\0p", Some("ip")),
            (b"\xff\xfe=\xd8\n\xde", Some("\u{1f60a}")),
            (b"\xff\xfei\0p", None),
            (b"\xff\xfe=\xd8", None),
            (b"p\xe4ss", None),
        ];
        for (bytes, text) in texts {
            assert_eq!(decode(bytes).as_deref(), text, "{bytes:x?}");
        }
    }
}
