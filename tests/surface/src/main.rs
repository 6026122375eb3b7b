//! `cargo surface SOURCE` prints a program that uses all that the crates in this folder have made public.
//!
//! It runs once for each release. From then on the compiler is the check: the program matches every enum without a
//! wildcard, names every field, calls every function and implements every trait. A tool that compares two lists of
//! items would take a hidden re-export for a removal, and that is how a moved item keeps its path here.

mod crates;
mod syntax;
mod uses;

use std::io::Write;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use rustdoc_types::{Crate, FORMAT_VERSION};

/// The crates of the product, each after those that it uses.
const PRODUCT: [&str; 5] = [
    "vip-core",
    "vip-base",
    "vip-netlink",
    "vip-store",
    "vip-elector",
];

fn main() -> anyhow::Result<()> {
    let source = std::env::args_os()
        .nth(1)
        .context("name the folder with the source of the release: cargo surface SOURCE")?;
    let documented = document(Path::new(&source))?;
    let program = uses::program(&crates::Crates::new(&documented));
    Ok(std::io::stdout().write_all(program.as_bytes())?)
}

fn document(source: &Path) -> anyhow::Result<Vec<Crate>> {
    let status = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .current_dir(source)
        .args(["doc", "--locked", "--no-deps", "--lib"])
        .arg("--target-dir=target/surface")
        .args(PRODUCT.map(|package| format!("--package={package}")))
        // Rustdoc's JSON is not stable yet.
        .env("RUSTC_BOOTSTRAP", "1")
        .env(
            "RUSTDOCFLAGS",
            "-Zunstable-options --output-format=json --document-hidden-items",
        )
        .status()
        .with_context(|| format!("cannot run cargo in {}", source.display()))?;
    ensure!(status.success(), "cargo doc failed in {}", source.display());
    let read = |package: &str| {
        let name = package.replace('-', "_");
        let file = source.join(format!("target/surface/doc/{name}.json"));
        let json: serde_json::Value = serde_json::from_slice(&std::fs::read(file)?)?;
        let format = &json["format_version"];
        ensure!(
            *format == FORMAT_VERSION,
            "this rustdoc writes format {format}; choose rustdoc-types 0.{format} in tests/surface/Cargo.toml"
        );
        Ok(serde_json::from_value(json)?)
    };
    PRODUCT.into_iter().map(read).collect()
}
