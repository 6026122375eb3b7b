//! Driver: asks the leaders of groups to hand over, and waits for the results.
//!
//! All requests are written at once. A daemon limits how many of its groups hand over at a time,
//! and the others keep their VIPs meanwhile.

mod hooks;
pub(super) mod succession;
mod timer;
mod vouched;

use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;
use vip_store::admin::{Admin, GroupState};

use self::succession::{Removal, Succession, Successor};
use super::group::inspect::REQUEST_TIMEOUT;
use super::refuse::SwitchoverRefusal;
use super::render::reasons::{Reason, without_numbers};
use super::text::one_line;
use super::wait::{HANDOVER_TIMEOUT, completing, interruptible};
use super::{Error, Operator};
use crate::wording;

/// How many times a command extends its wait while the leader is still waiting for vip-manager to
/// remove the VIP. This is enough for a vip-manager `interval` of one minute.
const EXTRA_WAITS: usize = 4;

/// The result of one handover: the new leader's name, or the reason for the failure.
pub(super) type Outcome = (Succession, Result<String, HandoverError>);

/// Why a requested handover did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum HandoverError {
    #[error("{0}")]
    Refused(SwitchoverRefusal),
    #[error("another switchover is in progress; wait until it has finished")]
    AlreadyRequested,
    /// The store rejected the write of the switchover request.
    #[error("{0}")]
    NotWritten(String),
    /// The store did not respond to the write of the switchover request.
    #[error("{0}")]
    StoreUnreachable(String),
    #[error("the leader ignored the request; see the leader's log")]
    Ignored,
    /// The leader has dropped the request, and the named target is no longer a candidate.
    #[error(
        "{0} has stopped responding or can no longer lead, so the switchover was cancelled and the \
         leader is unchanged; see `vip-elector status`"
    )]
    TargetLost(String),
    /// The named leader refused the handover, because vip-manager did not remove the VIP.
    #[error(
        "{0} is still the leader, because its vip-manager did not remove {1}; start or \
         restart vip-manager on {0}, then try again"
    )]
    VipNotRemoved(String, String),
    /// `before-standby` has cancelled the move, or the new leader's `before-leader` has failed.
    #[error("{0}")]
    HookFailed(String),
    #[error(
        "the leader did not hand over within {} s, so the request was cancelled. The leader may be unable to reach the standby or {}; see `vip-elector status` and the leader's log",
        HANDOVER_TIMEOUT.as_secs(),
        wording::store().title
    )]
    TimedOut,
    #[error(
        "the leader has not handed over, but may still do so, because the request could not be cancelled"
    )]
    NotCancelled,
    #[error("{leader} became the leader instead of {to}; see the previous leader's log")]
    OtherLeader { leader: String, to: String },
    #[error("{0} got the lock, but has not confirmed taking over; see the log on {0}")]
    Unconfirmed(String),
}

impl HandoverError {
    /// Returns the error for the handovers that `host` has cancelled.
    pub(super) fn cancelled(host: &str, refused: &[Succession]) -> Self {
        match refused.iter().find_map(|one| one.hooks.cancelled_by()) {
            Some(failed) => Self::HookFailed(failed.to_string()),
            None => Self::vip_not_removed(host, refused),
        }
    }

    /// Returns the error for handovers that `host` has refused because it still had the VIP.
    fn vip_not_removed<'a>(host: &str, refused: impl IntoIterator<Item = &'a Succession>) -> Self {
        let vips = Vec::from_iter(refused.into_iter().filter_map(|one| one.leader_vip));
        let vip = match vips[..] {
            [vip] => format!("the VIP {vip}"),
            _ => "the VIP".to_owned(),
        };
        Self::VipNotRemoved(host.to_owned(), vip)
    }
}

