//! Driver: one run of a fault in a healthy cluster, until the cluster is healthy again, and what
//! the observers measured.

use std::ops::Range;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use vip_lab::cluster::{Cluster, Error, SETTLE_LIMIT};
use vip_lab::observer::{Answer, measure};

use super::fault::{Fault, RaftLeader};
use super::record::{LEAD, Run, Silence, Stretch, milliseconds};

/// The idle time before and after a run. It lets a newly started program become ready, and lets a
/// late split brain be observed.
const CALM: Duration = Duration::from_secs(1);

/// Injects `fault` at the `leader` of a healthy cluster, waits for a takeover, heals the fault, and
/// waits for the cluster to recover.
///
/// `clients` is the number of TCP clients that stay connected meanwhile. Returns the measurements,
/// and the final leader if the cluster recovered.
pub(super) fn run(
    cluster: &mut Cluster,
    fault: Fault,
    leader: &str,
    clients: usize,
) -> Result<(Run, Option<String>), Error> {
    let leader = make_way(cluster, fault.raft_leader(), leader)?;
    let raft_leader = cluster.raft_leader().ok();
    let clients = cluster.connect_clients(clients, &leader)?;
    if fault.is_slow() {
        std::thread::sleep(Cluster::LISTED);
    }
    let start = Instant::now();
    inject(cluster, fault, &leader)?;
    let store_back = match fault == Fault::CrashRaftLeader && cluster.elects() {
        true => cluster.wait_for_raft_leader(&leader, fault.limit()),
        false => None,
    };
    let next = cluster
        .wait_for_successor(start, &leader, fault.limit())
        .ok();
    if let Some(next) = &next {
        // Clients that do not reconnect in time are counted at the end.
        let _ = clients.wait_for(&next.by, Cluster::FOLLOW_LIMIT);
    }
    // Let the fault last for its minimum time.
    std::thread::sleep((start + fault.hold()).saturating_duration_since(Instant::now()));
    let healed = Instant::now();
    heal(cluster, fault, &leader)?;
    let settled = cluster.settle(SETTLE_LIMIT);
    let outage = cluster.outage(start..Instant::now());
    std::thread::sleep(CALM);
    let window = start..Instant::now();
    let (service, silences) = service(cluster, &window);
    let following = next
        .as_ref()
        .map(|next| cluster.following(&clients, start, &leader, next));
    let run = Run {
        clients: following.transpose()?.map(Into::into),
        takeover: next.as_ref().map(|next| milliseconds(next.at - start)),
        store_back: store_back.map(|at| milliseconds(at - start)),
        after: next.map(|next| next.by.to_string()),
        raft_leader,
        outage: settled.is_ok().then(|| milliseconds(outage)),
        overlap: milliseconds(cluster.breach(window.clone())?),
        address_overlap: milliseconds(cluster.overlap(window.clone())?),
        healed: milliseconds(healed - start),
        tenures: tenures(
            cluster,
            &window,
            fault.is_fatal().then_some((&leader, healed)),
        )?,
        service,
        silences,
        trouble: settled.as_ref().err().map(ToString::to_string),
        before: leader,
    };
    Ok((run, settled.ok()))
}

/// Moves the VIP onto or away from the host of the store's Raft leader, as `wanted` requires.
/// Returns the host that then has the VIP.
pub(super) fn make_way(
    cluster: &mut Cluster,
    wanted: RaftLeader,
    leader: &str,
) -> Result<String, Error> {
    let raft_leader = cluster.raft_leader()?;
    let stopped: Vec<String> = match wanted {
        RaftLeader::Elsewhere if raft_leader == leader => vec![leader.to_owned()],
        RaftLeader::Here if raft_leader != leader => {
            // Stop the leader last, or the VIP would move to each of the other hosts in turn.
            let hosts = cluster.others(leader).map(|host| host.name().to_owned());
            hosts
                .filter(|host| *host != raft_leader)
                .chain([leader.to_owned()])
                .collect()
        }
        RaftLeader::Anywhere | RaftLeader::Elsewhere | RaftLeader::Here => {
            return Ok(leader.to_owned());
        }
    };
    let start = Instant::now();
    for host in &stopped {
        cluster.stop_daemon(host)?;
    }
    cluster.wait_for_successor(start, leader, Fault::Stop.limit())?;
    for host in &stopped {
        cluster.start_daemon(host)?;
    }
    let leader = cluster.settle(SETTLE_LIMIT)?;
    std::thread::sleep(CALM);
    Ok(leader)
}

