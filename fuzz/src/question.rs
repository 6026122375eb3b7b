//! Fuzzes the daemon's HTTP status server with arbitrary request bytes.
//!
//! Each response must be well-formed, with a correct `content-length`, and the request must not be
//! able to inject header lines.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use vip_core::election::lease::LeaseParams;
use vip_core::election::time::Timestamp;
use vip_elector::config::MetricsDetail;
use vip_elector::status::http::{self, MAX_HEAD, Response};
use vip_elector::status::registry::{GroupSnapshots, StatusRegistry};
use vip_elector::status::serve::respond;
use vip_elector::status::snapshot::{About, Snapshot};
use vip_elector::status::takeover::Obstacles;

/// An upper bound for the size of a response about two groups, in bytes.
const LONGEST: usize = 64 * 1024;

pub(crate) fn take(input: &[u8]) {
    // Truncate the input as the real server does.
    let head = &input[..input.len().min(MAX_HEAD)];
    let Some(read) = http::parse(head) else {
        assert!(head.len() < MAX_HEAD, "it would wait for ever");
        return;
    };
    let (response, with_body) = match read {
        Ok(request) => (respond(&board(), &request), request.body),
        Err(refusal) => {
            assert!(refusal.status.code().starts_with('4'));
            (refusal, true)
        }
    };
    assert_whole(&response, with_body);
}

fn assert_whole(response: &Response, with_body: bool) {
    let text = if with_body {
        response.whole()
    } else {
        response.head()
    };
    assert!(text.len() < LONGEST);
    let (head, body) = text.split_once("\r\n\r\n").expect("a head and a body");
    assert_eq!(
        body,
        if with_body {
            response.body.as_str()
        } else {
            ""
        }
    );
    let status = format!("HTTP/1.1 {} ", response.status.code());
    assert!(head.starts_with(&status), "{head}");
    let length = format!("content-length: {}", response.body.len());
    for (number, line) in head.split("\r\n").enumerate() {
        assert!(
            line.chars().all(|letter| (' '..='~').contains(&letter)),
            "{line:?}"
        );
        assert!(number != 1 || line == length, "{line}");
    }
}

fn board() -> StatusRegistry {
    let group = |name: &str| {
        let about = About {
            group: name.to_owned(),
            is_witness: false,
            value: "web1".to_owned(),
            priority: 0,
            lease_params: LeaseParams::companion(Duration::from_secs(1), Duration::from_secs(10)),
            vips: Vec::new(),
            address_counters: Arc::default(),
            hooks: Arc::default(),
            obstacles: Obstacles::default(),
        };
        Snapshot::new(about, SystemTime::UNIX_EPOCH, Timestamp::ZERO)
    };
    let groups = ["a/b", "c"].map(|name| watch::channel(group(name)).1);
    let groups = GroupSnapshots {
        present: groups.into(),
        gone: Arc::default(),
    };
    let metrics = watch::channel(MetricsDetail::Groups).1;
    StatusRegistry::new(SystemTime::UNIX_EPOCH, metrics, watch::channel(groups).1)
}
