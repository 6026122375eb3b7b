//! Tests that a secret is never shown, wherever it was written.

use super::etcd::etcd;
use super::{FILE, Host, MINIMAL, PEM_CERTIFICATE, PEM_KEY};

const MARK: &str = "s3cr3t-mark";

fn hosts() -> Vec<Host> {
    let key = PEM_KEY.replace(
        "-----BEGIN PRIVATE KEY-----",
        &format!("# {MARK}\n-----BEGIN PRIVATE KEY-----"),
    );
    let user = || etcd("vip-elector: {etcd-user: vip}\n");
    vec![
        user().argument(format!("--etcd-password={MARK}")),
        user().argument(format!("--etcd-user=vip:{MARK}")),
        user().variable("ETCDCTL_PASSWORD", MARK),
        user().variable("ETCDCTL_USER", &format!("vip:{MARK}")),
        user().argument("--etcd-password-file=/p").file("/p", MARK),
        etcd(&format!("vip-elector: {{etcd-user: \"vip:{MARK}\"}}\n")),
        etcd(&format!("etcd-password: {MARK}\n")),
        etcd("").variable("VIP_ETCD_PASSWORD", MARK),
        Host::minimal("").argument(format!("--token={MARK}")),
        Host::minimal("")
            .argument("--token-file=/t")
            .file("/t", MARK),
        Host::minimal("").variable("CONSUL_HTTP_TOKEN", MARK),
        Host::minimal("")
            .variable("CONSUL_HTTP_TOKEN_FILE", "/t")
            .file("/t", MARK),
        Host::minimal("")
            .variable("CREDENTIALS_DIRECTORY", "/c")
            .file("/c/consul-token", MARK),
        Host::minimal("").variable("VIP_CONSUL_TOKEN", MARK),
        Host::minimal(&format!("consul-token: {MARK}\n")),
        Host::minimal(&format!("consul_token: {MARK}\n")),
        Host::minimal(&format!("etcd-password: {MARK}\netcd_password: {MARK}\n")),
        Host::minimal("").variable("CONSUL_HTTP_AUTH", &format!("user:{MARK}")),
        Host::minimal("")
            .argument("--http-auth-file=/a")
            .file("/a", format!("user:{MARK}")),
        Host::minimal("vip-elector: {http-auth-file: /a}\n").file("/a", format!("user:{MARK}")),
        Host::minimal("")
            .file("/cert", PEM_CERTIFICATE)
            .file("/key", key)
            .variable("CONSUL_CLIENT_CERT", "/cert")
            .variable("CONSUL_CLIENT_KEY", "/key"),
        // The remaining configurations are invalid, and test the error messages.
        etcd("").argument(format!("--etcd-password={MARK}")),
        etcd("").argument(format!("--etcd-user=:{MARK}")),
        etcd("").argument(format!("--token={MARK}")),
        etcd("").argument(format!("--addr=http://user:{MARK}@consul")),
        etcd("").argument(format!("--etcd-endpoints=user:{MARK}@etcd")),
        etcd("").argument(format!("--etcd-endpoints=etcd/?password={MARK}")),
        user().variable("ETCDCTL_PASSWORD", &format!("{MARK}\n")),
        user()
            .argument("--etcd-password-file=/p")
            .file("/p", format!("{MARK}\n{MARK}\n")),
        Host::minimal("").argument(format!("--etcd-user=vip:{MARK}")),
        Host::minimal(&format!("vip-elector: {{etcd-password: {MARK}}}\n")),
        Host::minimal("").variable("CONSUL_HTTP_TOKEN", &format!("{MARK}\n")),
        Host::minimal("")
            .argument("--token-file=/t")
            .file("/t", format!("{MARK}\n{MARK}\n")),
        Host::minimal("").variable("CONSUL_HTTP_AUTH", &format!("user:{MARK}\n")),
        Host::minimal("")
            .argument("--http-auth-file=/a")
            .file("/a", format!("user:{MARK}\nuser:{MARK}\n")),
        Host::minimal("")
            .argument("--token-file=/t")
            .file("/t", format!("CONSUL_HTTP_TOKEN={MARK}\n")),
        Host::minimal("")
            .argument("--token-file=/t")
            .file("/t", format!("{{\"SecretID\": \"{MARK}\"}}")),
        Host::minimal("").argument("--client-key=/key").file(
            "/key",
            format!("{MARK}\n-----BEGIN PRIVATE KEY-----\n{MARK}\n"),
        ),
        Host::minimal("")
            .argument("--client-key=/key")
            .file("/key", MARK),
        Host::minimal(&format!("consul-token: [{MARK}]\n")),
        Host::minimal(&format!("consul-token: {{{MARK}: 1}}\n")),
        Host::minimal(&format!("consul-token: {MARK}\nconsul_token: {MARK}2\n")),
        Host::minimal("").argument(format!("--addr=http://user:{MARK}@consul:8500")),
        Host::minimal("").argument(format!("--addr=http://user:{MARK}/x@consul:99999")),
        Host::minimal("").argument(format!("--addr=http://consul:99999?token={MARK}")),
        Host::minimal("").argument(format!("--addr=ftp://user:{MARK}@consul:8500")),
        Host::minimal("").argument(format!("--addr=user:{MARK}@consul:8500")),
        Host::minimal("").argument(format!("--addr=user:{MARK}@http://consul:8500")),
        Host::minimal("").argument(format!("--addr=unix://user:{MARK}@consul")),
        Host::minimal("").argument(format!("--health-url=http://user:{MARK}@127.0.0.1/")),
        Host::minimal("").argument(format!("--health-url=http://user:{MARK}@h:99999/")),
        Host::minimal("").argument(format!("--health-url=user:{MARK}@127.0.0.1")),
        Host::with_file(format!("{MINIMAL}consul-token: {MARK}: x\n")),
        Host::with_file(format!("{MINIMAL}consul-token: \"{MARK}\n")),
        Host::with_file(format!("{MINIMAL}consul-token: *{MARK}\n")),
        Host::with_file(format!("{MINIMAL}consul-token: !{MARK} x\n")),
        Host::with_two_files(
            &format!("trigger-key: a\nconsul-token: {MARK}1\n"),
            &format!("trigger-key: b\nconsul-token: {MARK}2\n"),
        ),
    ]
}

