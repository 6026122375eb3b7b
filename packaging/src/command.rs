//! Applier: implements `cargo pack`, the command that builds the Debian and RPM packages. It prints
//! the packages' paths to standard output, and its progress to standard error.

use std::env::consts::ARCH;
use std::ffi::OsString;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::{Parser, Subcommand};
use clap_complete::Shell;

use crate::architecture::Architecture;
use crate::release::Release;
use crate::work::Work;
use crate::{completions, deb, man, program, rpm, tree};

const HELP: &str = "\
Two builds of the same source with the same compiler are the same, byte for byte: with --portable wherever they
are made, else where Cargo's home directory is the same. The times in them are SOURCE_DATE_EPOCH, else the time of
the last commit.";

/// Builds the packages, or one part of them.
#[derive(Parser)]
#[command(name = "cargo pack", bin_name = "cargo pack", after_help = HELP)]
struct Arguments {
    /// Without one, both packages are built
    #[command(subcommand)]
    what: Option<What>,
    /// Where the packages go
    #[arg(
        long,
        value_name = "DIR",
        default_value = "target/packages",
        global = true
    )]
    out: PathBuf,
    /// Build a program for other distributions than this machine's, too: all with glibc 2.17 or later. Needs
    /// cargo-zigbuild
    #[arg(long, global = true)]
    portable: bool,
    /// Build for this processor instead of this machine's. Needs Rust's target for it and, without --portable, gcc and
    /// OpenSSL for it
    #[arg(long, global = true, conflicts_with = "daemon")]
    arch: Option<Architecture>,
    /// How hard to compress, from 0 to 9. 0 takes a tenth of the time, and the packages are a fifth larger
    #[arg(
        long,
        value_name = "LEVEL",
        default_value_t = 6,
        value_parser = clap::value_parser!(u8).range(..=9),
        global = true
    )]
    compression: u8,
    /// Pack this program instead of building the daemon
    #[arg(long, value_name = "PATH", global = true, conflicts_with = "portable")]
    daemon: Option<PathBuf>,
}

#[derive(Clone, Copy, Subcommand)]
enum What {
    /// The package for Debian and Ubuntu only
    Deb,
    /// The package for Fedora, RHEL and openSUSE only
    Rpm,
    /// Print the manual page
    Man,
    /// Print the completions of a shell
    Completions { shell: Shell },
}

/// Runs the command with these arguments, of which the first is its name.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    match run(&Arguments::parse_from(arguments)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_line(&format!("{error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let release = Release::from_source()?;
    match arguments.what {
        Some(What::Man) => print(&man::page(&release)),
        Some(What::Completions { shell }) => print(&completions::script(shell)?),
        Some(What::Deb) => packages(arguments, &release, &[DEB]),
        Some(What::Rpm) => packages(arguments, &release, &[RPM]),
        None => packages(arguments, &release, &[DEB, RPM]),
    }
}

/// A format of packages.
struct Format {
    /// The distributions that use this format, for progress messages.
    of: &'static str,
    /// Builds the package from the files in the work directory, writes it to the output directory,
    /// and returns its path.
    build: fn(&Release, &Work, &Path) -> anyhow::Result<PathBuf>,
}

const DEB: Format = Format {
    of: "Debian and Ubuntu",
    build: deb::build,
};
const RPM: Format = Format {
    of: "Fedora, RHEL and openSUSE",
    build: rpm::build,
};

fn packages(arguments: &Arguments, release: &Release, formats: &[Format]) -> anyhow::Result<()> {
    let daemon = match (&arguments.daemon, arguments.portable) {
        (Some(path), _) => path.clone(),
        (None, true) => {
            print_line("building a portable executable; the first build takes several minutes");
            program::portable(arguments.arch.map_or(ARCH, Architecture::name))?
        }
        (None, false) => {
            print_line("building the executable; the first build takes several minutes");
            match arguments.arch.filter(|chosen| chosen.name() != ARCH) {
                Some(other) => program::cross_compiled(other)?,
                None => program::for_this_machine()?,
            }
        }
    };
    let out = &arguments.out;
    fs::create_dir_all(out).with_context(|| format!("cannot make {}", out.display()))?;
    for format in formats {
        print_line(&format!("building the package for {}", format.of));
        let work = Work::begin(arguments.compression)?;
        tree::lay_out(release, &daemon, &work.tree())?;
        let package = (format.build)(release, &work, out)?;
        print(&format!("{}\n", package.display()))?;
    }
    Ok(())
}

/// Prints a progress or error message to standard error, ignoring write errors.
fn print_line(words: &str) {
    let _ = writeln!(io::stderr(), "cargo pack: {words}");
}

fn print(text: &str) -> anyhow::Result<()> {
    io::stdout()
        .write_all(text.as_bytes())
        .context("printing the result")
}
