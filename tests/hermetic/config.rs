//! Tests of the configuration: what is refused and how, which source takes precedence, and what is
//! shown.

mod acl;
mod as_typed;
mod bad_input;
mod before_hooks;
mod change;
mod choices;
mod credentials;
mod drop_in;
mod duration;
mod endpoints;
mod entries;
mod etcd;
mod follow;
mod groups;
mod ignored_checks;
mod judge;
mod limits;
mod machine_file;
mod pem;
mod precedence;
mod secret_files;
mod secrets;
mod spellings;
mod takeover;
mod tls;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use vip_elector::cli::{self, Cli};
use vip_elector::config::{Config, Flags, Problems, Sources, load, load_usable};
use vip_elector::status::takeover::describe_failover;

const FILE: &str = "/etc/vip-manager.yml";
const MINIMAL: &str = "dcs-type: consul\ntrigger-key: service/db/leader\n";
/// Test PEM data. `PEM_KEY` belongs to `PEM_CERTIFICATE`, and `PEM_UNRELATED_KEY` to the unrelated
/// `PEM_UNRELATED`.
const PEM_CERTIFICATE: &str = include_str!("../pki/client.pem");
const PEM_KEY: &str = include_str!("../pki/key.pem");
const PEM_CA: &str = include_str!("../pki/ca.pem");
const PEM_UNRELATED: &str = include_str!("../pki/stranger.pem");
const PEM_UNRELATED_KEY: &str = include_str!("../pki/key-rsa.pem");

/// A simulated host with its own files, interfaces, environment and arguments. Nothing is read from
/// the machine that runs the test.
pub(crate) struct Host {
    name: &'static str,
    interfaces: Vec<&'static str>,
    files: BTreeMap<PathBuf, Vec<u8>>,
    environment: BTreeMap<String, String>,
    arguments: Vec<String>,
}

impl Host {
    /// Returns a host `node-a` with an interface `bond0` and no configuration.
    pub(crate) fn new() -> Self {
        Self {
            name: "node-a",
            interfaces: vec!["lo", "bond0", "bond1"],
            files: BTreeMap::new(),
            environment: BTreeMap::new(),
            arguments: Vec::new(),
        }
    }

    /// Returns a host with one config file containing `text`, and the flag that selects that file.
    pub(crate) fn with_file(text: impl AsRef<[u8]>) -> Self {
        Self::new()
            .file(FILE, text)
            .argument(format!("--vip-manager-config={FILE}"))
    }

    /// Returns a host whose file has the minimal content followed by `more`.
    fn minimal(more: &str) -> Self {
        Self::with_file(format!("{MINIMAL}{more}"))
    }

    /// Returns a host with two config files, each containing `dcs-type: consul` followed by the
    /// given text.
    fn with_two_files(first: &str, second: &str) -> Self {
        Self::new()
            .file("/etc/a.yml", format!("dcs-type: consul\n{first}"))
            .file("/etc/b.yml", format!("dcs-type: consul\n{second}"))
            .argument("--vip-manager-config=/etc/a.yml")
            .argument("--vip-manager-config=/etc/b.yml")
    }

    pub(crate) fn file(mut self, path: &str, text: impl AsRef<[u8]>) -> Self {
        self.files.insert(path.into(), text.as_ref().to_vec());
        self
    }

    pub(crate) fn argument(mut self, argument: impl Into<String>) -> Self {
        self.arguments.push(argument.into());
        self
    }

    fn variable(mut self, name: &str, value: &str) -> Self {
        self.environment.insert(name.into(), value.into());
        self
    }

    fn named(mut self, name: &'static str) -> Self {
        self.name = name;
        self
    }

    fn load(&self) -> Result<Config, Problems> {
        self.with(load)
    }

    /// Loads the configuration as operator commands do, skipping invalid files.
    fn usable(&self) -> Result<(Config, Option<Problems>), Problems> {
        self.with(load_usable)
    }

    fn with<T>(&self, load: impl FnOnce(&Flags, &Sources<'_>) -> T) -> T {
        load(
            &self.cli().flags,
            &Sources {
                environment: &|name| self.environment.get(name).cloned(),
                read: &|path| self.files.get(path).cloned().ok_or_else(missing),
                list: &|directory| self.list(directory),
                interface_exists: &|name| self.interfaces.contains(&name),
                networks: &[("bond1".to_owned(), [10, 1, 2, 3].into(), 16)],
                host_name: self.name,
            },
        )
    }

    fn cli(&self) -> Cli {
        let arguments = std::iter::once("vip-elector").chain(self.arguments.iter().map(|a| &**a));
        cli::parse(arguments.map(Into::into)).expect("the flags are right")
    }

    /// Loads the configuration, and panics if it is refused.
    pub(crate) fn good(&self) -> Config {
        match self.load() {
            Ok(config) => config,
            Err(problems) => panic!("refused:\n{problems}"),
        }
    }

    /// Returns the error messages, and panics if the configuration is accepted.
    pub(crate) fn refusal(&self) -> String {
        match self.load() {
            Ok(config) => panic!("accepted:\n{}", config.describe()),
            Err(problems) => problems.to_string(),
        }
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        let files: Vec<_> = self
            .files
            .keys()
            .filter(|path| path.parent() == Some(directory))
            .cloned()
            .collect();
        if files.is_empty() {
            Err(missing())
        } else {
            Ok(files)
        }
    }
}

fn warnings(config: &Config) -> String {
    config
        .warnings
        .iter()
        .map(|warning| format!("{warning}\n"))
        .collect()
}

fn missing() -> io::Error {
    io::Error::from_raw_os_error(2)
}

#[test]
fn environment_file_used_as_config_is_rejected_with_hint() {
    let output = Host::with_file("# Debian's.\nVIP_IP=\"10.0.0.9\"\nVIP_KEY=/a/leader\n").refusal();
    assert!(
        output.contains("add --follow") && output.contains("EnvironmentFile="),
        "{output}"
    );
}

#[test]
fn check_config_reports_expected_failover_time() {
    let messages_with = |flags: &[&str]| {
        let host = Host::minimal("ip: 192.168.0.10\nnetmask: 24\ninterface: bond0\n");
        let host = flags.iter().fold(host, |host, flag| host.argument(*flag));
        describe_failover(&host.load().unwrap())
    };
    assert_eq!(messages_with(&[]), None);
    for (flag, end) in [
        (
            "--ttl=20s",
            "after the lock-delay, provided that it has voters and its kernel supports the nftables fence",
        ),
        (
            "--lock-delay=3s",
            "3s after the leader's failure is detected; no fast takeover: --lock-delay is longer than 2s",
        ),
        (
            "--peer-watch=off",
            "3s after the leader's failure is detected; no fast takeover: vouching between the hosts is disabled",
        ),
    ] {
        let output = messages_with(&["--manage-vip", flag]).unwrap();
        assert!(output.ends_with(end), "{flag}: {output}");
    }
}
