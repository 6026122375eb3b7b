//! A mock Consul that answers every key read with one kind of malicious response.

use std::io::Write;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use vip_lab::http::{self, Answer, response};
use vip_store::consul::lock::LOCK_FLAG;

/// How the server answers when a key is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trick {
    /// An ordinary HTTP 500 error, used as the baseline.
    Refusal,
    /// A chunked body that never ends.
    EndlessBody,
    /// A `Content-Length` near `u64::MAX`, followed by an endless body.
    PromisedBody,
    /// Headers that never end.
    EndlessHead,
    /// A single header that never ends.
    EndlessHeader,
    /// An endless series of `100 Continue` responses.
    Continue,
    /// A list of a million candidate keys.
    Candidates,
    /// A 1 MiB JSON array of single digits, in place of the list of keys.
    Values,
    /// A valid key entry with an extra field that holds a 1 MiB JSON array of single digits.
    ValuesInside,
    /// A mebibyte of nested brackets.
    Depth,
    /// One byte per second.
    Trickle,
    /// An `X-Consul-Index` header that overflows `u64`.
    Index,
}

/// The largest answer that the daemon accepts, in bytes.
const MAX_BYTES: usize = 1024 * 1024;

const OK: &str = "HTTP/1.1 200 OK\r\nX-Consul-Index: 7\r\n";

impl Trick {
    pub(super) const ALL: [Self; 12] = [
        Self::Refusal,
        Self::EndlessBody,
        Self::PromisedBody,
        Self::EndlessHead,
        Self::EndlessHeader,
        Self::Continue,
        Self::Candidates,
        Self::Values,
        Self::ValuesInside,
        Self::Depth,
        Self::Trickle,
        Self::Index,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Refusal => "a refusal",
            Self::EndlessBody => "an endless body",
            Self::PromisedBody => "a body of the greatest length",
            Self::EndlessHead => "endless headers",
            Self::EndlessHeader => "an endless header",
            Self::Continue => "100 Continue without end",
            Self::Candidates => "a million candidates",
            Self::Values => "a mebibyte of values",
            Self::ValuesInside => "a mebibyte of values within a key",
            Self::Depth => "a mebibyte of brackets",
            Self::Trickle => "a byte a second",
            Self::Index => "an index that overflows",
        }
    }

    fn play(self, to: &mut impl Write) -> std::io::Result<()> {
        match self {
            Self::Refusal => write!(to, "{}", whole(500, "No cluster leader")),
            Self::EndlessBody => {
                write!(to, "{OK}Transfer-Encoding: chunked\r\n\r\n")?;
                for_ever(to, &format!("10000\r\n{}\r\n", "[".repeat(0x10000)))
            }
            Self::PromisedBody => {
                write!(to, "{OK}Content-Length: {}\r\n\r\n", u64::MAX - 1)?;
                for_ever(to, &" ".repeat(0x10000))
            }
            Self::EndlessHead => {
                write!(to, "{OK}")?;
                for_ever(to, &"X-More: more\r\n".repeat(1000))
            }
            Self::EndlessHeader => {
                write!(to, "{OK}X-More: ")?;
                for_ever(to, &"more".repeat(1000))
            }
            Self::Continue => for_ever(to, &"HTTP/1.1 100 Continue\r\n\r\n".repeat(1000)),
            Self::Candidates => {
                write!(to, "{OK}Transfer-Encoding: chunked\r\n\r\n")?;
                for number in 0..1_000_000 {
                    let begins = if number == 0 { "[" } else { "," };
                    let entry = format!(
                        r#"{begins}{{"Key":"k/candidates/{number}","Value":"e30=","Flags":0,"Session":"s{number}","ModifyIndex":7}}"#
                    );
                    write!(to, "{:x}\r\n{entry}\r\n", entry.len())?;
                }
                write!(to, "1\r\n]\r\n0\r\n\r\n")
            }
            Self::Values => {
                let values = vec!["1"; MAX_BYTES / 2 - 1].join(",");
                write!(to, "{}", found(&format!("[{values}]")))
            }
            Self::ValuesInside => {
                let values = vec!["1"; MAX_BYTES / 2 - 200].join(",");
                // The entry is a lock that another host holds.
                let entry = format!(
                    r#""Key":"k","Value":null,"Flags":{LOCK_FLAG},"Session":"s2","ModifyIndex":7"#
                );
                let body = format!(r#"[{{{entry},"More":[{values}]}}]"#);
                write!(to, "{}", found(&body))
            }
            Self::Depth => write!(to, "{}", found(&"[".repeat(MAX_BYTES))),
            Self::Trickle => {
                write!(to, "{OK}Transfer-Encoding: chunked\r\n\r\n")?;
                loop {
                    to.write_all(b"1\r\n[\r\n")?;
                    std::thread::sleep(Duration::from_secs(1));
                }
            }
            Self::Index => write!(
                to,
                "HTTP/1.1 404 x\r\nX-Consul-Index: 18446744073709551616\r\nContent-Length: 0\r\n\r\n"
            ),
        }
    }
}

fn for_ever(to: &mut impl Write, text: &str) -> std::io::Result<()> {
    loop {
        to.write_all(text.as_bytes())?;
    }
}

fn whole(status: u16, body: &str) -> String {
    response(status, &[], body)
}

fn found(body: &str) -> String {
    format!("{OK}Content-Length: {}\r\n\r\n{body}", body.len())
}

/// The server. Its threads end with the process, or with the daemon's connections.
pub(super) struct Server {
    url: String,
    reads: Receiver<()>,
}

impl Server {
    pub(super) fn start(trick: Trick) -> Self {
        let (read, reads) = channel();
        let server = http::Server::start(move |request| {
            if !request.head.starts_with("GET /v1/kv/") {
                return Answer::Text(polite(request.path()));
            }
            // Ignore the error that occurs once the test has dropped the receiver.
            let _ = read.send(());
            Answer::Stream(Box::new(move |stream| trick.play(stream)))
        });
        let url = server.url();
        Self { url, reads }
    }

    pub(super) fn url(&self) -> String {
        self.url.clone()
    }

    /// Waits until a key is read again.
    pub(super) fn is_read_within(&self, limit: Duration) -> bool {
        self.reads.recv_timeout(limit).is_ok()
    }
}

/// Returns a well-formed response to any request other than a key read.
fn polite(path: &str) -> String {
    const SESSION: &str = "11111111-1111-4111-8111-111111111111";
    let session =
        format!(r#"{{"ID":"{SESSION}","Name":"n","Node":"web1","LockDelay":1000000000}}"#);
    if path.starts_with("/v1/session/create") {
        whole(200, &session)
    } else if path.starts_with("/v1/session/destroy") {
        whole(200, "true")
    } else if path.starts_with("/v1/session/renew") || path.starts_with("/v1/session/info") {
        whole(200, &format!("[{session}]"))
    } else if path.starts_with("/v1/session/") {
        whole(200, "[]")
    } else if path.starts_with("/v1/agent/self") {
        whole(200, r#"{"Config":{"NodeName":"web1","Version":"1.8.7"}}"#)
    } else if path.starts_with("/v1/agent/checks") {
        whole(200, "{}")
    } else if path.starts_with("/v1/health/node") {
        found("[]")
    } else if path.starts_with("/v1/txn") {
        whole(409, r#"{"Results":null,"Errors":[]}"#)
    } else {
        whole(200, "")
    }
}
