//! Driver: the CPU architectures that packages are built for, and detection of a binary's
//! architecture.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::Context;
use clap::ValueEnum;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Architecture {
    #[value(alias = "x86_64")]
    Amd64,
    #[value(alias = "aarch64")]
    Arm64,
}

impl Architecture {
    /// Reads a binary's architecture from its ELF header, so that a package is never labelled with
    /// the wrong one. Returns `None` for any other architecture or file format.
    pub(crate) fn of(program: &Path) -> anyhow::Result<Option<Self>> {
        let mut header = [0; 20];
        File::open(program)
            .and_then(|mut file| file.read_exact(&mut header))
            .with_context(|| format!("cannot read {}", program.display()))?;
        // The last field is `e_machine`.
        Ok(match header {
            [0x7f, b'E', b'L', b'F', .., 62, 0] => Some(Self::Amd64),
            [0x7f, b'E', b'L', b'F', .., 183, 0] => Some(Self::Arm64),
            _ => None,
        })
    }

    pub(crate) const fn debian_name(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// Returns the name that Rust, gcc and rpm use.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }
}
