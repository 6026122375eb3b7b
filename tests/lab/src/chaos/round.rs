//! Driver: runs one round of random faults: injects one or two into a healthy cluster, and waits
//! for it to recover.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::act::act;
use super::action::FaultAction;
use super::deck::{Fault, Target};
use super::entries;
use super::impact::excuse;
use super::kind::Kind;
use crate::cluster::{Cluster, Error, Host, SETTLE_LIMIT};
use crate::drill::CLIENTS;
use crate::observer::AddressEvent;
use crate::observer::measure::{self, Span};
use crate::time::{Timeout, until};
use crate::verdict_check::{self, Cost, Expected};

/// How long after the last fault is healed a host must answer at the latest. A session may live
/// twice its TTL of 10 s, and as long again if Consul has changed its Raft leader; then comes the
/// lock-delay.
pub const RETURN_LIMIT: Duration = Duration::from_secs(60);

/// How long a daemon may take to detect that it is no longer a candidate, or that its agent has
/// lost its service, and to repair that. Most need seconds, but a Consul agent whose network has
/// lost many packets may answer nothing for more than a minute.
const READY_LIMIT: Duration = Duration::from_secs(150);

/// Whether a round with a single fault checks the daemon's failover readiness verdict for the
/// selected group.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Verdicts {
    /// The verdict must be `ready` before the fault. If a machine is lost, the failover must meet
    /// the time that the verdict predicted.
    Checked,
    /// The verdict is not read, because older versions of the daemon have none.
    Unread,
}

/// The result of a round.
#[derive(Debug)]
pub struct Outcome {
    /// The host that led at the beginning.
    pub leader: String,
    /// The faults, and the host that each affected.
    pub faults: Vec<(Kind, String)>,
    /// The faults that could not be injected, and why.
    pub impossible: Vec<(Kind, String)>,
    /// The output of the operators' commands that failed.
    pub refused: Vec<String>,
    /// The longest time without an answer, until the cluster was healthy again.
    pub outage: Duration,
    /// The maximum allowed `outage`: the sum of the limits of the round's faults.
    pub limit: Duration,
    /// The failover time that the daemon's verdict predicted, if the only fault was the loss of a
    /// machine.
    pub promised: Option<Duration>,
    /// What was wrong with the verdict.
    pub wrong_verdict: Option<String>,
    /// How many clients that had a connection were not connected to the leader when the cluster was
    /// healthy again. No round fails because of them.
    pub hanging: usize,
    /// How long no host answered although the leader was healthy, until the cluster was healthy
    /// again.
    pub unavailable: Duration,
    /// The outage time that is excused because the store was unavailable to an otherwise healthy
    /// leader for longer than a leader can tolerate.
    pub store_silent: Duration,
    /// How long more than one running host answered for the VIP, until the cluster was healthy
    /// again: see [`Cluster::breach`].
    pub overlap: Duration,
    /// How long more than one running host had the VIP on its interface, even if muted.
    pub address_overlap: Duration,
    /// Whether a VIP left its host although the group's leader should have tolerated all of the
    /// round's faults.
    pub moved: bool,
    /// Whether a VIP stayed on a host whose service was down.
    pub stayed: bool,
    /// What was wrong with the hosts' own addresses, which no daemon may change, or with the VIP of
    /// an entry that was added or removed.
    pub damage: Vec<String>,
    /// How many daemons died without being killed by the lab.
    pub deaths: usize,
    /// The host that led when the cluster was healthy again, or what was still wrong at the end.
    pub settled: Result<String, Timeout>,
    /// From the first fault until the cluster was healthy again.
    pub took: Duration,
}

impl Outcome {
    /// Returns whether the round passed, which requires that:
    ///
    /// - there was no split brain,
    /// - outages were within their limit, and none occurred while the leader was healthy,
    /// - the VIP stayed on its host if the leader should have tolerated all faults,
    /// - no VIP stayed on a host whose service was down,
    /// - the daemon's readiness verdict was right,
    /// - no daemon crashed,
    /// - hosts kept their own addresses,
    /// - the cluster was healthy at the end, and
    /// - the operator commands succeeded, unless there was a second fault.
    pub fn is_good(&self) -> bool {
        let followed = self.refused.is_empty() || self.faults.len() > 1;
        self.overlap.is_zero()
            && self.unavailable.is_zero()
            && self.outage <= self.limit
            && self.wrong_verdict.is_none()
            && !self.moved
            && !self.stayed
            && self.deaths == 0
            && self.damage.is_empty()
            && self.settled.is_ok()
            && followed
    }
}

