//! Pure: how one address of another leader has answered this host, and who has answered for it.

use vip_core::election::peer::Reachability;
use vip_core::election::time::Timestamp;
use vip_core::vip::answer::{AnswerCount, Outcome};

use crate::status::verdict::network::Answerer;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AnswerRecord {
    pub(super) count: AnswerCount,
    /// The best answer to ARP or NDP from this leader.
    pub(super) best: Answerer,
    /// Whether no other machine has answered either. The address is then asked only once in a round.
    pub(super) is_alone: bool,
    /// The last answer, and until when it counts.
    last: Option<(Answerer, Timestamp)>,
}

impl AnswerRecord {
    /// Returns whether an answer to ARP or NDP counts. On some networks only a proxy ever answers, so its word is taken
    /// until the leader has answered itself.
    pub(super) fn accepts(&mut self, by: Answerer) -> bool {
        self.best = self.best.max(by);
        by == self.best
    }

    pub(super) fn add(
        &mut self,
        asked_at: Timestamp,
        answer: Result<(Answerer, Timestamp), Outcome>,
    ) {
        self.count
            .count(asked_at, answer.err().unwrap_or(Outcome::Answered));
        self.last = answer.ok().or(self.last);
    }

    pub(super) fn answerer(&self, now: Timestamp) -> Answerer {
        match (self.count.verdict(), self.last) {
            (Some(Reachability::Answers), Some((by, until))) if now < until => by,
            (_, _) => Answerer::Nobody,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Answerer::{Anybody, Host, Nobody};
    use super::*;

    #[test]
    fn a_proxy_counts_only_until_the_leader_has_answered_itself() {
        let mut record = AnswerRecord::default();
        let accepted = [Anybody, Host, Anybody, Host].map(|by| record.accepts(by));
        assert_eq!(accepted, [true, true, false, true]);
    }

    #[test]
    fn an_old_answer_counts_as_none() {
        let at = |seconds| Timestamp::from_boot(Duration::from_secs(seconds));
        let mut record = AnswerRecord::default();
        record.add(at(1), Ok((Host, at(7))));
        record.add(at(2), Err(Outcome::Missed));
        assert_eq!([6, 7].map(|now| record.answerer(at(now))), [Host, Nobody]);
    }
}
