//! Pure: a program that runs on every host, and its command line on one of them.

use std::path::PathBuf;
use std::process::Command;

use super::place::HostEnvironment;
use super::setup::{AGENT_PORT, CHECK_ID, PROXY_PORT, TLS_PORT};
use super::{Store, pki};

/// The daemon's argument for a single group, and the one for many groups.
const ONE_GROUP: &str = "--vip-manager-config={config}";
pub(super) const MANY_GROUPS: &str = "--config-dir={directory}/groups";

/// A program with its arguments and additional environment variables. In these, `{config}` stands
/// for the path of the first group's configuration, `{directory}` for the path of the host's
/// directory, `{host}` for the host's name, and `{address}` for its own address. If several groups
/// have a file each, the daemon gets the directory of these files instead.
#[derive(Clone, Debug)]
pub struct Program {
    pub(super) path: PathBuf,
    pub(super) arguments: Vec<String>,
    environment: Vec<(String, String)>,
    pub(super) logs_to_disk: bool,
}

impl Program {
    /// Returns a program without arguments.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self {
            path: path.into(),
            arguments: Vec::new(),
            environment: Vec::new(),
            logs_to_disk: false,
        }
    }

    /// Adds arguments.
    pub fn args<S: Into<String>>(mut self, arguments: impl IntoIterator<Item = S>) -> Self {
        self.arguments.extend(arguments.into_iter().map(Into::into));
        self
    }

    /// Sets an environment variable.
    pub fn env(mut self, name: &str, value: impl Into<String>) -> Self {
        self.environment.push((name.to_owned(), value.into()));
        self
    }

    /// Gives the daemon the timing settings that `vip-elector init` writes, which tolerate a busy
    /// machine. Later arguments override them.
    pub fn with_site_times(self) -> Self {
        self.args([
            "--lock-delay=2s",
            "--peer-interval=150ms",
            "--liveness-ttl=4s",
        ])
    }

    /// Makes the program print to a file whose writes the lab can make hang: see
    /// [`Disk`](crate::process::Disk).
    pub fn logging_to_disk(mut self) -> Self {
        self.logs_to_disk = true;
        self
    }

    /// Puts the host's [`Proxy`](super::Proxy) between the program and the store.
    pub fn proxied(mut self) -> Self {
        // In Patroni mode, the agent's address is only in the config file, so add a flag that can
        // be rewritten below.
        if self
            .arguments
            .first()
            .is_some_and(|first| first == "follow")
        {
            self.arguments.push(format!("--addr={}", agent_address()));
        }
        for argument in &mut self.arguments {
            *argument = argument.replace(&agent_address(), &format!("127.0.0.1:{PROXY_PORT}"));
        }
        self
    }

    /// Makes the program use TLS to reach its agent or member, in a cluster with [`Setup::tls`](super::Setup::tls).
    pub fn encrypted(mut self) -> Self {
        let address = format!("https://127.0.0.1:{TLS_PORT}");
        for argument in &mut self.arguments {
            *argument = argument.replace(&agent_address(), &address);
        }
        let authority = format!("{{directory}}/../{}", pki::CA);
        self.env("CONSUL_CACERT", &authority)
            .env("ETCDCTL_CACERT", authority)
    }

    /// Returns the daemon's command for running alongside vip-manager: it only elects, and does not
    /// manage the VIP. On Consul, it depends on the check [`CHECK_ID`].
    pub fn elector(path: impl Into<PathBuf>) -> Self {
        let check = format!("--check-id={CHECK_ID}");
        Self::new(path).args([
            "--vip-manager-config={config}",
            &check,
            &format!("--addr={}", agent_address()),
        ])
    }

    /// Returns the daemon's command for managing the VIP itself.
    pub fn manager(path: impl Into<PathBuf>) -> Self {
        Self::elector(path).args(["--manage-vip"])
    }

    pub(super) fn command(&self, place: &HostEnvironment) -> Command {
        let mut command = place.command(&self.path);
        let argument = |text: &String| {
            if place.configurations().len() > 1 {
                fill_in(&text.replace(ONE_GROUP, MANY_GROUPS), place)
            } else {
                fill_in(text, place)
            }
        };
        let arguments = self.arguments.iter().map(argument);
        command.args(arguments.filter_map(|argument| for_store(argument, place)));
        let variables = self.environment.iter();
        command.envs(variables.map(|(name, value)| (name, fill_in(value, place))));
        command
    }
}

/// Adapts a Consul argument to the host's store, or returns `None` to drop it. etcd has no checks,
/// and its endpoints come from the config file unless the proxy or TLS is used.
fn for_store(argument: String, place: &HostEnvironment) -> Option<String> {
    match place.store() {
        Store::Consul => Some(argument),
        Store::Etcd if argument == format!("--check-id={CHECK_ID}") => None,
        Store::Etcd if argument == format!("--addr={}", agent_address()) => None,
        Store::Etcd if argument == format!("--addr=127.0.0.1:{PROXY_PORT}") => {
            let ports = (PROXY_PORT..).take(place.endpoints().len());
            let urls: Vec<String> = ports
                .map(|port| format!("http://127.0.0.1:{port}"))
                .collect();
            Some(format!("--etcd-endpoints={}", urls.join(",")))
        }
        Store::Etcd => Some(argument.replace("--addr=https:", "--etcd-endpoints=https:")),
    }
}

pub(super) fn fill_in(text: &str, place: &HostEnvironment) -> String {
    let directory = place.directory().display().to_string();
    let config = place
        .configurations()
        .first()
        .map(|file| file.display().to_string());
    text.replace("{config}", &config.unwrap_or_default())
        .replace("{directory}", &directory)
        .replace("{address}", &place.address().to_string())
        .replace("{host}", place.namespace().name())
}

fn agent_address() -> String {
    format!("127.0.0.1:{AGENT_PORT}")
}
