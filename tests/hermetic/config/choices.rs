//! Tests that shell completion offers exactly the keywords that the config parser accepts.

use std::collections::BTreeSet;

use vip_core::election::machine::GiveUp;
use vip_elector::cli::daemon_flags;
use vip_elector::config::options;

use super::Host;

/// Returns the keywords that `option` accepts, extracted from the error message for an invalid
/// value.
fn taken(option: &str) -> Option<BTreeSet<String>> {
    let host = Host::minimal("").argument(format!("--{option}=?"));
    let refusal = host.load().err()?.to_string();
    let begin = format!("{option} \"?\" (flag --{option}) is invalid; use ");
    let listed = refusal.lines().find_map(|line| line.strip_prefix(&begin))?;
    let words = listed.split(", ").flat_map(|part| part.split(" or "));
    Some(words.map(str::to_owned).collect())
}

#[test]
fn shell_completions_offer_all_keywords_of_each_option() {
    let mut seen = 0;
    for flag in daemon_flags() {
        let is_switch = |names: &[clap::builder::Str]| names.iter().any(|name| name == "BOOL");
        // Skip the flags that select the config source, whose values are not validated against the
        // option table.
        let others = ["Configuration files", "Instead of a file"].map(Some);
        let is_option = !others.contains(&flag.get_help_heading());
        let Some(long) = flag.get_long().filter(|_| is_option) else {
            continue;
        };
        let offered = options::flags().find(|row| row.name == long && !row.words.is_empty());
        let offered = offered.map(|row| row.words.iter().map(ToString::to_string).collect());
        let taken = taken(long);
        if flag.get_value_names().is_some_and(is_switch) && offered.is_none() {
            let both = ["false", "true"].map(str::to_owned);
            assert_eq!(taken, Some(both.into()), "--{long}");
            continue;
        }
        assert_eq!(offered, taken, "--{long}");
        seen += usize::from(taken.is_some());
    }
    let choices = options::flags().filter(|row| !row.words.is_empty());
    assert_eq!(seen, choices.count());
}

#[test]
fn give_up_when_unreachable_defaults_to_auto_and_accepts_every_boolean() {
    let name = "give-up-when-unreachable";
    let managed = |text: &str| {
        let file = format!("ip: 10.0.0.9/24\ninterface: bond0\n{text}");
        Host::minimal(&file).argument("--manage-vip")
    };
    let value = |host: Host| host.good().address_options.gives_up;
    assert_eq!(value(managed("")), GiveUp::IfLost);
    assert_eq!(
        value(managed("").argument(format!("--{name}"))),
        GiveUp::IfSilent
    );
    for (spellings, expected) in [
        ("auto Auto", GiveUp::IfLost),
        ("true True yes on 1 t Y", GiveUp::IfSilent),
        ("false FALSE no off 0 f N", GiveUp::Never),
    ] {
        for word in spellings.split(' ') {
            let flag = managed("").argument(format!("--{name}={word}"));
            let file = managed(&format!("vip-elector: {{{name}: {word}}}"));
            assert_eq!([flag, file].map(value), [expected; 2], "{word}");
        }
    }
}

#[test]
fn misspelled_option_or_keyword_gets_suggestion() {
    for (text, expected) in [
        (
            "vip-elector: {check_id: web}",
            "check_id (/etc/vip-manager.yml line 3, key `vip-elector.check_id`) is unknown; did you mean check-id?",
        ),
        (
            "vip-elector: {check-id: web, check-mode: wach}",
            "check-mode \"wach\" (/etc/vip-manager.yml line 3, key `vip-elector.check-mode`) is unknown; did you mean watch?",
        ),
        (
            "trigger_value: web1\nip: x",
            "trigger_value (/etc/vip-manager.yml line 3, key `trigger_value`) is unknown; did you mean trigger-value?",
        ),
    ] {
        let host = Host::minimal(text).argument("--manage-vip");
        let refusal = host.refusal();
        assert!(refusal.contains(expected), "{expected}\n{refusal}");
    }
    let config = Host::minimal("check_id: web\n").good();
    assert!(
        config
            .describe()
            .contains("did you mean check-id, indented under `vip-elector:`?"),
        "{}",
        config.describe()
    );
}

#[test]
fn command_line_can_disable_reclaim_timeout_set_in_config_file() {
    let file = |time| {
        Host::with_file(format!(
            "dcs-type: consul\ntrigger-key: a/b\nvip-elector: {{reclaim-after: {time}}}\n"
        ))
    };
    for (host, reclaims) in [
        (file("77s"), true),
        (file("never"), false),
        (file("77s").argument("--reclaim-after=never"), false),
    ] {
        assert_eq!(host.good().describe().contains("reclaim-after"), reclaims);
    }
}
