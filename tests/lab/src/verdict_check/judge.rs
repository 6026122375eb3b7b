//! Pure: checks that readiness verdicts are as expected, and that failovers meet the time that they
//! predict.

use std::fmt;
use std::time::Duration;

use super::{Reading, Reason, Verdict};

/// The verdict that every host must report. Where reason codes are listed, each host must give at
/// least one of them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Expected {
    /// The verdict `ready`, with a predicted failover time.
    Ready,
    /// `at-risk`.
    AtRisk(&'static [&'static str]),
    /// `down`.
    Down(&'static [&'static str]),
    /// `unknown`.
    Unknown(&'static [&'static str]),
}

/// The outage that clients saw after a machine was powered off.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// The longest time without an answer.
    pub outage: Duration,
    /// Whether the clients were getting replies again at the end.
    pub is_served: bool,
}

/// Returns the shortest failover time that any `ready` verdict predicts.
pub fn predicted_time(readings: &[Reading]) -> Option<Duration> {
    let ready = verdicts(readings).filter(|verdict| verdict.state == "ready");
    ready
        .filter_map(|verdict| verdict.within_ms)
        .min()
        .map(Duration::from_millis)
}

impl Expected {
    /// Checks that all `readings` have the expected verdict. The error has one line per wrong
    /// reading.
    pub fn check(self, readings: &[Reading]) -> Result<(), String> {
        if readings.is_empty() {
            return Err("no daemon is running".to_owned());
        }
        let is_wrong = |reading: &&Reading| {
            !reading
                .verdict
                .as_ref()
                .is_ok_and(|verdict| self.is_met_by(verdict))
        };
        let wrong: String = readings
            .iter()
            .filter(is_wrong)
            .map(|reading| format!("\n  {reading}"))
            .collect();
        match wrong.is_empty() {
            true => Ok(()),
            false => Err(format!("expected {self}, but{wrong}")),
        }
    }

    /// Returns the first machine that an expected reason names.
    pub(super) fn machine(self, readings: &[Reading]) -> Option<&str> {
        let reasons = verdicts(readings).flat_map(|verdict| &verdict.reasons);
        reasons
            .filter(|reason| self.has(reason))
            .find_map(|reason| reason.machine.as_deref())
    }

    fn is_met_by(self, verdict: &Verdict) -> bool {
        let (is_ready, reasons) = (self == Self::Ready, &verdict.reasons);
        verdict.state == self.parts().0
            && verdict.within_ms.is_some() == is_ready
            && (is_ready || reasons.iter().any(|reason| self.has(reason)))
            && reasons.iter().all(|reason| !reason.remedy.is_empty())
    }

    fn has(self, reason: &Reason) -> bool {
        self.parts().1.contains(&reason.code.as_str())
    }

    fn parts(self) -> (&'static str, &'static [&'static str]) {
        match self {
            Self::Ready => ("ready", &[]),
            Self::AtRisk(codes) => ("at-risk", codes),
            Self::Down(codes) => ("down", codes),
            Self::Unknown(codes) => ("unknown", codes),
        }
    }
}

impl fmt::Display for Expected {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.parts() {
            (state, []) => write!(out, "{state} with a time"),
            (state, codes) => write!(out, "{state} ({}) with a remedy", codes.join(" or ")),
        }
    }
}

impl Cost {
    /// Checks that clients were served again within the `promised` time.
    pub fn check(self, promised: Duration) -> Result<(), String> {
        match self.is_served && self.outage <= promised {
            true => Ok(()),
            false => Err(format!(
                "the verdict was ready within {} ms, but the outage was {self}",
                promised.as_millis()
            )),
        }
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.is_served {
            true => write!(out, "{} ms", self.outage.as_micros().div_ceil(1000)),
            false => write!(out, "over {} s", self.outage.as_secs()),
        }
    }
}

pub(super) fn verdicts(readings: &[Reading]) -> impl Iterator<Item = &Verdict> {
    readings
        .iter()
        .filter_map(|reading| reading.verdict.as_ref().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn says(state: &str, within_ms: Option<u64>, code: Option<&str>) -> Reading {
        let reason = code.map(|code| Reason {
            code: code.to_owned(),
            what: "it is broken".to_owned(),
            remedy: "mend it".to_owned(),
            machine: None,
        });
        Reading {
            host: "web1".to_owned(),
            source: "/status",
            verdict: Ok(Verdict {
                state: state.to_owned(),
                within_ms,
                notes: Vec::new(),
                reasons: Vec::from_iter(reason),
            }),
        }
    }

    #[test]
    fn check_fails_if_any_host_reports_unexpected_status() {
        let expected = Expected::AtRisk(&["no-standby"]);
        let right = || says("at-risk", None, Some("no-standby"));
        assert_eq!(expected.check(&[right(), right()]), Ok(()));
        for wrong in [
            says("ready", Some(900), None),
            says("at-risk", None, Some("certificate")),
            says("down", None, Some("no-standby")),
            Reading {
                verdict: Err("no answer".to_owned()),
                ..right()
            },
        ] {
            assert!(expected.check(&[right(), wrong]).is_err());
        }
        assert!(Expected::Ready.check(&[says("ready", None, None)]).is_err());
        assert!(Expected::Ready.check(&[]).is_err());
    }

    #[test]
    fn check_fails_if_outage_lasts_longer_than_the_shortest_predicted_failover_time() {
        let promised =
            predicted_time(&[5000, 900].map(|time| says("ready", Some(time), None))).unwrap();
        for (outage, is_served, is_kept) in
            [(900, true, true), (901, true, false), (200, false, false)]
        {
            let outage = Duration::from_millis(outage);
            assert_eq!(Cost { outage, is_served }.check(promised).is_ok(), is_kept);
        }
    }
}
