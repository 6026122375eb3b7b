//! Pure: behaviour specific to etcd. etcd has no agents, so a daemon contacts any member, which
//! forwards the request to the raft leader. It has no checks either, so a daemon proves that it is
//! alive by renewing its etcd lease.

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

    /// Returns the node that receives a host's next request: its Consul agent, or the etcd member
    /// that last responded. Members that refuse connections are skipped without delay. The second
    /// watch on the lock uses another member.
    pub(super) fn node_for(&mut self, host: usize, call: &Call) -> usize {
        if !self.is_etcd() {
            return host;
        }
        let refuses = |member: usize| {
            let has_power = self.hosts.get(member).is_none_or(|host| host.off == 0);
            self.nodes[member].down > 0 && has_power && self.network.joined(host, member)
        };
        let last = self.hosts[host].member;
        let mut members = (last..last + SERVERS).map(|member| member % SERVERS);
        let member = members.find(|member| !refuses(*member)).unwrap_or(last);
        self.hosts[host].member = member;
        // The real client watches at all members. So in schedules that check the manual's time
        // limits, a group watch never starts at a dead member.
        let is_dead = self.hosts.get(member).is_some_and(|host| host.off > 0);
        let avoids = is_dead && self.schedule.is_shipped && matches!(call, Call::WatchGroup { .. });
        (member + usize::from(avoids || matches!(call, Call::WatchThroughLeader { .. }))) % SERVERS
    }

    /// Switches a daemon to the next etcd member, because `request` got no usable response.
    pub(super) fn switch_member(&mut self, request: &Request) {
        let member = &mut self.hosts[request.host].member;
        if *member == request.via {
            *member = (*member + 1) % SERVERS;
        }
    }

    /// Returns whether the sender of `request` has lost its candidate entry without noticing,
    /// because its watch is stuck at an unreachable member. It then expects heartbeats that no
    /// leader sends.
    ///
    /// The real etcd client watches at all members. A simulated watch stays at one, which tests the
    /// election with staler data than it really gets.
    pub(super) fn has_missed_end_of_entry(&self, request: &Request) -> bool {
        let host = &self.hosts[request.host];
        let is_stranded = |watch: &Rc<Request>| {
            matches!(watch.call(), Call::WatchGroup { .. })
                && watch.via != host.member
                && !self.network.joined(request.host, watch.via)
        };
        let entry = entries::candidate_key(request.key(), &request.plan.identity.value());
        let process = host.process.as_ref().filter(|_| self.is_etcd());
        process.is_some_and(|process| process.pending.iter().any(is_stranded))
            && !self.cluster.newest().has_key(&entry)
    }

    /// Returns the response to `request` if the etcd client produces it locally, without contacting
    /// etcd.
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

    /// Completes a watch after its etcd member has sent an event: the client reads the keys through
    /// the raft leader.
    pub(super) fn read_after_watch(&mut self, member: usize, request: &Rc<Request>) {
        let is_reached = |other: &usize| self.quorum(*other) && self.network.joined(member, *other);
        let asks =
            self.network.reaches_agent(request.host) && self.network.passes(request.host, member);
        match self
            .cluster
            .leader
            .filter(|leader| asks && is_reached(leader))
        {
            Some(leader) => {
                let read = request::read(&self.cluster.servers[leader].store, request);
                self.answer(leader, request, read, Duration::ZERO);
            }
            None => self.schedule_timeout(request),
        }
    }

    /// Returns whether the sender of `request` rejects the response, because it first talked to a
    /// cluster with another id. The store executes the request regardless.
    pub(super) fn is_of_another_cluster(&mut self, request: &Request) -> bool {
        let (id, process) = (self.cluster.id, self.hosts[request.host].process.as_mut());
        process.is_some_and(|process| {
            process.number == request.process && *process.cluster.get_or_insert(id) != id
        })
    }

    /// Returns whether a host's daemon is bound to a cluster id that no longer exists.
    pub(super) fn is_stranded(&self, host: usize) -> bool {
        let first = self.hosts[host]
            .process
            .as_ref()
            .and_then(|process| process.cluster);
        first.is_some_and(|id| id != self.cluster.id)
    }

    /// Returns whether `command` needs space while etcd's quota is exhausted. etcd then rejects
    /// most such commands, and executes the others but still reports a failure.
    pub(super) fn lacks_space(&self, command: &Command) -> bool {
        self.cluster.no_space > 0 && command.needs_space()
    }

    /// Ends the connections to a member, and with them its watches.
    pub(super) fn break_watches(&mut self, member: usize) {
        for watch in std::mem::take(&mut self.cluster.servers[member].watches) {
            self.refuse(&watch.request);
        }
    }

    /// Simulates an etcd bug: a former raft leader that resumes after a freeze revokes the leases
    /// that have expired by its own timers, although they were renewed since. Versions before
    /// 3.4.31 and 3.5.13 do so about half of the time.
    pub(super) fn revoke_after_stall(&mut self, member: usize) {
        let server_state = &mut self.cluster.servers[member];
        let over = server_state
            .timers
            .expired(server_state.clock_reads(self.now));
        if self.draw.bool() {
            return;
        }
        for session in over {
            if self.cluster.newest().has_session(&session) {
                self.tally.saw("live leases revoked after a stall");
                self.submit_manually(Command::EndSession(session));
            }
        }
    }

    pub(super) fn let_others_write(&mut self) {
        self.submit_manually(Command::Etcd(etcd::Command::Elsewhere(100_000)));
    }

    /// Simulates an operator who overwrites one key of the lock, which detaches it from its etcd
    /// lease.
    pub(super) fn overwrite_key(&mut self, group: usize, key: LockKey) {
        self.groups[group].invariants.deleted(self.now);
        self.submit_manually(Command::Put(
            name(self.key_in_use(group), key),
            "by hand".to_owned(),
        ));
    }

    /// Simulates an operator who deletes some of a group's etcd keys.
    pub(super) fn delete_keys(&mut self, group: usize, keys: Keys) {
        let trigger = self.key_in_use(group);
        self.groups[group].invariants.deleted(self.now);
        let all = |prefix| Command::Etcd(etcd::Command::DeletePrefix(prefix));
        self.submit_manually(match keys {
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
