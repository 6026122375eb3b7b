//! Pure: predicts how vip-manager reads an unquoted YAML value.
//!
//! vip-manager's YAML parser reads `007` as a number, and converts it back to the string `7` where
//! a string is expected. Quoted values are not converted.

/// Returns the value as vip-manager reads it, if that differs from the text.
pub(super) fn converted(plain: &str) -> Option<String> {
    if is_date(plain) {
        return Some("a date".to_owned());
    }
    let text = match plain {
        // YAML 1.1 treats these words as booleans, and so do some versions of vip-manager.
        "yes" | "Yes" | "YES" | "no" | "No" | "NO" | "on" | "On" | "ON" | "off" | "Off" | "OFF" => {
            return Some("true or false in some of its versions".to_owned());
        }
        "true" | "True" | "TRUE" => "1".to_owned(),
        "false" | "False" | "FALSE" => "0".to_owned(),
        ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => "+Inf".to_owned(),
        "-.inf" | "-.Inf" | "-.INF" => "-Inf".to_owned(),
        ".nan" | ".NaN" | ".NAN" => "NaN".to_owned(),
        _ => {
            let digits = plain.replace('_', "");
            whole(&digits).or_else(|| fraction(&digits))?
        }
    };
    (text != plain).then_some(text)
}

/// Parses an integer as Go does: a leading zero means octal, as `0o` does.
fn whole(text: &str) -> Option<String> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', b'o' | b'O', ..] => (8, &digits[2..]),
        [b'0', b'b' | b'B', ..] => (2, &digits[2..]),
        [b'0', _, ..] => (8, &digits[1..]),
        _ => (10, digits),
    };
    if digits.starts_with('+') {
        return None;
    }
    let number = u64::from_str_radix(digits, radix).ok()?;
    let sign = if number == 0 { "" } else { sign };
    Some(format!("{sign}{number}"))
}

fn fraction(text: &str) -> Option<String> {
    let begins = text.trim_start_matches(['-', '+']);
    // Rust parses words like `inf` as numbers, YAML does not.
    if !begins.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
        return None;
    }
    text.parse::<f64>().ok().map(|number| number.to_string())
}

/// Returns whether the text is a date like `2024-1-31`, with or without a time after it.
fn is_date(text: &str) -> bool {
    let day = text.split(['T', 't', ' ']).next().unwrap_or_default();
    let mut parts = day.split('-');
    let mut next = |digits: std::ops::RangeInclusive<usize>| {
        let part = parts.next().filter(|part| digits.contains(&part.len()))?;
        part.parse::<u32>().ok()
    };
    let (year, month, day_of_month) = (next(4..=4), next(1..=2), next(1..=2));
    let max_day = match (month, year) {
        (Some(4 | 6 | 9 | 11), _) => 30,
        (Some(2), Some(year)) => {
            let leaps = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
            28 + u32::from(leaps)
        }
        (Some(1..=12), _) => 31,
        (_, _) => 0,
    };
    let exists = year.is_some() && day_of_month.is_some_and(|day| (1..=max_day).contains(&day));
    let is_day = exists && parts.next().is_none();
    let time = &text[day.len()..];
    is_day && (time.is_empty() || time.matches(':').count() >= 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unquoted_scalars_are_converted_as_in_vip_manager() {
        for (plain, text) in [
            ("007", "7"),
            ("010", "8"),
            ("08", "8"),
            ("1.10", "1.1"),
            ("1e3", "1000"),
            ("1_000", "1000"),
            ("0x1F", "31"),
            ("0o17", "15"),
            ("+5", "5"),
            ("-0", "0"),
            (".5", "0.5"),
            ("5.", "5"),
            ("true", "1"),
            ("False", "0"),
            (".inf", "+Inf"),
            ("18446744073709551616", "18446744073709552000"),
        ] {
            assert_eq!(converted(plain).as_deref(), Some(text), "{plain}");
        }
        for word in ["yes", "No", "ON", "off"] {
            assert!(converted(word).is_some(), "{word}");
        }
        for date in [
            "2024-01-31",
            "2024-1-3",
            "2024-01-31 10:20:30",
            "2024-01-31T10:20:30Z",
        ] {
            assert_eq!(converted(date).as_deref(), Some("a date"), "{date}");
        }
    }

    #[test]
    fn ordinary_unquoted_yaml_values_are_not_altered_by_type_coercion() {
        for plain in [
            "7",
            "-1",
            "24",
            "1.5",
            "web1",
            "inf",
            "nan",
            "1.2.3",
            "10.0.0.1",
            "1e",
            "0xg",
            "--1",
            "+-1",
            "0x+1",
            "2024-13-01",
            "2024-01",
            "1-2-3",
            "12:30",
            "e3",
            "2001:db8::1",
        ] {
            assert_eq!(converted(plain), None, "{plain}");
        }
    }
}
