//! Driver: asks a leader to hand over, and waits until it has.

mod inherit;
mod several;

use std::time::Duration;

use tokio::time::Instant;
use vip_core::election::call::FailureKind;
use vip_core::election::lock::LockRead;
use vip_store::admin::Admin;

use super::group::inspect::PATIENCE;
use super::group::view::{GroupView, groups_where};
use super::handovers::timer::{Handover, HandoverTimer};
use super::{Error, Operator, refuse};
use crate::config::Group;
use crate::status::reported::Reported;
use crate::wording;

/// How long a leader may take to hand over. It learns of the request at once, and removes its
/// address within moments.
pub(super) const LIMIT: Duration = Duration::from_secs(15);

/// How long a switchover waits for its next leader to become a candidate. After a handover that takes
/// half a second, and after a restart as long as Consul's lock-delay, which holds for the candidate's
/// entry, too.
pub(super) const UNTIL_READY: Duration = Duration::from_secs(5);

/// How much later than the deletion of a request the handover may be seen. Both happen in one
/// commit, but different watches show them.
const GRACE: Duration = Duration::from_secs(1);

impl<S: Admin> Operator<'_, S> {
    /// Asks the leader to hand over, waits until it has, and prints who leads then.
    pub(super) async fn switch_over(&self, group: &Group, to: Option<&str>) -> Result<(), Error> {
        let view = self.ready(group, to).await?;
        let leader = view.leader.clone().unwrap_or_default();
        let store = self.store();
        let timer = HandoverTimer::new(view.session.clone(), Duration::ZERO);
        let began = Instant::now();
        let index = match store.ask_for_switchover(group.name(), to, PATIENCE).await {
            Ok(index) => index,
            Err(failure) if failure.kind == FailureKind::Changed => {
                return Err(Error::Refused(format!(
                    "somebody else has just asked for a switchover of {}; wait until it is done",
                    group.name()
                )));
            }
            Err(failure) => return Err(failure.into()),
        };
        let whom = to.unwrap_or("the best standby");
        self.say(&format!(
            "{}: {leader} is asked to hand over to {whom}",
            group.name()
        ));
        let outcome = tokio::select! {
            outcome = self.until_passed(group, timer, began, index) => outcome,
            () = self.interrupted() => Err(Error::Refused("interrupted".to_owned())),
        };
        // If the leader has followed the request, it is gone already. If not, the next leader must
        // not follow it.
        let withdrawn = store
            .withdraw_switchover(group.name(), index, PATIENCE)
            .await;
        let passed = outcome.map_err(|error| match withdrawn {
            Ok(()) => error.and("the request was withdrawn"),
            Err(_) => error,
        })?;
        self.until_leading(&passed.to, &view).await?;
        let (name, new) = (group.name(), super::text::one_line(&passed.to));
        self.say(&format!("{name}: {new} leads now, {}", passed.words()));
        let priority = |name: &str| view.hosts.iter().find(|host| host.host == name)?.priority;
        if priority(&passed.to).is_some_and(|new| priority(&leader) > Some(new)) {
            self.say(&format!("{name}: {leader} has a higher priority, so preempt or reclaim-after would move it back; `drain` there prevents that"));
        }
        match to {
            Some(to) if passed.to != to => Err(Error::Refused(format!(
                "{new} leads {name}, and not {to}: the handover was refused, see the log of {leader}"
            ))),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the state of a group in which the switchover can work. Waits a moment for a host that
    /// is not a candidate yet.
    async fn ready(&self, group: &Group, to: Option<&str>) -> Result<GroupView, Error> {
        let until = Instant::now() + UNTIL_READY;
        loop {
            let view = self.inspector.look(group).await?;
            match refuse::switchover(&view, to) {
                Ok(()) => return Ok(view),
                Err(_) if refuse::is_passing(&view, to) && Instant::now() < until => {
                    self.end_pause(std::slice::from_ref(&view), to).await?;
                    tokio::time::sleep(super::PACE).await;
                }
                Err(why) => return Err(Error::Refused(why.words(&view.group))),
            }
        }
    }

    async fn until_passed(
        &self,
        group: &Group,
        mut timer: HandoverTimer,
        began: Instant,
        request: u64,
    ) -> Result<Handover, Error> {
        let passing = self.until_handed_over(group, &mut timer, began);
        let gone = self.until_request_is_gone(group, request);
        tokio::select! {
            passed = tokio::time::timeout(LIMIT, passing) => match passed {
                Ok(passed) => passed,
                Err(_) => Err(Error::Refused(format!(
                    "the leader of {} has not handed over within {} s. The standby may not answer its heartbeats, or {} \
                     may not answer on its host; see `vip-elector status` and the leader's log",
                    group.name(),
                    LIMIT.as_secs(),
                    wording::store().title
                ))),
            },
            refused = gone => Err(refused),
        }
    }

    /// Waits until another session holds the lock, without a time limit.
    pub(super) async fn until_handed_over(
        &self,
        group: &Group,
        timer: &mut HandoverTimer,
        began: Instant,
    ) -> Result<Handover, Error> {
        let mut index = 1;
        loop {
            let read = self.watch_key(group, index).await?;
            // If the index has not risen, the next read must not follow at once.
            if read.index == index {
                tokio::time::sleep(super::PACE).await;
            }
            index = read.index;
            if let Some(passed) = timer.see(began.elapsed(), &read.state) {
                return Ok(passed);
            }
        }
    }

    /// Waits until the leader has deleted the request without handing over. Returns the error that
    /// says so.
    async fn until_request_is_gone(&self, group: &Group, request: u64) -> Error {
        let mut index = 1;
        loop {
            let read = match self.watch_below(group, index).await {
                Ok(read) => read,
                Err(error) => return error,
            };
            let there = read.request.is_some_and(|one| one.index == request);
            // A server that is behind may not show the request yet.
            if !there && read.index > request {
                break;
            }
            if read.index == index {
                tokio::time::sleep(super::PACE).await;
            }
            index = read.index;
        }
        // A leader that hands over deletes the request in the same commit. In that case, the other
        // watch shows the handover any moment now.
        tokio::time::sleep(GRACE).await;
        let why = match self.inspector.look(group).await {
            Ok(view) => view.remarks.join("; "),
            Err(failure) => failure.message,
        };
        Error::Refused(format!(
            "the leader of {} does not follow, its log says why ({why})",
            group.name()
        ))
    }

    async fn watch_key(&self, group: &Group, index: u64) -> Result<LockRead, Error> {
        let wait = Duration::from_secs(5);
        let read = self
            .store()
            .watch_lock(group.name(), index, wait, wait + PATIENCE);
        Ok(read.await?)
    }

    /// Ends the pause that the next leader makes after it could not hold the address. The operator knows better.
    async fn end_pause(&self, views: &[GroupView], to: Option<&str>) -> Result<(), Error> {
        let Some(to) = to else { return Ok(()) };
        let paused = groups_where(views, |view| {
            view.host(to)
                .is_some_and(|host| Reported::Pausing.is_in(&host.health))
        });
        Ok(self.store().enrol(&paused, to, PATIENCE).await?)
    }
}
