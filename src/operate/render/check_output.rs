//! Pure: locates a health check's output within a status message, so that `status` can shorten it
//! and print it only once.
//!
//! The message has to be parsed, because other hosts and the history provide only the complete
//! text.

use vip_store::text::cut;

use super::layout::Layout;
use crate::status::since::Since;

/// How many characters of a check's output are shown without `--verbose`.
const MAX_OUTPUT_CHARS: usize = 80;

/// A status message, split around the health check output that it quotes.
struct Quote<'a> {
    /// The text before the health check's output, such as `check 'web' is critical`.
    state: &'a str,
    /// What separates the state from the output.
    separator: &'a str,
    output: &'a str,
    /// The closing quotation mark and any advice that follows it.
    rest: &'a str,
}

impl<'a> Quote<'a> {
    fn find(sentence: &'a str) -> Option<Self> {
        let of_command = ", and said \"";
        let (separator, state, quoted) = match sentence.split_once(of_command) {
            Some((state, quoted)) => (of_command, state, quoted),
            None => {
                let states = [" is critical", "' exits with 1", "' warns"];
                let start = states
                    .iter()
                    .filter_map(|state| sentence.find(state))
                    .min()?;
                let (state, quoted) = sentence.split_at(start + sentence[start..].find(": ")?);
                (": ", state, &quoted[2..])
            }
        };
        let end = quoted.rfind('"').filter(|_| separator == of_command);
        let (output, rest) = quoted.split_at(end.unwrap_or(quoted.len()));
        Some(Self {
            state,
            separator,
            output,
            rest,
        })
    }
}

/// Returns the sentence up to the check's output; `None` if it quotes none.
pub(super) fn before_output(sentence: &str) -> Option<&str> {
    Quote::find(sentence).map(|quote| quote.state)
}

/// Truncates the health check output quoted in the status message `sentence`, unless the layout is
/// verbose.
pub(super) fn shorten_output(sentence: &str, layout: Layout) -> String {
    match Quote::find(sentence).filter(|_| !layout.verbose) {
        Some(quote) => [
            quote.state,
            quote.separator,
            &cut(quote.output, MAX_OUTPUT_CHARS),
            quote.rest,
        ]
        .concat(),
        None => sentence.to_owned(),
    }
}

/// The health check outputs that a report has shown so far.
#[derive(Default)]
pub(super) struct ShownOutputs(Vec<String>);

impl ShownOutputs {
    /// If the status message `sentence` quotes a health check's output, remembers that output so
    /// that it is not shown twice.
    pub(super) fn record(&mut self, sentence: &str) {
        self.0
            .extend(Quote::find(sentence).map(|quote| quote.output.to_owned()));
    }

    /// Returns `text` with any health check output removed that the report has already shown.
    /// Output that appears for the first time is kept, and remembered.
    pub(super) fn omit_repeats(&mut self, text: &str) -> String {
        let mut kept = String::new();
        for line in text.lines() {
            match Quote::find(line).and_then(|quote| self.without_repeat(&quote)) {
                Some(short) => kept += &short,
                None => {
                    self.record(line);
                    kept += line;
                }
            }
            kept.push('\n');
        }
        kept
    }

    /// Removes the quoted health check output from a status message, to avoid showing it twice.
    /// Returns `None` if that output has not been shown yet.
    fn without_repeat(&self, quote: &Quote<'_>) -> Option<String> {
        // Split off a trailing "since" timestamp, which must be kept. If the check's output is not
        // in quotation marks, it was parsed up to the end of the line and so includes that
        // timestamp.
        let (output, time) = match quote.output.rfind(Since::Parenthetical.separator()) {
            Some(start) if quote.rest.is_empty() => quote.output.split_at(start),
            Some(_) | None => (quote.output, ""),
        };
        let start = output.trim_end_matches('…');
        let rest = quote.rest.trim_start_matches('"');
        let is_shown = self.0.iter().any(|shown| shown.starts_with(start));
        is_shown.then(|| [quote.state, time, rest].concat())
    }
}

#[cfg(test)]
mod tests {
    use vip_core::election::explanation::Explanation;

    use super::*;
    use crate::cli::style::Style;
    use crate::process::output::Failed;

    const PLAIN: Layout = Layout {
        style: Style::Plain,
        width: None,
        now: None,
        verbose: false,
    };

    #[test]
    fn shortening_command_output_keeps_trailing_advice() {
        let failed = Explanation::from(Failed {
            why: "health-command exited with status 1".to_owned(),
            code: Some(1),
            last_line: "é\"".repeat(MAX_OUTPUT_CHARS),
            hint: None,
        });
        let sentence = format!("{failed}; see scripts.conf");
        let short = shorten_output(&sentence, PLAIN);
        assert_eq!(short.matches('é').count(), MAX_OUTPUT_CHARS / 2);
        assert!(short.ends_with("…\"; see scripts.conf"), "{short}");
        assert_eq!(
            before_output(&sentence),
            Some("health-command exited with status 1")
        );
        assert_eq!(shorten_output(&sentence, Style::Plain.into()), sentence);
    }

    #[test]
    fn health_check_output_is_stripped_from_failure_messages() {
        for state in [
            "check 'web' is critical",
            "check web is critical since 2026-11-22T12:04:05Z",
            "web1 was not healthy: check 'web' exits with 1",
        ] {
            assert_eq!(
                before_output(&format!("{state}: HTTP GET: 503")),
                Some(state)
            );
            assert_eq!(before_output(state), None);
        }
        assert_eq!(before_output("cannot add the VIP: eth0 is down"), None);
    }
}
