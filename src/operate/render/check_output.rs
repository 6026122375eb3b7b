//! Pure: locates a health check's output within a status message, so that `status` can shorten it
//! and print it only once.
//!
//! The message has to be parsed, because other hosts and the history provide only the complete
//! text.

use vip_store::text::cut;

use super::layout::Layout;

/// How many characters of a check's output are shown without `--verbose`.
const SHOWN: usize = 80;

/// A status message, split around the health check output that it quotes.
struct Quote<'a> {
    /// The start of the message, up to and including the check's state.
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

/// Returns the sentence with only the beginning of the check's output, unless the layout is verbose.
pub(super) fn shorten_output(sentence: &str, layout: Layout) -> String {
    match Quote::find(sentence).filter(|_| !layout.verbose) {
        Some(quote) => [
            quote.state,
            quote.separator,
            &cut(quote.output, SHOWN),
            quote.rest,
        ]
        .concat(),
        None => sentence.to_owned(),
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
            said: "é\"".repeat(SHOWN),
        });
        let sentence = format!("{failed}; see scripts.conf");
        let short = shorten_output(&sentence, PLAIN);
        assert_eq!(short.matches('é').count(), SHOWN / 2);
        assert!(short.ends_with("…\"; see scripts.conf"), "{short}");
        assert_eq!(
            before_output(&sentence),
            Some("health-command exited with status 1")
        );
        assert_eq!(shorten_output(&sentence, Style::Plain.into()), sentence);
    }

    #[test]
    fn before_output_matches_only_messages_quoting_health_check() {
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
