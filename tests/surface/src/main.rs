//! `cargo surface SOURCE` prints a program that uses all that the crates in this folder have made public.
//!
//! It runs once for each release. From then on the compiler is the check: the program matches every enum without a
//! wildcard, names every field, calls every function and implements every trait. A tool that compares two lists of
//! items would take a hidden re-export for a removal, and that is how a moved item keeps its path here.
//!
//! The compiler cannot see what was added. For that, `--names SOURCE` prints a list, and `--check` fails if this
//! source offers a name that is on no list. All three leave out the module `internal` of each crate.

mod crates;
mod names;
mod syntax;
mod uses;

use std::io::Write;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, bail, ensure};
use rustdoc_types::{Crate, FORMAT_VERSION};

use crate::crates::Crates;

/// The crates of the product, each after those that it uses.
const PRODUCT: [&str; 5] = [
    "vip-core",
    "vip-base",
    "vip-netlink",
    "vip-store",
    "vip-elector",
];

/// What the last release offers, and what was added on purpose since.
const LISTS: [&str; 2] = ["tests/released/names.txt", "tests/surface/added.txt"];

fn main() -> anyhow::Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let text = match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["--check"] => return check(),
        ["--names", source] => {
            let names = names::offered(&Crates::new(&document(Path::new(source))?));
            syntax::join(names, "", |name| name + "\n")
        }
        [source] if !source.starts_with('-') => {
            uses::program(&Crates::new(&document(Path::new(source))?))
        }
        _ => bail!("usage: cargo surface SOURCE | --names SOURCE | --check"),
    };
    Ok(std::io::stdout().write_all(text.as_bytes())?)
}

fn check() -> anyhow::Result<()> {
    let source = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let mut new = names::offered(&Crates::new(&document(source)?));
    for list in LISTS {
        let text = std::fs::read_to_string(source.join(list))
            .with_context(|| format!("cannot read {list}"))?;
        for name in text.lines() {
            new.remove(name);
        }
    }
    ensure!(
        new.is_empty(),
        "the next release would freeze these names:\n{}\
         make them private, or pass them through the module `internal`: CONTRIBUTING.md says how",
        syntax::join(&new, "", |name| format!("  {name}\n")),
    );
    Ok(())
}

fn document(source: &Path) -> anyhow::Result<Vec<Crate>> {
    let status = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .current_dir(source)
        .args(["doc", "--locked", "--quiet", "--no-deps", "--lib"])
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
