//! Pure: finds out in a few rounds of questions whether the kernel of another machine has an address of a group.
//!
//! The question is a ping, because proxies and switches answer ARP and NDP for machines that are gone. Usually nobody
//! replies, and that is all. A machine that does is an old holder only if two more things are true:
//!
//! - It answers ARP or NDP for the address. A server behind a load balancer has the address, but draws no clients.
//! - It replies for the own address of a known host, too, with the same MAC. That needs no daemon there, and no secret.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;
use core::net::IpAddr;

use super::duplicates::{Reply, are_all_held, holders};
use crate::election::status::Occupant;

/// How many addresses of a group are asked for at once.
pub const MOST_ADDRESSES: usize = 8;

/// How many machines are kept that answer one question.
pub const MOST_MACHINES: usize = 256;

/// The round by which a machine has to have answered both ways. A frame may be lost, or the address between two hosts.
const LAST_CHANCE: u32 = 3;

type Mac = [u8; 6];

/// How a machine has answered.
#[derive(Clone, Copy, Debug)]
pub enum Way {
    /// To the ping for a virtual IP.
    Ping,
    /// By ARP or NDP, for a virtual IP.
    Claim,
    /// To the ping for the own address of a known host.
    AsHost,
}

/// What a round asks for one address, besides its ping.
#[derive(Clone, Copy, Debug)]
pub struct SurveyQuestion {
    /// Whether to ask for it by ARP or NDP.
    pub asks_for_claim: bool,
    /// Whether to ping the known hosts on its interface.
    pub pings_hosts: bool,
}

/// One search for the holders of a group's addresses.
#[derive(Debug)]
pub struct Survey {
    all: Vec<Heard>,
    /// The machine that has held the group back so far.
    last: Option<Occupant>,
    rounds: u32,
    is_over: bool,
    /// Whether that machine has answered again, and counts as a host without another check.
    is_held_back: bool,
}

/// Who has answered for one address, in any round.
#[derive(Debug)]
struct Heard {
    address: IpAddr,
    is_asked: bool,
    by_ping: Vec<Mac>,
    by_claim: Vec<Mac>,
    as_host: Vec<Mac>,
}

impl Survey {
    /// Begins a survey of the first [`MOST_ADDRESSES`] addresses, which are numbered in this order.
    pub fn new(addresses: impl Iterator<Item = IpAddr>, last: Option<Occupant>) -> Self {
        let all = addresses.take(MOST_ADDRESSES).map(|address| Heard {
            address,
            is_asked: false,
            by_ping: Vec::new(),
            by_claim: Vec::new(),
            as_host: Vec::new(),
        });
        Self {
            all: all.collect(),
            last,
            rounds: 0,
            is_over: false,
            is_held_back: false,
        }
    }

    /// Returns the next question for each address, or `None` at the end. `may_recheck` says whether the network can bear
    /// another check of a machine that is known already.
    pub fn next_round(
        &mut self,
        may_recheck: impl FnOnce() -> bool,
    ) -> Option<Vec<SurveyQuestion>> {
        self.rounds += 1;
        self.is_held_back |= self.rounds == 2 && self.hears_last() && !may_recheck();
        if self.is_over || self.is_held_back {
            return None;
        }
        let mut doubtful = self.unconfirmed();
        if self.rounds > 1 && (doubtful.is_empty() || self.rounds > LAST_CHANCE) {
            self.is_over = true;
            doubtful = self.silent_beside_stranger()?;
        }
        let question = |heard: &Heard| SurveyQuestion {
            asks_for_claim: doubtful.contains(&heard.address),
            pings_hosts: !heard.by_ping.is_empty(),
        };
        Some(self.all.iter().map(question).collect())
    }

    /// Records that the question for an address could be sent.
    pub fn note_asked(&mut self, number: usize) {
        self.all[number].is_asked = true;
    }

    /// Records the answer of another machine to the questions for an address.
    pub fn hear(&mut self, number: usize, way: Way, mac: Mac) {
        let heard = &mut self.all[number];
        let machines = match way {
            Way::Ping => &mut heard.by_ping,
            Way::Claim => &mut heard.by_claim,
            Way::AsHost => &mut heard.as_host,
        };
        if machines.len() < MOST_MACHINES && !machines.contains(&mac) {
            machines.push(mac);
        }
    }

