//! Pure: checks the first leader of a key: how long it probes the VIP, how soon it replaces another
//! program, and when it steps down for a conflict.

use std::time::Duration;

use vip_core::election::call::Answer;
use vip_store::entries;

use super::World;
use super::holder_probes::Hidden;
use crate::fault::Fault;
use crate::group::Seat;
use crate::invariants::{FirstWait, Promise, Violation, is_unused};
use crate::request::KEY;

/// How long a switchover target may need to prepare, in addition to its probing period: its first
/// health check and a few requests.
const PREPARATION: Duration = Duration::from_secs(2);

/// How soon a prepared switchover target must have the VIP after another program has removed it.
/// The manual says about 0.1 s.
const MIGRATION_GAP: Duration = Duration::from_millis(150);

/// How long a host may take to act on a probe result, absent faults.
const REACTION: Duration = Duration::from_millis(500);

/// The state for checking the key's first leader.
#[derive(Debug, Default)]
pub(super) struct FirstTenure {
    /// The prepared switchover target that has yet to add the VIP, and when another program removed
    /// the VIP.
    migrating: Option<(Seat, Duration)>,
    /// The first leader that must step down because it detected a conflicting host during its
    /// skipped wait. Cleared when a host next becomes leader.
    stepping_down: Option<usize>,
    /// Whether the last leader succeeded a first leader that stepped down for a conflict, without
    /// having seen the switchover request that named that first leader.
    has_missed_request: bool,
    /// Whether a host and another program both have the VIP, and this overlap has been counted.
    is_overlapping: bool,
}

