//! Tests how the store is selected, and the settings for connecting to etcd.

use secrecy::ExposeSecret;
use vip_store::access::{Endpoint, StoreKind};

use super::{Host, PEM_CA, PEM_CERTIFICATE, PEM_KEY, PEM_UNRELATED, warnings};

/// Returns a host with a minimal config file for etcd, followed by `more`.
pub(super) fn etcd(more: &str) -> Host {
    Host::with_file(format!(
        "dcs-type: etcd\ntrigger-key: /service/db/leader\n{more}"
    ))
}

fn endpoints(host: &Host) -> Vec<String> {
    let show = |endpoint: &Endpoint| match endpoint {
        Endpoint::Http(url) => url.to_string(),
        Endpoint::Unix(path) => panic!("{}", path.display()),
    };
    host.good().access.endpoints.iter().map(show).collect()
}

fn login(host: &Host) -> String {
    let login = host.good().access.http_auth.unwrap();
    login.expose_secret().to_owned()
}

fn two_files(first: &str, second: &str) -> Host {
    Host::new()
        .file("/d/a.yml", first)
        .file("/d/b.yml", second)
        .argument("--config-dir=/d")
}

#[test]
fn store_is_selected_by_flag_variable_or_file() {
    let store = |host: Host| host.good().store;
    let typed = || {
        Host::new()
            .argument("--ip=192.168.0.9/24")
            .argument("--interface=bond0")
            .argument("--trigger-key=/a")
    };
    for host in [
        etcd(""),
        Host::with_file("dcs-type: etcd3\ntrigger-key: a\n"),
        Host::minimal("").variable("VIP_DCS_TYPE", "etcd"),
        Host::minimal("").argument("--dcs-type=etcd"),
        typed().argument("--dcs-type=etcd"),
        typed().variable("VIP_DCS_TYPE", "etcd3"),
        two_files(
            "{dcs-type: etcd, trigger-key: a}",
            "{dcs-type: etcd3, trigger-key: b}",
        ),
    ] {
        assert_eq!(store(host), StoreKind::Etcd);
    }
    let overruled = etcd("").variable("VIP_DCS_TYPE", "etcd");
    for host in [typed(), overruled.argument("--dcs-type=consul")] {
        assert_eq!(store(host), StoreKind::Consul);
    }
}

#[test]
fn dcs_type_defaults_to_etcd_or_to_consul_if_endpoint_has_consul_port() {
    let with = |endpoint| Host::with_file(format!("trigger-key: a\ndcs-endpoints: {endpoint}\n"));
    let config = with("http://10.0.0.1:2379").good();
    assert_eq!(config.store, StoreKind::Etcd);
    assert!(warnings(&config).contains("so etcd is assumed"));
    assert!(
        with("http://10.0.0.1:8500")
            .refusal()
            .contains("is missing")
    );
}

#[test]
fn store_type_cannot_be_mixed_or_changed_by_reload() {
    let mixed = two_files(
        "{dcs-type: etcd, trigger-key: a}",
        "{dcs-type: consul, trigger-key: b}",
    );
    assert!(mixed.refusal().contains("applies to the whole daemon"));
    let changes = Host::minimal("").good().restart_for(&etcd("").good());
    assert_eq!(
        Vec::from_iter(changes.iter().map(ToString::to_string)),
        ["dcs-type from consul to etcd, because the daemon's sessions and keys are stored there"]
    );
}

/// A TTL below 10 s must be accepted, because a systemd unit written for the Go version of
/// vip-elector may set one.
#[test]
fn etcd_ttl_below_10s_is_raised_with_warning() {
    for (ttl, is_raised) in [("1s", true), ("9s", true), ("10s", false)] {
        let config = etcd("").argument(format!("--ttl={ttl}")).good();
        assert_eq!(config.groups[0].session.ttl.as_secs(), 10);
        assert_eq!(
            warnings(&config).contains("is raised to the minimum of 10s"),
            is_raised
        );
    }
}

