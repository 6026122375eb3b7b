//! Pure: groups a verdict's reasons by underlying fault, so that the status page shows each fault
//! once.

use serde::Serialize;

use crate::status::verdict::{Reason, State, Verdict};

/// One box on the status page, which collects all messages that have the same root cause. The most
/// severe message is the headline, and the others are its details.
#[derive(Clone, Debug, Hash, Serialize)]
pub(crate) struct Problem {
    /// The severity of the problem's worst reason.
    pub level: State,
    pub what: String,
    /// The descriptions of the related reasons, followed by all remedies, without duplicates.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<String>,
}

impl From<&Reason> for Problem {
    fn from(reason: &Reason) -> Self {
        Self {
            level: reason.state,
            what: reason.what.clone(),
            details: Vec::new(),
        }
    }
}

/// Converts a verdict into the boxes that the status page shows, one `Problem` per root cause, the
/// worst first.
///
/// Each of `verdict.reasons` goes into a box. The minor findings in `verdict.notes` never get a box
/// of their own. Those that are related to a box are moved into it, and the rest stay in the
/// verdict.
pub(super) fn take_problems(verdict: &mut Verdict) -> Vec<Problem> {
    let mut faults: Vec<Vec<Reason>> = Vec::new();
    for reason in &verdict.reasons {
        if !add_to_related(&mut faults, reason) {
            faults.push(vec![reason.clone()]);
        }
    }
    let notes = &mut verdict.notes;
    notes.retain(|note| !add_to_related(&mut faults, note));
    let problems = faults.iter().filter_map(|reasons| {
        let mut problem = Problem::from(reasons.first()?);
        let remedies = reasons.iter().map(|reason| &reason.remedy);
        for text in reasons.iter().map(|reason| &reason.what).chain(remedies) {
            if !problem.texts().any(|shown| shown.contains(text)) {
                problem.details.push(text.clone());
            }
        }
        Some(problem)
    });
    problems.collect()
}

/// Adds `reason` to the first list in `faults` that contains a related reason, and returns whether
/// there was one.
///
/// Each list collects the reasons that have one root cause. Two reasons count as related if they
/// have the same `code`, or name the same `machine`.
fn add_to_related(faults: &mut [Vec<Reason>], reason: &Reason) -> bool {
    let is_related = |other: &Reason| {
        other.code == reason.code || other.machine.is_some() && other.machine == reason.machine
    };
    let fault = faults.iter_mut().find(|fault| fault.iter().any(is_related));
    fault.map(|fault| fault.push(reason.clone())).is_some()
}

impl Problem {
    pub(super) fn texts(&self) -> impl Iterator<Item = &String> {
        [&self.what].into_iter().chain(&self.details)
    }
}

/// The sentences that the status page has shown so far, used to avoid repetition further down.
pub(super) struct Shown(pub(super) Vec<String>);

impl Shown {
    /// Records `sentence` as shown, and returns the text to put on the page.
    ///
    /// A sentence often has the form "summary: detail", where the detail may be a health check's
    /// whole output. If the page already shows that detail, only the summary is returned.
    pub(super) fn add(&mut self, sentence: &str) -> String {
        let is_shown = |(_, detail): &(&str, &str)| self.has(detail);
        let head = sentence.split_once(": ").filter(is_shown);
        let new = head.map_or(sentence, |(head, _)| head).to_owned();
        self.0.push(sentence.to_owned());
        new
    }

    /// Like [`add`](Self::add), but returns `None` if the status page already shows all of
    /// `sentence`.
    pub(super) fn add_if_new(&mut self, sentence: &str) -> Option<String> {
        (!self.has(sentence)).then(|| self.add(sentence))
    }

    pub(super) fn has(&self, text: &str) -> bool {
        self.0.iter().any(|shown| shown.contains(text))
    }
}
