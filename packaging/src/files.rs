//! Driver: file helpers for building packages. They read files from the source tree, and write them
//! into the directory from which a package is built.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

use crate::tool;

/// Returns the root directory of the source.
pub fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap_or(here).to_owned()
}

/// Writes a file with mode 0644, and its missing parent directories with 0755, regardless of the
/// umask.
pub fn put(tree: &Path, place: &str, bytes: &[u8]) -> anyhow::Result<()> {
    let path = tree.join(place);
    let failed = || format!("cannot write {}", path.display());
    for directory in path.ancestors().skip(1).collect::<Vec<_>>().iter().rev() {
        if directory.starts_with(tree) && !directory.exists() {
            fs::create_dir_all(directory).with_context(failed)?;
            fs::set_permissions(directory, fs::Permissions::from_mode(0o755))?;
        }
    }
    fs::write(&path, bytes).with_context(failed)?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).with_context(failed)
}

/// Writes `text` gzip-compressed to `place` with `.gz` appended. For reproducibility, the gzip
/// header has no timestamp or file name.
pub fn put_compressed(tree: &Path, place: &str, text: &str) -> anyhow::Result<()> {
    put(tree, place, text.as_bytes())?;
    tool::run(
        Command::new("gzip").arg("-9n").arg(tree.join(place)),
        "gzip",
    )?;
    Ok(())
}

/// Returns the paths of all files below a directory, relative to it and in order.
pub fn files(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut left = vec![directory.to_owned()];
    while let Some(next) = left.pop() {
        let entries =
            fs::read_dir(&next).with_context(|| format!("cannot list {}", next.display()))?;
        for entry in entries {
            let path = entry?.path();
            if path.is_dir() {
                left.push(path);
            } else {
                found.push(path.strip_prefix(directory)?.to_owned());
            }
        }
    }
    found.sort();
    Ok(found)
}

/// Reads a text file, and names the path in any error.
pub fn read(path: &Path) -> anyhow::Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}
