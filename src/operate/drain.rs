//! Driver: implements `drain`, which prevents a host from leading until an operator runs `resume`.
//!
//! With one group, the drain is stored below that group's trigger key. With several groups, a
//! single host-wide key is used. If the daemon ignores that key or the token may not write it, one
//! key is written per group instead.
//!
//! Of two simultaneous drains of the last two hosts, at least one is refused. With several groups,
//! that needs the host-wide key, and works for up to 64 hosts, the limit of one transaction. A
//! command that falls back to one key per group cannot notice the other drain, and its keys do not
//! cover groups that are added later.

mod messages;
mod needed;

use std::time::{Duration, SystemTime};

use tokio::time::Instant;
use vip_base::calendar::rfc3339;
use vip_core::election::call::FailureKind;
use vip_store::admin::{Admin, Attribution, GroupState};

use super::consent::Consent;
use super::group::inspect::REQUEST_TIMEOUT;
use super::group::view::{GroupView, HostView, groups_where};
use super::handovers::HandoverError;
use super::handovers::succession::{Removal, Succession, Successor, is_leader_or_candidate};
use super::pick::listed;
use super::wait::interruptible;
use super::{Error, MAX_LISTED_GROUPS, Operator, refuse, warn};

/// How many times to attempt the drain if other hosts keep being drained between our read and our
/// write.
const MAX_ATTEMPTS: usize = 10;

/// How long to wait for a daemon to react to the single key that drains its host in all groups.
/// After that, the command writes one drain key per group, which every version supports.
const HOST_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

