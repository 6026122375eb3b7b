//! Pure: evaluates a standby's probes of the leader's VIPs. If the probes go unanswered, either the
//! VIPs are unreachable or this host's own network port is dead, and this module tells the two
//! apart.
//!
//! Nothing here extends a lease or shortens a wait. The results can only make this host stop
//! competing for the lock, make the leader check its own port or hand over, or make this host stop
//! extending the leader's lease.

use alloc::vec;
use alloc::vec::Vec;
use core::net::IpAddr;

use super::holder_probe::MAX_ADDRESSES;
use super::reachability::{AnswerCount, Outcome};
use crate::election::peer::{HAND_OVER_AFTER, Neighbours, Reachability};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// Who answered a standby's probe of the leader's VIP. The variants are ordered: the later the
/// variant, the more surely the reply shows that the leader is reachable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Answerer {
    /// No machine has answered.
    #[default]
    NoMachine,
    /// A machine that is not known as a host of the group, such as a gateway with proxy ARP.
    UnknownHost,
    /// A host of the group, or the service that listens on the VIP.
    Host,
}

/// What the leader reports about its network in the store.
#[derive(Clone, Debug, Default)]
pub struct LeaderReport {
    /// The MAC addresses from which the leader answers for its VIPs.
    pub macs: Vec<[u8; 6]>,
    /// The VIPs that the leader has deliberately not added, for example because another machine has
    /// them.
    pub left_out: Vec<IpAddr>,
    /// Whether any machine on the network answers the leader, or `None` if that is unknown.
    pub reaches_neighbour: Option<bool>,
}

/// One probe of a VIP, and its result.
#[derive(Clone, Debug)]
pub struct ProbeRecord {
    /// The session of the host that led when the probe was sent.
    pub leader: SessionId,
    /// The index of the VIP within its group.
    pub number: usize,
    /// When the probe was sent.
    pub at: Timestamp,
    /// Until when a reply to this probe is considered recent.
    pub recent_until: Timestamp,
    /// The MAC addresses of the machines that replied by ARP or NDP. `None` if the probe could not
    /// be sent.
    pub machines: Option<Vec<[u8; 6]>>,
    /// Whether the service on the VIP responded, or `None` if the service was not probed.
    pub service: Option<Outcome>,
    /// Whether this host has shown that it is connected to this VIP's own network: the gateway
    /// replied or, without a gateway, both the leader's own IP and a third machine did. The caller
    /// checks that only if [`LeaderWatch::needs_neighbours`] asks for it.
    pub reaches_neighbour: bool,
}

/// A standby's record of whether the current leader's VIPs answer its probes.
#[derive(Debug, Default)]
pub struct LeaderWatch {
    addresses: Vec<IpAddr>,
    /// The last leader whose VIPs were probed. `records` has the results for each VIP.
    leader: Option<SessionId>,
    records: Vec<Record>,
    /// Whether `leader` still leads, as far as this host knows.
    is_followed: bool,
    reported: LeaderReport,
    finding: Option<(SessionId, Option<Reachability>)>,
    is_isolated: bool,
    is_missed: bool,
    /// Whether this host has ever had a reply when probing the leader's first VIP (in configuration
    /// order, skipping VIPs that the leader has not added). If not, silence is no sign of a fault,
    /// because on some networks the hosts cannot reach each other at all.
    has_answered: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    count: AnswerCount,
    /// Who has replied to ARP or NDP for this VIP under the current leader: the leader itself, only
    /// other machines, or nobody.
    ///
    /// Once the leader itself has replied, replies from other machines no longer show that the VIP
    /// is reachable. Until then they do, because on some networks only an ARP proxy ever replies.
    best: Answerer,
    /// Whether the VIP is silent and no other machine on the network answers either, so that this
    /// host may be the one that is cut off. The VIP is then probed only once per round.
    is_alone: bool,
    /// Whether the last reply for this VIP came from a host of the group or from an unknown
    /// machine, and when that information expires.
    last: Option<(Answerer, Timestamp)>,
    loss: Loss,
}

/// The evidence that a VIP has stopped answering ARP or NDP. Probes of the service play no part.
#[derive(Clone, Copy, Debug, Default)]
struct Loss {
    /// Whether the leader itself has replied for the VIP. A proxy's reply is not enough, because
    /// proxies often reply too late for a probe.
    has_leader_replied: bool,
    /// When the first probe of the current series without a reply from the leader was sent.
    missed_since: Option<Timestamp>,
    /// Whether that series has lasted for `HAND_OVER_AFTER`, and another machine replied at its
    /// last probe.
    is_confirmed: bool,
}

