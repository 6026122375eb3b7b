//! Pure: tracks whether the standbys can reach the leader's VIP, and decides what the leader does
//! if they cannot.
//!
//! Every standby probes the VIP, and reports the result to the leader. A leader whose VIP no
//! standby can reach hands the lock over, on the evidence that [`GiveUp`] selects.
//!
//! The VIP moves only **once** for this reason. The lock goes to a host that could not reach the
//! VIP itself. That host therefore knows why the VIP has moved, and keeps it until the VIP has been
//! reachable for a while. This needs no state in the store. Nor does such a leader hand over to a
//! candidate with a higher priority, which may be the unreachable host.
//!
//! Invariant: a probe's result only causes a handover, or makes a voter stop vouching. It never
//! extends a lease.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use crate::election::candidate::Contact;
use crate::election::machine::DeadlineReason;
use crate::election::machine::outbox::Outbox;
use crate::election::machine::store_state::group::Group;
use crate::election::peer::{
    Datagram, GroupId, HAND_OVER_AFTER, Message, REPLY_TIMEOUT, Reachability,
};
use crate::election::session::SessionId;
use crate::election::session_record::PreviousSession;
use crate::election::status::{Holder, Unanswered};
use crate::election::time::Timestamp;

/// The interval at which a standby repeats its report to the leader.
pub(crate) const REPEAT: Duration = Duration::from_secs(5);

/// How long a standby's report stays valid. That allows for two lost datagrams.
const ANSWER_LIFETIME: Duration = Duration::from_secs(12);

/// For how long the VIP must have been reachable for all standbys before it may move again for
/// being unreachable.
const SETTLED: Duration = Duration::from_secs(10 * 60);

/// How long a leader collects reports before it decides. By then, every standby that probes has
/// reported, because the standbys probe a VIP in quick succession.
const REPORT_WINDOW: Duration = Duration::from_secs(6);

/// The maximum number of standbys whose reports are stored.
const MAX_STANDBYS: usize = 256;

/// When a leader hands over because no standby can reach its VIP (`give-up-when-unreachable`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GiveUp {
    /// The leader keeps the VIP.
    Never,
    /// Only if every standby that reports has reached the VIP in this tenure, and now finds it
    /// [lost](crate::vip::leader_watch::LeaderWatch::is_lost).
    IfLost,
    /// Also if the VIP has never answered, or if only the service on the VIP does not respond.
    IfSilent,
}

#[derive(Debug, Default)]
pub(crate) struct AddressReachability {
    /// The result of this standby's last probe of the VIP, with the session of the host that was
    /// leading at the time.
    found: Option<(SessionId, Reachability)>,
    /// Whether the leader's VIP, which has replied before, has missed the last probe although
    /// another machine replied.
    is_missed: bool,
    /// When the first probe of the current series without a reply from the leader's VIP was sent.
    missed_since: Option<Timestamp>,
    /// Whether this standby finds the leader's VIP lost.
    is_lost: bool,
    /// Whether both of these have happened, in this order: a probe of the leader's VIP got no
    /// reply, and the leader was seen to report that it is cut off from the network. The unanswered
    /// probe alone could also mean that the leader has died.
    is_miss_confirmed: bool,
    /// When to send the next report to the leader.
    report_at: Timestamp,
    /// The latest report that this leader has from each standby, by the standby's session.
    reported: BTreeMap<SessionId, StandbyReport>,
    /// Since when at least one standby has kept this leader informed of whether it can reach the
    /// VIP.
    reported_since: Timestamp,
    /// Since when all standbys have reported the VIP as reachable.
    answers_since: Option<Timestamp>,
    /// Whether this host, while it was still a standby, could not reach the VIP on the previous
    /// leader.
    came_unanswered: bool,
    /// Whether this leader is allowed to hand over if no standby can reach its VIP. This is `false`
    /// after the VIP has already moved for that reason, so that it does not circle between the
    /// hosts.
    may_give_up: bool,
    /// When this leader last held the VIP back for a hook.
    withheld_at: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug)]
