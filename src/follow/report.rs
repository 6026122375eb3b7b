//! Builds the status of a Patroni-mode daemon, and logs each change once.

use std::collections::BTreeMap;
use std::time::Duration;

use tracing::{info, warn};
use vip_core::election::call::Failure;
use vip_core::election::health::Health;
use vip_core::election::session::SessionId;
use vip_core::election::status::{
    Holder, LockDelay, Occupant, Outcome, Phase, Status, StepDownReason, StoreOperation,
    StoreProblem, VoterSupport,
};
use vip_core::election::target::VipReport;
use vip_core::election::time::Timestamp;
use vip_core::follow::{Machine, Position, Requester, Seen, Source};

use super::cluster::{Cluster, NOT_IN_V3};
use super::peers::Peers;
use crate::logging::{REPEATED, TRANSITION};
use crate::status::change::Cause;
use crate::status::hosts::HostState;
use crate::status::snapshot::{About, Following};
use crate::wording;

/// The grace period after startup before warning that a peer or the local Patroni is unreachable.
const SETTLING: Duration = Duration::from_secs(5);

pub(super) struct Reporter {
    group: String,
    /// The name to use for this host until Patroni reports one.
    name: String,
    pub(super) address: Option<VipReport>,
    pub(super) health: Health,
    pub(super) is_stopping: bool,
    /// The other machine that still responds on the VIP while this host waits to take it.
    pub(super) occupant: Option<Occupant>,
    /// When the newest finished read was sent, and its error if it failed.
    read: Option<(Timestamp, Option<Failure>)>,
    started_at: Option<Timestamp>,
    logged: Logged,
}

/// The state that was last logged, used to log only changes.
#[derive(Default)]
struct Logged {
    why: String,
    holds: bool,
    on_failsafe: bool,
    handed_to: Option<Requester>,
    limitation: Option<&'static str>,
    silent: Vec<String>,
}

impl Reporter {
    pub(super) fn new(about: &About) -> Self {
        Self {
            group: about.group.clone(),
            name: about.value.clone(),
            address: None,
            health: Health::Unknown,
            is_stopping: false,
            occupant: None,
            read: None,
            started_at: None,
            logged: Logged::default(),
        }
    }

    pub(super) fn read_ended(&mut self, sent: Timestamp, failure: Option<Failure>) {
        if self.read.as_ref().is_some_and(|(newest, _)| *newest > sent) {
            return;
        }
        let (group, store) = (&self.group, wording::store().title);
        match (self.failure().map(|previous| previous.kind), &failure) {
            (before, Some(Failure { kind, message, .. })) if before != Some(*kind) => {
                warn!(
                    group,
                    error = message,
                    "cannot determine the leader; retrying"
                );
            }
            (Some(_), None) => info!(target: REPEATED, group, "{store} responds again"),
            (_, _) => {}
        }
        self.read = Some((sent, failure));
    }

    pub(super) fn log_handover(&mut self, asker: Requester) {
        if self.logged.handed_to.replace(asker) != Some(asker) {
            info!(group = self.group, to = %asker.address.ip(), "VIP removed and handed over");
        }
    }

