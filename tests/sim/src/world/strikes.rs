//! Pure: how each fault begins and ends.

use std::rc::Rc;
use std::time::Duration;

use vip_store::entries;

use super::groups::ADDRESS;
use super::hooks::HookState;
use super::unknown_hosts::UNKNOWN_HOST;
use super::{Event, World};
use crate::fault::{Fault, Record, Symptom, Target, Ways};
use crate::group::{self, Seat};
use crate::raft::SERVERS;
use crate::replica::Command;
use crate::request::{self, MOVED_KEY};
use crate::store;
use crate::trace::Who;

impl World<'_> {
    /// Begins a fault.
    pub(super) fn strike(&mut self, number: usize) {
        let timed = &self.schedule.faults[number];
        let (fault, group) = (timed.fault, self.schedule.group_of(timed));
        let hosts = self.hosts.len();
        let host = match fault.whom() {
            Some(Target::Host(host)) => host,
            Some(Target::Leader) => self
                .holder(group)
                .unwrap_or_else(|| self.draw.usize(..hosts)),
            Some(Target::LastLeader) => self.groups[group].last_holder.unwrap_or_default(),
            Some(Target::Standby) => {
                let first = self.draw.usize(..hosts);
                let holder = self.holder(group);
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
        self.trace.log(self.now, Who::Fate, || {
            format!("{number}: {fault} (host{host})")
        });
        self.vacate(host, &fault);
        self.record_staying_leaders(number, host, &fault);
        let (seat, key) = (Seat { host, group }, self.key_in_use(group));
        match fault {
            Fault::Kill { .. } => self.die(host),
            Fault::Freeze { .. } => self.freeze(host),
            Fault::FreezeBoth { .. } => {
                self.freeze(host);
                self.nodes[host].frozen += 1;
            }
            Fault::FreezeServer { .. } | Fault::FreezeRaftLeader => self.nodes[host].frozen += 1,
            Fault::Crash { .. } | Fault::Replace { .. } => self.switch_off(host, false),
            Fault::Reboot { .. } => self.begin_shutdown(host),
            Fault::StrayWarning => {
                self.warn(key);
            }
            Fault::Stop { .. } | Fault::Rename { .. } | Fault::Reconfigure { .. } => {
                self.request_stop(host)
            }
            Fault::CutAgent { ways, .. } => self.network.cut_local(host, ways, false),
            Fault::Isolate { ways, .. } => self.network.isolate(host, ways, false),
            Fault::CutPair { with, ways, .. } => self.network.cut(host, with, ways, false),
            Fault::BadNetwork(weather) => self.network.set_conditions(number, Some(weather)),
            Fault::RestartAgent { leave, .. } => {
                if leave && !self.is_etcd() {
                    let leave = store::Command::DeregisterNode(request::node(host));
                    self.submit_manually(Command::Consul(leave));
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
            Fault::SlowStore {
                there,
                back,
                is_steady,
            } => {
                let way = |most| if is_steady { most } else { Duration::ZERO }..=most;
                self.network.slow_store = Some([there, back].map(way));
            }
            Fault::Lag { .. } => {
                if let Some(server) = self.cluster.servers.get_mut(host) {
                    server.lags += 1;
                }
            }
            Fault::DeleteKey => {
                self.groups[group].invariants.deleted(self.now);
                self.submit_manually(Command::Delete(key.to_owned()));
            }
            Fault::DestroySession => {
                if let Some(leader) = self.cluster.leader
                    && let Some(session) = self.cluster.servers[leader].store.holder(key)
                {
                    self.submit_manually(Command::EndSession(session));
                }
            }
            Fault::Overwrite => {
                // On etcd this can amount to deleting the lock, because the trigger key is all that
                // remains once the keys below it are deleted.
                if self.is_etcd() {
                    self.groups[group].invariants.deleted(self.now);
                }
                self.submit_manually(Command::Put(key.to_owned(), "by hand".to_owned()));
            }
            Fault::WriteValue => {
                self.groups[group].invariants.deleted(self.now);
                for command in self.cluster.newest().abandon_manually(key) {
                    self.submit_manually(command);
                }
            }
            Fault::DeleteKeys(keys) => self.delete_keys(group, keys),
            Fault::OverwriteKey(key) => self.overwrite_key(group, key),
            Fault::NoSpace => self.cluster.no_space += 1,
            Fault::OthersWrite => self.let_others_write(),
            Fault::LinkDown { flushes, .. } => {
                self.hosts[seat].kernel.down += 1;
                if flushes && self.hosts[host].locks.rtnl.is_none() {
                    self.hosts[seat].kernel.remove();
                }
                self.kernel_changed(seat);
            }
            Fault::RemoveAddress { .. } => {
                if self.hosts[host].locks.rtnl.is_none() && self.hosts[seat].kernel.remove() {
                    self.kernel_changed(seat);
                }
            }
            Fault::Unfit { .. } => {
                self.hosts[seat].unfit += 1;
                self.probe(host);
            }
            Fault::Switchover { to } => {
                let to = to.map_or(String::new(), request::value);
                self.submit_manually(Command::Put(entries::request_key(key), to));
            }
            Fault::Drain { .. } => {
                if self.holder(group) == Some(host) {
                    self.tally.saw("leaders drained");
                }
                self.hosts[seat].drained.get_or_insert(self.now);
                let drain =
                    entries::drain_key(self.key(seat), &self.hosts[host].plan.identity.value());
                self.submit_manually(Command::Put(drain, String::new()));
            }
            Fault::CutPeers { with, ways, .. } => self.network.cut_peers(host, with, ways, false),
            Fault::CutPort { .. } => self.network.cut_port(host, false),
            Fault::Restore | Fault::RestoreAsNewCluster => {
                let leader = self.cluster.leader.filter(|leader| self.quorum(*leader));
                if let Some(leader) = leader {
                    let store = self.cluster.servers[leader].store.clone();
                    self.snapshots.insert(number, Box::new(store));
                }
            }
            Fault::CopyKeys => self.submit_manually(self.cluster.newest().copy(key, MOVED_KEY)),
            Fault::Restart { record, .. } => self.restart(host, record),
            Fault::Move { record, .. } => self.move_host(host, record),
            Fault::StopGroup { .. } => {
                self.hosts[seat].removed += 1;
                self.reload(host);
            }
            Fault::Silence => self.silence(false),
            Fault::LoseData => self.submit_manually(Command::LoseData),
            Fault::RemoveFence { goes_on, .. } => self.remove_fence(host, goes_on),
            Fault::HoldRtnl { .. } => self.hold_rtnl(host, timed.until),
            Fault::HoldNftables { .. } => self.hold_nftables(host, timed.until),
            Fault::FailPreferredCheck { .. } => self.fail_preferred_check(seat, false),
            Fault::ForeignAddress { .. } => self.add_foreign_address(host, ADDRESS, true),
            Fault::UnknownHost { announces } => {
                self.add_foreign_address(UNKNOWN_HOST, ADDRESS, announces)
            }
            Fault::OtherServer { address } => {
                self.add_foreign_address(UNKNOWN_HOST, group::virtual_ip(address), false)
            }
            Fault::Edit { address, .. } => self.edit(host, address),
            Fault::Retire { address } => self.retire(address),
            Fault::Outage { splits_store } => self.cut_all(splits_store, false),
            Fault::SecondAddressTaken => self.second_address_taken += 1,
            Fault::FilterVip { .. } => self.hosts[seat].filter.faults += 1,
            Fault::Replay => self.network.replays += 1,
            Fault::Pause => self.pause(group),
            Fault::DeleteEntry { .. } => {
                let entry = entries::candidate_key(key, &self.hosts[host].plan.identity.value());
                self.submit_manually(Command::Delete(entry));
            }
            Fault::NoMemory { full, .. } => {
                self.hosts[host].full += 1;
                self.hosts[host].read_only += u32::from(!full);
            }
        }
        self.reachability_changed();
        self.check_promises();
    }

    /// Ends a fault.
    pub(super) fn end_fault(&mut self, number: usize) {
        let host = self.victims[number];
        let timed = &self.schedule.faults[number];
        let (fault, group) = (timed.fault, self.schedule.group_of(timed));
        self.trace.log(self.now, Who::Fate, || {
            format!("{number}: over (host{host})")
        });
        let seat = Seat { host, group };
        match fault {
            Fault::Kill { record, .. } => {
                self.spoil_record(host, record);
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
            Fault::Crash { .. } | Fault::Replace { .. } | Fault::Reboot { .. } => {
                self.end_shutdown(host);
                if let Fault::Replace { .. } = fault {
                    self.hosts[host].plan.identity.machine =
                        group::machine(self.hosts.len() + number);
                    self.spoil_record(host, Record::Lost);
                }
                self.hosts[host].off -= 1;
                if self.hosts[host].off == 0 {
                    let host_state = &mut self.hosts[host];
                    host_state.clock = host_state.clock.rebooted(self.now);
                    host_state.boot += 1;
                    // The runtime directory may or may not survive the boot.
                    if self.draw.bool() {
                        self.spoil_record(host, Record::Lost);
                    }
                }
                let forgets = self.draw.bool();
                self.service_restarts(host, forgets);
                self.bring_up(host);
                let pause = self.millis(100, 2_000);
                self.after(pause, Event::Start { host });
            }
            Fault::CutAgent { ways, .. } => self.network.cut_local(host, ways, true),
            Fault::Isolate { ways, .. } => self.network.isolate(host, ways, true),
            Fault::CutPair { with, ways, .. } => self.network.cut(host, with, ways, true),
            Fault::BadNetwork(_) => self.network.set_conditions(number, None),
            Fault::RestartAgent { forgets, .. } => {
                self.service_restarts(host, forgets);
                self.bring_up(host);
            }
            Fault::FlapCheck { .. } => self.restore_check(host, Symptom::Loud),
            Fault::ServiceDown { symptom, .. } => self.restore_check(host, symptom),
            Fault::SlowWrites => self.network.slow_writes -= 1,
            Fault::SlowStore { .. } => self.network.slow_store = None,
            Fault::NoSpace => self.cluster.no_space -= 1,
            Fault::Lag { .. } => {
                if let Some(server) = self.cluster.servers.get_mut(host) {
                    server.lags -= 1;
                }
            }
            Fault::LinkDown { .. } => {
                self.hosts[seat].kernel.down -= 1;
                self.kernel_changed(seat);
            }
            Fault::Unfit { .. } => {
                self.hosts[seat].unfit -= 1;
                self.probe(host);
            }
            Fault::Drain { .. } => self.resume(seat),
            Fault::CutPeers { with, ways, .. } => self.network.cut_peers(host, with, ways, true),
            Fault::CutPort { .. } => self.network.cut_port(host, true),
            Fault::Restore | Fault::RestoreAsNewCluster => {
                if let Some(snapshot) = self.snapshots.remove(&number) {
                    self.cluster.next_id += u64::from(fault == Fault::RestoreAsNewCluster);
                    self.submit_manually(Command::Restore(snapshot));
                }
            }
            Fault::HoldRtnl { .. } | Fault::HoldNftables { .. } => self.free_locks(host, self.now),
            Fault::FailPreferredCheck { .. } => self.fail_preferred_check(seat, true),
            Fault::ForeignAddress { .. } => self.remove_foreign_address(host),
            Fault::UnknownHost { .. } | Fault::OtherServer { .. } => {
                self.remove_foreign_address(UNKNOWN_HOST)
            }
            Fault::Outage { splits_store } => self.cut_all(splits_store, true),
            Fault::SecondAddressTaken => self.second_address_taken -= 1,
            Fault::FilterVip { .. } => self.hosts[seat].filter.faults -= 1,
            Fault::Replay => self.network.replays -= 1,
            Fault::Pause => self.unpause(group),
            Fault::NoMemory { full, .. } => {
                self.hosts[host].full -= 1;
                self.hosts[host].read_only -= u32::from(!full);
            }
            Fault::StopGroup { .. } => {
                self.hosts[seat].removed -= 1;
                self.reload(host);
            }
            Fault::Silence => self.silence(true),
            Fault::ChangeRaftLeader
            | Fault::CopyKeys
            | Fault::Edit { .. }
            | Fault::Retire { .. }
            | Fault::StrayWarning
            | Fault::Restart { .. }
            | Fault::Move { .. }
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

    pub(super) fn switch_off(&mut self, host: usize, in_order: bool) {
        self.die(host);
        self.hosts[host].off += 1;
        self.hosts[host].locks.blocked = None;
        self.free_locks(host, Duration::MAX);
        for seat in &mut self.hosts[host].seats {
            seat.kernel.remove();
            seat.hooks = HookState::default();
        }
        self.take_down(host, in_order);
    }

    /// Cuts all hosts off from the store, or with `heal` reconnects them.
    fn silence(&mut self, heal: bool) {
        for host in 0..self.hosts.len() {
            self.network.cut_local(host, Ways::Both, heal);
        }
    }

    /// Stops a node's agent or etcd member. On a clean stop (`in_order`), it may first complete the
    /// pending blocking reads.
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
        self.interrupt_check_query(node);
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
        self.schedule_service_ttl(node);
        if node < SERVERS {
            self.wake_watches(node, true);
            if self.cluster.leader == Some(node) {
                self.schedule_ttl_check(node);
            }
        }
    }
}
