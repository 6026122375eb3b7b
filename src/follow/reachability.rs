//! Applier: probes whether the VIP responds while another Patroni member should have it. The result
//! is only reported, since Patroni decides where the VIP belongs.

use std::sync::Arc;

use tracing::{info, warn};
use vip_core::election::peer::Reachability;
use vip_core::election::session::SessionId;

use crate::config::Group;
use crate::status::hosts::HostState;
use crate::status::snapshot::Following;
use crate::vip::reach::Reach;
use crate::vip::reachability_monitor::{ReachabilityMonitor, WatchedGroup};
use crate::vip::shared_kernel::SharedKernel;

pub(crate) struct ReachabilityProbes {
    _monitor: ReachabilityMonitor,
    watched: WatchedGroup,
    group: String,
    /// The other member that should have the VIP; an empty string if its name is unknown. `None`
    /// unless Patroni has chosen another member.
    holder: Option<String>,
    /// Incremented whenever `holder` changes, so that probe results from a member's earlier time as
    /// holder are not reused.
    term: u64,
    answers: Option<bool>,
}

impl ReachabilityProbes {
    pub(crate) fn start(kernel: &SharedKernel, group: &Group) -> Self {
        let (netlink, announcements) = (&kernel.netlink, &kernel.announcements);
        let reach = Arc::new(Reach::new(Arc::clone(netlink), Arc::clone(announcements)));
        let monitor =
            ReachabilityMonitor::start(Arc::clone(netlink), Arc::clone(announcements), reach);
        Self {
            watched: monitor.watch_group(group),
            _monitor: monitor,
            group: group.name().to_owned(),
            holder: None,
            term: 0,
            answers: None,
        }
    }

    /// Keeps probing the VIP while `state` shows that it belongs on another member. Returns whether
    /// the VIP responds, or `None` if there is no result.
    pub(super) fn check(&mut self, state: &Following) -> Option<bool> {
        let name = state
            .status
            .holder
            .as_ref()
            .map_or("", |holder| &holder.value);
        let holder = state.replaced.then_some(name);
        if holder != self.holder.as_deref() {
            self.holder = holder.map(str::to_owned);
            self.term += 1;
        }
        let term = holder.map(|_| SessionId::new(self.term.to_string()));
        self.watched.follow(term.as_ref());

        let (mut rank, mut standbys) = (0, 1);
        for (member, part) in &state.members {
            if *part == HostState::Ready && member != name && *member != state.name {
                rank += u32::from(*member < state.name);
                standbys += 1;
            }
        }
        self.watched.set_rank(rank, standbys);

        let found = term.and_then(|term| self.watched.found_for(&term));
        let (group, answers) = (
            &self.group,
            found.map(|result| result == Reachability::Answers),
        );
        match (std::mem::replace(&mut self.answers, answers), answers) {
            (None | Some(true), Some(false)) => warn!(
                group,
                "the VIP does not respond to this host; check the follower, switch port, VLAN and \
                 firewall on the member that should have the VIP"
            ),
            (Some(false), Some(true)) => info!(group, "the VIP responds to this host again"),
            (_, _) => {}
        }
        answers
    }
}