    /// Returns the follower's state, and logs what has changed.
    pub(super) fn report(
        &mut self,
        now: Timestamp,
        machine: &Machine,
        cluster: &Cluster,
        peers: Option<&Peers>,
    ) -> Following {
        let (position, seen) = (machine.position(now), machine.seen());
        let name = cluster.name.as_ref().unwrap_or(&self.name).clone();
        let leader = match seen {
            Some(Seen::Other(leader)) => leader
                .as_ref()
                .or(cluster.leader.as_ref().filter(|leader| **leader != name)),
            Some(Seen::Own { .. } | Seen::Vacant | Seen::Unlocked { .. }) | None => None,
        };
        let holder = leader.map(|name| Holder {
            session: SessionId::new(name.clone()),
            value: name.clone(),
        });
        let blocker = self.address.as_ref().and_then(|vip| vip.blocker.clone());
        let is_fit = self.is_fit();
        let is_settled = now.since(*self.started_at.get_or_insert(now)) >= SETTLING;
        let is_silent = |member: &str| {
            is_settled && peers.is_some_and(|peers| !peers.is_reachable(now, member))
        };
        let others = || cluster.others().map(|(name, _)| name);
        let part = |is_ready| {
            if is_ready {
                HostState::Ready
            } else {
                HostState::Out
            }
        };
        let mut members: BTreeMap<_, _> = others()
            .map(|member| (member.clone(), part(!is_silent(member))))
            .collect();
        members.insert(name.clone(), part(is_fit));
        let why = self.why(position, seen, holder.as_ref());
        let status = Status {
            phase: match position {
                Position::Holding { lease, .. } if is_fit => Phase::Leading(lease),
                Position::Stopped => Phase::Stopped(Outcome::Stopped),
                _ if self.read.is_none() => Phase::Joining,
                Position::Holding { .. } | Position::Standby | Position::Waiting(_) => {
                    Phase::Standby
                }
            },
            step_down_reason: match (&holder, &self.health) {
                _ if self.is_stopping => Some(StepDownReason::Stopping),
                (_, Health::Bad(why)) => Some(StepDownReason::Unhealthy(why.clone())),
                (holder, _) => holder.clone().map(StepDownReason::TakenBy),
            },
            holder,
            blocker,
            lock_delay: match position {
                Position::Waiting(until) => until.map(LockDelay::Until),
                Position::Standby | Position::Holding { .. } | Position::Stopped => None,
            },
            problem: self.failure().map(|failure| StoreProblem {
                operation: StoreOperation::Reading,
                kind: failure.kind,
                message: failure.message.clone(),
                causes: failure.causes.clone(),
            }),
            health: self.health.clone(),
            candidate: is_fit,
            old_holder: self.occupant,
            voter_support: matches!(
                position,
                Position::Holding {
                    relies_on_promises: true,
                    ..
                }
            )
            .then(|| VoterSupport::Voters {
                hosts: others().cloned().collect(),
                needed: true,
            }),
            unreachable_hosts: others()
                .filter(|member| is_silent(member))
                .cloned()
                .collect(),
            ..Status::default()
        };
        self.log(&status, &why);
        if is_settled {
            self.log_cluster(cluster, &status.unreachable_hosts);
        }
        Following {
            status,
            name,
            why,
            term: match seen {
                // The term is a number that rises with each leader. It is taken from the index of
                // Patroni's leader key in the store. Without the store it is 0, since Patroni's API
                // has no such counter.
                Some(Seen::Own { index }) if machine.params().source == Source::Key => *index,
                Some(_) | None => 0,
            },
            held: self.address.as_ref().is_some_and(|vip| vip.held),
            replaced: matches!(seen, Some(Seen::Other(_))),
            chosen: seen.cloned(),
            members,
        }
    }

    pub(super) fn is_fit(&self) -> bool {
        self.address
            .as_ref()
            .is_none_or(|vip| vip.blocker.is_none())
            && !matches!(self.health, Health::Bad(_))
    }

    fn failure(&self) -> Option<&Failure> {
        self.read.as_ref()?.1.as_ref()
    }

    fn why(
        &self,
        position: Position,
        seen: Option<&Seen>,
        holder: Option<&Holder>,
    ) -> (Cause, String) {
        let blocker = self.address.as_ref().and_then(|vip| vip.blocker.as_ref());
        let obstacle = match (blocker, &self.health, self.failure(), position) {
            _ if self.is_stopping => None,
            (Some(blocker), ..) => Some((
                Cause::Blocked,
                format!("this host cannot hold the VIP: {blocker}"),
            )),
            (_, Health::Bad(why), ..) => {
                Some((Cause::Unhealthy, format!("this host is not healthy: {why}")))
            }
            (_, _, _, Position::Holding { .. }) => None,
            (_, _, Some(failure), _) => Some((Cause::LeaseExpired, failure.message.clone())),
            (..) => holder.map(|holder| (Cause::Taken, format!("{} is the leader", holder.value))),
        };
        let expired = (
            Cause::LeaseExpired,
            "this host was not confirmed as the leader in time",
        );
        let (cause, why) = match (position, seen) {
            _ if self.is_stopping => (Cause::Stopping, "the daemon was stopped"),
            (Position::Holding { .. }, _) => (Cause::Acquired, "Patroni has chosen this host"),
            // This host has just lost the VIP, so report that first. A later call reports why it
            // cannot take the VIP back yet.
            (Position::Waiting(_), _) if self.logged.holds => expired,
            (Position::Waiting(_), _) if self.occupant.is_some() => (
                Cause::Joined,
                "another machine still responds for the VIP; if this persists, remove the VIP \
                 from that machine",
            ),
            (Position::Waiting(_), Some(Seen::Vacant)) => (
                Cause::KeyDeleted,
                "Patroni's leader key is missing; the host that last had the VIP adds it again \
                 once all followers report that they do not have it",
            ),
            (Position::Waiting(None), _) => (
                Cause::Joined,
                "the leader key names this host, but the local Patroni has not confirmed that yet",
            ),
            (Position::Waiting(Some(_)), _) => (
                Cause::Joined,
                "Patroni has chosen this host; waiting until no other host can still have the VIP",
            ),
            (_, Some(Seen::Other(_))) => (Cause::Taken, "Patroni has not chosen this host"),
            (_, Some(Seen::Vacant)) => (
                Cause::KeyDeleted,
                "no leader: Patroni's leader key is missing",
            ),
            (_, Some(Seen::Unlocked { .. })) => {
                (Cause::Unlocked, "this host's Patroni reports no leader")
            }
            (_, Some(Seen::Own { .. })) => expired,
            (_, None) => (Cause::Joined, "the leader is not known yet"),
        };
        obstacle.unwrap_or_else(|| (cause, why.to_owned()))
    }

