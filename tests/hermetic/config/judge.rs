//! Tests that the daemon can run with every configuration that is accepted.

use proptest::prelude::*;
use proptest::test_runner::{Config as Runs, TestRng, TestRunner};
use vip_elector::config::{Config, Hooks, ProbeTarget};
use vip_store::access::StoreKind;
use vip_store::consul::Transport;
use vip_store::renewal::Renewal;

use super::Host;

/// Config file options of vip-manager and vip-elector, each with plausible values to try.
const OPTIONS: &[(&str, &[&str])] = &[
    (
        "trigger-key",
        &[
            "service/db/leader",
            "/a",
            "a//b",
            "a/./b",
            "a/",
            "a/..",
            "a?b=c",
        ],
    ),
    (
        "trigger-value",
        &["web1", "007", "web1.example.org", "a/b", "..", "{{ host }}"],
    ),
    ("dcs-type", &["consul", "etcd"]),
    (
        "dcs-endpoints",
        &[
            "http://127.0.0.1:8500",
            "https://consul/v1",
            "consul:8500,other",
            "8500",
            "unix:///a",
            "a b",
        ],
    ),
    (
        "ip",
        &[
            "192.168.0.9",
            "192.168.0.255",
            "2001:db8::9",
            "::ffff:10.0.0.1",
            "fe80::1",
            "127.0.0.1",
        ],
    ),
    ("netmask", &["24", "-1", "64", "024", "32"]),
    ("interface", &["bond0", "bond1", "bond0:1", "eth9"]),
    ("interval", &["1000", "250", "100000"]),
    ("consul-token", &["secret", "\"a b\"", "0123"]),
    ("manager-type", &["basic", "hetzner"]),
    (
        "vip-elector.addr",
        &[
            "http://127.0.0.1:8500",
            "[http://a:1, unix:///b]",
            "https://[::1]:8501/prefix",
        ],
    ),
    (
        "vip-elector.addresses",
        &[
            "[192.168.0.10]",
            "[{ip: 2001:db8::10, netmask: 64}]",
            "[192.168.0.9]",
        ],
    ),
    ("vip-elector.announce-count", &["0", "5", "100"]),
    ("vip-elector.announce-interval", &["100ms", "1m"]),
    ("vip-elector.announce-refresh", &["0s", "1s", "24h"]),
    ("vip-elector.carrier-delay", &["300ms", "61s"]),
    ("vip-elector.check-id", &["vip-http", "\"a b\""]),
    ("vip-elector.check-mode", &["session", "watch"]),
    (
        "vip-elector.health-command",
        &["exit 0", "\"a\\0b\"", "docker inspect -f '{{.State}}' db"],
    ),
    ("vip-elector.health-fall", &["1", "100"]),
    ("vip-elector.health-interval", &["50ms", "1h"]),
    ("vip-elector.health-mode", &["require", "prefer"]),
    ("vip-elector.health-rise", &["2"]),
    ("vip-elector.health-timeout", &["1ms", "1s"]),
    (
        "vip-elector.give-up-when-unreachable",
        &["auto", "true", "false"],
    ),
    (
        "vip-elector.health-url",
        &["http://127.0.0.1/health", "https://a:8443"],
    ),
    ("vip-elector.hook-timeout", &["10s"]),
    ("vip-elector.ipv6-dad", &["on", "off"]),
    ("vip-elector.kernel-lease", &["auto", "off"]),
    ("vip-elector.label", &["bond0:vip", "vip"]),
    ("vip-elector.listen", &["127.0.0.1:8548", "off", "[::1]:1"]),
    ("vip-elector.liveness-ttl", &["0s", "1s", "3s"]),
    ("vip-elector.lock-delay", &["1s", "2500ms", "60s"]),
    ("vip-elector.log-format", &["json", "text"]),
    ("vip-elector.log-level", &["debug", "trace"]),
    ("vip-elector.manage-vip", &["true", "false"]),
    ("vip-elector.metrics", &["groups", "summary"]),
    ("vip-elector.namespace", &["team", "\"a b\"", "\"a\\nb\""]),
    ("vip-elector.on-fault", &["logger fault", "\"a\\0b\""]),
    ("vip-elector.on-leader", &["logger leader", "\"a\\0b\""]),
    ("vip-elector.on-standby", &["logger standby", "\"a\\0b\""]),
    ("vip-elector.partition", &["east", "\"a\\nb\""]),
    ("vip-elector.peer-interval", &["10ms", "10s"]),
    ("vip-elector.peer-listen", &["0.0.0.0:8547", "[::]:1"]),
    ("vip-elector.peer-watch", &["on", "off"]),
    ("vip-elector.preempt", &["true"]),
    ("vip-elector.preempt-delay", &["0s", "24h"]),
    ("vip-elector.priority", &["-1000", "1000"]),
    ("vip-elector.probe-before-takeover", &["0s", "2s"]),
    ("vip-elector.reset-clients", &["on", "off"]),
    ("vip-elector.service-port", &["0", "65535"]),
    ("vip-elector.ssl-verify", &["true", "false"]),
    (
        "vip-elector.tls-server-name",
        &["server.dc1.consul", "127.0.0.1"],
    ),
    ("vip-elector.ttl", &["10s", "24h"]),
    ("vip-elector.vip-source", &["avoid", "allow"]),
    ("vip-elector.vouch", &["auto", "off"]),
    ("vip-elector.witness", &["true", "false"]),
];

