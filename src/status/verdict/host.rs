//! Pure: derives a host's problems from its daemon's status report. Each message names the host,
//! because other hosts display it too.

use vip_base::calendar::whole_seconds;

use super::kind::Kind;
use super::removed;
use super::repair_delay::is_new;
use super::value::State::{AtRisk, Down, Unknown};
use super::value::{Reason, State};
use crate::status::mistakes::{CUT_OFF, IF_CUT_OFF, IF_MISMATCHED};
use crate::status::since::Since;
use crate::status::takeover::OPEN_THE_PORT;
use crate::status::{GroupReport, Role, describe_twin};
use crate::wording::Wording;

const NOT_UP: &str = "check the leader's log, or move the VIP with `vip-elector switchover`";

/// Returns the problems that this host publishes in the store for the other hosts. The published
/// copy can lag by up to two seconds.
pub(crate) fn reasons_to_share(store: &Wording, daemon: &GroupReport) -> Vec<Reason> {
    let mut reasons = reasons(store, daemon);
    // Only the leader publishes problems of severity `Down`, because it has the probe results of
    // all standbys. The exception is a VIP that vip-manager has left on this host, which no other
    // host can see.
    reasons.retain(|reason| {
        daemon.role == Role::Leader || reason.state != Down || reason.is(Kind::StrayVip)
    });
    // Never publish "store unreachable": if other hosts can read this report, then this host has
    // reached the store.
    reasons.retain(|reason| !reason.is(Kind::StoreSilent));
    // Do not report a new leader's missing VIP as down yet, because adding it always takes a
    // moment.
    for reason in &mut reasons {
        if reason.is(Kind::NotUp) && is_new(&reason.code, Some(daemon)) {
            reason.state = Unknown;
        }
    }
    reasons
}

pub(crate) fn reasons(store: &Wording, daemon: &GroupReport) -> Vec<Reason> {
    let (host, leads) = (&daemon.value, daemon.role == Role::Leader);
    let mut reasons = Vec::from_iter(removed::of_host(store, daemon));
    let mut add = |state: State, kind, what: &str, remedy: &str| {
        reasons.push(state.because(kind, format!("{host}: {what}"), remedy))
    };
    if let Some(conflict) = &daemon.conflict {
        let (what, remedy) = conflict.describe(&daemon.group);
        add(Down, Kind::TwoHolders, &what, &remedy);
    }
    let report = daemon.host_report.as_ref();
    let network = report.and_then(|report| report.network.as_ref());
    if daemon.cut_off {
        let state = if leads { Down } else { AtRisk };
        add(state, Kind::CutOff, CUT_OFF, IF_CUT_OFF);
    } else if leads && network.is_some_and(|network| network.reaches_neighbour == Some(false)) {
        // This host leads, but gets no replies from its neighbours, and no standby reports replies
        // from the VIP. The host may be cut off, or it may simply be the only machine on that
        // network. So report `Unknown` and not `Down`.
        add(Unknown, Kind::CutOff, CUT_OFF, IF_CUT_OFF);
    }
    if let Some(port) =
        network.and_then(|network| network.service_port.filter(|_| network.is_closed))
    {
        let what = format!("TCP port {port} is unreachable from another host");
        let (state, or_move) = match leads {
            true => (Unknown, ", or run `vip-elector switchover`"),
            false => (AtRisk, ""),
        };
        let remedy = format!("open the port in the firewall of {host}{or_move}");
        add(state, Kind::Firewall, &what, &remedy);
    }
    // A leader may leave a VIP down on purpose, because a hook runs, the VIP is newly configured,
    // or another machine uses it. Its report already says so. Skip the generic "VIP is not up"
    // problem then, which would advise a switchover.
    let reported = report.map_or(&[][..], |report| &report.reasons);
    let runs_hook = report.is_some_and(|report| report.runs_hook());
    let withholds = runs_hook
        || reported.iter().any(|reason| {
            reason.state == Down && reason.is(Kind::NoAddress) || reason.is(Kind::NewAddress)
        });
    let removed = removed::addresses_of(daemon);
    let mut vips = daemon.addresses.iter().filter(|_| leads && !withholds);
    if let Some(vip) = vips.find(|vip| !vip.held && !removed.contains(&vip.address)) {
        let what = format!(
            "{} is not up on {}, although this host is the leader",
            vip.address, vip.interface
        );
        add(Down, Kind::NotUp, &what, NOT_UP);
    }
    if let Some(why) = &daemon.unrouted {
        let remedy = "the daemon retries automatically; check its log for Hetzner's responses";
        add(Down, Kind::NoAddress, why, remedy);
    }
    if let Some(unanswered) = daemon.unanswered.as_ref().filter(|_| !withholds) {
        let (what, remedy) = unanswered.describe();
        let what = Since::Parenthetical.time(&what, &whole_seconds(&unanswered.since));
        let answers_none = unanswered.silent == unanswered.asking;
        let state = if answers_none { Down } else { AtRisk };
        add(state, Kind::Unanswered, &what, remedy);
    }
    if let Some(twin) = daemon.twin {
        let (what, remedy) = describe_twin(host, twin);
        add(AtRisk, Kind::SameName, &what, remedy);
    }
    if let Some(mismatch) = &daemon.mismatch {
        add(AtRisk, Kind::OtherAddress, mismatch, IF_MISMATCHED);
    }
    if !daemon.silent_hosts.is_empty() {
        let hosts = daemon.silent_hosts.join(", ");
        let what = format!("no heartbeats or replies from {hosts}");
        add(AtRisk, Kind::ClosedPort, &what, OPEN_THE_PORT);
    }
    reasons.extend_from_slice(reported);
    reasons
}
