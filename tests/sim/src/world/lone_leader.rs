//! Pure: checks a leader that writes a voter list naming only itself, which lets it keep the VIP
//! after a warning that the store will lose its quorum. The checks use only its requests and the
//! responses that it received.

use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change};
use vip_core::election::candidate::QUORUM_ENDS;
use vip_core::election::voters::{ListNumber, Voters};

use super::World;
use crate::fault::Fault;
use crate::group::Seat;
use crate::invariants::{Promise, Violation};
use crate::request::Part;
use crate::schedule::Timed;

/// How long a quorum warning stays valid, allowing for a slow clock.
const WARNING_LASTS: Duration = Duration::from_millis(30_300);

/// The number of voter replies after which a quorum warning must have ended. A few of them may be
/// late replies from a host that the leader has forgotten.
const CERTAIN_VOUCHES: u32 = 20;

/// How long the store and the voter list need to settle after a machine is lost.
const SETTLED: Duration = Duration::from_secs(10);

/// How long the handover of a stopping leader may take.
const HANDOVER: Duration = Duration::from_millis(500);

/// How long before the vouching limit the store's quorum must return: time for the lease's margin,
/// a raft election and a lock confirmation.
const RETURN_MARGIN: Duration = Duration::from_secs(20);

/// What one run of a group has learnt about quorum warnings and leader-only voter lists.
#[derive(Debug, Default)]
pub(super) struct LeaderOnlyState {
    /// Whether the last read of the group contained a quorum warning.
    sees_warning: bool,
    /// When a read first showed that the last quorum warning had been deleted.
    warned_at: Option<Duration>,
    /// The number of voter replies to heartbeats sent after `warned_at`.
    vouches: u32,
    /// The numbers of the leader-only voter lists that the daemon has sent.
    lists: Vec<ListNumber>,
    /// Whether the store has confirmed a leader-only voter list, and no other kind of list has been
    /// sent since.
    pub(super) is_confirmed: bool,
}

impl LeaderOnlyState {
    pub(super) fn record_vouch(&mut self, requested_at: Duration) {
        self.vouches += u32::from(self.warned_at.is_some_and(|at| at < requested_at));
    }
}

