//! Pure: the subset of HTTP/1.1 (RFC 9112) that is needed to serve one request per connection.
//!
//! Only requests without a body are supported. Anything else gets an error response that explains
//! the problem.

use vip_store::text::escape_json;

use crate::status::metrics::Format;

/// The longest request head that is accepted, in bytes.
pub const MAX_HEAD: usize = 8 * 1024;

/// The largest number of header lines that is accepted.
const MAX_HEADERS: usize = 64;

/// A parsed HTTP request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The path, without the query.
    pub path: String,
    /// The decoded value of `group` in the query.
    pub group: Option<String>,
    /// The decoded value of `list` in the query: the ID of the group summary that the status page
    /// already has.
    pub list: Option<String>,
    /// The format in which metrics are requested.
    pub format: Format,
    /// Whether the client accepts HTML, as browsers do.
    pub html: bool,
    /// Whether the response should include its body. False for `HEAD` and `OPTIONS`.
    pub body: bool,
}

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The status code.
    pub status: Status,
    /// The content type of the body.
    pub content_type: &'static str,
    /// Additional header lines, each terminated by CRLF. May be empty.
    pub headers: &'static str,
    /// The body; may be empty.
    pub body: String,
}

/// The HTTP status codes that this server sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "RFC 9110 has them")]
pub enum Status {
    Ok,
    BadRequest,
    NotFound,
    MethodNotAllowed,
    HeadTooLarge,
    Unavailable,
}

/// The content type of plain text.
pub const TEXT: &str = "text/plain; charset=utf-8";

/// Keeps browsers from guessing the content type.
pub(super) const NO_SNIFF: &str = "x-content-type-options: nosniff\r\n";

/// Parses the head of a request. Returns `None` if the head is not complete yet.
pub fn parse(bytes: &[u8]) -> Option<Result<Request, Response>> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut head = httparse::Request::new(&mut headers);
    match head.parse(bytes) {
        Ok(httparse::Status::Complete(_)) => Some(understand(&head)),
        Ok(httparse::Status::Partial) if bytes.len() >= MAX_HEAD => Some(Err(too_large())),
        Ok(httparse::Status::Partial) => None,
        Err(httparse::Error::TooManyHeaders) => Some(Err(too_large())),
        Err(_) => Some(Err(Response::text(
            Status::BadRequest,
            "not a valid HTTP/1.1 request\n",
        ))),
    }
}

fn understand(head: &httparse::Request<'_, '_>) -> Result<Request, Response> {
    // Accept OPTIONS because HAProxy's health checks use it by default.
    let body = match head.method {
        Some("GET") => true,
        Some("HEAD" | "OPTIONS") => false,
        Some(_) | None => {
            let what = "only GET, HEAD and OPTIONS are supported; this API is read-only\n";
            return Err(Response::text(Status::MethodNotAllowed, what));
        }
    };
    let target = head.path.unwrap_or_default();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let accept = head
        .headers
        .iter()
        .filter(|header| header.name.eq_ignore_ascii_case("accept"))
        .map(|header| header.value);
    let value = |wanted: &str| {
        url::form_urlencoded::parse(query.as_bytes())
            .find(|(name, _)| name == wanted)
            .map(|(_, value)| value.into_owned())
    };
    Ok(Request {
        path: path.to_owned(),
        group: value("group"),
        list: value("list"),
        html: accept.clone().any(accepts_html),
        format: Format::accepted(accept),
        body,
    })
}

fn accepts_html(accept: &[u8]) -> bool {
    let kinds = accept.split(|byte| *byte == b',');
    let mut kinds = kinds.flat_map(|kind| kind.split(|byte| *byte == b';').next());
    kinds.any(|kind| kind.trim_ascii().eq_ignore_ascii_case(b"text/html"))
}

fn too_large() -> Response {
    Response::text(Status::HeadTooLarge, "request headers are too large\n")
}

impl Response {
    /// Creates a response in plain text.
    pub(crate) fn text(status: Status, body: impl Into<String>) -> Self {
        Self {
            status,
            content_type: TEXT,
            headers: "",
            body: body.into(),
        }
    }

