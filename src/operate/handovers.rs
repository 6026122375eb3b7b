//! Driver: asks the leaders of many groups to hand over, some at a time, and waits until they have.

pub(super) mod successor;
pub(super) mod timer;
mod vouched;

use std::time::Duration;

use tokio::time::Instant;
use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;
use vip_store::admin::Admin;

use self::successor::{Signs, Successor};
use super::group::inspect::PATIENCE;
use super::group::view::GroupView;
use super::refuse::NoSwitchover;
use super::render::reasons::{Reason, without_numbers};
use super::text::one_line;
use super::{Error, Operator};
use crate::wording;

/// How many leaders are asked at once. Each has given its address up until the next one leads, and a process
/// hands so many groups over in a fifth of a second.
const AT_ONCE: usize = 200;

/// How long a leader may take to hand over.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(15);

/// The shortest time between two looks at the groups.
const MIN_LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// How many times as long as a look the pause after it is. The groups are handed over through the same
/// Consul, and leaders to which it answers late give up.
const SHARE: u32 = 4;

const INTERRUPTED: &str =
    "interrupted; groups that have moved stay where they are: see vip-elector status";

/// A handover that an operator wants.
#[derive(Clone, Debug)]
pub(super) struct Order {
    /// The trigger key.
    pub(super) group: String,
    /// The leader.
    pub(super) from: String,
    /// Its session, which holds the lock.
    pub(super) session: Option<SessionId>,
    /// The next leader; `None` for the best candidate.
    pub(super) to: Option<String>,
    signs: Signs,
}

impl Order {
    /// Returns the order that the leader of a group hands over.
    pub(super) fn new(view: &GroupView, to: Option<&str>) -> Self {
        Self {
            group: view.group.clone(),
            from: view.leader.clone().unwrap_or_default(),
            session: view.session.clone(),
            to: to.map(str::to_owned),
            signs: Signs::of(view),
        }
    }
}

/// What has come of an order: the trigger value of the new leader, or why there is none.
pub(super) type Outcome = (Order, Result<String, NoHandover>);

/// Why a group has not got the leader that an operator wants.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum NoHandover {
    #[error("{}", .0.words("the group"))]
    Refused(NoSwitchover),
    #[error("somebody else has just asked for a switchover: wait until it is done")]
    AskedAlready,
    /// The request was not written. Contains the store's message.
    #[error("{0}")]
    NotWritten(String),
    #[error("its leader does not follow: its log says why")]
    Ignored,
    #[error(
        "its leader has not handed over within {} s, and is not asked any more: its log says why, or {} does not answer on \
         its host",
        HANDOVER_TIMEOUT.as_secs(),
        wording::store().name
    )]
    Late,
    #[error(
        "{leader} leads it, and not {to}: the handover was refused, see the log of the last leader"
    )]
    OtherLeader { leader: String, to: String },
    #[error("{0} has got the lock, and was not seen to lead: see its log")]
    Unseen(String),
}

impl Reason for NoHandover {
    fn kind(&self) -> Self {
        match self {
            Self::Refused(why) => Self::Refused(why.kind()),
            Self::NotWritten(message) => Self::NotWritten(without_numbers(message)),
            Self::AskedAlready
            | Self::Ignored
            | Self::Late
            | Self::OtherLeader { .. }
            | Self::Unseen(_) => self.clone(),
        }
    }
}

/// A request that is written, and that its leader has not followed yet.
struct Request {
    order: Order,
    index: u64,
    asked: Instant,
}

#[derive(Default)]
struct Progress {
    open: Vec<Request>,
    done: Vec<Outcome>,
}

