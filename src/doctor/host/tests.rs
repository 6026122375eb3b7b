use super::*;
use crate::doctor::report::Level;
use crate::doctor::tests::{self, Bad, assert_alone};

fn good() -> HostFacts {
    HostFacts {
        store_name: "consul",
        manage_vip: true,
        is_daemons_user: true,
        missing_capabilities: Ok(Vec::new()),
        lacks_protocol_ids: false,
        runtime_directory: ("/run/vip-elector".to_owned(), Ok(())),
        runtime_full: false,
        daemons: running(Ok(Some(7))),
        second_daemons: Vec::new(),
        sees_processes: true,
        competitors: Vec::new(),
        heartbeats: Some(("0.0.0.0:8547".parse().unwrap(), Some(true))),
        daemon_has_port: Some(true),
        other_daemon_on_port: None,
        takeover: Some(Takeover::Fast),
        clock_source: Some("tsc".to_owned()),
        suspended: Duration::ZERO,
    }
}

fn running(daemon: DaemonProcess) -> Vec<(String, DaemonProcess)> {
    vec![("k".to_owned(), daemon)]
}

fn competitor(name: &str) -> Vec<Process> {
    vec![Process {
        name: name.to_owned(),
        pid: 9,
        is_here: true,
    }]
}

fn bad(facts: &HostFacts) -> Vec<Bad> {
    tests::bad(|findings| evaluate(facts, findings))
}

#[test]
fn correct_host_setups_produce_no_warnings() {
    let before = HostFacts {
        daemons: running(Ok(None)),
        heartbeats: Some(("0.0.0.0:8547".parse().unwrap(), Some(false))),
        ..good()
    };
    let companion = HostFacts {
        manage_vip: false,
        missing_capabilities: Ok(vec!["CAP_NET_ADMIN".to_owned()]),
        competitors: competitor("vip-manager"),
        heartbeats: None,
        ..good()
    };
    let chosen = HostFacts {
        takeover: Some(Takeover::Setting("--lock-delay is set")),
        ..good()
    };
    for facts in [good(), before, companion, chosen] {
        assert_eq!(bad(&facts), [], "{facts:?}");
    }
}

#[test]
fn each_host_fault_is_reported_with_expected_severity() {
    let (problem, warning) = (Level::Problem, Level::Warning);
    let listen = "0.0.0.0:8547".parse().unwrap();
    let rows = [
        (
            HostFacts {
                missing_capabilities: Ok(vec!["CAP_NET_RAW".to_owned()]),
                daemons: running(Ok(None)),
                heartbeats: None,
                ..good()
            },
            warning,
            "privileges",
            "lacks CAP_NET_RAW",
        ),
        (
            HostFacts {
                lacks_protocol_ids: true,
                ..good()
            },
            problem,
            "kernel",
            "Linux 5.18",
        ),
        (
            HostFacts {
                competitors: competitor("vip-manager"),
                ..good()
            },
            problem,
            "rivals",
            "(process 9), but vip-elector also manages the VIP",
        ),
        (
            HostFacts {
                competitors: competitor("keepalived"),
                ..good()
            },
            warning,
            "rivals",
            "keepalived is running on this host (process 9)",
        ),
        (
            HostFacts {
                manage_vip: false,
                ..good()
            },
            warning,
            "rivals",
            "nothing manages the VIP",
        ),
        (
            HostFacts {
                second_daemons: competitor("vip-elector"),
                ..good()
            },
            problem,
            "daemon",
            "process 9 is a second vip-elector with the same config file",
        ),
        (
            HostFacts {
                runtime_directory: ("/run/x".to_owned(), Err("it is root's".to_owned())),
                ..good()
            },
            warning,
            "runtime",
            "/run/x: it is root's",
        ),
        (
            HostFacts {
                runtime_full: true,
                ..good()
            },
            warning,
            "runtime",
            "the file system of /run/vip-elector is full",
        ),
        (
            HostFacts {
                daemons: running(Ok(None)),
                ..good()
            },
            warning,
            "heartbeats",
            "another program uses UDP 0.0.0.0:8547",
        ),
        (
            HostFacts {
                daemon_has_port: Some(false),
                ..good()
            },
            warning,
            "heartbeats",
            "another program uses UDP 0.0.0.0:8547, so the daemon gets no",
        ),
        (
            HostFacts {
                heartbeats: Some((listen, Some(false))),
                ..good()
            },
            warning,
            "heartbeats",
            "is not listening",
        ),
        (
            HostFacts {
                takeover: Some(Takeover::KernelLacks {
                    missing: "sets of nf_tables (Linux 4.18)".to_owned(),
                    is_module: false,
                }),
                ..good()
            },
            warning,
            "takeover",
            "the kernel lacks sets of nf_tables (Linux 4.18); a failover is slower",
        ),
        (
            HostFacts {
                takeover: Some(Takeover::Forbidden),
                ..good()
            },
            warning,
            "takeover",
            "does not let this process change nftables",
        ),
        (
            HostFacts {
                takeover: Some(Takeover::Refused("no memory".to_owned())),
                ..good()
            },
            warning,
            "takeover",
            "cannot create the nftables fence (no memory)",
        ),
        (
            HostFacts {
                clock_source: Some("hpet".to_owned()),
                ..good()
            },
            warning,
            "clock",
            "is hpet",
        ),
        (
            HostFacts {
                clock_source: None,
                ..good()
            },
            Level::Unknown,
            "clock",
            "cannot determine",
        ),
        (
            HostFacts {
                suspended: Duration::from_secs(60),
                ..good()
            },
            warning,
            "clock",
            "suspended for 60 s",
        ),
    ];
    for (facts, level, about, fragments) in rows {
        let found = bad(&facts);
        assert_alone(&found, level, about, fragments);
    }
}