struct StandbyReport {
    at: Timestamp,
    sequence: u64,
    silent_since: Option<Timestamp>,
    /// Whether this or an earlier report of the standby said that it reaches the VIP. The standby's
    /// own record may date from an earlier tenure of this leader's session.
    has_reached: bool,
    /// The sequence number of the standby's newest [`Message::VipLost`], if it has sent one.
    lost_sequence: Option<u64>,
}

impl StandbyReport {
    /// Returns whether the report is recent, and says that a VIP which used to answer is lost. A
    /// standby stops reporting when it reaches no other machine, so an old report proves nothing.
    fn shows_loss(&self, now: Timestamp) -> bool {
        self.has_reached
            && self.lost_sequence >= Some(self.sequence)
            && now < self.at + REPORT_WINDOW
    }
}

impl AddressReachability {
    /// Returns the state at startup.
    ///
    /// A leader whose VIP is unreachable may hand over, but not if it got the VIP for that same
    /// reason. Otherwise the VIP could circle between the hosts. A restarted daemon that continues
    /// its old session does not know why it got the VIP, so it starts with such handovers disabled.
    pub(crate) fn after(previous: &PreviousSession) -> Self {
        Self {
            may_give_up: !matches!(previous, PreviousSession::Adoptable { .. }),
            ..Self::default()
        }
    }

