//! Pure: converts a group's snapshot into the report that is served at `/status`.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use vip_base::calendar::rfc3339;
use vip_base::lock::lock;
use vip_core::election::health::Health;
use vip_core::election::session::SessionId;
use vip_core::election::status::{Feature, VoterSupport};
use vip_core::election::time::Timestamp;
use vip_store::entries::pause::PauseNote;
use vip_store::text::printable;

use super::{About, Snapshot};
use crate::status::pause::PauseReport;
use crate::status::why::NotLeading;
use crate::status::{AddressConflict, GroupReport, UnansweredAddress, mistakes};
use crate::wording;

/// How long a VIP conflict stays reported after the other machine last claimed the VIP, unless that
/// machine is found to be gone. A lasting conflict is seen again at least once a minute, either by
/// the other machine's reply to our announcement or by a probe.
const CONFLICT_MAX_AGE: Duration = Duration::from_secs(150);

impl GroupReport {
    /// Returns the interface of the daemon's host that is down or has no carrier, if that may have
    /// cut the host off.
    pub(crate) fn dead_link(&self) -> Option<&str> {
        self.host_report.as_ref()?.dead_link.as_deref()
    }

    /// Returns whether the store has refused to register the daemon's liveness check.
    pub(crate) fn lacks_liveness_check(&self) -> bool {
        self.lost.contains_key(feature_name(Feature::Liveness))
    }
}

impl Snapshot {
    /// Builds the group's part of `/status` from this snapshot alone. The fields `verdict` and
    /// `host_report` are left `None`, because they also need the results of the daemon's periodic
    /// checks.
    pub(super) fn plain_report(&self, now: Timestamp) -> GroupReport {
        let About {
            group,
            value,
            priority,
            ..
        } = &self.about;
        let healthy = match &self.status.health {
            Health::Unknown | Health::Stale => None,
            Health::Good => Some(true),
            Health::Bad(_) | Health::Failing { .. } | Health::Drained => Some(false),
        };
        let lost = self.status.lost.iter();
        let takeover = self.takeover();
        GroupReport {
            group: group.clone(),
            value: value.clone(),
            role: self.role,
            since: rfc3339(self.since),
            why: self.why(),
            why_codes: self.why_codes(),
            why_since: self
                .reason()
                .filter(NotLeading::is_an_obstacle)
                .map(|_| rfc3339(self.why_since)),
            lock_delay_left_ms: self.lock_delay_left(now).map(millis),
            unlisted_wait_left_ms: self.unlisted_wait_left(now).map(millis),
            twin: self.status.twin,
            occupied: self.status.occupant.map(|occupant| occupant.to_string()),
            old_holder: self.status.old_holder.map(|holder| holder.to_string()),
            cut_off: self.status.cut_off,
            mismatch: self.status.mismatch.as_ref().map(mistakes::describe),
            voters: self.voters().map(<[String]>::to_vec),
            silent_hosts: self.status.unreachable_hosts.clone(),
            no_voters: match &self.status.voter_support {
                Some(VoterSupport::NoVoters(why)) => Some(wording::of_core(why)),
                Some(VoterSupport::Voters { .. }) | None => None,
            },
            on_voters_since: self
                .relies_on_voters()
                .then(|| rfc3339(self.on_voters_since)),
            lock_delay_ms: takeover
                .as_ref()
                .map(|takeover| millis(takeover.lock_delay)),
            not_quick: match takeover {
                Some(takeover) => takeover.slow_reason,
                None => self.about.obstacles.no_fence.borrow().clone(),
            },
            beside_raft_leader: self.lease().is_some()
                && self
                    .about
                    .obstacles
                    .hosts_raft_leader
                    .load(Ordering::Relaxed),
            leader: self.leader().map(str::to_owned),
            hosts: self.hosts(),
            session: self.status.session.as_ref().map(SessionId::to_string),
            lease_left_ms: self.lease().map(|lease| millis(lease.left(now))),
            term: self.term,
            candidate: self.status.candidate,
            priority: *priority,
            healthy,
            health: self.health(),
            drained: self.status.drained,
            pause: self.pause(),
            addresses: self.addresses().collect(),
            conflict: self.conflict(now),
            unanswered: self.unanswered(),
            unrouted: self.unrouted(),
            moves: self.moves.followed.clone(),
            transitions: self.transitions.iter().cloned().collect(),
            trouble: self
                .status
                .problem
                .as_ref()
                .map(|trouble| trouble.message.clone()),
            lost: lost
                .map(|(feature, why)| (feature_name(*feature).to_owned(), why.clone()))
                .collect(),
            verdict: None,
            host_report: None,
            version: None,
            refused_reload: None,
        }
    }

