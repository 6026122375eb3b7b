//! Driver: injects one fault into a new cluster, and measures the impact on clients.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use nix::sys::signal::Signal;
use vip_lab::cluster::VIP;
use vip_lab::netns::Namespace;
use vip_lab::observer::measure::{self, Span};
use vip_lab::observer::{Clients, Probe, RollCall};
use vip_lab::process::Process;

use super::contender::{PRINTER, failure_file};
use super::results::Cost;
use super::row::Row;
use crate::support::init_cluster::{
    Host, Role, Site, WITNESS, drop_incoming, flush_firewall, retry_until,
};

/// How long a healthy cluster runs undisturbed before the fault.
const CALM: Duration = Duration::from_secs(2);
/// The minimum observation time after a fault. It is longer than an etcd election and than a
/// daemon's lease.
const SHORTEST_WATCH: Duration = Duration::from_secs(5);
/// If the client gets no reply within this time, the run is recorded as having no failover.
const FAILOVER_LIMIT: Duration = Duration::from_secs(20);
/// How long the client must get uninterrupted replies before the cluster is considered recovered.
const STEADY_SERVICE: Duration = Duration::from_secs(2);
/// The delay between the standby's crash and the restart of the leader's daemon.
const RESTART_GAP: Duration = Duration::from_millis(300);
/// How long the witness is powered off before the leader reboots or crashes.
const WITNESS_OFF: Duration = Duration::from_secs(8);
/// How long a machine is off when it reboots.
const REBOOT_TIME: Duration = Duration::from_secs(10);
/// How long no machine has a carrier when the switch reboots.
const SWITCH_OFF: Duration = Duration::from_secs(8);
/// How much later than the other ports the standby's port returns after the switch's reboot.
const LAST_PORT_LAG: Duration = Duration::from_secs(10);
/// The longest pause of the leader that the settings of `vip-elector init` tolerate without a
/// failover.
const STALL: Duration = Duration::from_millis(1500);
/// The delay of each disk flush during a simulated backup. An etcd write then takes most of a
/// second.
const BUSY_FLUSH_MS: u32 = 250;
/// How many clients stay connected.
const CLIENTS: usize = 9;
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// One benchmark run, on its own cluster.
pub(super) struct Play {
    site: Site,
    number: usize,
    /// When each machine was off.
    dead: Vec<Span>,
    printer: Option<Namespace>,
}

impl Play {
    pub(super) fn new(site: Site, number: usize) -> Self {
        Self {
            site,
            number,
            dead: Vec::new(),
            printer: None,
        }
    }

