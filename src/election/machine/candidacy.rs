//! Pure: this host's own candidate entry, and the watch of all entries.

use std::time::Duration;

use super::attempt::Attempt;
use super::group::Drain;
use super::member::{WATCH_DELAY_AFTER_NEWS, WATCH_PACE};
use super::{CALL_TIMEOUT, Core, DeadlineReason};
use crate::election::backoff::{Backoff, jitter};
use crate::election::call::{Answer, Call, Change, Failure, FailureKind, OpId};
use crate::election::candidate::GroupRead;
use crate::election::session::SessionId;
use crate::election::status::{Doing, Feature};
use crate::election::time::Timestamp;

/// The pause before trying again to write our entry, if another session still holds it.
const ENTRY_PAUSE: Duration = Duration::from_millis(500);

/// How long the request for an entry may take in a crowd, whose entries are all written at once.
const TIMEOUT_IN_CROWD: Duration = Duration::from_secs(5);

/// How often the first read below the trigger key may fail before a host goes on without it. If
/// nobody leads, that is worse than if a drained host does.
const FIRST_LOOKS: u32 = 3;

/// The candidate entry of one session, and the blocking `?stale` read of all entries.
#[derive(Debug)]
pub(super) struct Candidacy {
    watch: Attempt,
    backoff: Backoff,
    index: u64,
    /// How often the first read has failed.
    unseen: u32,
    entry: Attempt,
    /// What the request for the entry that is under way asks for: `true` to write it, `false` to
    /// delete it.
    asked: Option<bool>,
    entry_backoff: Backoff,
    /// Whether the session holds its entry, as far as we know.
    pub(super) registered: bool,
    /// Whether the entry says something that is no longer true.
    outdated: bool,
    /// Whether there are so many other candidates that nobody would see this one.
    left_out: bool,
}

impl Candidacy {
    pub(super) fn new(now: Timestamp) -> Self {
        Self {
            watch: Attempt::Due(now),
            backoff: Backoff::default(),
            index: 0,
            unseen: 0,
            entry: Attempt::Due(now),
            asked: None,
            entry_backoff: Backoff::default(),
            registered: false,
            outdated: false,
            left_out: false,
        }
    }

    pub(super) fn deadlines(&self, core: &Core, into: &mut Vec<(Timestamp, DeadlineReason)>) {
        if !core.has_candidates() {
            return;
        }
        into.extend(self.watch.deadline(DeadlineReason::Retry));
        if self.is_wrong(core) {
            into.extend(self.entry.deadline(DeadlineReason::Retry));
        }
    }

    pub(super) fn send(&mut self, core: &mut Core, now: Timestamp, own: &SessionId) {
        if !core.has_candidates() {
            return;
        }
        let index = self.index;
        // The first read does not wait for a change.
        let timeout = if index == 0 {
            core.queued_timeout(CALL_TIMEOUT)
        } else {
            core.watch_timeout()
        };
        self.watch
            .send_if_due(core, now, timeout, || Call::WatchGroup { index });
        let stands = self.stands(core);
        if self.is_wrong(core)
            && let Attempt::Due(_) = self.entry
        {
            let timeout = match core.params.options.in_crowd {
                true => core.queued_timeout(TIMEOUT_IN_CROWD),
                false => CALL_TIMEOUT,
            };
            self.entry.send_if_due(core, now, timeout, || {
                if stands {
                    Call::Change(Change::RegisterCandidate(own.clone()))
                } else {
                    Call::Change(Change::UnregisterCandidate(own.clone()))
                }
            });
            if let Attempt::Sent(_) = self.entry {
                self.asked = Some(stands);
                self.outdated = false;
            }
        }
    }

    /// Has the entry written again, because its content has changed.
    pub(super) fn rewrite(&mut self, now: Timestamp) {
        self.outdated = true;
        if let Attempt::Due(_) = self.entry {
            self.entry = Attempt::Due(now);
        }
    }

    fn stands(&self, core: &Core) -> bool {
        core.stands() && !self.left_out
    }

    /// Returns whether the entry must be written or deleted. A group that waits for its turn deletes it then:
    /// if all did so now, the first handovers would wait behind them, with their addresses on no host.
    fn is_wrong(&self, core: &Core) -> bool {
        let differs = self.stands(core) != self.registered || self.outdated && self.registered;
        differs && !core.wants_turn
    }

