//! Driver: a switchover to this host from another program on it, such as keepalived.
//!
//! The request lets the daemon go through the waits of a first leader while that program still serves the address. It stays
//! in the store until somebody leads, or the daemon finds that the address has gone to another machine.

use std::sync::Arc;

use tokio::time::{Instant, sleep};
use vip_store::admin::Admin;

use super::{LIMIT, UNTIL_READY};
use crate::config::Group;
use crate::operate::group::inspect::PATIENCE;
use crate::operate::group::view::GroupView;
use crate::operate::{Error, NAMED, Operator, PACE, listed};
use crate::status::Role;
use crate::status::reported::Reported::{self, ForeignAddress, Prepared};

impl<S: Admin> Operator<'_, S> {
    /// Waits until the daemon would add the addresses at once. Returns `false`, and writes nothing, if no group is such a case.
    pub(crate) async fn inherit(&self, groups: &[Arc<Group>], to: &str) -> Result<bool, Error> {
        let groups = self.held_by_another_program(groups, to).await?;
        if groups.is_empty() {
            return Ok(false);
        }
        let names = listed(
            &Vec::from_iter(groups.iter().map(|group| group.name())),
            NAMED,
        );
        self.say(&format!("{names}: another program has the address on {to}; leave it running for some seconds more"));
        let mut requests = Vec::new();
        let preparing = async {
            for group in &groups {
                requests.push(self.name_first_leader(group, to).await?);
            }
            self.until_prepared(&groups, to).await
        };
        let outcome = tokio::select! {
            outcome = preparing => outcome,
            () = self.interrupted() => Err(Error::Refused("interrupted".to_owned())),
        };
        if let Err(error) = outcome {
            for (group, index) in groups.iter().zip(requests) {
                let _ = self
                    .store()
                    .withdraw_switchover(group.name(), index, PATIENCE)
                    .await;
            }
            return Err(error);
        }
        self.say(&format!(
            "{names}: {to} is ready. Now stop keepalived, or what else has added the address: on all other hosts first, then here"
        ));
        Ok(true)
    }

    /// Returns the groups that nobody leads, and whose address is on this host. Waits a moment for a daemon that starts.
    async fn held_by_another_program(
        &self,
        groups: &[Arc<Group>],
        to: &str,
    ) -> Result<Vec<Arc<Group>>, Error> {
        let own = Vec::from_iter(
            groups
                .iter()
                .filter(|group| group.trigger_value == to)
                .cloned(),
        );
        if own.is_empty() {
            return Ok(own);
        }
        let until = Instant::now() + UNTIL_READY;
        loop {
            let (views, _) = self.inspector.look_at_all(&own).await?;
            let unled = own
                .iter()
                .zip(&views)
                .filter(|(_, view)| view.leader.is_none());
            if Instant::now() >= until || !unled.clone().any(|(_, view)| is_starting(view)) {
                let held =
                    unled.filter(|(_, view)| says(view, ForeignAddress) || says(view, Prepared));
                return Ok(held.map(|(group, _)| Arc::clone(group)).collect());
            }
            sleep(PACE).await;
        }
    }

    /// Returns the index of the request. Without a leader, nobody else would delete an earlier one.
    async fn name_first_leader(&self, group: &Group, to: &str) -> Result<u64, Error> {
        let (store, name) = (self.store(), group.name());
        match self.watch_below(group, 0).await?.request {
            Some(earlier) if earlier.to.as_deref() == Some(to) => return Ok(earlier.index),
            Some(earlier) => {
                store
                    .withdraw_switchover(name, earlier.index, PATIENCE)
                    .await?
            }
            None => {}
        }
        Ok(store.ask_for_switchover(name, Some(to), PATIENCE).await?)
    }

    async fn until_prepared(&self, groups: &[Arc<Group>], to: &str) -> Result<(), Error> {
        let waits = groups
            .iter()
            .map(|group| group.session.ttl * 2 + group.session.lock_delay);
        let until = Instant::now() + waits.max().unwrap_or_default() + LIMIT;
        loop {
            let (views, _) = self.inspector.look_at_all(groups).await?;
            let waits =
                |view: &&GroupView| !says(view, Prepared) && view.leader.as_deref() != Some(to);
            let Some(view) = views.iter().find(waits) else {
                return Ok(());
            };
            if view.leader.is_some() || Instant::now() >= until {
                let (group, why) = (&view.group, view.remarks.join("; "));
                return Err(Error::Refused(format!(
                    "{to} would not take {group} over at once: {why}"
                )));
            }
            sleep(PACE).await;
        }
    }
}

fn is_starting(view: &GroupView) -> bool {
    let daemon = view.daemon.as_ref();
    daemon.is_none_or(|daemon| daemon.role == Role::Joining)
}

fn says(view: &GroupView, state: Reported) -> bool {
    let why = view.daemon.as_ref().and_then(|daemon| daemon.why.as_ref());
    why.is_some_and(|why| state.is_in(why))
}
