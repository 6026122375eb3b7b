//! Pure: formats points in time for people and other programs.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

const DAY: u64 = 24 * 60 * 60;

/// The number of days in 400 years, after which the calendar repeats itself.
const ERA: u64 = 146_097;

/// The number of days from 1 March of the year 0, where an era begins, to 1 January 1970.
const BEFORE_1970: u64 = 719_468;

/// Formats a time according to RFC 3339, in UTC with milliseconds. Times before 1970 are returned
/// as the beginning of 1970.
pub fn rfc3339(at: SystemTime) -> String {
    let since = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    let (seconds, millis) = (since.as_secs(), since.subsec_millis());
    let (year, month, day) = date(seconds / DAY);
    let (hour, minute, second) = (seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{millis:03}Z")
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

/// Parses a time that [`rfc3339`] has written, with or without its fraction, which is left out.
/// Returns `None` for any other text.
pub fn parse(written: &str) -> Option<SystemTime> {
    let whole = whole_seconds(written);
    let is_written_so = whole.len() == "0000-00-00T00:00:00Z".len()
        && whole
            .bytes()
            .zip(*b"0000-00-00T00:00:00Z")
            .all(|(byte, form)| match form {
                b'0' => byte.is_ascii_digit(),
                _ => byte == form,
            });
    let number = |from: usize, to: usize| whole.get(from..to)?.parse::<u64>().ok();
    if !is_written_so {
        return None;
    }
    let (year, month, day) = (number(0, 4)?, number(5, 7)?, number(8, 10)?);
    let seconds = number(11, 13)? * 3600 + number(14, 16)? * 60 + number(17, 19)?;
    let is_date = year >= 1970 && (1..=12).contains(&month) && (1..=31).contains(&day);
    let days = is_date.then(|| days(year, month, day))?;
    UNIX_EPOCH.checked_add(Duration::from_secs(days * DAY + seconds))
}

/// Returns how many days after 1 January 1970 a date is. It is the reverse of [`date`].
fn days(year: u64, month: u64, day: u64) -> u64 {
    // A year begins in March here, too.
    let (year, month) = match month {
        1 | 2 => (year - 1, month + 9),
        _ => (year, month - 3),
    };
    let (era, of_era) = (year / 400, year % 400);
    let of_year = (month * 153 + 2) / 5 + day - 1;
    era * ERA + of_era * 365 + of_era / 4 - of_era / 100 + of_year - BEFORE_1970
}

/// Returns the Gregorian date (year, month, day) that is `days` after 1 January 1970.
///
/// The calculation uses years that begin in March, so that a leap day is the last day of its year.
fn date(days: u64) -> (u64, u64, u64) {
    let days = days + BEFORE_1970;
    let (era, day) = (days / ERA, days % ERA);
    // Without the leap days: one in 4 years, none in 100 years, one in 400 years.
    let year = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (year * 365 + year / 4 - year / 100);
    // The five months from March have 153 days, and so have the five from August.
    let month = (day * 5 + 2) / 153;
    let day = day - (month * 153 + 2) / 5 + 1;
    let next_year = u64::from(month >= 10);
    (
        era * 400 + year + next_year,
        month + 3 - 12 * next_year,
        day,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instants_are_written_in_utc() {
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
    fn a_fraction_is_left_out_and_nothing_else() {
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
    fn what_was_written_is_read_again() {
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
    fn every_day_follows_the_one_before() {
        let mut last = date(0);
        for days in 1..150_000 {
            let next = date(days);
            assert_eq!(super::days(next.0, next.1, next.2), days);
            assert!(
                next > last && (1..=31).contains(&next.2) && (1..=12).contains(&next.1),
                "{next:?}"
            );
            last = next;
        }
        assert_eq!(
            last,
            (2380, 9, 7),
            "as `date -u -d @$((149999*86400))` says"
        );
    }
}
