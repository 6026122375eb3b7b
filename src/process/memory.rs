//! Applier: keeps the daemon responsive under memory pressure, by locking its code in RAM.
//!
//! Otherwise the kernel evicts rarely used code, and a lease renewal has to wait for a busy disk.
//! Only the binary and its libraries are locked. `mlockall` would also lock the heap and every
//! thread's stack, which reserve a gigabyte, and would kill the process if a stack grew beyond the
//! limit.

use std::ops::Range;
use std::sync::LazyLock;
use std::{fs, io};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use vip_netlink::lock_in_memory;

/// The chunk size for `mlock`, a multiple of every page size. The kernel locks a range entirely or
/// not at all, and the code alone exceeds the usual limit of 8 MB.
const PIECE: usize = 64 << 10;

/// Locks this process's binary and libraries in RAM. Call this before dropping `CAP_IPC_LOCK`.
///
/// The systemd units raise only the hard `RLIMIT_MEMLOCK`, so this function raises the soft limit
/// to match. It restores the soft limit before it returns, so that child processes inherit the
/// usual one.
pub(crate) fn lock_mapped_files() -> io::Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_MEMLOCK)?;
    setrlimit(Resource::RLIMIT_MEMLOCK, hard, hard)?;
    // Continue after an error, so that as much as fits under a low limit is locked.
    let lock_all = |maps: String| {
        mapped_files(&maps)
            .flat_map(pieces)
            .map(lock_in_memory)
            .fold(Ok(()), Result::and)
    };
    let locked = fs::read_to_string("/proc/self/maps").and_then(lock_all);
    setrlimit(Resource::RLIMIT_MEMLOCK, soft, hard)?;
    locked
}

fn pieces(Range { start, end }: Range<usize>) -> impl Iterator<Item = Range<usize>> {
    let starts = (start..end).step_by(PIECE);
    starts.map(move |start| start..end.min(start.saturating_add(PIECE)))
}

/// Returns the readable file mappings listed in proc_pid_maps(5). Our own code comes first, since
/// no other process keeps it in the page cache.
fn mapped_files(maps: &str) -> impl Iterator<Item = Range<usize>> {
    let mut parts = Vec::from_iter(maps.lines().filter_map(|line| {
        let mut fields = line.split_whitespace();
        let (start, end) = fields.next()?.split_once('-')?;
        let is_wanted = fields.next()?.starts_with('r') && fields.nth(3)?.starts_with('/');
        let address = |text| usize::from_str_radix(text, 16).ok();
        is_wanted.then_some(address(start)?..address(end)?)
    }));
    let own_code = (lock_mapped_files as *const ()).addr();
    parts.sort_by_key(|part| !part.contains(&own_code));
    parts.into_iter()
}

/// Returns whether this process has a negative `oom_score_adj`, as set by the systemd units.
/// Children inherit that protection from the OOM killer. The first call reads `/proc`.
pub(super) fn is_spared() -> bool {
    static IS_SPARED: LazyLock<bool> = LazyLock::new(|| {
        fs::read_to_string("/proc/self/oom_score_adj").is_ok_and(|score| score.starts_with('-'))
    });
    *IS_SPARED
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_readable_file_mappings_are_locked_in_memory() {
        let maps = "1000-2000 r-xp 00000000 fe:00 7   /usr/local/bin/vip elector (deleted)
2000-3000 ---p 00001000 fe:00 8   /usr/lib/libc.so.6
3000-5000 rw-p 00002000 fe:00 8   /usr/lib/libc.so.6
5000-6000 rw-p 00000000 00:00 0
6000-7000 rw-p 00000000 00:00 0   [stack]";
        let found = Vec::from_iter(mapped_files(maps));
        assert_eq!(found, [0x1000..0x2000, 0x3000..0x5000]);
    }
}
