//! Pure: what a host publishes about its `before-leader` and `before-standby`, as part of its
//! report. The lock does not show these hooks, so other hosts and the commands learn of them here.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use vip_base::calendar::rfc3339;
use vip_core::election::hook::Hook;

use crate::config::Hooks;

/// The state of one host's hooks in one group. Hooks are identified by the names of their options.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub(crate) struct HookReport {
    pub(crate) timeouts_ms: HookTimeouts,
    /// The hook for which this leader keeps the VIP down, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) running: Option<String>,
    /// The host's term, if it leads and no hook keeps its VIP down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) serving_term: Option<u64>,
    /// Whether `before-leader` cannot be run, or has failed and has not been edited since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) cannot_take_over: bool,
    /// The last failure of each hook since the daemon's start.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) failures: BTreeMap<String, HookFailure>,
}

/// The timeout of each hook that is set, in milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HookTimeouts(BTreeMap<String, u32>);

/// A failed run of a hook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HookFailure {
    /// When the hook failed, which tells one failure from the next.
    at: String,
    /// How the hook failed, such as "exited with status 1".
    pub(crate) why: String,
}

impl HookReport {
    /// Returns the timeout of `hook`, or `None` if the host does not have that hook.
    pub(crate) fn timeout(&self, hook: Hook) -> Option<Duration> {
        self.timeout_of(hook.name())
    }

    /// Returns the timeout of the running hook, or `None` if no hook runs.
    pub(crate) fn running_timeout(&self) -> Option<Duration> {
        self.timeout_of(self.running.as_ref()?)
    }

    fn timeout_of(&self, option: &str) -> Option<Duration> {
        let millis = self.timeouts_ms.0.get(option)?;
        Some(Duration::from_millis((*millis).into()))
    }
}

impl HookTimeouts {
    /// Returns the timeouts, or `None` if neither `before-leader` nor `before-standby` is set.
    pub(crate) fn of(hooks: &Hooks) -> Option<Self> {
        let millis = hooks.timeout.as_millis().try_into().unwrap_or(u32::MAX);
        let set = Hook::ALL.into_iter();
        let set = set.filter(|hook| hooks.before(*hook).is_some());
        let timeouts = set.map(|hook| (hook.name().to_owned(), millis));
        hooks.delay_moves().then(|| Self(timeouts.collect()))
    }
}

impl HookFailure {
    pub(crate) fn new(at: SystemTime, why: String) -> Self {
        let at = rfc3339(at);
        Self { at, why }
    }
}
