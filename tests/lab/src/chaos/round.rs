//! Driver: runs one round of random faults: injects one or two into a healthy cluster, and waits
//! for it to recover.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::action::{FaultAction, LockChange};
use super::deck::{Fault, Target};
use super::kind::Kind;
use crate::cluster::{Cluster, Error, Host, SETTLE_LIMIT};
use crate::drill::CLIENTS;
use crate::observer::measure::{self, Span};
use crate::time::{Timeout, until};
use crate::verdict::{self, Cost, Expected};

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
    /// Whether a VIP left its host although the leader should have tolerated all of the round's
    /// faults.
    pub moved: bool,
    /// Whether a VIP stayed on a host whose service was down.
    pub stayed: bool,
    /// What was wrong with the hosts' own addresses, which no daemon may change.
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
    let readings = is_checked.then(|| verdict::wait_for(cluster, Expected::Ready));
    let is_loss = faults.iter().all(|fault| fault.kind.is_loss_of_machine());
    let promised = readings
        .as_deref()
        .and_then(verdict::predicted_time)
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
    let served = settled
        .as_ref()
        .map_or(0, |leader| clients.connected(leader));
    let window = start..Instant::now();
    let silent = cluster.store_silences(window.clone());
    let unavailable = |excused| cluster.unavailable(window.clone(), &done.hurt, excused);
    let (blamed, all) = (unavailable(&silent), unavailable(&[]));
    let calm = done.hurt.is_empty() && silent.is_empty();
    let moved = calm && cluster.has_lost_an_address(window.clone())?;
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
    /// How many daemons were killed so that their supervisor starts them again.
    strikes: usize,
    /// Whether a VIP stayed on a host whose service was down.
    stayed: bool,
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
        done.hurt
            .extend(kind.hurt(host, &hosts, (from, Instant::now())));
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

fn act(cluster: &mut Cluster, deed: FaultAction, host: &str, leader: &str) -> Result<(), Error> {
    match deed {
        FaultAction::Strike => cluster.kill_supervised_daemon(host),
        FaultAction::Kill => cluster.kill_daemon(host),
        FaultAction::Start => cluster.start_daemon(host),
        FaultAction::StartSecond => cluster.start_second_daemon(host),
        FaultAction::Freeze => cluster.freeze_daemon(host),
        FaultAction::Thaw => cluster.thaw_daemon(host),
        FaultAction::Reload => cluster.reload_daemon(host),
        FaultAction::StallLog(time) => cluster.stall_log(host, time),
        FaultAction::ForbidTasks => cluster.forbid_tasks(host),
        FaultAction::AllowTasks => cluster.allow_tasks(host),
        FaultAction::FailCheck => cluster.fail_check(host),
        FaultAction::HealCheck => cluster.heal_check(host),
        FaultAction::DiscardCheckOutput(discards) => cluster.discard_check_output(host, discards),
        FaultAction::DeregisterCheck => cluster.deregister_check(host),
        FaultAction::ReloadConsul => cluster.reload_consul(host),
        FaultAction::Crash => cluster.crash(host),
        FaultAction::Reboot => cluster.reboot(host),
        FaultAction::Partition => cluster.partition(host),
        FaultAction::CutOff(network) => cluster.cut_off(host, network),
        FaultAction::TakeCarrier => cluster.take_carrier(host),
        FaultAction::GiveCarrier => cluster.give_carrier(host),
        FaultAction::FlushAddresses => cluster.flush_addresses(host),
        FaultAction::RestoreAddresses => cluster.restore_addresses(host),
        FaultAction::Degrade(losses) => cluster.degrade(host, losses),
        FaultAction::Reconnect => cluster.reconnect(host),
        FaultAction::StopStore => cluster.stop_store(host),
        FaultAction::DismissConsul => cluster.make_consul_leave(host),
        FaultAction::StartStore => cluster.start_store(host),
        FaultAction::Trouble(trouble) => cluster.set_proxy_fault(host, trouble),
        FaultAction::TroubleForAll(trouble) => {
            for host in cluster.hosts() {
                host.proxy().set(trouble);
            }
            Ok(())
        }
        FaultAction::FillDisk => cluster.fill_disk(host),
        FaultAction::EmptyDisk => cluster.empty_disk(host),
        FaultAction::StepClock(seconds) => cluster.step_clock(host, seconds),
        FaultAction::RestartStore(number) => {
            let host = cluster.hosts()[number].name().to_owned();
            cluster.stop_store(&host)?;
            cluster.start_store(&host)
        }
        FaultAction::KillEveryStore => cluster.kill_every_store(),
        FaultAction::StartEveryStore => cluster.start_every_store(),
        FaultAction::Meddle(LockChange::Delete) => cluster.delete_key(),
        FaultAction::Meddle(LockChange::Erase) => cluster.delete_lock(),
        FaultAction::Meddle(LockChange::Overwrite) => cluster.overwrite_key(),
        FaultAction::Meddle(LockChange::Destroy) => cluster.destroy_session(),
        FaultAction::FailLocalHealth => cluster.fail_local_health(host),
        FaultAction::HealLocalHealth => cluster.heal_local_health(host),
        FaultAction::Elect => cluster.switch_over(host),
        FaultAction::ElectNobody => cluster.switch_over("nobody"),
        FaultAction::SwitchOver => cluster.run_command(host, &["switchover", "--to", host]),
        FaultAction::Drain => cluster.run_command(host, &["drain", host, "--force"]),
        FaultAction::Resume => cluster.run_command(host, &["resume", host]),
        FaultAction::DeleteCandidate => cluster.delete_candidate(host),
        FaultAction::Maintain => cluster.begin_maintenance(host),
        FaultAction::Release => cluster.end_maintenance(host),
        FaultAction::ForgetService => cluster.forget_service(host),
        FaultAction::Deafen => cluster.cut_heartbeats(leader, host),
        FaultAction::Silence => cluster.cut_heartbeats(host, leader),
        FaultAction::Gag => cluster.cut_all_heartbeats(host),
        FaultAction::HealHeartbeats => cluster.heal_heartbeats(),
        FaultAction::Wait | FaultAction::ExpectNoAddress => Ok(()),
    }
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
