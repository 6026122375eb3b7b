//! Pure: what a standby concludes from its questions for the addresses of its leader: whether they answer, and whether its
//! own port is the dead one.
//!
//! Nothing here prolongs a lease or shortens a wait. It only makes a host no candidate, a leader look at its own port, or a
//! voter stop vouching.

use alloc::vec;
use alloc::vec::Vec;
use core::net::IpAddr;

use super::answer::{AnswerCount, Outcome};
use super::survey::MOST_ADDRESSES;
use crate::election::peer::{Neighbours, Reachability};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// Who has answered for an address. The better proof is the greater one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Answerer {
    /// No machine.
    #[default]
    Nobody,
    /// A machine that is not known as a host of the group, such as a gateway with proxy ARP.
    Anybody,
    /// A host of the group, or the service behind the address.
    Host,
}

/// What the leader has written about itself.
#[derive(Clone, Debug, Default)]
pub struct LeaderReport {
    /// From which Ethernet addresses it answers.
    pub macs: Vec<[u8; 6]>,
    /// The addresses that it leaves to other machines.
    pub left_out: Vec<IpAddr>,
    /// Whether any machine answers it, if that is known.
    pub reaches_neighbour: Option<bool>,
}

/// One question for an address, and what has come back.
#[derive(Clone, Debug)]
pub struct Asked {
    /// Who led when it was sent.
    pub leader: SessionId,
    /// The position of the address in its group.
    pub number: usize,
    /// When it was sent.
    pub at: Timestamp,
    /// Until when an answer counts.
    pub counts_until: Timestamp,
    /// The machines that have answered by ARP or NDP; `None` if nobody could be asked.
    pub machines: Option<Vec<[u8; 6]>>,
    /// What the service behind the address has said, if it was asked.
    pub service: Option<Outcome>,
}

/// The addresses of one group, and which leader should have them.
#[derive(Debug, Default)]
pub struct LeaderWatch {
    addresses: Vec<IpAddr>,
    /// The last leader whose addresses were asked for, and how each has answered.
    leader: Option<SessionId>,
    records: Vec<Record>,
    /// Whether that leader still leads, as far as this host knows.
    is_followed: bool,
    reported: LeaderReport,
    finding: Option<(SessionId, Option<Reachability>)>,
    is_isolated: bool,
    is_missed: bool,
    /// Whether the first served address has ever answered this host. On some networks the hosts do not reach each other.
    has_answered: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    count: AnswerCount,
    /// The best answer to ARP or NDP from this leader. On some networks only a proxy ever answers, so its word is taken
    /// until the leader has answered itself.
    best: Answerer,
    /// Whether no other machine has answered either. The address is then asked only once in a round.
    is_alone: bool,
    /// The last answer, and until when it counts.
    last: Option<(Answerer, Timestamp)>,
}

impl LeaderWatch {
    /// Watches the first [`MOST_ADDRESSES`] addresses, once there is a leader to follow.
    pub fn new(addresses: impl Iterator<Item = IpAddr>) -> Self {
        Self {
            addresses: addresses.take(MOST_ADDRESSES).collect(),
            ..Self::default()
        }
    }

    /// Follows this leader from now on, or none. A standby that has to look again who leads pauses for a moment, and then goes
    /// on counting.
    pub fn follow(&mut self, leader: Option<&SessionId>) {
        if leader.is_some() && leader != self.leader.as_ref() {
            self.leader = leader.cloned();
            self.records = vec![Record::default(); self.addresses.len()];
        }
        self.is_followed = leader.is_some();
    }

    /// Forgets what was found of the last leader, if it has this name. Returns whether it has.
    pub fn forget(&mut self, name: &str) -> bool {
        let is_forgotten = self.leader.take_if(|last| last.as_str() == name).is_some();
        self.finding.take_if(|_| is_forgotten);
        is_forgotten
    }

    /// Returns the leader whose addresses have to be asked for.
    pub fn leader(&self) -> Option<&SessionId> {
        self.leader.as_ref().filter(|_| self.is_followed)
    }

    /// Records the newest report of the leader.
    pub fn hear_report(&mut self, report: LeaderReport) {
        // The leader may now answer from an Ethernet address that it does not report, as after a downgrade.
        if report.macs != self.reported.macs {
            self.records
                .iter_mut()
                .for_each(|it| it.best = Answerer::Nobody);
        }
        self.reported = report;
    }

    /// Returns whether the answer of this machine ends a question. A proxy may be the first to answer.
    pub fn is_enough(&self, mac: &[u8; 6]) -> bool {
        self.reported.macs.is_empty() || self.reported.macs.contains(mac)
    }

    /// Returns the numbers of the addresses that the leader should answer for: not those that it leaves to other machines.
    pub fn served(&self) -> impl Iterator<Item = usize> {
        let is_served = |number: &usize| !self.reported.left_out.contains(&self.addresses[*number]);
        (0..self.addresses.len()).filter(is_served)
    }

