//! Tests of the command line.

mod released;

use vip_elector::cli::{Cli, Command, EXIT_USAGE, command, daemon_flags, exit_code, parse};

fn typed(arguments: &[&str]) -> Result<Cli, clap::Error> {
    parse(
        std::iter::once("vip-elector")
            .chain(arguments.iter().copied())
            .map(Into::into),
    )
}

fn good(arguments: &[&str]) -> Cli {
    match typed(arguments) {
        Ok(cli) => cli,
        Err(error) => panic!("{arguments:?}: {error}"),
    }
}

/// Returns the help that the arguments ask for. Without a terminal, clap uses a width of 100.
fn help_for(arguments: &[&str]) -> String {
    let help = typed(arguments).unwrap_err();
    assert_eq!(exit_code(&help), 0, "{help}");
    help.to_string()
}

/// Returns the subcommands that are not hidden from the help.
fn listed_commands() -> Vec<clap::Command> {
    let root = command();
    let listed = root
        .get_subcommands()
        .filter(|command| !command.is_hide_set());
    listed.cloned().collect()
}

#[test]
fn help_fits_50_lines() {
    let help = help_for(&["--help"]);
    assert!(help.lines().count() <= 50, "{help}");
    assert!(help.lines().all(|line| line.len() <= 100), "{help}");
    assert_eq!(help_for(&["-h"]), help);
    assert_eq!(help_for(&["help"]), help);
    insta::assert_snapshot!("help", help);
}

#[test]
fn help_lists_every_command() {
    let help = help_for(&["--help"]);
    for command in listed_commands() {
        let about = command.get_about().unwrap().to_string();
        let begin = format!("  {} ", command.get_name());
        let line = help.lines().find(|line| line.starts_with(&begin));
        assert!(line.is_some_and(|line| line.ends_with(&about)), "{begin}");
    }
}

#[test]
fn help_page_for_options_describes_every_daemon_flag() {
    let help = help_for(&["help", "options"]);
    for flag in daemon_flags() {
        let long = flag.get_long().unwrap();
        assert!(help.contains(&format!(" --{long}")), "--{long}");
        assert!(flag.get_help().unwrap().to_string().len() > 15, "--{long}");
    }
    assert_eq!(help_for(&["options"]), help);
    insta::assert_snapshot!("help_options", help);
}

#[test]
fn no_arguments_print_help_and_exit_with_64() {
    let run = |variables: &[(&str, &str)]| {
        let mut program = std::process::Command::new(env!("CARGO_BIN_EXE_vip-elector"));
        let output = program
            .env_clear()
            .envs(variables.iter().copied())
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(64));
        String::from_utf8(output.stderr).unwrap()
    };
    assert_eq!(run(&[]), help_for(&["--help"]));
    // With configuration in the environment, the program reports its errors instead of printing the
    // help.
    let refusal = run(&[("VIP_TRIGGER_KEY", "web"), ("VIP_DCS_TYPE", "nosuch")]);
    assert!(refusal.contains("VIP_DCS_TYPE"), "{refusal}");
}

#[test]
fn version_flag_prints_version_and_exits_with_success() {
    for flag in ["--version", "-version", "-V"] {
        let error = typed(&[flag]).unwrap_err();
        assert_eq!(
            error.to_string(),
            concat!("vip-elector ", env!("CARGO_PKG_VERSION"), "\n")
        );
        assert_eq!(exit_code(&error), 0);
    }
}

#[test]
fn version_flag_accepts_go_style_boolean_value() {
    let version = typed(&["--version"]).unwrap_err().to_string();
    let asked = typed(&["-version=true"]).unwrap_err();
    assert_eq!((asked.to_string(), exit_code(&asked)), (version, 0));
    let flags = good(&["--version=false", "--ttl=10s"]).flags;
    assert_eq!(flags.get("ttl"), Some("10s"));
}

#[test]
fn help_flags_exit_with_success() {
    for flag in ["--help", "-help", "-h"] {
        assert_eq!(exit_code(&typed(&[flag]).unwrap_err()), 0);
    }
    assert_eq!(
        exit_code(&typed(&["check-config", "--help"]).unwrap_err()),
        0
    );
}

#[test]
fn go_tool_flags_accept_one_or_two_dashes() {
    for dashes in ["-", "--"] {
        let cli = good(
            &[
                "vip-manager-config=/etc/vip-manager.yml",
                "check-id=vip-http",
                "ttl=10s",
                "lock-delay=1s",
                "addr=127.0.0.1:8500",
                "token=t",
                "hostname=h",
            ]
            .map(|flag| format!("{dashes}{flag}"))
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>(),
        );
        assert_eq!(cli.command, None);
        let flags = cli.flags;
        assert_eq!(
            flags.vip_manager_config,
            [std::path::Path::new("/etc/vip-manager.yml")]
        );
        assert_eq!(flags.get("check-id"), Some("vip-http"));
        assert_eq!(flags.get("ttl"), Some("10s"));
        assert_eq!(flags.get("lock-delay"), Some("1s"));
        assert_eq!(flags.get("addr"), Some("127.0.0.1:8500"));
        assert_eq!(flags.get("token"), Some("t"));
        assert_eq!(flags.get("hostname"), Some("h"));
    }
}

