//! Driver: a switchover in which a host takes the VIP over from another program on the same host,
//! such as keepalived.
//!
//! A group's first leader must wait before it adds the VIP. The switchover request lets the daemon
//! do that waiting while the other program still serves the VIP. The request stays in the store
//! until a host leads, or until the daemon detects that the VIP has moved to another machine.

use std::sync::Arc;

use vip_store::admin::Admin;

use crate::config::Group;
use crate::operate::group::inspect::REQUEST_TIMEOUT;
use crate::operate::group::view::GroupView;
use crate::operate::wait::{self, HANDOVER_TIMEOUT, READY_TIMEOUT, interruptible};
use crate::operate::{Error, MAX_LISTED_GROUPS, Operator, listed};
use crate::status::Role;
use crate::status::reported::{Reported, Statement};

impl<S: Admin> Operator<'_, S> {
    /// Prepares the host `to` to take over VIPs that another program, such as keepalived, holds on
    /// the same host.
    ///
    /// Waits until the daemon on `to` is ready to add each VIP the moment it is removed. Returns
    /// `false`, without writing anything, if no other program holds a VIP on `to`.
    pub(crate) async fn inherit(
        &self,
        groups: &[Arc<Group>],
        views: &[GroupView],
        to: &str,
    ) -> Result<bool, Error> {
        let is_held = |view: &GroupView| view.leader.is_none() && why(view, to).is_inheritable();
        let held = groups.iter().zip(views).filter(|(_, view)| is_held(view));
        let groups = Vec::from_iter(held.map(|(group, _)| Arc::clone(group)));
        if groups.is_empty() {
            return Ok(false);
        }
        let names = listed(
            &Vec::from_iter(groups.iter().map(|group| group.name())),
            MAX_LISTED_GROUPS,
        );
        self.print_line(&format!("{names}: another program holds the VIP on {to}; leave it running for a few more seconds while {to} prepares to take over"));
        let mut requests = Vec::new();
        let preparing = async {
            for group in &groups {
                requests.push(self.name_first_leader(group, to).await?);
            }
            self.until_prepared(&groups, to).await
        };
        if let Err(error) = interruptible(preparing).await {
            let written = Vec::from_iter(groups.iter().map(|group| group.name()).zip(requests));
            self.store()
                .withdraw_switchovers(&written, REQUEST_TIMEOUT)
                .await;
            return Err(error);
        }
        self.print_line(&format!(
            "{names}: {to} is ready. Now stop keepalived (or whichever program added the VIP) on all other hosts first, then on {to}"
        ));
        Ok(true)
    }

    /// Returns the state of the groups, which is `views` at first. Waits briefly if `to` is this
    /// host, and its daemon is still starting in a leaderless group.
    pub(super) async fn views_once_started(
        &self,
        groups: &[Arc<Group>],
        views: Vec<GroupView>,
        to: &str,
    ) -> Result<Vec<GroupView>, Error> {
        let is_own = groups.iter().any(|group| group.trigger_value == to);
        let starting = |views: &[GroupView]| {
            views
                .iter()
                .filter(|view| is_own && view.leader.is_none() && is_starting(view))
                .count()
        };
        Ok(self
            .views_when(groups, Some(views), READY_TIMEOUT, starting)
            .await?)
    }

    /// Writes a switchover request for the host `to`, and returns its index in the store.
    ///
    /// A group can have only one request at a time, and normally the leader deletes it. This group
    /// has no leader yet, so a leftover request for another host is deleted here first.
    async fn name_first_leader(&self, group: &Group, to: &str) -> Result<u64, Error> {
        let (store, name) = (self.store(), group.name());
        let entries = wait::read(async || store.read_entries(name, REQUEST_TIMEOUT).await);
        match entries.await?.read.request {
            Some(earlier) if earlier.to.as_deref() == Some(to) => return Ok(earlier.index),
            Some(earlier) => {
                let earlier = [(name, earlier.index)];
                let withdrawn = store.withdraw_switchovers(&earlier, REQUEST_TIMEOUT).await;
                withdrawn.into_iter().collect::<Result<(), _>>()?;
            }
            None => {}
        }
        Ok(store
            .request_switchover(name, Some(to), self.context.who, REQUEST_TIMEOUT)
            .await?)
    }

    async fn until_prepared(&self, groups: &[Arc<Group>], to: &str) -> Result<(), Error> {
        let waits = groups
            .iter()
            .map(|group| group.session.ttl * 2 + group.session.lock_delay);
        let timeout = waits.max().unwrap_or_default() + HANDOVER_TIMEOUT;
        let waits = |view: &&GroupView| {
            !why(view, to).has(Reported::Prepared) && view.leader.as_deref() != Some(to)
        };
        // Stop waiting if another host has become the leader.
        let open = |views: &[GroupView]| {
            views
                .iter()
                .filter(waits)
                .take_while(|view| view.leader.is_none())
                .count()
        };
        let views = self.views_when(groups, None, timeout, open).await?;
        views.iter().find(waits).map_or(Ok(()), |view| {
            let (group, why) = (&view.group, view.remarks.join("; "));
            Err(Error::Refused(format!(
                "{to} is not ready to take over {group} immediately: {why}"
            )))
        })
    }
}

fn is_starting(view: &GroupView) -> bool {
    let daemon = view.daemon.as_ref();
    daemon.is_none_or(|daemon| daemon.role == Role::Joining)
}

/// Returns the reason why `host` is not leading, from the local daemon's report or else from the
/// store.
fn why(view: &GroupView, host: &str) -> Statement {
    match view.daemon.as_ref().filter(|daemon| daemon.value == host) {
        Some(daemon) => daemon.statement(),
        None => view
            .host(host)
            .map(|host| host.statement())
            .unwrap_or_default(),
    }
}
