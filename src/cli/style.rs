//! The colours of what is printed for people, and its width.

use std::io::{self, IsTerminal};

/// Whether text is coloured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Without colours, for pipes and files.
    Plain,
    /// With the colours of a terminal.
    Coloured,
}

/// SGR parameters (ECMA-48, section 8.3.117).
#[derive(Clone, Copy)]
pub(crate) enum Colour {
    Bold,
    Faint,
    Red,
    Green,
    Yellow,
    Cyan,
    BoldRed,
}

/// Returns how many characters a line of standard output may have; `None` if it is not a terminal.
pub(crate) fn width_of_output() -> Option<usize> {
    let (terminal_size::Width(width), _) = terminal_size::terminal_size_of(io::stdout())?;
    Some(width.into()).filter(|width| *width > 0)
}

impl Style {
    /// Returns the style of standard output: coloured only on a terminal, and unless `NO_COLOR` is
    /// set (<https://no-color.org>).
    pub(crate) fn of_output() -> Self {
        let refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        match io::stdout().is_terminal() && !refused {
            true => Self::Coloured,
            false => Self::Plain,
        }
    }

    /// Returns the text in a colour, where there are any.
    pub(crate) fn paint(self, colour: Colour, text: &str) -> String {
        let parameter = match colour {
            Colour::Bold => "1",
            Colour::Faint => "2",
            Colour::Red => "31",
            Colour::Green => "32",
            Colour::Yellow => "33",
            Colour::Cyan => "36",
            Colour::BoldRed => "1;31",
        };
        match self {
            Self::Plain => text.to_owned(),
            Self::Coloured => format!("\x1b[{parameter}m{text}\x1b[0m"),
        }
    }
}
