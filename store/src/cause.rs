//! Pure: the causes of a failed request that its kind does not tell apart.
//!
//! A cause travels as text in the failure's message, because daemons pass these messages on in
//! their status reports, where other hosts and commands parse them. Only this file knows the texts.

use std::fmt;

/// What a message says of an endpoint that is not used because of its cluster.
pub(crate) const OTHER_CLUSTER: &str = "an endpoint belongs to another cluster";

/// What etcd says of a user that it does not know by this password.
pub(crate) const WRONG_PASSWORD: &str = "authentication failed";

/// Why a request has failed. A message about several endpoints may have several causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The endpoint belongs to another cluster than the others.
    OtherCluster,
    /// etcd does not know the user by this password.
    WrongPassword,
    /// etcd knows the user, who lacks a right.
    NoPermission,
    /// TLS has reported an error.
    Tls,
}

impl Cause {
    const fn words(self) -> &'static str {
        match self {
            Self::OtherCluster => OTHER_CLUSTER,
            Self::WrongPassword => WRONG_PASSWORD,
            Self::NoPermission => "permission denied",
            Self::Tls => "TLS: ",
        }
    }

    /// Returns whether a message has this cause.
    pub fn is_in(self, message: &str) -> bool {
        message.contains(self.words())
    }

    /// Returns a message with this cause.
    pub(crate) fn message(self, detail: &str, remedy: &str) -> String {
        format!("{self}{detail}; {remedy}")
    }

    /// Returns the remedy that a message gives for this cause.
    pub fn remedy_in(self, message: &str) -> Option<&str> {
        Some(message.split_once(self.words())?.1.split_once("; ")?.1)
    }

    /// Returns whether TLS is at least suspected, by us or by the server. That shows that something listens there.
    pub fn may_be_tls(message: &str) -> bool {
        message.contains("certificate") || message.contains("TLS")
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.words())
    }
}

#[cfg(test)]
mod tests {
    use super::Cause::*;

    #[test]
    fn a_cause_is_read_as_it_was_written() {
        let all = [OtherCluster, WrongPassword, NoPermission, Tls];
        for written in all {
            let message = format!("reading: {}", written.message("x", "do this; then that"));
            for read in all {
                assert_eq!(read.is_in(&message), read == written, "{message}");
            }
            assert_eq!(written.remedy_in(&message), Some("do this; then that"));
            assert_eq!(super::Cause::may_be_tls(&message), written == Tls);
        }
    }
}
