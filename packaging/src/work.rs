//! Driver: a temporary directory, in which one package is put together.

use std::path::{Path, PathBuf};

use anyhow::Context;
use tempfile::TempDir;

/// A temporary directory for building one package. It is deleted on drop.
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
            made.context("cannot create a temporary directory; set TMPDIR to another directory")?;
        Ok(Self {
            directory,
            compression,
        })
    }

    /// Returns the path of the temporary directory.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the staging directory, in which the package's files are laid out as they will be
    /// below `/`.
    pub fn tree(&self) -> PathBuf {
        self.path().join("tree")
    }
}
