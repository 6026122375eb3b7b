//! Pure: the protobuf messages of etcd's v3 API, with only the fields that this program uses
//! (<https://etcd.io/docs/v3.5/dev-guide/api_reference_v3/>). A `oneof` is declared as optional
//! fields, which have the same encoding.

use prost::Message;

use super::txn;

pub(super) const TXN: &str = "etcdserverpb.KV/Txn";
pub(super) const WATCH: &str = "etcdserverpb.Watch/Watch";
pub(super) const GRANT: &str = "etcdserverpb.Lease/LeaseGrant";
pub(super) const REVOKE: &str = "etcdserverpb.Lease/LeaseRevoke";
pub(super) const KEEP_ALIVE: &str = "etcdserverpb.Lease/LeaseKeepAlive";
pub(super) const TIME_TO_LIVE: &str = "etcdserverpb.Lease/LeaseTimeToLive";
pub(super) const AUTHENTICATE: &str = "etcdserverpb.Auth/Authenticate";
pub(super) const STATUS: &str = "etcdserverpb.Maintenance/Status";
pub(super) const ALARMS: &str = "etcdserverpb.Maintenance/Alarm";
pub(super) const MEMBERS: &str = "etcdserverpb.Cluster/MemberList";

/// Declares messages: each field with its number and its type on the wire.
macro_rules! messages {
    ($($name:ident { $($tag:literal $field:ident: $type:ty = ($($kind:tt)+)),* $(,)? })+) => {$(
        #[derive(Clone, Message)]
        // No `Debug`, because the messages contain passwords, tokens and the candidates' heartbeat
        // secrets.
        #[prost(skip_debug)]
        pub(super) struct $name {
            $(#[prost($($kind)+, tag = $tag)] pub(super) $field: $type,)*
        }
    )+};
}

messages! {
    Empty {}
    AnyAnswer {
        1 header: Option<Header> = (message, optional),
    }
    Header {
        1 cluster: u64 = (uint64),
        2 member: u64 = (uint64),
        3 revision: u64 = (uint64),
        4 term: u64 = (uint64),
    }
    KeyValue {
        1 key: Vec<u8> = (bytes = "vec"),
        2 created: u64 = (uint64),
        3 changed: u64 = (uint64),
        5 value: Vec<u8> = (bytes = "vec"),
        6 lease: i64 = (int64),
    }
    Range {
        1 key: Vec<u8> = (bytes = "vec"),
        2 end: Vec<u8> = (bytes = "vec"),
    }
    RangeAnswer {
        2 keys: Vec<KeyValue> = (message, repeated),
    }
    Put {
        1 key: Vec<u8> = (bytes = "vec"),
        2 value: Vec<u8> = (bytes = "vec"),
        3 lease: i64 = (int64),
    }
    Compare {
        1 result: i32 = (int32),
        2 target: i32 = (int32),
        3 key: Vec<u8> = (bytes = "vec"),
        6 changed: Option<u64> = (uint64, optional),
        8 lease: Option<i64> = (int64, optional),
    }
    Op {
        1 range: Option<Range> = (message, optional),
        2 put: Option<Put> = (message, optional),
        3 delete: Option<Range> = (message, optional),
        4 txn: Option<Txn> = (message, optional),
    }
    OpAnswer {
        1 range: Option<RangeAnswer> = (message, optional),
        4 txn: Option<TxnAnswer> = (message, optional),
    }
    Txn {
        1 compares: Vec<Compare> = (message, repeated),
        2 success: Vec<Op> = (message, repeated),
        3 failure: Vec<Op> = (message, repeated),
    }
    TxnAnswer {
        1 header: Option<Header> = (message, optional),
        2 succeeded: bool = (bool),
        3 answers: Vec<OpAnswer> = (message, repeated),
    }
    Watch {
        1 create: Option<Range> = (message, optional),
    }
    WatchAnswer {
        1 header: Option<Header> = (message, optional),
        3 created: bool = (bool),
        6 reason: String = (string),
        11 events: Vec<Event> = (message, repeated),
    }
    Event {
        2 key: Option<KeyValue> = (message, optional),
    }
    Grant {
        1 ttl: i64 = (int64),
        2 id: i64 = (int64),
    }
    Lease {
        1 id: i64 = (int64),
    }
    LeaseAnswer {
        2 id: i64 = (int64),
        3 ttl: i64 = (int64),
    }
    Authenticate {
        1 name: String = (string),
        2 password: String = (string),
    }
    Token {
        2 token: String = (string),
    }
    Status {
        2 version: String = (string),
        4 leader: u64 = (uint64),
        8 errors: Vec<String> = (string, repeated),
    }
    Alarms {
        2 alarms: Vec<Alarm> = (message, repeated),
    }
    Alarm {
        1 member: u64 = (uint64),
        2 kind: i32 = (int32),
    }
    Members {
        2 members: Vec<Member> = (message, repeated),
    }
    Member {
        1 id: u64 = (uint64),
        2 name: String = (string),
        3 peer_urls: Vec<String> = (string, repeated),
        4 client_urls: Vec<String> = (string, repeated),
        5 is_learner: bool = (bool),
    }
}

impl Range {
    pub(super) fn key(key: &str) -> Self {
        let (key, end) = (key.into(), Vec::new());
        Self { key, end }
    }

    /// Returns the range from `first` to `last`, inclusive.
    pub(super) fn between(first: &str, last: &str) -> Self {
        let (key, end) = (first.into(), format!("{last}\0").into());
        Self { key, end }
    }

    /// Returns the range of all keys that start with `prefix`. `prefix` must end with a slash.
    pub(super) fn below(prefix: &str) -> Self {
        let key_prefix = prefix.strip_suffix('/').unwrap_or(prefix);
        // `0` is the next character after `/`.
        let (key, end) = (prefix.into(), format!("{key_prefix}0").into());
        Self { key, end }
    }
}

impl From<KeyValue> for txn::KeyValue {
    fn from(key: KeyValue) -> Self {
        Self {
            key: String::from_utf8_lossy(&key.key).into_owned(),
            value: key.value,
            created: key.created,
            changed: key.changed,
            lease: key.lease,
        }
    }
}

impl From<&txn::Compare> for Compare {
    fn from(compare: &txn::Compare) -> Self {
        const EQUAL: i32 = 0;
        const LESS: i32 = 2;
        const NOT_EQUAL: i32 = 3;
        const CHANGED: i32 = 2;
        const LEASE: i32 = 4;
        let (key, result, changed, lease) = match compare {
            txn::Compare::ChangedAt(key, at) => (key, EQUAL, Some(*at), None),
            txn::Compare::UnchangedSince(key, at) => (key, LESS, Some(at + 1), None),
            txn::Compare::Lease(key, lease) => (key, EQUAL, None, Some(*lease)),
            txn::Compare::Leased(key) => (key, NOT_EQUAL, None, Some(txn::NO_LEASE)),
        };
        Self {
            result,
            target: if lease.is_some() { LEASE } else { CHANGED },
            key: key.clone().into(),
            changed,
            lease,
        }
    }
}

impl From<&txn::Op> for Op {
    fn from(operation: &txn::Op) -> Self {
        let mut wire = Self::default();
        match operation.clone() {
            txn::Op::Put { key, value, lease } => {
                let key = key.into();
                wire.put = Some(Put { key, value, lease });
            }
            txn::Op::Delete(key) => wire.delete = Some(Range::key(&key)),
        }
        wire
    }
}

impl From<&txn::Txn> for Txn {
    fn from(txn: &txn::Txn) -> Self {
        let under = |compares: &[txn::Compare], failure| Self {
            compares: compares.iter().map(Compare::from).collect(),
            success: txn.operations.iter().map(Op::from).collect(),
            failure,
        };
        let or = (!txn.or.is_empty()).then(|| under(&txn.or, Vec::new()).inside());
        under(&txn.compares, Vec::from_iter(or))
    }
}

impl Txn {
    /// Wraps this transaction as an operation, for nesting in another transaction.
    pub(super) fn inside(self) -> Op {
        Op {
            txn: Some(self),
            ..Op::default()
        }
    }
}

impl TxnAnswer {
    /// Returns whether the operations were applied, under either the main conditions or the
    /// alternative ones in the nested transaction.
    pub(super) fn is_executed(&self) -> bool {
        let mut otherwise = self.answers.iter().filter_map(|answer| answer.txn.as_ref());
        self.succeeded || otherwise.any(|txn| txn.succeeded)
    }
}

/// The bytes before each message of gRPC: whether it is compressed, and its length.
const PREFIX: usize = 5;

/// Returns the body of a request with these messages.
pub(super) fn frames<'a, M: Message + 'a>(messages: impl IntoIterator<Item = &'a M>) -> Vec<u8> {
    let mut body = Vec::new();
    for message in messages {
        let bytes = message.encode_to_vec();
        body.push(0);
        body.extend(u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes());
        body.extend(bytes);
    }
    body
}

/// Removes the first gRPC message from the buffer `arrived`, and returns it; `None` if the message
/// is still incomplete.
pub(super) fn take_frame(arrived: &mut Vec<u8>) -> Option<Result<Vec<u8>, &'static str>> {
    let ([compressed, length @ ..], rest) = arrived.split_first_chunk::<PREFIX>()?;
    if *compressed != 0 {
        return Some(Err("it is compressed, or is not gRPC"));
    }
    let message = rest
        .get(..usize::try_from(u32::from_be_bytes(*length)).ok()?)?
        .to_vec();
    arrived.drain(..PREFIX + message.len());
    Some(Ok(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_frame_is_returned_only_when_complete() {
        let body = frames(&[Lease { id: 300 }, Lease { id: 7 }]);
        let (mut arrived, mut taken) = (Vec::new(), Vec::new());
        for (at, byte) in body.into_iter().enumerate() {
            arrived.push(byte);
            taken.extend(take_frame(&mut arrived).map(|message| (at, message.unwrap())));
        }
        assert_eq!(taken, [(7, vec![8, 0xac, 2]), (14, vec![8, 7])]);
        assert!(take_frame(&mut b"<html>".to_vec()).unwrap().is_err());
    }
}
