//! Pure: models the probe by which a host checks who has the VIP, and records what that probe could
//! have detected when the host added the VIP.

use std::net::IpAddr;
use std::time::Duration;

use vip_core::election::machine::HOLDER_ANSWER_TIME;
use vip_core::election::rules::Rule;
use vip_core::election::session::SessionId;
use vip_core::vip::duplicates::Reply;
use vip_core::vip::holder_probe::{HolderProbe, ReplyKind};
use vip_core::vip::other_machines::HolderProbeParams;

use super::second_address::SECOND_ADDRESS;
use super::unknown_hosts::{UNKNOWN_HOST, occupant};
use super::{Event, World};
use crate::group::{self, Seat};
use crate::invariants::Violation;
use crate::network::NODES;
use crate::rules::ModelRule;
use crate::trace::Who;

/// The duration of one round of probes for the VIP's holder.
pub(super) const ROUND: Duration = HOLDER_ANSWER_TIME;

/// The reason why a probe could not detect that another host has the VIP.
#[derive(Clone, Copy, Debug)]
pub(super) enum Hidden {
    /// The two hosts could not reach each other.
    Cut,
    /// The probe or its reply was lost or late.
    Lost,
    /// The other host did not have the VIP yet.
    LaterCause,
    /// The new leader runs an older elector that sends no probes.
    OtherElector,
    /// The new leader got the lock by a handover, and so continues an overlap that was already
    /// checked.
    HandedOver,
    /// The new leader knows its group's addresses, but has never heard from the other host, and so
    /// treats it as a machine outside the group.
    NeverMet,
}

impl Hidden {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Cut => "a cut",
            Self::Lost => "a lost question",
            Self::LaterCause => "a later cause",
            Self::OtherElector => "another elector",
            Self::HandedOver => "a handover",
            Self::NeverMet => "a host never met",
        }
    }
}

/// Which other VIP holders a host's probe could have detected at the time `at`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sight {
    pub(super) at: Duration,
    /// For each host: why a probe could not detect it, or `None` if its kernel would have replied.
    pub(super) hidden: [Option<Hidden>; NODES],
}

