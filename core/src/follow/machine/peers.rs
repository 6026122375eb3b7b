//! Pure: sends a follower's heartbeats, and combines the state of all other members to decide when
//! a lease may start or be extended.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::peer::Peer;
use super::wait::Span;
use crate::election::lease::Lease;
use crate::election::time::Timestamp;
use crate::follow::heartbeat::{Claim, Heartbeat, PeerId, Roster, Times};
use crate::follow::params::{FollowerParams, SHORT_LOCK_DELAY};
use crate::follow::patroni::Answer;
use crate::follow::rules::Rule;

/// The heartbeat interval of an idle host: one that has neither the VIP nor a lease, and is not
/// waiting for one. Any other host sends heartbeats at the shorter interval at which it polls
/// Patroni's leader.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Peers {
    params: FollowerParams,
    pub(super) all: BTreeMap<PeerId, Peer>,
    /// The validity periods of promises sent in heartbeats, such as "I will not take the VIP".
    /// Derived from Patroni's settings. `None` until Patroni's members are known.
    pub(super) times: Option<Times>,
    has_us: bool,
    /// The longest lock-delay of all followers.
    pub(super) lock_delay: Duration,
    pub(super) started_at: Timestamp,
    /// When the current series of successful checks of Patroni's leader began. A long gap between
    /// two checks starts a new series.
    pub(super) reads_since: Timestamp,
    stamp_offset: u128,
    own: Own,
    /// When this host last changed between idle and busy. It is busy while it holds the VIP or
    /// waits for it.
    since: Timestamp,
    /// Until when the kernel may keep the VIP under a lease of full length, as opposed to a short
    /// (1 s) one. The lease may be this process's or the previous one's.
    pub(super) long_until: Timestamp,
    /// The last time at which a known host, possibly this one, was seen to have the lease.
    pub(super) holder_seen_at: Option<Timestamp>,
    beat_at: Timestamp,
}

/// The state that this host reports about itself in heartbeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Own {
    pub(super) leads: bool,
    pub(super) has_lease: bool,
    pub(super) is_idle: bool,
    pub(super) has_fence: bool,
}

impl Peers {
    pub(super) fn new(params: FollowerParams, random: u128) -> Self {
        Self {
            params,
            all: BTreeMap::new(),
            times: None,
            has_us: false,
            lock_delay: params.lock_delay,
            started_at: Timestamp::ZERO,
            reads_since: Timestamp::ZERO,
            stamp_offset: random,
            own: Own::default(),
            since: Timestamp::ZERO,
            long_until: Timestamp::ZERO,
            holder_seen_at: None,
            beat_at: Timestamp::ZERO,
        }
    }

    pub(super) fn start(&mut self, now: Timestamp) {
        (self.started_at, self.long_until) = (now, now + self.params.lock_delay);
    }

    pub(super) fn list(&mut self, now: Timestamp, roster: &Roster) {
        (self.times, self.has_us) = (Some(roster.times), roster.has_us);
        for id in roster.listed.iter().chain(&roster.former) {
            self.all.entry(*id).or_insert_with(|| {
                self.beat_at = now;
                Peer::after_start(&self.params, self.started_at, roster.times)
            });
        }
        self.all.retain(|id, peer| {
            let was_listed = core::mem::replace(&mut peer.is_listed, roster.listed.contains(id));
            if was_listed || peer.is_listed {
                peer.present_at = now;
            }
            roster.former.contains(id) || now <= peer.present_at + roster.times.failover
        });
    }

    /// Records this host's current state. A change triggers an immediate heartbeat.
    pub(super) fn update(&mut self, now: Timestamp, own: Own) {
        let before = core::mem::replace(&mut self.own, own);
        if before != own {
            self.beat_at = now;
        }
        if before.is_idle != own.is_idle {
            self.since = now;
        }
        if own.is_idle {
            self.long_until = Timestamp::ZERO;
            for peer in self.all.values_mut() {
                peer.reported.promised_until = Timestamp::ZERO;
            }
        }
        if own.has_lease {
            self.holder_seen_at = Some(now);
        }
    }

    /// Records a heartbeat, and returns the reply to send, if one is due.
    pub(super) fn receive(
        &mut self,
        now: Timestamp,
        from: PeerId,
        beat: &Heartbeat,
    ) -> Option<Heartbeat> {
        let (own, times, after) = (self.own, self.times?, self.sent_at(now, beat.echo));
        // Ignore this host's own heartbeats, which arrive if another member is listed with an
        // address of this host.
        let is_own = self.sent_at(now, beat.stamp).is_some();
        let peer = self
            .all
            .get_mut(&from)
            .filter(|peer| !is_own && !peer.has_answered_later(beat))?;
        peer.present_at = now;
        if let Some(after) = after {
            peer.record_beat(
                &self.params,
                now,
                after,
                beat,
                (!own.is_idle).then_some(self.since),
            );
            self.holder_seen_at = self
                .holder_seen_at
                .max((beat.claim == Claim::Lease).then_some(after));
        }
        let promises = !own.leads && !matches!(beat.claim, Claim::Idle(_));
        // Decide whether to tell the peer that this host uses only short (1 s) leases, which lets
        // the peer take over sooner. That is unsafe while an earlier, longer lease is still
        // running, unless the peer has promised not to take the VIP before that lease ends.
        let is_short = own.has_fence && self.long_until <= now.max(peer.reported.promised_until);
        peer.answer(
            now,
            beat.stamp,
            times.promise * u32::from(promises),
            times.failover * u32::from(is_short),
        );
        let peer = self.all.get(&from).filter(|_| !beat.is_reply)?;
        Some(self.heartbeat(now, peer, true))
    }