    /// Creates a JSON response, with a header that keeps browsers from interpreting it as HTML.
    pub(crate) fn json(data: &impl serde::Serialize) -> Self {
        match serde_json::to_string(data) {
            Ok(json) => Self {
                content_type: "application/json",
                headers: NO_SNIFF,
                ..Self::text(Status::Ok, escape_json(&json) + "\n")
            },
            Err(error) => Self::text(Status::Unavailable, format!("{error}\n")),
        }
    }

    /// Serializes the response, including its body.
    pub fn whole(&self) -> String {
        self.head() + &self.body
    }

    /// Serializes the status line and the headers, without the body.
    pub fn head(&self) -> String {
        let mut head = format!(
            "HTTP/1.1 {}\r\ncontent-length: {}\r\nconnection: close\r\ncache-control: no-store\r\n",
            self.status.line(),
            self.body.len()
        );
        if !self.body.is_empty() {
            head.push_str("content-type: ");
            head.push_str(self.content_type);
            head.push_str("\r\n");
        }
        if self.status == Status::MethodNotAllowed {
            head.push_str("allow: GET, HEAD, OPTIONS\r\n");
        }
        head + self.headers + "\r\n"
    }
}

impl Status {
    /// Returns the numeric status code, such as `"200"`.
    pub fn code(self) -> &'static str {
        self.line().split(' ').next().unwrap_or_default()
    }

    const fn line(self) -> &'static str {
        match self {
            Self::Ok => "200 OK",
            Self::BadRequest => "400 Bad Request",
            Self::NotFound => "404 Not Found",
            Self::MethodNotAllowed => "405 Method Not Allowed",
            Self::HeadTooLarge => "431 Request Header Fields Too Large",
            Self::Unavailable => "503 Service Unavailable",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(head: &str) -> Request {
        parse(head.as_bytes()).unwrap().unwrap()
    }

    fn refused(head: &[u8]) -> Status {
        parse(head).unwrap().unwrap_err().status
    }

    #[test]
    fn request_is_parsed_into_path_and_optional_group() {
        let request = parsed("GET /status?x=1&group=service%2Fpg+one HTTP/1.1\r\nHost: a\r\n\r\n");
        assert_eq!(request.path, "/status");
        assert_eq!(request.group.as_deref(), Some("service/pg one"));
        assert!(request.body);
        let haproxy = parsed("OPTIONS /leader HTTP/1.0\r\n\r\n");
        assert_eq!(
            (haproxy.path.as_str(), haproxy.group, haproxy.body),
            ("/leader", None, false)
        );
        assert!(!parsed("HEAD / HTTP/1.1\r\n\r\n").body);
    }

    #[test]
    fn incomplete_request_head_needs_more_input() {
        let whole = b"GET /leader HTTP/1.1\r\nHost: a\r\n\r\n";
        for length in 0..whole.len() {
            assert_eq!(parse(&whole[..length]), None);
        }
    }

    #[test]
    fn invalid_request_gets_matching_error_status() {
        assert_eq!(
            refused(b"POST /status HTTP/1.1\r\n\r\n"),
            Status::MethodNotAllowed
        );
        assert_eq!(refused(b"\x16\x03\x01\x02\x00"), Status::BadRequest, "TLS");
        assert_eq!(refused(b"GET / HTTP/2.0\r\n\r\n"), Status::BadRequest);
        let long = format!("GET /{} HTTP/1.1\r\n", "a".repeat(MAX_HEAD));
        assert_eq!(refused(long.as_bytes()), Status::HeadTooLarge);
        let many = format!(
            "GET / HTTP/1.1\r\n{}\r\n",
            "a: b\r\n".repeat(MAX_HEADERS + 1)
        );
        assert_eq!(refused(many.as_bytes()), Status::HeadTooLarge);
    }

    #[test]
    fn response_has_content_length_with_or_without_body() {
        let answer = Response::text(Status::Ok, "yes\n");
        let whole = answer.whole();
        assert_eq!(
            whole,
            "HTTP/1.1 200 OK\r\ncontent-length: 4\r\nconnection: close\r\ncache-control: no-store\r\n\
             content-type: text/plain; charset=utf-8\r\n\r\nyes\n"
        );
        let head = answer.head();
        assert_eq!(whole.strip_suffix("yes\n"), Some(head.as_str()));
    }
}
