//! Pure: formats and parses timestamps in status messages, as in "unhealthy since ...". Messages
//! are stored and sent with an absolute time, which is shown to people as an age.

/// The quotation marks around an operator's own words, in which a timestamp is shown as written.
pub(crate) const VERBATIM: [char; 2] = ['“', '”'];

/// The phrasing by which a timestamp is attached to a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Since {
    /// An ongoing state: `leads since TIME`, shown as `leads for 5m`.
    State,
    /// A side remark: `it fails, since TIME`, shown as `it fails (since 5m ago)`.
    Parenthetical,
    /// A past action: `drained by root since TIME`, shown as `drained by root 5m ago`. `for 5m`
    /// would suggest that the drain expires.
    Action,
}

impl Since {
    /// Returns the text between the statement and the timestamp.
    pub(crate) const fn separator(self) -> &'static str {
        match self {
            Self::State | Self::Action => " since ",
            Self::Parenthetical => ", since ",
        }
    }

    pub(crate) fn time(self, what: &str, time: &str) -> String {
        format!("{what}{}{time}", self.separator())
    }

    pub(crate) fn age(self, what: &str, age: &str) -> String {
        match self {
            Self::State => format!("{what} for {age}"),
            Self::Parenthetical => format!("{what} (since {age} ago)"),
            Self::Action => format!("{what} {age} ago"),
        }
    }

    /// Strips a trailing "since" phrase from `before`, the text that precedes a timestamp. Returns
    /// the kind of phrase and the remaining text, or `None` if there is no such phrase.
    ///
    /// For example, "unhealthy since " yields `State` and "unhealthy".
    pub(crate) fn read(before: &str) -> Option<(Self, &str)> {
        if let Some(what) = before.strip_suffix(Self::Parenthetical.separator()) {
            return Some((Self::Parenthetical, what));
        }
        let what = before.strip_suffix(Self::State.separator())?;
        match what.trim_end().rsplit(' ').nth(1) {
            Some("by") => Some((Self::Action, what)),
            Some(_) | None => Some((Self::State, what)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_suffix_of_status_message_can_be_formatted_and_parsed_back() {
        for (since, what) in [
            (Since::State, "web1 leads"),
            (Since::Parenthetical, "it fails"),
            (Since::Action, "drained by root"),
        ] {
            assert_eq!(Since::read(&since.time(what, "")), Some((since, what)));
        }
        assert_eq!(Since::read("moved "), None);
    }
}
