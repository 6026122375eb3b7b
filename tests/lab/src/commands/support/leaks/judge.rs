//! Pure: decides whether a sampled resource usage is growing.

use std::collections::BTreeMap;

use super::sample::Sample;

/// The allowed growth of a value during a run: a fraction of its early value, plus a fixed amount.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Tolerance {
    share: f64,
    more: f64,
}

const NONE: Tolerance = Tolerance {
    share: 0.0,
    more: 0.0,
};
const ONE: Tolerance = Tolerance {
    share: 0.0,
    more: 1.0,
};
const MEMORY: Tolerance = Tolerance {
    share: 0.03,
    more: 256.0,
};
const LOGGED: Tolerance = Tolerance {
    share: 0.25,
    more: 0.0,
};

/// The tolerance for open files and sessions with many groups, where their number depends on the
/// daemon's recent activity.
const A_FEW: Tolerance = Tolerance {
    share: 0.0,
    more: 5.0,
};

/// The first `1 / WARM` of the samples is discarded as warm-up.
const WARM: usize = 4;

/// The samples after the warm-up are split into this many parts, and the first part is compared
/// with the last.
const PARTS: usize = 3;

/// The smallest number of samples that can be judged.
const FEWEST: usize = 12;

/// All measured values, by their row in the table and their name.
#[derive(Debug, Default)]
pub(crate) struct Measures {
    all: BTreeMap<(usize, String), Measure>,
    /// The number of elections at the last sample, and how many bytes each daemon had logged by
    /// then.
    last: Option<(usize, Vec<usize>)>,
    many_groups: bool,
}

/// All samples of one value.
#[derive(Debug)]
struct Measure {
    tolerance: Tolerance,
    points: Vec<Point>,
}

#[derive(Clone, Copy, Debug)]
struct Point {
    elections: f64,
    value: f64,
}

/// The result of the growth check for one value.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Judged {
    /// The name of the value.
    pub(crate) name: String,
    /// Its median after the warm-up, its median at the end, and the limit for that; `None` if there
    /// are too few samples.
    pub(crate) figures: Option<Figures>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Figures {
    pub(crate) early: f64,
    pub(crate) late: f64,
    pub(crate) limit: f64,
    /// How much it grew per thousand elections.
    pub(crate) growth: f64,
}

impl Judged {
    /// Returns whether the value is known not to grow.
    pub(crate) fn is_flat(&self) -> bool {
        self.figures
            .is_some_and(|figures| figures.late <= figures.limit)
    }
}

impl Measures {
    /// Returns an empty set of measurements for daemons with many groups. Their activity varies
    /// between samples, so the log size per election is not checked.
    pub(crate) fn of_many_groups() -> Self {
        Self {
            many_groups: true,
            ..Self::default()
        }
    }

    /// Adds a sample that was taken after this many elections.
    pub(crate) fn add(&mut self, elections: usize, sample: Sample) {
        let mut add = |row: usize, name: String, tolerance, value: f64| {
            let measure = self.all.entry((row, name)).or_insert(Measure {
                tolerance,
                points: Vec::new(),
            });
            measure.points.push(Point {
                elections: elections as f64,
                value,
            });
        };
        let (files, sessions) = match self.many_groups {
            true => (A_FEW, A_FEW),
            false => (ONE, NONE),
        };
        let logged: Vec<usize> = sample.daemons.iter().map(|daemon| daemon.logged).collect();
        for (number, daemon) in sample.daemons.iter().enumerate() {
            let host = &daemon.host;
            add(
                0,
                format!("memory of {host}, KiB"),
                MEMORY,
                daemon.memory as f64,
            );
            add(
                1,
                format!("open files of {host}"),
                files,
                daemon.files as f64,
            );
            add(2, format!("threads of {host}"), NONE, daemon.threads as f64);
            if let Some((before, logged)) = &self.last
                && elections > *before
                && !self.many_groups
            {
                let new = daemon.logged.saturating_sub(logged[number]) as f64;
                let each = new / (elections - before) as f64;
                add(
                    3,
                    format!("log of {host} for an election, bytes"),
                    LOGGED,
                    each,
                );
            }
        }
        add(4, "sessions".to_owned(), sessions, sample.sessions as f64);
        add(5, "services".to_owned(), NONE, sample.services as f64);
        add(6, "keys".to_owned(), ONE, sample.keys as f64);
        self.last = Some((elections, logged));
    }

    /// Judges all values, in the order of the table.
    pub(crate) fn judge(&self) -> Vec<Judged> {
        self.all
            .iter()
            .map(|((_, name), measure)| Judged {
                name: name.clone(),
                figures: figures(&measure.points, measure.tolerance),
            })
            .collect()
    }
}

fn figures(points: &[Point], tolerance: Tolerance) -> Option<Figures> {
    if points.len() < FEWEST {
        return None;
    }
    let warm = &points[points.len() / WARM..];
    let part = warm.len() / PARTS;
    let (first, last) = (&warm[..part], &warm[warm.len() - part..]);
    let value = |point: &Point| point.value;
    let elections = |point: &Point| point.elections;
    let (early, late) = (median(first, value), median(last, value));
    let between = median(last, elections) - median(first, elections);
    Some(Figures {
        early,
        late,
        limit: early * (1.0 + tolerance.share) + tolerance.more,
        growth: (late - early) * 1000.0 / between.max(1.0),
    })
}

fn median(points: &[Point], of: impl Fn(&Point) -> f64) -> f64 {
    let mut values: Vec<f64> = points.iter().map(of).collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(values: impl Iterator<Item = f64>) -> Vec<Point> {
        let point = |(number, value)| Point {
            elections: (20 * number) as f64,
            value,
        };
        values.enumerate().map(point).collect()
    }

    fn is_flat(values: impl Iterator<Item = f64>, tolerance: Tolerance) -> bool {
        let name = String::new();
        let figures = figures(&series(values), tolerance);
        Judged { name, figures }.is_flat()
    }

    #[test]
    fn leak_is_detected_but_noise_is_not() {
        let samples = 0..400;
        let noise = |number: i32| f64::from(number * 7919 % 300);
        // 10 MiB, and 200 bytes more after each of 8000 elections.
        let leak = |number: i32| 10_240.0 + f64::from(number) * 20.0 * 200.0 / 1024.0;
        assert!(is_flat(
            samples.clone().map(|n| 10_240.0 + noise(n)),
            MEMORY
        ));
        assert!(!is_flat(
            samples.clone().map(|n| leak(n) + noise(n)),
            MEMORY
        ));
        // A value that rises once and stays there has grown.
        let step = |number: i32| if number < 200 { 21.0 } else { 23.0 };
        assert!(!is_flat(samples.clone().map(step), ONE));
        assert!(!is_flat(samples.clone().map(step), NONE));
        // A value that rises only now and then has not grown.
        let spike = |number: i32| if number % 10 == 0 { 9.0 } else { 3.0 };
        assert!(is_flat(samples.clone().map(spike), NONE));
        // Neither has a value that rises only during the warm-up.
        let warming = |number: i32| if number < 90 { 6_000.0 } else { 10_240.0 };
        assert!(is_flat(samples.map(warming), MEMORY));
    }

    #[test]
    fn growth_is_reported_per_1000_elections() {
        let grown = figures(&series((0..400).map(f64::from)), NONE).unwrap();
        assert!((grown.growth - 50.0).abs() < 1.0, "{grown:?}");
    }

    #[test]
    fn leak_check_fails_with_too_few_samples() {
        assert!(!is_flat((0..11).map(|_| 1.0), NONE));
        assert!(is_flat((0..12).map(|_| 1.0), NONE));
    }
}