fn inject(cluster: &mut Cluster, fault: Fault, host: &str) -> Result<(), Error> {
    match fault {
        Fault::Stop => cluster.stop_daemon(host).map(drop),
        Fault::Switchover => {
            let next = cluster
                .others(host)
                .next()
                .map(|next| next.name().to_owned());
            cluster.switch_over(&next.unwrap_or_default())
        }
        Fault::LocalHealth => cluster.fail_local_health(host),
        Fault::Check => cluster.fail_check(host),
        Fault::Kill => cluster.kill_daemon(host),
        Fault::Freeze => cluster.freeze_daemon(host),
        Fault::Crash | Fault::CrashRaftLeader => cluster.crash(host),
        Fault::Partition => cluster.partition(host),
        Fault::SilentStore => cluster.signal_every_store(Signal::SIGSTOP),
    }
}

fn heal(cluster: &mut Cluster, fault: Fault, host: &str) -> Result<(), Error> {
    match fault {
        Fault::Stop | Fault::Kill => cluster.start_daemon(host),
        Fault::Switchover => Ok(()),
        Fault::LocalHealth => cluster.heal_local_health(host),
        Fault::Check => cluster.heal_check(host),
        Fault::Freeze => cluster.thaw_daemon(host),
        Fault::Crash | Fault::CrashRaftLeader => cluster.reboot(host),
        Fault::Partition => cluster.reconnect(host),
        Fault::SilentStore => cluster.signal_every_store(Signal::SIGCONT),
    }
}

/// Returns the periods during which each host had the VIP, within `window` and shortly before it.
///
/// `dead` is a crashed host and the time of its reboot. That host is treated as not having the VIP
/// from the start of `window` until then.
fn tenures(
    cluster: &Cluster,
    window: &Range<Instant>,
    dead: Option<(&String, Instant)>,
) -> Result<Vec<Stretch>, Error> {
    let events = cluster.addresses().events()?;
    let spans = measure::tenures(&events, cluster.vip());
    let lead = window.start.checked_sub(LEAD).unwrap_or(window.start);
    let mut stretches = Vec::new();
    for span in spans {
        let mut until = span.until.filter(|until| *until <= window.end);
        if let Some((host, back)) = dead
            && *host == *span.host
            && span.from < back
        {
            until = Some(until.map_or(window.start, |until| until.min(window.start)));
        }
        let from = span.from.max(lead);
        if from < window.end && until.is_none_or(|until| until > from) {
            stretches.push(Stretch {
                host: span.host.to_string(),
                from: offset(window.start, from),
                until: until.map(|until| offset(window.start, until)),
            });
        }
    }
    Ok(stretches)
}

/// Returns which hosts answered the requests of `window` and shortly before it, and which requests
/// were not answered.
fn service(cluster: &Cluster, window: &Range<Instant>) -> (Vec<Stretch>, Vec<Silence>) {
    let lead = window.start.checked_sub(LEAD).unwrap_or(window.start);
    let (first, questions) = cluster.probe().questions().read(|all| {
        let first = all.partition_point(|at| *at < lead);
        (first as u64, all[first..].to_vec())
    });
    let mut answers: Vec<Option<Answer>> = vec![None; questions.len()];
    cluster.probe().history().read(|all| {
        for answer in &all[all.partition_point(|answer| answer.at < lead)..] {
            let number = answer.to.checked_sub(first).map(usize::try_from);
            if let Some(Ok(number)) = number
                && let Some(slot) = answers.get_mut(number)
            {
                *slot = Some(answer.clone());
            }
        }
    });
    let (mut stretches, mut silences): (Vec<Stretch>, Vec<Silence>) = (Vec::new(), Vec::new());
    let mut silent = true;
    // Ignore the last requests, whose replies may still be in flight.
    let over = questions.partition_point(|at| *at + measure::IN_FLIGHT < window.end);
    for (asked, answer) in questions.iter().zip(answers).take(over) {
        let asked = offset(window.start, *asked);
        match (answer, stretches.last_mut(), silences.last_mut()) {
            (Some(answer), Some(last), _) if !silent && *last.host == *answer.by => {
                last.until = Some(offset(window.start, answer.at));
            }
            (Some(answer), _, _) => {
                silent = false;
                stretches.push(Stretch {
                    host: answer.by.to_string(),
                    from: asked,
                    until: Some(offset(window.start, answer.at)),
                });
            }
            (None, Some(_), Some(last)) if silent => {
                last.until = asked;
                last.lost += 1;
            }
            (None, _, _) => {
                silent = true;
                silences.push(Silence {
                    from: asked,
                    until: asked,
                    lost: 1,
                });
            }
        }
    }
    (stretches, silences)
}

/// Returns how many milliseconds after `start` an instant was; negative if it was before `start`.
fn offset(start: Instant, at: Instant) -> f64 {
    if at >= start {
        milliseconds(at - start)
    } else {
        -milliseconds(start - at)
    }
}
