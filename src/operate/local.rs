//! Driver: fetches status reports from this host's daemons over their Unix sockets. The submodules
//! discover those daemons and their settings.

pub(super) mod active_groups;
pub(super) mod control;
pub(super) mod daemon_files;
pub(super) mod daemons;
pub(super) mod names;
pub(super) mod service;
pub(super) mod settings;

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use url::form_urlencoded;
use vip_store::entries::is_trigger_value;

use crate::runtime::RuntimeDirectory;
use crate::status::{GroupReport, Report};

/// How long to wait for a daemon's status report. A healthy daemon responds in about 20 ms.
pub(super) const DAEMON_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum size of a daemon's response about one group, in bytes. Real reports are much
/// smaller.
const MAX_GROUP_RESPONSE: usize = 1024 * 1024;

/// The maximum size of a daemon's response about all of its groups, in bytes. Thousands of groups
/// need about a third of this.
const MAX_FULL_RESPONSE: usize = 64 * 1024 * 1024;

/// Returns this host's reports on several groups, by trigger key. A daemon is asked once for all its
/// groups.
pub(super) fn reports(
    directories: &[RuntimeDirectory],
    groups: &[&str],
) -> BTreeMap<String, GroupReport> {
    let until = Instant::now() + DAEMON_TIMEOUT;
    let mut known = BTreeMap::new();
    for group in groups {
        for directory in directories {
            if known.contains_key(*group) || Instant::now() > until {
                break;
            }
            let left = until.saturating_duration_since(Instant::now());
            for report in reports_at(&directory.socket(group), left) {
                known.entry(report.group.clone()).or_insert(report);
            }
        }
    }
    known
}

/// Returns the local daemon's status report for `group`, or `None` if no daemon runs that group or
/// it does not respond.
pub(crate) fn report(directories: &[RuntimeDirectory], group: &str) -> Option<GroupReport> {
    let until = Instant::now() + DAEMON_TIMEOUT;
    let name: String = form_urlencoded::byte_serialize(group.as_bytes()).collect();
    let path = format!("/status?group={name}");
    let report = |directory: &RuntimeDirectory| {
        let response = http_get(&directory.socket(group), &path, MAX_GROUP_RESPONSE, until);
        report_in(&response.ok()?, group)
    };
    directories.iter().find_map(report)
}

/// Extracts the report for `group` from `response`, a daemon's raw HTTP response including the
/// headers.
pub fn report_in(response: &[u8], group: &str) -> Option<GroupReport> {
    all_in(response)?.find(|one| one.group == group)
}

/// Returns the reports of the daemon that answers at a socket; none if it does not answer in time.
pub(super) fn reports_at(socket: &Path, timeout: Duration) -> Vec<GroupReport> {
    let until = Instant::now() + timeout;
    let response = http_get(socket, "/status", MAX_FULL_RESPONSE, until);
    let reports = response.ok().and_then(|response| all_in(&response));
    reports.into_iter().flatten().collect()
}

fn all_in(response: &[u8]) -> Option<impl Iterator<Item = GroupReport> + use<>> {
    let report: Report = serde_json::from_slice(body(response)?).ok()?;
    let refused = report.refused_reload;
    let groups = report.groups.into_iter().map(move |group| GroupReport {
        refused_reload: refused.clone(),
        version: Some(report.version.clone()),
        ..group
    });
    Some(groups.filter(|one| is_trigger_value(&one.value)))
}

/// Sends an HTTP GET request over a new connection to `socket`, and reads the response until the
/// daemon closes it. Fails if the response exceeds `max_bytes` bytes or the deadline `until` passes.
fn http_get(socket: &Path, path: &str, max_bytes: usize, until: Instant) -> io::Result<Vec<u8>> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_write_timeout(Some(DAEMON_TIMEOUT))?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut response = Vec::new();
    let mut part = [0; 16 * 1024];
    loop {
        let left = until.saturating_duration_since(Instant::now());
        stream.set_read_timeout(Some(left.max(Duration::from_millis(1))))?;
        let length = stream.read(&mut part)?;
        if length == 0 {
            return Ok(response);
        }
        response.extend_from_slice(&part[..length]);
        if response.len() > max_bytes || left.is_zero() {
            return Err(io::ErrorKind::InvalidData.into());
        }
    }
}

/// Returns the body of an HTTP response if it has status 200 and a `Content-Length` (RFC 9112,
/// section 6).
fn body(response: &[u8]) -> Option<&[u8]> {
    let end = response.windows(4).position(|four| four == b"\r\n\r\n")?;
    let head = std::str::from_utf8(&response[..end]).ok()?;
    let mut lines = head.split("\r\n");
    let status = lines.next()?.split(' ').nth(1)?;
    let length = lines
        .filter_map(|line| line.split_once(':'))
        .find(|(name, _)| name.eq_ignore_ascii_case("content-length"))?;
    let length: usize = length.1.trim().parse().ok()?;
    let body = &response[end + 4..];
    (status == "200" && body.len() >= length).then(|| &body[..length])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http_parser_returns_body_only_for_a_complete_200_response() {
        for (response, expected) in [
            ("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}", Some("{}")),
            (
                "HTTP/1.1 200 OK\r\nx: y\r\ncontent-length:  2 \r\n\r\n{}more",
                Some("{}"),
            ),
            ("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n{}", None),
            ("HTTP/1.1 503 x\r\nContent-Length: 2\r\n\r\n{}", None),
            ("HTTP/1.1 200 OK\r\n\r\n{}", None),
            ("garbage", None),
            ("", None),
        ] {
            let body = body(response.as_bytes()).map(|body| std::str::from_utf8(body).unwrap());
            assert_eq!(body, expected, "{response:?}");
        }
    }
}
