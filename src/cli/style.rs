//! Terminal colours and width for human-readable output.

use std::io::{self, IsTerminal};

/// Whether text is coloured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Without colours, for pipes and files.
    Plain,
    /// With ANSI colours, for terminals.
    Coloured,
}

/// A text colour or weight, emitted as an SGR escape sequence (ECMA-48, section 8.3.117).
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

/// Returns the terminal's width in columns; `None` if stdout is not a terminal.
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

    /// Wraps `text` in the escape sequences for `colour`; with `Style::Plain`, returns it
    /// unchanged.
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
