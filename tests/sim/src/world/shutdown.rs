//! Pure: models a clean host shutdown, which warns the leader of a coming quorum loss as
//! `src/setup/etcd_stop.rs` does.

use std::time::Duration;

use vip_core::election::candidate::QUORUM_ENDS;
use vip_core::election::lock::LockState;
use vip_store::entries;

use super::{Event, World};
use crate::raft::SERVERS;
use crate::replica::Command;
use crate::request::KEY;
use crate::trace::Who;

const WAIT_LIMIT: Duration = Duration::from_secs(8);
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// What a host that is shutting down waits for before it stops its store server.
#[derive(Clone, Copy, Debug)]
pub(super) enum Shutdown {
    /// Waiting for the host's daemon to exit.
    Daemon,
    /// Waiting for a leader that can be warned of the quorum loss.
    Leader { until: Duration },
    /// Waiting for the leader to acknowledge the quorum warning by deleting it.
    Answer { until: Duration },
}

impl World<'_> {
    pub(super) fn begin_shutdown(&mut self, host: usize) {
        self.end_shutdown(host);
        self.hosts[host].shutdown = Some(Shutdown::Daemon);
        self.request_stop(host);
        let pause = self.millis(5, 100);
        self.after(pause, Event::ShutDown { host });
    }

    pub(super) fn shut_down(&mut self, host: usize) {
        match self.next_wait(host) {
            Some(next) => {
                self.hosts[host].shutdown = Some(next);
                self.after(POLL_PAUSE, Event::ShutDown { host });
            }
            None => self.end_shutdown(host),
        }
    }

    /// Switches a host off if it is shutting down.
    pub(super) fn end_shutdown(&mut self, host: usize) {
        if self.hosts[host].shutdown.take().is_some() {
            self.trace
                .log(self.now, Who::Host(host), || "is off".to_owned());
            self.switch_off(host, true);
            self.reachability_changed();
        }
    }

    /// Writes the quorum warning, unless the request key is already in use. Returns whether it
    /// wrote the warning.
    pub(super) fn warn(&mut self, key: &str) -> bool {
        let request = entries::request_key(key);
        let is_free = !self.cluster.newest().has_key(&request);
        if is_free {
            self.submit_manually(Command::Put(request, QUORUM_ENDS.to_owned()));
        }
        is_free
    }

    fn next_wait(&mut self, host: usize) -> Option<Shutdown> {
        let wait = self.hosts[host].shutdown?;
        if self.hosts[host].process.is_some() {
            return Some(wait);
        }
        let is_up = |server: &usize| self.serves(*server) && self.network.joined(host, *server);
        // Stop waiting if the store is unreachable.
        self.cluster
            .leader
            .filter(|leader| is_up(leader) && self.quorum(*leader) && self.serves(host))?;
        match wait {
            Shutdown::Daemon if (0..SERVERS).filter(is_up).count() == SERVERS / 2 + 1 => {
                self.warn_leader(host, self.now + WAIT_LIMIT)
            }
            Shutdown::Leader { until } if self.now < until => self.warn_leader(host, until),
            Shutdown::Answer { until } if self.now < until => {
                self.cluster.newest().group(KEY).request.map(|_| wait)
            }
            Shutdown::Daemon | Shutdown::Leader { .. } | Shutdown::Answer { .. } => None,
        }
    }

    fn warn_leader(&mut self, host: usize, until: Duration) -> Option<Shutdown> {
        let (store, own) = (self.cluster.newest(), self.identity(host).value());
        let LockState::Held { value, .. } = store.lock(KEY).state else {
            let candidates = store.group(KEY).candidates;
            let has_successor = candidates.iter().any(|candidate| candidate.value != own);
            return has_successor.then_some(Shutdown::Leader { until });
        };
        (value != own).then(|| match self.warn(KEY) {
            true => Shutdown::Answer { until },
            false => Shutdown::Leader { until },
        })
    }
}
