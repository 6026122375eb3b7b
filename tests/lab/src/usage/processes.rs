//! Applier: reads from `/proc` which resources some process groups use.

use std::fs;
use std::io;
use std::path::Path;

/// The resources that all processes of some groups use together.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Usage {
    /// The number of processes.
    pub processes: usize,
    /// Resident memory, in KiB. Memory that two processes share counts twice.
    pub resident_kib: u64,
    /// The proportional set size (PSS), in KiB, which divides shared memory among its processes.
    pub proportional_kib: u64,
    /// Resident memory that no file backs, such as the heap and the stacks, in KiB.
    pub private_kib: u64,
    /// The largest resident memory so far, in KiB.
    pub peak_kib: u64,
    /// The number of threads.
    pub threads: u64,
    /// The number of open files.
    pub files: usize,
    /// Processor time so far, in seconds.
    pub own_seconds: f64,
    /// Processor time of children that have ended, in seconds.
    pub children_seconds: f64,
}

/// Returns the sum for all processes of `groups`.
///
/// # Errors
/// If there is no process: a program that should run does not.
pub fn usage(groups: &[u32]) -> io::Result<Usage> {
    let ticks = nix::unistd::sysconf(nix::unistd::SysconfVar::CLK_TCK)?;
    let ticks = ticks.unwrap_or(100) as f64;
    let mut sum = Usage::default();
    for entry in fs::read_dir("/proc")? {
        let path = entry?.path();
        // A process may have ended since the directory was listed; it is skipped.
        if let Some(stat) = read(&path, "stat").as_deref().and_then(Stat::parse)
            && groups.contains(&stat.group)
        {
            let status = read(&path, "status").unwrap_or_default();
            sum.processes += 1;
            sum.resident_kib += kib(&status, "VmRSS");
            // If a process has dropped privileges, only root of the real machine may read this.
            let maps = read(&path, "smaps_rollup").unwrap_or_default();
            sum.proportional_kib += kib(&maps, "Pss");
            sum.private_kib += kib(&status, "RssAnon");
            sum.peak_kib += kib(&status, "VmHWM");
            sum.threads += stat.threads;
            sum.files += fs::read_dir(path.join("fd")).map_or(0, Iterator::count);
            sum.own_seconds += stat.own as f64 / ticks;
            sum.children_seconds += stat.children as f64 / ticks;
        }
    }
    if sum.processes == 0 {
        return Err(io::Error::other("the program that is weighed does not run"));
    }
    Ok(sum)
}

/// The needed fields of `/proc/PID/stat` (proc_pid_stat(5)). Times are in clock ticks.
#[derive(Debug, PartialEq)]
struct Stat {
    group: u32,
    own: u64,
    children: u64,
    threads: u64,
}

impl Stat {
    fn parse(text: &str) -> Option<Self> {
        // The process name may contain spaces and brackets, so split at the last closing bracket.
        // Field 3 follows it.
        let (_, fields) = text.rsplit_once(") ")?;
        let fields: Vec<&str> = fields.split_ascii_whitespace().collect();
        let number = |field: usize| fields.get(field - 3)?.parse::<u64>().ok();
        Some(Self {
            group: number(5)?.try_into().ok()?,
            own: number(14)? + number(15)?,
            children: number(16)? + number(17)?,
            threads: number(20)?,
        })
    }
}

fn read(process: &Path, file: &str) -> Option<String> {
    fs::read_to_string(process.join(file)).ok()
}

fn kib(status: &str, name: &str) -> u64 {
    let fields = status.lines().filter_map(|line| line.split_once(':'));
    let mut named = fields.filter(|(field, _)| *field == name);
    let value = named.next().map_or("", |(_, value)| value);
    value.trim().trim_end_matches(" kB").parse().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_is_parsed_despite_brackets_in_name() {
        let line = "77 (a) b (c) S 1 42 42 0 -1 4194560 100 0 0 0 7 3 5 4 20 0 6 0 12 1 1";
        let stat = Stat::parse(line).unwrap();
        let expected = Stat {
            group: 42,
            own: 10,
            children: 9,
            threads: 6,
        };
        assert_eq!(stat, expected);
        assert_eq!(Stat::parse("77 (a) S 1"), None);
    }

    #[test]
    fn memory_and_thread_counts_are_nonzero_for_the_current_process_group() {
        let group = nix::unistd::getpgrp().as_raw().cast_unsigned();
        let usage = usage(&[group]).unwrap();
        assert!(usage.processes >= 1 && usage.threads >= 1);
        assert!(usage.resident_kib > 0 && usage.peak_kib >= usage.resident_kib);
        assert!(super::usage(&[]).is_err());
    }
}
