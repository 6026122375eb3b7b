//! Pure: machine-readable causes of a failure, which are more specific than its `FailureKind`.
//!
//! The code that receives an error from a server or a library classifies it once. Later decisions
//! use these causes, so the message of a failure can be reworded freely.

use alloc::string::String;

/// Why a request or a health probe failed. A request to several endpoints may have several causes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The endpoint belongs to a different cluster than the other endpoints.
    OtherCluster,
    /// etcd rejected the user name or the password.
    WrongPassword,
    /// The user or token lacks a permission.
    NoPermission,
    /// Consul does not know the token.
    UnknownToken,
    /// Consul runs without ACLs.
    AclDisabled,
    /// Consul does not know the node that a new session would belong to.
    UnknownNode,
    /// Consul refused a session because the check with this ID is critical.
    CriticalCheck(String),
    /// Consul refused a session because the check with this ID is not registered.
    MissingCheck(String),
    /// Consul refused a session because of a check. Always accompanies `CriticalCheck` or
    /// `MissingCheck`.
    RefusedCheck {
        /// A short form of the failure's message that mentions only the refused check.
        summary: String,
        /// The check's output, or an empty string if it is unknown.
        output: String,
    },
    /// Consul refused a session's TTL. Contains the lowest and highest TTL in Go's notation.
    TtlOutOfRange(String, String),
    /// Consul refused a compare-and-set because its index is outdated.
    StaleIndex,
    /// The TLS library reported an error.
    Tls {
        /// What the operator should do.
        remedy: String,
    },
    /// The certificate of the server's CA is not valid for signing other certificates. Always
    /// accompanies [`Self::Tls`].
    UnfitCa,
    /// The error suggests a wrong TLS setting, without proving it.
    TlsSuspected,
    /// The systemd unit of a health probe is still starting.
    UnitStarting,
    /// The systemd unit of a health probe does not exist.
    UnitMissing,
    /// The systemd unit of a health probe is a wrapper, and its part with this name is not running.
    StoppedPart(String),
    /// The host whose health check fails is also drained in all its groups.
    HostDrained,
}

impl Cause {
    /// Returns whether the TLS library reported an error.
    pub const fn is_tls(&self) -> bool {
        matches!(self, Self::Tls { .. })
    }

    /// Returns whether a TLS error is certain or suspected. Either shows that a server is
    /// listening.
    pub const fn may_be_tls(&self) -> bool {
        matches!(self, Self::Tls { .. } | Self::TlsSuspected)
    }
}
