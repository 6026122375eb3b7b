//! Pure: reports an endpoint's error only once, even if every request to the store has failed with it.

use super::finding::{Finding, Level};
use super::subject::Subject;

/// The errors that a text has explained so far, each with its endpoint.
#[derive(Default)]
pub(super) struct Explained(Vec<(String, String)>);

impl Explained {
    /// Returns the next finding of the text, with a reference in place of each error that was explained before.
    pub(super) fn shorten(&mut self, finding: &Finding) -> Finding {
        let mut short = finding.clone();
        for (endpoint, error) in &self.0 {
            short.what = short
                .what
                .replace(error, &format!("the error of {endpoint} above"));
        }
        if short.level != Level::Ok
            && matches!(short.about, Subject::Consul | Subject::Etcd | Subject::User)
        {
            self.0.extend(explanation(&short.what));
        }
        short
    }
}

/// Finds `URL: cause; advice` in a message. An error without advice is as short as a reference to it.
fn explanation(message: &str) -> Option<(String, String)> {
    let (before, rest) = message.split_at(message.find("http")?);
    let (place, error) = rest.split_once(": ")?;
    let error = match before.ends_with('(') {
        true => error.strip_suffix(')')?,
        false => error,
    };
    let endpoint = place.split([' ', ',']).next()?;
    error
        .contains("; ")
        .then(|| (endpoint.to_owned(), error.to_owned()))
}
