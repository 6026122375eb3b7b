//! Applier: runs `objdump` on a binary to find out which shared libraries it needs.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, bail, ensure};

use crate::tool;

/// Returns the Debian `Depends` field for a binary. The minimum glibc version in it is derived from
/// the symbols that the binary uses.
pub fn debian_dependencies(program: &Path) -> anyhow::Result<String> {
    packages(&objdump("-p", program)?, &objdump("-T", program)?)
}

/// Returns the Debian dependencies for a binary, given the output of `objdump -p` (`headers`) and
/// `objdump -T` (`symbols`).
fn packages(headers: &str, symbols: &str) -> anyhow::Result<String> {
    let mut packages = Vec::new();
    for library in needed(headers) {
        let package = match library {
            "libc.so.6" => {
                let (major, minor) = newest_glibc(symbols).context(
                    "the daemon links to the C library, but requires no particular version",
                )?;
                format!("libc6 (>= {major}.{minor})")
            }
            "libgcc_s.so.1" => "libgcc-s1 (>= 4.2)".to_owned(),
            // Later Debian releases call this package `libssl3t64`, which provides `libssl3`.
            "libcrypto.so.3" | "libssl.so.3" => "libssl3".to_owned(),
            "libcrypto.so.1.1" | "libssl.so.1.1" => "libssl1.1".to_owned(),
            "libcrypto.so.4" | "libssl.so.4" => "libssl4".to_owned(),
            // These libraries are part of `libc6`, and have been mostly empty since glibc 2.34.
            "libdl.so.2" | "libm.so.6" | "libpthread.so.0" | "librt.so.1" | "libutil.so.1" => {
                continue;
            }
            loader if loader.starts_with("ld-linux") => continue,
            other => bail!("the daemon needs {other}, but no known package provides it"),
        };
        packages.push(package);
    }
    ensure!(
        !packages.is_empty(),
        "the daemon is statically linked, but the packages need a dynamically linked executable"
    );
    packages.sort();
    packages.dedup();
    Ok(packages.join(", "))
}

fn objdump(what: &str, program: &Path) -> anyhow::Result<String> {
    tool::run(Command::new("objdump").arg(what).arg(program), "binutils")
}

fn needed(headers: &str) -> impl Iterator<Item = &str> {
    headers
        .lines()
        .filter_map(|line| line.trim().strip_prefix("NEEDED"))
        .map(str::trim)
}

/// Returns the newest glibc version that any symbol requires. Weak symbols are included, because
/// the loader requires their version even if the symbol is missing.
fn newest_glibc(symbols: &str) -> Option<(u32, u32)> {
    symbols
        .split("GLIBC_")
        .skip(1)
        .filter_map(|rest| {
            let version = rest.split(|letter: char| !letter.is_ascii_digit() && letter != '.');
            let mut parts = version.take(1).flat_map(|version| version.split('.'));
            Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
        })
        .max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn glibc_versions_are_compared_numerically() {
        let symbols = "\
0 DF *UND*	0 (GLIBC_2.9) a
0 w  *UND*	0 (GLIBC_2.34) pthread_create
0 DF *UND*	0 (GLIBC_2.2.5) b
0 DF *UND*	0 GLIBC_2.14  c
0 w  *UND*	0 d
";
        assert_eq!(newest_glibc(symbols), Some((2, 34)));
        assert_eq!(newest_glibc("0 w  *UND*	0 d\n"), None);
    }

    #[test]
    fn portable_binary_depends_only_on_old_glibc() {
        // Before version 2.34, glibc was split into several libraries.
        let headers = "\
  NEEDED               libm.so.6
  NEEDED               libpthread.so.0
  NEEDED               libc.so.6
  NEEDED               libdl.so.2
  NEEDED               ld-linux-x86-64.so.2
";
        let symbols = "0 DF *UND*	0 (GLIBC_2.17) clock_gettime\n0 DF *UND*	0 (GLIBC_2.2.5) a\n";
        assert_eq!(packages(headers, symbols).unwrap(), "libc6 (>= 2.17)");
        assert!(packages("  NEEDED libz.so.1\n", symbols).is_err());
    }

    #[test]
    fn libraries_are_read_from_the_headers() {
        let headers = "Dynamic Section:\n  NEEDED               libc.so.6\n  INIT  0x1\n";
        assert_eq!(needed(headers).collect::<Vec<_>>(), ["libc.so.6"]);
    }
}
