//! Pure: distinguishes the split brains that `docs/design/safety.md` allows from all others.

use std::time::Duration;

use vip_core::follow::Source;

use super::World;
use crate::follow::HOSTS;
use crate::follow::schedule::Fault;

/// For how long a condition can excuse a later split brain: the longest lease, plus one iteration
/// of Patroni's loop, which is when conditions are recorded.
pub(super) const LATELY: Duration = Duration::from_secs(7);

/// For one host and one other host: when each condition that can excuse a split brain last held.
#[derive(Clone, Copy, Default)]
pub(super) struct Causes {
    /// Both hosts' Patronis believed that they held the leader key.
    two_locks: Option<Duration>,
    /// This host's Patroni returned 200 while the other host held the leader key.
    two_leaders: Option<Duration>,
    /// This host's Patroni returned 200, or was within the `ttl` of a successful failsafe round.
    in_office: Option<Duration>,
    /// This host could not query the other host's Patroni and act on the response.
    apart: Option<Duration>,
    /// `relies_on_promises`: this host extended its lease without the store. `unlisted`: it did so with a
    /// member list that lacks the other host.
    relies_on_promises: Option<Duration>,
    unlisted: Option<Duration>,
}

impl World<'_> {
    pub(super) fn record_causes(&mut self) {
        let (now, members) = (self.now, self.schedule.members);
        for (host, other) in (0..members)
            .flat_map(|host| (1..members).map(move |step| (host, (host + step) % members)))
        {
            let mut causes = self.hosts[host].causes[other];
            let record =
                |at: &mut Option<Duration>, is_so: bool| *at = is_so.then_some(now).or(*at);
            let hindrances = [
                Fault::SlowRequests,
                Fault::FollowerFrozen,
                Fault::FollowerKilled,
            ];
            record(
                &mut causes.two_locks,
                self.cluster.has_lock(now, host) && self.cluster.has_lock(now, other),
            );
            record(
                &mut causes.two_leaders,
                self.cluster.answer(now, host).confirms_leader() && self.cluster.leader == other,
            );
            record(
                &mut causes.in_office,
                self.cluster.answer(now, host).confirms_leader()
                    || self.cluster.is_in_failsafe(now, host),
            );
            record(
                &mut causes.apart,
                !self.reaches(host, other)
                    || !self.patroni_runs(other)
                    || hindrances.iter().any(|fault| self.has(host, *fault)),
            );

            self.hosts[host].causes[other] = causes;
        }
    }

    pub(super) fn record_promise_use(&mut self, host: usize) {
        let list = self.list_of(host).unwrap_or_default();
        // In pause mode, hazard F2 would never end, so a member of a two-host cluster is not
        // excused for continuing alone.
        let knows_better =
            self.schedule.members == 2 && self.cluster.answer(self.now, host).is_paused;
        for other in 0..HOSTS {
            let causes = &mut self.hosts[host].causes[other];
            causes.relies_on_promises = Some(self.now);
            if !list.listed[other] && !knows_better {
                causes.unlisted = Some(self.now);
            }
        }
    }

    /// Returns the documented exception that lets `new` have a lease at the same time as `old`, and
    /// why the ping for the VIP did not prevent it.
    pub(super) fn excuse(&self, old: usize, new: usize) -> Option<(&'static str, &'static str)> {
        // The ping cannot help here: it precedes the lease, and a delayed add or an inherited lease
        // may come after it.
        if [old, new]
            .iter()
            .any(|host| self.hosts[*host].kernel.is_overdue(self.now))
        {
            return Some(("rtnl without a fence", "anything"));
        }
        let causes = self.hosts[old].causes[new];
        let lately = |at: Option<Duration>| at.is_some_and(|at| self.now <= at + LATELY);
        let exception = if self.schedule.source == Source::Patroni && lately(causes.two_locks) {
            "F1"
        } else if lately(causes.unlisted) && lately(causes.in_office) {
            "F2"
        } else if !self.knows(new, old)
            && [causes.two_leaders, causes.apart, causes.relies_on_promises]
                .into_iter()
                .all(lately)
        {
            "two leaders apart"
        } else {
            return None;
        };
        let answers_since = self.hosts[old].kernel.answers_since(self.now);
        let hidden_by = if !self.schedule.pings_pass {
            "no ping"
        } else if lately(causes.apart) {
            "a partition"
        } else if answers_since.is_none_or(|since| self.now < since + Duration::from_secs(1)) {
            "an address being off"
        } else {
            return None;
        };
        Some((exception, hidden_by))
    }
}
