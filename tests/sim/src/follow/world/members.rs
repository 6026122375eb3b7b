//! Pure: models how a follower reads Patroni's member list, and what it saves for the next process.

use std::time::Duration;

use vip_core::follow::heartbeat::{PeerId, Roster};
use vip_core::follow::{self, Source};

use super::{Event, World};
use crate::follow::HOSTS;
use crate::follow::schedule::Fault;

/// The minimum time between two reads of the member list.
const MIN_PAUSE: Duration = Duration::from_millis(500);

/// What a follower knows of the cluster.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct List {
    pub(super) listed: [bool; HOSTS],
    /// For each host, whether it is or ever was on the member list.
    pub(super) known: [bool; HOSTS],
    pub(super) is_paused: bool,
}

/// The state that a follower saves in its runtime directory.
#[derive(Clone, Copy)]
pub(super) struct Memory {
    pub(super) at: Duration,
    pub(super) list: List,
    pub(super) was_holder: bool,
}

/// The scheduling state of a follower's reads of the member list.
#[derive(Default)]
pub(super) struct ListReads {
    not_before: Duration,
    due: Duration,
    is_open: bool,
    is_wanted: bool,
}

impl World<'_> {
    pub(super) fn list_of(&self, host: usize) -> Option<List> {
        self.hosts[host].process.as_ref()?.list
    }

    pub(super) fn knows(&self, host: usize, other: usize) -> bool {
        self.list_of(host).is_some_and(|list| list.known[other])
    }

    /// Schedules a read of the member list as soon as possible.
    pub(super) fn refresh(&mut self, host: usize) {
        if let Some(process) = &mut self.hosts[host].process
            && !std::mem::replace(&mut process.list_reads.is_wanted, true)
        {
            process.list_reads.due = process.list_reads.not_before.max(self.now);
            self.agenda
                .push(process.list_reads.due, Event::ReadList(host));
        }
    }

    pub(super) fn read_list(&mut self, host: usize) {
        let answers = !self.has(host, Fault::FollowerFrozen)
            && match self.schedule.source {
                Source::Key => self.follower_reaches_store(host),
                Source::Patroni => self.reaches_store(host) && self.patroni_runs(host),
            };
        let (at, is_paused) = (self.now + self.latency(host), self.is_on(Fault::Pause));
        let Some(process) = self.hosts[host]
            .process
            .as_mut()
            .filter(|process| !process.list_reads.is_open && process.list_reads.due <= self.now)
        else {
            return;
        };
        (process.list_reads.is_open, process.list_reads.is_wanted) = (true, false);
        let (listed, before) = (self.cluster.listed(), process.list.unwrap_or_default());
        let known = std::array::from_fn(|member| listed[member] || before.known[member]);
        let list = answers.then_some(List {
            listed,
            known,
            is_paused,
        });
        self.agenda
            .push(at, Event::Listed(host, process.number, list));
    }

    pub(super) fn finish_list_read(&mut self, host: usize, number: u64, list: Option<List>) {
        let list = list.filter(|_| !self.has(host, Fault::FollowerFrozen));
        let Some(process) = self.hosts[host]
            .process
            .as_mut()
            .filter(|process| process.number == number)
        else {
            return;
        };
        process.list = list.or(process.list);
        let pause = match self.schedule.source {
            _ if process.list.is_none_or(|list| !list.listed[host]) => MIN_PAUSE,
            _ if process.list_reads.is_wanted => Duration::ZERO,
            Source::Patroni if list.is_some() => Duration::from_secs(30),
            Source::Patroni | Source::Key => Duration::from_secs(5),
        };
        let not_before = self.now + MIN_PAUSE;
        process.list_reads = ListReads {
            not_before,
            due: not_before + pause,
            ..ListReads::default()
        };
        self.agenda
            .push(process.list_reads.due, Event::ReadList(host));
        self.send_list(host);
    }

    pub(super) fn send_list(&mut self, host: usize) {
        let Some(list) = self.list_of(host) else {
            return;
        };
        self.deliver(host, None, follow::Event::Paused(list.is_paused));
        let ids = |is_listed| {
            let others = (0..HOSTS).filter(|member| {
                *member != host && list.known[*member] && list.listed[*member] == is_listed
            });
            others.map(|member| PeerId(member as u64)).collect()
        };
        let roster = Roster {
            listed: ids(true),
            former: ids(false),
            has_us: list.listed[host],
            times: self.schedule.times(),
        };
        self.deliver(host, None, follow::Event::Roster(roster));
    }
}
