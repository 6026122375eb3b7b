//! Helpers shared by the SVG generators.

/// Escapes text for use between the tags of an SVG.
pub(crate) fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}
