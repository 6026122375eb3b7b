use vip_core::vip::announce::Announcing;

use super::*;
use crate::doctor::report::Level;
use crate::doctor::tests::{self, Bad, assert_alone};

fn own(text: &str, interface: &str) -> OwnAddress {
    let (address, prefix) = text.split_once('/').unwrap();
    OwnAddress {
        address: address.parse().unwrap(),
        prefix: prefix.parse().unwrap(),
        interface: interface.to_owned(),
    }
}

/// Returns the facts of a correctly configured standby, in a group led by web2.
fn good() -> VipFacts {
    VipFacts {
        vip: vip("192.0.2.200", 24),
        blocker: None,
        ethernet: true,
        networks: vec![own("192.0.2.1/24", "eth0")],
        routed: false,
        vip_copies: Vec::new(),
        daemon: Ok(Some(7)),
        claimed_by: Some("process 7".to_owned()),
        leadership: led_by(Some("web2")),
        answers: None,
        arp_ignore: Some(0),
        mentioned_in: Vec::new(),
        unread: Vec::new(),
        configured_by: None,
    }
}

/// Returns the leadership as seen from the host web1.
fn led_by(leader: Option<&str>) -> Leadership {
    Leadership {
        leader: leader.map(str::to_owned),
        is_here: leader == Some("web1"),
        lost_leader: None,
        is_known: true,
    }
}

fn vip(address: &str, prefix: u8) -> Vip {
    let address = address.parse().unwrap();
    Vip {
        address,
        prefix,
        interface: "eth0".to_owned(),
        label: None,
        announcing: Announcing::of(address),
    }
}

fn bad(facts: &VipFacts) -> Vec<Bad> {
    tests::bad(|findings| evaluate(facts, findings))
}

/// Returns an assignment of the VIP to `interface`, which already had another IP address.
fn assigned(interface: &str, ours: bool) -> Vec<VipCopy> {
    vec![VipCopy {
        interface: interface.to_owned(),
        prefix: 24,
        ours: Some(ours),
        leased: ours,
        is_second: true,
    }]
}

#[test]
fn correct_vip_setups_produce_no_warnings() {
    let leading = VipFacts {
        vip_copies: assigned("eth0", true),
        leadership: led_by(Some("web1")),
        ..good()
    };
    let no_leader = VipFacts {
        leadership: led_by(None),
        daemon: Ok(None),
        claimed_by: None,
        answers: Some(false),
        ..good()
    };
    let version_6 = VipFacts {
        vip: vip("2001:db8::200", 64),
        networks: vec![own("2001:db8::1/64", "eth0")],
        ..good()
    };
    // Two interfaces are in the VIP's subnet, with the kernel's default ARP settings.
    let two = VipFacts {
        networks: vec![own("192.0.2.2/24", "eth1"), own("192.0.2.1/24", "eth0")],
        configured_by: Some("NetworkManager"),
        ..good()
    };
    // The prefix lengths may differ, because the daemon adds the VIP as a /32 regardless of the
    // configured netmask.
    let wider = VipFacts {
        networks: vec![own("192.0.2.1/20", "eth0")],
        ..good()
    };
    let routed = VipFacts {
        networks: Vec::new(),
        routed: true,
        ..good()
    };
    // This host has the VIP, and the leader could not be read from Consul.
    let held = VipFacts {
        leadership: Leadership::default(),
        ..leading.clone()
    };
    for facts in [
        good(),
        leading,
        held,
        no_leader,
        version_6,
        two,
        wider,
        routed,
    ] {
        assert_eq!(bad(&facts), [], "{facts:?}");
    }
}

