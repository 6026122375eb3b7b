//! Driver: a temporary directory, in which one package is put together.

use std::path::{Path, PathBuf};

use anyhow::Context;
use tempfile::TempDir;

/// A directory that vanishes with this value.
#[derive(Debug)]
pub struct Work {
    directory: TempDir,
    /// The level of xz at which the package is compressed.
    pub compression: u8,
}

impl Work {
    /// Creates the directory.
    pub fn begin(compression: u8) -> anyhow::Result<Self> {
        let made = tempfile::Builder::new().prefix("vip-pack-").tempdir();
        let directory =
            made.context("cannot make a directory to work in; name another place in TMPDIR")?;
        Ok(Self {
            directory,
            compression,
        })
    }

    /// The directory itself.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Where the files of the package are, as they will be below `/`.
    pub fn tree(&self) -> PathBuf {
        self.path().join("tree")
    }
}