impl Reason for HandoverError {
    fn kind(&self) -> Self {
        match self {
            Self::Refused(why) => Self::Refused(why.kind()),
            Self::NotWritten(message) => Self::NotWritten(without_numbers(message)),
            Self::StoreUnreachable(message) => Self::StoreUnreachable(without_numbers(message)),
            Self::VipNotRemoved(host, vip) => {
                Self::VipNotRemoved(host.clone(), without_numbers(vip))
            }
            Self::AlreadyRequested
            | Self::HookFailed(_)
            | Self::Ignored
            | Self::TargetLost(_)
            | Self::TimedOut
            | Self::NotCancelled
            | Self::OtherLeader { .. }
            | Self::Unconfirmed(_) => self.clone(),
        }
    }
}

/// A switchover request for one group, and its progress.
struct Request {
    succession: Succession,
    /// The store index of the request's key; `None` if the key has not been written or is known to
    /// be gone.
    index: Option<u64>,
    outcome: Result<String, HandoverError>,
}

impl AsRef<str> for Request {
    fn as_ref(&self) -> &str {
        &self.succession.group
    }
}

impl Request {
    /// Updates the request with the group's state `now`. Returns true while the leader has not yet
    /// acted on it.
    fn update(&mut self, now: &GroupState) -> bool {
        self.succession.update(now);
        let is_requested = is_request_present(self.index, &now.entries.read);
        let Succession { session, to, .. } = &self.succession;
        let (session, to, below) = (session.as_ref(), to.as_deref(), &now.entries.read);
        let Some(outcome) = outcome(session, to, is_requested, &now.lock, below) else {
            return true;
        };
        let outcome = match self.succession.removal {
            Removal::NotSeen => outcome,
            // The leader is waiting for vip-manager to remove the VIP. Keep polling even if our
            // switchover request has disappeared. If the leader abandons the handover, it deletes
            // the request before it writes its name back to the lock. Stopping between those steps
            // would report the wrong error.
            Removal::Awaited => return true,
            Removal::Failed => Err(HandoverError::vip_not_removed(
                &self.succession.from,
                [&self.succession],
            )),
        };
        let has_moved = matches!(&outcome, Ok(host) if *host != self.succession.from);
        self.outcome = outcome;
        if !has_moved && self.succession.hooks.may_explain() {
            return true;
        }
        self.index = self.index.filter(|_| is_requested);
        false
    }

    /// Returns the final result. A handover succeeds only if the new lock holder was also observed
    /// acting as leader.
    fn into_outcome(self) -> Outcome {
        let outcome = self.outcome.and_then(|host| {
            match self.succession.successor == Successor::Leads(host.clone()) {
                true => Ok(host),
                false => Err(HandoverError::Unconfirmed(host)),
            }
        });
        let Succession {
            from,
            hooks,
            successor,
            ..
        } = &self.succession;
        let outcome = match (outcome, hooks.failed()) {
            (Ok(host), _) if host != *from => Ok(host),
            (_, Some(failed)) => Err(HandoverError::HookFailed(match successor {
                Successor::Leads(host) if hooks.cancelled_by().is_none() => {
                    format!("{failed}; {host} leads now")
                }
                Successor::Leads(_) | Successor::Unconfirmed(_) | Successor::NoHost => {
                    failed.to_string()
                }
            })),
            (outcome, None) => outcome,
        };
        (self.succession, outcome)
    }
}