    /// Handles an answer. Returns whether `op` is the id of one of the requests for the candidates.
    pub(super) fn completed(
        &mut self,
        core: &mut Core,
        now: Timestamp,
        op: OpId,
        own: &SessionId,
        result: &Result<Answer, Failure>,
    ) -> bool {
        if let Some(sent) = self.watch.answered_by(op) {
            self.watched(core, now, sent.issued_at, own, result);
        } else if self.entry.answered_by(op).is_some() {
            if !self.left_out {
                core.note(Doing::Standing, result);
            }
            self.entry_changed(core, now, result);
            if result
                .as_ref()
                .is_err_and(|it| it.kind == FailureKind::Held)
            {
                core.end_restored_candidate(now, own);
            }
        } else {
            return false;
        }
        true
    }

    fn watched(
        &mut self,
        core: &mut Core,
        now: Timestamp,
        sent_at: Timestamp,
        own: &SessionId,
        result: &Result<Answer, Failure>,
    ) {
        let read = match result {
            Ok(Answer::Group(read)) => read.clone(),
            Err(failure) if failure.is_final() => {
                core.disable_feature(Feature::Candidates, failure);
                return;
            }
            Ok(_) | Err(_) => {
                self.watch = Attempt::Due(now + self.backoff.next(&mut core.rng));
                self.unseen = self.unseen.saturating_add(1);
                if self.unseen >= FIRST_LOOKS {
                    core.assume_not_drained();
                }
                return;
            }
        };
        self.backoff.reset();
        if read.index < self.index {
            // The server has fallen behind, or was restored. The entries that it no longer shows
            // may still exist.
            self.index = read.index.max(1);
            self.watch = Attempt::Due(sent_at + WATCH_PACE);
            return;
        }
        // While there is no candidate, every write to any other key ends the watch.
        let at_once = read.index > self.index && !read.candidates.is_empty();
        self.index = read.index.max(1);
        self.watch = Attempt::Due(if at_once {
            now + WATCH_DELAY_AFTER_NEWS
        } else {
            sent_at + WATCH_PACE
        });
        for candidate in &read.candidates {
            core.others_lock_delay = core.others_lock_delay.max(candidate.lock_delay);
        }
        let is_full = read.is_full(core.params.options.witness);
        core.group.update(now, read);
        core.record_group();
        core.end_predecessor(now, own);
        core.meet_voters(now, own);
        core.group.drain = if core.group.is_drained(&core.params.value) {
            Drain::On
        } else {
            Drain::Off
        };
        let is_listed = core.group.by_session(own).is_some();
        let left_out = is_full && !is_listed;
        if std::mem::replace(&mut self.left_out, left_out) != left_out {
            core.note(Doing::Standing, &self.room());
        }
        if is_listed {
            self.entry_backoff.reset();
        } else if self.registered && !self.left_out {
            // Somebody has deleted the entry, or this read is older than the entry. Writing it
            // again does no harm. It may also be that the entry is never listed, so the pauses
            // grow.
            self.registered = false;
            if let Attempt::Due(_) = self.entry {
                self.entry = Attempt::Due(now + self.entry_backoff.next(&mut core.rng));
            }
        }
    }

    /// Returns why this host does not stand, if there is no room for it. It then deletes its entry, and
    /// stands again when another host has gone.
    fn room(&self) -> Result<Answer, Failure> {
        let most = GroupRead::MAX_CANDIDATES;
        match self.left_out {
            false => Ok(Answer::Done),
            true => Err(Failure {
                kind: FailureKind::Refused,
                message: format!(
                    "{most} other hosts take part in this group, and no more can; take hosts out of it"
                ),
            }),
        }
    }

    fn entry_changed(&mut self, core: &mut Core, now: Timestamp, result: &Result<Answer, Failure>) {
        let asked = self.asked.take().unwrap_or_default();
        self.outdated |= asked && result.is_err();
        let pause = match result {
            Ok(_) => {
                self.registered = asked;
                Duration::ZERO
            }
            Err(failure) => match failure.kind {
                FailureKind::Denied | FailureKind::Refused => {
                    core.disable_feature(Feature::Candidates, failure);
                    Duration::ZERO
                }
                // There is no entry, which is what we asked for. Or another session holds it, until
                // that session dies.
                FailureKind::Changed if !asked => {
                    self.registered = false;
                    Duration::ZERO
                }
                FailureKind::Held | FailureKind::LockDelayed | FailureKind::Changed => {
                    jitter(ENTRY_PAUSE, &mut core.rng)
                }
                FailureKind::SessionGone
                | FailureKind::CheckMissing
                | FailureKind::CheckCritical
                | FailureKind::CheckPending
                | FailureKind::Unavailable => self.entry_backoff.next(&mut core.rng),
            },
        };
        self.entry = Attempt::Due(now + pause);
    }
}
