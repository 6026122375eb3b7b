//! Pure: a host's question to the network who has the address, and what that could show when the host took it.

use std::net::IpAddr;
use std::time::Duration;

use vip_core::election::machine::HOLDER_ANSWER_TIME;
use vip_core::election::rules::Rule;
use vip_core::election::session::SessionId;
use vip_core::vip::duplicates::Reply;
use vip_core::vip::others::HolderQuestion;
use vip_core::vip::survey::{Survey, Way};

use super::second_address::SECOND_ADDRESS;
use super::strangers::{STRANGER, occupant};
use super::{Event, World};
use crate::group::{self, Seat};
use crate::invariants::Violation;
use crate::network::NODES;
use crate::rules::ModelRule;
use crate::trace::Who;

/// How long a round of a survey takes.
pub(super) const ROUND: Duration = HOLDER_ANSWER_TIME;

/// Why a question could not show that another host has the address.
#[derive(Clone, Copy, Debug)]
pub(super) enum Hidden {
    /// The two hosts did not reach each other.
    Cut,
    /// The question or its answer was lost, or late.
    Lost,
    /// The other host did not answer for the address yet.
    LaterCause,
    /// The taker asks no questions.
    OtherElector,
    /// The taker got the lock from a host that had the address. That overlap was judged before, and goes on.
    HandedOver,
    /// The taker knows its group, but has never met the other host, and so takes it for a stranger.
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

/// What a host could know of the others at an instant.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sight {
    pub(super) at: Duration,
    /// `None` for each host whose kernel would have answered.
    pub(super) hidden: [Option<Hidden>; NODES],
}

