//! Pure: decides which VIPs a leader leaves off its interface (*withholds*) when another machine
//! has only some of the group's VIPs.
//!
//! A device that uses one VIP, such as a printer, must not keep the other VIPs from being served.
//! But such a device may really be an old leader that this process has never seen. So while another
//! machine has some VIPs, a leader adds only the VIPs for which its own probe went unanswered.
//!
//! Each new leader probes again. It also assumes that the conflicts which the previous leader
//! reported still exist, in case a reply to its probe is lost.

use alloc::collections::{BTreeMap, BTreeSet};
use core::net::IpAddr;

use crate::election::status::Occupant;

/// How many times per lock-delay, at most, the leader probes a VIP that it has not added because
/// another machine has it. The leader adds that VIP after `REPEATS + 1` unanswered probes in a row.
pub const REPEATS: u32 = 4;

/// The result of probing one VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// No machine replied.
    Silence,
    /// There was an ARP or NDP reply, but none to a ping. The sender is an ARP proxy, or has the
    /// VIP but drops pings.
    Claim,
    /// The machine with this MAC address has the VIP, and is not a known host of the group.
    UnknownHost([u8; 6]),
    /// The machine with this MAC address has the VIP, and is a known host of the group.
    Host([u8; 6]),
}

/// Returns the machines that have one of the probed VIPs. Machines that are not known hosts of the
/// group are included only if `counts_unknown_hosts` is true.
pub fn holders(
    replies: &[(IpAddr, Reply)],
    counts_unknown_hosts: bool,
) -> impl Iterator<Item = Occupant> {
    replies
        .iter()
        .filter_map(move |&(address, reply)| match reply {
            Reply::Host(mac) => Some(Occupant { address, mac }),
            Reply::UnknownHost(mac) => counts_unknown_hosts.then_some(Occupant { address, mac }),
            Reply::Silence | Reply::Claim => None,
        })
}

/// Returns whether other machines have all of the probed VIPs. Returns false if no VIP was probed.
pub(crate) fn are_all_held(replies: &[(IpAddr, Reply)]) -> bool {
    !replies.is_empty() && holders(replies, true).count() == replies.len()
}

/// Tracks which of a group's VIPs other machines have.
#[derive(Debug, Default)]
pub struct Duplicates {
    /// For each VIP that another machine has: that machine, and how many probes it has left
    /// unanswered since its last reply. Only probes sent since this host became the leader count.
    taken: BTreeMap<IpAddr, (Occupant, u32)>,
    /// The VIPs that this leader must not add, because another machine has them or may have them.
    /// `None` until the first probe after becoming the leader has finished.
    withheld: Option<BTreeSet<IpAddr>>,
}

impl Duplicates {
    /// Records the result of the probe before a takeover. Returns the machine, if any, whose reply
    /// keeps this host from taking the lock.
    pub(crate) fn before_lock(
        &mut self,
        replies: &[(IpAddr, Reply)],
        counts_unknown_hosts: bool,
    ) -> Option<Occupant> {
        let all_answer = replies.iter().all(|(_, reply)| *reply != Reply::Silence);
        let found = holders(replies, counts_unknown_hosts && all_answer).next();
        if self.has_probed() {
            // This host became the leader while its probe was still running, so the result may be
            // outdated. Record the conflicts that the probe found, but keep all known ones too.
            // Otherwise the leader might add a VIP that is in use.
            self.remember(replies);
        } else if found.is_some() || are_all_held(replies) {
            // The replying machine delays the takeover of the whole group, or has all of its VIPs.
            // The election handles that case and waits for the replies to stop, so no conflicts
            // need tracking per VIP.
            self.taken.clear();
        } else {
            self.remember(replies);
        }
        found
    }

    /// Records the result of a probe that this host sent as the leader. `lacking` lists the VIPs
    /// that are not up on this host.
    pub(crate) fn while_leading(&mut self, replies: &[(IpAddr, Reply)], lacking: &[IpAddr]) {
        for (address, _) in replies {
            if let Some((_, silences)) = self.taken.get_mut(address) {
                *silences += 1;
            }
        }
        // Record the VIPs that other machines have, so that the leader does not add them.
        //
        // Skip this if every probed VIP is in use and no conflict was known before. The leader
        // would then add no VIP at all, so an unknown machine could block the whole failover. The
        // leader adds the VIPs despite the conflict instead, as it does in a group with a single
        // VIP.
        if !self.taken.is_empty() || !are_all_held(replies) {
            self.remember(replies);
        }
        let withheld = self
            .withheld
            .get_or_insert_with(|| lacking.iter().copied().collect());
        self.taken
            .retain(|address, (_, silences)| *silences <= REPEATS && withheld.contains(address));
        let probed = BTreeSet::from_iter(replies.iter().map(|(address, _)| address));
        withheld.retain(|address| {
            let was_probed = probed.contains(address);
            self.taken.contains_key(address) || !was_probed && !self.taken.is_empty()
        });
    }