    /// Returns this host's health as a sentence.
    pub(in crate::status) fn health(&self) -> String {
        match &self.status.health {
            Health::Unknown => "not known yet".to_owned(),
            Health::Good => "healthy".to_owned(),
            Health::Bad(reason) | Health::Failing { reason, .. } => reason.text.clone(),
            Health::Stale => "not known any more".to_owned(),
            Health::Drained => "drained".to_owned(),
        }
    }

    /// Returns the pause that this host's election respects, if any.
    fn pause(&self) -> Option<PauseReport> {
        let reserved_for = self.status.pause.as_ref()?.reserved_for.as_deref();
        let note = PauseNote::of(self.entries.as_ref()?.pause.current.as_ref()?);
        Some(PauseReport {
            leader: reserved_for.map(printable),
            ..PauseReport::from(&note)
        })
    }

    /// Returns the names of the hosts that are known, sorted.
    fn hosts(&self) -> Vec<String> {
        let seen = self.observed_hosts.hosts().all().iter();
        let seen = seen.map(|host| &*host.name);
        let all: BTreeSet<&str> = seen.chain([self.about.value.as_str()]).collect();
        all.into_iter().map(str::to_owned).collect()
    }

    /// If this host leads and the hosting provider has not confirmed routing a VIP to it, returns
    /// the reason.
    pub(in crate::status) fn unrouted(&self) -> Option<String> {
        self.lease()?;
        let routes = lock(&self.about.address_counters.routes);
        routes.iter().find_map(|(address, route)| {
            let why = route.as_ref().err()?;
            Some(format!(
                "cannot confirm that {address} is routed to this host: {why}"
            ))
        })
    }

    /// Returns the other machine, if any, that has recently claimed a VIP that this host holds.
    pub(in crate::status) fn conflict(&self, now: Timestamp) -> Option<AddressConflict> {
        let last = lock(&self.about.address_counters.last_conflict).clone()?;
        let is_recent = now.since(last.received_at) < CONFLICT_MAX_AGE;
        (is_recent && self.held).then(|| AddressConflict {
            address: last.address,
            mac: last.mac,
            at: rfc3339(last.at),
        })
    }
}

impl Snapshot {
    /// Returns details if some host probes the leader's VIP and gets no reply, and `None`
    /// otherwise.
    pub(in crate::status) fn unanswered(&self) -> Option<UnansweredAddress> {
        let standbys = self.status.unanswered;
        super::is_unanswered(&self.status).then_some(())?;
        Some(UnansweredAddress {
            address: self.about.vips.first()?.address,
            is_one_of_several: self.about.vips.len() > 1,
            silent: standbys.map(|standbys| standbys.silent),
            asking: standbys.map(|standbys| standbys.probing),
            since: rfc3339(self.unanswered_since),
        })
    }
}

const fn feature_name(feature: Feature) -> &'static str {
    match feature {
        Feature::Candidates => "candidates",
        Feature::Liveness => "liveness-check",
        Feature::PeerWatch => "peer-watch",
        Feature::Voters => "voters",
    }
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}
