//! Pure: the state of a group as far as this host's daemon knows it, for the case that Consul does
//! not show it.

use std::sync::Arc;

use super::remarks::why_not_here;
use super::view::{GroupView, HostRole, HostView, Lock};
use crate::operate::text::{moment, sentence};
use crate::status::leader::{Asker, who_leads};
use crate::status::verdict::{Facts, judge};
use crate::status::{GroupReport, Role as Own};

/// Returns the state of a group without Consul, which does not show it for the reason `why`.
pub(crate) fn view(group: &str, why: &str, daemon: Option<GroupReport>) -> GroupView {
    let leader = who_leads(Asker::CommandWithoutStore, None, daemon.as_ref());
    let leads = leader.and(daemon.as_ref());
    let mut view = GroupView {
        group: group.to_owned(),
        addresses: Vec::new(),
        leader: leader.map(str::to_owned),
        verdict: judge(&Facts {
            silent_store: Some(why),
            ..Facts::of(daemon.as_ref())
        }),
        lock: Lock::Unknown,
        switchover: None,
        last_move: None,
        voters: leads
            .and_then(|daemon| daemon.voters.clone())
            .unwrap_or_default(),
        lock_delay_ms: leads.and_then(|daemon| daemon.lock_delay_ms),
        is_direct: leads
            .is_some_and(|daemon| daemon.lock_delay_ms.is_some() && daemon.not_quick.is_none()),
        hosts: daemon.iter().map(host).collect(),
        members: Vec::new(),
        remarks: Vec::new(),
        faults: Vec::new(),
        unseen: vec![why.to_owned()],
        daemon,
        session: None,
        host_drains: Arc::default(),
    };
    let own = view.daemon.as_ref().map(|daemon| daemon.value.clone());
    let remark = own.and_then(|own| why_not_here(&view, &own));
    view.remarks.extend(remark);
    view
}

fn host(daemon: &GroupReport) -> HostView {
    HostView {
        host: daemon.value.clone(),
        role: match daemon.role {
            Own::Leader => HostRole::Leader,
            Own::Joining | Own::Stopped => HostRole::Absent,
            Own::Standby | Own::Resigning if daemon.candidate => HostRole::Candidate,
            Own::Standby | Own::Resigning => HostRole::Standby,
        },
        since: Some(moment(&daemon.since)),
        node: None,
        priority: Some(daemon.priority),
        fit: daemon.healthy == Some(true),
        health: sentence(&daemon.health),
        states: Vec::new(),
        drained: daemon.drained,
        here: true,
    }
}
