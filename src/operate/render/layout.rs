//! Pure: formats reports for the terminal, by replacing timestamps with ages and wrapping long
//! lines.

use std::time::SystemTime;

use vip_base::calendar;

use crate::cli::style::Style;
use crate::status::since::{Since, VERBATIM};

/// The minimum width at which text is word-wrapped. Below this, wrapping is left to the terminal.
const MIN_WRAP_WIDTH: usize = 24;

/// How a report is shown.
#[derive(Clone, Copy, Debug)]
pub struct Layout {
    /// Whether to print colours.
    pub style: Style,
    /// How many characters a line may have; `None` if the output is not a terminal.
    pub width: Option<usize>,
    /// The current time, used to show timestamps as ages; `None` to print the timestamps unchanged.
    pub now: Option<SystemTime>,
    /// Whether to include details, such as the complete output of health checks.
    pub verbose: bool,
}

/// Creates a verbose layout with no line wrapping and with unchanged timestamps.
impl From<Style> for Layout {
    fn from(style: Style) -> Self {
        Self {
            style,
            width: None,
            now: None,
            verbose: true,
        }
    }
}

impl Layout {
    /// Converts the timestamp `moment` to an age such as `5m`. Returns it unchanged if ages are
    /// disabled or it cannot be parsed.
    pub(crate) fn age(&self, moment: &str) -> String {
        self.age_of(moment).unwrap_or_else(|| moment.to_owned())
    }

    /// Returns the heading of a column of [ages](Self::age).
    pub(crate) const fn age_heading(&self) -> &'static str {
        if self.now.is_some() { "FOR" } else { "SINCE" }
    }

    fn age_of(&self, moment: &str) -> Option<String> {
        let age = self.now?.duration_since(calendar::parse(moment)?);
        // Clamp a negative age to zero, because the timestamp may come from a host whose clock is
        // ahead.
        Some(match age.unwrap_or_default().as_secs() {
            seconds @ 0..60 => format!("{seconds}s"),
            seconds @ 60..3_600 => format!("{}m", seconds / 60),
            seconds @ 3_600..86_400 => format!("{}h", seconds / 3_600),
            seconds => format!("{}d", seconds / 86_400),
        })
    }

    /// Replaces the times in a text by ages: `since 2026-11-22T12:03:11Z` by `for 5m`. Times in
    /// an operator's [own words](VERBATIM) stay as they are.
    pub(crate) fn with_ages(&self, text: &str) -> String {
        let [open, close] = VERBATIM;
        let convert = |part: &str| {
            let quote = part.rfind(open).filter(|_| part.ends_with(close));
            let (own, quoted) = part.split_at(quote.unwrap_or(part.len()));
            self.with_all_ages(own) + quoted
        };
        text.split_inclusive(close).map(convert).collect()
    }

    fn with_all_ages(&self, text: &str) -> String {
        let (mut done, mut rest) = (String::new(), text);
        while let Some((before, moment, after)) = self.now.and_then(|_| split_at_time(rest)) {
            let age = self.age(moment);
            match Since::read(before) {
                Some((since, what)) => done += &since.age(what, &age),
                None => done += &format!("{before}{age} ago"),
            }
            rest = after;
        }
        done + rest
    }

    /// Word-wraps the lines that exceed the layout's width, and indents their continuation lines.
    pub(crate) fn wrap_lines(&self, text: &str) -> String {
        let Some(width) = self.width else {
            return text.to_owned();
        };
        let mut fitting = String::with_capacity(text.len());
        for line in text.lines() {
            if visible(line) <= width {
                fitting += line;
                fitting.push('\n');
                continue;
            }
            let indent = line.len() - line.trim_start_matches(' ').len();
            let gap = " ".repeat(indent + 2);
            let parts = wrap(&line[indent..], width.saturating_sub(gap.len()));
            for (number, part) in parts.iter().enumerate() {
                fitting += if number == 0 { &gap[..indent] } else { &gap };
                fitting += part;
                fitting.push('\n');
            }
        }
        fitting
    }

    /// Breaks a text into lines for the column that begins at `start`.
    pub(crate) fn column(&self, start: usize, text: &str) -> Vec<String> {
        match self.width {
            Some(width) => wrap(text, width.saturating_sub(start)),
            None => vec![text.to_owned()],
        }
    }
}

