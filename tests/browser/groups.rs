//! Builds group status snapshots for the status page tests, as a daemon on `web1` would see them.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use vip_base::calendar::rfc3339;
use vip_base::clock;
use vip_core::election::call::{Answer, OpId};
use vip_core::election::candidate::{Candidate, GroupRead};
use vip_core::election::health::Health;
use vip_core::election::lease::{Lease, LeaseParams};
use vip_core::election::lock::{LockRead, LockState};
use vip_core::election::machine::Event;
use vip_core::election::session::SessionId;
use vip_core::election::status::{Holder, Phase, Status};
use vip_core::election::target::VipReport;
use vip_core::election::voters::{ListNumber, UNLISTED_WAIT, Voters, VotersRead};
use vip_core::vip::announce::Announcing;
use vip_elector::config::Vip;
use vip_elector::status::registry::GroupSnapshots;
use vip_elector::status::snapshot::{About, Snapshot};
use vip_elector::status::takeover::Obstacles;
use vip_store::history::Move;

const LIST: ListNumber = ListNumber(std::num::NonZero::<u32>::MIN);

/// A builder that creates a group's status snapshot by replaying its history step by step.
pub(crate) struct SnapshotBuilder {
    snapshot: Snapshot,
    at: SystemTime,
    own: &'static str,
}

impl SnapshotBuilder {
    /// Creates a group whose VIP in `192.0.2.0/24` is derived from `number`. Its simulated clock
    /// starts three hours ago.
    pub(crate) fn new(group: &str, number: usize) -> Self {
        let at = SystemTime::now() - Duration::from_secs(3 * 3600);
        let address = format!("192.0.2.{}", number % 250 + 1).parse().unwrap();
        let (lock_delay, ttl) = (Duration::from_secs(5), Duration::from_secs(10));
        let about = About {
            group: group.to_owned(),
            is_witness: false,
            value: "web1".to_owned(),
            priority: 0,
            lease_params: LeaseParams::managed(lock_delay, ttl),
            vips: vec![Vip {
                address,
                prefix: 24,
                interface: "eth0".to_owned(),
                label: None,
                announcing: Announcing::of(address),
            }],
            address_counters: Arc::default(),
            hooks: Arc::default(),
            obstacles: Obstacles::default(),
        };
        Self {
            snapshot: Snapshot::new(about, at, clock::now()),
            at,
            own: "web1",
        }
    }

    /// Sets the group's history of moves. Each entry is: minutes before the simulated time, old
    /// leader, new leader, cause.
    pub(crate) fn moved(mut self, moves: &[(u64, &str, &str, &str)]) -> Self {
        let moves = moves.iter().map(|&(minutes, from, to, cause)| Move {
            at: rfc3339(self.at - Duration::from_secs(60 * minutes)),
            from: Some(from.to_owned()),
            to: to.to_owned(),
            cause: Some(cause.to_owned()),
        });
        self.snapshot.show_moves(moves.collect());
        self
    }

    /// Advances the simulated clock by `minutes`.
    pub(crate) fn after(mut self, minutes: u64) -> Self {
        self.at += Duration::from_secs(60 * minutes);
        self
    }

    /// Makes `leader` the group's leader. An empty name means that there is no leader.
    pub(crate) fn led_by(mut self, leader: &str) -> Self {
        let by = SessionId::new("6a5c");
        let state = match leader {
            "" => LockState::Released { index: 7 },
            leader => LockState::Held {
                by: by.clone(),
                value: leader.to_owned(),
                index: 7,
                is_marked: true,
                is_leaving: false,
                list: Some(LIST),
            },
        };
        let (index, created) = (7, 1);
        let read = LockRead {
            index,
            created,
            state,
        };
        let own = leader == self.own;
        let params = self.snapshot.about.lease_params;
        self.apply_response(Answer::Lock(read), |status| {
            status.phase = match own {
                // Use a lease that outlasts the test.
                true => Phase::Leading(Lease::new(params, clock::now() + Duration::from_secs(600))),
                false => Phase::Standby,
            };
            status.health = Health::Good;
            let value = leader.to_owned();
            let other = !own && !leader.is_empty();
            status.holder = other.then_some(Holder { session: by, value });
        });
        let report = VipReport {
            version: 1,
            held: own,
            is_fenced: false,
            is_bypassed: false,
            blocker: None,
        };
        let _ = self
            .snapshot
            .record_loop_run(clock::now(), Some(&Event::Vip(report)));
        self
    }

    /// Sets the group's candidates to `ready`, and its drained hosts to `drained`.
    pub(crate) fn with(mut self, ready: &[&str], drained: &[&str]) -> Self {
        let candidate = |host: &&str| Candidate {
            value: (*host).to_owned(),
            session: SessionId::new(*host),
            priority: 0,
            lock_delay: Duration::from_secs(3),
            contact: None,
            machine: None,
            addresses: None,
        };
        let report = |host: &&str| {
            let report = serde_json::json!({"session": host, "leads": self.snapshot.leader() == Some(*host)});
            ((*host).to_owned(), report.to_string().into_bytes().into())
        };
        let read = GroupRead {
            index: 1,
            candidates: ready.iter().map(candidate).collect(),
            witnesses: Vec::new(),
            versions: Vec::new(),
            reports: ready.iter().map(report).collect(),
            vip_keys: Default::default(),
            pause: Default::default(),
            known: Vec::new(),
            members: Vec::new(),
            vips: Default::default(),
            request: None,
            drained: drained.iter().map(|host| (*host).to_owned()).collect(),
            voters: Some(VotersRead {
                index: 1,
                since: None,
                voters: Voters {
                    number: LIST,
                    lock_delay: Duration::from_millis(850),
                    is_direct: true,
                    unlisted_wait: UNLISTED_WAIT,
                    hosts: Vec::new(),
                },
            }),
        };
        self.apply_response(Answer::Group(read), |status| status.candidate = true);
        self
    }

    /// Sets the health of the daemon's own host.
    pub(crate) fn health(mut self, health: Health) -> Self {
        self.apply_response(Answer::Done, |status| {
            (status.candidate, status.health) = (health == Health::Good, health)
        });
        self
    }

    fn apply_response(&mut self, answer: Answer, change: impl FnOnce(&mut Status)) {
        let (op, result) = (OpId(1), Ok(answer));
        let event = Event::Completed { op, result };
        let said = self.snapshot.record_loop_run(clock::now(), Some(&event));
        let mut status = self.snapshot.status.clone();
        change(&mut status);
        self.snapshot.update_status(self.at, said, status);
    }
}

/// Converts `groups` into the snapshot channels that a running daemon would publish.
pub(crate) fn published(groups: impl IntoIterator<Item = SnapshotBuilder>) -> GroupSnapshots {
    let groups = groups
        .into_iter()
        .map(|builder| watch::channel(builder.snapshot).1);
    GroupSnapshots {
        present: groups.collect(),
        gone: Arc::default(),
    }
}