/// Injects `faults` into a healthy cluster with this `leader`, each by its script, and waits until
/// the cluster is healthy again. Calls `tell` with the affected hosts and the leader as soon as
/// they are known.
pub fn run(
    cluster: &mut Cluster,
    faults: &[Fault],
    leader: &str,
    verdicts: Verdicts,
    tell: impl FnOnce(&[(Kind, String)], &str),
) -> Result<Outcome, Error> {
    let both = |fault: &Fault| fault.kind == Kind::PartitionOfBothLeaders;
    let leader = if faults.iter().any(both) {
        lead_with_raft(cluster, leader)?
    } else {
        leader.to_owned()
    };
    let named: Vec<(Kind, String)> = faults
        .iter()
        .map(|fault| (fault.kind, name(cluster, fault.target, &leader)))
        .collect();
    let clients = cluster.connect_clients(CLIENTS, &leader)?;
    let is_checked = verdicts == Verdicts::Checked && faults.len() == 1;
    let readings = is_checked.then(|| verdict_check::wait_for(cluster, Expected::Ready));
    let is_loss = faults.iter().all(|fault| fault.kind.is_loss_of_machine());
    let promised = readings
        .as_deref()
        .and_then(verdict_check::predicted_time)
        .filter(|_| is_loss);
    let not_ready = readings.and_then(|readings| Expected::Ready.check(&readings).err());
    tell(&named, &leader);
    cluster.watch_store()?;
    let (start, restarts) = (Instant::now(), restarts(cluster));
    let done = carry_out(cluster, &timetable(faults), &named, &leader, start)?;
    let refused = cluster.finish_commands()?;
    let mut damage = cluster.repair_addresses()?;
    let settled = recover(cluster);
    damage.extend(cluster.repair_addresses()?);
    damage.extend(done.unserved_entry.clone());
    damage.extend(entries::check_spare_gone(cluster).err());
    let served = settled
        .as_ref()
        .map_or(0, |leader| clients.connected(leader));
    let window = start..Instant::now();
    let silent = cluster.store_silences(window.clone());
    let unavailable =
        |excused| cluster.unavailable(window.clone(), |vip| done.hurt_for(vip), excused);
    let (blamed, all) = (unavailable(&silent), unavailable(&[]));
    let calm = done.hurt.is_empty() && silent.is_empty();
    let removals = cluster.removal_events(window.clone())?;
    let moved = calm && removals.iter().any(|removal| !done.explains(removal));
    let outage = cluster.outage(window.clone());
    let cost = Cost {
        outage: measure::longest(&cluster.probe().silences(window.clone())),
        is_served: settled.is_ok(),
    };
    let (overlap, address_overlap) = (cluster.breach(window.clone())?, cluster.overlap(window)?);
    let took = start.elapsed();
    Ok(Outcome {
        leader,
        faults: named,
        impossible: done.impossible,
        refused,
        hanging: CLIENTS - served,
        unavailable: blamed,
        store_silent: all.saturating_sub(blamed),
        moved,
        stayed: done.stayed,
        damage,
        deaths: self::restarts(cluster).saturating_sub(restarts + done.strikes),
        outage,
        limit: faults.iter().map(|fault| fault.kind.limit()).sum(),
        promised,
        wrong_verdict: not_ready.or_else(|| cost.check(promised?).err()),
        overlap,
        address_overlap,
        settled,
        took,
    })
}

/// When each action is due, the index of its fault, and the action.
type Timetable = Vec<(Duration, usize, FaultAction)>;

fn timetable(faults: &[Fault]) -> Timetable {
    let mut table: Timetable = Vec::new();
    for (number, fault) in faults.iter().enumerate() {
        let deeds = fault.kind.script().into_iter();
        table.extend(deeds.map(|(at, deed)| {
            let at = fault.after + at * fault.pace / 100;
            (Duration::from_millis(at), number, deed)
        }));
    }
    table.sort_by_key(|(at, ..)| *at);
    table
}

/// What happened while a round's faults were being injected.
#[derive(Debug, Default)]
struct Done {
    /// The faults that could not be injected, and why.
    impossible: Vec<(Kind, String)>,
    /// Which hosts could not be expected to lead, and when.
    hurt: Vec<Span>,
    /// Which hosts could not be expected to lead a single group, and when, with that group's VIP.
    hurt_in_group: Vec<(IpAddr, Span)>,
    /// The error if an added entry got no leader.
    unserved_entry: Option<String>,
    /// How many daemons were killed so that their supervisor starts them again.
    strikes: usize,
    /// Whether a VIP stayed on a host whose service was down.
    stayed: bool,
}