#[test]
fn facts_hidden_from_current_user_are_reported_as_unknown() {
    let hidden = || running(Err("Permission denied".to_owned()));
    let elsewhere = |name| {
        let mut processes = competitor(name);
        processes[0].is_here = false;
        processes
    };
    let other_user = || HostFacts {
        is_daemons_user: false,
        ..good()
    };
    let rows = [
        (
            HostFacts {
                daemons: running(Ok(None)),
                heartbeats: None,
                missing_capabilities: Ok(vec!["CAP_NET_RAW".to_owned()]),
                ..other_user()
            },
            vec!["privileges"],
        ),
        (
            HostFacts {
                missing_capabilities: Ok(vec!["CAP_NET_ADMIN".to_owned()]),
                takeover: Some(Takeover::Forbidden),
                ..other_user()
            },
            vec!["takeover"],
        ),
        (
            HostFacts {
                runtime_directory: ("/run/x".to_owned(), Err("it is root's".to_owned())),
                ..other_user()
            },
            vec!["runtime"],
        ),
        (
            HostFacts {
                daemons: hidden(),
                second_daemons: competitor("vip-elector"),
                ..other_user()
            },
            vec!["daemon", "heartbeats"],
        ),
        (
            HostFacts {
                second_daemons: elsewhere("vip-elector"),
                ..good()
            },
            vec!["daemon"],
        ),
        (
            HostFacts {
                competitors: elsewhere("vip-manager"),
                ..good()
            },
            vec!["rivals"],
        ),
        (
            HostFacts {
                sees_processes: false,
                manage_vip: false,
                ..good()
            },
            vec!["rivals"],
        ),
        (
            HostFacts {
                daemon_has_port: None,
                ..good()
            },
            vec!["heartbeats"],
        ),
        (
            HostFacts {
                heartbeats: Some(("0.0.0.0:8547".parse().unwrap(), None)),
                ..good()
            },
            vec!["heartbeats"],
        ),
    ];
    for (facts, expected) in rows {
        let found = bad(&facts);
        let unknown = found.iter().all(|(level, _, _)| *level == Level::Unknown);
        assert!(unknown, "{found:?}");
        let about: Vec<_> = found.iter().map(|(_, about, _)| *about).collect();
        assert_eq!(about, expected, "{facts:?}");
    }
    let runs = HostFacts {
        missing_capabilities: Ok(vec!["CAP_NET_RAW".to_owned()]),
        ..other_user()
    };
    assert_eq!(bad(&runs), [], "the daemon would not run without");
}

#[test]
fn modprobe_is_advised_only_for_missing_kernel_module() {
    for helps in [true, false] {
        let facts = HostFacts {
            takeover: Some(Takeover::KernelLacks {
                missing: "nf_tables".to_owned(),
                is_module: helps,
            }),
            ..good()
        };
        let mut findings = Findings::default();
        evaluate_takeover(&facts, "it takes longer", &mut findings);
        let remedy = findings.done().remove(0).remedy.unwrap();
        assert_eq!(remedy.contains("modprobe"), helps);
    }
}
