//! Pure: warns of health checks that were written and do not count. A host that lacks one leads although its service is down.

use super::layers::ConfigLayers;
use super::options::{
    CHECK_ID, HEALTH_COMMAND, HEALTH_FALL, HEALTH_INTERFACE, HEALTH_INTERVAL, HEALTH_PORT,
    HEALTH_RISE, HEALTH_TIMEOUT, HEALTH_UNIT, HEALTH_URL, OwnOption,
};
use super::report::{Findings, WarningKind};
use super::text::{has_gap, separates_words};

/// Looks at flags and variables. What is wrong within a file is reported when it is read.
pub(super) fn warn(layers: &ConfigLayers<'_>, findings: &mut Findings) {
    for option in [&CHECK_ID, &HEALTH_COMMAND, &HEALTH_URL] {
        of_flag(option, false, layers, findings);
        of_variables(option, layers, findings);
    }
    for option in [&HEALTH_INTERFACE, &HEALTH_PORT, &HEALTH_UNIT] {
        of_flag(option, true, layers, findings);
        of_variables(option, layers, findings);
    }
    for option in [
        &HEALTH_FALL,
        &HEALTH_INTERVAL,
        &HEALTH_RISE,
        &HEALTH_TIMEOUT,
    ] {
        of_variables(option, layers, findings);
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
    if layers.flags.repeated.contains(option.flag) {
        let advice = match is_list {
            true => "give it once, with commas between the values",
            false => "give it once; a health-command can join several checks with &&",
        };
        findings.warning_at(
            option.name,
            &flag.origin,
            WarningKind::RepeatedCheck { advice },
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
fn of_variables(option: &OwnOption, layers: &ConfigLayers<'_>, findings: &mut Findings) {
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