    /// Runs the scenario `row`. `phase` is a delay that differs per run, so that faults are not
    /// synchronized with heartbeats or VRRP advertisements.
    pub(super) fn run(mut self, row: Row, phase: Duration) -> anyhow::Result<Cost> {
        if row == Row::Prefer {
            // Restart one daemon to desynchronize the health checks. Hosts that start together run
            // them simultaneously, unlike real hosts.
            sleep(phase);
            self.site.restart_daemon(1 - self.site.leader()?)?;
            self.site.settle()?;
        }
        if row == Row::PreferredStalls {
            retry_until("the preferred host to lead", || {
                ensure!(self.site.leads_all(0), "the other one leads");
                Ok(())
            })?;
        }
        let leader = self.aim(row.raft_leader(), phase)?;
        let clients = Clients::start(&self.site.client, VIP, CLIENTS)?;
        clients.wait_for(self.site.hosts[leader].name(), FAILOVER_LIMIT)?;
        let etcd_mib = self.site.etcd_peak();
        let backup = self.begin_backup(row)?;
        let roll_call = self.roll_call(row)?;
        let everybody = Vec::from_iter(0..self.site.hosts.len());
        let mut start = Instant::now();
        let mut returning = None;
        match row {
            Row::LeaderDies | Row::BothLeadersDie | Row::DiesDuringBackup => {
                returning = Some(leader)
            }
            Row::StandbyPausesDuringBackup => self.pause(&[1 - leader], Duration::from_secs(1))?,
            Row::LeaderPauses => self.pause(&[leader], STALL)?,
            Row::SilentNetwork => self.silence(&everybody, Duration::from_secs(1))?,
            Row::AllPause => self.pause(&everybody, Duration::from_secs(3))?,
            Row::PreferredStalls => self.stall_daemon(leader)?,
            Row::StandbyDies => returning = Some(1 - leader),
            Row::WitnessDies => returning = Some(WITNESS),
            Row::RestartWithoutStandby => {
                self.power_off(1 - leader)?;
                sleep(RESTART_GAP.saturating_sub(start.elapsed()));
                self.site.restart_daemon(leader)?;
            }
            Row::DeadPort => self.site.hosts[leader].isolate_port()?,
            Row::DeafLeader => drop_incoming(&self.site.hosts[leader].namespace, "")?,
            Row::Printer => start = self.cut_power_beside_printer()?,
            Row::SwitchReboots => start = self.reboot_switch(leader)?,
            Row::Prefer => self.fail_checks()?,
            Row::RebootWithoutWitness => {
                self.lose_witness()?;
                self.site.shut_down(leader)?;
                self.power_off(leader)?;
                sleep(REBOOT_TIME);
                self.power_on(leader)?;
            }
            Row::CrashWithoutWitness => {
                self.lose_witness()?;
                self.power_off(leader)?;
            }
        }
        if let Some(host) = returning {
            self.power_off(host)?;
        }
        let is_served = self.wait_for_service();
        drop(backup);
        if let Some(host) = returning.filter(|_| is_served) {
            self.power_on(host)?;
            self.site.settle()?;
        }
        let window = start..Instant::now();
        let cost = |(vip, probe): (Ipv4Addr, &Probe)| {
            let silences = probe.silences(window.clone());
            let answers = probe.answers();
            let moves = answers.windows(2);
            let moves = moves.filter(|pair| pair[1].at > start && pair[0].by != pair[1].by);
            let holder = answers.last().map(|answer| &*answer.by);
            let tenures = match &roll_call {
                Some(roll_call) => roll_call.answering(vip.into()),
                None => self.site.tenures_of(vip)?,
            };
            ensure!(!tenures.is_empty(), "no host had {vip}");
            Ok(Cost {
                broken: if vip == VIP {
                    broken(&clients, holder)
                } else {
                    0
                },
                without_service: is_served
                    .then(|| silences.iter().map(|silence| silence.length).sum()),
                moves: moves.count(),
                two_holders: measure::overlap(&tenures, &self.dead, window.clone()),
                etcd_mib,
            })
        };
        let costs = self
            .site
            .groups()
            .map(cost)
            .collect::<Result<Vec<_>, _>>()?;
        costs
            .into_iter()
            .reduce(Cost::worse)
            .context("the site has no group")
    }

    /// Starts pinging the VIP on each host if the scenario pauses a leader. A paused leader keeps a
    /// muted VIP, so address events alone would suggest a split brain.
    fn roll_call(&self, row: Row) -> anyhow::Result<Option<RollCall>> {
        let pauses = [Row::LeaderPauses, Row::AllPause, Row::PreferredStalls].contains(&row);
        let hosts = Vec::from_iter(self.site.hosts.iter().filter_map(Host::client_port));
        let vips = self.site.groups().map(|(vip, _)| vip.into());
        let started = pauses.then(|| RollCall::start(&hosts, vips));
        Ok(started.transpose()?)
    }

    /// Moves etcd's Raft leader to the host with the role `raft_leader`, waits for the cluster to
    /// be stable, and returns the index of the host that leads all groups.
    fn aim(&self, raft_leader: Role, phase: Duration) -> anyhow::Result<usize> {
        let site = &self.site;
        for _ in 0..5 {
            let leader = site.leader()?;
            site.gather(leader)?;
            let wanted = self.has_witness().then_some(match raft_leader {
                Role::Leader => leader,
                Role::Standby => 1 - leader,
                Role::Witness => WITNESS,
            });
            if let Some(host) = wanted {
                site.move_raft_leader(host)?;
            }
            sleep(CALM + phase);
            let in_place = wanted.is_none() || wanted == Some(site.raft_leader()?.0);
            if in_place && site.leads_all(leader) {
                return Ok(leader);
            }
            site.settle()?;
        }
        bail!("the VIP or etcd's leader keeps moving without a fault")
    }

    /// Gives the group's second VIP to an unrelated machine, and power-cycles all hosts. Returns
    /// when the power came back.
    fn cut_power_beside_printer(&mut self) -> anyhow::Result<Instant> {
        let printer = Namespace::new(&format!("printer-{:x}", self.number))?;
        self.site.networks[0].plug(self.printer.insert(printer), PRINTER)?;
        sleep(CALM);
        // Unplug all hosts first, so that none can take over while the others are being powered
        // off.
        for host in &self.site.hosts {
            host.unplug()?;
        }
        let machines = self.site.hosts.len();
        (0..machines).try_for_each(|host| self.power_off(host))?;
        let back = Instant::now();
        (0..machines).try_for_each(|host| self.power_on(host))?;
        Ok(back)
    }

