//! A test model of three daemons that share a store, limited to their snapshots and reports.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZero;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};
use vip_core::election::call::{Answer, OpId};
use vip_core::election::health::Health;
use vip_core::election::lease::{Lease, LeaseParams};
use vip_core::election::lock::{LockRead, LockState};
use vip_core::election::machine::Event;
use vip_core::election::session::SessionId;
use vip_core::election::status::{Holder, Phase, Status};
use vip_core::election::target::VipReport;
use vip_core::election::time::Timestamp;
use vip_core::election::voters::ListNumber;
use vip_core::follow::Seen;
use vip_core::vip::announce::Announcing;
use vip_store::entries::{self, Entry};
use vip_store::servers::{Server, Servers};

use crate::config::Vip;
use crate::status::change::Cause;
use crate::status::checks::Checks;
use crate::status::snapshot::{About, Following, Snapshot};
use crate::status::takeover::Obstacles;

pub(super) const VIP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 100));
pub(super) const NOW: Timestamp = Timestamp::from_boot(Duration::from_secs(3600));

/// One modelled daemon. Its snapshot persists throughout a test, and is updated from the other
/// fields.
pub(super) struct Daemon {
    pub(super) snapshot: Snapshot,
    pub(super) status: Status,
    pub(super) checks: Checks,
    pub(super) has_vip: bool,
}

/// A healthy site of three hosts, in which `a` leads. Each host also runs a store server.
pub(super) struct Site {
    pub(super) a: Daemon,
    pub(super) b: Daemon,
    pub(super) c: Daemon,
    pub(super) has_leader: bool,
    pub(super) servers: Servers,
    /// The keys below the trigger key. Each host's session ID is the host's name.
    pub(super) keys: BTreeMap<String, Value>,
    /// The keys that are temporarily hidden from the daemons, as if they were deleted.
    pub(super) missing_keys: Vec<&'static str>,
}

impl Site {
    pub(super) fn new() -> Self {
        let list = json!({"number": 1, "lock_delay_ms": 850, "direct": true, "hosts": {}});
        let (mut keys, mut voters) = (BTreeMap::from([("voters".to_owned(), list)]), Vec::new());
        let [a, b, c] = [("a", 1), ("b", 2), ("c", 3)].map(|(host, number)| {
            let entry = json!({
                "priority": 0,
                "lock_delay_ms": 3000,
                "peer": format!("192.0.2.{number}:8547"),
                "secret": "0".repeat(64),
                "machine": format!("{number:016}"),
                "addresses": "0".repeat(16),
            });
            keys.insert(format!("candidates/{host}"), entry);
            voters.push(Server {
                name: host.to_owned(),
                addresses: vec![[192, 0, 2, number].into()],
                is_up: Some(true),
            });
            Daemon::new(host)
        });
        let alarms = Ok(Vec::new());
        Self {
            a,
            b,
            c,
            has_leader: true,
            servers: Servers { voters, alarms },
            keys,
            missing_keys: Vec::new(),
        }
    }

    pub(super) fn entry(&mut self, host: &str) -> &mut Value {
        self.keys.get_mut(&format!("candidates/{host}")).unwrap()
    }

    /// Lets the daemons exchange their reports, and returns the codes in all their verdicts.
    pub(super) fn codes(&mut self) -> BTreeSet<String> {
        let mut codes = BTreeSet::new();
        for _ in 0..3 {
            codes.clear();
            let lock = self.lock();
            for daemon in [&mut self.a, &mut self.b, &mut self.c] {
                let keys = self.keys.iter();
                let keys = keys.filter(|(key, _)| !self.missing_keys.contains(&key.as_str()));
                let keys = keys.map(|(key, value)| {
                    let entry = Entry {
                        value: value.to_string().into(),
                        session: key.rsplit('/').next().map(SessionId::new),
                        index: 1,
                    };
                    (format!("k/{key}"), entry)
                });
                let group = Answer::Group(entries::read("k", 1, keys).0);
                daemon.checks.servers = Some(Ok(self.servers.clone().into()));
                daemon.update([Answer::Lock(lock.clone()), group]);
                let Daemon {
                    snapshot, checks, ..
                } = daemon;
                if let Some(report) = snapshot.report_to_write(NOW, checks) {
                    let key = format!("reports/{}", snapshot.about.value);
                    self.keys
                        .insert(key, serde_json::from_slice(&report).unwrap());
                }
                let verdict = snapshot
                    .report_with_verdict(NOW, checks, BTreeMap::new())
                    .verdict
                    .unwrap();
                let reasons = verdict.reasons.into_iter().chain(verdict.notes);
                codes.extend(reasons.map(|reason| reason.code));
            }
        }
        codes
    }

    fn lock(&self) -> LockRead {
        let held = LockState::Held {
            by: SessionId::new("a"),
            value: "a".to_owned(),
            index: 1,
            is_marked: true,
            is_leaving: false,
            list: Some(ListNumber(NonZero::<u32>::MIN)),
        };
        let free = LockState::Released { index: 1 };
        LockRead {
            index: 1,
            created: 1,
            state: if self.has_leader { held } else { free },
        }
    }
}

impl Daemon {
    fn new(host: &str) -> Self {
        let about = About {
            group: "k".to_owned(),
            is_witness: false,
            value: host.to_owned(),
            priority: 0,
            lease_params: LeaseParams::managed(Duration::from_secs(3), Duration::from_secs(10)),
            vips: vec![Vip {
                address: VIP,
                prefix: 24,
                interface: "eth0".to_owned(),
                label: None,
                announcing: Announcing::of(VIP),
            }],
            address_counters: Arc::default(),
            hooks: Arc::default(),
            obstacles: Obstacles::default(),
        };
        Self {
            snapshot: Snapshot::new(about, UNIX_EPOCH, NOW),
            status: Status {
                session: Some(SessionId::new(host)),
                health: Health::Good,
                candidate: true,
                ..Status::default()
            },
            checks: Checks::default(),
            has_vip: host == "a",
        }
    }

    /// Updates the snapshot as the election's driver would or, in Patroni mode, as that mode's
    /// driver would.
    fn update(&mut self, answers: [Answer; 2]) {
        let has_leader = matches!(&answers[0], Answer::Lock(read) if read.state.holder().is_some());
        let name = self.snapshot.about.value.clone();
        let leads = has_leader && name == "a";
        let status = Status {
            phase: match leads {
                true => Phase::Leading(Lease::new(self.snapshot.about.lease_params, NOW)),
                false => Phase::Standby,
            },
            holder: (has_leader && !leads).then(|| Holder {
                session: SessionId::new("a"),
                value: "a".to_owned(),
            }),
            ..self.status.clone()
        };
        if self.checks.patroni.is_some() {
            let state = Following {
                status,
                name,
                why: (Cause::Taken, "a leads".to_owned()),
                term: 1,
                held: self.has_vip,
                replaced: !leads,
                chosen: Some(Seen::Other(Some("a".to_owned()))),
                members: BTreeMap::new(),
            };
            self.snapshot.follow(UNIX_EPOCH, NOW, state);
            return;
        }
        let vip = Event::Vip(VipReport {
            version: 1,
            held: self.has_vip,
            is_fenced: false,
            is_bypassed: false,
            blocker: None,
        });
        let responses = answers.map(|answer| Event::Completed {
            op: OpId(1),
            result: Ok(answer),
        });
        for event in responses.iter().chain([&vip]) {
            let summary = self.snapshot.record_loop_run(NOW, Some(event));
            self.snapshot
                .update_status(UNIX_EPOCH, summary, status.clone());
        }
    }
}