#[test]
fn each_vip_fault_is_reported_with_expected_severity() {
    let (problem, warning) = (Level::Problem, Level::Warning);
    let addressed = |networks: &[(&str, &str)]| VipFacts {
        networks: networks
            .iter()
            .map(|(text, interface)| own(text, interface))
            .collect(),
        ..good()
    };
    let rows = [
        (
            VipFacts {
                blocker: Some(Blocker::InterfaceMissing),
                ..good()
            },
            problem,
            "interface",
            "interface eth0 does not exist",
        ),
        (
            VipFacts {
                blocker: Some(Blocker::InterfaceDown),
                ..good()
            },
            problem,
            "interface",
            "is down",
        ),
        (
            VipFacts {
                ethernet: false,
                ..good()
            },
            warning,
            "interface",
            "not an Ethernet",
        ),
        (
            addressed(&[("192.0.2.1/24", "eth1")]),
            problem,
            "network",
            "on eth1, but is configured for eth0",
        ),
        (
            addressed(&[]),
            warning,
            "network",
            "eth0 has no IP address in the subnet",
        ),
        (
            VipFacts {
                vip: vip("192.0.2.255", 24),
                ..good()
            },
            problem,
            "network",
            "broadcast",
        ),
        (
            VipFacts {
                vip: vip("192.0.2.0", 24),
                ..good()
            },
            problem,
            "network",
            "broadcast",
        ),
        (
            VipFacts {
                vip_copies: assigned("eth0", false),
                ..good()
            },
            problem,
            "address",
            "vip-elector did not add it",
        ),
        (
            VipFacts {
                vip_copies: assigned("eth0", true),
                ..good()
            },
            warning,
            "address",
            "this host is not the leader",
        ),
        (
            VipFacts {
                vip_copies: assigned("eth0", true),
                daemon: Ok(None),
                claimed_by: None,
                ..good()
            },
            warning,
            "address",
            "no longer runs",
        ),
        (
            VipFacts {
                vip_copies: assigned("eth0", true),
                daemon: Ok(None),
                ..good()
            },
            problem,
            "address",
            "another vip-elector on this host (process 7)",
        ),
        (
            VipFacts {
                leadership: led_by(Some("web1")),
                ..good()
            },
            problem,
            "address",
            "does not have the VIP",
        ),
        (
            VipFacts {
                leadership: led_by(None),
                answers: Some(true),
                ..good()
            },
            problem,
            "address",
            "another machine uses 192.0.2.200",
        ),
        (
            VipFacts {
                mentioned_in: vec![("/etc/netplan/a.yaml".to_owned(), 3)],
                ..good()
            },
            problem,
            "rivals",
            "/etc/netplan/a.yaml line 3 contains 192.0.2.200",
        ),
        (
            VipFacts {
                arp_ignore: Some(8),
                ..good()
            },
            problem,
            "kernel",
            "does not respond to ARP",
        ),
        (
            VipFacts {
                vip: vip("2001:db8::200", 64),
                networks: vec![own("2001:db8::1/64", "eth0")],
                blocker: Some(Blocker::Ipv6Disabled),
                ..good()
            },
            problem,
            "kernel",
            "IPv6 is disabled",
        ),
    ];
    for (facts, level, about, fragments) in rows {
        let found = bad(&facts);
        assert_alone(&found, level, about, fragments);
    }
}

#[test]
fn vip_that_still_responds_after_leader_lost_its_session_is_only_a_warning() {
    let lost = VipFacts {
        leadership: Leadership {
            lost_leader: Some("web2".to_owned()),
            ..led_by(None)
        },
        answers: Some(true),
        ..good()
    };
    assert_alone(
        &bad(&lost),
        Level::Warning,
        "address",
        "web2 has lost its session",
    );
    let [remedy] = <[String; 1]>::try_from(remedies(&lost)).unwrap();
    assert!(!remedy.contains("choose another"), "{remedy}");
}

#[test]
fn arp_ignore_2_is_reported_only_for_vip_outside_local_subnets() {
    let alone = VipFacts {
        networks: Vec::new(),
        arp_ignore: Some(2),
        ..good()
    };
    let found: Vec<_> = bad(&alone).into_iter().map(|(_, about, _)| about).collect();
    assert_eq!(found, ["network", "kernel"]);
    let covered = VipFacts {
        arp_ignore: Some(2),
        ..good()
    };
    assert_eq!(bad(&covered), []);
}

#[test]
fn vip_on_loopback_may_be_in_subnet_of_another_interface() {
    let mut facts = good();
    facts.vip.interface = "lo".to_owned();
    facts.ethernet = false;
    let found: Vec<_> = bad(&facts).into_iter().map(|(_, about, _)| about).collect();
    assert_eq!(found, ["interface"], "that nobody can be told");
}