#[test]
fn secrets_never_appear_in_config_output_or_errors() {
    for (number, host) in hosts().into_iter().enumerate() {
        let shown = match host.load() {
            Ok(config) => format!("{}\n{config:?}\n{:?}", config.describe(), config.warnings),
            Err(problems) => format!("{problems}\n{problems:?}"),
        };
        assert!(!shown.contains(MARK), "host {number} with {FILE}:\n{shown}");
    }
}

#[test]
fn secrets_never_appear_in_cli_debug_output_or_errors() {
    for flag in ["--token", "--etcd-user", "--etcd-password"] {
        let arguments = ["vip-elector", flag, MARK].map(Into::into);
        let cli = vip_elector::cli::parse(arguments).expect("any text is a secret");
        assert!(!format!("{cli:?}").contains(MARK));
    }
    for arguments in [
        vec!["vip-elector".to_owned(), format!("--tokne={MARK}")],
        vec![
            "vip-elector".to_owned(),
            format!("--token={MARK}"),
            "--nonsense".to_owned(),
        ],
    ] {
        let error = vip_elector::cli::parse(arguments.into_iter().map(Into::into)).unwrap_err();
        assert!(!error.to_string().contains(MARK), "{error}");
    }
}

#[test]
fn masked_secret_is_shown_with_its_source() {
    let host = Host::minimal("").argument(format!("--token={MARK}"));
    let described = host.good().describe();
    let line = described
        .lines()
        .find(|line| line.starts_with("token:"))
        .unwrap();
    assert!(
        line.starts_with("token: ***") && line.ends_with("# flag --token"),
        "{line}"
    );
}

const COMMANDS: [&str; 5] = [
    "health-command",
    "on-address",
    "on-fault",
    "on-leader",
    "on-standby",
];

fn with_option(line: &str) -> Host {
    let file = format!("ip: 192.168.0.9\ninterface: bond0\nvip-elector:\n  {line}\n");
    Host::minimal(&file).argument("--manage-vip")
}

/// Commands and URLs may contain secrets, and the daemon writes config errors and warnings to its
/// log.
#[test]
fn problems_and_warnings_quote_no_command_or_url() {
    let urls = ["http://h:99999/@", "ftp://h/@", "@"];
    let mut lines = Vec::from_iter(urls.map(|url| format!("health-url: {url}")));
    for value in ["! check -p@", "!check -p@", "[ -f @ ]", "check -p@: x: y"] {
        lines.extend(COMMANDS.map(|option| format!("{option}: {value}")));
    }
    for line in lines {
        let messages = match with_option(&line.replace('@', MARK)).load() {
            Ok(config) => super::warnings(&config),
            Err(problems) => problems.to_string(),
        };
        assert!(!messages.is_empty(), "{line}");
        assert!(!messages.contains(MARK), "{line}: {messages}");
    }
}

#[test]
fn config_dump_masks_credentials_and_query_strings_in_urls() {
    let command = format!("curl 'https://u:{MARK}@h/up?token={MARK}' -f");
    let commands =
        COMMANDS.map(|option| (option, command.clone(), "curl 'https://***@h/up?***' -f"));
    let url = format!("http://h/up?token={MARK}");
    for (option, value, masked) in [("health-url", url, "http://h/up?***")]
        .into_iter()
        .chain(commands)
    {
        let text = with_option(&format!("{option}: {value}")).good().describe();
        assert!(text.contains(&format!("{option}: {masked} ")), "{text}");
        assert!(!text.contains(MARK), "{text}");
    }
}