    /// Returns whether the next question for an address may decide that it is silent.
    pub fn is_in_doubt(&self, number: usize) -> bool {
        self.records[number].count.is_in_doubt()
    }

    /// Returns whether [`record`](Self::record) has to know if other machines answer, on the network of the first served address.
    pub fn needs_neighbours(&self, asked: &Asked) -> bool {
        self.leader() == Some(&asked.leader)
            && (self.may_be_cut_off(asked) || self.is_surprise(asked))
    }

    /// Records a question. Returns whether the election has to learn of the [`finding`](Self::finding).
    pub fn record(&mut self, asked: &Asked, neighbours: Option<Neighbours>) -> bool {
        // Another host may lead meanwhile, or none.
        if self.leader() != Some(&asked.leader) {
            return false;
        }
        let (found, has_others) = (
            self.found(asked),
            matches!(neighbours, Some(Neighbours::Others(_))),
        );
        let (may_be_cut_off, is_surprise) = (self.may_be_cut_off(asked), self.is_surprise(asked));
        let is_alone = may_be_cut_off && !has_others;
        let answer = if is_alone {
            Err(Outcome::Unknown)
        } else {
            self.answer(asked)
        };
        let record = &mut self.records[asked.number];
        // The question that finds a silence is not enough: this host's own port may have come back just after it.
        let stays_silent = matches!(record.count.verdict(), Some(Reachability::SilentSince(_)))
            && match found {
                Ok(proxy) => proxy < record.best,
                Err(_) => self.has_answered && has_others,
            };
        record
            .count
            .count(asked.at, answer.err().unwrap_or(Outcome::Answered));
        record.last = answer
            .ok()
            .map(|by| (by, asked.counts_until))
            .or(record.last);
        record.best = record.best.max(
            found
                .ok()
                .filter(|_| asked.service.is_none())
                .unwrap_or_default(),
        );
        record.is_alone = is_alone;
        let still_answers = record.count.verdict() == Some(Reachability::Answers);
        let was_troubled = self.is_isolated || self.is_missed;
        let is_first = self
            .served()
            .next()
            .is_none_or(|first| first == asked.number);
        if is_first {
            self.is_missed = is_surprise && still_answers && has_others || stays_silent;
            self.has_answered |= found.is_ok();
            // A few misses leave that as it is.
            if found != Err(Outcome::Missed) || may_be_cut_off {
                self.is_isolated = may_be_cut_off && self.shows_dead_port(neighbours);
            }
        }
        let counts = Vec::from_iter(self.served().map(|number| self.records[number].count));
        let verdict = AnswerCount::verdict_of(&counts).filter(|_| !counts.is_empty());
        let before = self.finding.replace((asked.leader.clone(), verdict));
        // An isolation is told in every round, because the election takes it only while it hears the leader.
        before != self.finding || is_first && (was_troubled || self.is_isolated || self.is_missed)
    }

    /// Returns whether that question contradicts the verdict, so that the next one should follow soon.
    pub fn asks_again(&self, asked: &Asked) -> bool {
        self.leader() == Some(&asked.leader) && self.records[asked.number].count.is_changing()
    }

    /// Returns the leader that was last asked for, and whether its addresses answer. That is not known while this host
    /// cannot ask, or is cut off itself.
    pub const fn finding(&self) -> Option<&(SessionId, Option<Reachability>)> {
        self.finding.as_ref()
    }

    /// Returns whether nobody answers this host on the network of the first served address, although somebody should.
    pub const fn is_isolated(&self) -> bool {
        self.is_isolated
    }

    /// Returns whether that address, which has answered before, has missed its last question while another machine answers.
    pub const fn is_missed(&self) -> bool {
        self.is_missed
    }

    /// Returns who has lately answered for all served addresses.
    pub fn answerer(&self, now: Timestamp) -> Answerer {
        let of = |record: &Record| match (record.count.verdict(), record.last) {
            (Some(Reachability::Answers), Some((by, until))) if now < until => by,
            (_, _) => Answerer::Nobody,
        };
        let records = self
            .served()
            .filter_map(|number| self.leader.as_ref().and(self.records.get(number)));
        records.map(of).min().unwrap_or_default()
    }

    /// Returns who has answered by ARP or NDP.
    fn found(&self, asked: &Asked) -> Result<Answerer, Outcome> {
        let is_served = self.served().any(|number| number == asked.number);
        match asked.machines.as_deref().filter(|_| is_served) {
            None => Err(Outcome::Unknown),
            Some([]) => Err(Outcome::Missed),
            Some(all) if all.iter().any(|mac| self.reported.macs.contains(mac)) => {
                Ok(Answerer::Host)
            }
            Some(_) => Ok(Answerer::Anybody),
        }
    }

