//! Pure: blocking reads of the trigger key and of the keys below it.

use std::rc::Rc;
use std::time::Duration;

use super::{Event, World};
use crate::raft::{SERVERS, Watch};
use crate::reads::{self, WATCH_WAIT, has_changed};
use crate::request::{Request, read};

impl World<'_> {
    /// Sends a blocking read to a server. Any server answers it from what it knows.
    pub(super) fn watch(&mut self, request: Rc<Request>, index: u64) {
        let node = request.via;
        let near = (node < SERVERS).then_some(node);
        let server = near.or_else(|| {
            let first = self.draw.usize(..SERVERS);
            (first..first + SERVERS)
                .map(|server| server % SERVERS)
                .find(|server| self.nodes[*server].down == 0 && self.network.joined(node, *server))
        });
        let Some(server) = server else {
            self.schedule_timeout(&request);
            return;
        };
        self.watch_at(server, request, index);
    }

    /// Handles a blocking read on this server.
    pub(super) fn watch_at(&mut self, server: usize, request: Rc<Request>, index: u64) {
        let store = &self.cluster.servers[server].store;
        let is_news = match self.is_etcd() {
            // The etcd client begins with a read, and treats a lower index as a change too.
            true => reads::index(self.cluster.newest(), request.key(), request.call()) != index,
            false => has_changed(store, request.key(), request.call(), index),
        };
        if is_news {
            self.answer_watch(server, &request);
            return;
        }
        self.schedule_timeout(&request);
        let wait = WATCH_WAIT + WATCH_WAIT.mul_f64(self.draw.f64() / 16.0);
        let over = Rc::clone(&request);
        self.cluster.servers[server]
            .watches
            .push(Watch { request, index });
        let event = Event::WatchOver {
            server,
            request: over,
        };
        self.after(wait, event);
    }

    /// Answers a blocking read that has waited for its whole time without a change.
    pub(super) fn watch_over(&mut self, server: usize, request: &Rc<Request>) {
        if self.nodes[server].down > 0 || self.nodes[server].frozen > 0 {
            return;
        }
        let watches = &mut self.cluster.servers[server].watches;
        let before = watches.len();
        watches.retain(|watch| !Rc::ptr_eq(&watch.request, request));
        if watches.len() < before {
            let answer = read(&self.cluster.servers[server].store, request);
            self.answer(server, request, answer, Duration::ZERO);
        }
    }

    /// Answers the blocking reads for which there is a change, or with `all` every blocking read.
    pub(super) fn wake_watches(&mut self, server: usize, all: bool) {
        let server_state = &mut self.cluster.servers[server];
        if server_state.watches.is_empty() {
            return;
        }
        let (news, waiting): (Vec<Watch>, Vec<Watch>) = std::mem::take(&mut server_state.watches)
            .into_iter()
            .partition(|watch| {
                all || has_changed(
                    &server_state.store,
                    watch.request.key(),
                    watch.request.call(),
                    watch.index,
                )
            });
        server_state.watches = waiting;
        for watch in news {
            self.answer_watch(server, &watch.request);
        }
    }

    fn answer_watch(&mut self, server: usize, request: &Rc<Request>) {
        if self.is_etcd() {
            return self.read_after_watch(server, request);
        }
        let answer = read(&self.cluster.servers[server].store, request);
        self.answer(server, request, answer, Duration::ZERO);
    }
}
