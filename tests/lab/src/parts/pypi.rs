//! Applier: fetches a program from PyPI into a directory, which leaves the machine's Python unchanged.
//!
//! The versions of the program and of all its libraries are fixed. No sum is known for them, because pip chooses the build that
//! fits the machine's Python.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use sha2::{Digest, Sha256};

use super::{hexadecimal, run};

/// A package with a program. It needs Python 3.11.
pub(super) struct Package {
    name: &'static str,
    version: &'static str,
    /// All that it brings, as `pip freeze` prints it.
    libraries: &'static str,
    /// The program's path in the directory that is kept, and the module that has its `main`.
    pub(super) program: &'static str,
    module: &'static str,
}

/// With the libraries of `patroni[consul,etcd3]` and `psycopg2-binary`.
pub(super) const PATRONI: Package = Package {
    name: "patroni",
    version: "4.1.5",
    libraries: include_str!("patroni-libraries.txt"),
    program: "bin/patroni",
    module: "patroni.__main__",
};

/// The newest series that runs on Python 3.11, and that of Debian 13.
pub(super) const ANSIBLE: Package = Package {
    name: "ansible-core",
    version: "2.19.15",
    libraries: include_str!("ansible-libraries.txt"),
    program: "bin/ansible-playbook",
    module: "ansible.cli.playbook",
};

/// The machine's own Python. One on `PATH` may be in a home that other users cannot enter.
const PYTHON: &str = "/usr/bin/python3";

/// Starts a program with the libraries of its own directory, wherever that has been moved to.
const LAUNCHER: &str = r#"
import os, sys
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.realpath(__file__))))
from MODULE import main
if __name__ == "__main__":
    sys.exit(main())
"#;

impl Package {
    /// Returns the name of the directory that is kept. It changes with the libraries, so that a cache has no others under it.
    pub(super) fn file_name(&self) -> String {
        let libraries = hexadecimal(&Sha256::digest(self.libraries)[..4]);
        format!("{}-{}-{libraries}", self.name, self.version)
    }

    /// Fetches the package into `work`, and returns the path of the directory to keep.
    pub(super) fn fetch(&self, work: &Path) -> Result<PathBuf, String> {
        let kept = work.join(self.name);
        let package = format!("{}=={}", self.name, self.version);
        run(Command::new(PYTHON)
            .args(["-m", "pip", "install", "--quiet", "--no-cache-dir"])
            .args(self.libraries.lines())
            .args([&package, "--no-deps", "--target"])
            .arg(&kept))
        .map_err(|reason| {
            format!("{reason} (is there a network, and Python 3.11 with python3-pip?)")
        })?;
        let launcher = LAUNCHER.replace("MODULE", self.module);
        fs::write(kept.join(self.program), format!("#!{PYTHON}{launcher}"))
            .map_err(|error| error.to_string())?;
        Ok(kept)
    }
}
