//! Driver: puts a cluster into one state, reads the readiness verdict, powers off a machine, and
//! measures the outage.

use std::collections::BTreeSet;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::judge::verdicts;
use super::site::{Done, Shape, Site};
use super::{Cost, Expected, Reading, State, predicted_time, reading};
use crate::cluster::{Cluster, LOCAL_URL, Program, Setup, Store};
use crate::observer::measure::NOTICED;
use crate::parts;

/// The interval between the client's probes. It is long because several clusters share the machine.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);

/// How long the daemons run before the state is changed, so that the standbys have begun to vouch
/// for the leader.
const WARM_UP: Duration = Duration::from_secs(4);

/// How long a verdict must remain stable. Each daemon rechecks the store's members within this
/// time.
const STEADY: Duration = Duration::from_secs(15);

/// How long clients must be served without interruption after a machine's failure, since a lease
/// may expire seconds later.
const SERVED: Duration = Duration::from_secs(5);

/// How much longer than the predicted failover time an outage is observed.
const OBSERVATION_MARGIN: Duration = Duration::from_secs(10);

/// The verdicts that were reported in one state, and the result of then powering off a machine.
#[derive(Debug)]
pub struct Outcome {
    /// The verdicts before the loss.
    pub readings: Vec<Reading>,
    /// How long after the change all hosts gave the expected verdict, if they did.
    pub noticed: Option<Duration>,
    /// The machine that was powered off, and the resulting outage; `None` if the cluster was
    /// already down.
    pub loss: Option<(String, Cost)>,
    /// A description of each failed check.
    pub mistakes: Vec<String>,
}

impl State {
    /// Returns the cluster description for this state. It may download programs, so the first call
    /// must be made before entering the sandbox.
    pub fn setup(&self, store: Store) -> Result<Setup, parts::Error> {
        store.program()?;
        // Consul is always needed, because `consul tls` creates the certificates for both stores.
        parts::consul()?;
        let mut setup = Setup::new()
            .store(store)
            .without_roll_call()
            .probe_every(PROBE_INTERVAL);
        if self.shape == Shape::Apart {
            setup = setup.hosts(5).servers(3);
        }
        if self.has_vip_manager {
            let path = match store {
                Store::Consul => parts::vip_manager()?,
                Store::Etcd => parts::vip_manager2()?,
            };
            setup = setup.companion(Program::new(path).args(["--config={config}"]));
        }
        Ok((self.setup)(setup))
    }

    /// Tests `daemon` in this state, on a new cluster that was built from [`setup`](Self::setup).
    ///
    /// # Errors
    ///
    /// Fails if the cluster cannot be put into the state. A wrong verdict is not an error, but part
    /// of the outcome.
    pub fn play(&self, cluster: &mut Cluster, daemon: &Path) -> Done<Outcome> {
        let program = match self.has_vip_manager {
            true => Program::elector(daemon),
            false => Program::manager(daemon),
        };
        let program = program.args([format!("--health-url={LOCAL_URL}")]);
        let mut site = Site::assign_roles(cluster, self.raft, program)?;
        let raft = site.name(self.raft).to_owned();
        (self.prepare)(&mut site)?;
        site.start(self.shape)?;
        sleep(WARM_UP);
        (self.change)(&mut site)?;

        let changed = Instant::now();
        let mut readings = reading::wait_for(site.cluster, self.expected);
        let noticed = self
            .expected
            .check(&readings)
            .is_ok()
            .then(|| changed.elapsed());
        if noticed.is_some() && !self.is_hurried {
            readings = reading::watch(site.cluster, self.expected, STEADY);
        }
        let mut mistakes = Vec::from_iter(self.expected.check(&readings).err());
        if let Some((noticed, limit)) = noticed.zip(self.notice_limit)
            && noticed > limit
        {
            mistakes.push(format!(
                "the verdict came after {noticed:?}, not within {limit:?}"
            ));
        }
        self.confirm(&site, &raft)?;
        if let Expected::Down(_) = self.expected {
            return Ok(Outcome {
                readings,
                noticed,
                loss: None,
                mistakes,
            });
        }

        let victim = self
            .expected
            .machine(&readings)
            .unwrap_or(site.name(self.loses))
            .to_owned();
        let promised = predicted_time(&readings);
        let cost = lose(
            site.cluster,
            &victim,
            promised.unwrap_or_default() + OBSERVATION_MARGIN,
        )?;
        mistakes.extend(promised.and_then(|time| cost.check(time).err()));
        let overlap = site.cluster.breach(changed..Instant::now())?;
        if !overlap.is_zero() {
            mistakes.push(format!("two hosts answered for {overlap:?}"));
        }
        let loss = Some((describe(&site, &victim, &raft), cost));
        Ok(Outcome {
            readings,
            noticed,
            loss,
            mistakes,
        })
    }

    /// Verifies with the observers that the VIP and the Raft leader are where this state expects
    /// them.
    fn confirm(&self, site: &Site<'_>, raft: &str) -> Done {
        let holders = site.cluster.addresses().holders(site.cluster.vip());
        let is_as_meant = match self.expected {
            Expected::Down(_) => holders.len() != 1,
            Expected::Ready | Expected::AtRisk(_) | Expected::Unknown(_) => {
                holders == [site.leader.as_str().into()]
            }
        };
        if !is_as_meant {
            return Err(format!(
                "{} was the leader, but the VIP is on {holders:?}",
                site.leader
            )
            .into());
        }
        // Ignore errors, because a suspended store cannot report its Raft leader.
        match site.cluster.raft_leader() {
            Ok(now) if now != raft => Err(format!("the raft leader has moved to {now}").into()),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

impl Outcome {
    /// Summarizes all reported verdicts and reason codes on one line.
    pub fn summary(&self) -> String {
        let join = |words: BTreeSet<&str>| Vec::from_iter(words).join(", ");
        let states = join(
            verdicts(&self.readings)
                .map(|verdict| &*verdict.state)
                .collect(),
        );
        let reasons = verdicts(&self.readings).flat_map(|verdict| &verdict.reasons);
        match join(reasons.map(|reason| &*reason.code).collect()).as_str() {
            "" => states,
            codes => format!("{states}: {codes}"),
        }
    }
}

/// Powers off `machine`, and measures the outage until clients are steadily served again, or
/// `limit` has passed.
fn lose(cluster: &mut Cluster, machine: &str, limit: Duration) -> Done<Cost> {
    let start = Instant::now();
    cluster.crash(machine)?;
    sleep(SERVED);
    loop {
        let now = Instant::now();
        let is_served = cluster.outage(now - SERVED..now) < NOTICED;
        if is_served || now > start + limit + SERVED {
            let outage = cluster.outage(start..now);
            return Ok(Cost { outage, is_served });
        }
        sleep(Duration::from_secs(1));
    }
}

fn describe(site: &Site<'_>, machine: &str, raft: &str) -> String {
    let role = match machine {
        name if name == site.leader => "leader",
        name if name == site.standby => "standby",
        _ => "third",
    };
    format!("{role}{}", if machine == raft { " + raft" } else { "" })
}
