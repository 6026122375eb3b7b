//! Pure: what follows when another machine has only some addresses of a group.
//!
//! A printer with one address must not keep the others from being served. But what looks like a printer may be an old
//! holder that this process has never met. So beside such a machine, a leader adds only what it has asked for in vain.
//! Every leader asks for itself. What its predecessor has reported counts like an answer, in case that one is lost.

use alloc::collections::{BTreeMap, BTreeSet};
use core::net::IpAddr;

use crate::election::status::Occupant;

/// How often a withheld address is asked for within a lock-delay, at most.
pub const REPEATS: u32 = 4;

/// What came back for an address that could be asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Nothing.
    Silence,
    /// Only ARP or NDP: from a proxy, or from a holder that drops pings on this network.
    Claim,
    /// The machine with this MAC has it, and is no known host.
    Stranger([u8; 6]),
    /// A known host has it.
    Host([u8; 6]),
}

/// Returns the machines that have an address, without the strangers unless they count.
pub fn holders(
    replies: &[(IpAddr, Reply)],
    counts_strangers: bool,
) -> impl Iterator<Item = Occupant> {
    replies
        .iter()
        .filter_map(move |&(address, reply)| match reply {
            Reply::Host(mac) => Some(Occupant { address, mac }),
            Reply::Stranger(mac) => counts_strangers.then_some(Occupant { address, mac }),
            Reply::Silence | Reply::Claim => None,
        })
}

/// Returns whether somebody has each address that was asked.
pub(crate) fn are_all_held(replies: &[(IpAddr, Reply)]) -> bool {
    !replies.is_empty() && holders(replies, true).count() == replies.len()
}

/// The addresses of one group that other machines have.
#[derive(Debug, Default)]
pub struct Duplicates {
    /// Who has each, and how many questions of this tenure it has left unanswered since.
    taken: BTreeMap<IpAddr, (Occupant, u32)>,
    /// What this leader must not add; `None` until its first question has ended.
    withheld: Option<BTreeSet<IpAddr>>,
}

impl Duplicates {
    /// Records the question before a takeover. Returns the machine that holds back the lock and the whole group.
    pub(crate) fn before_lock(
        &mut self,
        replies: &[(IpAddr, Reply)],
        counts_strangers: bool,
    ) -> Option<Occupant> {
        let all_answer = replies.iter().all(|(_, reply)| *reply != Reply::Silence);
        let found = holders(replies, counts_strangers && all_answer).next();
        if self.has_asked() {
            // A question that ends late must not free what a leader withholds.
            self.remember(replies);
        } else if found.is_some() || are_all_held(replies) {
            // The election decides about a whole group, and has its own wait for silence.
            self.taken.clear();
        } else {
            self.remember(replies);
        }
        found
    }

    /// Records a leader's question. `lacking` are the addresses that are not up on this host.
    pub(crate) fn while_leading(&mut self, replies: &[(IpAddr, Reply)], lacking: &[IpAddr]) {
        for (address, _) in replies {
            if let Some((_, silences)) = self.taken.get_mut(address) {
                *silences += 1;
            }
        }
        // A stranger with all addresses prevents no failover, as in a group of one.
        if !self.taken.is_empty() || !are_all_held(replies) {
            self.remember(replies);
        }
        let withheld = self
            .withheld
            .get_or_insert_with(|| lacking.iter().copied().collect());
        self.taken
            .retain(|address, (_, silences)| *silences <= REPEATS && withheld.contains(address));
        withheld.retain(|address| {
            let was_asked = replies.iter().any(|(asked, _)| asked == address);
            self.taken.contains_key(address) || !was_asked && !self.taken.is_empty()
        });
    }

    /// Replaces what this standby knows by what its leader reports.
    pub(crate) fn follow_leader(&mut self, reported: &[(IpAddr, [u8; 6])]) {
        if !self.has_asked() {
            let taken = reported
                .iter()
                .map(|&(address, mac)| (address, (Occupant { address, mac }, 0)));
            self.taken = taken.collect();
        }
    }

    /// Returns what a leader reports: each address that another machine has, with its MAC.
    pub fn to_report(&self) -> impl Iterator<Item = (IpAddr, [u8; 6])> {
        self.taken
            .values()
            .map(|(occupant, _)| (occupant.address, occupant.mac))
    }

