//! Pure: what a finding of the doctor is about.

use serde::Serialize;
use vip_store::access::StoreKind;

/// The subject of a finding. Scripts depend on the serialized names, which are the values of
/// `about` in the JSON output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Subject {
    Access,
    Acl,
    Address,
    Agent,
    Candidates,
    Check,
    Clock,
    Configuration,
    Consul,
    Daemon,
    Drain,
    Etcd,
    Fence,
    Followers,
    Health,
    Heartbeats,
    Interface,
    Kernel,
    Leader,
    Lifetime,
    Listen,
    Lock,
    Machine,
    Maintenance,
    Members,
    Name,
    Network,
    #[serde(rename = "open files")]
    OpenFiles,
    Patroni,
    Pauses,
    Privileges,
    Rivals,
    Runtime,
    Servers,
    Service,
    Takeover,
    Token,
    Ttl,
    User,
    Verdict,
    Vouching,
    Witness,
}

impl Subject {
    /// Returns this subject's name as it appears in the `about` field of `doctor`'s JSON output.
    pub(super) fn code(self) -> String {
        let code = serde_json::to_value(self).unwrap_or_default();
        code.as_str().unwrap_or_default().to_owned()
    }

    /// Returns the name in the text output.
    pub(super) fn label(self) -> String {
        match self == Self::Candidates {
            true => "standbys".to_owned(),
            false => self.code(),
        }
    }
}

impl From<StoreKind> for Subject {
    fn from(store: StoreKind) -> Self {
        match store {
            StoreKind::Consul => Self::Consul,
            StoreKind::Etcd => Self::Etcd,
        }
    }
}
