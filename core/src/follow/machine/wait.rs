//! Pure: the wait of a new leader, after which no other host has a lease.
//!
//! Two things prolong another host's lease: a read of the key, and a 503 of this host's Patroni. The wait is a time in which
//! neither can have happened, so this host must see the key and its Patroni's answer both before and after the wait.
//!
//! Only the last read has to be a proof. The others may be *looks*, which can show an old state: a key that has had an index
//! by then, and has it at the proof, has not changed in between.

use crate::election::time::Timestamp;
use crate::follow::patroni::Answer;
use crate::follow::rules::Rule;
use crate::follow::terms::{LOCK_DELAY, Source, Terms};

#[derive(Debug)]
pub(super) struct Wait {
    /// `None` if there is no key, and this host was the last to have the address.
    index: Option<u64>,
    /// When the first read was sent, and when the last.
    pub(super) began: Timestamp,
    read_at: Timestamp,
    /// When the first proof was sent. A lease that is handed over counts from then.
    pub(super) proven: Option<Timestamp>,
    /// It ends with the last proof.
    pub(super) key: Span,
    /// Whether the key is still as it was during this host's last lease.
    pub(super) resumes: bool,
    patroni: Patroni,
    pub(super) question: u128,
    pub(super) ask_at: Timestamp,
}

/// A period in which a condition held: from the arrival of the first answer that showed it, to the sending of the last
/// request that showed it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) from: Timestamp,
    pub(super) to: Timestamp,
}

/// A read that has been answered.
#[derive(Clone, Copy)]
pub(super) struct Read {
    pub(super) sent: Timestamp,
    pub(super) is_proof: bool,
}

/// What this host's Patroni says.
#[derive(Clone, Copy, Debug)]
enum Patroni {
    /// Patroni is itself the source of the proofs, so it is not asked separately.
    NotAsked,
    /// It says 503, or has not been asked yet.
    Denies,
    /// It answers with this status, or not at all. When that changes, it may have said 503 in between.
    Agrees(Option<u16>, Span),
}

impl Wait {
    /// Begins with a read that was answered at `now`.
    pub(super) fn new(
        terms: &Terms,
        now: Timestamp,
        Read { sent, is_proof }: Read,
        index: Option<u64>,
        question: u128,
    ) -> Self {
        let asks = terms.source == Source::Key && terms.keeps(Rule::WaitNeedsOwnPatroni);
        Self {
            index,
            began: sent,
            read_at: sent,
            proven: is_proof.then_some(sent),
            resumes: false,
            key: Span {
                from: if terms.keeps(Rule::WaitCountsFromAnswer) {
                    now
                } else {
                    sent
                },
                to: if is_proof { sent } else { Timestamp::ZERO },
            },
            patroni: if asks {
                Patroni::Denies
            } else {
                Patroni::NotAsked
            },
            question,
            ask_at: now,
        }
    }

    /// Records another read. Returns `false` if the wait has to begin anew.
    pub(super) fn goes_on_with(
        &mut self,
        terms: &Terms,
        now: Timestamp,
        Read { sent, is_proof }: Read,
        index: Option<u64>,
    ) -> bool {
        // Patroni's answers have no index that shows what happened between two of them, and a restored store repeats old indexes.
        // A whole restore must not fit between two reads either, each of which may have been carried out at any time until its answer.
        let has_gap = terms.keeps(Rule::WaitHasNoGap)
            && (self.read_at + terms.longest_gap() < sent || self.read_at + LOCK_DELAY < now);
        self.read_at = sent;
        if is_proof {
            self.proven.get_or_insert(sent);
            self.key.to = match terms.keeps(Rule::WaitEndsWithLaterProof) {
                true => sent,
                false => now,
            };
        }
        let is_lax = !terms.keeps(Rule::WaitNeedsSameIndex) && self.has_key() == index.is_some();
        (self.index == index || is_lax) && !has_gap
    }

    pub(super) const fn has_key(&self) -> bool {
        self.index.is_some()
    }

    pub(super) const fn needs_own_patroni(&self) -> bool {
        !matches!(self.patroni, Patroni::NotAsked)
    }

    pub(super) fn hear_own_patroni(
        &mut self,
        now: Timestamp,
        sent: Timestamp,
        answer: Option<Answer>,
    ) {
        let status = answer.map(|it| it.status);
        self.patroni = match self.patroni {
            Patroni::NotAsked => Patroni::NotAsked,
            _ if sent < self.began || self.has_key() && answer.is_some_and(|it| it.says_no()) => {
                Patroni::Denies
            }
            Patroni::Agrees(last, span) if last == status => {
                Patroni::Agrees(status, Span { to: sent, ..span })
            }
            Patroni::Agrees(..) | Patroni::Denies => Patroni::Agrees(
                status,
                Span {
                    from: now,
                    to: sent,
                },
            ),
        };
    }

    /// Returns the wait so far; `None` while it does not run.
    pub(super) fn span(&self) -> Option<Span> {
        match self.patroni {
            Patroni::NotAsked => Some(self.key),
            Patroni::Denies => None,
            Patroni::Agrees(_, span) => Some(Span {
                from: span.from.max(self.key.from),
                to: span.to.min(self.key.to),
            }),
        }
    }
}
