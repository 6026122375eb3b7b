//! Pure: how each fault begins and ends in a simulation of several groups.

use std::time::Duration;

use vip_store::access::StoreKind;
use vip_store::entries;
use vip_store::etcd::lock::LockNames;

use super::event::Event;
use super::requests::check;
use super::schedule::{Fault, Timed};
use super::{LOOK, World, key};
use crate::fault::{Target, Ways};
use crate::network::Network;
use crate::replica::Command;
use crate::request;
use crate::store::Health;
use crate::trace::Who;

impl World<'_> {
    /// Begins a fault.
    pub(super) fn strike(&mut self, number: usize) {
        let Timed {
            group,
            target,
            fault,
            ..
        } = self.schedule.faults[number];
        let any = self.draw.usize(..self.hosts.len());
        let host = match target {
            Target::Host(host) => host,
            Target::Leader | Target::LastLeader => {
                self.observer.holder(self.now, group).unwrap_or(any)
            }
            Target::Standby => any,
        };
        self.victims[number] = host;
        self.tally.fault(fault.kind());
        self.trace.say(self.now, Who::Fate, || {
            format!("{number}: {fault:?} (host{host}, g{group})")
        });
        let it = &mut self.hosts[host];
        match fault {
            Fault::Kill => self.die(host),
            Fault::Freeze => {
                if let Some(process) = &mut it.process {
                    process.frozen += 1;
                }
            }
            Fault::Stop => self.stop(host),
            Fault::StopGroup => {
                it.out[group] += 1;
                self.reload(host);
            }
            Fault::Unfit => {
                it.unfit[group] += 1;
                self.probe(host, group);
            }
            Fault::Drain => self.put(entries::drain_key(&key(group), &request::value(host)), ""),
            Fault::Switchover => {
                // To a certain host, or to the best candidate.
                let to = if self.draw.bool() {
                    request::value(any)
                } else {
                    String::new()
                };
                self.put(entries::request_key(&key(group)), &to);
            }
            Fault::DeleteKey => self.by_hand(Command::Delete(match self.schedule.store {
                StoreKind::Etcd if number.is_multiple_of(2) => LockNames::of(&key(group)).lock,
                StoreKind::Consul | StoreKind::Etcd => key(group),
            })),
            Fault::EndSession => {
                if let Some(session) = self.store.holder(&key(group)) {
                    self.by_hand(Command::EndSession(session));
                }
            }
            Fault::Check => {
                let class = self.schedule.session_classes[group];
                it.critical[class] += 1;
                self.set_check(host, check(class), Health::Critical);
            }
            Fault::Cut(ways) => self.network.cut_local(host, ways, false),
            Fault::Silence => self.silence(false),
            Fault::Weather(weather) => self.network.weather(number, Some(weather)),
            Fault::NoNotes => it.no_notes += 1,
        }
    }

    /// Ends a fault.
    pub(super) fn mend(&mut self, number: usize) {
        let Timed { group, fault, .. } = self.schedule.faults[number];
        let host = self.victims[number];
        self.trace
            .say(self.now, Who::Fate, || format!("{number}: over"));
        let it = &mut self.hosts[host];
        match fault {
            Fault::Kill | Fault::Stop => self.start(host),
            Fault::Freeze => self.thaw(host),
            Fault::StopGroup => {
                it.out[group] -= 1;
                self.reload(host);
            }
            Fault::Unfit => {
                it.unfit[group] -= 1;
                self.probe(host, group);
            }
            Fault::Drain => {
                let drain = entries::drain_key(&key(group), &request::value(host));
                self.by_hand(Command::Delete(drain));
            }
            Fault::Check => {
                let class = self.schedule.session_classes[group];
                it.critical[class] -= 1;
                if it.critical[class] == 0 {
                    self.set_check(host, check(class), Health::Passing);
                }
            }
            Fault::Cut(ways) => self.network.cut_local(host, ways, true),
            Fault::Silence => self.silence(true),
            Fault::Weather(_) => self.network.weather(number, None),
            Fault::NoNotes => it.no_notes -= 1,
            Fault::Switchover | Fault::DeleteKey | Fault::EndSession => {}
        }
    }

    /// Handles the end of the last fault.
    pub(super) fn healed(&mut self) {
        self.trace
            .say(self.now, Who::Fate, || "all faults are over".to_owned());
        self.network = Network::calm();
        for host in 0..self.hosts.len() {
            // If a daemon is about to stop, another one must be started after it.
            for pause in [0, 6, 12] {
                self.after(Duration::from_secs(pause), Event::Start(host));
            }
        }
        self.after(LOOK, Event::Look);
    }

    /// Cuts all hosts off from Consul, or with `heal` ends that.
    fn silence(&mut self, heal: bool) {
        for host in 0..self.hosts.len() {
            self.network.cut_local(host, Ways::Both, heal);
        }
    }

    fn put(&mut self, key: String, value: &str) {
        self.by_hand(Command::Put(key, value.to_owned()));
    }
}