impl World<'_> {
    /// Checks a request if it writes a leader-only voter list, or deletes a quorum warning.
    pub(super) fn check_leader_only_request(&mut self, part: &Part) {
        let seat = part.seat;
        if let Call::Change(Change::DropSwitchover { .. }) = part.call {
            return self.check_answered_warning(seat);
        }
        let Call::Change(Change::SetVoters { voters, .. }) = &part.call else {
            return;
        };
        let Some(list) = voters.as_ref().filter(|list| list.hosts.len() == 1) else {
            self.hosts[seat].lone.is_confirmed = false;
            return;
        };
        self.tally.saw("lone lists");
        self.hosts[seat].lone.lists.push(list.number);
        if list.is_direct {
            self.violate(seat.group, Violation::DirectLeaderOnlyList(seat.host));
        } else if !self.is_warned(seat) {
            self.violate(seat.group, Violation::UnwarnedLeaderOnlyList(seat.host));
        }
    }

    /// Records a store response if it shows a quorum warning, or confirms a leader-only voter list.
    pub(super) fn record_leader_only_response(&mut self, part: &Part, answer: &Answer) {
        let lone = &mut self.hosts[part.seat].lone;
        let confirmed = match (&part.call, answer) {
            (Call::Change(Change::SetVoters { voters, .. }), _) => {
                voters.as_ref().map(|list| list.number)
            }
            (Call::Read, Answer::Lock(read)) => read.state.list(),
            (_, Answer::Group(read)) => {
                let to = read
                    .request
                    .as_ref()
                    .and_then(|request| request.to.as_deref());
                if std::mem::replace(&mut lone.sees_warning, to == Some(QUORUM_ENDS)) {
                    (lone.warned_at, lone.vouches) = (Some(self.now), 0);
                }
                None
            }
            (_, _) => None,
        };
        lone.is_confirmed |= confirmed.is_some_and(|number| lone.lists.contains(&number));
    }

    /// If the leader is its own only voter, treats a step of its state machine as a voter's reply
    /// that extends the lease.
    pub(super) fn vouch_for_itself(&mut self, seat: Seat) {
        if self.hosts[seat].lone.is_confirmed {
            self.groups[seat.group]
                .invariants
                .vouched(seat.host, self.now);
        }
    }

    pub(super) fn end_leader_only_tenure(&mut self, seat: Seat) {
        if !std::mem::take(&mut self.hosts[seat].lone.is_confirmed) {
            return;
        }
        let confirmation = self.groups[seat.group]
            .invariants
            .last_confirmation(seat.host);
        if self.hosts[seat].unfit > 0 {
            self.tally.saw("lone leaders that fell ill");
        } else if self.hosts[seat].lease.1 > confirmation + self.schedule.unlisted_wait() * 9 / 10 {
            let has_quorum = self
                .cluster
                .leader
                .is_some_and(|leader| self.quorum(leader));
            self.tally.saw(match has_quorum {
                true => "lone leases used up beside a quorum",
                false => "lone leases used up without a quorum",
            });
        }
    }

    pub(super) fn owed_by_sole_voter(
        &self,
        leader: usize,
        list: Option<&Voters>,
    ) -> Option<(Promise, usize)> {
        (list?.hosts.len() == 1 && !self.is_warned(Seat::first(leader)))
            .then_some((Promise::LeaderOnlyListIsReplaced, leader))
    }

    /// Returns the unmet guarantee if a clean reboot moved or interrupted the VIP, other than by a
    /// handover from the rebooting host.
    pub(super) fn owed_after_reboot(&self) -> Option<(Promise, usize)> {
        let (reboot, host) = (self.undisturbed_reboot()?, self.victims[1]);
        let has_led = self.hosts[Seat::first(host)].led_until >= reboot.at;
        let from = reboot.at + HANDOVER * u32::from(has_led);
        let returns_at = reboot.until.min(self.schedule.faults[0].until);
        let limit = reboot.at + self.schedule.unlisted_wait() - RETURN_MARGIN;
        let is_owed = self.now > from && self.now.min(returns_at) < limit;
        (is_owed && self.leader_since(0).is_none_or(|since| since > from))
            .then_some((Promise::RebootIsFree, host))
    }

    /// Returns the reboot fault if the only other fault so far is an earlier crash, and the hosts
    /// have the default settings, so that they act on quorum warnings.
    fn undisturbed_reboot(&self) -> Option<&Timed> {
        let [loss, reboot, ..] = self.schedule.faults.as_slice() else {
            return None;
        };
        let is_undisturbed = matches!(
            (loss.fault, reboot.fault),
            (Fault::Crash { .. }, Fault::Reboot { .. })
        ) && self.schedule.is_shipped
            && reboot.at >= loss.at + SETTLED
            && self.disturbances().count() == 2;
        is_undisturbed.then_some(reboot)
    }

    fn check_answered_warning(&mut self, seat: Seat) {
        let lone = &self.hosts[seat].lone;
        if self.undisturbed_reboot().is_none() {
            return;
        }
        if lone.is_confirmed {
            self.tally.saw("undisturbed reboots, leader alone");
        } else if (0..self.hosts.len()).any(|host| host != seat.host && self.runs(host)) {
            self.tally.saw("undisturbed reboots beside a voter");
        } else {
            self.violate(seat.group, Violation::EarlyAnswer(seat.host));
        }
    }

    fn is_warned(&self, seat: Seat) -> bool {
        let state = &self.hosts[seat];
        // A frozen daemon reads its responses only when it resumes, so the warning lasts from then.
        let awake_since = state
            .election
            .as_ref()
            .map(|election| election.running_since);
        let is_recent = |at: Duration| self.now < at.max(awake_since.unwrap_or(at)) + WARNING_LASTS;
        let lone = &state.lone;
        lone.sees_warning || lone.warned_at.is_some_and(is_recent) && lone.vouches < CERTAIN_VOUCHES
    }
}
