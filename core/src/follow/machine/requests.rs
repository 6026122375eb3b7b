//! Pure: when a follower sends its requests. No safety rule depends on this timing, only on which reads were looks.

use alloc::collections::BTreeSet;
use core::time::Duration;

use super::wait::Read;
use crate::election::time::Timestamp;
use crate::follow::terms::{Source, Terms};

/// The time between two questions for the lease, and the shortest time between two reads.
pub(super) const REPEAT: Duration = Duration::from_millis(20);

/// While a lease rests on the members' word, only the first read is a proof, the fourth, and every sixteenth. The looks in between
/// would show another leader.
const fn is_spare_proof(number: u32) -> bool {
    matches!(number, 1 | 4) || number.is_multiple_of(16)
}

#[derive(Debug, Default)]
pub(super) struct Requests {
    last_read: Option<Timestamp>,
    open_reads: u32,
    /// When those of them were sent that are looks.
    pub(super) looks: BTreeSet<Timestamp>,
    was_look: bool,
    /// How long the last read has taken.
    pub(super) took: Duration,
    /// How many reads in a row no lease has rested on.
    spare_reads: u32,
    is_hurried: bool,
    pub(super) patroni: Single,
    pub(super) network: Single,
}

/// When a kind of request is wanted.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    pub(super) from: Timestamp,
    pub(super) every: Duration,
    /// The end of a wait, which needs a request that is sent after it.
    pub(super) also_at: Option<Timestamp>,
}

/// How few reads a lease or a wait can do with.
#[derive(Clone, Copy)]
pub(super) struct Need {
    pub(super) every: Duration,
    /// Whether a lease may count from the next read.
    pub(super) proof: bool,
    /// Until when the lease rests on the members' word, and needs no proof.
    pub(super) spared_until: Option<Timestamp>,
}

impl Pace {
    fn after(self, last: Option<Timestamp>) -> Timestamp {
        let next = last.map(|last| {
            let extra = self.also_at.filter(|at| *at > last);
            extra.map_or(last + self.every, |at| at.min(last + self.every))
        });
        self.from.max(next.unwrap_or_default())
    }
}

/// A kind of request that is sent only when the previous one has ended.
#[derive(Debug, Default)]
pub(super) struct Single {
    last: Option<Timestamp>,
    pub(super) is_open: bool,
}

impl Single {
    pub(super) fn due_at(&self, pace: Option<Pace>) -> Option<Timestamp> {
        Some(pace.filter(|_| !self.is_open)?.after(self.last))
    }

    pub(super) const fn send(&mut self, now: Timestamp) {
        (self.last, self.is_open) = (Some(now), true);
    }
}

impl Requests {
    /// Asks for a read as soon as possible.
    pub(super) const fn hurry(&mut self) {
        self.is_hurried = true;
    }

    pub(super) fn send_read(&mut self, now: Timestamp, need: Need) {
        let is_spared = need.spared_until.is_some_and(|until| now < until);
        self.spare_reads = if is_spared {
            self.spare_reads.wrapping_add(1)
        } else {
            0
        };
        self.was_look = !self.is_hurried && (!need.proof || !is_spare_proof(self.spare_reads));
        self.looks.extend(self.was_look.then_some(now));
        (self.last_read, self.is_hurried) = (Some(now), false);
        self.open_reads += 1;
    }

    pub(super) fn read_ended(&mut self, sent: Timestamp, took: Option<Duration>) -> Read {
        self.open_reads = self.open_reads.saturating_sub(1);
        self.took = took.unwrap_or(self.took);
        let is_proof = !self.looks.remove(&sent);
        Read { sent, is_proof }
    }

    /// Returns when to read. On etcd each proof is a write to every member's disk, so the slower a store is, the less it is asked.
    pub(super) fn read_at(&self, terms: &Terms, pace: Pace, need: Need) -> Option<Timestamp> {
        let slow = match terms.source {
            Source::Key => (self.took * 2).min(need.every),
            Source::Patroni => Duration::ZERO,
        };
        let (every, spared_until) = match self.is_hurried {
            true => (REPEAT.max(slow / 4), None),
            false => (pace.every.max(slow), need.spared_until),
        };
        let spared = spared_until.zip(self.last_read);
        let pause = terms.seldom(false);
        let from = spared.map_or(pace.from, |(until, last)| until.min(last + pause));
        let pace = Pace {
            from: from.max(pace.from),
            every,
            // A look that was sent after the end of a wait does not end it.
            also_at: match self.last_read.filter(|_| self.was_look) {
                Some(look) => pace
                    .also_at
                    .map(|at| at.max(look + Duration::from_millis(1))),
                None => pace.also_at,
            },
        };
        (self.open_reads < terms.open_reads()).then(|| pace.after(self.last_read))
    }
}
