//! Measures CPU steal time, which the hypervisor withholds from this machine. It slows down every
//! program without appearing in any program's usage.

use std::io;

/// The index of the steal time in the first line of `/proc/stat`. The guest times after it are
/// already included in the user times.
const STEAL: usize = 7;

/// The time of all processors since the boot, in ticks.
#[derive(Clone, Copy, Debug)]
pub struct ProcessorTime {
    stolen: u64,
    all: u64,
}

impl ProcessorTime {
    /// Reads the current CPU times from `/proc/stat`.
    pub fn now() -> io::Result<Self> {
        let stat = std::fs::read_to_string("/proc/stat")?;
        Self::parse(&stat).ok_or_else(|| io::Error::other("/proc/stat has no steal time"))
    }

    /// Returns how many percent of the time since `earlier` were stolen.
    pub fn stolen_since(self, earlier: Self) -> u64 {
        let all = self.all.saturating_sub(earlier.all).max(1);
        self.stolen.saturating_sub(earlier.stolen) * 100 / all
    }

    fn parse(stat: &str) -> Option<Self> {
        let times = stat.lines().next()?.split_whitespace().skip(1);
        let times: Vec<u64> = times.map_while(|time| time.parse().ok()).collect();
        Some(Self {
            stolen: *times.get(STEAL)?,
            all: times[..=STEAL].iter().sum(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steal_percentage_excludes_guest_time() {
        let [before, after] = [
            "cpu  10 0 10 80 0 0 0 0 0 0",
            "cpu  40 0 20 100 0 0 0 40 30 0",
        ]
        .map(|stat| ProcessorTime::parse(stat).unwrap());
        assert_eq!(after.stolen_since(before), 40);
    }
}
