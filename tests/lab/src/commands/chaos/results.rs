//! Applier: a file to which several runs append their rounds, one line for each.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use vip_lab::chaos::{Record, Series};

/// The maximum size of a file, in bytes. It is enough for the rounds of some weeks.
const MOST: u64 = 64 << 20;

/// The beginning of each line.
const BEGINNING: &str = r#"{"build":""#;

/// The rounds of all runs, and the file that they are saved in, if there is one.
#[derive(Debug, Default)]
pub(crate) struct Results {
    records: Vec<Record>,
    kept: Option<(File, PathBuf)>,
}

impl Results {
    /// Reads the file, and locks it so that no other run writes to it. Removes an incomplete last
    /// line.
    ///
    /// # Errors
    /// If the file is not a result file, another run writes to it, or it is full.
    pub(crate) fn open(path: &Path) -> anyhow::Result<Self> {
        let mut file = OpenOptions::new()
            .create(true)
            .read(true)
            .append(true)
            .open(path)
            .with_context(|| format!("cannot open {}", path.display()))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => bail!("another run writes {}", path.display()),
            Err(TryLockError::Error(error)) => {
                return Err(error).with_context(|| format!("cannot lock {}", path.display()));
            }
        }
        let data = file.metadata()?;
        ensure!(data.is_file(), "{} is not a file", path.display());
        ensure!(
            data.len() < MOST,
            "{} is full; use a new file",
            path.display()
        );
        let mut text = String::new();
        file.read_to_string(&mut text)
            .with_context(|| format!("cannot read {}", path.display()))?;
        let (records, whole) =
            read(&text).with_context(|| format!("{} has no results", path.display()))?;
        file.set_len(whole as u64)
            .with_context(|| format!("cannot repair {}", path.display()))?;
        Ok(Self {
            records,
            kept: Some((file, path.to_owned())),
        })
    }

    /// Adds a round.
    pub(crate) fn add(&mut self, record: Record) -> anyhow::Result<()> {
        if let Some((file, path)) = &mut self.kept {
            let line = format!("{}\n", serde_json::to_string(&record)?);
            file.write_all(line.as_bytes())
                .and_then(|()| file.sync_data())
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        self.records.push(record);
        Ok(())
    }

    /// Returns all rounds, in the order in which they ran.
    pub(crate) fn all(&self) -> &[Record] {
        &self.records
    }

    /// Returns the rounds of one build of the daemon.
    pub(crate) fn of(&self, build: &str) -> Vec<Record> {
        let ours = self.records.iter().filter(|one| one.series.build == build);
        ours.cloned().collect()
    }

    /// Returns the other builds, each with the number of its rounds, and how many of these failed.
    pub(crate) fn others(&self, build: &str) -> Vec<(String, usize, usize)> {
        let mut others: Vec<(String, usize, usize)> = Vec::new();
        for record in self.records.iter().filter(|one| one.series.build != build) {
            let other = &record.series.build;
            let known = others.iter().position(|(known, ..)| known == other);
            let at = known.unwrap_or_else(|| {
                others.push((other.clone(), 0, 0));
                others.len() - 1
            });
            others[at].1 += 1;
            others[at].2 += usize::from(record.failed);
        }
        others
    }

    /// Finds where to resume: returns the seed and the last round of the latest series that matches
    /// `series` apart from the seed. If `asked` is set, the seed must match too.
    pub(crate) fn so_far(&self, series: &Series, asked: bool) -> Option<(u64, usize)> {
        let of_seed = |seed: u64| Series {
            seed,
            ..series.clone()
        };
        let alike = |one: &&Record| one.series == of_seed(one.series.seed);
        let last = self.records.iter().rfind(alike)?;
        let seed = if asked { series.seed } else { last.series.seed };
        let series = of_seed(seed);
        let rounds = self.records.iter().filter(|one| one.series == series);
        let done = rounds.map(|one| one.round).max()?;
        Some((seed, done))
    }
}

/// Returns the rounds, and how many bytes the complete lines take.
fn read(text: &str) -> anyhow::Result<(Vec<Record>, usize)> {
    let whole = text.rfind('\n').map_or(0, |end| end + 1);
    let (lines, rest) = text.split_at(whole);
    let ours = rest.starts_with(BEGINNING) || BEGINNING.starts_with(rest);
    ensure!(ours, "the last line is not a result of `cargo lab chaos`");
    let record = |(number, line): (usize, &str)| {
        serde_json::from_str(line).with_context(|| format!("line {}", number + 1))
    };
    let records = lines.lines().enumerate().map(record);
    Ok((records.collect::<Result<_, _>>()?, whole))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(build: &str, seed: u64, round: usize) -> String {
        format!(
            r#"{{"build":"{build}","seed":{seed},"groups":1,"networks":2,"round":{round},"faults":[{{"kind":"Crash","of_standby":true}}],"outage":1,"unavailable":0,"overlap":0,"deaths":0,"failed":false}}"#
        )
    }

    fn series(build: &str, seed: u64) -> Series {
        Series {
            build: build.to_owned(),
            seed,
            groups: 1,
            entries: false,
            networks: 2,
            store: vip_lab::cluster::Store::Consul,
            only: Vec::new(),
        }
    }

    #[test]
    fn reopening_results_file_discards_a_partially_written_last_line() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("results");
        // The other lines have no `store` field, like those written by older versions of the lab.
        let half = line("new", 1, 3).replace(r#""round""#, r#""store":"consul","round""#);
        let text = [line("old", 5, 9), line("new", 1, 1), line("new", 1, 2)].join("\n");
        for end in 0..half.len() {
            std::fs::write(&path, format!("{text}\n{}", &half[..end])).unwrap();
            let results = Results::open(&path).unwrap();
            assert_eq!(results.of("new").len(), 2);
            assert_eq!(results.so_far(&series("new", 7), false), Some((1, 2)));
        }
        let mut results = Results::open(&path).unwrap();
        let third: Record = serde_json::from_str(&half).unwrap();
        results.add(third).unwrap();
        drop(results);
        let results = Results::open(&path).unwrap();
        assert_eq!(results.so_far(&series("new", 1), true), Some((1, 3)));
        assert_eq!(results.so_far(&series("new", 2), true), None);
        assert_eq!(results.so_far(&series("other", 1), false), None);
        assert_eq!(results.others("new"), [("old".to_owned(), 1, 0)]);
        assert_eq!(
            std::fs::read_to_string(&path).unwrap(),
            format!("{text}\n{half}\n")
        );
    }

    #[test]
    fn opening_a_results_file_with_foreign_content_fails_without_modifying_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notes");
        for text in ["notes", "notes\n", "{}\n", "{\"build\":\"1\"}\n"] {
            std::fs::write(&path, text).unwrap();
            assert!(Results::open(&path).is_err(), "{text}");
            assert_eq!(std::fs::read_to_string(&path).unwrap(), text);
        }
    }

    #[test]
    fn second_run_cannot_open_locked_result_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("results");
        let first = Results::open(&path).unwrap();
        assert!(Results::open(&path).is_err());
        drop(first);
        Results::open(&path).unwrap();
    }
}
