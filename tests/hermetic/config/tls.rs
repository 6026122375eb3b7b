//! Tests of the TLS settings, including those in Consul's own variables.

use secrecy::ExposeSecret;
use vip_elector::cli;
use vip_elector::config::{Sources, list_directory, load};
use vip_store::access::Access;

use super::{Host, PEM_CA, PEM_CERTIFICATE, PEM_KEY, PEM_UNRELATED, PEM_UNRELATED_KEY, warnings};

#[test]
fn tls_settings_are_read_from_consul_environment_variables() {
    let config = Host::minimal("dcs-endpoints: https://consul:8501\n")
        .file("/ca", PEM_CERTIFICATE)
        .file("/cert", PEM_CERTIFICATE)
        .file("/key", PEM_KEY)
        .variable("CONSUL_CACERT", "/ca")
        .variable("CONSUL_CLIENT_CERT", "/cert")
        .variable("CONSUL_CLIENT_KEY", "/key")
        .variable("CONSUL_TLS_SERVER_NAME", "server.dc1.consul:8501")
        .variable("CONSUL_NAMESPACE", "team")
        .variable("CONSUL_PARTITION", "part")
        .variable("CONSUL_HTTP_AUTH", "user:hunter2")
        .good();
    let tls = &config.access.tls;
    assert!(tls.verify);
    assert_eq!(tls.roots, [PEM_CERTIFICATE.as_bytes()]);
    let identity = tls.identity.as_ref().unwrap();
    assert_eq!(identity.certificate, PEM_CERTIFICATE.as_bytes());
    assert_eq!(identity.key.expose_secret(), PEM_KEY);
    assert_eq!(tls.server_name.as_deref(), Some("server.dc1.consul"));
    assert_eq!(config.access.namespace.as_deref(), Some("team"));
    assert_eq!(config.access.partition.as_deref(), Some("part"));
    insta::assert_snapshot!(config.describe());
}

/// A setting's name as a flag and an option, its variable, and a function that returns the
/// resulting value.
type Setting = (&'static str, &'static str, fn(&Access) -> Option<String>);

/// For each setting, a flag overrides the environment variable, which overrides the config file.
#[test]
fn consul_variables_have_equivalent_flags_and_file_options() {
    let settings: [Setting; 3] = [
        ("namespace", "CONSUL_NAMESPACE", |access| {
            access.namespace.clone()
        }),
        ("partition", "CONSUL_PARTITION", |access| {
            access.partition.clone()
        }),
        ("tls-server-name", "CONSUL_TLS_SERVER_NAME", |access| {
            access.tls.server_name.clone()
        }),
    ];
    for (name, variable, of) in settings {
        let none = Host::minimal("");
        assert_eq!(of(&none.good().access), None);
        let option = Host::minimal(&format!("vip-elector: {{{name}: option}}\n"));
        assert_eq!(of(&option.good().access).as_deref(), Some("option"));
        let both = option.variable(variable, "variable");
        assert_eq!(of(&both.good().access).as_deref(), Some("variable"));
        let all = both.argument(format!("--{name}=flag"));
        assert_eq!(of(&all.good().access).as_deref(), Some("flag"));
        let shown = all.good().describe();
        let line = shown
            .lines()
            .find(|line| line.starts_with(&format!("{name}: flag ")));
        assert!(
            line.is_some_and(|line| line.ends_with(&format!("# flag --{name}"))),
            "{shown}"
        );
    }
}

#[test]
fn http_auth_comes_from_highest_precedence_source() {
    let auth = |host: &Host| {
        let auth = host.good().access.http_auth;
        auth.map(|auth| auth.expose_secret().to_owned())
    };
    let option = Host::minimal("vip-elector: {http-auth-file: /option}\n")
        .file("/option", "user:option\n")
        .file("/flag", " user:flag ");
    assert_eq!(auth(&option).as_deref(), Some("user:option"));
    let both = option.variable("CONSUL_HTTP_AUTH", "user:variable");
    assert_eq!(auth(&both).as_deref(), Some("user:variable"));
    let all = both.argument("--http-auth-file=/flag");
    assert_eq!(auth(&all).as_deref(), Some("user:flag"));
}

/// Within one source, a CA file overrides a CA directory. Flags override the environment, which
/// overrides the config file.
#[test]
fn ca_certificates_come_from_highest_precedence_source() {
    let host = || {
        Host::minimal("vip-elector: {ca-file: /one, ca-path: /ca}\n")
            .file("/one", PEM_UNRELATED)
            .file("/ca/a.pem", PEM_CA)
    };
    let roots = |host: Host| host.good().access.tls.roots;
    let (file, directory) = ([PEM_UNRELATED.as_bytes()], [PEM_CA.as_bytes()]);
    assert_eq!(roots(host()), file);
    assert_eq!(roots(host().variable("CONSUL_CAPATH", "/ca")), directory);
    let variables = || {
        host()
            .variable("CONSUL_CAPATH", "/ca")
            .variable("CONSUL_CACERT", "/one")
    };
    assert_eq!(roots(variables()), file);
    assert_eq!(roots(variables().argument("--ca-path=/ca")), directory);
    let flags = variables()
        .argument("--ca-path=/ca")
        .argument("--ca-file=/one");
    assert_eq!(roots(flags), file);
}

