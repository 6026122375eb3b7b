//! Pure: builds a group's view from the local daemon's report alone, for use when the store cannot
//! be read.

use super::remarks::why_not_leader;
use super::view::{GroupView, HostRole, HostView};
use crate::operate::text::{sentence, timestamp};
use crate::status::leader::{Viewer, current_leader};
use crate::status::verdict::{VerdictFacts, evaluate};
use crate::status::{GroupReport, Role as Own};

/// Builds a group's view without any data from the store. `why` explains why the store could not be
/// read.
pub(crate) fn view(group: &str, why: &str, daemon: Option<GroupReport>) -> GroupView {
    let leader = current_leader(Viewer::CommandWithoutStore, None, daemon.as_ref());
    let leads = leader.and(daemon.as_ref());
    let mut view = GroupView {
        group: group.to_owned(),
        leader: leader.map(str::to_owned),
        verdict: evaluate(&VerdictFacts {
            store_error: Some(why),
            ..VerdictFacts::of(daemon.as_ref())
        }),
        pause: daemon.as_ref().and_then(|daemon| daemon.pause.clone()),
        voters: leads
            .and_then(|daemon| daemon.voters.clone())
            .unwrap_or_default(),
        lock_delay_ms: leads.and_then(|daemon| daemon.lock_delay_ms),
        is_direct: leads
            .is_some_and(|daemon| daemon.lock_delay_ms.is_some() && daemon.not_quick.is_none()),
        hosts: daemon.iter().map(host).collect(),
        unseen: vec![why.to_owned()],
        daemon,
        ..GroupView::default()
    };
    view.remarks.extend(why_not_leader(&view));
    view
}

fn host(daemon: &GroupReport) -> HostView {
    let role = match daemon.role {
        Own::Leader => HostRole::Leader,
        Own::Joining | Own::Stopped => HostRole::Absent,
        Own::Standby | Own::Resigning if daemon.candidate => HostRole::Candidate,
        Own::Standby | Own::Resigning => HostRole::Standby,
    };
    let is_fit = daemon.healthy == Some(true);
    HostView {
        since: Some(timestamp(&daemon.since)),
        priority: Some(daemon.priority),
        drained: daemon.drained,
        here: true,
        ..HostView::new(&daemon.value, role, is_fit, sentence(&daemon.health))
    }
}
