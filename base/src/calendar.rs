//! Pure: formats and parses wall-clock times in RFC 3339.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The time from 1970 to the last millisecond of the year 9999.
const LATEST: Duration = Duration::from_millis(253_402_300_799_999);

/// Formats a time according to RFC 3339, in UTC with milliseconds. Times before 1970 are returned
/// as the beginning of 1970, and times after 9999 as the end of 9999.
pub fn rfc3339(at: SystemTime) -> String {
    // Formatting a time outside this range would panic, and a wrong system clock must not crash the
    // daemon.
    let at = at.clamp(UNIX_EPOCH, UNIX_EPOCH + LATEST);
    humantime::format_rfc3339_millis(at).to_string()
}

/// Removes the fraction of a second from an RFC 3339 time. Any other text is returned unchanged.
pub fn whole_seconds(written: &str) -> String {
    let parts = written
        .strip_suffix('Z')
        .and_then(|time| time.rsplit_once('.'));
    match parts {
        Some((whole, fraction)) if fraction.bytes().all(|byte| byte.is_ascii_digit()) => {
            format!("{whole}Z")
        }
        Some(_) | None => written.to_owned(),
    }
}

/// Parses a time in the format of [`rfc3339`], ignoring any fraction of a second. Returns `None`
/// for any other text.
pub fn parse(written: &str) -> Option<SystemTime> {
    let whole = whole_seconds(written);
    // Check the length, because humantime also accepts longer formats that `rfc3339` never
    // produces.
    let is_written_so = whole.len() == "0000-00-00T00:00:00Z".len();
    is_written_so.then(|| humantime::parse_rfc3339(&whole).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc3339_formats_times_in_utc() {
        // The expected values are those of `date -u -d @N`.
        for (seconds, written) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_399, "2000-02-28T23:59:59.000Z"),
            (951_782_400, "2000-02-29T00:00:00.000Z"),
            (951_868_800, "2000-03-01T00:00:00.000Z"),
            (1_704_067_199, "2023-12-31T23:59:59.000Z"),
            (1_709_210_096, "2024-02-29T12:34:56.000Z"),
            (4_107_542_399, "2100-02-28T23:59:59.000Z"),
            (4_107_542_400, "2100-03-01T00:00:00.000Z"),
        ] {
            assert_eq!(rfc3339(UNIX_EPOCH + Duration::from_secs(seconds)), written);
        }
        let late = UNIX_EPOCH + Duration::from_micros(1_234_567_890_123_999);
        assert_eq!(rfc3339(late), "2009-02-13T23:31:30.123Z");
        assert_eq!(
            rfc3339(UNIX_EPOCH - Duration::from_secs(1)),
            "1970-01-01T00:00:00.000Z"
        );
    }

    #[test]
    fn whole_seconds_strips_only_fractional_seconds() {
        for (written, whole) in [
            ("2026-11-22T12:03:11.123Z", "2026-11-22T12:03:11Z"),
            ("2026-11-22T12:03:11Z", "2026-11-22T12:03:11Z"),
            ("2026-11-22T12:03:11.1x3Z", "2026-11-22T12:03:11.1x3Z"),
            ("yesterday", "yesterday"),
            ("", ""),
        ] {
            assert_eq!(whole_seconds(written), whole);
        }
    }

    #[test]
    fn parse_round_trips_rfc3339_and_rejects_other_formats() {
        for seconds in [0, 951_782_399, 951_782_400, 1_709_210_096, 4_107_542_400] {
            let at = UNIX_EPOCH + Duration::from_secs(seconds);
            assert_eq!(parse(&rfc3339(at)), Some(at));
            assert_eq!(parse(&whole_seconds(&rfc3339(at))), Some(at));
        }
        for other in [
            "",
            "yesterday",
            "2026-11-22",
            "2026-13-22T12:03:11Z",
            "2026-11-00T12:03:11Z",
            "0000-01-01T00:00:00Z",
            "2026-11-22T12:03:11+01:00",
            "2026-11-22T12:03:ééZ",
        ] {
            assert_eq!(parse(other), None, "{other}");
        }
    }

    #[test]
    fn time_after_year_9999_is_clamped() {
        assert_eq!(rfc3339(UNIX_EPOCH + LATEST * 2), "9999-12-31T23:59:59.999Z");
    }
}
