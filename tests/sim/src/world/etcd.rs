//! Pure: what only happens with etcd. It has no agents: a daemon asks any member, which passes the request on to the raft
//! leader. It has no checks either: a daemon shows that it lives by keeping its lease alive.

use std::rc::Rc;
use std::time::Duration;

use vip_core::election::call::{Answer, Call};
use vip_store::access::StoreKind;
use vip_store::entries;
use vip_store::etcd::lock::LockNames;

use super::World;
use crate::etcd;
use crate::fault::{Keys, LockKey};
use crate::raft::SERVERS;
use crate::replica::Command;
use crate::request::{self, Request};

impl World<'_> {
    pub(super) fn is_etcd(&self) -> bool {
        self.schedule.store == StoreKind::Etcd
    }

    /// Returns the node that gets the next request of a host: its agent, or the member that has answered it last. A member
    /// that refuses the connection costs no time. The second watch of the lock is on another one.
    pub(super) fn node_for(&mut self, host: usize, call: &Call) -> usize {
        if !self.is_etcd() {
            return host;
        }
        let refuses = |member: usize| {
            let has_power = self.hosts.get(member).is_none_or(|it| it.off == 0);
            self.nodes[member].down > 0 && has_power && self.network.joined(host, member)
        };
        let last = self.hosts[host].member;
        let mut members = (last..last + SERVERS).map(|member| member % SERVERS);
        let member = members.find(|it| !refuses(*it)).unwrap_or(last);
        self.hosts[host].member = member;
        // The client watches at all members. So where the manual's times are checked, no watch of the group begins at a dead one.
        let is_dead = self.hosts.get(member).is_some_and(|it| it.off > 0);
        let avoids = is_dead && self.schedule.is_shipped && matches!(call, Call::WatchGroup { .. });
        (member + usize::from(avoids || matches!(call, Call::WatchThroughLeader { .. }))) % SERVERS
    }

    /// Lets a daemon turn to the next member, because this request has got no usable answer.
    pub(super) fn turn_away(&mut self, request: &Request) {
        let member = &mut self.hosts[request.host].member;
        if *member == request.via {
            *member = (*member + 1) % SERVERS;
        }
    }

    /// Returns whether the sender of a request has lost its candidate entry, and still waits for that news at a member from
    /// which it has turned away. It then expects heartbeats that no leader sends. The client of etcd watches at all members.
    /// Here a watch stays at one, so that the election must be safe with older news than it really has.
    pub(super) fn has_missed_end_of_entry(&self, request: &Request) -> bool {
        let host = &self.hosts[request.host];
        let is_stranded = |watch: &Rc<Request>| {
            matches!(watch.call(), Call::WatchGroup { .. })
                && watch.via != host.member
                && !self.network.joined(request.host, watch.via)
        };
        let entry = entries::candidate_key(request.key(), &request.plan.identity.value());
        let process = host.process.as_ref().filter(|_| self.is_etcd());
        process.is_some_and(|it| it.pending.iter().any(is_stranded))
            && !self.cluster.newest().has_key(&entry)
    }

    /// Returns the answer to a request if the client of etcd gives it by itself.
    pub(super) fn own_answer(&self, request: &Request) -> Option<Answer> {
        match request.call() {
            _ if !self.is_etcd() => None,
            Call::SessionLockDelay(_) => Some(Answer::LockDelay(Some(Duration::ZERO))),
            Call::FindSession { id: None, .. } => Some(Answer::Found(None)),
            Call::DeregisterLivenessCheck => Some(Answer::Done),
            Call::RegisterLivenessCheck { .. } | Call::PassLivenessCheck => {
                request.sessions.is_empty().then_some(Answer::Done)
            }
            Call::CreateSession { .. }
            | Call::FindSession { .. }
            | Call::RenewSession(_)
            | Call::DestroySession(_)
            | Call::Depose(_)
            | Call::Read
            | Call::Watch { .. }
            | Call::WatchThroughLeader { .. }
            | Call::WatchGroup { .. }
            | Call::Change(_) => None,
        }
    }

    /// Answers a watch whose member has sent an event: the client reads the keys through the raft
    /// leader.
    pub(super) fn read_after_watch(&mut self, member: usize, request: &Rc<Request>) {
        let is_reached = |it: &usize| self.quorum(*it) && self.network.joined(member, *it);
        let asks = self.network.asks(request.host) && self.network.passes(request.host, member);
        match self.cluster.leader.filter(|it| asks && is_reached(it)) {
            Some(leader) => {
                let read = request::read(&self.cluster.servers[leader].store, request);
                self.answer(leader, request, read, Duration::ZERO);
            }
            None => self.schedule_timeout(request),
        }
    }

    /// Returns whether the sender of a request refuses its answer, because another cluster has answered it first. The request
    /// is carried out all the same.
    pub(super) fn is_of_another_cluster(&mut self, request: &Request) -> bool {
        let (id, process) = (self.cluster.id, self.hosts[request.host].process.as_mut());
        process
            .is_some_and(|it| it.number == request.process && *it.cluster.get_or_insert(id) != id)
    }

    /// Returns whether the daemon of a host has first used a cluster that is gone.
    pub(super) fn is_stranded(&self, host: usize) -> bool {
        let first = self.hosts[host].process.as_ref().and_then(|it| it.cluster);
        first.is_some_and(|id| id != self.cluster.id)
    }

    /// Returns whether etcd has no space for a command. It then refuses most of them, and carries out the others without
    /// saying so.
    pub(super) fn lacks_space(&self, command: &Command) -> bool {
        self.cluster.no_space > 0 && command.needs_space()
    }

    /// Ends the connections to a member, and with them its watches.
    pub(super) fn break_watches(&mut self, member: usize) {
        for watch in std::mem::take(&mut self.cluster.servers[member].watches) {
            self.refuse(&watch.request);
        }
    }

    /// Lets a member that was frozen as the raft leader revoke the leases that are over by its own timers, although
    /// another leader has kept them alive since. Versions before 3.4.31 and 3.5.13 do so about every other time.
    pub(super) fn revoke_after_stall(&mut self, member: usize) {
        let it = &mut self.cluster.servers[member];
        let over = it.timers.expired(it.clock_reads(self.now));
        if self.draw.bool() {
            return;
        }
        for session in over {
            if self.cluster.newest().has_session(&session) {
                self.tally.saw("live leases revoked after a stall");
                self.by_hand(Command::EndSession(session));
            }
        }
    }

    pub(super) fn let_others_write(&mut self) {
        self.by_hand(Command::Etcd(etcd::Command::Elsewhere(100_000)));
    }

    /// Lets somebody write over one key of the lock. It loses its lease.
    pub(super) fn overwrite_key(&mut self, group: usize, key: LockKey) {
        self.groups[group].invariants.deleted(self.now);
        self.by_hand(Command::Put(
            name(self.key_in_use(group), key),
            "by hand".to_owned(),
        ));
    }

    /// Lets somebody delete keys of the lock.
    pub(super) fn delete_keys(&mut self, group: usize, keys: Keys) {
        let trigger = self.key_in_use(group);
        self.groups[group].invariants.deleted(self.now);
        let all = |prefix| Command::Etcd(etcd::Command::DeletePrefix(prefix));
        self.by_hand(match keys {
            Keys::One(key) => Command::Delete(name(trigger, key)),
            Keys::Below => all(entries::prefix(trigger)),
            Keys::All => all(trigger.to_owned()),
        });
    }
}

fn name(trigger: &str, key: LockKey) -> String {
    let names = LockNames::of(trigger);
    match key {
        LockKey::Holder => names.holder,
        LockKey::Lock => names.lock,
    }
}
