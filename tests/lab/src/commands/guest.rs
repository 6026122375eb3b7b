//! Driver: `cargo lab --kernel`: runs tests and the lab's commands on another kernel, in QEMU.

mod kernel;
mod qemu;
mod root;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use kernel::Kernel;
use root::Root;
use vip_lab::busy::GUEST_DAEMON;
use vip_lab::parts;

use crate::support::compile::{self, Profile};
use crate::support::screen::Screen;

/// The lab command that the VM runs by default. A failover takes about 0.9 s if the nftables fence
/// works, and 3.6 s without it.
const DEATHS: &str = "bench --light --store etcd --stacks ours,keepalived \
    --faults kill,freeze,crash,partition --runs 1 --within 2000";

/// The tools that tests may call in addition to busybox. Those installed on this machine are copied
/// into the VM.
const TOOLS: [&str; 7] = ["ip", "bridge", "tc", "ss", "nft", "nsenter", "true"];

/// The arguments of `cargo lab --kernel`.
#[derive(Debug, clap::Args)]
#[group(id = "guest")]
pub(super) struct Arguments {
    /// Run the command on this kernel, in QEMU: Debian's 5.10 or 6.1, or the path of an image or a .deb.
    /// Without a command, run the netlink tests, and compare four kinds of failover with keepalived
    #[arg(long, value_name = "5.10|6.1|PATH")]
    kernel: Option<PathBuf>,
    /// With --kernel: run this executable instead of building the daemon in release mode
    #[arg(long, value_name = "PATH", requires = "kernel")]
    daemon: Option<PathBuf>,
    /// With --kernel: run this test binary first [without a command: vip-netlink's `netns`]
    #[arg(long, value_name = "PATH", requires = "kernel")]
    tests: Option<PathBuf>,
    /// With --kernel: fail if the guest still runs after so many minutes
    #[arg(
        long,
        value_name = "MINUTES",
        default_value_t = 60,
        requires = "kernel"
    )]
    limit: u32,
}

impl Arguments {
    /// Returns the kernel to boot, or `None` inside the VM, which gets the same command line but
    /// must not boot again.
    pub(super) fn kernel(&self) -> Option<&Path> {
        self.kernel.as_deref().filter(|_| daemon().is_none())
    }
}

/// Returns the daemon's path if this process runs inside the lab's VM.
pub(super) fn daemon() -> Option<PathBuf> {
    std::env::var_os(GUEST_DAEMON).map(PathBuf::from)
}

/// Boots `kernel`, and returns whether everything succeeded there. `command` has the arguments of
/// the lab's command, if one was given.
pub(super) fn run(
    kernel: &Path,
    arguments: &Arguments,
    command: Option<&clap::ArgMatches>,
) -> anyhow::Result<bool> {
    let qemu = needed("qemu-system-x86_64")?;
    let target = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target");
    fs::create_dir_all(&target).context("cannot make target/")?;
    let target = target.canonicalize()?;
    let work = tempfile::tempdir_in(&target).context("cannot make a directory in target/")?;
    let kernel = Kernel::find(kernel, work.path())?;
    let root = Root::new(work.path().join("root"), &kernel)?;
    let script = furnish(&root, arguments, command)?;
    let archive = root.pack(&script, &target)?;

    let (screen, image) = (Screen::new(), kernel.image.display());
    screen.plain(&format!(
        "booting {image}; only files written below target/ are copied back"
    ));
    let limit = Duration::from_secs(60) * arguments.limit;
    let good = qemu::boot(&qemu, &kernel.image, &archive, &target, limit)?;
    let word = if good { "passed" } else { "failed" };
    screen.verdict(good, &format!("{word} on {image}"));
    Ok(good)
}

/// Adds the required programs to the VM's `root`, and returns the shell script that runs them.
fn furnish(
    root: &Root,
    arguments: &Arguments,
    command: Option<&clap::ArgMatches>,
) -> anyhow::Result<String> {
    let named = |option| command?.try_get_one::<PathBuf>(option).ok()?.cloned();
    let lab = std::env::current_exe()?;
    let mut programs = vec![lab.clone(), parts::etcd()?];
    programs.extend(TOOLS.into_iter().filter_map(installed));
    let mut tests = arguments.tests.clone();
    let words = if command.is_some() {
        programs.extend([
            parts::consul()?,
            parts::vip_manager()?,
            parts::vip_manager2()?,
        ]);
        let others = [parts::keepalived().ok(), installed("curl"), named("with")];
        programs.extend(others.into_iter().flatten());
        let words: Vec<_> = std::env::args_os().skip(1).map(quoted).collect();
        words.join(" ")
    } else {
        // Require `nft`, because the tests of the nftables fence would be ignored without it.
        programs.extend([parts::keepalived()?, needed("nft")?]);
        tests = Some(tests.map_or_else(compile::netlink_tests, Ok)?);
        DEATHS.to_owned()
    };
    let daemon = match named("daemon").or_else(|| arguments.daemon.clone()) {
        Some(path) => std::path::absolute(path)?,
        None => compile::daemon(Profile::Release)?,
    };
    for program in programs.iter().chain([&daemon]).chain(&tests) {
        root.add_program(program)?;
    }
    let mut lines = vec![format!("export {GUEST_DAEMON}={}", quoted(daemon))];
    if let Some(tests) = tests {
        let tests = quoted(std::path::absolute(tests)?);
        lines.push(format!("step {tests} --test-threads=1"));
    }
    lines.push(format!("step {} {words}", quoted(lab)));
    Ok(lines.join("\n"))
}

/// Returns `text` as one word for the shell.
fn quoted(text: impl AsRef<std::ffi::OsStr>) -> String {
    let text = text.as_ref().to_string_lossy();
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Finds a program on `PATH`, in `/usr/sbin` or in `/sbin`.
fn installed(name: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default())
        .chain(["/usr/sbin", "/sbin"].map(PathBuf::from))
        .map(|directory| directory.join(name))
        .find(|path| path.is_file())
}

fn needed(name: &str) -> anyhow::Result<PathBuf> {
    installed(name).with_context(|| {
        format!("--kernel needs {name}: apt-get install qemu-system-x86 busybox-static kmod cpio nftables")
    })
}

/// Runs a tool. If it fails, the error includes its standard error.
fn call(command: &mut Command) -> anyhow::Result<()> {
    let name = command.get_program().display().to_string();
    let output = command
        .output()
        .with_context(|| format!("cannot run {name}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{name} failed: {}", said.trim());
    Ok(())
}
