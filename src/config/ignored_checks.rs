//! Pure: reports health checks that are configured but would never run. With a check missing, a
//! host could lead while its service is down.

use super::layers::Reader;
use super::options::{
    CHECK_ID, HEALTH_COMMAND, HEALTH_FALL, HEALTH_INTERFACE, HEALTH_INTERVAL, HEALTH_PORT,
    HEALTH_RISE, HEALTH_TIMEOUT, HEALTH_UNIT, HEALTH_URL, OwnOption, ROWS,
};
use super::report::{Fault, WarningKind};
use super::text::{has_gap, separates_words};

/// The options that take one check.
const SINGLE: [&OwnOption; 3] = [&CHECK_ID, &HEALTH_COMMAND, &HEALTH_URL];
/// The options that take several checks, separated by commas or spaces.
const LISTS: [&OwnOption; 3] = [&HEALTH_INTERFACE, &HEALTH_PORT, &HEALTH_UNIT];

/// Reports health checks in flags or environment variables that would be ignored. Those in a config
/// file are reported when the file is parsed.
pub(super) fn report(reader: &mut Reader<'_>) {
    let is_check = |name: &str| name.starts_with("health-") || name == CHECK_ID.name;
    for option in ROWS.iter().filter(|option| is_check(option.name)) {
        report_repetition(option, reader);
    }
    for option in SINGLE.into_iter().chain(LISTS) {
        of_flag(option, reader);
        of_variables(option, reader);
    }
    of_variables(&HEALTH_FALL, reader);
    of_variables(&HEALTH_INTERVAL, reader);
    of_variables(&HEALTH_RISE, reader);
    of_variables(&HEALTH_TIMEOUT, reader);
}

fn is_among(options: [&OwnOption; 3], option: &OwnOption) -> bool {
    options.iter().any(|known| known.name == option.name)
}

/// Returns whether replacing the option value `earlier` with `later` would lose a health check.
fn drops(option: &OwnOption, later: &str, earlier: &str) -> bool {
    let is_separator = |letter| is_among(LISTS, option) && separates_words(letter);
    let is_kept = |word: &str| later.split(is_separator).any(|kept| kept == word);
    let mut words = earlier.split(is_separator);
    words.any(|word| !word.trim().is_empty() && !is_kept(word))
}

/// Reports a health flag that is repeated with different values, since only the last one applies.
fn report_repetition(option: &OwnOption, reader: &mut Reader<'_>) {
    let (name, Some(last)) = (option.name, reader.flag(option)) else {
        return;
    };
    let (mut values, findings) = (reader.flags.all(name), &mut reader.findings);
    if !values.any(|earlier| drops(option, &last.value, earlier)) {
        return;
    }
    let advice = if is_among(LISTS, option) {
        "give it once, with commas between the values"
    } else if is_among(SINGLE, option) {
        "give it once; a health-command can join several checks with &&"
    } else {
        "give it once"
    };
    // A repeated `--check-id` is only a warning: systemd units written for the Go vip-elector may
    // rely on the last value winning.
    match name == CHECK_ID.name {
        true => findings.warning_at(name, &last.origin, WarningKind::RepeatedCheck { advice }),
        false => findings.problem_at(name, &last.origin, Fault::RepeatedCheck { advice }),
    }
}

fn of_flag(option: &OwnOption, reader: &mut Reader<'_>) {
    let (name, Some(flag)) = (option.name, reader.flag(option)) else {
        return;
    };
    let findings = &mut reader.findings;
    if has_gap(&flag.value, is_among(LISTS, option)) {
        let spelling = format!("{}=VALUE", option.flag);
        findings.warning_at(name, &flag.origin, WarningKind::EmptyCheck { spelling });
    }
    for entry in reader.files.iter().filter_map(|file| file.own(name)) {
        let mut items = entry.items.iter();
        if !flag.value.is_empty() && items.any(|item| drops(option, &flag.value, &item.value)) {
            let other = flag.origin.clone();
            findings.warning_at(name, &entry.origin, WarningKind::Replaced { other });
        }
    }
}

/// Warns if a `VIP_*` or `VIP_ELECTOR_*` variable is set for `option`, since it is not read.
/// Operators may expect it to work, because vip-manager's settings have such variables.
fn of_variables<T>(option: &OwnOption<T>, reader: &mut Reader<'_>) {
    let (name, typed) = (option.name, reader.flags.get(option.name));
    let suffix = name.replace('-', "_").to_uppercase();
    for prefix in ["VIP_", "VIP_ELECTOR_"] {
        // Do not warn if the unit passes the variable on as a flag, as in
        // `--check-id=$VIP_CHECK_ID`.
        if let Some(variable) = reader.environment(&format!("{prefix}{suffix}"))
            && typed != Some(variable.value.as_str())
        {
            let caution = WarningKind::NoVariable { name };
            reader.findings.warning_at(name, &variable.origin, caution);
        }
    }
}