impl World<'_> {
    /// Sends a host's probe for the VIP's holder. Kernels reply regardless of their daemons' state.
    /// If `hosts` is given, only replies from those hosts are relevant.
    pub(super) fn probe_for_holder(&mut self, seat: Seat, hosts: Option<Vec<IpAddr>>) {
        let mut sight = self.sight(seat);
        let mut heard = vec![(
            self.address_of(seat),
            self.ping_and_record_losses(seat, &mut sight),
        )];
        for other in heard[0]
            .1
            .iter()
            .filter(|machine| **machine != UNKNOWN_HOST)
        {
            let counts = hosts
                .as_ref()
                .is_none_or(|addresses| addresses.contains(&group::address(*other).ip()));
            if sight.hidden[*other].is_some() {
                continue;
            } else if counts {
                self.lost_leader_answered();
            } else if self.hosts[seat]
                .election
                .as_ref()
                .is_some_and(|election| !election.has_heartbeat_from[*other])
                && self.hosts[seat.host].plan.peer_interval.is_some()
            {
                sight.hidden[*other] = Some(Hidden::NeverMet);
            }
        }
        if self.schedule.surroundings.has_second_address {
            heard.push((SECOND_ADDRESS, self.ping_second_address(seat, ROUND)));
        }
        self.hosts[seat].holder_probe = Some(sight);
        let Some(election) = &mut self.hosts[seat].election else {
            return;
        };
        election.probe = None;
        let params = election
            .others
            .holder_probe_params(hosts, election.machine.hosts_if_duplicates());
        let (asked, (replies, took)) =
            (self.now, self.run_holder_probe(seat, &heard, &params.hosts));
        self.trace.log(self.now, Who::Seat(seat), || {
            format!("asks for the holder, {params:?}: {replies:?}")
        });
        self.after(
            took,
            Event::HolderAnswer {
                seat,
                asked,
                params,
                replies,
            },
        );
    }

    /// Returns the machines that reply to a host's ping for the first VIP.
    pub(super) fn ping_first_address(&mut self, seat: Seat) -> Vec<usize> {
        self.ping_and_record_losses(seat, &mut self.sight(seat))
    }

    fn ping_and_record_losses(&mut self, seat: Seat, sight: &mut Sight) -> Vec<usize> {
        let mut machines = self.ping_foreign_holders(seat);
        for other in self.seats_of(seat.group).filter(|other| *other != seat) {
            if sight.hidden[other.host].is_some() {
                continue;
            }
            match self.network.transit(&mut self.draw) {
                Some(transit) if transit <= ROUND => machines.push(other.host),
                Some(_) | None => sight.hidden[other.host] = Some(Hidden::Lost),
            }
        }
        machines
    }

    /// Runs the production `HolderProbe`, which probes VIPs in rounds, and returns its replies and
    /// duration. `heard` lists, for each VIP, the machines that reply to the first ping; they reply
    /// to all later probes too.
    pub(super) fn run_holder_probe(
        &self,
        seat: Seat,
        heard: &[(IpAddr, Vec<usize>)],
        hosts: &[IpAddr],
    ) -> (Vec<(IpAddr, Reply)>, Duration) {
        let pings_hosts = self.game.broken_in_model != Some(ModelRule::OldHolderIsRecognised);
        let (mut holder_probe, mut rounds) =
            (HolderProbe::new(heard.iter().map(|reply| reply.0), None), 0);
        while let Some(probes) = holder_probe.next_round(|| true) {
            rounds += 1;
            for (number, (probe, (_, machines))) in probes.iter().zip(heard).enumerate() {
                holder_probe.record_sent(number);
                for &machine in machines {
                    let is_host =
                        machine != UNKNOWN_HOST && hosts.contains(&group::address(machine).ip());
                    for (way, answers) in [
                        (ReplyKind::Ping, true),
                        (ReplyKind::Claim, probe.requests_claim),
                        (
                            ReplyKind::AsHost,
                            probe.pings_hosts && pings_hosts && is_host,
                        ),
                    ] {
                        if answers {
                            holder_probe.record_reply(number, way, occupant(machine).mac);
                        }
                    }
                }
            }
        }
        (
            holder_probe.replies(),
            self.hosts[seat.host].clock.lasts(ROUND * rounds),
        )
    }

    /// Delivers the result of a probe for the VIP's holder, unless the daemon has sent another
    /// probe since.
    pub(super) fn holder_answered(
        &mut self,
        seat: Seat,
        asked: Duration,
        params: &HolderProbeParams,
        replies: &[(IpAddr, Reply)],
    ) {
        let requested_at = self.hosts[seat.host].clock.read(asked);
        let seat_state = &mut self.hosts[seat];
        let Some(election) = seat_state
            .election
            .as_mut()
            .filter(|_| seat_state.holder_probe.is_some_and(|last| last.at == asked))
        else {
            return;
        };
        let found = election.others.old_holder(params, replies);
        if let Some(occupant) = found {
            self.tally.saw("old holders that answered");
            election.found_holder = Some((occupant.mac[5].into(), asked));
        }
        election.holder_answer = Some((requested_at, found));
        if found.is_some() {
            self.record_conflicting_host(seat, "rivals heard by a question");
        }
        self.pump(seat.host);
    }

    /// Records a handover that was carried out.
    pub(super) fn handed_over(&mut self, giver: Seat, successor: &SessionId) {
        // The previous leader has removed its VIP, so its earlier replies to probes are explained.
        for seat in Vec::from_iter(self.seats_of(giver.group)) {
            if let Some(election) = &mut self.hosts[seat].election {
                election
                    .found_holder
                    .take_if(|(host, _)| *host == giver.host);
            }
        }
        // A host that has probed since it last led held only the lock, not the VIP, so its
        // successor is not recorded. A first leader also probes while it leads.
        let state = &self.hosts[giver];
        if state
            .holder_probe
            .is_none_or(|probe| probe.at < state.led_until)
        {
            self.groups[giver.group].successors.push(successor.clone());
        }
    }

    /// Records what a new leader's probe could have detected, and checks that the leader waited
    /// long enough after a reply.
    pub(super) fn take_address(&mut self, seat: Seat, session: Option<&SessionId>) {
        let successors = &mut self.groups[seat.group].successors;
        let is_handed_over = successors
            .extract_if(.., |pending| Some(&*pending) == session)
            .count()
            > 0;
        let seat_state = &mut self.hosts[seat];
        let found = seat_state
            .election
            .as_mut()
            .and_then(|election| election.found_holder.take());
        let longest = self.schedule.longest_lock_delay();
        let probe = seat_state
            .holder_probe
            .take()
            .filter(|asked| seat_state.granted <= asked.at + longest);
        if self.has_address(seat) {
            return;
        }
        let mut sight = self.sight(seat);
        for (other, hidden) in sight.hidden.iter_mut().enumerate() {
            *hidden = match probe {
                _ if self.hosts[seat.host].plan.ignores_voters => Some(Hidden::OtherElector),
                _ if is_handed_over => hidden.or(Some(Hidden::HandedOver)),
                Some(probe) => probe.hidden[other],
                None => *hidden,
            };
        }
        self.hosts[seat].taking = sight;
        if let Some((_, at)) =
            found.filter(|(_, at)| !is_handed_over && self.is_too_soon(seat, *at))
        {
            self.violate(seat.group, Violation::TooSoon(seat.host, self.now - at));
        }
    }

    /// Returns whether the probe reply at `found` is less than a lock-delay old, and cannot have
    /// come from an earlier holder of the same lock.
    fn is_too_soon(&self, seat: Seat, found: Duration) -> bool {
        let plans = self
            .hosts
            .iter()
            .map(|host| host.running_plan())
            .chain(&self.schedule.hosts);
        let shortest = plans
            .map(|plan| plan.lease_params().session_lock_delay())
            .min()
            .unwrap_or_default();
        let has_led = |other: Seat| {
            other != seat && self.key(other) == self.key(seat) && self.hosts[other].lease.1 >= found
        };
        self.now < found + shortest && !self.seats_of(seat.group).any(has_led)
    }

    pub(super) const fn drops_questions(&self) -> bool {
        // Probes would mask the effect of a disabled rule, so they are dropped unless the rule
        // itself concerns probes.
        let is_tested = matches!(
            self.game.broken,
            None | Some(
                Rule::VipIsProbed
                    | Rule::SilenceFollowsAnswer
                    | Rule::PreparedLeaderStepsDown
                    | Rule::TenureIsRetracted
            )
        );
        self.schedule.drops_questions() || !is_tested
    }

    fn sight(&self, seat: Seat) -> Sight {
        let is_dropped = self.drops_questions();
        let mut sight = Sight {
            at: self.now,
            ..Sight::default()
        };
        for other in self.seats_of(seat.group) {
            let is_joined = self.network.sees(seat.host, other.host)
                && self.is_reached(seat)
                && self.is_reached(other);
            sight.hidden[other.host] = match (self.has_address(other), is_joined) {
                (false, _) => Some(Hidden::LaterCause),
                (true, false) => Some(Hidden::Cut),
                (true, true) => is_dropped.then_some(Hidden::Lost),
            };
        }
        sight
    }
}