impl<S: Admin> Operator<'_, S> {
    /// Requests the handovers in `wanted`, waits for them, and returns the result of each. The
    /// message `requested` is printed once a request has been written.
    pub(super) async fn hand_over(
        &self,
        wanted: Vec<Succession>,
        requested: Option<&str>,
    ) -> Result<Vec<Outcome>, Error> {
        let mut requests = Vec::from_iter(wanted.into_iter().map(|succession| Request {
            succession,
            index: None,
            outcome: Err(HandoverError::TimedOut),
        }));
        // An abandoned write could leave requests whose indexes are unknown, and which therefore
        // cannot be cancelled.
        let written = completing(self.write_requests(&mut requests)).await;
        let following = async {
            written?;
            let open = requests
                .iter_mut()
                .filter(|request| request.index.is_some());
            let open = Vec::from_iter(open);
            if let Some(line) = requested.filter(|_| !open.is_empty()) {
                self.print_line(line);
            }
            let is_open = |request: &mut &mut Request, now: &_| request.update(now);
            self.wait_for_leaders(open, is_open, |request| &request.succession)
                .await?;
            self.cancel_requests(&mut requests).await;
            let handed = requests.iter_mut().filter(|request| {
                matches!(
                    request.outcome,
                    Ok(_) | Err(HandoverError::OtherLeader { .. })
                )
            });
            self.wait_for_successors(handed.map(|request| &mut request.succession).collect())
                .await
        };
        if let Err(error) = interruptible(following).await {
            return Err(
                match (self.cancel_requests(&mut requests).await, requested) {
                    (true, Some(_)) => error.and("the request was cancelled, but a handover that has begun still completes; see `vip-elector status`"),
                    (false, Some(_)) => error,
                    (_, None) => error.and(
                        "groups that have moved stay where they are; see `vip-elector status`",
                    ),
                },
            );
        }
        Ok(requests.into_iter().map(Request::into_outcome).collect())
    }

    /// Polls the groups in `open` until `is_open` is false for all of them, or the time limit
    /// expires. The limit is extended while any leader is waiting for vip-manager to remove the
    /// VIP, or for a hook. Returns the groups that are still pending.
    pub(super) async fn wait_for_leaders<T: AsRef<str>>(
        &self,
        mut open: Vec<T>,
        mut is_open: impl FnMut(&mut T, &GroupState) -> bool,
        succession: impl Fn(&T) -> &Succession,
    ) -> Result<Vec<T>, Failure> {
        for waits in 0.. {
            open = self.settle(HANDOVER_TIMEOUT, open, &mut is_open).await?;
            let is_busy = |one: &Succession| {
                one.removal == Removal::Awaited && waits < EXTRA_WAITS || one.hooks.is_awaited()
            };
            if !open.iter().map(&succession).any(is_busy) {
                break;
            }
        }
        Ok(open)
    }

    /// Waits until each group either has a new leader that is visibly active, or has no candidate
    /// left.
    ///
    /// Groups that have reached that state are not read again, so a later store outage cannot fail
    /// the command.
    pub(super) async fn wait_for_successors(
        &self,
        mut open: Vec<&mut Succession>,
    ) -> Result<(), Error> {
        open.retain(|succession| succession.is_pending);
        match self
            .wait_for_leaders(open, |one, now| one.update(now), |one| one)
            .await
        {
            Ok(_) => Ok(()),
            Err(failure) => Err(Error::from(failure)
                .and("the leader has stepped down, but no new leader is confirmed yet")),
        }
    }

    async fn write_requests(&self, requests: &mut [Request]) {
        let wanted = requests
            .iter()
            .map(|request| (request.as_ref(), request.succession.to.as_deref()));
        let written = self
            .store()
            .request_switchovers(&Vec::from_iter(wanted), self.context.who, REQUEST_TIMEOUT)
            .await;
        for (request, written) in requests.iter_mut().zip(written) {
            match written {
                Ok(index) => request.index = Some(index),
                Err(failure) => request.outcome = Err(request_error(failure)),
            }
        }
    }

    /// Deletes any switchover requests that may still be in the store, so that later leaders do not
    /// act on them. Returns whether any was deleted.
    async fn cancel_requests(&self, requests: &mut [Request]) -> bool {
        let open = requests
            .iter_mut()
            .filter(|request| request.index.is_some());
        let open = Vec::from_iter(open);
        let written = open
            .iter()
            .filter_map(|request| Some((request.as_ref(), request.index?)));
        let withdrawn = self
            .store()
            .withdraw_switchovers(&Vec::from_iter(written), REQUEST_TIMEOUT)
            .await;
        let mut has_withdrawn = false;
        for (request, withdrawn) in open.into_iter().zip(withdrawn) {
            request.index = None;
            match withdrawn {
                Ok(()) => has_withdrawn = true,
                // The key has changed, so the leader has just acted on the request.
                Err(failure) if failure.kind == FailureKind::Changed => {}
                Err(_) if request.outcome == Err(HandoverError::TimedOut) => {
                    request.outcome = Err(HandoverError::NotCancelled)
                }
                Err(_) => {}
            }
        }
        has_withdrawn
    }
}