#[test]
fn etcd_trigger_key_is_not_normalised() {
    let with = |key: &str| etcd("").variable("VIP_TRIGGER_KEY", key);
    for key in ["/a/b", "a/b", "//a", "a/../b/", "/vip-elector/a"] {
        assert_eq!(with(key).good().groups[0].trigger_key, key);
    }
    for key in ["/", "vip-elector", "vip-elector/drain/a", "/a ", "/${A}"] {
        assert!(with(key).refusal().starts_with("trigger-key"), "{key}");
    }
    let nested = two_files("trigger-key: /a/lock", "trigger-key: /a").argument("--dcs-type=etcd");
    assert!(
        nested
            .refusal()
            .contains("collides with the lock keys of /d/b.yml")
    );
}

#[test]
fn etcd_endpoint_defaults_to_https_and_port_2379() {
    assert_eq!(endpoints(&etcd("")), ["http://127.0.0.1:2379/"]);
    let all = "dcs-endpoints: [a, 'b:1,http://c/', 'https://d:443', '[::1]', 'HTTP://[::1]:80']\n";
    assert_eq!(
        endpoints(&etcd(all)),
        [
            "https://a:2379/",
            "https://b:1/",
            "http://c:2379/",
            "https://d/",
            "https://[::1]:2379/",
            "http://[::1]/"
        ]
    );
}

#[test]
fn etcd_endpoints_come_from_highest_precedence_source() {
    let variable = |host: Host| host.variable("ETCDCTL_ENDPOINTS", "etcdctl");
    let both = || etcd("dcs-endpoints: shared\nvip-elector: {etcd-endpoints: [own]}\n");
    let vip = || both().variable("VIP_DCS_ENDPOINTS", "vip");
    for (host, name) in [
        (etcd(""), "etcdctl"),
        (etcd("dcs-endpoints: shared\n"), "shared"),
        (both(), "own"),
        (vip(), "vip"),
        (vip().argument("--etcd-endpoints=flag"), "flag"),
    ] {
        assert_eq!(
            endpoints(&variable(host)),
            [format!("https://{name}:2379/")]
        );
    }
}

#[test]
fn etcd_password_comes_from_highest_precedence_source() {
    let credential = |own: &str| {
        etcd(&format!("vip-elector: {{{own}}}\n"))
            .variable("CREDENTIALS_DIRECTORY", "/c")
            .file("/c/etcd-password", "credential")
            .file("/p", "\"A=b: \"\r\n")
    };
    let in_file = || credential("etcd-user: 'u:behind', etcd-password-file: /p");
    let variable = || in_file().variable("ETCDCTL_PASSWORD", "variable");
    for (host, expected) in [
        (credential("etcd-user: u"), "u:credential"),
        (credential("etcd-user: 'u:be:hind'"), "u:be:hind"),
        (in_file(), "u:\"A=b: \""),
        (in_file().variable("ETCDCTL_USER", "v:behind"), "v:behind"),
        (variable(), "u:variable"),
        (variable().argument("--etcd-user=f"), "f:variable"),
        (variable().argument("--etcd-user=f:behind"), "f:behind"),
        (variable().argument("--etcd-password=flag"), "u:flag"),
    ] {
        assert_eq!(login(&host), expected);
    }
}

const SHARED: &str = "dcs-endpoints: [https://a:2379, b]\netcd-user: reader\netcd-password: 0123\n\
     etcd-ca-file: /ca\netcd-cert-file: /unread\netcd-key-file: /unread\n";

#[test]
fn etcd_credentials_of_vip_manager_are_ignored_but_its_ca_is_used() {
    let config = etcd(SHARED).file("/ca", PEM_CA).good();
    assert!(config.access.http_auth.is_none() && config.access.tls.identity.is_none());
    assert_eq!(config.access.tls.roots, [PEM_CA.as_bytes()]);
    insta::assert_snapshot!(config.describe());
}

