//! Applier: runs Cargo to build the `vip-elector` binary that goes into the packages, and shows
//! Cargo's progress.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;

use crate::architecture::Architecture;
use crate::{files, tool};

/// The oldest glibc that a portable binary supports. It is that of RHEL 7, and the minimum for
/// Rust's standard library.
const OLDEST_GLIBC: &str = "2.17";

/// Builds the daemon like `cargo build --release --package vip-elector`, reusing that command's
/// artifacts, and returns its path.
pub fn for_this_machine() -> anyhow::Result<PathBuf> {
    tool::watch(cargo().arg("build").args(arguments()), "a Rust toolchain")?;
    // This tool is a Cargo example built with the same profile, so the daemon is in the parent of
    // its `examples/` directory.
    let own = std::env::current_exe().context("cannot find this command's own executable")?;
    let built = own.ancestors().nth(2).unwrap_or(&own).join("vip-elector");
    Ok(built)
}

/// Cross-compiles the daemon for this distribution on another architecture, and returns its path.
pub(crate) fn cross_compiled(architecture: Architecture) -> anyhow::Result<PathBuf> {
    let (name, debian) = (architecture.name(), architecture.debian_name());
    let target = format!("{name}-unknown-linux-gnu");
    let directory = files::root().join("target/cross");
    let mut cargo = cargo();
    cargo.arg("build").args(arguments());
    cargo
        .args(["--target", &target, "--target-dir"])
        .arg(&directory);
    // Default to Debian's cross-compilation paths, unless the user has set these variables.
    let linker = format!(
        "CARGO_TARGET_{}_UNKNOWN_LINUX_GNU_LINKER",
        name.to_uppercase()
    );
    for (variable, value) in [
        (linker.as_str(), format!("{name}-linux-gnu-gcc")),
        (
            "PKG_CONFIG_LIBDIR",
            format!("/usr/lib/{name}-linux-gnu/pkgconfig"),
        ),
        ("PKG_CONFIG_ALLOW_CROSS", "1".to_owned()),
    ] {
        if std::env::var_os(variable).is_none() {
            cargo.env(variable, value);
        }
    }
    tool::watch(&mut cargo, "a Rust toolchain").with_context(|| {
        format!(
            "cannot build for {debian}, which needs `rustup target add {target}`, and after `dpkg --add-architecture {debian}` \
             the packages crossbuild-essential-{debian} and libssl-dev:{debian}"
        )
    })?;
    Ok(directory.join(target).join("release/vip-elector"))
}

/// Builds a program that needs no newer C library than `OLDEST_GLIBC`, and does not contain the
/// paths of this machine. Returns its path.
pub fn portable(architecture: &str) -> anyhow::Result<PathBuf> {
    let target = format!("{architecture}-unknown-linux-gnu");
    let directory = files::root().join("target/portable");
    tool::watch(
        Command::new("cargo-zigbuild")
            .arg("zigbuild")
            .args(arguments())
            // Link OpenSSL statically, because distributions ship different versions of it.
            .arg("--features=vendored-openssl")
            .arg(format!("--target={target}.{OLDEST_GLIBC}"))
            .arg("--target-dir")
            .arg(&directory)
            .env("RUSTFLAGS", flags()),
        "`pip install cargo-zigbuild`, in a virtual environment whose bin/ is in PATH",
    )?;
    Ok(directory.join(target).join("release/vip-elector"))
}

/// Returns a Cargo command without the `CARGO_PKG_*` and `CARGO_MANIFEST_*` variables that this
/// tool inherits from `cargo run`. The build script of the `ring` crate tracks those variables, so
/// passing them on would rebuild `ring` and its dependents.
pub fn cargo() -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&*name);
        }
    }
    cargo
}

fn arguments() -> [String; 5] {
    let manifest = files::root().join("Cargo.toml");
    [
        "--release".to_owned(),
        "--locked".to_owned(),
        "--package=vip-elector".to_owned(),
        "--bin=vip-elector".to_owned(),
        format!("--manifest-path={}", manifest.display()),
    ]
}

/// Returns `RUSTFLAGS`, extended with path remappings that keep this machine's paths out of the
/// binary.
fn flags() -> String {
    let home = std::env::var("CARGO_HOME")
        .or_else(|_| std::env::var("HOME").map(|home| format!("{home}/.cargo")));
    let mut flags = std::env::var("RUSTFLAGS").unwrap_or_default();
    for (path, name) in [
        (home.unwrap_or_default(), "/cargo"),
        (files::root().display().to_string(), "/source"),
    ] {
        flags.push_str(&format!(" --remap-path-prefix={path}={name}"));
    }
    flags.trim().to_owned()
}
