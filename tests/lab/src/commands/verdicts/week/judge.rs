//! Pure: compares the verdicts of the `--week` test with its events, and with what the client saw.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use vip_lab::observer::Answer;
use vip_lab::observer::measure::NOTICED;
use vip_lab::verdict_check::Reason;

use super::advice::{self, Away};
use super::plan::Event;
use crate::verdicts::judge::Statement;

const FEWEST_VERDICTS: usize = 1000;
const READY_PERCENT: usize = 99;
/// Once one host has served the client for this long, no machine may report `down`.
const SERVED: Duration = Duration::from_secs(1);
/// How long after an event has ended a verdict may still report it.
const GRACE: Duration = Duration::from_secs(5);

/// An event that has taken place.
pub(super) struct Played {
    pub(super) event: Event,
    /// The name of the event's [target](Event::target) machine.
    pub(super) machine: String,
    pub(super) title: String,
    /// The period from the start of the event until it was over and all daemons were back.
    pub(super) during: Range<Instant>,
}

/// The events, verdicts and client service that were recorded in the `--week` test.
#[derive(Default)]
pub(super) struct Record {
    pub(super) machines: Vec<String>,
    pub(super) events: Vec<Played>,
    pub(super) statements: Vec<Statement>,
    /// The periods of uninterrupted service, each with its host: see [`service`].
    pub(super) service: Vec<(Arc<str>, Range<Instant>)>,
    /// The errors of the events that could not be carried out.
    pub(super) errors: Vec<String>,
}

/// What can be wrong with a verdict.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Offence {
    FalseDown,
    WrongAdvice,
    NotReady,
}

/// Returns the times in which one host has served the client without a break.
pub(super) fn service(answers: &[Answer]) -> Vec<(Arc<str>, Range<Instant>)> {
    let runs = answers.chunk_by(|one, next| one.by == next.by && next.at - one.at < NOTICED);
    Vec::from_iter(runs.map(|run| (run[0].by.clone(), run[0].at..run[run.len() - 1].at)))
}

/// Returns the reasons of a verdict, the worst first, and then its notes.
pub(super) fn reasons(statement: &Statement) -> impl Iterator<Item = &Reason> {
    let verdict = statement.reading.verdict.iter();
    verdict.flat_map(|verdict| verdict.reasons.iter().chain(&verdict.notes))
}

impl Record {
    /// Returns a line for each rule that was broken.
    pub(super) fn mistakes(&self) -> Vec<String> {
        let all = || self.statements.iter();
        let count = |offence| {
            all()
                .filter(|statement| self.commits(statement, offence))
                .count()
        };
        let [down, advice, alarms] =
            [Offence::FalseDown, Offence::WrongAdvice, Offence::NotReady].map(count);
        let verdicts = all()
            .filter(|statement| statement.reading.verdict.is_ok())
            .count();
        let calm = all().filter(|statement| self.is_calm(statement)).count();
        let is_ready = calm > 0 && (calm - alarms) * 100 >= calm * READY_PERCENT;
        let mistakes = [
            (verdicts < FEWEST_VERDICTS).then(|| format!("only {verdicts} verdicts")),
            self.service
                .is_empty()
                .then(|| "the client was never served".to_owned()),
            (down > 0).then(|| format!("{down} DOWN while one host served")),
            (advice > 0).then(|| format!("{advice} with advice that is not listed as harmless")),
            (!is_ready).then(|| format!("{alarms} of {calm} not READY in calm times")),
        ];
        let errors = self
            .errors
            .iter()
            .map(|error| format!("cannot play the {error}"));
        mistakes.into_iter().flatten().chain(errors).collect()
    }

    /// Returns the rules that a reported verdict violates, each with the verdict's reason that
    /// caused the violation.
    pub(super) fn offences<'a>(
        &self,
        statement: &'a Statement,
    ) -> Vec<(Offence, Option<&'a Reason>)> {
        let (mut offences, worst) = (Vec::new(), reasons(statement).next());
        // A `down` is only false if the client was served throughout the query, since the verdict
        // may describe any moment of it.
        if statement.state() == "down" && self.is_served(&statement.during) {
            offences.push((Offence::FalseDown, worst));
        }
        let away = self.recent(statement).find_map(Played::away);
        for reason in reasons(statement) {
            if !advice::is_harmless(
                &reason.remedy,
                &statement.reading.host,
                &self.machines,
                away,
            ) {
                offences.push((Offence::WrongAdvice, Some(reason)));
            }
        }
        if self.is_calm(statement) && !statement.is_ready() {
            offences.push((Offence::NotReady, worst));
        }
        offences
    }

    pub(super) fn commits(&self, statement: &Statement, offence: Offence) -> bool {
        self.offences(statement)
            .iter()
            .any(|found| found.0 == offence)
    }

    /// Returns whether the verdict in `statement` should be `ready`, because no recent event
    /// excuses an alarm. Reloads and packet loss are no excuse.
    pub(super) fn is_calm(&self, statement: &Statement) -> bool {
        self.recent(statement)
            .all(|played| matches!(played.event, Event::Reload | Event::Loss(_)))
    }

    /// Returns whether a single host served the client throughout `time`, and for [`SERVED`] before
    /// it.
    pub(super) fn is_served(&self, time: &Range<Instant>) -> bool {
        let mut runs = self.service.iter();
        runs.any(|(_, run)| run.start + SERVED <= time.start && time.end <= run.end)
    }

    /// Returns the events that overlap the query of `statement`, or ended less than `GRACE` before
    /// it.
    fn recent(&self, statement: &Statement) -> impl Iterator<Item = &Played> {
        let Range { start, end } = statement.during;
        let events = self.events.iter();
        events.filter(move |event| event.during.start <= end && start < event.during.end + GRACE)
    }
}

impl Played {
    fn away(&self) -> Option<Away<'_>> {
        let is_off = match self.event {
            Event::Reboot(..) | Event::Pause(..) => true,
            Event::Restart(_) => false,
            Event::Switchover | Event::Reload | Event::Blink(_) | Event::Loss(_) => return None,
        };
        Some(Away {
            machine: &self.machine,
            is_off,
        })
    }
}