#[test]
fn flag_value_may_be_separate_argument() {
    let flags = good(&["-check-id", "vip-http", "--ttl", "10s"]).flags;
    assert_eq!(flags.get("check-id"), Some("vip-http"));
    assert_eq!(flags.get("ttl"), Some("10s"));
}

#[test]
fn manage_vip_flag_takes_optional_value() {
    for (argument, value) in [
        ("--manage-vip", "true"),
        ("-manage-vip", "true"),
        ("-manage-vip=true", "true"),
        ("--manage-vip=false", "false"),
    ] {
        assert_eq!(
            good(&[argument]).flags.get("manage-vip"),
            Some(value),
            "{argument}"
        );
    }
    // As in Go, the value of a boolean flag is never a separate argument.
    assert_eq!(
        good(&["--manage-vip", "check-config"]).command,
        Some(Command::CheckConfig)
    );
}

#[test]
fn negative_priority_is_accepted_as_separate_argument() {
    for arguments in [&["--priority=-5"][..], &["-priority", "-5"]] {
        let flags = good(arguments).flags;
        assert_eq!(flags.get("priority"), Some("-5"), "{arguments:?}");
    }
}

#[test]
fn preempt_flag_takes_optional_value() {
    for (argument, value) in [("--preempt", "true"), ("-preempt=false", "false")] {
        assert_eq!(good(&[argument]).flags.get("preempt"), Some(value));
    }
}

#[test]
fn repeated_flag_uses_last_value() {
    assert_eq!(
        good(&["--ttl=10s", "-ttl=20s"]).flags.get("ttl"),
        Some("20s")
    );
}

#[test]
fn flags_are_accepted_before_and_after_check_config() {
    for arguments in [
        &["check-config", "--vip-manager-config=a", "--ttl=5s"][..],
        &["--vip-manager-config=a", "--ttl=5s", "check-config"],
        &["-vip-manager-config=a", "check-config", "-ttl=5s"],
    ] {
        let cli = good(arguments);
        assert_eq!(cli.command, Some(Command::CheckConfig));
        assert_eq!(
            cli.flags.vip_manager_config,
            [std::path::Path::new("a")],
            "{arguments:?}"
        );
        assert_eq!(cli.flags.get("ttl"), Some("5s"), "{arguments:?}");
    }
}

#[test]
fn subcommands_accept_positional_host_and_group_names() {
    for (arguments, command, host) in [
        (&["drain"][..], Command::Drain, None),
        (&["drain", "web1"], Command::Drain, Some("web1")),
        (
            &["resume", "--ttl=5s", "web1"],
            Command::Resume,
            Some("web1"),
        ),
        (&["switchover", "web2"], Command::Switchover, Some("web2")),
        (&["switchover", "-to", "web2"], Command::Switchover, None),
    ] {
        let cli = good(arguments);
        assert_eq!(
            (cli.command, cli.names.first().map(String::as_str)),
            (Some(command), host)
        );
    }
    let groups = good(&["status", "web", "--json", "vip/db"]).names;
    assert_eq!(groups, ["web", "vip/db"]);
    let cli = good(&["status", "--json", "-watch", "--trigger-key=k"]);
    assert!(cli.json && cli.watch);
    assert_eq!(cli.flags.get("trigger-key"), Some("k"));
}

#[test]
fn config_files_before_and_after_subcommand_are_combined() {
    let cli = good(&[
        "--vip-manager-config=a",
        "check-config",
        "--vip-manager-config=b",
    ]);
    assert_eq!(
        cli.flags.vip_manager_config,
        ["a", "b"].map(std::path::PathBuf::from)
    );
}

#[test]
fn config_file_named_twice_is_deduplicated() {
    let files = good(&["--vip-manager-config=a", "-vip-manager-config", "a"]).flags;
    assert_eq!(files.vip_manager_config, [std::path::Path::new("a")]);
}

#[test]
fn trailing_non_flag_arguments_are_ignored_as_in_go() {
    const UNIT: [&str; 3] = ["--vip-manager-config=a", "--check-id", "#"];
    for behind in [
        &["#", "the", "leader"][..],
        &[">>", "/var/log/vip-elector.log", "2>&1"],
        &["&", "--ttl=20s"],
        // This is what `${OPTIONS}` becomes when the variable is not set.
        &[""],
    ] {
        let cli = good(&[&UNIT[..], behind].concat());
        assert_eq!(
            (cli.command, cli.ignored),
            (None, behind.len()),
            "{behind:?}"
        );
        assert_eq!(cli.flags.get("check-id"), Some("#"));
        assert_eq!(cli.flags.get("ttl"), None);
    }
    assert_eq!(good(&UNIT).ignored, 0);
    // These must be rejected. The first would start a daemon by mistake, and the others would start
    // one without a config file.
    for mistake in [
        &["--vip-manager-config=a", "chek-config"][..],
        &["#", UNIT[0]],
        &["#"],
    ] {
        assert!(typed(mistake).is_err(), "{mistake:?}");
    }
}