/// Values that are valid for few options or for none.
const ANYWHERE: &[&str] = &[
    "\"\"",
    "~",
    "0",
    "-1",
    "1e3",
    "yes",
    "a b",
    "\"\\0\"",
    "\"\\e[0m\"",
    "[]",
    "{}",
    "größe",
    "😊",
    "10",
    "0x10",
    "/",
    "http://",
    "::",
    "99999999999999999999",
    "{{ x }}",
    "0s",
    "1ns",
];

#[test]
fn every_accepted_config_is_usable_at_runtime() {
    let option = (0..OPTIONS.len(), any::<prop::sample::Index>(), 0..8u8).prop_map(
        |(number, value, odd)| {
            let (name, good) = OPTIONS[number];
            let values = if odd == 0 { ANYWHERE } else { good };
            (name, *value.get(values))
        },
    );
    let runs = Runs {
        cases: 4_000,
        failure_persistence: None,
        ..Runs::default()
    };
    let rng = TestRng::deterministic_rng(runs.rng_algorithm);
    let mut runner = TestRunner::new_with_rng(runs, rng);
    let accepted = std::cell::Cell::new(0);
    let result = runner.run(&prop::collection::vec(option, 0..5), |options| {
        let host = Host::with_file(file(&options));
        if let Ok(config) = host.load() {
            accepted.set(accepted.get() + 1);
            prop_assert_eq!(usable(&config), Ok(()));
            let _ = config.describe();
        }
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("{error}"));
    assert!(
        accepted.get() > 400,
        "only {} were accepted",
        accepted.get()
    );
}

/// Returns a valid file with some options changed.
fn file(options: &[(&str, &str)]) -> String {
    let base = [
        ("dcs-type", "consul"),
        ("trigger-key", "service/db/leader"),
        ("ip", "192.168.0.9"),
        ("interface", "bond0"),
    ];
    let all: std::collections::BTreeMap<_, _> = base.iter().chain(options).copied().collect();
    let lines = |own: bool| {
        let lines =
            all.iter().filter_map(
                move |(name, value)| match name.strip_prefix("vip-elector.") {
                    Some(name) => own.then(|| format!("  {name}: {value}\n")),
                    None => (!own).then(|| format!("{name}: {value}\n")),
                },
            );
        lines.collect::<String>()
    };
    format!("{}vip-elector:\n{}", lines(false), lines(true))
}

/// Returns an error if the daemon would fail at runtime with `config`, for example when creating
/// the store client or running a hook.
fn usable(config: &Config) -> Result<(), String> {
    let is_consul = config.store == StoreKind::Consul;
    if is_consul {
        Transport::new(&config.access, None, &Renewal::default())
            .map_err(|error| error.to_string())?;
    }
    let Hooks {
        on_leader,
        on_standby,
        on_fault,
        ..
    } = &*config.groups[0].hooks;
    let probe = config.groups[0]
        .probe
        .as_ref()
        .and_then(|probe| match &probe.what {
            ProbeTarget::Command(command) => Some(command),
            ProbeTarget::Url(_)
            | ProbeTarget::Unit(_)
            | ProbeTarget::Port(_)
            | ProbeTarget::LocalPort(_)
            | ProbeTarget::Interface(_)
            | ProbeTarget::All(_) => None,
        });
    let commands = [on_leader, on_standby, on_fault]
        .into_iter()
        .flatten()
        .chain(probe);
    for command in commands {
        std::ffi::CString::new(command.as_str())
            .map_err(|_| format!("{command:?} cannot be run"))?;
    }
    for group in &config.groups {
        // Consul's HTTP server redirects a path with such segments to its normalised form.
        let parts = group.trigger_key.split('/');
        if is_consul
            && parts
                .into_iter()
                .any(|part| matches!(part, "" | "." | ".."))
        {
            return Err(format!("consul redirects {}", group.trigger_key));
        }
        for vip in &group.vips {
            let label = vip.label.as_deref().unwrap_or_default();
            if label.len() > 15 || vip.interface.contains(':') {
                return Err(format!("the kernel refuses {vip}"));
            }
        }
    }
    Ok(())
}