fn is_request_present(request: Option<u64>, below: &GroupRead) -> bool {
    below.request.as_ref().map(|one| one.index) == request
}

/// Returns the result of a switchover request to the leader with this `session`, or `None` if it is
/// still pending. `is_requested` is true if the request is still in the store.
///
/// A leader deletes the request in the same transaction as it hands over, and both keys are read
/// atomically. So if the request is gone and the holder is unchanged, the leader has ignored it.
fn outcome(
    session: Option<&SessionId>,
    to: Option<&str>,
    is_requested: bool,
    state: &LockState,
    below: &GroupRead,
) -> Option<Result<String, HandoverError>> {
    match state {
        LockState::Held { by, .. } if session == Some(by) => {
            let is_lost = |to: &&str| below.candidates.iter().all(|host| host.value != *to);
            (!is_requested).then(|| match to.filter(is_lost) {
                Some(to) => Err(HandoverError::TargetLost(one_line(to))),
                None => Err(HandoverError::Ignored),
            })
        }
        LockState::Held { value, .. } => Some(match to {
            Some(to) if to != value => Err(HandoverError::OtherLeader {
                leader: one_line(value),
                to: to.to_owned(),
            }),
            Some(_) | None => Ok(one_line(value)),
        }),
        LockState::Missing
        | LockState::Released { .. }
        | LockState::Abandoned { .. }
        | LockState::NotALock { .. } => None,
    }
}

fn request_error(failure: Failure) -> HandoverError {
    match failure.kind == FailureKind::Unavailable {
        true => HandoverError::StoreUnreachable(failure.message),
        false if failure.kind == FailureKind::Changed => HandoverError::AlreadyRequested,
        false => HandoverError::NotWritten(failure.message),
    }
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
            versions: Vec::new(),
            reports: Vec::new(),
            vip_keys: Default::default(),
            pause: Default::default(),
            known: Vec::new(),
            members: Vec::new(),
            vips: Default::default(),
            request: index.map(|index| candidate::Request { index, to: None }),
            drained: Vec::new(),
            voters: None,
        }
    }

    #[test]
    fn handover_outcome_depends_on_lock_holder_and_pending_request() {
        let outcome = |to, state: &LockState, below: &GroupRead| {
            super::outcome(
                Some(&SessionId::new("of web1")),
                to,
                is_request_present(Some(7), below),
                state,
                below,
            )
        };
        let held = |value: &str| LockState::Held {
            by: SessionId::new(format!("of {value}")),
            value: value.to_owned(),
            index: 8,
            is_marked: true,
            is_leaving: false,
            list: None,
        };
        let free = LockState::Released { index: 8 };
        assert_eq!(outcome(None, &held("web1"), &below(Some(7))), None);
        assert_eq!(outcome(None, &free, &below(None)), None, "who gets it?");
        let new = Some(Ok("web2".to_owned()));
        assert_eq!(outcome(None, &held("web2"), &below(None)), new);
        let failed = |to, state: &LockState, index| {
            let outcome = outcome(to, state, &below(index));
            outcome.and_then(Result::err).unwrap().to_string()
        };
        let ignored = failed(None, &held("web1"), None);
        assert!(ignored.contains("ignored the request"), "{ignored}");
        let replaced = failed(None, &held("web1"), Some(8));
        assert!(replaced.contains("ignored the request"), "{replaced}");
        let lost = failed(Some("web2"), &held("web1"), None);
        assert!(lost.starts_with("web2 has stopped responding"), "{lost}");
        let refused = failed(Some("web3"), &held("web2"), None);
        assert!(
            refused.contains("web2 became the leader instead of web3"),
            "{refused}"
        );
    }
}