    /// Returns the reply for each address that could be asked.
    pub fn replies(&self) -> Vec<(IpAddr, Reply)> {
        if let Some(last) = self.last.filter(|_| self.is_held_back) {
            return vec![(last.address, Reply::Host(last.mac))];
        }
        let is_known = |mac: &Mac| self.all.iter().any(|heard| heard.as_host.contains(mac));
        let reply = |heard: &Heard| {
            let machines = heard.by_ping.iter().chain(&heard.by_claim);
            let holders = machines.filter(|mac| self.is_holder(mac));
            match holders.max_by_key(|mac| is_known(mac)) {
                Some(mac) if is_known(mac) => Reply::Host(*mac),
                Some(mac) => Reply::Stranger(*mac),
                None if heard.by_claim.is_empty() => Reply::Silence,
                None => Reply::Claim,
            }
        };
        let asked = self.all.iter().filter(|heard| heard.is_asked);
        asked.map(|heard| (heard.address, reply(heard))).collect()
    }

    fn hears_last(&self) -> bool {
        let has = |last: Occupant, heard: &Heard| {
            heard.address == last.address && heard.by_ping.contains(&last.mac)
        };
        self.last
            .is_some_and(|last| self.all.iter().any(|heard| has(last, heard)))
    }

    /// Returns whether a machine has answered both ways for some address. That tells for its others, where either is enough.
    fn is_holder(&self, mac: &Mac) -> bool {
        let mut all = self.all.iter();
        all.any(|heard| heard.by_ping.contains(mac) && heard.by_claim.contains(mac))
    }

    /// Returns one address for each machine that has only answered pings so far.
    fn unconfirmed(&self) -> BTreeSet<IpAddr> {
        let machines = self.all.iter().flat_map(|heard| &heard.by_ping);
        machines
            .filter(|mac| !self.is_holder(mac))
            .filter_map(|mac| self.all.iter().find(|heard| heard.by_ping.contains(mac)))
            .map(|heard| heard.address)
            .collect()
    }

    /// Returns the silent addresses if a stranger has others. They are about to be added, and that machine may have them,
    /// too, and drop their pings.
    fn silent_beside_stranger(&self) -> Option<BTreeSet<IpAddr>> {
        let found = self.replies();
        let has_only_strangers =
            holders(&found, true).next().is_some() && holders(&found, false).next().is_none();
        let silent = found.iter().filter(|(_, reply)| *reply == Reply::Silence);
        (has_only_strangers && !are_all_held(&found)).then(|| silent.map(|it| it.0).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MACHINE: Mac = [2; 6];

    /// Plays a survey beside one machine. A word for each address says how it answers: to `p`ings, by `c`laims, or as a `h`ost.
    /// Returns the replies and the number of rounds.
    fn survey(machine: &str, was_found: bool, may_recheck: bool) -> (Vec<Reply>, usize) {
        let ways = Vec::from_iter(machine.split(' '));
        let address = |number: usize| IpAddr::from([10, 0, 0, number as u8]);
        let last = was_found.then_some(Occupant {
            address: address(0),
            mac: MACHINE,
        });
        let (mut survey, mut rounds) = (Survey::new((0..ways.len()).map(address), last), 0);
        while let Some(questions) = survey.next_round(|| may_recheck) {
            rounds += 1;
            for (number, question) in questions.into_iter().enumerate() {
                survey.note_asked(number);
                for (letter, way, is_asked) in [
                    ('p', Way::Ping, true),
                    ('c', Way::Claim, question.asks_for_claim),
                    ('h', Way::AsHost, question.pings_hosts),
                ] {
                    if is_asked && ways[number].contains(letter) {
                        survey.hear(number, way, MACHINE);
                    }
                }
            }
        }
        (
            survey.replies().into_iter().map(|it| it.1).collect(),
            rounds,
        )
    }

    #[test]
    fn a_holder_answers_both_ways_and_a_host_also_for_its_own_address() {
        let (silence, host, stranger) = (
            Reply::Silence,
            Reply::Host(MACHINE),
            Reply::Stranger(MACHINE),
        );
        for (what, machine, replies, rounds) in [
            ("nobody", "-", vec![silence], 1),
            ("a proxy", "c", vec![silence], 1),
            ("a server behind a balancer", "ph", vec![silence], 3),
            ("an old holder", "pch", vec![host], 2),
            ("one with two addresses", "pch p", vec![host, host], 2),
            ("a stranger", "pc", vec![stranger], 2),
            ("a printer", "pc -", vec![stranger, silence], 3),
            (
                "one that drops some pings",
                "pc c",
                vec![stranger, stranger],
                3,
            ),
        ] {
            assert_eq!(survey(machine, false, true), (replies, rounds), "{what}");
        }
    }

    #[test]
    fn what_has_held_the_group_back_counts_as_a_host_until_it_is_checked_again() {
        assert_eq!(survey("pc", true, false), (vec![Reply::Host(MACHINE)], 1));
        assert_eq!(
            survey("pc", true, true),
            (vec![Reply::Stranger(MACHINE)], 2)
        );
        assert_eq!(survey("-", true, false), (vec![Reply::Silence], 1));
    }
}
