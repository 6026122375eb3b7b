//! Pure: what a finding of the doctor is about.

use serde::{Serialize, Serializer};
use vip_store::access::StoreKind;

/// The subject of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
    /// Returns the value of `about` in the JSON output. Scripts depend on it, so it never changes.
    pub(super) const fn code(self) -> &'static str {
        match self {
            Self::Access => "access",
            Self::Acl => "acl",
            Self::Address => "address",
            Self::Agent => "agent",
            Self::Candidates => "candidates",
            Self::Check => "check",
            Self::Clock => "clock",
            Self::Configuration => "configuration",
            Self::Consul => "consul",
            Self::Daemon => "daemon",
            Self::Drain => "drain",
            Self::Etcd => "etcd",
            Self::Fence => "fence",
            Self::Followers => "followers",
            Self::Health => "health",
            Self::Heartbeats => "heartbeats",
            Self::Interface => "interface",
            Self::Kernel => "kernel",
            Self::Leader => "leader",
            Self::Lifetime => "lifetime",
            Self::Listen => "listen",
            Self::Lock => "lock",
            Self::Machine => "machine",
            Self::Maintenance => "maintenance",
            Self::Members => "members",
            Self::Name => "name",
            Self::Network => "network",
            Self::OpenFiles => "open files",
            Self::Patroni => "patroni",
            Self::Pauses => "pauses",
            Self::Privileges => "privileges",
            Self::Rivals => "rivals",
            Self::Runtime => "runtime",
            Self::Servers => "servers",
            Self::Service => "service",
            Self::Takeover => "takeover",
            Self::Token => "token",
            Self::Ttl => "ttl",
            Self::User => "user",
            Self::Verdict => "verdict",
            Self::Vouching => "vouching",
            Self::Witness => "witness",
        }
    }

    /// Returns the name in the text output.
    pub(super) fn label(self) -> &'static str {
        match self == Self::Candidates {
            true => "standbys",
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

impl Serialize for Subject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.code())
    }
}
