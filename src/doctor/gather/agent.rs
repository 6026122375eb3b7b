//! Applier: finds out how the Consul agent of this host was started. It reads only files and
//! `/proc`, and sends no requests.

use std::fs;
use std::path::{Path, PathBuf};

use super::host::{SeenProcess, processes};
use crate::doctor::agent::{AgentFacts, flag};

/// Returns the local Consul agent's command line and config files, or `None` if no agent process is
/// visible.
pub(super) fn gather() -> Option<AgentFacts> {
    let is_agent = |process: &SeenProcess| {
        let command = process.arguments.get(1);
        process.shown.name.starts_with("consul") && command.is_some_and(|word| word == "agent")
    };
    let agent = processes().into_iter().find(is_agent)?;
    let named = |name| flag(&agent.arguments, name).map(|path| seen_by(agent.shown.pid, &path));
    let mut files: Vec<_> = named("config-file").collect();
    for directory in named("config-dir") {
        match fs::read_dir(&directory) {
            Ok(entries) => files.extend(entries.flatten().map(|entry| entry.path())),
            Err(_) => files.push(directory),
        }
    }
    files.retain(|file| is_configuration(file));
    let read = |file: PathBuf| (file.display().to_string(), read(&file));
    Some(AgentFacts {
        files: files.into_iter().map(read).collect(),
        arguments: agent.arguments,
    })
}

/// Returns whether `file` has an extension that Consul reads. Also returns true for a directory
/// that could not be listed or a missing file, so that these are reported as unreadable.
fn is_configuration(file: &Path) -> bool {
    let suffix = file.extension().and_then(|suffix| suffix.to_str());
    matches!(suffix, Some("hcl" | "json")) || file.is_dir() || !file.exists()
}

/// Resolves `path` as the process `pid` would, through its root or working directory in `/proc`.
fn seen_by(pid: u32, path: &str) -> PathBuf {
    let from = if path.starts_with('/') { "root" } else { "cwd" };
    let seen = PathBuf::from(format!("/proc/{pid}/{from}")).join(path.trim_start_matches('/'));
    // Fall back to the plain path, because only root may follow the `/proc` links of another user's
    // process.
    if seen.exists() { seen } else { path.into() }
}

fn read(file: &Path) -> Option<String> {
    vip_base::file::read_text(file).ok()
}