impl Loss {
    /// Records who replied to `probed`. `is_in_doubt` says whether the caller has had to check this
    /// host's own connection after a probe without any reply.
    fn record(
        &mut self,
        probed: &ProbeRecord,
        found: Result<Answerer, Outcome>,
        is_in_doubt: bool,
    ) {
        self.has_leader_replied |= found == Ok(Answerer::Host);
        let is_missed = match found {
            Ok(by) => by != Answerer::Host,
            // The time in which this host may itself have been cut off does not count.
            Err(outcome) => {
                outcome == Outcome::Missed && (probed.reaches_neighbour || !is_in_doubt)
            }
        };
        self.missed_since =
            (is_missed && self.has_leader_replied).then(|| self.missed_since.unwrap_or(probed.at));
        let is_long = |since| probed.at >= since + HAND_OVER_AFTER;
        self.is_confirmed =
            self.missed_since.is_some_and(is_long) && (found.is_ok() || probed.reaches_neighbour);
    }
}

impl LeaderWatch {
    /// Creates a watch for the first [`MAX_ADDRESSES`] VIPs. Probing begins once `follow` names a
    /// leader.
    pub fn new(addresses: impl Iterator<Item = IpAddr>) -> Self {
        Self {
            addresses: addresses.take(MAX_ADDRESSES).collect(),
            ..Self::default()
        }
    }

    /// Sets the leader whose VIPs are probed. `None` pauses the probes but keeps their results, so
    /// that a standby which briefly does not know the leader can continue where it left off.
    pub fn follow(&mut self, leader: Option<&SessionId>) {
        if leader.is_some() && leader != self.leader.as_ref() {
            self.leader = leader.cloned();
            self.records = vec![Record::default(); self.addresses.len()];
        }
        self.is_followed = leader.is_some();
    }

    /// Discards the results of probing the leader's VIPs, if they are for the leader with the
    /// session id `name`. Returns `true` if they were discarded.
    pub fn forget(&mut self, name: &str) -> bool {
        let is_forgotten = self.leader.take_if(|last| last.as_str() == name).is_some();
        self.finding.take_if(|_| is_forgotten);
        is_forgotten
    }

    /// Returns the leader whose VIPs should currently be probed, if any.
    pub fn leader(&self) -> Option<&SessionId> {
        self.leader.as_ref().filter(|_| self.is_followed)
    }

    /// Records the newest report of the leader.
    pub fn record_report(&mut self, report: LeaderReport) {
        // If the leader reports other MAC addresses than before, forget that it has replied in
        // person, so that a reply from any MAC address counts again. The leader may now use one
        // that it does not report, for example after a downgrade.
        if report.macs != self.reported.macs {
            for record in &mut self.records {
                (record.best, record.loss) = (Answerer::NoMachine, Loss::default());
            }
        }
        self.reported = report;
    }

    /// Returns whether a probe can stop waiting after a reply from this MAC address. If the
    /// leader's MAC addresses are known, the probe waits for one of them, because an ARP proxy may
    /// reply first.
    pub fn is_enough(&self, mac: &[u8; 6]) -> bool {
        self.reported.macs.is_empty() || self.reported.macs.contains(mac)
    }

    /// Returns the indexes of the VIPs that the leader should answer for. VIPs that the leader
    /// reports as deliberately not added are left out.
    pub fn served(&self) -> impl Iterator<Item = usize> {
        let is_served = |number: &usize| !self.reported.left_out.contains(&self.addresses[*number]);
        (0..self.addresses.len()).filter(is_served)
    }

    /// Returns whether one more unanswered probe would mark the VIP with this index as unreachable.
    pub fn is_in_doubt(&self, number: usize) -> bool {
        self.records[number].count.is_in_doubt()
    }

    /// Returns whether the VIP's failure to answer `probed` calls for a check of this host's own
    /// network connection. If so, the caller must probe the other machines on the network, and pass
    /// both results to [`record`](Self::record).
    ///
    /// If other machines answer, the fault is the leader's. If they do not, this host may be cut
    /// off. The check is needed when the leader's first VIP unexpectedly misses a probe, and when a
    /// VIP has missed enough probes to count as unreachable.
    pub fn needs_neighbours(&self, probed: &ProbeRecord) -> bool {
        self.leader() == Some(&probed.leader)
            && (self.may_be_cut_off(probed) || self.is_surprise(probed))
    }

