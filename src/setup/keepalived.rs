//! Driver: converts a `keepalived.conf` and its includes into equivalent groups. No script from the
//! file is executed.
//!
//! The semantics of the directives follow keepalived 2's `lib/parser.c` and `keepalived/vrrp/`.

mod checks;
mod command;
mod directive;
mod notes;
mod parser;
mod process;
mod scripts;
mod translation;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail, ensure};

use self::directive::Directive;
use self::notes::Note;
pub(super) use self::notes::{Difference, split_differences};
use self::parser::{Files, Host, MAX_BYTES};
use self::scripts::Inspect;
use super::group::{Group, heartbeat_port};
use super::merge::{self, config_problems};
use crate::config;
use crate::health::script;

/// The maximum number of directory entries examined while expanding all `include` patterns.
const MAX_NAMES: usize = 20_000;

/// The result of converting a `keepalived.conf`: the groups, and notes for the operator.
pub(super) struct Import {
    pub groups: Vec<Group>,
    pub notes: Vec<Note>,
}

/// Imports a `keepalived.conf` as keepalived would read it on this host, and inspects the scripts
/// that it refers to. The error has one line per problem.
pub(super) fn import(path: &Path) -> anyhow::Result<Import> {
    translate(path, &read(path, Host::local(&host_name()))?, &inspect)
}

/// Imports a `keepalived.conf` for the host `name`, one of the site's hosts in `all`. Scripts are
/// not inspected; `join` does that on the host itself.
pub(super) fn import_for(path: &Path, name: &str, all: &[&str]) -> anyhow::Result<Import> {
    translate(
        path,
        &read(path, Host::of_site(name, all, &host_name()))?,
        &|_, _| {},
    )
}

/// Returns the file and line of each script that keepalived runs when it stops. This works even if
/// the file cannot be imported.
pub(super) fn stop_scripts(path: &Path) -> Vec<String> {
    let root = read(path, Host::local(&host_name())).unwrap_or_default();
    translation::groups(&root, &|_| Vec::new(), &|_, _| {});
    let (mut notes, _) = root.report();
    notes.retain(|note| note.difference == Some(Difference::Stop));
    notes.into_iter().map(|note| note.location).collect()
}

fn host_name() -> String {
    let name = nix::unistd::gethostname().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

fn read(path: &Path, host: Host) -> anyhow::Result<Directive> {
    let mut disk = Disk { names: 0 };
    let bytes = disk
        .read(path)
        .with_context(|| format!("cannot read {path:?}"))?;
    parser::parse(path, &bytes, host, Some(&mut disk)).map_err(|why| refusal(path, &why))
}

fn refusal(path: &Path, problems: &str) -> anyhow::Error {
    anyhow!("cannot import {path:?}:\n{problems}")
}

fn inspect(line: &Directive, words: &[String]) {
    let stops = script::stops_of_keepalived(&command::shell_line(words));
    if line.word(0).starts_with("notify") {
        for stop in stops {
            line.warn(
                Difference::Script,
                &format!(
                    "{stop}; to keep this host from becoming the leader again, have the script make a health check fail"
                ),
            );
        }
        return;
    }
    for stop in stops {
        line.refuse(&format!("{stop}; {}", script::ADVICE));
    }
    let programs = words
        .iter()
        .enumerate()
        .filter(|(at, word)| word.starts_with('/') && (*at == 0 || word.ends_with(".sh")));
    for (_, path) in programs {
        if let Err(error) = script::read(path.as_ref()) {
            line.warn(Difference::Script, &format!("cannot read {path} to check whether it stops keepalived: {error}; run `sudo vip-elector doctor` on each host"));
        }
    }
}

/// The fuzzing entry point. Converts `bytes`, the content of a `keepalived.conf`, and returns the
/// text of each config file that `import` can print.
///
/// The importer's notes appear only in the first file. `include` is rejected, because this function
/// never accesses the disk.
pub fn import_bytes(bytes: &[u8]) -> Result<Vec<String>, String> {
    let path = Path::new("keepalived.conf");
    let root =
        parser::parse(path, bytes, Host::local("lb1"), None).map_err(|why| refusal(path, &why));
    let all = root.and_then(|root| translate(path, &root, &|_, _| {}));
    let mut all = all.map_err(|error| error.to_string())?;
    let mut files = Vec::new();
    if all.groups.len() > 1 && merge::into_one_file(&all.groups).is_some() {
        files.push(all.text(None).map_err(|error| error.to_string())?);
        all.notes.clear();
    }
    for group in &all.groups {
        files.push(
            all.text(Some(&group.name))
                .map_err(|error| error.to_string())?,
        );
        all.notes.clear();
    }
    Ok(files)
}

impl Import {
    /// Returns a note that passwords may have been copied; `None` if no group has a command.
    pub(super) fn note_on_commands(&self) -> Option<&'static str> {
        let mut options = self.groups.iter().flat_map(|group| &group.options);
        options.any(|(key, _)| config::is_command(key)).then_some(
            "keepalived's commands were copied with their arguments, including any password; \
             see \"Commands\" in security.md",
        )
    }

    /// Returns one config file for all groups if they can share a daemon, and otherwise one for
    /// each. With `only`, returns a file for that group alone. Notes about changed behaviour are
    /// put at the top as comments, and the other notes at the bottom.
    pub(super) fn text(&self, only: Option<&str>) -> anyhow::Result<String> {
        let names = Vec::from_iter(self.groups.iter().map(|group| group.name.as_str()));
        let all = names.join(", ");
        if let Some(name) = only.filter(|name| !names.contains(name)) {
            bail!("there is no group {name:?}; the file has: {all}");
        }
        let (changes, rest) = split_differences(&self.notes);
        let mut text = String::new();
        if !changes.is_empty() {
            text += "# READ THIS FIRST. Differences from keepalived:\n";
            text.extend(changes.iter().map(|note| format!("# {note}\n")));
            text += "\n";
        }
        text += "# For etcd, set `dcs-type: etcd` and `dcs-endpoints`. If you have neither Consul nor etcd, use `vip-elector init --from FILE`.\n\
                 # All hosts of a group need the same `trigger-key`, and each group in the store needs a different one.\n";
        text += "# keepalived tolerates a host that stalls for 3 s; this config tolerates 0.6 s. For 1.5 s, set `lock-delay: 2s` under `vip-elector:` on all hosts.\n";
        let merged = merge::into_one_file(&self.groups).filter(|_| only.is_none());
        if let Some(merged) = merged {
            text += &file_text("vip", &merged, None);
        } else {
            if only.is_none() {
                text += &format!(
                    "# These groups cannot share a daemon, usually because only some need root.\n\
                     # Each group needs its own file; print it with `--name GROUP`. Groups: {all}\n"
                );
            }
            // The groups are deliberately not separated by `---`, so that saving them as one file
            // fails with a duplicate-key error.
            for (position, group) in self.groups.iter().enumerate() {
                if only.is_none_or(|name| name == group.name) {
                    let port = (names.len() > 1).then(|| heartbeat_port(position));
                    text += &file_text(&group.name, group, port);
                }
            }
        }
        if !rest.is_empty() {
            text += "\n# Other notes:\n";
            text.extend(rest.iter().map(|note| match note.difference {
                Some(_) => format!("# {}: see the top of this file\n", note.location),
                None => format!("# {note}\n"),
            }));
        }
        Ok(text)
    }
}

