//! Helpers that start the real daemon with a given configuration, as an operator would.

use crate::agent::Agent;
use crate::daemon::Site;

/// The trigger key. Unlike the other tests' key, it has no space, which vip-manager's config file
/// could not contain.
pub(super) const KEY: &str = "service/pg/leader";

/// One way of configuring the daemon: a set of flags, environment variables and config file
/// entries.
pub(super) struct ConfigSource {
    name: String,
    flags: Vec<String>,
    variables: Vec<(String, String)>,
    lines: Vec<String>,
    options: Vec<String>,
}

impl ConfigSource {
    /// Creates a configuration with only the mandatory settings. `name` becomes the trigger value.
    pub(super) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            flags: Vec::new(),
            variables: Vec::new(),
            lines: Vec::new(),
            options: Vec::new(),
        }
    }

    pub(super) fn flag(mut self, name: &str, value: &str) -> Self {
        self.flags.push(format!("--{name}={value}"));
        self
    }

    pub(super) fn variable(mut self, name: &str, value: &str) -> Self {
        self.variables.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Adds a top-level line to vip-manager's config file.
    pub(super) fn line(mut self, line: &str) -> Self {
        self.lines.push(line.to_owned());
        self
    }

    /// Adds an option to the `vip-elector:` section of the config file.
    pub(super) fn option(mut self, name: &str, value: &str) -> Self {
        self.options.push(format!("  {name}: {value:?}"));
        self
    }
}

/// Starts the daemon, checks with Consul's CLI that it holds the lock, and stops it. Returns its
/// log.
pub(super) fn goes(agent: &Agent, token: &str, source: &ConfigSource) -> String {
    let site = source.site();
    let running = site.start();
    running.wait_for_log("LOCK ACQUIRED", 1);
    let key = agent.cli(token, &["kv", "get", "-detailed", KEY]).unwrap();
    let field = |name: &str| {
        let line = key.lines().find(|line| line.starts_with(name)).unwrap();
        line[name.len()..].trim().to_owned()
    };
    assert_eq!(field("Value"), source.name, "{key}");
    assert_eq!(field("Session").len(), 36, "{key}");
    running.stop()
}

/// Starts the daemon, waits until its log contains `why`, stops it, and checks that it never
/// acquired the lock.
pub(super) fn refused(source: &ConfigSource, why: &str) {
    let site = source.site();
    let running = site.start();
    running.wait_for_log(why, 1);
    let output = running.stop();
    assert!(!output.contains("LOCK ACQUIRED"), "{output}");
}

impl ConfigSource {
    fn site(&self) -> Site {
        let lines: String = self.lines.iter().map(|line| format!("{line}\n")).collect();
        let options: String = self
            .options
            .iter()
            .map(|line| format!("{line}\n"))
            .collect();
        let mut site = Site::new(KEY, &self.name)
            .more(&format!("{lines}vip-elector:\n  lock-delay: 0s\n{options}"));
        for (name, value) in &self.variables {
            site = site.variable(name, value);
        }
        self.flags.iter().fold(site, |site, flag| site.flag(flag))
    }
}