impl Done {
    /// Returns which hosts could not be expected to serve `vip`, and when.
    fn hurt_for(&self, vip: IpAddr) -> Vec<Span> {
        let own = self.hurt_in_group.iter().filter(|(its, _)| *its == vip);
        own.map(|(_, span)| span)
            .chain(&self.hurt)
            .cloned()
            .collect()
    }

    /// Returns whether a fault affected the group on the host that lost the VIP.
    fn explains(&self, removal: &AddressEvent) -> bool {
        let hurt = self.hurt_for(removal.address);
        hurt.iter().any(|span| span.host == removal.host)
    }
}

fn carry_out(
    cluster: &mut Cluster,
    timetable: &Timetable,
    named: &[(Kind, String)],
    leader: &str,
    start: Instant,
) -> Result<Done, Error> {
    let hosts = cluster.hosts().iter().map(|host| Arc::from(host.name()));
    let hosts: Vec<Arc<str>> = hosts.collect();
    let mut done = Done::default();
    let mut begun: Vec<Option<Instant>> = vec![None; named.len()];
    for (at, number, deed) in timetable {
        std::thread::sleep((start + *at).saturating_duration_since(Instant::now()));
        let (kind, host) = &named[*number];
        let from = *begun[*number].get_or_insert_with(Instant::now);
        match act(cluster, *deed, host, leader) {
            Err(Error::Impossible(reason)) => {
                if done.impossible.iter().all(|(known, _)| known != kind) {
                    done.impossible.push((*kind, reason));
                }
            }
            result => result?,
        }
        done.stayed |= *deed == FaultAction::ExpectNoAddress && has_a_vip(cluster, host);
        done.strikes += usize::from(*deed == FaultAction::Strike);
        // Record the host as affected from the start of the fault until now. Later actions extend
        // this period.
        let period = (from, Instant::now());
        let hurt = kind.hurt(host, &hosts, period).into_iter();
        if kind.moves_one_group() {
            done.hurt_in_group
                .extend(hurt.map(|span| (cluster.vip(), span)));
        } else {
            done.hurt.extend(hurt);
        }
        if let FaultAction::HealGroupCheck(check) = deed {
            let (host, group) = entries::resolve(cluster, host, *check);
            done.hurt_in_group
                .push((group.address(), excuse(host, period)));
        }
        if let FaultAction::ExpectGroupGone(check) = deed {
            let (host, group) = entries::resolve(cluster, host, *check);
            done.stayed |= cluster
                .addresses()
                .holders(group.address())
                .contains(&host.into());
        }
        if *deed == FaultAction::ExpectEntryServed && named.len() == 1 {
            done.unserved_entry = entries::check_spare_served(cluster).err();
        }
    }
    Ok(done)
}

fn has_a_vip(cluster: &Cluster, host: &str) -> bool {
    let groups = cluster.groups().iter();
    let mut holders = groups.flat_map(|group| cluster.addresses().holders(group.address()));
    holders.any(|holder| *holder == *host)
}

/// Returns how often supervisors have restarted a daemon.
fn restarts(cluster: &Cluster) -> usize {
    let restarts = |host: &Host| host.daemon().restarts() as usize;
    cluster.hosts().iter().map(restarts).sum()
}

/// Waits until a host answers, and then until the cluster is healthy, and as ready for the next
/// fault as it was for this one.
fn recover(cluster: &Cluster) -> Result<String, Timeout> {
    cluster.wait_for_answers(Instant::now(), RETURN_LIMIT)?;
    cluster.settle(SETTLE_LIMIT)?;
    until("every host to stand ready", READY_LIMIT, || cluster.ready())?;
    cluster.settle(SETTLE_LIMIT)
}

fn name(cluster: &Cluster, target: Target, leader: &str) -> String {
    match target {
        Target::Leader => leader.to_owned(),
        Target::Other(number) => cluster
            .others(leader)
            .nth(number)
            .map_or(leader, |host| host.name())
            .to_owned(),
    }
}

/// Moves the lock to the store's Raft leader, and returns that host. All other daemons are stopped
/// gracefully for a moment.
fn lead_with_raft(cluster: &mut Cluster, leader: &str) -> Result<String, Error> {
    let raft = cluster.raft_leader()?;
    if raft == leader {
        return Ok(raft);
    }
    let start = Instant::now();
    let others: Vec<String> = cluster
        .others(&raft)
        .map(|host| host.name().to_owned())
        .collect();
    for other in &others {
        cluster.stop_daemon(other)?;
    }
    cluster.wait_for_successor(start, leader, RETURN_LIMIT)?;
    for other in &others {
        cluster.start_daemon(other)?;
    }
    Ok(cluster.settle(SETTLE_LIMIT)?)
}
