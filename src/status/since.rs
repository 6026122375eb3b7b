//! Pure: a time in a sentence. JSON and other hosts get the time itself, and a person gets its age.

/// How a time is joined to what it dates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Since {
    /// `leads since TIME`, or `leads for 5m`.
    State,
    /// `it fails, since TIME`, or `it fails (for 5m)`.
    Aside,
    /// `drained by root since TIME`, or `… 5m ago`: `for 5m` would say that the drain ends by itself.
    Deed,
}

impl Since {
    /// Returns what stands before the time.
    pub(crate) const fn words(self) -> &'static str {
        match self {
            Self::State | Self::Deed => " since ",
            Self::Aside => ", since ",
        }
    }

    pub(crate) fn time(self, what: &str, time: &str) -> String {
        format!("{what}{}{time}", self.words())
    }

    pub(crate) fn age(self, what: &str, age: &str) -> String {
        match self {
            Self::State => format!("{what} for {age}"),
            Self::Aside => format!("{what} (for {age})"),
            Self::Deed => format!("{what} {age} ago"),
        }
    }

    /// Reads the text before a time, and also returns what is dated.
    pub(crate) fn read(before: &str) -> Option<(Self, &str)> {
        if let Some(what) = before.strip_suffix(Self::Aside.words()) {
            return Some((Self::Aside, what));
        }
        let what = before.strip_suffix(Self::State.words())?;
        match what.trim_end().rsplit(' ').nth(1) {
            Some("by") => Some((Self::Deed, what)),
            Some(_) | None => Some((Self::State, what)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dated_sentence_is_read_as_it_was_written() {
        for (since, what) in [
            (Since::State, "web1 leads"),
            (Since::Aside, "it fails"),
            (Since::Deed, "drained by root"),
        ] {
            assert_eq!(Since::read(&since.time(what, "")), Some((since, what)));
        }
        assert_eq!(Since::read("moved "), None);
    }
}