    /// Records the result of a probe. Returns whether the election must be told the current
    /// [`finding`](Self::finding), which says whether the leader's VIPs are reachable.
    pub fn record(&mut self, probed: &ProbeRecord, neighbours: Option<Neighbours>) -> bool {
        // Ignore the probe if the leader has changed since it was sent.
        if self.leader() != Some(&probed.leader) {
            return false;
        }
        let (found, has_others) = (
            self.found(probed),
            matches!(neighbours, Some(Neighbours::Others(_))),
        );
        let (may_be_cut_off, is_surprise) = (self.may_be_cut_off(probed), self.is_surprise(probed));
        let is_alone = may_be_cut_off && !has_others;
        let answer = if is_alone {
            Err(Outcome::Unknown)
        } else {
            self.answer(probed)
        };
        let was_lost = self.is_lost();
        let record = &mut self.records[probed.number];
        record.loss.record(probed, found, may_be_cut_off);
        // Blame the leader's network connection only if the VIP was already considered unreachable
        // before this probe, and has missed this one too. The earlier probes alone prove nothing:
        // this host's own connection may have been down, and may only just have come back.
        let stays_silent = matches!(record.count.verdict(), Some(Reachability::SilentSince(_)))
            && match found {
                Ok(proxy) => proxy < record.best,
                Err(_) => self.has_answered && has_others,
            };
        record
            .count
            .count(probed.at, answer.err().unwrap_or(Outcome::Answered));
        record.last = answer
            .ok()
            .map(|by| (by, probed.recent_until))
            .or(record.last);
        record.best = record.best.max(
            found
                .ok()
                .filter(|_| probed.service.is_none())
                .unwrap_or_default(),
        );
        record.is_alone = is_alone;
        let still_answers = record.count.verdict() == Some(Reachability::Answers);
        let had_problem = self.is_isolated || self.is_missed;
        let is_first = self
            .served()
            .next()
            .is_none_or(|first| first == probed.number);
        if is_first {
            self.is_missed = is_surprise && still_answers && has_others || stays_silent;
            self.has_answered |= found.is_ok();
            // Decide again whether this host is cut off from the network. While only a few probes
            // in a row have gone unanswered, keep the previous conclusion, because so few prove
            // nothing.
            if found != Err(Outcome::Missed) || may_be_cut_off {
                self.is_isolated = may_be_cut_off && self.shows_dead_port(neighbours);
            }
        }
        let counts = Vec::from_iter(self.served().map(|number| self.records[number].count));
        let verdict = AnswerCount::verdict_of(&counts).filter(|_| !counts.is_empty());
        let before = self.finding.replace((probed.leader.clone(), verdict));
        // Notify the election of a change, and repeat the notification every round while a problem
        // lasts. The election may have ignored an earlier one: while it gets no heartbeats from the
        // leader, it discards reports that this host is cut off.
        before != self.finding
            || was_lost != self.is_lost()
            || is_first && (had_problem || self.is_isolated || self.is_missed)
    }

    /// Returns whether to probe the VIP again soon, because the last probe contradicts what was
    /// known. For example, a VIP that was reachable has just missed a probe.
    pub fn needs_another_probe(&self, probed: &ProbeRecord) -> bool {
        self.leader() == Some(&probed.leader) && self.records[probed.number].count.is_changing()
    }

    /// Returns the last leader whose VIPs were probed, and whether they are reachable. The
    /// reachability is `None` while this host cannot send probes, or is itself cut off.
    pub const fn finding(&self) -> Option<&(SessionId, Option<Reachability>)> {
        self.finding.as_ref()
    }

    /// Returns whether this host appears to be cut off: no machine answers on the network of the
    /// first VIP that the leader serves, although some machine should.
    pub const fn is_isolated(&self) -> bool {
        self.is_isolated
    }

    /// Returns whether the leader's network port is suspect: its first VIP used to answer but
    /// missed the last probe, while another machine on the network does answer.
    pub const fn is_missed(&self) -> bool {
        self.is_missed
    }

