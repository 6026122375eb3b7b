//! Pure: the problems that a daemon's own report shows in its group. Other hosts read these sentences, so each names the host.

use vip_base::calendar::whole_seconds;

use super::kind::Kind;
use super::patience::is_new;
use super::removed;
use super::value::State::{AtRisk, Down, Unknown};
use super::value::{Reason, State};
use crate::status::mistakes::{CUT_OFF, IF_CUT_OFF, IF_MISMATCHED};
use crate::status::since::Since;
use crate::status::takeover::OPEN_THE_PORT;
use crate::status::{GroupReport, Role, twin_words};
use crate::wording::Wording;

const NOT_UP: &str = "if that lasts, its log says why; vip-elector switchover moves the address";

/// Returns the reasons that a host writes to the store, where they stay for up to two seconds after they are over.
pub(crate) fn reasons_to_share(store: &Wording, daemon: &GroupReport) -> Vec<Reason> {
    let mut reasons = reasons(store, daemon);
    // Only the leader reports the address as down, because it hears from all standbys whether the address answers.
    // A stray VIP is the exception: only its host sees it.
    reasons.retain(|reason| {
        daemon.role == Role::Leader || reason.state != Down || reason.is(Kind::StrayVip)
    });
    // If this report gets written, the store is no longer silent.
    reasons.retain(|reason| !reason.is(Kind::StoreSilent));
    // Every new leader lacks the address for a moment.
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
        let (what, remedy) = conflict.words(&daemon.group);
        add(Down, Kind::TwoHolders, &what, &remedy);
    }
    add_network_reasons(daemon, &mut add);
    // A leader that withholds an address says why. Moving the group would not help.
    let mut reported = daemon.host_report.iter().flat_map(|report| &report.reasons);
    let withholds = reported.any(|reason| {
        reason.state == Down && reason.is(Kind::NoAddress) || reason.is(Kind::NewAddress)
    });
    if let Some(lacking) = daemon
        .addresses
        .iter()
        .filter(|it| !removed::addresses_of(daemon).contains(&it.address))
        .find(|address| leads && !withholds && !address.held)
    {
        let what = format!(
            "it leads, but {} is not up on {}",
            lacking.address, lacking.interface
        );
        add(Down, Kind::NotUp, &what, NOT_UP);
    }
    if let Some(why) = &daemon.unrouted {
        add(
            Down,
            Kind::NoAddress,
            why,
            "the follower tries again by itself; its log has Hetzner's answers",
        );
    }
    if let Some(unanswered) = daemon.unanswered.as_ref().filter(|_| !withholds) {
        let (what, remedy) = unanswered.words();
        let what = Since::Aside.time(&what, &whole_seconds(&unanswered.since));
        add(
            if unanswered.silent == unanswered.asking {
                Down
            } else {
                AtRisk
            },
            Kind::Unanswered,
            &what,
            remedy,
        );
    }
    if let Some(twin) = daemon.twin {
        let (what, remedy) = twin_words(host, twin);
        add(AtRisk, Kind::SameName, &what, remedy);
    }
    if let Some(mismatch) = &daemon.mismatch {
        add(AtRisk, Kind::OtherAddress, mismatch, IF_MISMATCHED);
    }
    if !daemon.silent_hosts.is_empty() {
        let what = format!(
            "it hears no heartbeats or answers from {}",
            daemon.silent_hosts.join(", ")
        );
        add(AtRisk, Kind::ClosedPort, &what, OPEN_THE_PORT);
    }
    if let Some(report) = &daemon.host_report {
        reasons.extend_from_slice(&report.reasons);
    }
    reasons
}

/// Calls `add` if the host is cut off from the VIP's network, or its service port is closed.
fn add_network_reasons(daemon: &GroupReport, mut add: impl FnMut(State, Kind, &str, &str)) {
    let (host, leads) = (&daemon.value, daemon.role == Role::Leader);
    let network = daemon
        .host_report
        .as_ref()
        .and_then(|report| report.network.as_ref());
    if daemon.cut_off {
        add(
            if leads { Down } else { AtRisk },
            Kind::CutOff,
            CUT_OFF,
            IF_CUT_OFF,
        );
    } else if leads && network.is_some_and(|network| network.reaches_neighbour == Some(false)) {
        // Without a standby's word, it is unknown whether any other machine is left on that network.
        add(Unknown, Kind::CutOff, CUT_OFF, IF_CUT_OFF);
    }
    if let Some(port) = network
        .filter(|network| network.is_closed)
        .and_then(|network| network.service_port)
    {
        let what = format!("another host could not reach its TCP port {port}");
        add(
            if leads { Unknown } else { AtRisk },
            Kind::Firewall,
            &what,
            &format!(
                "open it in the firewall of {host}{}",
                if leads {
                    ", or run vip-elector switchover"
                } else {
                    ""
                }
            ),
        );
    }
}