    pub(super) const fn hurry(&mut self, now: Timestamp) {
        self.beat_at = now;
    }

    pub(super) fn beat_at(&self) -> Option<Timestamp> {
        (!self.all.is_empty()).then_some(self.beat_at)
    }

    pub(super) fn take_due(&mut self, now: Timestamp) -> Vec<(PeerId, Heartbeat)> {
        if now < self.beat_at {
            return Vec::new();
        }
        self.beat_at = now
            + if self.own.is_idle {
                IDLE_INTERVAL
            } else {
                self.params.active_read_interval()
            };
        let peers = self
            .all
            .iter()
            .filter(|(_, peer)| self.may_have_lease(peer));
        peers
            .map(|(id, peer)| (*id, self.heartbeat(now, peer, false)))
            .collect()
    }

    fn heartbeat(&self, now: Timestamp, to: &Peer, is_reply: bool) -> Heartbeat {
        Heartbeat {
            stamp: self.stamp_offset.wrapping_add(now.since_boot().as_nanos()),
            echo: to.owed.echo,
            is_reply,
            leads: self.own.leads,
            claim: match self.own {
                Own {
                    has_lease: true, ..
                } => Claim::Lease,
                Own { is_idle: true, .. } => Claim::Idle(now.since(self.since)),
                Own { .. } => Claim::Pending,
            },
            promise: to.owed.promise,
            short_for: to.owed.short_for * u32::from(self.own.has_fence),
        }
    }

    /// Returns when this process sent `stamp`, or `None` if the stamp is not from this process.
    fn sent_at(&self, now: Timestamp, stamp: u128) -> Option<Timestamp> {
        let nanoseconds = stamp.wrapping_sub(self.stamp_offset).try_into().ok()?;
        let at = Timestamp::from_boot(Duration::from_nanos(nanoseconds));
        (self.started_at <= at && at <= now).then_some(at)
    }

    /// Returns whether `peer` may still hold the VIP. Any current Patroni member may. A former
    /// member may too, until a full failover time has passed since it left and some host is then
    /// seen holding the lease.
    pub(super) fn may_have_lease(&self, peer: &Peer) -> bool {
        peer.is_listed || self.holder_seen_at <= Some(peer.present_at + self.failover())
    }

    fn failover(&self) -> Duration {
        self.times.unwrap_or_default().failover
    }

    /// Returns whether a lease that starts at `sent` must be limited to 1 s.
    ///
    /// This host may have told a peer that its leases last only 1 s, so that the peer can take over
    /// sooner. A longer lease is then safe only if that peer has promised not to take the VIP
    /// before the lease ends.
    pub(super) fn need_short_lease(&self, sent: Timestamp) -> bool {
        let expects = |peer: &Peer| sent <= peer.owed.short_until && !self.covers(peer, sent);
        match self.times {
            _ if !self.params.keeps(Rule::ShortLeaseAsAnnounced) => false,
            Some(_) => self.all.values().any(expects),
            None => expects(&Peer::after_start(
                &self.params,
                self.started_at,
                Times::default(),
            )),
        }
    }

    /// Returns whether the peer's promise not to take the VIP lasts long enough for this host to
    /// take a full-length lease that starts at `sent`.
    fn covers(&self, peer: &Peer, sent: Timestamp) -> bool {
        let length =
            self.params.lock_delay * u32::from(self.params.keeps(Rule::LeaseEndsWithinPromise));
        // A peer's promise not to take the VIP counts only if it arrived no later than about 1 s
        // after `sent`. After that, the peer may have assumed that our short lease had expired, and
        // taken the VIP already.
        let is_in_time = Lease::new(FollowerParams::of_short_lease(), sent)
            .is_live(peer.reported.promised_since);
        is_in_time && sent + length <= peer.reported.promised_until
    }

