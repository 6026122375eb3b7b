//! Pure: routes each HTTP request by its path, and builds the response.

use std::time::Duration;

use vip_core::election::time::Timestamp;

use crate::status::Role;
use crate::status::http::{Request, Response, Status};
use crate::status::metrics::{self, Format};
use crate::status::readiness::readiness;
use crate::status::registry::View;
use crate::status::snapshot::Snapshot;

/// How long past its interval a group's event loop may stall before `/livez` fails. This exceeds
/// the pauses of a merely busy machine.
const STUCK_AFTER: Duration = Duration::from_secs(4);

const ROUTES: &str = "\
/         status page (in a browser)
/status   full status as JSON
/metrics  Prometheus metrics
/livez    200 while the daemon is running and not stuck
/readyz   200 while this host is the leader or a standby
/leader   200 while this host is the leader
With several groups, select one with ?group=TRIGGER-KEY.
";

/// Returns the group that a request selects, or `None` for all groups. `/metrics` always covers all
/// groups, because Prometheus scrapes them at once.
pub(crate) fn group_of(request: &Request) -> Option<&str> {
    let group = request.group.as_deref();
    group.filter(|_| request.path != "/metrics")
}

/// Builds the response to `request` from `view`, a fresh copy of the daemon's status.
pub fn answer(mut view: View, now: Timestamp, request: &Request) -> Response {
    let answer = match request.path.as_str() {
        "/" => return Response::text(Status::Ok, ROUTES),
        "/status" => |view: &View, now| Response::json(&view.report(now)),
        "/metrics" => return metrics_response(&view, now, request.format),
        "/livez" => live,
        "/readyz" => ready,
        "/leader" => leader,
        _ => {
            let nothing = format!("no such path; available paths:\n{ROUTES}");
            return Response::text(Status::NotFound, nothing);
        }
    };
    if let Some(name) = group_of(request) {
        view.groups.retain(|group| group.about.group == name);
        if view.groups.is_empty() {
            return Response::text(Status::NotFound, "this daemon has no such group\n");
        }
    }
    answer(&view, now)
}

fn metrics_response(view: &View, now: Timestamp, format: Format) -> Response {
    Response {
        status: Status::Ok,
        content_type: format.content_type(),
        headers: "",
        body: metrics::write(view, now, format),
    }
}

fn live(view: &View, now: Timestamp) -> Response {
    of_each(view, |group| {
        let stalled_for = now.since(group.loop_ran_at);
        if stalled_for < group.loop_interval + STUCK_AFTER || group.role == Role::Stopped {
            Ok("alive".to_owned())
        } else {
            Err(format!("stuck for {} s", stalled_for.as_secs()))
        }
    })
}

fn ready(view: &View, _: Timestamp) -> Response {
    if view.groups.is_empty() {
        return Response::text(Status::Unavailable, "this daemon has no group yet\n");
    }
    // A group that is turned off on this host does not make the host unready for its other groups.
    let may_lead_any = view.groups.iter().any(|group| !group.about.is_witness);
    of_each(view, |group| match group.about.is_witness && may_lead_any {
        true => Ok("turned off on this host".to_owned()),
        false => readiness(group),
    })
}

/// Serves `/leader` with a status code and an empty body. Clients read only the code, and the body
/// must be empty because one of them, vip-manager, never closes a response body.
fn leader(view: &View, now: Timestamp) -> Response {
    if view.groups.is_empty() {
        return Response::text(Status::NotFound, "this daemon has no group yet\n");
    }
    let [group] = view.groups.as_slice() else {
        return Response::text(
            Status::BadRequest,
            "this daemon has several groups; name one: /leader?group=TRIGGER-KEY\n",
        );
    };
    // A load balancer must not send clients to a leader whose hook keeps the VIP down.
    let status = if group.leads(now) && group.status.hook.is_none() {
        Status::Ok
    } else {
        Status::Unavailable
    };
    Response::text(status, "")
}

/// Builds a response with one line per group. The status code is 200 only if `evaluate` returns `Ok`
/// for every group.
fn of_each(view: &View, evaluate: impl Fn(&Snapshot) -> Result<String, String>) -> Response {
    let mut status = Status::Ok;
    let mut body = String::new();
    for group in &view.groups {
        let (Ok(word) | Err(word)) = evaluate(group).inspect_err(|_| status = Status::Unavailable);
        body.push_str(&format!("{}: {word}\n", group.about.group));
    }
    Response::text(status, body)
}
