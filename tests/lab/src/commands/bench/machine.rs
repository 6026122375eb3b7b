//! Applier: records the machine, the date and the program versions of a benchmark.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use super::record::Machine;
use super::stack::Programs;

/// Collects the facts about this machine, and the versions of the `stores` and the other programs.
pub(super) fn look(stores: &[PathBuf], programs: &Programs) -> Machine {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let stores = stores
        .iter()
        .map(|store| said(Command::new(store).arg("--version")));
    let versions = [
        said(Command::new(&programs.daemon).arg("--version")),
        match &programs.keepalived {
            Ok(keepalived) => said(Command::new(keepalived).arg("--version")),
            Err(_) => None,
        },
    ];
    Machine {
        date: said(Command::new("date").args(["-u", "+%Y-%m-%d %H:%M UTC"])).unwrap_or_default(),
        kernel: read("/proc/sys/kernel/osrelease").trim().to_owned(),
        processor: field(&read("/proc/cpuinfo"), "model name"),
        cores: std::thread::available_parallelism().map_or(0, usize::from),
        memory_mib: field(&read("/proc/meminfo"), "MemTotal")
            .trim_end_matches(" kB")
            .parse()
            .map_or(0, |kib: u64| kib / 1024),
        load: read("/proc/loadavg")
            .split(' ')
            .next()
            .unwrap_or_default()
            .to_owned(),
        versions: stores.chain(versions).flatten().collect(),
    }
}

/// Returns the first line that a program prints, on standard output or standard error.
fn said(command: &mut Command) -> Option<String> {
    let output = command.output().ok()?;
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text);
    text.lines().next().map(|line| line.trim().to_owned())
}

fn field(text: &str, name: &str) -> String {
    text.lines()
        .filter_map(|line| line.split_once(':'))
        .find(|(field, _)| field.trim() == name)
        .map_or_else(String::new, |(_, value)| value.trim().to_owned())
}
