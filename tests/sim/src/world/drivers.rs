//! Pure: runs the production state machines as `driver` does: one input at a time, in the order
//! session record result, stop, VIP report, store response, deadline.

use std::rc::Rc;
use std::time::Duration;

use vip_core::election::machine::{Action, Event as Input, Observation};
use vip_core::election::peer::VoterAnswer;
use vip_core::election::status::{Outcome, Phase};
use vip_core::election::target::{DesiredVipState, VipTarget};
use vip_core::election::time::Timestamp;

use super::peers::is_heartbeat;
use super::{Event, World};
use crate::election::Election;
use crate::group::{self, Seat};
use crate::invariants::Violation;
use crate::rules::ModelRule;
use crate::tally::Given;
use crate::trace::Who;

/// The maximum number of calls into a state machine at one instant. No legitimate chain of events
/// needs as many.
const CALLS_AT_ONCE: u32 = 200;

impl World<'_> {
    pub(super) fn drive(&mut self, host: usize, number: u64) {
        if let Some(process) = &mut self.hosts[host].process
            && process.number == number
        {
            process.wake.take_if(|wake| *wake == self.now);
            self.pump(host);
        }
    }

    /// Runs the drivers of a process until all have to wait, and sends their calls together.
    pub(super) fn pump(&mut self, host: usize) {
        if !self.hosts[host].is_awake() {
            return;
        }
        let local = self.hosts[host].clock.read(self.now);
        self.hand_out_results(host, local);
        let mut deadline = None;
        for seat in self.seats_on(host) {
            deadline = self
                .run_driver(seat, local)
                .into_iter()
                .chain(deadline)
                .min();
        }
        self.send_batches(host);
        if let Some(at) = deadline {
            self.wake_driver(host, self.hosts[host].clock.when(at));
        }
    }

    /// Runs one group's driver until it has to wait, and returns its next wake-up time.
    fn run_driver(&mut self, seat: Seat, local: Timestamp) -> Option<Timestamp> {
        loop {
            let input = self
                .next_new_address_replies(seat)
                .or_else(|| self.next_input(seat, local));
            let fence_works = !self.hosts[seat].kernel.fence.is_lost
                && self.game.broken_in_model != Some(ModelRule::SlowGrantCounts);
            let is_muted = self.hosts[seat].kernel.is_muted(self.now);
            let host_state = &mut self.hosts[seat.host];
            let election = host_state.seats[seat.group]
                .election
                .as_mut()
                .filter(|election| !election.task.is_ending)?;
            let input = input.or_else(|| match election.wake_at() {
                Some(at) if at <= local => Some(Input::DeadlineReached),
                // `Permit` has the lowest priority, so that a state machine that cannot wait for it
                // is detected as a busy loop.
                Some(_) | None => election.machine.wants_permit().then_some(Input::Permit),
            });
            let Some(input) = input else {
                let deadline = election.wake_at();
                let next = election
                    .waits
                    .iter()
                    .map(|wait| wait.until)
                    .chain(deadline)
                    .chain(election.stop.notice_ends())
                    .min();
                // Only a state machine without a deadline can have stopped.
                if deadline.is_none() {
                    self.check_stopped(seat);
                }
                return next;
            };
            // A full socket buffer may be delivered at once, so datagrams are exempt from the
            // busy-loop limit.
            let is_datagram = matches!(input, Input::Received { .. } | Input::Vouched(_));
            if !is_datagram && election.calls_now.count(self.now) > CALLS_AT_ONCE {
                self.violate(seat.group, Violation::Spins(seat.host));
                return None;
            }
            self.end_delegation(seat, local);
            let election = self.hosts[seat].election.as_mut()?;
            let at = if let Input::Received { at, .. } = input {
                at
            } else {
                local
            };
            let is_answer = matches!(input, Input::Completed { .. });
            if self.schedule.surroundings.reclaim_after.is_some() {
                election.reclaim.see(&input);
            }
            self.tally.gave(Given::of(&input));
            let observations = [
                Some(Observation::Fence { works: fence_works }),
                Some(Observation::Hooks(self.schedule.surroundings.hooks)),
                is_muted.then_some(Observation::VipMuted),
            ];
            for observation in observations.into_iter().flatten() {
                self.tally.gave(Given::of_observation(observation));
                election.machine.observe(observation);
            }
            let actions = election.machine.step(at, input);
            election.deadline = election.machine.deadline().map(|(at, _)| at);
            if is_answer {
                election.record_known_holder();
                election.confirmation_handled = self.groups[seat.group]
                    .invariants
                    .last_confirmation(seat.host);
            }
            self.do_all(seat, actions);
        }
    }

    /// Takes the next pending input for a group's state machine, in priority order.
    fn next_input(&mut self, seat: Seat, local: Timestamp) -> Option<Input> {
        let notice = self
            .pacing(self.hosts[seat.host].running_plan())
            .stop_notice;
        let election = self.hosts[seat].election.as_mut()?;
        Some(
            if let Some((came, from, datagram)) = election.datagrams.pop_front() {
                election.has_heartbeat_from[from] |= is_heartbeat(&datagram);
                Input::Received {
                    at: came.unwrap_or(local),
                    from: self.hosts[from].running_plan().udp_address(from),
                    received: Rc::unwrap_or_clone(datagram),
                }
            } else if let Some((by, vouch_request, voter)) = election.vouched.pop_front() {
                Input::Vouched(vec![VoterAnswer {
                    by,
                    vouch_request,
                    voter,
                }])
            } else if let Some(found) = election.answered.take() {
                Input::Neighbours(found)
            } else if let Some((asked_at, found)) = election.holder_answer.take() {
                Input::HolderAnswer {
                    requested_at: asked_at,
                    found,
                }
            } else if let Some((op, kept)) = election.remembered.pop_front() {
                Input::Remembered { op, kept }
            } else if let Some(input) = election.next_stop_input(local, notice) {
                input
            } else if let Some(contact) = election.new_contact.take() {
                Input::Moved(contact)
            } else if let Some((op, result)) = election.hook_result.take() {
                Input::HookEnded { op, result }
            } else if let Some(health) = election.health.take() {
                Input::Health(health)
            } else if let Some(report) = election.report.take() {
                Input::Vip(report)
            } else {
                return self
                    .next_probe_result(seat)
                    .or_else(|| self.next_finding(seat))
                    .or_else(|| self.next_result(seat, local));
            },
        )
    }

    /// Wakes the driver at this time or shortly after it.
    pub(super) fn wake_driver(&mut self, host: usize, at: Duration) {
        let Some(process) = &self.hosts[host].process else {
            return;
        };
        // An earlier wake-up is already scheduled, and will schedule this deadline.
        if process.wake.is_some_and(|wake| wake <= at) {
            return;
        }
        let number = process.number;
        let at = at + self.nap();
        if let Some(process) = &mut self.hosts[host].process {
            process.wake = Some(at);
        }
        self.at(
            at,
            Event::Drive {
                host,
                process: number,
            },
        );
    }

    /// Carries out the state machine's actions, then passes its newest desired VIP state to the VIP
    /// task.
    pub(super) fn do_all(&mut self, seat: Seat, actions: Vec<Action>) {
        if let Some(election) = &self.hosts[seat].election {
            let (desired, deadline) = (election.machine.desired_vip_state(), election.deadline);
            let digest = &mut self.tally.digest;
            digest.election_step(self.now, seat, &actions, desired, deadline);
        }
        self.vouch_for_itself(seat);
        self.record_lease_for_hooks(seat);
        for action in actions {
            match action {
                Action::Call { op, call, timeout } => self.call(seat, op, call, timeout),
                Action::Send { contact, datagram } => self.send_datagram(seat, &contact, datagram),
                Action::Vouch { to, vouch_request } => self.vouch(seat, to, vouch_request),
                Action::ProbeNewAddresses { is_urgent, .. } => {
                    self.probe_new_addresses(seat, is_urgent)
                }
                Action::Probe { .. } => self.send_probe(seat),
                Action::RunHook { op, hook } => self.run_hook(seat, op, hook),
                Action::KillHook => self.kill_hook(seat),
                Action::CheckAddress => unreachable!("no simulated host runs vip-manager"),
                Action::ProbeNeighbours { leader, within } => {
                    self.probe_neighbours(seat, leader, within)
                }
                Action::ProbeForHolder { hosts, .. } => self.probe_for_holder(seat, hosts),
                Action::Remember { op, record: note } => {
                    let kept = self.remember(seat, note);
                    if let Some(election) = &mut self.hosts[seat].election {
                        election.remembered.push_back((op, kept));
                    }
                }
            }
        }
        if self.hosts[seat]
            .election
            .as_mut()
            .is_some_and(Election::share_tombstones)
        {
            self.kernel_changed(seat);
        }
        let Some(election) = &mut self.hosts[seat].election else {
            return;
        };
        let desired = election.machine.desired_vip_state();
        if let Some(desired) = desired.filter(|desired| *desired != election.task.desired) {
            let leads =
                |desired: DesiredVipState| matches!(desired.target, VipTarget::HeldUntil(_));
            let before = std::mem::replace(&mut election.task.desired, desired);
            election.task.has_update = true;
            match (leads(before), leads(desired)) {
                // With hooks, a tenure is longer than the time for which the VIP is wanted.
                (false, true) if self.has_hooks() => {
                    self.check_hook_before_vip(seat, before.target)
                }
                (true, false) if self.has_hooks() => {}
                (false, true) => self.begin_tenure(seat),
                (true, false) => self.end_tenure(seat),
                // A restarted leader may step down in the step in which it begins to lead.
                (false, false) if before.target == VipTarget::Kept => {
                    self.check_paused_step_down(seat)
                }
                (_, _) => {}
            }
            self.apply_desired_state(seat);
            self.wake_vip_task(seat);
            self.check_lease(seat);
        }
    }

    pub(super) fn begin_tenure(&mut self, seat: Seat) {
        self.tally.saw("leaderships");
        self.trace
            .log(self.now, Who::Seat(seat), || "LEADS".to_owned());
        let session = self.session(seat);
        self.hosts[seat].is_moved = self.hosts[seat.host].running_plan().is_moved;
        self.hosts[seat].address = self.hosts[seat.host]
            .running_plan()
            .shared_address
            .map(group::virtual_ip);
        self.allow_one_try(seat);
        self.record_tenure(seat);
        self.record_early_tenure(seat);
        self.take_address(seat, session.as_ref());
        let adopts = self.hosts[seat]
            .election
            .as_mut()
            .and_then(|election| election.adopts.take());
        if adopts.is_some() && session == adopts {
            self.tally.saw("adoptions");
        }
        if session.is_some_and(|session| self.groups[seat.group].spent.contains(&session)) {
            self.violate(seat.group, Violation::SpentSessionLeads(seat.host));
        }
    }

    pub(super) fn end_tenure(&mut self, seat: Seat) {
        self.trace
            .log(self.now, Who::Seat(seat), || "leads no longer".to_owned());
        self.hosts[seat].led_until = self.now;
        self.record_step_down(seat);
        self.check_paused_step_down(seat);
        self.end_leader_only_tenure(seat);
        self.check_end_of_tenure(seat);
        if self
            .schedule
            .only_group
            .is_some_and(|only| only != seat.group)
        {
            self.violate(seat.group, Violation::EndsAnother(seat.host));
        }
    }

    fn check_stopped(&mut self, seat: Seat) {
        let Some(election) = &mut self.hosts[seat].election else {
            return;
        };
        let Phase::Stopped(outcome) = election.machine.status().phase else {
            return;
        };
        self.trace.log(self.now, Who::Seat(seat), || {
            format!("stopped: {outcome:?}")
        });

        election.task.is_ending = true;
        election.task.desired = DesiredVipState {
            version: election.task.desired.version + 1,
            target: VipTarget::Absent,
        };
        election.task.has_update = true;
        self.apply_desired_state(seat);
        self.wake_vip_task(seat);
        match outcome {
            Outcome::NotALock { .. } => {
                let pause = self.millis(1_000, 5_000);
                self.after(pause, Event::Start { host: seat.host });
            }
            Outcome::SessionLeft => self.tally.saw("stops that left the session"),
            Outcome::Stopped => self.tally.saw("clean stops"),
        }
    }
}