#[test]
fn etcd_password_and_certificates_are_loaded_from_credentials_directory() {
    let config = etcd(SHARED)
        .variable("ETCDCTL_USER", "vip")
        .variable("CREDENTIALS_DIRECTORY", "/c")
        .file("/c/etcd-password", "secret\n")
        .file("/c/etcd-ca.pem", PEM_UNRELATED)
        .file("/c/etcd-cert.pem", PEM_CERTIFICATE)
        .file("/c/etcd-key.pem", PEM_KEY)
        .good();
    assert!(config.access.tls.identity.is_some());
    assert_eq!(config.access.tls.roots, [PEM_UNRELATED.as_bytes()]);
    insta::assert_snapshot!(config.describe());
}

#[test]
fn environment_variables_of_other_store_are_ignored() {
    let with = |host: Host, prefix: &str, names: &str| {
        let before = host.good().describe();
        let names = names.split(' ').map(|name| format!("{prefix}_{name}"));
        let host = names.fold(host, |host, name| host.variable(&name, "?"));
        assert_eq!(host.good().describe(), before);
    };
    let consuls = "HTTP_ADDR HTTP_TOKEN HTTP_TOKEN_FILE HTTP_AUTH HTTP_SSL HTTP_SSL_VERIFY CACERT CAPATH \
                   CLIENT_CERT CLIENT_KEY TLS_SERVER_NAME NAMESPACE PARTITION";
    with(etcd("consul-token: a\n"), "CONSUL", consuls);
    with(
        Host::minimal(""),
        "ETCDCTL",
        "ENDPOINTS USER PASSWORD CACERT CERT KEY",
    );
}

#[test]
fn options_of_other_store_are_all_rejected() {
    let with = |host: Host, flags: &str| {
        let flags = flags.split(' ').map(|flag| format!("--{flag}=a"));
        flags.fold(host, Host::argument).refusal()
    };
    let on_etcd = with(
        etcd("vip-elector: {check-id: web, check-mode: watch, namespace: a}\n"),
        "addr ca-file ca-path client-cert client-key http-auth-file partition token token-file",
    );
    let on_consul = with(
        Host::minimal("vip-elector: {etcd-user: a}\n"),
        "etcd-ca-file etcd-cert-file etcd-endpoints etcd-key-file etcd-password etcd-password-file etcd-user",
    );
    insta::assert_snapshot!(format!("{on_etcd}\n\n{on_consul}"));
    // An empty Consul flag is accepted, because a systemd unit may pass an unset variable.
    etcd("").argument("--check-id=").good();
}

#[test]
fn etcd_errors_and_warnings_never_mention_consul() {
    let output = [
        "--etcd-endpoints=,",
        "--etcd-endpoints=unix:///run/etcd.sock,a/v3,2001:db8::1,2379,a:0,u:p@a",
        "--etcd-user=vip",
        "--etcd-user=:a",
        "--etcd-password=a",
        "--etcd-user=vip --etcd-password-file=/empty",
        "--etcd-ca-file=/empty",
        "--etcd-cert-file=/cert",
        "--tls-server-name=10.0.0.1",
        "--ttl=0s --lock-delay=61s",
        "--etcd-user=vip:a",
        "--etcd-ca-file=/cert",
        "--etcd-endpoints=a --ssl-verify=false",
    ]
    .map(|flags| {
        let host = etcd("").file("/empty", "\n").file("/cert", PEM_CERTIFICATE);
        match flags.split(' ').fold(host, Host::argument).load() {
            Ok(config) => format!("{flags}\nwarning: {}", warnings(&config)),
            Err(problems) => format!("{flags}\n{problems}\n"),
        }
    })
    .join("\n");
    assert!(!output.to_lowercase().contains("consul"), "{output}");
    insta::assert_snapshot!(output);
}
