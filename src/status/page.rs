//! Pure: the HTML status page at `/`.
//!
//! The page is a single file. Its content security policy allows only its own inline script and
//! style, and requests to the daemon that served it.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};

use crate::status::http::{NO_SNIFF, Response, Status};

/// The URL path from which the page fetches its data.
pub(super) const DATA: &str = "/overview";

const PAGE: &str = include_str!("page.html");

/// The page's security headers. They forbid framing by other sites and all scripts except the
/// page's own.
static HEADERS: LazyLock<String> = LazyLock::new(|| {
    format!(
        "content-security-policy: default-src 'none'; script-src {}; style-src {}; img-src data:; connect-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'\r\n\
         x-frame-options: DENY\r\nreferrer-policy: no-referrer\r\nvary: accept\r\n{NO_SNIFF}",
        source("script"),
        source("style"),
    )
});

/// Returns the HTML status page.
pub(super) fn page() -> Response {
    Response {
        status: Status::Ok,
        content_type: "text/html; charset=utf-8",
        headers: &HEADERS,
        body: PAGE.to_owned(),
    }
}

/// Returns the CSP hash source for the content of the page's only `element`, such as `script`
/// (<https://www.w3.org/TR/CSP3/#grammardef-hash-source>).
fn source(element: &str) -> String {
    let (start, end) = (format!("<{element}>"), format!("</{element}>"));
    let content = PAGE.split_once(&start).map_or("", |(_, rest)| rest);
    let content = content.split_once(&end).map_or("", |(content, _)| content);
    let hash = digest(&SHA256, content.as_bytes());
    format!("'sha256-{}'", STANDARD.encode(hash))
}