#[test]
fn tls_server_name_must_be_dns_name() {
    let host = |text| Host::minimal("").argument(format!("--tls-server-name={text}"));
    for text in ["server.dc1.consul", "server.dc1.consul:8501"] {
        let name = host(text).good().access.tls.server_name;
        assert_eq!(name.as_deref(), Some("server.dc1.consul"), "{text}");
    }
    for text in [
        "https://server.dc1.consul",
        "https://server.dc1.consul:8501",
        "server.dc1.consul/ui",
        "10.20.30.40:8501",
        "010.020.030.040",
        "[::1]:8501",
        "unix:/run/consul.sock",
    ] {
        let refusal = host(text).refusal();
        assert!(refusal.ends_with("like server.dc1.consul"), "{refusal}");
    }
}

#[test]
fn key_formats_of_consul_and_openssl_are_accepted() {
    for (certificate, key) in [
        (PEM_CERTIFICATE, PEM_KEY),
        (PEM_CERTIFICATE, include_str!("../../pki/key-sec1.pem")),
        (PEM_UNRELATED, PEM_UNRELATED_KEY),
    ] {
        let host = Host::minimal("")
            .file("/cert", certificate)
            .file("/key", key)
            .argument("--client-cert=/cert")
            .argument("--client-key=/key");
        let identity = host.good().access.tls.identity.unwrap();
        assert_eq!(identity.key.expose_secret(), key);
    }
}

#[test]
fn ca_directory_is_read_in_order_and_skips_other_files() {
    let config = Host::minimal("")
        .file("/ca/2.pem", PEM_UNRELATED)
        .file("/ca/1.pem", PEM_CA)
        .file("/ca/1.key", PEM_KEY)
        .file("/ca/README", "certificates live here")
        .variable("CONSUL_CAPATH", "/ca")
        .good();
    assert_eq!(
        config.access.tls.roots,
        [PEM_CA.as_bytes(), PEM_UNRELATED.as_bytes()]
    );
}

#[test]
fn consul_http_ssl_enables_tls_even_for_http_urls() {
    for (value, scheme) in [
        ("true", "https"),
        ("1", "https"),
        ("false", "http"),
        ("0", "http"),
    ] {
        let described = Host::minimal("dcs-endpoints: [http://consul:80, consul:8500]\n")
            .variable("CONSUL_HTTP_SSL", value)
            .good()
            .describe();
        assert_eq!(
            described
                .matches(&format!("{scheme}://consul:8500"))
                .count(),
            1,
            "{described}"
        );
    }
    let config = Host::minimal("")
        .variable("CONSUL_HTTP_SSL", "true")
        .argument("--addr=http://consul:80")
        .good();
    assert!(
        config.describe().contains("addr: https://consul:80 "),
        "{}",
        config.describe()
    );
}

#[test]
fn disabling_tls_verification_causes_warning() {
    let host = Host::minimal("").variable("CONSUL_HTTP_SSL_VERIFY", "false");
    let plain = host.good();
    assert!(!plain.access.tls.verify);
    assert_eq!(warnings(&plain), "");
    insta::assert_snapshot!(warnings(
        &host.argument("--addr=https://consul:8501").good()
    ));
    let option = || Host::minimal("vip-elector: {addr: \"https://h\", ssl-verify: false}\n");
    assert!(!option().good().access.tls.verify);
    assert_eq!(option().good().warnings.len(), 1);
    for verified in [
        option().variable("CONSUL_HTTP_SSL_VERIFY", "true"),
        option().argument("--ssl-verify"),
    ] {
        assert!(verified.good().access.tls.verify);
        assert_eq!(warnings(&verified.good()), "");
    }
}

#[test]
fn certificates_with_plain_http_cause_warning() {
    let host = || {
        Host::minimal("vip-elector: {tls-server-name: server.dc1.consul}\n")
            .file("/ca", PEM_CA)
            .file("/cert", PEM_CERTIFICATE)
            .file("/key", PEM_KEY)
            .variable("CONSUL_CACERT", "/ca")
            .argument("--client-cert=/cert")
            .argument("--client-key=/key")
    };
    insta::assert_snapshot!(warnings(&host().good()));
    let socket = host().argument("--addr=unix:///run/consul.sock");
    assert_eq!(socket.good().warnings.len(), 3);
    let one_of_two = host().argument("--addr=http://a:8500,https://b:8501");
    assert_eq!(warnings(&one_of_two.good()), "");
}

/// Loads the token and the CA directory from real files. The other tests use an in-memory file
/// system.
#[test]
fn token_and_ca_are_loaded_from_real_files() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let at = |name: &str| {
        directory
            .path()
            .join(name)
            .to_str()
            .expect("a text")
            .to_owned()
    };
    std::fs::create_dir_all(at("ca/below")).expect("directories");
    for (name, text) in [
        ("vip-manager.yml", super::MINIMAL),
        ("token", "t0k3n\n"),
        ("ca/root.pem", PEM_CERTIFICATE),
    ] {
        std::fs::write(at(name), text).expect("a file");
    }
    let arguments = ["vip-elector", "--vip-manager-config"].map(str::to_owned);
    let cli = cli::parse(
        arguments
            .into_iter()
            .chain([at("vip-manager.yml")])
            .map(Into::into),
    );
    let config = load(
        &cli.expect("the flags are right").flags,
        &Sources {
            environment: &|name| match name {
                "CONSUL_HTTP_TOKEN_FILE" => Some(at("token")),
                "CONSUL_CAPATH" => Some(at("ca")),
                _ => None,
            },
            read: &|path| std::fs::read(path),
            list: &list_directory,
            interface_exists: &|_| false,
            networks: &[],
            host_name: "node-a",
        },
    )
    .expect("everything is there");
    assert_eq!(config.access.token.unwrap().expose_secret(), "t0k3n");
    assert_eq!(config.access.tls.roots, [PEM_CERTIFICATE.as_bytes()]);
}
