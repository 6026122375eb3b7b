//! Pure: lets a command select its group with `--trigger-key` alone, without a config file.
//!
//! The key is passed to the config loader as an in-memory file named after the flag, so that it
//! gets the same validation and error messages as a key in a real file. That file selects Consul as
//! the store, which `--dcs-type` or its environment variable can override.

use std::path::Path;

use crate::cli::Cli;
use crate::config::options::TRIGGER_KEY;

const FILE: &str = TRIGGER_KEY.flag;

/// The value of `--trigger-key`, if that flag was given.
#[derive(Default)]
pub(super) struct TriggerKeyFlag(Option<String>);

impl TriggerKeyFlag {
    /// Takes `--trigger-key` out of `cli`. If the flag was given, sets the config file path in
    /// `cli` to `FILE`, an in-memory file that contains the key.
    pub(super) fn take(cli: &mut Cli) -> Self {
        let key = cli.flags.get(TRIGGER_KEY.name).map(str::to_owned);
        cli.flags.set(TRIGGER_KEY.name, None);
        if key.is_some() {
            cli.flags.vip_manager_config = vec![FILE.into()];
        }
        Self(key)
    }

    /// Returns the contents of the in-memory config file if `path` refers to it.
    pub(super) fn read(&self, path: &Path) -> Option<Vec<u8>> {
        let key = self.0.as_deref().filter(|_| path == Path::new(FILE))?;
        // Every JSON string is also a YAML string.
        let key = serde_json::Value::from(key);
        Some(format!("dcs-type: consul\ntrigger-key: {key}\n").into_bytes())
    }

    /// Returns whether `--trigger-key` overrides the environment variable `variable`, which the
    /// caller must then hide from the config loader. The loader gets the flag's value as a config
    /// file, so it would otherwise prefer `VIP_TRIGGER_KEY`.
    pub(super) fn overrides_variable(&self, variable: &str) -> bool {
        self.0.is_some() && variable == "VIP_TRIGGER_KEY"
    }
}
