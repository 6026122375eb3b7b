//! Applier: fetches the kernels that the lab boots.

use std::path::PathBuf;

use super::{Error, Source, debian, locked_cache};

/// A kernel of Debian.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Linux {
    /// Linux 5.10.
    Debian11,
    /// Linux 6.1.
    Debian12,
}

impl Linux {
    /// Returns the directory of the unpacked kernel package, and downloads it if necessary.
    pub fn directory(self) -> Result<PathBuf, Error> {
        let source = Source::Debian(match self {
            Self::Debian11 => debian::LINUX_5_10,
            Self::Debian12 => debian::LINUX_6_1,
        });
        let (cache, _lock) = locked_cache()?;
        match source.path(&cache) {
            kept if kept.is_dir() => Ok(kept),
            _ => source.fetch_into(&cache).map_err(Error::NoKernel),
        }
    }
}