/// Splits `text` around its first RFC 3339 timestamp, into the text before, the timestamp, and the
/// text after.
fn split_at_time(text: &str) -> Option<(&str, &str, &str)> {
    let times = text.match_indices('T').filter_map(|(index, _)| {
        let start = index.checked_sub("2026-11-22".len())?;
        let end = start + text.get(start..)?.find('Z')? + 1;
        let moment = text.get(start..end)?;
        calendar::parse(moment)?;
        Some((&text[..start], moment, &text[end..]))
    });
    times.into_iter().next()
}

/// Word-wraps `text` into lines of at most `width` characters, not counting colour codes. A longer
/// word gets its own line. Always returns at least one line.
fn wrap(text: &str, width: usize) -> Vec<String> {
    if width < MIN_WRAP_WIDTH || visible(text) <= width {
        return vec![text.to_owned()];
    }
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let (Some(line), length) = (lines.last_mut(), visible(word)) else {
            continue;
        };
        match visible(line) {
            0 if line.is_empty() => line.push_str(word),
            before if before + 1 + length <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Returns the number of characters in `text`, not counting the colour escape sequences of
/// [`Style`].
fn visible(text: &str) -> usize {
    let mut parts = text.split("\x1b[");
    let first = parts.next().map_or(0, |part| part.chars().count());
    let behind = |part: &str| {
        part.split_once('m')
            .map_or(0, |(_, text)| text.chars().count())
    };
    first + parts.map(behind).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(width: usize) -> Layout {
        Layout {
            style: Style::Plain,
            width: Some(width),
            now: calendar::parse("2026-11-22T12:03:11Z"),
            verbose: false,
        }
    }

    #[test]
    fn timestamps_are_replaced_by_relative_ages() {
        for (text, expected) in [
            (
                "web1 leads since 2026-11-22T12:02:30Z, 2.1 s",
                "web1 leads for 41s, 2.1 s",
            ),
            (
                "critical, since 2026-11-22T11:58:11.123Z",
                "critical (since 5m ago)",
            ),
            (
                "drained by root@web1 since 2026-11-22T09:03:10Z",
                "drained by root@web1 3h ago",
            ),
            (
                "on the word of web2 since 2026-11-20T12:03:11Z",
                "on the word of web2 for 2d",
            ),
            ("  2026-11-22T12:03:19Z  Tor", "  0s ago  Tor"),
            (
                "“ 2026-11-22T12:03:01Z: “until\n2026-11-22T13:00:00Z” 2026-11-22T12:03:01Z",
                "“ 10s ago: “until\n2026-11-22T13:00:00Z” 10s ago",
            ),
            ("TZ 2026-11-22T é T", "TZ 2026-11-22T é T"),
        ] {
            assert_eq!(layout(80).with_ages(text), expected);
            assert_eq!(Layout::from(Style::Plain).with_ages(text), text);
        }
        assert_eq!(layout(80).age("2026-11-22T12:03:01Z"), "10s");
        assert_eq!(layout(80).age("-"), "-");
    }

    #[test]
    fn long_lines_wrap_with_hanging_indent() {
        let text =
            "  the check says that \x1b[31mthe database\x1b[0m is not there, start it\n\nshort\n";
        let fitted = layout(30).wrap_lines(text);
        assert_eq!(
            fitted,
            "  the check says that \x1b[31mthe\n    database\x1b[0m is not there,\n    start it\n\nshort\n"
        );
        assert_eq!(layout(10).wrap_lines(text), text, "too narrow to be of use");
        assert_eq!(Layout::from(Style::Plain).wrap_lines(text), text);
    }
}