/// Returns the remedies of all findings.
fn remedies(facts: &VipFacts) -> Vec<String> {
    let mut findings = Findings::default();
    evaluate(facts, &mut findings);
    let found = findings.done().into_iter();
    found.filter_map(|finding| finding.remedy).collect()
}

#[test]
fn remedy_never_advises_removing_hosts_own_ip() {
    let [stray] = <[VipCopy; 1]>::try_from(assigned("eth0", false)).unwrap();
    let with = |assigned: VipCopy, file: Option<&str>| VipFacts {
        leadership: led_by(None),
        vip_copies: vec![assigned],
        mentioned_in: file.map(|file| (file.to_owned(), 3)).into_iter().collect(),
        ..good()
    };
    let by_dhcp = VipCopy {
        leased: true,
        ..stray.clone()
    };
    let only = VipCopy {
        is_second: false,
        ..stray.clone()
    };
    let static_one = Some("/etc/netplan/a.yaml");
    for interface in ["eth0", "eth1"] {
        let on = |assigned: &VipCopy| VipCopy {
            interface: interface.to_owned(),
            ..assigned.clone()
        };
        for (facts, why) in [
            (with(on(&by_dhcp), None), "as with DHCP"),
            (with(on(&only), None), "the first IP address on"),
            (
                with(on(&stray), static_one),
                "configured in /etc/netplan/a.yaml line 3",
            ),
        ] {
            assert_alone(&bad(&facts), Level::Problem, "address", why);
            let expected = "set `ip` in the config file to an unused IP address";
            assert_eq!(remedies(&facts), [expected], "{facts:?}");
        }
    }
    let expected =
        "stop the program that adds the VIP, then run `ip address del 192.0.2.200/24 dev eth0`";
    assert_eq!(remedies(&with(stray.clone(), None)), [expected]);
    let by_keepalived = remedies(&with(stray, Some("/etc/keepalived/keepalived.conf")));
    assert_eq!(by_keepalived[0], expected);
}

#[test]
fn remedy_for_ip_conflict_first_suggests_choosing_another_vip() {
    let answered = VipFacts {
        leadership: led_by(None),
        answers: Some(true),
        ..good()
    };
    let named = VipFacts {
        mentioned_in: vec![("/etc/netplan/a.yaml".to_owned(), 3)],
        ..good()
    };
    for facts in [answered, named] {
        let [remedy] = <[String; 1]>::try_from(remedies(&facts)).unwrap();
        let (first, _) = remedy.split_once("otherwise").unwrap();
        assert!(first.contains("own"), "{remedy}");
        assert!(first.contains("choose another VIP"), "{remedy}");
    }
}

#[test]
fn duplicate_vip_on_another_interface_is_only_warning() {
    let leading = VipFacts {
        vip_copies: [assigned("lo", false), assigned("eth0", true)].concat(),
        leadership: led_by(Some("web1")),
        ..good()
    };
    assert_alone(
        &bad(&leading),
        Level::Warning,
        "address",
        "was also added to lo",
    );
}

#[test]
fn doctor_reports_unknown_when_it_cannot_read_the_hosts_network_state() {
    let unknown_owner = VipCopy {
        ours: None,
        ..assigned("eth0", true).remove(0)
    };
    let rows = [
        (
            VipFacts {
                vip_copies: vec![unknown_owner],
                ..good()
            },
            "address",
            "which program added it",
        ),
        (
            VipFacts {
                vip_copies: assigned("eth0", true),
                daemon: Err("Permission denied".to_owned()),
                ..good()
            },
            "address",
            "cannot check whether its daemon is running",
        ),
        (
            VipFacts {
                unread: vec!["/etc/netplan/a.yaml".to_owned()],
                ..good()
            },
            "rivals",
            "cannot read /etc/netplan/a.yaml",
        ),
        (
            VipFacts {
                arp_ignore: None,
                ..good()
            },
            "kernel",
            "cannot check whether eth0 responds to ARP",
        ),
    ];
    for (facts, about, fragments) in rows {
        assert_alone(&bad(&facts), Level::Unknown, about, fragments);
    }
}
