//! Applier: builds the packages under test, inside the test's root.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use vip_pack::tool;

use crate::root::Root;

/// The daemon that Cargo has built for the tests of this package.
pub(crate) const DAEMON: &str = env!("CARGO_BIN_EXE_vip-elector");

/// The first argument that makes this test binary act as `cargo pack`.
pub(crate) const PACK: &str = "pack";

/// The `SOURCE_DATE_EPOCH` of every build, which makes the builds reproducible.
const EPOCH: u64 = 1_767_225_599;

pub(crate) struct Builder {
    /// The path of the daemon binary to put into the packages.
    pub(crate) daemon: PathBuf,
}

impl Builder {
    /// Builds a package (`deb`, `rpm`) with the command that an operator uses, and returns its path
    /// inside the root.
    pub(crate) fn build(&self, root: &Root, kind: &str, out: &str) -> Result<String, String> {
        let own = std::env::current_exe().map_err(|error| error.to_string())?;
        let printed = root.run(&format!(
            "SOURCE_DATE_EPOCH={EPOCH} {} {PACK} {kind} --daemon {} --compression 0 --out {out}",
            own.display(),
            self.daemon.display()
        ))?;
        Ok(printed.trim().to_owned())
    }

    /// Builds a package twice, in two places, and fails if the results differ.
    pub(crate) fn build_twice(&self, root: &Root, kind: &str) -> Result<String, String> {
        let [first, second] = ["/srv/first", "/srv/second"].map(|out| self.build(root, kind, out));
        let (first, second) = (first?, second?);
        assert_ne!(first, second);
        let [one, two] = [&first, &second].map(|path| fs::read(root.path(path)).unwrap());
        assert!(one.len() > 1 << 20, "only {} bytes", one.len());
        assert!(one == two, "two builds of one source differ");
        Ok(first)
    }
}

/// Creates a stripped copy of the daemon binary, and returns its path.
pub(crate) fn daemon() -> Result<PathBuf, String> {
    let copied = || {
        let stripped = Path::new(env!("CARGO_TARGET_TMPDIR")).join("vip-elector-stripped");
        let own = stripped.with_extension(std::process::id().to_string());
        let strip = ["-o".as_ref(), own.as_os_str(), DAEMON.as_ref()];
        tool::run(Command::new("strip").args(strip), "binutils")?;
        fs::rename(&own, &stripped)?;
        Ok(stripped)
    };
    copied().map_err(|error: anyhow::Error| format!("{error:#}"))
}