impl World<'_> {
    /// Sends the question of a host. Kernels answer it, whatever their daemons do. With `hosts`, only those should count.
    pub(super) fn ask_for_holder(&mut self, seat: Seat, hosts: Option<Vec<IpAddr>>) {
        let mut sight = self.sight(seat);
        let mut heard = vec![(
            self.address_of(seat),
            self.ping_and_note_losses(seat, &mut sight),
        )];
        for other in heard[0].1.iter().filter(|machine| **machine != STRANGER) {
            let counts = hosts
                .as_ref()
                .is_none_or(|it| it.contains(&group::address(*other).ip()));
            if sight.hidden[*other].is_some() {
                continue;
            } else if counts {
                self.lost_leader_answered();
            } else if self.hosts[seat]
                .election
                .as_ref()
                .is_some_and(|it| !it.has_heard[*other])
                && self.hosts[seat.host].plan.peer_interval.is_some()
            {
                sight.hidden[*other] = Some(Hidden::NeverMet);
            }
        }
        if self.schedule.surroundings.has_second_address {
            heard.push((SECOND_ADDRESS, self.ping_second_address(seat, ROUND)));
        }
        self.hosts[seat].question = Some(sight);
        let Some(election) = &mut self.hosts[seat].election else {
            return;
        };
        election.probe = None;
        let question = election
            .others
            .holder_question(hosts, election.machine.hosts_beside_duplicates());
        let (asked, (replies, took)) = (self.now, self.survey(seat, &heard, &question.hosts));
        self.trace.say(self.now, Who::Seat(seat), || {
            format!("asks for the holder, {question:?}: {replies:?}")
        });
        self.after(
            took,
            Event::HolderAnswer {
                seat,
                asked,
                question,
                replies,
            },
        );
    }

    /// Returns the machines that answer a host's ping for the first address.
    pub(super) fn ping_first_address(&mut self, seat: Seat) -> Vec<usize> {
        self.ping_and_note_losses(seat, &mut self.sight(seat))
    }

    fn ping_and_note_losses(&mut self, seat: Seat, sight: &mut Sight) -> Vec<usize> {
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

    /// Plays the rounds of the shipped survey. `heard` has for each address the machines that answer its first ping, and
    /// they answer all later questions, too. Returns the replies, and how long that takes.
    pub(super) fn survey(
        &self,
        seat: Seat,
        heard: &[(IpAddr, Vec<usize>)],
        hosts: &[IpAddr],
    ) -> (Vec<(IpAddr, Reply)>, Duration) {
        let pings_hosts = self.game.broken_in_model != Some(ModelRule::OldHolderIsRecognised);
        let (mut survey, mut rounds) = (Survey::new(heard.iter().map(|it| it.0), None), 0);
        while let Some(questions) = survey.next_round(|| true) {
            rounds += 1;
            for (number, (question, (_, machines))) in questions.iter().zip(heard).enumerate() {
                survey.note_asked(number);
                for &machine in machines {
                    let is_host =
                        machine != STRANGER && hosts.contains(&group::address(machine).ip());
                    for (way, answers) in [
                        (Way::Ping, true),
                        (Way::Claim, question.asks_for_claim),
                        (Way::AsHost, question.pings_hosts && pings_hosts && is_host),
                    ] {
                        if answers {
                            survey.hear(number, way, occupant(machine).mac);
                        }
                    }
                }
            }
        }
        (
            survey.replies(),
            self.hosts[seat.host].clock.lasts(ROUND * rounds),
        )
    }

    /// Gives a daemon the result of its question, unless it has asked another one since.
    pub(super) fn holder_answered(
        &mut self,
        seat: Seat,
        asked: Duration,
        question: &HolderQuestion,
        replies: &[(IpAddr, Reply)],
    ) {
        let asked_at = self.hosts[seat.host].clock.read(asked);
        let it = &mut self.hosts[seat];
        let Some(election) = it
            .election
            .as_mut()
            .filter(|_| it.question.is_some_and(|last| last.at == asked))
        else {
            return;
        };
        let found = election.others.old_holder(question, replies);
        if let Some(occupant) = found {
            self.tally.saw("old holders that answered");
            election.found_holder = Some((occupant.mac[5].into(), asked));
        }
        election.holder_answer = Some((asked_at, found));
        if found.is_some() {
            self.note_rival(seat, "rivals heard by a question");
        }
        self.pump(seat.host);
    }

    /// Records a handover that was carried out.
    pub(super) fn handed_over(&mut self, giver: Seat, successor: &SessionId) {
        // The giver's own address is off, so its answer is accounted for.
        for seat in Vec::from_iter(self.seats_of(giver.group)) {
            if let Some(election) = &mut self.hosts[seat].election {
                election
                    .found_holder
                    .take_if(|(host, _)| *host == giver.host);
            }
        }
        // A host that has asked since it last led has only had the lock. A first leader also asks while it leads.
        let state = &self.hosts[giver];
        if state
            .question
            .is_none_or(|question| question.at < state.led_until)
        {
            self.groups[giver.group].successors.push(successor.clone());
        }
    }

    /// Records what a host that begins to lead could know, and checks that it has heeded an answer.
    pub(super) fn take_address(&mut self, seat: Seat, session: Option<&SessionId>) {
        let successors = &mut self.groups[seat.group].successors;
        let is_handed_over = successors
            .extract_if(.., |it| Some(&*it) == session)
            .count()
            > 0;
        let it = &mut self.hosts[seat];
        let found = it.election.as_mut().and_then(|it| it.found_holder.take());
        let longest = self.schedule.longest_lock_delay();
        let question = it
            .question
            .take()
            .filter(|asked| it.granted <= asked.at + longest);
        if self.has_address(seat) {
            return;
        }
        let mut sight = self.sight(seat);
        for (other, hidden) in sight.hidden.iter_mut().enumerate() {
            *hidden = match question {
                _ if self.hosts[seat.host].plan.ignores_voters => Some(Hidden::OtherElector),
                _ if is_handed_over => hidden.or(Some(Hidden::HandedOver)),
                Some(question) => question.hidden[other],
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

    /// Returns whether an answer is less than a lock-delay old, and no leader of this host's lock accounts for it.
    fn is_too_soon(&self, seat: Seat, found: Duration) -> bool {
        let plans = self
            .hosts
            .iter()
            .map(|it| it.running_plan())
            .chain(&self.schedule.hosts);
        let shortest = plans
            .map(|it| it.terms().session_lock_delay())
            .min()
            .unwrap_or_default();
        let has_led = |other: Seat| {
            other != seat && self.key(other) == self.key(seat) && self.hosts[other].lease.1 >= found
        };
        self.now < found + shortest && !self.seats_of(seat.group).any(has_led)
    }

    pub(super) const fn drops_questions(&self) -> bool {
        // A probe would hide that a rule is broken, unless the rule itself acts on probes.
        let is_tested = matches!(
            self.game.broken,
            None | Some(
                Rule::NetworkIsAsked
                    | Rule::SilenceFollowsAnswer
                    | Rule::PreparedLeaderGivesWay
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