    /// On a standby, replaces the known address conflicts with those that the leader reports. Each
    /// is a VIP and the MAC address of another machine that also uses it.
    pub(crate) fn follow_leader(&mut self, reported: &[(IpAddr, [u8; 6])]) {
        if !self.has_probed() {
            let taken = reported
                .iter()
                .map(|&(address, mac)| (address, (Occupant { address, mac }, 0)));
            self.taken = taken.collect();
        }
    }

    /// Returns the duplicates that a leader reports: each VIP that another machine has, with that
    /// machine's MAC address.
    pub fn to_report(&self) -> impl Iterator<Item = (IpAddr, [u8; 6])> {
        self.taken
            .values()
            .map(|(occupant, _)| (occupant.address, occupant.mac))
    }

    /// Called when this host stops leading. Resets the probe results, so that it probes again when
    /// it next leads.
    pub(crate) fn end_tenure(&mut self) {
        self.withheld = None;
        for (_, silences) in self.taken.values_mut() {
            *silences = 0;
        }
    }

    /// Returns whether this host has finished a probe of the VIPs since it became the leader.
    pub(crate) const fn has_probed(&self) -> bool {
        self.withheld.is_some()
    }

    /// Returns the other machine because of which this leader must not add the VIP `address`, if
    /// there is one.
    ///
    /// Usually that machine has `address` itself. But once any conflict is known, the leader also
    /// holds back the VIPs that it has not probed yet. For those, the result is a machine that has
    /// a different VIP of the group.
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

    /// Parses one letter per VIP: `h` known host, `s` unknown machine, `c` only an ARP reply, `-`
    /// no reply, and `?` not probed.
    fn replies(text: &str) -> Vec<(IpAddr, Reply)> {
        let reply = |letter| match letter {
            'h' => Some(Reply::Host([1; 6])),
            's' => Some(Reply::UnknownHost([2; 6])),
            'c' => Some(Reply::Claim),
            '-' => Some(Reply::Silence),
            _ => None,
        };
        (0..)
            .zip(text.chars())
            .filter_map(|(number, letter)| Some((address(number), reply(letter)?)))
            .collect()
    }

    /// Records the leader's probes, given as space-separated `replies` strings. Returns one
    /// character for each of three VIPs: `+` if it may be added, and `.` if it is withheld.
    fn lead(duplicates: &mut Duplicates, requests: &str) -> String {
        let all = [0, 1, 2].map(address);
        for probe in requests.split(' ') {
            duplicates.while_leading(&replies(probe), &all);
        }
        String::from_iter(all.map(|address| duplicates.withholds(address).map_or('+', |_| '.')))
    }

    #[test]
    fn takeover_is_delayed_while_old_leader_may_still_have_the_vip() {
        for (probe, of_old_and_new_process) in [
            ("---", [false, false]),
            ("ccc", [false, false]),
            ("-s-", [false, false]),
            ("sh-", [true, true]),
            ("s", [false, true]),
            ("sc", [false, true]),
            ("ssssssss?", [false, true]),
        ] {
            let found = |is_new| Duplicates::default().before_lock(&replies(probe), is_new);
            let waits = [false, true].map(|is_new| found(is_new).is_some());
            assert_eq!(waits, of_old_and_new_process, "{probe}");
        }
    }

    #[test]
    fn leader_that_finds_an_address_conflict_adds_only_vips_whose_probes_went_unanswered() {
        for (before_lock, requests, added) in [
            ("", "--?", "+++"),
            ("", "cs-", "+.+"),
            ("", "-h?", "+.."),
            ("", "-s? ?s-", "+.+"),
            ("", "-s- ?s?", "+.+"),
            ("sss", "sss", "+++"),
            ("hh-", "---", "+++"),
            // In the remaining cases, a reply was lost, or the leader's probe could not be sent.
            ("-s-", "---", "+.+"),
            ("-s-", "sss", "..."),
            ("-s-", "???", "..."),
        ] {
            let mut duplicates = Duplicates::default();
            duplicates.before_lock(&replies(before_lock), false);
            let found = lead(&mut duplicates, requests);
            assert_eq!(found, added, "{before_lock}, {requests}");
        }
    }

    #[test]
    fn withheld_vip_is_added_only_after_consecutive_unanswered_probes() {
        let duplicates = &mut Duplicates::default();
        assert_eq!(lead(duplicates, "-s ?- ?- ?s ?- ?- ?- ?-"), "+..");
        duplicates.end_tenure();
        assert!(!duplicates.has_probed());
        assert_eq!(lead(duplicates, "-- ?- ?- ?-"), "+..");
        assert_eq!(lead(duplicates, "?-"), "+++");
    }

    #[test]
    fn new_leader_skips_vips_that_previous_leader_reported_as_duplicates() {
        for (of_leader, added) in [("-s-", "+.+"), ("---", "+++")] {
            let (leader, standby) = (&mut Duplicates::default(), &mut Duplicates::default());
            lead(leader, of_leader);
            standby.before_lock(&replies("--s"), false);
            standby.follow_leader(&Vec::from_iter(leader.to_report()));
            assert_eq!(lead(standby, "---"), added);
        }
    }
}
