//! Pure: how each fault begins and ends.

use std::rc::Rc;
use std::time::Duration;

use vip_core::election::lock::LockState;
use vip_store::entries;

use super::{Event, World};
use crate::fault::{Fault, Symptom, Target};
use crate::group;
use crate::invariants::TIDYING;
use crate::raft::SERVERS;
use crate::replica::Command;
use crate::request::{self, KEY};
use crate::store;
use crate::trace::Who;

impl World<'_> {
    /// Begins a fault.
    pub(super) fn strike(&mut self, number: usize) {
        let fault = self.schedule.faults[number].fault;
        let hosts = self.hosts.len();
        let host = match fault.whom() {
            Some(Target::Host(host)) => host,
            Some(Target::Leader) => self.holder().unwrap_or_else(|| self.draw.usize(..hosts)),
            Some(Target::LastLeader) => self.last_holder.unwrap_or_default(),
            Some(Target::Standby) => {
                let first = self.draw.usize(..hosts);
                let holder = self.holder();
                let others = (first..first + hosts).map(|host| host % hosts);
                others
                    .clone()
                    .find(|host| Some(*host) != holder)
                    .unwrap_or(first)
            }
            None => self.cluster.leader.unwrap_or_default(),
        };
        self.victims[number] = host;
        self.tally.fault(fault.kind());
        self.trace.say(self.now, Who::Fate, || {
            format!("{number}: {fault} (host{host})")
        });
        self.vacate(host, &fault);
        match fault {
            Fault::Kill { .. } => self.die(host),
            Fault::Freeze { .. } => self.freeze(host),
            Fault::FreezeBoth { .. } => {
                self.freeze(host);
                self.nodes[host].frozen += 1;
            }
            Fault::FreezeServer { .. } | Fault::FreezeRaftLeader => self.nodes[host].frozen += 1,
            Fault::Crash { .. } | Fault::Replace { .. } => {
                self.die(host);
                self.hosts[host].off += 1;
                self.hosts[host].kernel.remove();
                self.take_down(host, false);
            }
            Fault::Stop { .. } | Fault::Rename { .. } | Fault::Reconfigure { .. } => {
                self.ask_to_stop(host)
            }
            Fault::CutAgent { ways, .. } => self.network.cut_local(host, ways, false),
            Fault::Isolate { ways, .. } => {
                for other in 0..self.nodes.len() {
                    self.network.cut(host, other, ways, false);
                }
            }
            Fault::CutPair { with, ways, .. } => self.network.cut(host, with, ways, false),
            Fault::Weather(weather) => self.network.weather(number, Some(weather)),
            Fault::RestartAgent { leave, .. } => {
                if leave && !self.is_etcd() {
                    let leave = store::Command::DeregisterNode(request::node(host));
                    self.by_hand(Command::Consul(leave));
                    self.nodes[host].alive = None;
                }
                self.take_down(host, true);
            }
            Fault::ChangeRaftLeader => {
                let first = self.draw.usize(..SERVERS);
                let other = (first..first + SERVERS)
                    .map(|server| server % SERVERS)
                    .find(|server| *server != host && self.quorum(*server));
                if let Some(server) = other {
                    self.lead(server);
                }
            }
            Fault::FlapCheck { .. } => self.fail_check(host, Symptom::Loud),
            Fault::ServiceDown { symptom, .. } => self.fail_check(host, symptom),
            Fault::SlowWrites => self.network.slow_writes += 1,
            Fault::Lag { .. } => {
                if let Some(server) = self.cluster.servers.get_mut(host) {
                    server.lags += 1;
                }
            }
            Fault::DeleteKey => self.delete_key(),
            Fault::DestroySession => {
                if let Some(leader) = self.cluster.leader
                    && let Some(session) = self.cluster.servers[leader].store.holder(KEY)
                {
                    self.by_hand(Command::EndSession(session));
                }
            }
            Fault::Overwrite => {
                // The trigger key is the whole lock once the keys below it are deleted.
                if self.is_etcd() {
                    self.invariants.deleted(self.now);
                }
                self.by_hand(Command::Put(KEY.to_owned(), "by hand".to_owned()));
            }
            Fault::WriteValue => {
                self.invariants.deleted(self.now);
                for command in self.cluster.newest().abandon_by_hand(KEY) {
                    self.by_hand(command);
                }
            }
            Fault::DeleteKeys(keys) => self.delete_keys(keys),
            Fault::OverwriteKey(key) => self.overwrite_key(key),
            Fault::NoSpace => self.cluster.no_space += 1,
            Fault::OthersWrite => self.let_others_write(),
            Fault::LinkDown { flushes, .. } => {
                self.hosts[host].kernel.down += 1;
                if flushes {
                    self.hosts[host].kernel.remove();
                }
                self.kernel_changed(host);
            }
            Fault::RemoveAddress { .. } => {
                if self.hosts[host].kernel.remove() {
                    self.kernel_changed(host);
                }
            }
            Fault::Unfit { .. } => {
                self.hosts[host].unfit += 1;
                self.probe(host);
            }
            Fault::Switchover { to } => {
                let to = to.map_or(String::new(), request::value);
                self.by_hand(Command::Put(entries::request_key(KEY), to));
            }
            Fault::Drain { .. } => {
                if self.holder() == Some(host) {
                    self.tally.saw("leaders drained");
                }
                self.hosts[host].drained.get_or_insert(self.now);
                let drain = entries::drain_key(KEY, &self.hosts[host].plan.identity.value());
                self.by_hand(Command::Put(drain, String::new()));
            }
            Fault::CutPeers { with, ways, .. } => self.network.cut_peers(host, with, ways, false),
            Fault::CutPort { .. } => self.network.cut_port(host, false),
            Fault::Restore => {
                let leader = self.cluster.leader.filter(|leader| self.quorum(*leader));
                if let Some(leader) = leader {
                    let store = self.cluster.servers[leader].store.clone();
                    self.snapshots.insert(number, Box::new(store));
                }
            }
            Fault::LoseData => self.by_hand(Command::LoseData),
            Fault::RemoveFence { goes_on, .. } => self.remove_fence(host, goes_on),
            Fault::Replay => self.network.replays += 1,
            Fault::DeleteEntry { .. } => {
                let entry = entries::candidate_key(KEY, &self.hosts[host].plan.identity.value());
                self.by_hand(Command::Delete(entry));
            }
            Fault::NoMemory { full, .. } => {
                self.hosts[host].full += 1;
                self.hosts[host].read_only += u32::from(!full);
            }
        }
        self.reachability_changed();
        self.look_at_promises();
    }

    /// Ends a fault.
    pub(super) fn mend(&mut self, number: usize) {
        let host = self.victims[number];
        let fault = self.schedule.faults[number].fault;
        self.trace.say(self.now, Who::Fate, || {
            format!("{number}: over (host{host})")
        });
        match fault {
            Fault::Kill { record, .. } => {
                self.spoil_note(host, record);
                self.start(host);
            }
            Fault::Stop { .. } => self.start(host),
            Fault::Rename { .. } => {
                self.hosts[host].plan.identity.name = self.hosts.len() + number;
                self.start(host);
            }
            Fault::Reconfigure { lock_delay, .. } => {
                self.hosts[host].plan.lock_delay = lock_delay;
                self.start(host);
            }
            Fault::Freeze { .. } => self.thaw(host),
            Fault::FreezeBoth { .. } => {
                self.thaw(host);
                self.thaw_node(host);
            }
            Fault::FreezeServer { .. } | Fault::FreezeRaftLeader => self.thaw_node(host),
            Fault::Crash { .. } | Fault::Replace { .. } => {
                if let Fault::Replace { .. } = fault {
                    self.hosts[host].plan.identity.machine =
                        group::machine(self.hosts.len() + number);
                    self.hosts[host].note = None;
                }
                self.hosts[host].off -= 1;
                if self.hosts[host].off == 0 {
                    let it = &mut self.hosts[host];
                    it.clock = it.clock.rebooted(self.now);
                    it.boot += 1;
                    // The runtime directory may or may not survive the boot.
                    if self.draw.bool() {
                        it.note = None;
                    }
                }
                let forgets = self.draw.bool();
                self.service_restarts(host, forgets);
                self.bring_up(host);
                let pause = self.millis(100, 2_000);
                self.after(pause, Event::Start { host });
            }
            Fault::CutAgent { ways, .. } => self.network.cut_local(host, ways, true),
            Fault::Isolate { ways, .. } => {
                for other in 0..self.nodes.len() {
                    self.network.cut(host, other, ways, true);
                }
            }
            Fault::CutPair { with, ways, .. } => self.network.cut(host, with, ways, true),
            Fault::Weather(_) => self.network.weather(number, None),
            Fault::RestartAgent { forgets, .. } => {
                self.service_restarts(host, forgets);
                self.bring_up(host);
            }
            Fault::FlapCheck { .. } => self.mend_check(host, Symptom::Loud),
            Fault::ServiceDown { symptom, .. } => self.mend_check(host, symptom),
            Fault::SlowWrites => self.network.slow_writes -= 1,
            Fault::NoSpace => self.cluster.no_space -= 1,
            Fault::Lag { .. } => {
                if let Some(server) = self.cluster.servers.get_mut(host) {
                    server.lags -= 1;
                }
            }
            Fault::LinkDown { .. } => {
                self.hosts[host].kernel.down -= 1;
                self.kernel_changed(host);
            }
            Fault::Unfit { .. } => {
                self.hosts[host].unfit -= 1;
                self.probe(host);
            }
            Fault::Drain { .. } => self.resume(host),
            Fault::CutPeers { with, ways, .. } => self.network.cut_peers(host, with, ways, true),
            Fault::CutPort { .. } => self.network.cut_port(host, true),
            Fault::Restore => {
                if let Some(snapshot) = self.snapshots.remove(&number) {
                    self.by_hand(Command::Restore(snapshot));
                }
            }
            Fault::Replay => self.network.replays -= 1,
            Fault::NoMemory { full, .. } => {
                self.hosts[host].full -= 1;
                self.hosts[host].read_only -= u32::from(!full);
            }
            Fault::ChangeRaftLeader
            | Fault::DeleteKey
            | Fault::DestroySession
            | Fault::Overwrite
            | Fault::WriteValue
            | Fault::OthersWrite
            | Fault::DeleteKeys(_)
            | Fault::OverwriteKey(_)
            | Fault::RemoveAddress { .. }
            | Fault::Switchover { .. }
            | Fault::LoseData
            | Fault::RemoveFence { .. }
            | Fault::DeleteEntry { .. } => {}
        }
        self.reachability_changed();
    }

    /// Handles the end of the last fault. Starts the daemons that are not running, and lets an
    /// operator remove what is not a lock from the trigger key.
    pub(super) fn healed(&mut self) {
        self.trace
            .say(self.now, Who::Fate, || "all faults are over".to_owned());
        for host in 0..self.hosts.len() {
            self.start(host);
            // If a daemon is about to stop, another one must be started after it.
            self.after(Duration::from_secs(5), Event::Start { host });
            self.after(Duration::from_millis(5_100), Event::Start { host });
        }
        self.tidy();
    }

    fn resume(&mut self, host: usize) {
        self.hosts[host].drained = None;
        self.by_hand(Command::Delete(entries::drain_key(
            KEY,
            &self.hosts[host].plan.identity.value(),
        )));
    }

    /// Acts as an operator: removes what is not a lock from the trigger key, because daemons leave
    /// that alone, and ends the drains that nobody could end while Consul had no leader.
    pub(super) fn tidy(&mut self) {
        let pause = Duration::from_secs(1);
        if self.now + pause < self.schedule.healed() + TIDYING {
            self.after(pause, Event::Tidy);
        }
        let Some(leader) = self.cluster.leader else {
            return;
        };
        for host in 0..self.hosts.len() {
            let drain = entries::drain_key(KEY, &self.hosts[host].plan.identity.value());
            let store = &self.cluster.servers[leader].store;
            if store.has_key(&drain) {
                self.resume(host);
            }
        }
        if let LockState::NotALock { .. } = self.cluster.servers[leader].store.lock(KEY).state {
            self.by_hand(Command::Delete(KEY.to_owned()));
        }
    }

    fn delete_key(&mut self) {
        self.invariants.deleted(self.now);
        self.by_hand(Command::Delete(KEY.to_owned()));
    }

    /// Ends the agent of a node. If it ends `in_order`, it may first answer the blocking reads that
    /// wait.
    fn take_down(&mut self, node: usize, in_order: bool) {
        if node < SERVERS && self.nodes[node].down == 0 {
            if in_order && self.is_etcd() {
                self.break_watches(node);
            } else if in_order && self.draw.bool() {
                self.wake_watches(node, true);
            }
            self.cluster.servers[node].watches.clear();
        }
        self.nodes[node].down += 1;
        self.nodes[node].held.clear();
        self.interrupt_judge(node);
    }

    fn bring_up(&mut self, node: usize) {
        self.nodes[node].down -= 1;
        if self.nodes[node].down > 0 {
            return;
        }
        if let Some(server) = self.cluster.servers.get_mut(node) {
            server.restart(self.now, &self.cluster.log);
            if self.cluster.leader == Some(node) {
                // A leader that was down must be elected again.
                self.cluster.leader = None;
            }
        }
        self.restart_check(node);
        self.after(Duration::from_millis(200), Event::AntiEntropy { node });
    }

    fn thaw_node(&mut self, node: usize) {
        self.nodes[node].frozen -= 1;
        if self.nodes[node].frozen > 0 {
            return;
        }
        if node < SERVERS && self.cluster.leader != Some(node) {
            let doubt = self.millis(0, 1_500);
            let server = &mut self.cluster.servers[node];
            if server.believes_until > Duration::ZERO {
                server.believes_until = self.now + doubt;
                if self.is_etcd() {
                    self.revoke_after_stall(node);
                }
            }
        }
        for request in std::mem::take(&mut self.nodes[node].held) {
            let pause = self.nap();
            self.after(pause, Event::Arrive(Rc::clone(&request)));
        }
        self.mind_service(node);
        if node < SERVERS {
            self.wake_watches(node, true);
            if self.cluster.leader == Some(node) {
                self.mind_ttl(node);
            }
        }
    }
}
