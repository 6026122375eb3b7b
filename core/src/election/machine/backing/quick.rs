//! Pure: whether a leader's lease is short.
//!
//! The list of voters says for how long a voter waits before it takes the lock. While the voters answer
//! and the address has a fence, that is half a second, so that a dead leader is soon replaced. The
//! lease of a leader is as short for as long as such a list may be in force. So it gets shorter, and
//! the kernel knows that, before the list is sent.

use core::time::Duration;

use super::{KnownHost, SentList};
use crate::election::lease::{Lease, LeaseTerms};
use crate::election::machine::MachineContext;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::LongLeaseReason;
use crate::election::time::Timestamp;
use crate::election::voters::VoterKind;

/// For how long a leader is not quick after a short lease has run out although it kept the lock. The hosts are too busy
/// for such leases. With many groups, to take the addresses again is more work still: each loss would bring on the next.
const HOLD_DOWN: Duration = Duration::from_secs(10 * 60);

impl MachineContext {
    /// Returns the terms of the lease of this host while it leads.
    pub(in crate::election::machine) fn tenure_terms(&self) -> LeaseTerms {
        let usual = self.params.terms;
        match self.backing.is_quick && usual.keeps(Rule::LeaseFollowsList) {
            true => usual.quick(),
            false => usual,
        }
    }

    /// Decides whether the lease is to be short, so that a list may say so.
    pub(in crate::election::machine) fn choose_terms(
        &mut self,
        now: Timestamp,
        own: &SessionId,
        lease: &Lease,
    ) {
        let usual = self.params.terms;
        let backing = &self.backing;
        let is_short = |list: &SentList| list.lock_delay < usual.lock_delay();
        let may_be_announced = backing.lists.iter().any(is_short)
            || backing.in_force.is_some() && !backing.wrote(backing.in_force)
            || backing.lock_index.is_none() && backing.is_quick;
        let shortened = Lease::new(usual.quick(), lease.confirmed_at());
        let half = usual.quick().span() / 2;
        let answered = self.backed().is_some_and(|at| now < at + half);
        let is_first = backing.in_force.is_none()
            && backing.lock_index.is_some()
            && !usual.keeps(Rule::ShortListFollowsList);
        let begins = (answered || is_first) && shortened.left(now) > half;
        let (was_quick, can_be_quick) = (backing.is_quick, self.can_be_quick(now, own));
        let is_calm = can_be_quick && (was_quick || answered);
        let since = &mut self.backing.calm_since;
        *since = is_calm.then(|| since.unwrap_or(now));
        self.backing.caution = self.caution(now, own);
        let is_wanted = can_be_quick && self.backing.caution.is_none();
        self.backing.is_quick = may_be_announced || is_wanted && (was_quick || begins);
    }

    /// Returns why this leader is not to be quick even if the voters and the store allow it.
    fn caution(&self, now: Timestamp, own: &SessionId) -> Option<LongLeaseReason> {
        let (backing, pacing) = (&self.backing, &self.pacing);
        let report = self.vip.as_ref().and_then(|vip| vip.report.as_ref());
        if report.is_some_and(|report| report.is_bypassed) {
            Some(LongLeaseReason::Bypassed)
        } else if self.group.other_voters(own).count() + self.group.members.len()
            >= pacing.most_quick_hosts
        {
            Some(LongLeaseReason::TooManyHosts(pacing.most_quick_hosts))
        } else if now < backing.wary_until {
            Some(LongLeaseReason::Lapsed)
        } else {
            let settle_time = pacing.settle_time?;
            let is_calming = backing
                .calm_since
                .is_none_or(|since| now < since + settle_time);
            is_calming.then_some(LongLeaseReason::Calming)
        }
    }

    /// Returns that for the status. Until a calm time has begun, the voters or the store are the reason.
    pub(in crate::election::machine) fn shown_caution(&self) -> Option<LongLeaseReason> {
        let backing = &self.backing;
        let is_reason =
            |caution: &_| *caution != LongLeaseReason::Calming || backing.calm_since.is_some();
        let is_seldom =
            |known: &KnownHost| known.answered.is_some() && known.voter == VoterKind::Seldom;
        let waits_for_voter = !backing.is_quick && backing.known.iter().any(is_seldom);
        let caution = backing.caution.filter(is_reason);
        caution.or(waits_for_voter.then_some(LongLeaseReason::SeldomVoter))
    }

    /// Records that the lease has run out.
    pub(in crate::election::machine) const fn record_lapse(&mut self) {
        self.backing.has_lapsed = self.backing.is_quick;
    }

    /// Records that a tenure begins. If the lock is still guarded, no other host has had it since the last one.
    pub(in crate::election::machine) fn judge_lapse(&mut self, now: Timestamp, is_guarded: bool) {
        if core::mem::take(&mut self.backing.has_lapsed) && is_guarded {
            self.backing.wary_until = now + HOLD_DOWN;
        }
    }

    /// Records how long the store took for a proof.
    pub(in crate::election::machine) fn record_answer_time(&mut self, took: Duration) {
        let is_late = took > self.params.terms.quick().longest_answer() / 2;
        let [last, _] = self.backing.late;
        self.backing.late = [is_late, is_late && last];
    }

    /// Returns whether this leader's lock-delay may be short. That needs voters that answer each heartbeat
    /// and go on answering if the store's own leader is lost, and a store that answers soon enough if a
    /// voter is lost.
    pub(super) fn can_be_quick(&self, now: Timestamp, own: &SessionId) -> bool {
        let backing = &self.backing;
        let is_prompt = |known: &&KnownHost| known.voter == VoterKind::Prompt;
        let voters = self.wanted_voters(now, own);
        let [last_is_late, both_are_late] = backing.late;
        // One late answer is no reason to change the list.
        let is_late = if backing.is_quick {
            both_are_late
        } else {
            last_is_late
        };
        self.params.terms.may_be_quick()
            && !is_late
            && voters.is_ok_and(|hosts| hosts.iter().all(is_prompt))
    }

    /// Returns whether the lease gets longer as soon as a proof shows the list that was sent last. A voter of
    /// several groups may be waiting for that, in order to stop.
    pub(in crate::election::machine) fn lease_is_to_grow(&self) -> bool {
        let Self {
            backing, params, ..
        } = self;
        let is_pending = |list: &SentList| {
            list.number != backing.in_force && list.lock_delay == params.terms.lock_delay()
        };
        self.pacing.stop_notice.is_some()
            && backing.is_quick
            && backing.lists.last().is_some_and(is_pending)
    }
}
