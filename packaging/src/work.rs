//! Driver: a temporary directory, in which one package is put together.
//!
//! The crate tempfile would do this, too. But it asks for other features of libraries that the
//! daemon uses, and the daemon would be compiled twice: for this command, and for the package.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;

/// A directory that vanishes with this value.
#[derive(Debug)]
pub struct Work {
    path: PathBuf,
    /// The level of xz at which the package is compressed.
    pub compression: u8,
}

impl Work {
    /// Creates the directory.
    pub fn begin(compression: u8) -> anyhow::Result<Self> {
        let made = tempfile::Builder::new().prefix("vip-pack-").tempdir();
        let path = made
            .context("cannot make a directory to work in; name another place in TMPDIR")?
            .keep();
        Ok(Self { path, compression })
    }

    /// The directory itself.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Where the files of the package are, as they will be below `/`.
    pub fn tree(&self) -> PathBuf {
        self.path.join("tree")
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        // What is left is below the directory for temporary files.
        let _ = fs::remove_dir_all(&self.path);
    }
}
