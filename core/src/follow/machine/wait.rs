//! Pure: the wait of a newly chosen leader, after which no other host has a lease.
//!
//! Two things extend another host's lease: a read of the leader key, and a 503 from this host's
//! Patroni. The wait is a period in which neither can have happened. So this host must observe both
//! the key and its Patroni's response before and after that period.
//!
//! Only the last read has to be consistent. The others may be stale reads, which can show an old
//! state. If a stale read shows an index, and a later consistent read shows the same index, the key
//! has not changed in between.
//!
//! The wait can last up to Patroni's `ttl` minus `loop_wait` in three cases: the leader key of an
//! unreachable primary was deleted before it expired, both the follower and Patroni hang on the old
//! primary, or this follower started while a member was dead.

use crate::election::time::Timestamp;
use crate::follow::params::{FollowerParams, LOCK_DELAY, Source};
use crate::follow::patroni::Answer;
use crate::follow::rules::Rule;

#[derive(Debug)]
pub(super) struct Wait {
    /// The modify index of Patroni's leader key. If the reads go to Patroni's API instead of the
    /// store, this identifies when PostgreSQL was started.
    ///
    /// `None` if the key is missing. Patroni then has no leader, and only the host that last had
    /// the VIP waits to get it back.
    index: Option<u64>,
    /// When the wait's first read was sent. `read_at` is when its latest read was sent.
    pub(super) began: Timestamp,
    read_at: Timestamp,
    /// The send time of the first consistent read in this waiting period. If the old leader hands
    /// over its lease, the lease is counted from this time.
    pub(super) confirmed: Option<Timestamp>,
    /// The period in which the leader key is known to have been unchanged. It ends when the last
    /// consistent read was sent.
    pub(super) key: Span,
    /// Whether this host may renew its expired lease without waiting as a new leader would. True if
    /// Patroni's leader key is unchanged since that lease, so no other host can have led in
    /// between.
    pub(super) resumes: bool,
    patroni: Patroni,
    pub(super) request_id: u128,
    pub(super) request_at: Timestamp,
}

/// A period in which a condition held: from the arrival of the first response that showed it, to
/// the sending of the last request that showed it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) from: Timestamp,
    pub(super) to: Timestamp,
}

/// The send time of a completed read, and whether the read was consistent.
#[derive(Clone, Copy)]
pub(super) struct Read {
    pub(super) sent: Timestamp,
    pub(super) is_confirmation: bool,
}

/// What this host's Patroni has responded during the wait.
#[derive(Clone, Copy, Debug)]
enum Patroni {
    /// Patroni is not queried separately, because the reads already go to Patroni instead of the
    /// store.
    NotQueried,
    /// Patroni responds 503 ("not the leader"), or has not been queried during this wait yet.
    Denies,
    /// Patroni has responded with this HTTP status throughout the span, or not at all (`None`). If
    /// the status changes, the span restarts, because Patroni may have responded 503 ("not the
    /// leader") in between.
    Agrees(Option<u16>, Span),
}

impl Wait {
    /// Starts the waiting period that a new leader must complete before it adds the VIP. It is
    /// triggered by a check of who leads Patroni, whose response arrived at `now`.
    pub(super) fn new(
        params: &FollowerParams,
        now: Timestamp,
        Read {
            sent,
            is_confirmation,
        }: Read,
        index: Option<u64>,
        request_id: u128,
    ) -> Self {
        let queries_patroni =
            params.source == Source::Key && params.keeps(Rule::WaitNeedsOwnPatroni);
        Self {
            index,
            began: sent,
            read_at: sent,
            confirmed: is_confirmation.then_some(sent),
            resumes: false,
            key: Span {
                from: if params.keeps(Rule::WaitCountsFromAnswer) {
                    now
                } else {
                    sent
                },
                to: if is_confirmation {
                    sent
                } else {
                    Timestamp::ZERO
                },
            },
            patroni: if queries_patroni {
                Patroni::Denies
            } else {
                Patroni::NotQueried
            },
            request_id,
            request_at: now,
        }
    }

    /// Records another read. Returns `false` if the wait must restart, because the index has
    /// changed or the gap since the last read is too long.
    pub(super) fn goes_on_with(
        &mut self,
        params: &FollowerParams,
        now: Timestamp,
        Read {
            sent,
            is_confirmation,
        }: Read,
        index: Option<u64>,
    ) -> bool {
        // A new leader must see that it has led without a break before it adds the VIP. Two reads
        // with the same index prove that only if they are close together: Patroni's API has no real
        // index, and a store that was restored from a snapshot repeats old indexes. So restart the
        // wait after any gap that is long enough for a restore.
        //
        // Check the gap both up to the sending of this read and up to its response, because the
        // store may have served the read at any time in between.
        let has_gap = params.keeps(Rule::WaitHasNoGap)
            && (self.read_at + params.longest_gap() < sent || self.read_at + LOCK_DELAY < now);
        self.read_at = sent;
        if is_confirmation {
            self.confirmed.get_or_insert(sent);
            self.key.to = match params.keeps(Rule::WaitEndsWithLaterConfirmation) {
                true => sent,
                false => now,
            };
        }
        let is_lax = !params.keeps(Rule::WaitNeedsSameIndex) && self.has_key() == index.is_some();
        (self.index == index || is_lax) && !has_gap
    }

    pub(super) const fn has_key(&self) -> bool {
        self.index.is_some()
    }

    pub(super) const fn needs_own_patroni(&self) -> bool {
        !matches!(self.patroni, Patroni::NotQueried)
    }

    pub(super) fn record_own_patroni(
        &mut self,
        now: Timestamp,
        sent: Timestamp,
        answer: Option<Answer>,
    ) {
        let status = answer.map(|answer| answer.status);
        self.patroni = match self.patroni {
            Patroni::NotQueried => Patroni::NotQueried,
            _ if sent < self.began
                || self.has_key() && answer.is_some_and(|answer| answer.denies_leader()) =>
            {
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

    /// Returns the period that counts towards a new leader's wait before it adds the VIP.
    /// Throughout that period, Patroni's leader key was unchanged, and the local Patroni did not
    /// deny that it leads. A Patroni that fails to respond does not deny it.
    ///
    /// Returns `None` if no query of the local Patroni has completed during this wait, or if the
    /// leader key exists and the latest response was 503 ("not the leader").
    pub(super) fn span(&self) -> Option<Span> {
        match self.patroni {
            Patroni::NotQueried => Some(self.key),
            Patroni::Denies => None,
            Patroni::Agrees(_, span) => Some(Span {
                from: span.from.max(self.key.from),
                to: span.to.min(self.key.to),
            }),
        }
    }
}
