//! Applier: `cargo lab fetch`, which downloads all third-party programs in advance, so that no test
//! waits for the network.

use std::io::{Write, stdout};

use vip_lab::chain;
use vip_lab::parts::Part;

/// Downloads every third-party program, and prints its path. Returns `false` if one that most tests
/// of a suite need is unavailable.
pub(super) fn run() -> anyhow::Result<bool> {
    let mut is_enough = true;
    for part in Part::FETCHED {
        let found = match part.path() {
            Ok(path) => path.display().to_string(),
            Err(error) => {
                is_enough &= part.is_of_few();
                format!("the tests that need it will fail: {}", chain(&error))
            }
        };
        writeln!(stdout(), "{:<12} {found}", format!("{part:?}"))?;
    }
    Ok(is_enough)
}
