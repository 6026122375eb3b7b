//! Applier: fetches Patroni from PyPI into a directory, which leaves the machine's Python unchanged.
//!
//! The versions of Patroni and of all its libraries are fixed. No sum is known for them, because pip chooses the build that fits
//! the machine's Python.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use sha2::{Digest, Sha256};

use super::{hexadecimal, run};

/// The program's path in the directory that is kept.
pub(super) const PROGRAM: &str = "bin/patroni";

const VERSION: &str = "4.1.5";

/// All that `patroni[consul,etcd3]` and `psycopg2-binary` bring, as `pip freeze` prints it. It needs Python 3.11.
const LIBRARIES: &str = include_str!("patroni-libraries.txt");

/// The machine's own Python. One on `PATH` may be in a home that other users cannot enter.
const PYTHON: &str = "/usr/bin/python3";

/// Starts Patroni with the libraries of its own directory, wherever that has been moved to.
const LAUNCHER: &str = r#"
import os, sys
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.realpath(__file__))))
from patroni.__main__ import main
if __name__ == "__main__":
    sys.exit(main())
"#;

/// Returns the name of the directory that is kept. It changes with the libraries, so that a cache has no others under it.
pub(super) fn file_name() -> String {
    let libraries = hexadecimal(&Sha256::digest(LIBRARIES)[..4]);
    format!("patroni-{VERSION}-{libraries}")
}

/// Fetches Patroni into `work`, and returns the path of the directory to keep.
pub(super) fn fetch(work: &Path) -> Result<PathBuf, String> {
    let kept = work.join("patroni");
    let patroni = format!("patroni=={VERSION}");
    run(Command::new(PYTHON)
        .args(["-m", "pip", "install", "--quiet", "--no-cache-dir"])
        .args(LIBRARIES.lines())
        .args([&patroni, "--no-deps", "--target"])
        .arg(&kept))
    .map_err(|reason| {
        format!("{reason} (is there a network, and Python 3.11 with python3-pip?)")
    })?;
    fs::write(kept.join(PROGRAM), format!("#!{PYTHON}{LAUNCHER}"))
        .map_err(|error| error.to_string())?;
    Ok(kept)
}