    /// Returns whether one of the leader's VIPs is *lost*: the leader has answered ARP or NDP for
    /// it, but has not done so for `HAND_OVER_AFTER`, while another machine on that VIP's network
    /// still answers.
    pub fn is_lost(&self) -> bool {
        let mut records = self.served().filter_map(|number| self.records.get(number));
        records.any(|record| {
            let is_silent = matches!(record.count.verdict(), Some(Reachability::SilentSince(_)));
            is_silent && record.loss.is_confirmed
        })
    }

    /// Returns who has recently answered for the leader's VIPs: a host of the group, an unknown
    /// machine, or nobody.
    ///
    /// With several VIPs, the worst result counts. For example, if a host answers for one VIP and
    /// nobody for another, the result is nobody.
    pub fn answerer(&self, now: Timestamp) -> Answerer {
        let of = |record: &Record| match (record.count.verdict(), record.last) {
            (Some(Reachability::Answers), Some((by, until))) if now < until => by,
            (_, _) => Answerer::NoMachine,
        };
        let records = self
            .served()
            .filter_map(|number| self.leader.as_ref().and(self.records.get(number)));
        records.map(of).min().unwrap_or_default()
    }

    /// Returns which kind of machine replied to the probe by ARP or NDP, or the probe's outcome if
    /// none did.
    fn found(&self, probed: &ProbeRecord) -> Result<Answerer, Outcome> {
        let is_served = self.served().any(|number| number == probed.number);
        match probed.machines.as_deref().filter(|_| is_served) {
            None => Err(Outcome::Unknown),
            Some([]) => Err(Outcome::Missed),
            Some(all) if all.iter().any(|mac| self.reported.macs.contains(mac)) => {
                Ok(Answerer::Host)
            }
            Some(_) => Ok(Answerer::UnknownHost),
        }
    }

    fn answer(&self, probed: &ProbeRecord) -> Result<Answerer, Outcome> {
        match (self.found(probed)?, probed.service) {
            (by, None) if by >= self.records[probed.number].best => Ok(by),
            (_, None) => Err(Outcome::Missed),
            (_, Some(Outcome::Answered)) => Ok(Answerer::Host),
            (_, Some(outcome)) => Err(outcome),
        }
    }

    fn may_be_cut_off(&self, probed: &ProbeRecord) -> bool {
        let record = &self.records[probed.number];
        self.found(probed) == Err(Outcome::Missed)
            && (record.is_alone || record.count.is_in_doubt())
    }

    /// Returns whether this probe is an unexpected miss: it was for the leader's first VIP, which
    /// is still considered reachable, and got no reply.
    fn is_surprise(&self, probed: &ProbeRecord) -> bool {
        self.served().next() == Some(probed.number)
            && self.answer(probed) == Err(Outcome::Missed)
            && self.records[probed.number].count.verdict() == Some(Reachability::Answers)
    }