    fn log(&mut self, status: &Status, (cause, reason): &(Cause, String)) {
        let (group, logged) = (&self.group, &mut self.logged);
        let holds = matches!(status.phase, Phase::Leading(_));
        match (std::mem::replace(&mut logged.holds, holds), holds) {
            (false, true) => {
                info!(target: TRANSITION, group, "Patroni has chosen this host; adding the VIP")
            }
            (true, false) if matches!(cause, Cause::LeaseExpired | Cause::Blocked) => {
                warn!(target: TRANSITION, group, reason, "releasing the VIP");
            }
            (true, false) => {
                info!(target: TRANSITION, group, reason, "releasing the VIP")
            }
            (false, false)
                if logged.why != *reason
                    // Do not log a failing health check here. It is logged once where it is
                    // detected, and its message may change with each run.
                    && *cause != Cause::Unhealthy
                    && status.problem.is_none()
                    && status.phase == Phase::Standby =>
            {
                info!(group, reason, "standing by");
            }
            (_, _) => {}
        }
        logged.why.clone_from(reason);
        // The other members' support can keep the VIP on this host during a store outage. Warn
        // about that only after a store read has failed, because their replies may simply have been
        // faster than the store's.
        let on_failsafe = status.voter_support.is_some() && matches!(self.read, Some((_, Some(_))));
        if !std::mem::replace(&mut logged.on_failsafe, on_failsafe) && on_failsafe {
            warn!(
                group,
                "this host keeps the VIP without the store, because its Patroni is the leader and \
                 every other member agrees"
            );
        }
    }

    fn log_cluster(&mut self, cluster: &Cluster, silent: &[String]) {
        let (group, logged) = (&self.group, &mut self.logged);
        let (limitation, error) = match &cluster.own {
            None => (
                Some(
                    "the trigger key is not Patroni's leader key, so every move of the VIP takes \
                     a lock-delay, and the VIP goes down if the store is unreachable",
                ),
                "",
            ),
            Some(Err(error)) => (
                Some(
                    "no response from this host's Patroni; until it responds, the VIP goes down \
                     if the store is unreachable",
                ),
                &*error.text,
            ),
            Some(Ok(_)) if cluster.is_elsewhere() => (
                Some("Patroni has a leader, but its keys are not in the store"),
                NOT_IN_V3,
            ),
            Some(Ok(_)) => (None, ""),
        };
        if let Some(limitation) = limitation.filter(|_| logged.limitation != limitation) {
            warn!(
                group,
                error = Some(error).filter(|text| !text.is_empty()),
                "{limitation}"
            );
        }
        logged.limitation = limitation;
        for member in silent
            .iter()
            .filter(|member| !logged.silent.contains(member))
        {
            warn!(
                group,
                member,
                "no response from a follower on this member, so moving the VIP between it and \
                 this host takes a lock-delay; start a follower there, and allow UDP on the \
                 peer-listen port"
            );
        }
        logged.silent = silent.to_vec();
    }
}