impl World<'_> {
    /// Records what a store response reveals to a daemon: whether its key has had a leader, and the
    /// target of a switchover request.
    pub(super) fn record_key_history(&mut self, seat: Seat, answer: &Answer) {
        let Some(election) = &mut self.hosts[seat].election else {
            return;
        };
        let wait = &mut election.first_wait;
        if let Answer::Lock(read) = answer {
            wait.knows_of_leader |= !is_unused(&read.state);
        } else if let Answer::Group(read) = answer
            && let Some(request) = read.request.as_ref().filter(|_| !wait.knows_of_leader)
        {
            wait.switchover_target.clone_from(&request.to);
        }
    }

    /// Records that another program has removed the VIP from a host.
    pub(super) fn record_migration(&mut self, seat: Seat) {
        let value = self.identity(seat.host).value();
        let Some(election) = &mut self.hosts[seat].election else {
            return;
        };
        election.first_wait.see_address_go(self.now, &value);
        let to = Some(seat.host);
        let needed = election.first_wait.failover_time + PREPARATION;
        let has_had_time = self.schedule.faults.iter().any(|timed| {
            timed.fault == Fault::Switchover { to }
                && timed.at.max(election.running_since) + needed <= self.now
        });
        let wait = &election.first_wait;
        // The `switchover` command returns as soon as the status has `is_prepared`.
        if election.machine.status().is_prepared
            || has_had_time && !wait.has_heard_machine() && !wait.knows_of_leader
        {
            self.first_tenure.migrating = Some((seat, self.now));
        }
    }

    /// Records that a daemon has detected another machine with the VIP. This matters only during a
    /// skipped wait, and then increments the counter `counted_as`.
    pub(super) fn record_conflicting_host(&mut self, seat: Seat, counted_as: &'static str) {
        if !self.skips_wait(seat) {
            return;
        }
        self.tally.saw(counted_as);
        if self.has_address(seat) {
            self.first_tenure.stepping_down = Some(seat.host);
        }
        if let Some(election) = &mut self.hosts[seat].election {
            election.first_wait.record_reply(self.now);
            election.first_wait.skipped_until = None;
        }
    }

    /// Checks that a host that requests the lock as the key's first leader has probed the VIP for
    /// long enough.
    pub(super) fn check_first_wait(&mut self, seat: Seat) {
        let Some(wait) = self.first_wait(seat) else {
            return;
        };
        // By hazard H7, a standby that never saw the switchover request does not know that the
        // first leader marked the lock vacant again.
        let waits_anew = self.first_tenure.stepping_down.is_some()
            && self.is_key_unused()
            && wait.switchover_target.is_some();
        let counted_as = match (wait.knows_of_leader, wait.has_heard_machine()) {
            (true, _) if waits_anew => "first waits after a retraction",
            (true, _) => return,
            (false, true) => "first waits after an answer",
            (false, false) => "first waits in silence",
        };
        match wait.remaining() {
            Duration::ZERO => self.tally.saw(counted_as),
            early => self.violation = Some(Violation::FirstWaitCutShort(seat.host, early)),
        }
    }

    /// Checks that a leader that marks its own lock as vacant meets the same conditions as for a
    /// release.
    pub(super) fn check_retraction(&mut self, seat: Seat, index: u64) {
        if !self.schedule.has_probes {
            return;
        }
        let lock = self.cluster.newest().lock(KEY).state;
        if let Some(session) = self.session(seat)
            && lock.holder() == Some(&session)
            && lock.index() == Some(index)
        {
            self.tally.saw("tenures taken back");
            // A leader with a slow clock may step down slightly after its skipped wait would have
            // ended.
            self.first_tenure.stepping_down = Some(seat.host);
            self.groups[seat.group].spent.push(session);
            self.check_release(seat);
        }
    }

    /// Records that a host has become leader, which ends the skipped wait of any other host.
    pub(super) fn record_tenure(&mut self, leader: Seat) {
        let knows_no_target =
            |wait: &FirstWait| wait.knows_of_leader && wait.switchover_target.is_none();
        self.first_tenure.has_missed_request = self.first_tenure.stepping_down.take().is_some()
            && self.first_wait(leader).is_some_and(knows_no_target);
        for seat in self.seats_of(leader.group) {
            match &mut self.hosts[seat].election {
                Some(election) if seat == leader => election.first_wait.knows_of_leader = true,
                Some(election) => election.first_wait.skipped_until = None,
                None => {}
            }
        }
    }

    /// Checks that a leader steps down for another program's use of the VIP only during its skipped
    /// wait.
    pub(super) fn check_end_of_tenure(&mut self, seat: Seat) {
        let Some(wait) = self.first_wait(seat) else {
            return;
        };
        if self.first_tenure.stepping_down == Some(seat.host) {
            self.tally.saw("first leaders that gave way");
        } else if !wait.is_skipped(self.now.saturating_sub(REACTION)) && self.is_undisturbed() {
            self.violation = Some(Violation::LostToUnknownHost(seat.host));
        }
    }

    /// Checks that a prepared switchover target adds the VIP promptly, absent other faults.
    pub(super) fn check_migration(&mut self) {
        let Some((seat, since)) = self.first_tenure.migrating.take() else {
            return;
        };
        if !self.is_undisturbed() || !self.foreign.is_empty() {
            return;
        }
        if self.has_address(seat) {
            self.tally.saw("migrations without an outage");
        } else if self.now > since + MIGRATION_GAP {
            self.violation = Some(Violation::SlowMigration(seat.host));
        } else {
            self.first_tenure.migrating = Some((seat, since));
        }
    }

    /// Counts a host that has the VIP at the same time as another program (hazard H7). Reports a
    /// violation unless the other program added the VIP later, the daemon never saw the switchover
    /// that began a migration, the network dropped the only ping that would have found the other
    /// program, or the schedule has another fault too.
    pub(super) fn check_foreign_overlap(&mut self) {
        let holder = self
            .foreign
            .first()
            .and_then(|_| self.holder(0))
            .map(Seat::first);
        let overlap = holder.and_then(|seat| Some((seat, self.conflicting_copy(seat)?)));
        let is_counted =
            std::mem::replace(&mut self.first_tenure.is_overlapping, overlap.is_some());
        let Some((seat, rival)) = overlap.filter(|_| !is_counted) else {
            return;
        };
        let is_probed = self.schedule.has_probes || self.hosts[seat].address.is_some();
        let hidden_by = if self.hosts[seat].taking.at <= rival.since + REACTION {
            "a later cause"
        } else if self.first_tenure.has_missed_request {
            "an unseen request"
        } else if !is_probed && self.drops_questions() {
            Hidden::Lost.name()
        } else if !self.is_undisturbed() {
            "another fault"
        } else {
            self.violation = Some(Violation::AddedDespiteUnknownHost(seat.host));
            return;
        };
        *self
            .tally
            .excused
            .entry(("another program", hidden_by))
            .or_default() += 1;
    }

    pub(super) fn owed_by_first_leader(&self) -> Option<(Promise, usize)> {
        if let Some(host) = self.first_tenure.stepping_down {
            let seat = Seat::first(host);
            if self.has_address(seat)
                && self.runs(host)
                && !self.hosts[seat].kernel.is_overdue(self.now)
            {
                return Some((Promise::PreparedStepsDown, host));
            }
            let has_request = self.cluster.newest().has_key(&entries::request_key(KEY));
            let is_owed = self.is_undisturbed() && (has_request || !self.is_key_unused());
            return is_owed.then_some((Promise::TenureIsTakenBack, host));
        }
        let seat = Seat::first(self.holder(0)?);
        let can_detect_conflict = self.skips_wait(seat)
            && self.conflicting_copy(seat).is_some()
            && self.network.is_calm()
            && !self.drops_questions()
            && !self.hosts[seat].kernel.is_overdue(self.now);
        can_detect_conflict.then_some((Promise::PreparedStepsDown, seat.host))
    }

    /// Records which daemons currently have a reason to restart their wait as a first leader.
    pub(super) fn record_hindered_hosts(&mut self) {
        for seat in self.seats_of(0) {
            if (!self.is_fit(seat) || !self.foreign.is_empty() || !self.is_key_unused())
                && let Some(election) = &mut self.hosts[seat].election
            {
                election.first_wait.hindered_at = self.now;
            }
        }
    }

    /// Returns whether a host is allowed not to take a free lock, because another program has the
    /// VIP or the first leader's wait is running.
    pub(super) fn may_hold_back(&self, seat: Seat) -> bool {
        let runs = |wait: &FirstWait| self.now < wait.hindered_at + wait.needed();
        self.foreign_machines(seat).next().is_some()
            || self.first_wait(seat).is_some_and(runs) && self.is_key_unused()
    }

    /// Returns the longest wait that any daemon has as a first leader.
    pub(super) fn longest_first_wait(&self) -> Duration {
        let waits = self.seats_of(0).filter_map(|seat| self.first_wait(seat));
        waits.map(FirstWait::needed).max().unwrap_or_default()
    }

    fn first_wait(&self, seat: Seat) -> Option<&FirstWait> {
        let election = self.hosts[seat].election.as_ref()?;
        self.schedule.has_probes.then_some(&election.first_wait)
    }

    fn skips_wait(&self, seat: Seat) -> bool {
        self.runs(seat.host)
            && self
                .first_wait(seat)
                .is_some_and(|wait| wait.is_skipped(self.now))
    }

    fn is_key_unused(&self) -> bool {
        is_unused(&self.cluster.newest().lock(KEY).state)
    }
}