    /// Returns whether this host's own network connection is to blame for a VIP that does not
    /// answer. `neighbours` is the result of probing the other machines on the network.
    ///
    /// If none of them answers either, this host is to blame, unless the leader reports that it
    /// reaches no machine. If this host knows no third machine to probe, either host may be the one
    /// that is cut off. This host is then blamed only if the leader reports that it reaches some
    /// machine.
    fn shows_dead_port(&self, neighbours: Option<Neighbours>) -> bool {
        match neighbours {
            Some(Neighbours::NoReplies) => self.reported.reaches_neighbour != Some(false),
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
        watch.record_report(LeaderReport {
            macs: vec![LEADER],
            left_out: Vec::new(),
            reaches_neighbour,
        });
        watch
    }

    /// Feeds one probe per second, which is answered by the leader (`l`), by a proxy (`p`), or not
    /// at all. Returns the state after each probe: `a` the VIP answers, `m` it has missed a probe,
    /// `s` it is unreachable, `d` the leader's port is dead, `i` this host is isolated, or `?`
    /// unknown.
    fn play(watch: &mut LeaderWatch, answers: &str, neighbours: Neighbours) -> String {
        let conclude = |(second, answer)| {
            let machines = [('l', LEADER), ('p', [2; 6])].into_iter();
            let probed = ProbeRecord {
                leader: SessionId::new("leader"),
                number: 0,
                at: at(second),
                recent_until: at(second + 6),
                machines: Some(
                    machines
                        .filter(|entry| entry.0 == answer)
                        .map(|entry| entry.1)
                        .collect(),
                ),
                service: None,
                reaches_neighbour: matches!(neighbours, Neighbours::Others(_)),
            };
            let neighbours = watch.needs_neighbours(&probed).then_some(neighbours);
            watch.record(&probed, neighbours);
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
    fn standby_uses_neighbour_replies_to_tell_whether_its_own_or_leaders_link_is_dead() {
        for (neighbours, leader_reaches_one, expected) in [
            (Neighbours::Others(at(0)), None, "ammmmsdsa"),
            (Neighbours::NoReplies, None, "aaaaaiiaa"),
            (Neighbours::NoReplies, Some(false), "aaaaa??aa"),
            (Neighbours::Alone, None, "aaaaa??aa"),
            (Neighbours::Alone, Some(true), "aaaaaiiaa"),
        ] {
            let found = play(&mut watch(leader_reaches_one), "l------ll", neighbours);
            assert_eq!(found, expected, "{neighbours:?}, {leader_reaches_one:?}");
        }
    }

    #[test]
    fn proxy_arp_reply_counts_as_reachable_only_until_leader_itself_has_replied() {
        let (watch, others) = (&mut watch(None), Neighbours::Others(at(0)));
        assert_eq!(play(watch, "pplplp", others), "aaamam");
        watch.record_report(LeaderReport::default());
        assert_eq!(play(watch, "p", others), "a", "it has other MACs now");
    }

    #[test]
    fn vip_that_never_answered_probes_is_not_reported_as_dead_link() {
        let others = Neighbours::Others(at(0));
        assert_eq!(play(&mut watch(None), "-------", others), "????sss");
        assert_eq!(play(&mut watch(None), "lpppppp", others), "ammmmsd");
    }

    #[test]
    fn vip_is_lost_only_if_leader_has_answered_and_another_machine_still_does() {
        let others = Neighbours::Others(at(0));
        for (answers, neighbours, is_lost) in [
            ("l--------", others, false),
            ("l---------", others, true),
            ("lppppppppp", others, true),
            ("l---------l", others, false),
            ("------------", others, false),
            ("p-----------", others, false),
            ("l-----------", Neighbours::NoReplies, false),
            ("l-----------", Neighbours::Alone, false),
        ] {
            let watch = &mut watch(None);
            play(watch, answers, neighbours);
            assert_eq!(watch.is_lost(), is_lost, "{answers}, {neighbours:?}");
        }
    }

    /// Records a probe that the leader answers by ARP or not at all, while a machine on the first
    /// VIP's network replies. Returns whether the VIP is then lost.
    fn is_lost_after(
        watch: &mut LeaderWatch,
        second: u64,
        service: Option<Outcome>,
        reaches_neighbour: bool,
    ) -> bool {
        let probed = ProbeRecord {
            leader: SessionId::new("leader"),
            number: 0,
            at: at(second),
            recent_until: at(second + 6),
            machines: Some(Vec::from_iter(service.map(|_| LEADER))),
            service,
            reaches_neighbour,
        };
        watch.record(&probed, Some(Neighbours::Others(at(second))));
        watch.is_lost()
    }

    #[test]
    fn silent_service_does_not_count_towards_loss_of_vip() {
        let watch = &mut watch(None);
        assert!(!(0..30).any(|second| is_lost_after(watch, second, Some(Outcome::Missed), true)));
        let lost_at = (30..60).find(|second| is_lost_after(watch, *second, None, true));
        assert_eq!(lost_at, Some(38));
    }

    #[test]
    fn time_without_reply_from_vips_own_network_does_not_count_towards_loss_of_vip() {
        let watch = &mut watch(None);
        is_lost_after(watch, 0, Some(Outcome::Answered), false);
        assert!(!(1..30).any(|second| is_lost_after(watch, second, None, false)));
        let lost_at = (30..60).find(|second| is_lost_after(watch, *second, None, true));
        assert_eq!(lost_at, Some(38));
        assert!(!is_lost_after(watch, 39, None, false));
    }

    #[test]
    fn expired_probe_reply_is_ignored() {
        let watch = &mut watch(None);
        play(watch, "l-", Neighbours::Alone);
        let answerers = [5, 6].map(|second| watch.answerer(at(second)));
        assert_eq!(answerers, [Answerer::Host, Answerer::NoMachine]);
    }
}
