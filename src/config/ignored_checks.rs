//! Pure: reports health checks that were configured but would not run. A host that lacks a check
//! leads although its service is down.

use super::layers::ConfigLayers;
use super::options::{
    CHECK_ID, HEALTH_COMMAND, HEALTH_FALL, HEALTH_INTERFACE, HEALTH_INTERVAL, HEALTH_PORT,
    HEALTH_RISE, HEALTH_TIMEOUT, HEALTH_UNIT, HEALTH_URL, OwnOption, ROWS,
};
use super::report::{Fault, Findings, WarningKind};
use super::text::{has_gap, separates_words};

/// The options that take several values, separated by commas or spaces.
const LISTS: [&OwnOption; 3] = [&HEALTH_INTERFACE, &HEALTH_PORT, &HEALTH_UNIT];

/// Checks the flags and variables. Problems within a file are reported when it is parsed.
pub(super) fn report(layers: &ConfigLayers<'_>, findings: &mut Findings) {
    let is_check = |name: &str| name.starts_with("health-") || name == CHECK_ID.name;
    for option in ROWS.iter().filter(|option| is_check(option.name)) {
        report_repetition(option, layers, findings);
    }
    for option in [&CHECK_ID, &HEALTH_COMMAND, &HEALTH_URL] {
        of_flag(option, false, layers, findings);
        of_variables(option, layers, findings);
    }
    for option in LISTS {
        of_flag(option, true, layers, findings);
        of_variables(option, layers, findings);
    }
    of_variables(&HEALTH_FALL, layers, findings);
    of_variables(&HEALTH_INTERVAL, layers, findings);
    of_variables(&HEALTH_RISE, layers, findings);
    of_variables(&HEALTH_TIMEOUT, layers, findings);
}

/// Reports a repeated flag whose last value drops an earlier one.
fn report_repetition(option: &OwnOption, layers: &ConfigLayers<'_>, findings: &mut Findings) {
    let Some(last) = layers.flag(option) else {
        return;
    };
    let is_list = LISTS.iter().any(|list| list.name == option.name);
    let is_separator = |letter| is_list && separates_words(letter);
    let is_kept =
        |word: &str| word.trim().is_empty() || last.value.split(is_separator).any(|it| it == word);
    let mut values = layers.flags.all(option.name);
    if values.all(|value| value.split(is_separator).all(is_kept)) {
        return;
    }
    let advice = if is_list {
        "give it once, with commas between the values"
    } else if [CHECK_ID.name, HEALTH_COMMAND.name, HEALTH_URL.name].contains(&option.name) {
        "give it once; a health-command can join several checks with &&"
    } else {
        "give it once"
    };
    // The Go tool has `--check-id` too, and its units may rely on the last value winning.
    if option.name == CHECK_ID.name {
        findings.warning_at(
            option.name,
            &last.origin,
            WarningKind::RepeatedCheck { advice },
        );
    } else {
        findings.problem_at(option.name, &last.origin, Fault::RepeatedCheck { advice });
    }
}

fn of_flag(option: &OwnOption, is_list: bool, layers: &ConfigLayers<'_>, findings: &mut Findings) {
    let Some(flag) = layers.flag(option) else {
        return;
    };
    if has_gap(&flag.value, is_list) {
        let spelling = format!("{}=VALUE", option.flag);
        findings.warning_at(
            option.name,
            &flag.origin,
            WarningKind::EmptyCheck { spelling },
        );
    }
    if flag.value.is_empty() {
        return;
    }
    let is_separator = |letter| is_list && separates_words(letter);
    let is_kept =
        |word: &str| word.is_empty() || flag.value.split(is_separator).any(|it| it == word);
    for entry in layers.files.iter().filter_map(|file| file.own(option.name)) {
        if !entry
            .items
            .iter()
            .flat_map(|it| it.value.split(is_separator))
            .all(is_kept)
        {
            let other = flag.origin.clone();
            findings.warning_at(option.name, &entry.origin, WarningKind::Replaced { other });
        }
    }
}

/// vip-manager's settings have variables, so one may well expect them for ours.
fn of_variables<T>(option: &OwnOption<T>, layers: &ConfigLayers<'_>, findings: &mut Findings) {
    let name = option.name.replace('-', "_").to_uppercase();
    for prefix in ["VIP_", "VIP_ELECTOR_"] {
        // A unit may pass it on, as in `--check-id=$VIP_CHECK_ID`.
        if let Some(variable) = layers.environment(&format!("{prefix}{name}"))
            && layers
                .flag(option)
                .is_none_or(|flag| flag.value != variable.value)
        {
            findings.warning_at(
                option.name,
                &variable.origin,
                WarningKind::NoVariable { name: option.name },
            );
        }
    }
}