    /// Makes the next tenure ask anew.
    pub(crate) fn end_tenure(&mut self) {
        self.withheld = None;
        for (_, silences) in self.taken.values_mut() {
            *silences = 0;
        }
    }

    /// Returns whether the first question of this tenure has ended.
    pub(crate) const fn has_asked(&self) -> bool {
        self.withheld.is_some()
    }

    /// Returns the machine because of which this leader does not add an address. It has another one if this was not asked.
    pub(crate) fn withholds(&self, address: IpAddr) -> Option<Occupant> {
        self.withheld.as_ref()?.get(&address)?;
        let taken = self.taken.get(&address).or(self.taken.values().next());
        taken.map(|(occupant, _)| *occupant)
    }

    fn remember(&mut self, replies: &[(IpAddr, Reply)]) {
        let found = holders(replies, true).map(|occupant| (occupant.address, (occupant, 0)));
        self.taken.extend(found);
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::String;
    use alloc::vec::Vec;

    use super::*;

    fn address(number: u8) -> IpAddr {
        [10, 0, 0, number].into()
    }

    /// A letter for each address: host, stranger, claim, `-` for silence, and `?` if it was not asked.
    fn replies(text: &str) -> Vec<(IpAddr, Reply)> {
        let reply = |letter| match letter {
            'h' => Some(Reply::Host([1; 6])),
            's' => Some(Reply::Stranger([2; 6])),
            'c' => Some(Reply::Claim),
            '-' => Some(Reply::Silence),
            _ => None,
        };
        (0..)
            .zip(text.chars())
            .filter_map(|(number, letter)| Some((address(number), reply(letter)?)))
            .collect()
    }

    /// Returns which of three addresses may be added after these questions.
    fn lead(duplicates: &mut Duplicates, questions: &str) -> String {
        let all = [0, 1, 2].map(address);
        for question in questions.split(' ') {
            duplicates.while_leading(&replies(question), &all);
        }
        String::from_iter(all.map(|address| duplicates.withholds(address).map_or('+', |_| '.')))
    }

    #[test]
    fn a_known_host_or_an_answer_for_all_holds_back_the_lock() {
        for (question, of_old_and_new_process) in [
            ("---", [false, false]),
            ("ccc", [false, false]),
            ("-s-", [false, false]),
            ("sh-", [true, true]),
            ("s", [false, true]),
            ("sc", [false, true]),
            ("ssssssss?", [false, true]),
        ] {
            let found = |is_new| Duplicates::default().before_lock(&replies(question), is_new);
            let waits = [false, true].map(|is_new| found(is_new).is_some());
            assert_eq!(waits, of_old_and_new_process, "{question}");
        }
    }

    #[test]
    fn beside_a_duplicate_only_what_was_asked_and_silent_is_added() {
        for (before_lock, questions, added) in [
            ("", "--?", "+++"),
            ("", "cs-", "+.+"),
            ("", "-h?", "+.."),
            ("", "-s? ?s-", "+.+"),
            ("", "-s- ?s?", "+.+"),
            ("sss", "sss", "+++"),
            ("hh-", "---", "+++"),
            // Answers were lost, or the question has failed.
            ("-s-", "---", "+.+"),
            ("-s-", "sss", "..."),
            ("-s-", "???", "..."),
        ] {
            let mut duplicates = Duplicates::default();
            duplicates.before_lock(&replies(before_lock), false);
            let found = lead(&mut duplicates, questions);
            assert_eq!(found, added, "{before_lock}, {questions}");
        }
    }

    #[test]
    fn a_withheld_address_needs_an_unbroken_silence() {
        let duplicates = &mut Duplicates::default();
        assert_eq!(lead(duplicates, "-s ?- ?- ?s ?- ?- ?- ?-"), "+..");
        duplicates.end_tenure();
        assert!(!duplicates.has_asked());
        assert_eq!(lead(duplicates, "-- ?- ?- ?-"), "+..");
        assert_eq!(lead(duplicates, "?-"), "+++");
    }

    #[test]
    fn a_successor_whose_ping_is_lost_goes_by_the_last_report() {
        for (of_leader, added) in [("-s-", "+.+"), ("---", "+++")] {
            let (leader, standby) = (&mut Duplicates::default(), &mut Duplicates::default());
            lead(leader, of_leader);
            standby.before_lock(&replies("--s"), false);
            standby.follow_leader(&Vec::from_iter(leader.to_report()));
            assert_eq!(lead(standby, "---"), added);
        }
    }
}
