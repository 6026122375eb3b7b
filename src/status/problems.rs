//! Pure: arranges the reasons of a verdict for the page, so that it shows each fault once.

use serde::Serialize;

use crate::status::verdict::{Reason, State, Verdict};

/// One box on the page: a reason, and the reasons and notes that belong to the same fault.
#[derive(Clone, Debug, Hash, Serialize)]
pub(crate) struct Problem {
    /// The state that the worst of these reasons puts the group in.
    pub level: State,
    pub what: String,
    /// The sentences of the related reasons, and all remedies, each once.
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

/// Returns the problems of a verdict, the worst first. Takes the notes that belong to one of them
/// out of the verdict.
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

/// Adds a reason to the first fault that has one with the same code, or about the loss of
/// the same machine. Returns whether there is such a fault.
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

/// The sentences that the page has shown so far, from top to bottom.
pub(super) struct Shown(pub(super) Vec<String>);

impl Shown {
    /// Returns what a sentence adds to the page. The detail after its first colon, which may be a
    /// check's whole output, is left out if the page has it already.
    pub(super) fn add(&mut self, sentence: &str) -> String {
        let is_shown = |(_, detail): &(&str, &str)| self.has(detail);
        let head = sentence.split_once(": ").filter(is_shown);
        let new = head.map_or(sentence, |(head, _)| head).to_owned();
        self.0.push(sentence.to_owned());
        new
    }

    /// Like [`add`](Self::add), but returns `None` if the page has the whole sentence already.
    pub(super) fn add_if_new(&mut self, sentence: &str) -> Option<String> {
        (!self.has(sentence)).then(|| self.add(sentence))
    }

    pub(super) fn has(&self, text: &str) -> bool {
        self.0.iter().any(|shown| shown.contains(text))
    }
}