impl<S: Admin> Operator<'_, S> {
    /// Drains the named host, or else this one.
    pub(super) async fn drain(&self, named: Option<&str>) -> Result<(), Error> {
        for host in self.hosts(named) {
            self.drain_host(host).await?;
            if let Some(warning) = self.quorum_warning(host).await {
                warn(&format!("WARNING: {warning}"));
            }
        }
        Ok(())
    }

    /// Drains `host`, and starts over if a host that was expected to take over has been drained in
    /// the meantime.
    async fn drain_host(&self, host: &str) -> Result<(), Error> {
        for _ in 0..MAX_ATTEMPTS {
            let drained = self.try_to_drain(host).await;
            if !matches!(drained, Err(Error::ConcurrentDrain)) {
                return drained;
            }
        }
        Err(Error::ConcurrentDrain)
    }

    /// Writes the drain, waits until the host neither leads nor is a candidate, and prints who leads then.
    async fn try_to_drain(&self, host: &str) -> Result<(), Error> {
        let views = self.without_foreign(self.views_before_drain(host).await?)?;
        refuse::drain(&views, host).map_err(Error::Refused)?;
        self.confirm_drain(host, &views)?;
        let expected_successors = self.needed_hosts(host, &views).await?;
        // Read the state again, because the operator may have taken minutes to answer the prompt.
        let views = match self.context.consent == Consent::Prompt && self.groups.len() == 1 {
            true => &self.without_foreign(self.views(self.groups).await?)?,
            false => &views,
        };
        let (only, began) = (self.single_view(views), Instant::now());
        let attribution = Attribution {
            by: self.context.who.to_owned(),
            since: rfc3339(SystemTime::now()),
        };
        let mut all = Vec::from_iter(views.iter().map(|view| Succession::without(view, host)));
        let has_host_key = self
            .write_drain(only, host, &attribution, &expected_successors)
            .await?;
        let following = async {
            if has_host_key {
                // The other hosts do not read the host-wide key. They would go on waiting for a
                // paused leader that is down.
                let paused = groups_where(views, |view| view.paused_leader() == Some(host));
                self.store()
                    .drain_each(&paused, host, &attribution, REQUEST_TIMEOUT)
                    .await?;
            }
            let mut open = Vec::from_iter(&mut all);
            if only.is_none() {
                open = self
                    .drain_each_unless_applied(views, open, host, &attribution, has_host_key)
                    .await?;
            }
            let left = self
                .wait_for_leaders(open, |one, now| is_drain_pending(host, one, now), |one| one)
                .await?;
            let groups = Vec::from_iter(left.iter().map(|one| one.group.as_str()));
            let not_followed =
                (!groups.is_empty()).then(|| messages::not_applied(host, only.is_some(), &groups));
            if all.iter().any(|one| has_refused(host, one)) {
                return Ok(());
            }
            if let Some(why) = not_followed {
                return Err(Error::Refused(why));
            }
            self.print_line(&messages::drained(host, only, views.len(), began.elapsed()));
            if has_host_key && !(self.context.has_daemon && self.hosts(None).contains(host)) {
                self.print_line("  the drain also applies to any other groups of that host");
            }
            let mut released = Vec::from_iter(all.extract_if(.., |one| one.from == host));
            self.wait_for_successors(released.iter_mut().collect())
                .await?;
            self.print_successors(host, views, &released).await?;
            all.append(&mut released);
            Ok(())
        };
        let followed = interruptible(following).await;
        followed.map_err(|error| error.and(&messages::remains_drained(host, only)))?;
        if all.iter().any(|one| has_refused(host, one)) {
            all.retain(|one| has_refused(host, one));
            return Err(self.roll_back_drain(host, views, &all, has_host_key).await);
        }
        self.wait_for_voters(&all).await;
        Ok(())
    }

    /// Writes the drain key of the group `only` or, if that is `None`, the host-wide drain key.
    /// Returns whether the host-wide key was written.
    async fn write_drain(
        &self,
        only: Option<&GroupView>,
        host: &str,
        attribution: &Attribution,
        expected_successors: &[&str],
    ) -> Result<bool, Error> {
        let store = self.store();
        if let Some(view) = only {
            if !refuse::is_drained(view, host) || view.paused_leader() == Some(host) {
                let written = store.drain(
                    &view.group,
                    host,
                    attribution,
                    expected_successors,
                    REQUEST_TIMEOUT,
                );
                written.await.map_err(Error::of_drain)?;
            }
            return Ok(false);
        }
        match store
            .drain_everywhere(host, attribution, expected_successors, REQUEST_TIMEOUT)
            .await
        {
            Ok(()) => Ok(true),
            // The token may not write this key, so the caller writes one key per group instead.
            Err(failure) if failure.kind == FailureKind::Denied => Ok(false),
            Err(failure) => Err(Error::of_drain(failure)
                .and("the drain may have been applied anyway; check with `vip-elector status`")),
        }
    }

    /// Rolls back this command's drain after `host` has refused to hand over the groups in
    /// `refused`, and returns the error to report. Drains that already existed in `before` are
    /// kept.
    async fn roll_back_drain(
        &self,
        host: &str,
        before: &[GroupView],
        refused: &[Succession],
        has_host_key: bool,
    ) -> Error {
        let groups = Vec::from_iter(refused.iter().map(|one| one.group.as_str()));
        let why = HandoverError::cancelled(host, refused);
        let error = Error::Refused(format!("{}: {why}", listed(&groups, MAX_LISTED_GROUPS)));
        let new = groups_where(before, |view| !refuse::is_drained(view, host));
        let withdrawal = async {
            if has_host_key
                && !before
                    .iter()
                    .any(|view| view.host_drains.contains_key(host))
            {
                self.store()
                    .resume_everywhere(host, REQUEST_TIMEOUT)
                    .await?;
            }
            self.store().resume_each(&new, host, REQUEST_TIMEOUT).await
        };
        match withdrawal.await {
            Ok(()) if groups.iter().all(|group| new.contains(group)) => {
                error.and(match before.len() > groups.len() {
                    true => "the drain was cancelled; groups that have moved stay where they are",
                    false => "the drain was cancelled",
                })
            }
            Ok(()) | Err(_) => {
                error.and(&messages::remains_drained(host, self.single_view(before)))
            }
        }
    }

    /// Makes sure that a drain of several groups reaches the daemon on `host`.
    ///
    /// The caller has tried to write one store key that drains the host in all groups, and
    /// `has_host_key` says whether that worked. If it did not, or if the daemon does not react
    /// soon, as when its token may not read that key, this writes one drain key per group.
    ///
    /// `views` is each group's state before the drain, and `all` tracks each group's leader change,
    /// in the same order. Returns the items of `all` for the groups that `host` has not been seen
    /// to leave.
    async fn drain_each_unless_applied<'s>(
        &self,
        views: &[GroupView],
        all: Vec<&'s mut Succession>,
        host: &str,
        attribution: &Attribution,
        has_host_key: bool,
    ) -> Result<Vec<&'s mut Succession>, Error> {
        let (mut left, mut unable) = (Vec::new(), Vec::new());
        for (view, succession) in views.iter().zip(all) {
            match view.host(host).is_some_and(HostView::may_lead) {
                true => left.push(succession),
                false => unable.push(succession),
            }
        }
        // A single store key can drain a host in all groups, but the daemon's token may not be
        // allowed to read that key. To see whether the daemon obeys it, wait for the host to
        // withdraw as leader or candidate. If the host is neither in any group, we cannot tell, so
        // write one key per group right away.
        if has_host_key && !left.is_empty() {
            left = self
                .settle(HOST_DRAIN_TIMEOUT, left, |one, now| {
                    is_drain_pending(host, one, now)
                })
                .await?;
            if left.is_empty() {
                // The host's daemon has obeyed the drain in every group where it was leader or
                // candidate. Return the other groups (`unable`) for a later check, because the host
                // may have become a candidate there just before the drain.
                return Ok(unable);
            }
        }
        left.append(&mut unable);
        let groups = Vec::from_iter(left.iter().map(|one| one.group.as_str()));
        self.store()
            .drain_each(&groups, host, attribution, REQUEST_TIMEOUT)
            .await?;
        Ok(left)
    }

    /// Prints the new leader of each group that `host` has given up. Fails if a group has no
    /// leader, although an undrained host seemed able to take over.
    async fn print_successors(
        &self,
        host: &str,
        before: &[GroupView],
        released: &[Succession],
    ) -> Result<(), Error> {
        let mut leaderless = Vec::from_iter(
            released
                .iter()
                .filter(|one| !matches!(one.successor, Successor::Leads(_))),
        );
        let now = match leaderless.is_empty() {
            true => Vec::new(),
            // Ignore errors, because this read only serves to explain why there is no leader.
            false => self.views(self.groups).await.unwrap_or_default(),
        };
        for one in released {
            if let Some(failed) = one.hooks.failed() {
                self.print_line(&format!("{}: {failed}", one.group));
            }
        }
        match (self.single_view(before), released) {
            (Some(_), [only]) => self.print_line(&messages::successor(only, now.first())),
            (_, _) => messages::successors(released).for_each(|line| self.print_line(&line)),
        }
        // A group without a leader is not an error if all of its other hosts have been drained too.
        leaderless.retain(|one| {
            let is_same_group = |view: &&GroupView| view.group == one.group;
            let is_drained = |other| {
                now.iter()
                    .find(is_same_group)
                    .is_some_and(|now| refuse::is_drained(now, other))
            };
            let mut able = before
                .iter()
                .filter(is_same_group)
                .flat_map(refuse::eligible_hosts);
            able.any(|other| other != host && !is_drained(other))
        });
        match Vec::from_iter(leaderless.iter().map(|one| one.group.as_str())).as_slice() {
            [] => Ok(()),
            groups => Err(Error::Refused(format!(
                "{host} stepped down in {}, but no other host has taken over yet; do not power {host} off, and run `vip-elector status`",
                listed(groups, MAX_LISTED_GROUPS)
            ))),
        }
    }
}

/// Returns whether a drain is still in progress in one group: `host` is still the leader or a
/// candidate, and has not refused the handover. First updates `succession`, which tracks the
/// group's leader change, from the latest state `now`.
fn is_drain_pending(host: &str, succession: &mut Succession, now: &GroupState) -> bool {
    succession.update(now);
    is_leader_or_candidate(host, now) && !has_refused(host, succession)
}

/// Returns whether `host` leads the group, and has refused to give it up.
fn has_refused(host: &str, succession: &Succession) -> bool {
    succession.from == host
        && (succession.removal == Removal::Failed || succession.hooks.cancelled_by().is_some())
}
