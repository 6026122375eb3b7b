//! Pure: lets `--trigger-key` name the group of a command, without a file.
//!
//! The key goes through the same checks as one in a file, and mistakes are reported in the same words. So it is given to
//! the configuration as a file, which has the name of the flag. That file names Consul; `--dcs-type` and its
//! variable win over it.

use std::path::Path;

use crate::cli::Cli;
use crate::config::options::TRIGGER_KEY;

const FILE: &str = TRIGGER_KEY.flag;

/// The key of `--trigger-key`, if that was typed.
#[derive(Default)]
pub(super) struct KeyAlone(Option<String>);

impl KeyAlone {
    /// Takes the key out of the flags, and names its file there instead.
    pub(super) fn take(cli: &mut Cli) -> Self {
        let key = cli.flags.get(TRIGGER_KEY.name).map(str::to_owned);
        cli.flags.set(TRIGGER_KEY.name, None);
        if key.is_some() {
            cli.flags.vip_manager_config = vec![FILE.into()];
        }
        Self(key)
    }

    /// Returns the content of the file, if the path is that of the key's file.
    pub(super) fn read(&self, path: &Path) -> Option<Vec<u8>> {
        let key = self.0.as_deref().filter(|_| path == Path::new(FILE))?;
        // Every JSON string is also a YAML string.
        let key = serde_json::Value::from(key);
        Some(format!("dcs-type: consul\ntrigger-key: {key}\n").into_bytes())
    }

    /// Returns whether a variable has to be ignored, because it would win over the file.
    pub(super) fn hides(&self, variable: &str) -> bool {
        self.0.is_some() && variable == "VIP_TRIGGER_KEY"
    }
}