impl<S: Admin> Operator<'_, S> {
    /// Carries out the orders, and returns what has come of each.
    pub(super) async fn hand_over(&self, orders: Vec<Order>) -> Result<Vec<Outcome>, Error> {
        let mut progress = Progress::default();
        let outcome = tokio::select! {
            outcome = self.until_followed(orders, &mut progress) => outcome,
            () = self.interrupted() => Err(Error::Refused(INTERRUPTED.to_owned())),
        };
        // The next leaders must not follow what is left.
        self.withdraw(&progress.open).await;
        outcome.map(|()| progress.done)
    }

    async fn until_followed(
        &self,
        orders: Vec<Order>,
        progress: &mut Progress,
    ) -> Result<(), Error> {
        let mut waiting = orders.into_iter();
        loop {
            // Each transaction makes every daemon read its groups again, so there should be few.
            if progress.open.len() <= AT_ONCE / 2 {
                let room = AT_ONCE - progress.open.len();
                self.ask(waiting.by_ref().take(room).collect(), progress)
                    .await;
            }
            if progress.open.is_empty() && waiting.len() == 0 {
                self.confirm(&mut progress.done).await;
                return Ok(());
            }
            let looked = Instant::now();
            self.settle(progress).await?;
            pause(looked).await;
        }
    }

    async fn ask(&self, orders: Vec<Order>, progress: &mut Progress) {
        let wanted: Vec<_> = orders
            .iter()
            .map(|order| (order.group.as_str(), order.to.as_deref()))
            .collect();
        let store = self.store();
        let written = store.ask_for_switchovers(&wanted, PATIENCE).await;
        let asked = Instant::now();
        for (order, written) in orders.into_iter().zip(written) {
            match written {
                Ok(index) => progress.open.push(Request {
                    order,
                    index,
                    asked,
                }),
                Err(failure) => progress.done.push((order, Err(why_not_asked(failure)))),
            }
        }
    }

    /// Looks at the open groups, and settles those whose leader has followed, or does not.
    async fn settle(&self, progress: &mut Progress) -> Result<(), Failure> {
        let open = progress.open.iter();
        let groups: Vec<&str> = open.map(|request| request.order.group.as_str()).collect();
        let read = self.inspector.states(&groups).await?;
        let open = std::mem::take(&mut progress.open);
        let mut late = Vec::new();
        for (request, group) in open.into_iter().zip(read) {
            match outcome(&request, &group.lock, &group.entries.read) {
                Some(outcome) => progress.done.push((request.order, outcome)),
                None if request.asked.elapsed() > HANDOVER_TIMEOUT => late.push(request),
                None => progress.open.push(request),
            }
        }
        self.withdraw(&late).await;
        let late = late.into_iter();
        progress
            .done
            .extend(late.map(|request| (request.order, Err(NoHandover::Late))));
        Ok(())
    }

    /// Counts a handover as failed if its successor is not seen to lead.
    async fn confirm(&self, outcomes: &mut [Outcome]) {
        let successors = outcomes.iter().filter_map(|(order, outcome)| {
            Some(Successor {
                group: &order.group,
                host: outcome.as_ref().ok()?,
                signs: order.signs,
            })
        });
        let unseen = self.unseen_leaders(successors.collect()).await;
        for (order, outcome) in outcomes {
            if let Ok(host) = outcome
                && unseen.contains(&order.group)
            {
                *outcome = Err(NoHandover::Unseen(host.clone()));
            }
        }
    }

    async fn withdraw(&self, requests: &[Request]) {
        for Request { order, index, .. } in requests {
            // If this fails, the leader has followed the request, or Consul does not answer.
            let store = self.store();
            let _ = store
                .withdraw_switchover(&order.group, *index, PATIENCE)
                .await;
        }
    }
}

/// Waits before the groups are looked at again.
pub(super) async fn pause(looked: Instant) {
    tokio::time::sleep(MIN_LOOK_INTERVAL.max(looked.elapsed() * SHARE)).await;
}

/// Returns what has come of a request, if that is clear. A leader that hands over deletes the request in
/// the same commit, and both keys were read at one moment.
fn outcome(
    request: &Request,
    state: &LockState,
    below: &GroupRead,
) -> Option<Result<String, NoHandover>> {
    let Order { session, to, .. } = &request.order;
    let is_asked = below
        .request
        .as_ref()
        .is_some_and(|one| one.index == request.index);
    match state {
        LockState::Held { by, .. } if session.as_ref() == Some(by) => {
            (!is_asked).then_some(Err(NoHandover::Ignored))
        }
        LockState::Held { value, .. } => Some(match to {
            Some(to) if to != value => Err(NoHandover::OtherLeader {
                leader: one_line(value),
                to: to.clone(),
            }),
            Some(_) | None => Ok(one_line(value)),
        }),
        LockState::Missing
        | LockState::Released { .. }
        | LockState::Abandoned { .. }
        | LockState::NotALock { .. } => None,
    }
}

fn why_not_asked(failure: Failure) -> NoHandover {
    if failure.kind == FailureKind::Changed {
        return NoHandover::AskedAlready;
    }
    NoHandover::NotWritten(failure.message)
}

#[cfg(test)]
mod tests {
    use vip_core::election::candidate;

    use super::*;

    pub(super) fn below(index: Option<u64>) -> GroupRead {
        GroupRead {
            index: 9,
            candidates: Vec::new(),
            witnesses: Vec::new(),
            reports: Vec::new(),
            known: Vec::new(),
            members: Vec::new(),
            vips: Default::default(),
            request: index.map(|index| candidate::Request { index, to: None }),
            drained: Vec::new(),
            voters: None,
        }
    }

    #[test]
    fn a_handover_is_judged_by_who_has_the_lock_and_whether_the_request_is_there() {
        let order = |to: Option<&str>| Order {
            group: "vip/web".to_owned(),
            from: "web1".to_owned(),
            session: Some(SessionId::new("of web1")),
            to: to.map(str::to_owned),
            signs: Signs::default(),
        };
        let request = |to| Request {
            order: order(to),
            index: 7,
            asked: Instant::now(),
        };
        let held = |value: &str| LockState::Held {
            by: SessionId::new(format!("of {value}")),
            value: value.to_owned(),
            index: 8,
            is_marked: true,
            list: None,
        };
        let free = LockState::Released { index: 8 };
        let any = request(None);
        assert_eq!(outcome(&any, &held("web1"), &below(Some(7))), None);
        assert_eq!(outcome(&any, &free, &below(None)), None, "who gets it?");
        let new = Some(Ok("web2".to_owned()));
        assert_eq!(outcome(&any, &held("web2"), &below(None)), new);
        let failed = |to, state: &LockState, index| {
            let outcome = outcome(&request(to), state, &below(index));
            outcome.and_then(Result::err).unwrap().to_string()
        };
        let ignored = failed(None, &held("web1"), None);
        assert!(ignored.contains("does not follow"), "{ignored}");
        let replaced = failed(None, &held("web1"), Some(8));
        assert!(replaced.contains("does not follow"), "{replaced}");
        let refused = failed(Some("web3"), &held("web2"), None);
        assert!(refused.contains("web2 leads it, and not web3"), "{refused}");
    }
}