    /// Takes the carrier from all machines, and gives it back to the standby last. Returns when the
    /// `leader` and the witness, which form etcd's quorum, got theirs back.
    fn reboot_switch(&self, leader: usize) -> anyhow::Result<Instant> {
        let hosts = &self.site.hosts;
        let (leader, standby, witness) = (&hosts[leader], &hosts[1 - leader], hosts.get(WITNESS));
        for host in [leader, standby].into_iter().chain(witness) {
            host.unplug()?;
        }
        sleep(SWITCH_OFF);
        for host in witness.into_iter().chain([leader]) {
            host.replug()?;
        }
        let back = Instant::now();
        sleep(LAST_PORT_LAG);
        standby.replug()?;
        Ok(back)
    }

    fn fail_checks(&self) -> anyhow::Result<()> {
        let file = failure_file(self.number);
        for round in 1..=4 {
            // Vary the timing, so that each change falls at a different point of the check
            // interval.
            let shift = Duration::from_millis(200) * round;
            if round > 1 {
                sleep(Duration::from_secs(5) + shift);
            }
            fs::write(&file, "")?;
            sleep(Duration::from_secs(6) + shift);
            fs::remove_file(&file)?;
        }
        Ok(())
    }

    /// Slows down etcd's disks if the scenario simulates a backup, until the returned processes are
    /// dropped. keepalived uses no disk.
    fn begin_backup(&self, row: Row) -> anyhow::Result<Vec<Process>> {
        if !matches!(row, Row::DiesDuringBackup | Row::StandbyPausesDuringBackup) {
            return Ok(Vec::new());
        }
        let members = self.site.hosts.iter().filter(|_| self.has_witness());
        let backup = members.map(|host| host.delay_flushes(BUSY_FLUSH_MS, &self.site.logs));
        let backup = backup.collect();
        sleep(CALM);
        backup
    }

    fn silence(&self, hosts: &[usize], time: Duration) -> anyhow::Result<()> {
        let names = Vec::from_iter(hosts.iter().map(|host| self.site.hosts[*host].name()));
        self.site.networks[0].silence(&names, time)
    }

    /// Pauses machines as a VM snapshot does: their programs are suspended, and no packet gets
    /// through.
    fn pause(&self, hosts: &[usize], time: Duration) -> anyhow::Result<()> {
        let signal = |signal| {
            hosts
                .iter()
                .try_for_each(|host| self.site.hosts[*host].signal(signal))
        };
        self.silence(hosts, time)?;
        signal(Signal::SIGSTOP)?;
        sleep(time);
        Ok(signal(Signal::SIGCONT)?)
    }

    fn stall_daemon(&self, host: usize) -> anyhow::Result<()> {
        for _ in 0..4 {
            self.site.hosts[host].signal_daemon(Signal::SIGSTOP)?;
            sleep(STALL);
            self.site.hosts[host].signal_daemon(Signal::SIGCONT)?;
            sleep(SHORTEST_WATCH);
        }
        Ok(())
    }

    fn has_witness(&self) -> bool {
        self.site.hosts.len() > WITNESS
    }

    fn lose_witness(&mut self) -> anyhow::Result<()> {
        if self.has_witness() {
            self.power_off(WITNESS)?;
            sleep(WITNESS_OFF);
        }
        Ok(())
    }

    fn power_off(&mut self, host: usize) -> anyhow::Result<()> {
        let host = &mut self.site.hosts[host];
        self.dead.push(Span {
            host: host.name().into(),
            from: Instant::now(),
            until: None,
        });
        host.crash()?;
        flush_firewall(&host.namespace)
    }

    fn power_on(&mut self, host: usize) -> anyhow::Result<()> {
        let name = self.site.hosts[host].name();
        if let Some(span) = self.dead.iter_mut().rfind(|span| *span.host == *name) {
            span.until = Some(Instant::now());
        }
        self.site.boot(host)
    }

    /// Returns whether the clients of all groups are served again in time.
    fn wait_for_service(&self) -> bool {
        let start = Instant::now();
        let probes = || self.site.groups().map(|(_, probe)| probe);
        sleep(SHORTEST_WATCH);
        while start.elapsed() < FAILOVER_LIMIT {
            let now = Instant::now();
            if probes().all(|probe| {
                probe.now().is_some() && probe.silences(now - STEADY_SERVICE..now).is_empty()
            }) {
                return true;
            }
            sleep(POLL_PAUSE);
        }
        probes().all(|probe| probe.now().is_some())
    }
}

/// Returns the number of clients that lost their connection, or are connected to a host other than
/// `holder`, which has the VIP.
fn broken(clients: &Clients, holder: Option<&str>) -> usize {
    let mut contacts = clients.contacts();
    contacts.retain(|contact| contact.by.as_deref() != holder);
    BTreeSet::from_iter(contacts.iter().map(|contact| contact.client)).len()
}