    /// Returns the instant from which the lease may be extended without the store, or `None` if it
    /// may not be. An extension requires that every other member has promised not to take the VIP,
    /// or that each one's Patroni responds 503 ("not the leader").
    ///
    /// `own` is the response of this host's Patroni to the request sent at `sent`, and
    /// `is_failsafe` is whether Patroni's failsafe mode was active then.
    pub(super) fn promised_at(
        &self,
        sent: Timestamp,
        own: Option<Answer>,
        is_failsafe: bool,
    ) -> Option<Timestamp> {
        let (params, since) = (&self.params, sent.before(self.params.lock_delay));
        if !self.has_us || self.all.values().any(|peer| peer.has_led_since(since)) {
            return None;
        }
        let listed = || self.all.values().filter(|peer| peer.is_listed);
        let covers = |peer| self.covers(peer, sent);
        // Extend the lease if all other members have promised not to take the VIP, and the local
        // Patroni says that it leads. The second condition is needed because the other members
        // query our Patroni too, and cancel their promises if it keeps denying that it leads.
        let confirms_leader = own.is_some_and(|answer| answer.confirms_leader());
        if self.all.values().any(covers)
            && (listed().all(covers) || !params.keeps(Rule::EveryMemberPromises))
            && (confirms_leader || !params.keeps(Rule::PromiseNeedsOwnPatroni))
        {
            return Some(sent);
        }
        // Any other way of extending the lease needs the local Patroni to say that it leads. Also
        // accept a primary that has lost its leader key and is retaking it in failsafe mode. That
        // adds no risk: a Patroni that had not noticed the loss would claim to lead for just as
        // long as failsafe mode lasts.
        let own =
            own.filter(|answer| confirms_leader || is_failsafe && answer.is_primary_without_key())?;
        // If Patroni is paused and lists no other member, do not trust its claim to lead. A paused
        // Patroni never demotes its primary, even if another node has been promoted.
        if own.is_paused
            && listed().next().is_none()
            && params.keeps(Rule::PausedAloneConfirmsNothing)
        {
            return None;
        }
        // Extend the lease if every other member's Patroni has said that it is not the leader,
        // counting from when the oldest of those queries was sent. A member that is promoted
        // afterwards waits longer than one lease before it adds the VIP, so the two cannot overlap.
        let lax = (!params.keeps(Rule::EveryMemberDenies)).then_some(sent);
        listed().try_fold(sent, |at, peer| {
            Some(at.min(peer.denial.map(|denial| denial.to).or(lax)?))
        })
    }

    /// Returns the last instant during `wait` at which no other host had a lease, or `None` if no
    /// such instant is known.
    pub(super) fn free_at(&self, wait: Span, has_key: bool) -> Option<Timestamp> {
        let idle_until = self
            .all
            .values()
            .filter_map(|peer| Some(peer.reported.idle?.to.min(wait.to)));
        let is_free = |at: &Timestamp| {
            self.end(wait.from, has_key, |peer| peer.is_idle_at(*at))
                .is_some_and(|end| end <= *at)
        };
        idle_until.chain([wait.to]).filter(is_free).max()
    }

    /// Returns when this host may add the VIP, if it began to wait at `from`. Members for which
    /// `is_idle` is true have no lease, and need not be waited for. If Patroni's leader key is
    /// missing, returns `None` unless all members are known and idle.
    pub(super) fn end(
        &self,
        from: Timestamp,
        has_key: bool,
        is_idle: impl Fn(&Peer) -> bool,
    ) -> Option<Timestamp> {
        let (params, lock_delay) = (&self.params, self.lock_delay);
        // Wait a full lock-delay, in case an unknown host holds the VIP. This is unnecessary if
        // Patroni has a leader key and we recently saw a known host holding the VIP's lease.
        let knows_all = self.times.is_some()
            && self
                .holder_seen_at
                .is_some_and(|at| from <= at + self.failover());
        let mut end = if knows_all && has_key {
            from
        } else {
            from + lock_delay
        };
        // While this host was unable to check Patroni's leader, an unknown member may have joined
        // and taken the VIP. So do not add the VIP until one lock-delay after the checks resumed.
        if params.keeps(Rule::SilenceMayHideAMember) {
            end = end.max(self.reads_since.min(from) + lock_delay);
        }
        for peer in self
            .all
            .values()
            .filter(|peer| self.may_have_lease(peer) && !is_idle(peer))
        {
            // This peer may hold the VIP. While Patroni has no leader key, no read tells the peer
            // that it has been replaced, so it may renew its lease indefinitely. Wait until it
            // reports that it has given up the VIP.
            if !has_key && params.keeps(Rule::NoKeyNeedsEveryFollower) {
                return None;
            }
            end = end
                .max(peer.reads_end(params, from, lock_delay))
                .max(peer.promise_ends(params, from, lock_delay));
        }
        (has_key || self.times.is_some()).then_some(end)
    }

    /// Returns whether a Patroni failover is likely soon, because the host with the VIP has stopped
    /// sending heartbeats and has probably failed.
    pub(super) fn expect_failover(&self, now: Timestamp) -> bool {
        let is_due = |peer: &Peer| {
            peer.owed.promised_until <= now + SHORT_LOCK_DELAY && now <= peer.reported.short_until
        };
        self.all
            .values()
            .any(|peer| peer.reported.has_lease && is_due(peer))
    }
}