/// Returns the config file `name` for `group`, below a comment with the file's path.
fn file_text(name: &str, group: &Group, port: Option<usize>) -> String {
    let mut text = format!("\n# /etc/vip-elector/{name}.yml\n");
    if group.runs_as_root {
        text += "# This file's commands need the drop-in scripts.conf: see \"Scripts\" in keepalived.md.\n";
    }
    let port = port.map(|port| ("peer-listen", port.into()));
    text + &group.file(&[("dcs-type", "consul".into())], port.as_slice())
}

fn translate(path: &Path, root: &Directive, inspect: Inspect<'_>) -> anyhow::Result<Import> {
    let groups = translation::groups(root, &config_problems, inspect);
    let (notes, mut problems) = root.report();
    if problems.is_empty() && groups.is_empty() {
        problems.push("the file has no `vrrp_instance`, so there is no VIP to import".to_owned());
        problems.extend(notes.iter().take(10).map(Note::to_string));
    }
    ensure!(
        problems.is_empty(),
        refusal(path, &config::capped(problems).join("\n"))
    );
    Ok(Import { groups, notes })
}

struct Disk {
    names: usize,
}

impl Files for Disk {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        // Read only regular files, since a pipe or device may never reach end of file.
        if !fs::metadata(path)?.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        vip_base::file::read_start(&File::open(path)?, MAX_BYTES + 1)
    }

    // Walk the directories manually, because the `glob` crate's traversal cannot be stopped in a
    // symlink loop.
    fn find(&mut self, directory: &Path, pattern: &str) -> io::Result<Vec<PathBuf>> {
        let mut found = vec![directory.to_owned()];
        for part in Path::new(pattern).iter().map(|part| part.to_string_lossy()) {
            if !part.contains(['*', '?', '[']) {
                found.iter_mut().for_each(|path| path.push(&*part));
                continue;
            }
            let pattern =
                glob::Pattern::new(&part.replace("[^", "[!")).map_err(io::Error::other)?;
            for directory in std::mem::take(&mut found) {
                let entries = match fs::read_dir(directory.join(".")) {
                    Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                        return Err(error);
                    }
                    entries => entries.into_iter().flatten(),
                };
                for entry in entries {
                    self.names += 1;
                    if self.names > MAX_NAMES {
                        return Err(io::Error::other("there are too many files to search"));
                    }
                    let name = entry?.file_name();
                    let text = name.to_string_lossy();
                    if pattern.matches(&text) && (part.starts_with('.') || !text.starts_with('.')) {
                        found.push(directory.join(name));
                    }
                }
            }
        }
        if pattern.contains(['*', '?', '[']) {
            let is_denied = |error: io::Error| error.kind() == io::ErrorKind::PermissionDenied;
            found.retain(|path| {
                fs::metadata(path).map_or_else(is_denied, |metadata| !metadata.is_dir())
            });
        }
        found.sort();
        Ok(found)
    }
}