#[test]
fn usage_errors_exit_with_64_and_match_snapshots() {
    for (name, arguments) in [
        ("unknown_flag", &["--tll=10s"][..]),
        ("unknown_flag_one_dash", &["-tll=10s"]),
        ("unknown_flag_before_value", &["--tll", "10s", "status"]),
        ("flag_without_value", &["--ttl"]),
        ("unknown_command", &["chek-config"]),
        ("name_without_use", &["doctor", "web1"]),
        ("two_hosts", &["drain", "web1", "web2"]),
        ("to_without_switchover", &["drain", "--to=web1"]),
        ("to_twice", &["switchover", "web1", "--to=web1"]),
        ("json_without_status", &["--json"]),
        ("verbose_without_doctor", &["rebalance", "--verbose"]),
        ("key_for_the_daemon", &["--trigger-key=k"]),
        (
            "ip_without_interface",
            &["--ip=192.0.2.10/24", "--trigger-key=k"],
        ),
        (
            "key_and_file",
            &["status", "--trigger-key=k", "--vip-manager-config=f"],
        ),
    ] {
        let error = typed(arguments).unwrap_err();
        assert_eq!(exit_code(&error), EXIT_USAGE, "{name}");
        insta::assert_snapshot!(name, error.to_string());
    }
}

#[test]
fn help_suggests_similar_command() {
    let refusal = |word| typed(&["help", word]).unwrap_err().to_string();
    assert!(refusal("stauts").contains("'status'"));
    assert!(refusal("improt").contains("'import'"));
    assert!(!refusal("xyzzy").contains("tip:"));
}

#[test]
fn maintenance_suggests_pause_and_drain() {
    for words in [
        &["maintenance"][..],
        &["help", "maintenance"],
        &["--config=a.yml", "maintenance"],
    ] {
        let refusal = typed(words).unwrap_err().to_string();
        assert!(refusal.contains("'pause', 'drain'"), "{refusal}");
    }
}

#[test]
fn no_suggestion_names_a_hidden_command() {
    for (word, hidden) in [("anounce", "'announce'"), ("option", "'options'")] {
        for words in [&[word][..], &["help", word]] {
            let refusal = typed(words).unwrap_err().to_string();
            assert!(!refusal.contains(hidden), "{refusal}");
        }
    }
}

#[test]
fn pause_takes_groups_a_duration_and_a_reason() {
    let cli = good(&[
        "--for", "1h30m", "pause", "db", "--reason", "new disk", "web",
    ]);
    assert_eq!(cli.names, ["db", "web"]);
    assert_eq!(cli.duration.map(|duration| duration.as_secs()), Some(5400));
    assert_eq!(cli.reason.as_deref(), Some("new disk"));
    let long = format!("--reason={}", "x".repeat(1001));
    for flag in ["--for=0s", "--for=30", "--for=-1h", "--for=soon", &long] {
        assert!(typed(&["pause", flag]).is_err(), "{flag}");
    }
}

#[test]
fn each_subcommand_has_its_own_help_page() {
    let pages = listed_commands().into_iter().map(|command| {
        let help = help_for(&[command.get_name(), "--help"]);
        assert_eq!(help_for(&["help", command.get_name()]), help);
        assert_eq!(help_for(&["-h", command.get_name()]), help);
        help
    });
    insta::assert_snapshot!(Vec::from_iter(pages).join("\n"));
}

#[test]
fn examples_in_help_are_accepted() {
    let root = command();
    let pages = root
        .get_subcommands()
        .filter(|page| !page.is_hide_set() || page.get_name() == "options");
    for page in pages {
        let text = page
            .get_after_help()
            .unwrap()
            .to_string()
            .replace("\\\n", "");
        let (_, examples) = text.split_once("Examples:\n").unwrap();
        for example in examples.lines() {
            let (_, call) = example.split_once("vip-elector ").unwrap();
            let words = call.split_whitespace().take_while(|word| *word != "|");
            good(&Vec::from_iter(words));
        }
    }
}

#[test]
fn init_rejects_repeated_health_flag_and_daemon_flags() {
    for mistake in [
        &["init", "--health-url=http://a/", "--health-url=http://b/"][..],
        &["init", "--ttl=10s"],
        &["--config=a.yml", "leave"],
    ] {
        assert_eq!(
            exit_code(&typed(mistake).unwrap_err()),
            EXIT_USAGE,
            "{mistake:?}"
        );
    }
}

#[test]
fn config_flag_names_a_vip_manager_file_except_in_patroni_mode() {
    for (arguments, of_elector) in [
        (&["--config=a.yml", "--config", "b.yml"][..], 2),
        (&["status", "--config=a.yml"], 1),
        (&["follow", "--config=a.yml"], 0),
        (&["doctor", "--follow", "--config=a.yml"], 0),
        (
            &["check-config", "--config=/etc/vip-elector/follow/pg.yml"],
            0,
        ),
    ] {
        assert_eq!(
            good(arguments).flags.vip_manager_config.len(),
            of_elector,
            "{arguments:?}"
        );
    }
}
