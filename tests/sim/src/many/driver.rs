//! Pure: the drivers of a process's groups, and their VIP tasks.

use std::time::Duration;

use vip_core::election::call::{Answer, Call};
use vip_core::election::machine::{Action, Event as Input};
use vip_core::election::peer::Neighbours;
use vip_core::election::rules::Rule;
use vip_core::election::status::Phase;
use vip_core::election::target::VipTarget;
use vip_core::sharing::LocalGroupId;

use super::event::ProcessEvent;
use super::requests::Watch;
use super::{Violation, World};
use crate::trace::Who;

/// The resolution of timers, in nanoseconds. Deadlines that are close together then fall on the
/// same instant, so that their calls travel together.
const TICK: u128 = 4_000_000;

/// How long a read answers later calls, if the rule that forbids this is broken.
const OLD_READ_LASTS: Duration = Duration::from_secs(1);

/// A limit on the calls into the machines of a process at one instant. No legitimate chain of
/// events needs as many.
const CALLS_AT_ONCE: u32 = 1_000;

impl World<'_> {
    /// Runs all machines of a process, and what they share, until they have to wait.
    pub(super) fn pump(&mut self, host: usize) {
        loop {
            let local = self.hosts[host].clock.read(self.now);
            let Some(process) = &mut self.hosts[host].process else {
                return;
            };
            if process.frozen > 0 {
                return;
            }
            for (ticket, result) in process.sharing.answers() {
                if let Some((local_id, op)) = process.tickets.remove(&ticket)
                    && let Some(group) = process.groups_by_local_id.get(&local_id)
                    && let Some(member) = process.members.get_mut(group)
                    && member.local_id == local_id
                {
                    if let Ok(Answer::Lock(_)) = &result {
                        process
                            .old_reads
                            .insert(local_id, (self.now, result.clone()));
                    }
                    member.completed(op, result);
                }
            }
            let next = process.members.iter_mut().find_map(|(group, member)| {
                let due = || {
                    let (at, _) = member.machine.deadline()?;
                    (at <= local).then_some(Input::DeadlineReached)
                };
                let input = match member.inputs.pop_front() {
                    Some(input) => input,
                    // The turn comes last, so that a machine which cannot wait for it is seen to spin.
                    None => due().or_else(|| member.machine.wants_turn().then_some(Input::Turn))?,
                };
                Some((*group, member.machine.step(local, input)))
            });
            let Some((group, actions)) = next else { break };
            if process.calls_now.count(self.now) > CALLS_AT_ONCE {
                self.violation = Some(Violation::Spins(host));
                return;
            }
            self.carry_out(host, group, actions);
        }
        while let Some(process) = &mut self.hosts[host].process
            && let Some(batch) = process.sharing.next_batch()
        {
            self.send(host, batch);
        }
        self.wake_later(host);
    }

    fn wake_later(&mut self, host: usize) {
        let clock = self.hosts[host].clock;
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        let deadlines = process.members.values();
        let deadlines = deadlines.filter_map(|member| Some(member.machine.deadline()?.0));
        let Some(at) = deadlines.min() else { return };
        let late = clock.when(at).as_nanos() % TICK;
        let late = u64::try_from((TICK - late) % TICK).unwrap_or_default();
        let at = clock.when(at) + Duration::from_nanos(late);
        if process.wake.is_none_or(|wake| at < wake) {
            process.wake = Some(at);
            let pause = at.saturating_sub(self.now);
            self.later(pause, host, ProcessEvent::Wake);
        }
    }

    pub(super) fn carry_out(&mut self, host: usize, group: usize, actions: Vec<Action>) {
        let local = self.hosts[host].clock.read(self.now);
        for action in actions {
            let it = &mut self.hosts[host];
            let Some(process) = &mut it.process else {
                return;
            };
            let Some(member) = process.members.get_mut(&group) else {
                return;
            };
            match action {
                Action::Call { op, call, timeout } => {
                    let local_id = member.local_id;
                    if let Call::Watch { index }
                    | Call::WatchThroughLeader { index }
                    | Call::WatchGroup { index } = call
                    {
                        member.waits.insert(op, None);
                        let watch = Watch {
                            host,
                            process: process.number,
                            local_id,
                            group,
                            op,
                            index,
                            call,
                        };
                        self.watch(host, watch);
                    } else if call == Call::Read
                        && self.broken == Some(Rule::ReadAnswersEarlierCalls)
                        && let Some((at, old)) = process.old_reads.get(&local_id)
                        && self.now - *at < OLD_READ_LASTS
                    {
                        let old = old.clone();
                        member.waits.insert(op, None);
                        member.completed(op, old);
                    } else {
                        let ticket = process.sharing.ask(local, local_id, call, timeout);
                        process.tickets.insert(ticket, (local_id, op));
                        member.waits.insert(op, Some(ticket));
                    }
                    let pause = self.hosts[host].clock.lasts(timeout);
                    self.later(pause, host, ProcessEvent::TimeOut(local_id, op));
                }
                Action::Remember { op, note } => {
                    let kept = it.no_notes == 0;
                    if kept {
                        it.notes[group] = note;
                    }
                    let remembered = Input::Remembered { op, kept };
                    member.inputs.push_front(remembered);
                }
                Action::Send { contact, datagram } => {
                    self.send_datagram(host, group, &contact, datagram);
                }
                Action::Vouch { to, question } => self.vouch(host, group, to, question),
                Action::Probe { .. } | Action::LookForAddress => {
                    unreachable!("simulated hosts have no probes")
                }
                Action::AskNeighbours { .. } => {
                    // Every machine is on, and nothing is cut off from the others.
                    let answer = Input::Neighbours(Neighbours::LeaderHost);
                    member.inputs.push_back(answer);
                }
            }
        }
        self.follow(host, group);
    }

    /// Does what the VIP task does for the machine: the address comes up as early, and goes off as
    /// late, as the lease allows.
    fn follow(&mut self, host: usize, group: usize) {
        let it = &mut self.hosts[host];
        let clock = it.clock;
        let Some(process) = &mut it.process else {
            return;
        };
        let Some(member) = process.members.get_mut(&group) else {
            return;
        };
        if let Some(order) = member.machine.vip_order()
            && order != member.order
        {
            let local_id = member.local_id;
            let before = std::mem::replace(&mut member.order, order);
            let turned = before.version != order.version;
            let session = member.session();
            match order.target {
                VipTarget::HeldUntil(lease) => {
                    let until = clock.when(lease.end());
                    let delay = self.schedule.lock_delay;
                    if session
                        .clone()
                        .is_some_and(|it| self.observer.spent.contains(&(group, it)))
                    {
                        self.violation = Some(Violation::SpentSessionLeads(group, host));
                    }
                    if let Some(by) = self.observer.beyond((host, group), session, until, delay) {
                        self.violation = Some(Violation::BeyondProof(group, host, by));
                    }
                    let seen = self.observer.up(self.now, host, group, until);
                    // Two hosts with one address are the more important violation than a lease that
                    // is too long.
                    self.violation = seen.or(self.violation.take());
                    if turned {
                        self.tally.saw("leaderships");
                        self.say(host, group, "LEADS");
                        self.report(host, local_id, order.version, true);
                    }
                }
                VipTarget::Absent if turned => {
                    if let VipTarget::HeldUntil(_) = before.target {
                        self.say(host, group, "leads no longer");
                        self.see_whose_fault(host, group);
                    }
                    self.report(host, local_id, order.version, false);
                }
                VipTarget::Absent | VipTarget::Kept => {}
            }
        }
        self.see_whether_stopped(host, group);
    }

    pub(super) fn say(&mut self, host: usize, group: usize, what: &str) {
        self.trace
            .say(self.now, Who::Host(host), || format!("g{group} {what}"));
    }

    pub(super) fn report(&mut self, host: usize, local_id: LocalGroupId, version: u64, held: bool) {
        let nap = self.nap();
        self.later(nap, host, ProcessEvent::Report(local_id, version, held));
    }

    fn see_whether_stopped(&mut self, host: usize, group: usize) {
        let process = self.hosts[host].process.as_ref();
        let stopped = process
            .and_then(|process| process.members.get(&group))
            .filter(|member| member.machine.deadline().is_none())
            .is_some_and(|member| matches!(member.machine.status().phase, Phase::Stopped(_)));
        if stopped {
            self.depart(host, group);
        }
    }
}
