//! Driver: reads a `keepalived.conf` with what it includes, and returns the groups that say the same. Nothing is run.
//!
//! What a directive means is taken from keepalived 2's `lib/parser.c` and `keepalived/vrrp/`.

mod command;
mod directive;
mod parser;
mod scripts;
mod translation;

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail, ensure};

use self::parser::{Files, MOST_BYTES};
use super::group::{Group, heartbeat_port};
use crate::cli::{self, Cli};
use crate::config::{self, Origin, Sources};

/// How many names the patterns of all includes may be compared with.
const MOST_NAMES: usize = 20_000;

/// What a `keepalived.conf` has become.
pub(super) struct Import {
    pub groups: Vec<Group>,
    /// What was left out or works differently, one line each: `FILE:LINE: directive: what to do`.
    pub notes: Vec<String>,
}

/// Reads a file as keepalived would on this host. The error has a line for each problem.
pub(super) fn import(path: &Path) -> anyhow::Result<Import> {
    let mut disk = Disk { names: 0 };
    let bytes = disk
        .read(path)
        .with_context(|| format!("cannot read {path:?}"))?;
    let host = nix::unistd::gethostname().unwrap_or_default();
    let host = host.to_string_lossy();
    translate(
        path,
        &bytes,
        host.split('.').next().unwrap_or_default(),
        Some(&mut disk),
    )
}

/// Returns the file of each group, the first with the notes, for the fuzzer. No file is read, so `include` is refused.
#[doc(hidden)]
pub fn import_bytes(bytes: &[u8]) -> Result<Vec<String>, String> {
    let mut all =
        translate(Path::new("keepalived.conf"), bytes, "lb1", None).map_err(|it| it.to_string())?;
    let mut files = Vec::new();
    for group in &all.groups {
        files.push(all.text(Some(&group.name)).map_err(|it| it.to_string())?);
        all.notes.clear();
    }
    Ok(files)
}

impl Import {
    /// Returns the notes as comments, and the file of each group, or of the one that is named.
    pub(super) fn text(&self, only: Option<&str>) -> anyhow::Result<String> {
        let names = Vec::from_iter(self.groups.iter().map(|it| it.name.as_str()));
        let all = names.join(", ");
        if let Some(name) = only.filter(|it| !names.contains(it)) {
            bail!("there is no group {name:?}; the file has: {all}");
        }
        let mut text = String::from_iter(self.notes.iter().map(|note| format!("# {note}\n")));
        text += "#\n# For etcd, write `dcs-type: etcd` and `dcs-endpoints`. With no store yet, use `vip-elector init --from FILE`.\n";
        if names.len() > 1 {
            text += &format!(
                "# Each group needs a file of its own, which `--name GROUP` prints: {all}\n"
            );
        }
        // No `---` stands between them: saved as one file, they are refused for their repeated keys.
        for (position, group) in self.groups.iter().enumerate() {
            if only.is_none_or(|name| name == group.name) {
                text += &format!("\n# /etc/vip-elector/{}.yml\n", group.name);
                if group.runs_as_root {
                    text += "# Its commands need the drop-in scripts.conf: see \"Scripts\" in keepalived.md.\n";
                }
                let port =
                    (names.len() > 1).then(|| ("peer-listen", heartbeat_port(position).into()));
                text += &group.file(&[("dcs-type", "consul".into())], port.as_slice());
            }
        }
        Ok(text)
    }
}

fn translate(
    path: &Path,
    bytes: &[u8],
    host: &str,
    files: Option<&mut dyn Files>,
) -> anyhow::Result<Import> {
    let cli = cli::parse(["vip-elector", "--config=/vip.yml"].map(Into::into))?;
    let refusal = |problems| anyhow!("cannot import {path:?}:\n{problems}");
    let root = parser::parse(path, bytes, host, files).map_err(refusal)?;
    let groups = translation::groups(&root, &|group| objections(&cli, group));
    let notes = root.report().map_err(refusal)?;
    ensure!(
        !groups.is_empty(),
        refusal(notes.iter().take(10).fold(
            "it has no `vrrp_instance`, so there is no address to move".to_owned(),
            |text, note| text + "\n" + note
        ))
    );
    Ok(Import { groups, notes })
}

/// Returns what `check-config` would refuse on a host that has the interfaces.
fn objections(cli: &Cli, group: &Group) -> Vec<String> {
    let file = group.file(&[("dcs-type", "consul".into())], &[]);
    let sources = Sources {
        environment: &|_| None,
        read: &|_| Ok(file.clone().into()),
        list: &|_| Ok(Vec::new()),
        interface_exists: &|_| true,
        networks: &[],
        host_name: "host",
    };
    let problems = config::load(cli, &sources)
        .err()
        .into_iter()
        .flat_map(|it| it.0);
    // The lines of a file that nobody has seen would only confuse.
    problems
        .map(|it| {
            config::Problem {
                origin: Origin::Default,
                ..it
            }
            .to_string()
        })
        .collect()
}

struct Disk {
    names: usize,
}

impl Files for Disk {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        // A pipe or a device may never end.
        if !fs::metadata(path)?.is_file() {
            return Err(io::Error::other("it is no regular file"));
        }
        let mut bytes = Vec::new();
        File::open(path)?
            .take(MOST_BYTES as u64 + 1)
            .read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    // The library's own walk cannot be stopped in a circle of links.
    fn find(&mut self, folder: &Path, pattern: &str) -> io::Result<Vec<PathBuf>> {
        let mut found = vec![folder.to_owned()];
        for part in Path::new(pattern).iter().map(|it| it.to_string_lossy()) {
            if !part.contains(['*', '?', '[']) {
                found.iter_mut().for_each(|path| path.push(&*part));
                continue;
            }
            let pattern =
                glob::Pattern::new(&part.replace("[^", "[!")).map_err(io::Error::other)?;
            for folder in std::mem::take(&mut found) {
                let entries = match fs::read_dir(folder.join(".")) {
                    Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                        return Err(error);
                    }
                    entries => entries.into_iter().flatten(),
                };
                for entry in entries {
                    self.names += 1;
                    if self.names > MOST_NAMES {
                        return Err(io::Error::other("there are too many files to search"));
                    }
                    let name = entry?.file_name();
                    let text = name.to_string_lossy();
                    if pattern.matches(&text) && (part.starts_with('.') || !text.starts_with('.')) {
                        found.push(folder.join(name));
                    }
                }
            }
        }
        if pattern.contains(['*', '?', '[']) {
            let is_denied = |error: io::Error| error.kind() == io::ErrorKind::PermissionDenied;
            found.retain(|path| fs::metadata(path).map_or_else(is_denied, |it| !it.is_dir()));
        }
        found.sort();
        Ok(found)
    }
}
