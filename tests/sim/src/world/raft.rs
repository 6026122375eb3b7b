//! Pure: models replication, raft elections and session TTLs among the store's servers.

use std::rc::Rc;
use std::time::Duration;

use vip_core::election::call::FailureKind;
use vip_core::election::session::SessionId;
use vip_core::election::time::Timestamp;
use vip_store::Outcome;

use super::catalog::set_check;
use super::{Event, World};
use crate::etcd;
use crate::fault::Symptom;
use crate::raft::{Proposal, SERVERS};
use crate::replica::Command;
use crate::request::{self, CHECK, KEYS, MOVED_KEY, Request, SERF, failure};
use crate::store::Health;
use crate::trace::Who;

impl World<'_> {
    /// Sets up the servers, which know all nodes and their checks.
    pub(super) fn found_cluster(&mut self) {
        if self.is_etcd() {
            return;
        }
        for host in 0..self.hosts.len() {
            for check in [SERF, CHECK] {
                let command = set_check(host, check, Health::Passing);
                self.cluster.log.push(command);
            }
        }
        let upto = self.cluster.log.len();
        for server in &mut self.cluster.servers {
            server.catch_up(self.now, &self.cluster.log, upto);
        }
    }

    /// Returns whether a server reaches a majority of all servers, itself included.
    pub(super) fn quorum(&self, server: usize) -> bool {
        self.serves(server)
            && (0..SERVERS).any(|other| {
                other != server && self.serves(other) && self.network.joined(server, other)
            })
    }

    pub(super) fn serves(&self, server: usize) -> bool {
        self.nodes[server].down == 0 && self.nodes[server].frozen == 0
    }

    /// Proposes a command to a server that is, or believes itself to be, the raft leader. `asked`
    /// is the daemon's request, with the results of its earlier parts.
    pub(super) fn propose(
        &mut self,
        server: usize,
        command: Command,
        asked: Option<(Rc<Request>, Vec<Outcome>)>,
    ) {
        let at = self.cluster.servers[server].clock_reads(self.now);
        let admitted = if self.lacks_space(&command) && self.draw.u8(..4) > 0 {
            self.tally.saw("writes refused for lack of space");
            Err(FailureKind::Unavailable)
        } else {
            self.cluster.servers[server].store.admit(at, &command)
        };
        if let Err(kind) = admitted {
            if let Some((request, mut results)) = asked {
                results.push(Err(failure(kind)));
                self.propose_next_part(server, request, results);
            }
            return;
        }
        let taken = match self.draw.u8(..16) {
            0 => self.millis(1, 30),
            _ => Duration::from_micros(self.draw.u64(300..2_500)),
        };
        let commit = self.cluster.last_commit.max(self.now + taken);
        self.cluster.last_commit = commit;
        let (request, earlier) = asked.unzip();
        let proposal = Proposal {
            server,
            term: self.cluster.term,
            command,
            request,
            earlier: earlier.unwrap_or_default(),
        };
        self.at(commit, Event::Commit(Box::new(proposal)));
    }

    /// Handles a command that has had the time to reach a majority: carries it out, or puts it
    /// aside if its server no longer leads a majority.
    pub(super) fn commit(&mut self, proposal: Proposal) {
        let server = proposal.server;
        if proposal.term < self.cluster.first_term {
            if let Some(request) = &proposal.request {
                self.schedule_timeout(request);
            }
            return;
        }
        let leads = self.cluster.leader == Some(server) && self.cluster.term == proposal.term;
        if leads && self.quorum(server) {
            self.carry_out(proposal);
            return;
        }
        if let Some(request) = &proposal.request {
            self.schedule_timeout(request);
        }
        self.cluster.unreplicated.push(proposal);
    }

    fn carry_out(&mut self, proposal: Proposal) {
        let Some(leader) = self.cluster.leader else {
            return;
        };
        let Proposal {
            command,
            request,
            earlier: mut results,
            ..
        } = proposal;
        let asked = request
            .as_deref()
            .map(|request| (request, &request.parts[results.len()]));
        self.cluster.log.push(command.clone());
        let upto = self.cluster.log.len();
        if let Command::Restore(snapshot) = &command {
            self.before_restore(leader, snapshot);
        }
        if let Command::Etcd(etcd::Command::DeletePrefix(prefix)) = &command {
            self.before_list_is_deleted(leader, prefix);
        }
        if let Command::LoseData = &command {
            self.before_loss(leader);
        }
        let mut held = match command.is_transaction() {
            true => Vec::new(),
            false => self.holders(leader),
        };
        let server = &mut self.cluster.servers[leader];
        let ended = matches!(&command, Command::EndSession(id) if server.store.has_session(id));
        let reply = server.catch_up(self.now, &self.cluster.log, upto);
        held.retain(|(_, holder)| !server.store.has_session(holder));
        for (group, holder) in held {
            let cause = self.cause(&command, asked, &holder);
            if let Some(host) = self.sessions.owner(&holder) {
                self.groups[group].invariants.died(self.now, host, cause);
            }
        }
        let reply = reply.unwrap_or(Err(FailureKind::Unavailable));
        if let Some((request, part)) = asked {
            self.count(request, part, reply.is_ok(), ended);
        }
        self.trace.log(self.now, Who::Store, || {
            format!(
                "{} {command}: {}",
                self.cluster.servers[leader].store.count(),
                match &reply {
                    Ok(_) => "done".to_owned(),
                    Err(kind) => format!("{kind:?}"),
                }
            )
        });
        if let (Some(id), Ok(_), Some(request)) = (&command.created(), &reply, &request) {
            let server_state = &mut self.cluster.servers[leader];
            let local = server_state.clock_reads(self.now);
            // This cannot fail, because the session was just created.
            let _ = server_state
                .store
                .renew(&mut server_state.timers, local, id, &mut self.draw);
            self.schedule_ttl_check(leader);
            self.made(leader, id, request);
        }
        self.wake_watches(leader, false);
        for server in (0..SERVERS).filter(|server| *server != leader) {
            self.replicate(leader, server);
        }
        let goes_back = matches!(command, Command::Restore(_) | Command::LoseData);
        if goes_back && self.is_etcd() {
            for (group, key) in self.groups.iter_mut().zip(KEYS) {
                let index = self.cluster.servers[leader].store.lock(key).state.index();
                group.data_losses.push((self.now, index));
            }
            self.cluster.id = self.cluster.next_id;
            // An etcd restore stops every member, and restarts it with other data.
            (0..SERVERS).for_each(|member| self.break_watches(member));
            self.cluster.restart_from_log(self.now);
        } else if let Command::LoseData = command {
            self.cluster.restart_from_log(self.now);
        }
        if goes_back {
            // After a restore, the raft leader begins a new term.
            self.lead(leader);
        }
        if let Some(request) = request {
            if reply.is_err() && self.retries_creation(leader, &request) {
                return;
            }
            request.carried_out.set(true);
            let reply = reply.map_err(|kind| self.refine_failure_kind(leader, request.host, kind));
            let result = match self.lacks_space(&command) {
                true => Err(failure(FailureKind::Unavailable)),
                false => request::answer(&request, &request.parts[results.len()], &command, reply),
            };
            results.push(result);
            self.propose_next_part(leader, request, results);
        }
    }

    /// Returns the sessions that hold a lock, each with its group.
    fn holders(&self, server: usize) -> Vec<(usize, SessionId)> {
        let keys = (0..self.groups.len()).zip(KEYS).chain([(0, MOVED_KEY)]);
        let store = &self.cluster.servers[server].store;
        keys.filter_map(|(group, key)| Some((group, store.holder(key)?)))
            .collect()
    }

    /// Refines the failure `kind` as the real client does. A critical or missing check means an
    /// unhealthy service only if it is the service's own check, and it fails with output or was
    /// deregistered.
    fn refine_failure_kind(&self, server: usize, host: usize, kind: FailureKind) -> FailureKind {
        let symptom = self.hosts[host].check.symptom(self.now);
        let is_ill = self.check_at(server, host, CHECK) == Some(Health::Critical)
            && matches!(symptom, Some(Symptom::Loud | Symptom::Deregistered));
        if kind == FailureKind::CheckCritical && !is_ill {
            FailureKind::CheckPending
        } else if kind == FailureKind::CheckMissing
            && self.check_at(server, host, CHECK).is_none()
            && self.hosts[host].check.is_removed(self.now)
        {
            FailureKind::CheckRemoved
        } else {
            kind
        }
    }

    /// Renews a session on a server that leads, or believes that it leads.
    pub(super) fn renew(
        &mut self,
        server: usize,
        id: &SessionId,
        request: &Request,
    ) -> Result<(), FailureKind> {
        if self.sessions.is_elsewhere(id, request) {
            return Err(FailureKind::SessionGone);
        }
        let leads = self.cluster.leader == Some(server);
        let server_state = &mut self.cluster.servers[server];
        let local = server_state.clock.read(self.now).since_boot();
        server_state
            .store
            .renew(&mut server_state.timers, local, id, &mut self.draw)?;
        if leads {
            self.schedule_ttl_check(server);
            let store = &self.cluster.servers[server].store;
            let live = |id: &SessionId| store.has_session(id);
            self.sessions.taken_up(id, request.process, live);
            self.sessions.renewed(id, request.sent);
            self.count_sessions(server, id, request.host);
        } else {
            self.tally.saw("renewals by a deposed leader");
        }
        Ok(())
    }

    /// Schedules the next check of the TTLs, for when the first of them is over.
    pub(super) fn schedule_ttl_check(&mut self, server: usize) {
        let server_state = &mut self.cluster.servers[server];
        let Some(next) = server_state.timers.next() else {
            return;
        };
        let at = server_state
            .clock
            .when(Timestamp::from_boot(next))
            .max(self.now);
        if server_state.ttl_wake.is_none_or(|wake| at < wake) {
            server_state.ttl_wake = Some(at);
            self.at(at, Event::Ttl { server });
        }
    }

    pub(super) fn ttl(&mut self, server: usize) {
        let server_state = &mut self.cluster.servers[server];
        if server_state.ttl_wake != Some(self.now) {
            return;
        }
        server_state.ttl_wake = None;
        if self.cluster.leader != Some(server) || !self.serves(server) {
            return;
        }
        let server_state = &mut self.cluster.servers[server];
        let local = server_state.clock_reads(self.now);
        for id in server_state.timers.expired(local) {
            if self.cluster.servers[server].store.has_session(&id) {
                self.tally.saw("sessions ended by ttl");
                self.propose(server, Command::EndSession(id), None);
            }
        }
        self.schedule_ttl_check(server);
    }

    /// Sends a server the commands that are committed, if the leader reaches it.
    fn replicate(&mut self, leader: usize, server: usize) {
        let upto = self.cluster.log.len();
        if self.cluster.servers[server].applied >= upto || !self.network.passes(leader, server) {
            return;
        }
        let lag = if self.cluster.servers[server].lags > 0 {
            self.millis(200, 4_000)
        } else {
            match self.draw.u8(..16) {
                0 => self.millis(5, 300),
                _ => Duration::from_micros(self.draw.u64(200..20_000)),
            }
        };
        self.after(lag, Event::Apply { server, upto });
    }

    pub(super) fn apply(&mut self, server: usize, upto: usize) {
        if !self.serves(server) || self.cluster.leader == Some(server) {
            return;
        }
        let applied = self.cluster.servers[server].applied;
        if applied < upto {
            let restored = |command: &Command| matches!(command, Command::Restore(_));
            if self.cluster.log[applied..upto].iter().any(restored) {
                self.wake_watches(server, true);
            }
            self.cluster.servers[server].catch_up(self.now, &self.cluster.log, upto);
            self.wake_watches(server, false);
        }
    }

    /// Replicates the log if there is a leader with a majority, and otherwise schedules an
    /// election. Must be called whenever it changes which nodes reach each other.
    pub(super) fn reachability_changed(&mut self) {
        match self.cluster.leader {
            Some(leader) if self.quorum(leader) => {
                self.resolve_unreplicated();
                for server in 0..SERVERS {
                    if server != leader && self.serves(server) {
                        self.replicate(leader, server);
                    }
                }
            }
            Some(_) | None if !self.cluster.electing => {
                self.cluster.electing = true;
                let pause = self.millis(1_000, 4_000);
                self.after(pause, Event::Elect);
            }
            Some(_) | None => {}
        }
        for node in 0..self.hosts.len() {
            self.gossip_about(node);
        }
    }

    pub(super) fn elect(&mut self) {
        self.cluster.electing = false;
        if self
            .cluster
            .leader
            .is_some_and(|leader| self.quorum(leader))
            && self.draw.bool()
        {
            // The old raft leader regained its majority in time.
            return;
        }
        let first = self.draw.usize(..SERVERS);
        let candidate = (first..first + SERVERS)
            .map(|server| server % SERVERS)
            .find(|server| self.quorum(*server));
        match candidate {
            Some(server) => self.lead(server),
            None => {
                self.cluster.electing = true;
                let pause = self.millis(1_000, 2_000);
                self.after(pause, Event::Elect);
            }
        }
    }

    /// Makes a server the raft leader. It applies the whole log, and starts every TTL again.
    pub(super) fn lead(&mut self, server: usize) {
        if let Some(old) = self.cluster.leader.filter(|old| *old != server) {
            let doubt = self.millis(0, 1_500);
            self.cluster.servers[old].believes_until = self.now + doubt;
        }
        self.tally.saw("raft leader changes");
        self.trace.log(self.now, Who::Store, || {
            format!("server{server} is the new raft leader")
        });
        self.cluster.leader = Some(server);
        self.cluster.term += 1;
        let upto = self.cluster.log.len();
        let server_state = &mut self.cluster.servers[server];
        server_state.catch_up(self.now, &self.cluster.log, upto);
        server_state.believes_until = Duration::ZERO;
        let local = server_state.clock_reads(self.now);
        server_state.timers = server_state.store.timers(local, &mut self.draw);
        server_state.ttl_wake = None;
        self.allow_another_ttl();
        self.wake_watches(server, false);
        self.schedule_ttl_check(server);
        self.reachability_changed();
        for node in 0..self.hosts.len() {
            let pause = self.millis(100, 1_000);
            self.after(pause, Event::AntiEntropy { node });
            // The previous raft leader's last update of the node's health may have been lost.
            self.nodes[node].gossiping = false;
            self.nodes[node].alive = None;
            self.gossip_about(node);
        }
    }

    /// Decides on the commands that a leader accepted but could not replicate: each is carried out
    /// now or never.
    fn resolve_unreplicated(&mut self) {
        for proposal in std::mem::take(&mut self.cluster.unreplicated) {
            // Commands that no daemon requested, such as TTL expiries, are never dropped.
            if proposal.request.is_none() || self.draw.bool() {
                self.tally.saw("commands carried out late");
                // An agent whose report got no answer sends its present state again.
                if let Command::Consul(crate::store::Command::SetCheck { node, .. }) =
                    &proposal.command
                    && let Some(node) =
                        (0..self.hosts.len()).find(|host| crate::request::node(*host) == *node)
                {
                    self.after(Duration::from_secs(1), Event::AntiEntropy { node });
                }
                self.carry_out(proposal);
            }
        }
    }

    /// Sends a command to the raft leader from outside the simulated request path, as an operator
    /// would. Does nothing if the store has no quorum.
    pub(super) fn submit_manually(&mut self, command: Command) {
        if let Some(leader) = self.cluster.leader.filter(|leader| self.quorum(*leader)) {
            self.propose(leader, command, None);
        }
    }
}
