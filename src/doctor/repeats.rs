//! Pure: reports an endpoint's error only once, even if every request to the store has failed with it.

use super::finding::{Finding, Level};
use super::subject::Subject;

/// The errors that the report has printed in full so far, as pairs of endpoint and error text.
#[derive(Default)]
pub(super) struct Explained(Vec<(String, String)>);

impl Explained {
    /// Returns a copy of `finding` in which each error that was already printed is replaced by a
    /// short reference to it.
    pub(super) fn shorten(&mut self, finding: &Finding) -> Finding {
        let mut short = finding.clone();
        for (endpoint, error) in &self.0 {
            short.what = short
                .what
                .replace(error, &format!("see the error for {endpoint} above"));
        }
        if short.level != Level::Ok
            && matches!(short.about, Subject::Consul | Subject::Etcd | Subject::User)
        {
            self.0.extend(explanation(&short.what));
        }
        short
    }
}

/// Extracts the endpoint and the error from a message of the form `URL: cause; advice`. Errors
/// without advice are ignored, because they are too short to be worth abbreviating.
fn explanation(message: &str) -> Option<(String, String)> {
    let (before, rest) = message.split_at(message.find("http")?);
    let (location, error) = rest.split_once(": ")?;
    let error = match before.ends_with('(') {
        true => error.strip_suffix(')')?,
        false => error,
    };
    let endpoint = location.split([' ', ',']).next()?;
    error
        .contains("; ")
        .then(|| (endpoint.to_owned(), error.to_owned()))
}