    fn answer(&self, asked: &Asked) -> Result<Answerer, Outcome> {
        match (self.found(asked)?, asked.service) {
            (by, None) if by >= self.records[asked.number].best => Ok(by),
            (_, None) => Err(Outcome::Missed),
            (_, Some(Outcome::Answered)) => Ok(Answerer::Host),
            (_, Some(outcome)) => Err(outcome),
        }
    }

    fn may_be_cut_off(&self, asked: &Asked) -> bool {
        let record = &self.records[asked.number];
        self.found(asked) == Err(Outcome::Missed) && (record.is_alone || record.count.is_in_doubt())
    }

    /// Returns whether the first served address has missed a question, although it counts as answering.
    fn is_surprise(&self, asked: &Asked) -> bool {
        self.served().next() == Some(asked.number)
            && self.answer(asked) == Err(Outcome::Missed)
            && self.records[asked.number].count.verdict() == Some(Reachability::Answers)
    }

    /// Of two hosts that know no third machine, either may have the dead port. So that counts only if the leader reaches one.
    fn shows_dead_port(&self, neighbours: Option<Neighbours>) -> bool {
        match neighbours {
            Some(Neighbours::Nobody) => self.reported.reaches_neighbour != Some(false),
            Some(Neighbours::Alone) => self.reported.reaches_neighbour == Some(true),
            Some(Neighbours::Others(_) | Neighbours::LeaderHost) | None => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;
    use core::time::Duration;

    use super::*;

    const LEADER: [u8; 6] = [1; 6];

    fn at(second: u64) -> Timestamp {
        Timestamp::from_boot(Duration::from_secs(second))
    }

    fn watch(reaches_neighbour: Option<bool>) -> LeaderWatch {
        let mut watch = LeaderWatch::new([IpAddr::from([10, 0, 0, 9])].into_iter());
        watch.follow(Some(&SessionId::new("leader")));
        watch.hear_report(LeaderReport {
            macs: vec![LEADER],
            left_out: Vec::new(),
            reaches_neighbour,
        });
        watch
    }

    /// Asks once a second, and the `l`eader answers, a `p`roxy, or nobody. Returns what follows from each question: the
    /// address `a`nswers, is `m`issed or `s`ilent, the leader's port is `d`ead, this host is `i`solated, or `?`.
    fn play(watch: &mut LeaderWatch, answers: &str, neighbours: Neighbours) -> String {
        let conclude = |(second, answer)| {
            let machines = [('l', LEADER), ('p', [2; 6])].into_iter();
            let asked = Asked {
                leader: SessionId::new("leader"),
                number: 0,
                at: at(second),
                counts_until: at(second + 6),
                machines: Some(
                    machines
                        .filter(|it| it.0 == answer)
                        .map(|it| it.1)
                        .collect(),
                ),
                service: None,
            };
            let neighbours = watch.needs_neighbours(&asked).then_some(neighbours);
            watch.record(&asked, neighbours);
            match watch.finding().unwrap().1 {
                _ if watch.is_isolated() => 'i',
                Some(Reachability::SilentSince(_)) if watch.is_missed() => 'd',
                _ if watch.is_missed() => 'm',
                Some(Reachability::Answers) => 'a',
                Some(Reachability::SilentSince(_)) => 's',
                None => '?',
            }
        };
        (0..).zip(answers.chars()).map(conclude).collect()
    }

    #[test]
    fn the_neighbours_tell_whose_port_is_dead() {
        for (neighbours, leader_reaches_one, expected) in [
            (Neighbours::Others(at(0)), None, "ammmmsdsa"),
            (Neighbours::Nobody, None, "aaaaaiiaa"),
            (Neighbours::Nobody, Some(false), "aaaaa??aa"),
            (Neighbours::Alone, None, "aaaaa??aa"),
            (Neighbours::Alone, Some(true), "aaaaaiiaa"),
        ] {
            let found = play(&mut watch(leader_reaches_one), "l------ll", neighbours);
            assert_eq!(found, expected, "{neighbours:?}, {leader_reaches_one:?}");
        }
    }

    #[test]
    fn a_proxy_counts_only_until_the_leader_has_answered_itself() {
        let (watch, others) = (&mut watch(None), Neighbours::Others(at(0)));
        assert_eq!(play(watch, "pplplp", others), "aaamam");
        watch.hear_report(LeaderReport::default());
        assert_eq!(play(watch, "p", others), "a", "it has other MACs now");
    }

    #[test]
    fn only_an_address_that_has_answered_shows_a_dead_port() {
        let others = Neighbours::Others(at(0));
        assert_eq!(play(&mut watch(None), "-------", others), "????sss");
        assert_eq!(play(&mut watch(None), "lpppppp", others), "ammmmsd");
    }

    #[test]
    fn an_old_answer_counts_as_none() {
        let watch = &mut watch(None);
        play(watch, "l-", Neighbours::Alone);
        let answerers = [5, 6].map(|second| watch.answerer(at(second)));
        assert_eq!(answerers, [Answerer::Host, Answerer::Nobody]);
    }
}
