//! Applier: fetches Patroni from PyPI into a directory, which leaves the machine's Python unchanged.
//!
//! Patroni's version is fixed. Those of its libraries are not, and no sum is known for them: pip
//! chooses what fits the machine's Python.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::run;

/// The program's path in the directory that is kept.
pub(super) const PROGRAM: &str = "bin/patroni";

const VERSION: &str = "4.1.5";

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

/// Returns the name of the directory that is kept.
pub(super) fn file_name() -> String {
    format!("patroni-{VERSION}")
}

/// Fetches Patroni into `work`, and returns the path of the directory to keep.
pub(super) fn fetch(work: &Path) -> Result<PathBuf, String> {
    let kept = work.join("patroni");
    let patroni = format!("patroni[consul,etcd3]=={VERSION}");
    run(Command::new(PYTHON)
        .args(["-m", "pip", "install", "--quiet", "--no-cache-dir"])
        .args([&patroni, "psycopg2-binary", "--target"])
        .arg(&kept))
    .map_err(|reason| format!("{reason} (is there a network, and the package python3-pip?)"))?;
    fs::write(kept.join(PROGRAM), format!("#!{PYTHON}{LAUNCHER}"))
        .map_err(|error| error.to_string())?;
    Ok(kept)
}
