//! The release that is packed: its version, its time and its maintainer.

use std::process::Command;

use anyhow::Context;

use crate::files;
use crate::tool;

/// One version of the program.
#[derive(Clone, Debug)]
pub struct Release {
    /// The version, as in Cargo.toml.
    pub version: String,
    /// The Unix timestamp that is used for every file and date in the packages.
    pub epoch: u64,
    /// The maintainer of the packages: a name, and an address in angle brackets. As in Cargo.toml.
    pub maintainer: &'static str,
    /// The URL of the project, as in Cargo.toml; empty if it has none.
    pub homepage: &'static str,
}

impl Release {
    /// Returns the release metadata for this checkout. The timestamp is `$SOURCE_DATE_EPOCH`, or
    /// else the time of the last commit.
    pub fn from_source() -> anyhow::Result<Self> {
        let epoch = match std::env::var("SOURCE_DATE_EPOCH") {
            Ok(text) => text,
            Err(_) => tool::run(
                Command::new("git").arg("-C").arg(files::root()).args([
                    "log",
                    "-1",
                    "--format=%ct",
                ]),
                "git",
            )
            .context("cannot read the time of the last commit; set SOURCE_DATE_EPOCH")?,
        };
        let epoch = epoch.trim();
        Ok(Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            epoch: epoch.parse().with_context(|| {
                format!("SOURCE_DATE_EPOCH is {epoch:?}, but must be a number of seconds")
            })?,
            maintainer: env!("CARGO_PKG_AUTHORS"),
            homepage: env!("CARGO_PKG_REPOSITORY"),
        })
    }

    /// Fills in `@homepage@`. Without a homepage, its lines are left out: rpmbuild refuses an empty field.
    pub(crate) fn with_homepage(&self, template: &str) -> String {
        const PLACEHOLDER: &str = "@homepage@";
        template
            .split_inclusive('\n')
            .filter(|line| !(self.homepage.is_empty() && line.contains(PLACEHOLDER)))
            .map(|line| line.replace(PLACEHOLDER, self.homepage))
            .collect()
    }

    /// Returns the release date in UTC. `format` is a format string for date(1).
    pub fn date(&self, format: &str) -> anyhow::Result<String> {
        let date = tool::run(
            Command::new("date")
                .env("LC_ALL", "C")
                .arg("--utc")
                .arg(format!("--date=@{}", self.epoch))
                .arg(format!("+{format}")),
            "coreutils",
        )?;
        Ok(date.trim().to_owned())
    }
}
