//! Pure: decodes text files saved as UTF-8 or UTF-16.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};

/// Decodes UTF-8, and UTF-16 with a byte-order mark, as Windows writes it. The result does not
/// include the mark. Returns `None` for any other encoding.
pub fn decode(bytes: &[u8]) -> Option<Cow<'_, str>> {
    let (encoding, mark_length) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark_length..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_selects_encoding() {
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