    /// Returns since when the VIP has been unreachable for all standbys that report, or `None` if
    /// any of them reaches it or none reports.
    fn silent_since(&self) -> Option<Timestamp> {
        let silences = self.reported.values().map(|reported| reported.silent_since);
        silences.collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    /// Records whether this host reaches the VIP of `leader`.
    pub(crate) fn record_finding(
        &mut self,
        now: Timestamp,
        leader: SessionId,
        found: Option<Reachability>,
        is_missed: bool,
        is_lost: bool,
    ) {
        (self.is_missed, self.is_lost) = (is_missed, is_lost);
        let last = self.found.as_ref();
        let is_same_leader = last.is_some_and(|(of, _)| *of == leader);
        self.is_miss_confirmed &= is_missed && is_same_leader;
        let missed_since = self.missed_since.filter(|_| is_same_leader);
        self.missed_since = is_missed.then(|| missed_since.unwrap_or(now.before(REPLY_TIMEOUT)));
        self.found = found.map(|found| (leader, found));
        self.report_at = now;
    }

    /// Reports to the leader whether this standby reaches its VIP, if a report is due.
    pub(crate) fn report_to_leader(
        &mut self,
        now: Timestamp,
        own: &SessionId,
        leader: Option<&Holder>,
        group: &Group,
        group_id: GroupId,
        outbox: &mut Outbox,
    ) {
        let to_report = leader.zip(self.finding_to_report(leader, group));
        let Some((leader, (contact, found))) = to_report.filter(|_| now >= self.report_at) else {
            return;
        };
        self.report_at = now + REPEAT;
        let silence = match found {
            Reachability::Answers => Duration::ZERO,
            Reachability::SilentSince(since) => now.since(since).max(Duration::from_millis(1)),
        };
        let mut send =
            |message| outbox.send(contact, Datagram::new(now, own, &leader.session, message));
        if self.is_missed && found == Reachability::Answers {
            send(Message::LeaderQuery);
        }
        let group = group_id;
        send(Message::ProbeReport { group, silence });
        if self.is_lost {
            send(Message::VipLost { group });
        }
    }

    pub(crate) fn deadline(
        &self,
        leader: Option<&Holder>,
        group: &Group,
    ) -> Option<(Timestamp, DeadlineReason)> {
        self.finding_to_report(leader, group)?;
        Some((self.report_at, DeadlineReason::Reachability))
    }

    /// Returns this standby's last result of probing the VIP, together with the leader's contact
    /// details for sending it there. Returns `None` if the probe was made while another host was
    /// leading.
    fn finding_to_report(
        &self,
        leader: Option<&Holder>,
        group: &Group,
    ) -> Option<(Contact, Reachability)> {
        let leader = leader?;
        let (of, found) = self.found.as_ref()?;
        let candidate = group.by_session(&leader.session)?;
        (leader.session == *of).then_some((candidate.contact?, *found))
    }

    /// Records a standby's report to this leader. `silence` is the time for which the standby has
    /// not reached the VIP, or zero if it does reach it.
    pub(crate) fn record_report(&mut self, now: Timestamp, datagram: Datagram, silence: Duration) {
        let last = self.reported.get(&datagram.from);
        if last.is_some_and(|last| datagram.sequence <= last.sequence)
            || last.is_none() && self.reported.len() >= MAX_STANDBYS
        {
            return;
        }
        if self.reported.is_empty() {
            self.reported_since = now;
        }
        let reported = StandbyReport {
            at: now,
            sequence: datagram.sequence,
            silent_since: (!silence.is_zero()).then(|| now.before(silence)),
            has_reached: silence.is_zero() || last.is_some_and(|last| last.has_reached),
            lost_sequence: last.and_then(|last| last.lost_sequence),
        };
        self.reported.insert(datagram.from, reported);
        let mut all = self.reported.values();
        self.answers_since = match all.all(|reported| reported.silent_since.is_none()) {
            true => self.answers_since.or(Some(now)),
            false => None,
        };
    }

    /// Records a standby's [`Message::VipLost`], which may arrive before or after its report.
    pub(crate) fn record_loss(&mut self, datagram: &Datagram) {
        if let Some(report) = self.reported.get_mut(&datagram.from) {
            report.lost_sequence = report.lost_sequence.max(Some(datagram.sequence));
        }
    }

    /// Drops the standbys' expired reports on whether they can reach the VIP.
    ///
    /// Also allows this leader to hand over an unreachable VIP again, once all standbys have
    /// reached the VIP for 10 minutes (`SETTLED`).
    pub(crate) fn forget_old_answers(&mut self, now: Timestamp) {
        self.reported
            .retain(|_, reported| now < reported.at + ANSWER_LIFETIME);
        let answers_since = self.answers_since;
        self.may_give_up |= answers_since.is_some_and(|since| now >= since + SETTLED);
    }

    /// Disregards a silence of the last leader's VIP that was too short to have caused a handover.
    /// Call this before `begin_tenure` if that leader has probably removed the VIP itself, to run
    /// `before-standby`.
    pub(crate) fn excuse_short_silence(&mut self, now: Timestamp) {
        if let Some((_, found)) = &mut self.found
            && matches!(*found, Reachability::SilentSince(since) if now < since + HAND_OVER_AFTER)
        {
            *found = Reachability::Answers;
        }
    }

    /// Called when this host becomes leader. Discards the standbys' old reports on whether they can
    /// reach the VIP, and remembers whether this host could reach the VIP on the previous leader.
    pub(crate) fn begin_tenure(&mut self) {
        self.reported.clear();
        self.answers_since = None;
        // If the VIP was unreachable on the previous leader, this host must not pass it on for the
        // same reason. `found` is this host's last probe as a standby. Without one, this host is
        // probably resuming its own leadership after a short break, so it keeps its earlier
        // decision.
        if let Some((_, found)) = self.found.take() {
            self.came_unanswered =
                core::mem::take(&mut self.is_miss_confirmed) || found != Reachability::Answers;
            self.may_give_up = !self.came_unanswered;
        }
    }

    /// Returns `Some(true)` if a standby has recently reported that it reaches this leader's VIP,
    /// and `Some(false)` if all standbys report that they do not.
    pub(crate) fn is_reported_reachable(&self, now: Timestamp) -> Option<bool> {
        let mut reported = self.reported.values();
        match reported
            .any(|reported| reported.silent_since.is_none() && now < reported.at + REPORT_WINDOW)
        {
            true => Some(true),
            false => self.silent_since().map(|_| false),
        }
    }

    /// Returns whether this host, while it was still a standby, could not reach the VIP on the
    /// previous leader.
    pub(crate) const fn came_unanswered(&self) -> bool {
        self.came_unanswered
    }

    /// Returns how many standbys cannot reach this leader's VIP, or `None` if there are none.
    pub(crate) fn unanswered(&self) -> Option<Unanswered> {
        let reported = &self.reported;
        let silent = reported
            .values()
            .filter(|reported| reported.silent_since.is_some());
        let (silent, asking) = (silent.count(), reported.len());
        (silent > 0).then_some(Unanswered {
            silent,
            probing: asking,
        })
    }

    pub(crate) const fn confirm_miss(&mut self) {
        self.is_miss_confirmed = self.is_missed;
    }

    /// Returns whether this standby's last probe of the VIP of `leader` went unanswered.
    pub(crate) fn misses_address(&self, leader: &Holder) -> bool {
        self.address_answers(Some(leader))
            .is_some_and(|answers| !answers || self.is_missed)
    }

    pub(crate) const fn missed_since(&self) -> Option<Timestamp> {
        self.missed_since
    }

    /// Returns whether the leader's link to the VIP's network seems dead. That is so if the VIP has
    /// stopped answering this standby's probes, although other machines on that network still
    /// answer them.
    pub(crate) fn finds_port_dead(&self, leader: &SessionId) -> bool {
        let found = &self.found;
        self.is_missed && matches!(found, Some((of, Reachability::SilentSince(_))) if of == leader)
    }

    /// Returns whether this standby reaches the VIP of `leader`, if known. While the standby is
    /// reading the lock again (`leader` is `None`), returns the last result.
    pub(crate) fn address_answers(&self, leader: Option<&Holder>) -> Option<bool> {
        let (of, found) = self.found.as_ref()?;
        let is_same_leader = leader.is_none_or(|leader| leader.session == *of);
        is_same_leader.then_some(*found == Reachability::Answers)
    }

    /// Records that this leader holds the VIP back for a hook, so that the VIP's silence up to
    /// `now` is no reason to hand over.
    pub(crate) const fn withhold_vip(&mut self, now: Timestamp) {
        self.withheld_at = Some(now);
    }

    /// Returns whether this leader should hand over because its VIP is unreachable. All standbys
    /// that report must have failed to reach the VIP for at least `HAND_OVER_AFTER`.
    pub(crate) fn should_give_up(&self, now: Timestamp, when: GiveUp) -> bool {
        let is_wanted = match when {
            GiveUp::Never => false,
            GiveUp::IfLost => self.reported.values().all(|report| report.shows_loss(now)),
            GiveUp::IfSilent => true,
        };
        let is_long = |since: Timestamp| {
            now >= since.max(self.withheld_at.unwrap_or(since)) + HAND_OVER_AFTER
                && now >= self.reported_since + REPORT_WINDOW
        };
        is_wanted && self.may_give_up && self.silent_since().is_some_and(is_long)
    }

    pub(crate) fn has_report_from(&self, standby: &SessionId) -> bool {
        self.reported.contains_key(standby)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    fn reported_silent(mut reachability: AddressReachability) -> AddressReachability {
        let (from, leader) = (voter(2).session, SessionId::new("ours"));
        let datagram = Datagram {
            from,
            leader,
            sequence: 1,
            message: Message::LeaderQuery,
        };
        reachability.begin_tenure();
        reachability.record_report(at(0), datagram, Duration::from_secs(1));
        reachability
    }

    #[test]
    fn leader_hands_over_if_no_standby_reaches_vip() {
        let leader = reported_silent(AddressReachability::after(&PreviousSession::Nothing));
        assert!(!leader.should_give_up(at(6999), GiveUp::IfSilent));
        assert!(leader.should_give_up(at(7000), GiveUp::IfSilent));
    }

    #[test]
    fn new_leader_keeps_unreachable_vip_if_it_was_unreachable_on_previous_leader() {
        let mut standby = AddressReachability::after(&PreviousSession::Nothing);
        standby.record_finding(
            at(0),
            voter(3).session,
            Some(Reachability::SilentSince(at(0))),
            false,
            false,
        );
        assert!(!reported_silent(standby).should_give_up(at(7000), GiveUp::IfSilent));
    }
}
