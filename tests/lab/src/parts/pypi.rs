//! Applier: installs a program from PyPI into a private directory, without changing the machine's
//! Python.
//!
//! The versions of the program and all its dependencies are pinned. There are no checksums, because
//! pip chooses the wheels that fit the machine's Python.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use sha2::{Digest, Sha256};

use super::{hexadecimal, run};

/// A package with a program. It needs Python 3.11.
pub(super) struct Package {
    name: &'static str,
    version: &'static str,
    /// All dependencies, in the format of `pip freeze`.
    libraries: &'static str,
    /// The program's path in the cached directory, and the Python module that has its `main`.
    pub(super) program: &'static str,
    module: &'static str,
}

/// Patroni, with the dependencies of `patroni[consul,etcd3]` and `psycopg2-binary`.
pub(super) const PATRONI: Package = Package {
    name: "patroni",
    version: "4.1.5",
    libraries: include_str!("patroni-libraries.txt"),
    program: "bin/patroni",
    module: "patroni.__main__",
};

/// Ansible 2.19, which is the newest version that runs on Python 3.11, and the one in Debian 13.
pub(super) const ANSIBLE: Package = Package {
    name: "ansible-core",
    version: "2.19.15",
    libraries: include_str!("ansible-libraries.txt"),
    program: "bin/ansible-playbook",
    module: "ansible.cli.playbook",
};

/// The system's Python. One found on `PATH` may be in a home directory that other users cannot
/// access.
const PYTHON: &str = "/usr/bin/python3";

/// A launcher script that loads libraries from its own directory, so that it still works after
/// being moved into the cache.
const LAUNCHER: &str = r#"
import os, sys
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.realpath(__file__))))
from MODULE import main
if __name__ == "__main__":
    sys.exit(main())
"#;

impl Package {
    /// Returns the name of the directory in the cache. It includes a hash of the dependency list,
    /// so that a changed list is not served from an old cache entry.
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
