//! Pure: keys and transactions of etcd, as far as this program uses them.

/// The id of a lease. A key without a lease has [`NO_LEASE`].
pub type LeaseId = i64;

/// The lease ID that etcd reports, and uses in comparisons, for a key that has no lease or is
/// missing.
pub const NO_LEASE: LeaseId = 0;

/// A key and its content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    pub key: String,
    pub value: Vec<u8>,
    /// The revision at which the key was created.
    pub created: u64,
    /// The revision at which the key was last modified.
    pub changed: u64,
    pub lease: LeaseId,
}

/// A transaction's condition on one key. A missing key compares as having modification revision 0
/// and no lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Compare {
    ChangedAt(String, u64),
    /// The key's last change is at this revision or before it.
    UnchangedSince(String, u64),
    Lease(String, LeaseId),
    Leased(String),
}

impl Compare {
    pub(super) fn missing(key: &str) -> Self {
        Self::ChangedAt(key.to_owned(), 0)
    }
}

/// A change of one key. A transaction may name each key only once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Fails the whole request if the lease does not exist.
    Put {
        key: String,
        value: Vec<u8>,
        lease: LeaseId,
    },
    Delete(String),
}

impl Op {
    pub(super) fn put(key: &str, value: impl Into<Vec<u8>>, lease: LeaseId) -> Self {
        let (key, value) = (key.to_owned(), value.into());
        Self::Put { key, value, lease }
    }
}

/// Changes that are carried out together, at one revision, if all conditions hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    pub compares: Vec<Compare>,
    pub operations: Vec<Op>,
    /// An alternative set of conditions: the operations are also applied if all of these hold.
    /// Empty if there is no alternative.
    pub or: Vec<Compare>,
}

impl Txn {
    pub(super) const fn new(compares: Vec<Compare>, operations: Vec<Op>) -> Self {
        let or = Vec::new();
        Self {
            compares,
            operations,
            or,
        }
    }
}
