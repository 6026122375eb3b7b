//! Pure: the errors in the configuration.

use std::io;

use thiserror::Error;
use vip_store::secret::TokenFileError;

use super::super::duration::{self, Go};
use super::super::origin::Origin;
use crate::config::keepalived::instead_of;
use crate::config::similar::similar;

/// What is wrong with a value, and how to correct it.
#[derive(Debug, Error)]
pub enum Fault {
    // Files.
    #[error(
        "is required; use --config=/etc/vip-elector/vip.yml, or --config-dir for a directory of \
         files, or run without a file: --ip=192.0.2.10/24 --interface=eth0 --trigger-key=KEY"
    )]
    NoFile,
    #[error(
        "has {groups} groups, but the limit is {max}; combine VIPs that move together into one \
         group (`addresses:`), or move groups to other hosts"
    )]
    TooManyGroups { groups: usize, max: usize },
    #[error("cannot be read{}", vip_base::file::advice(.0))]
    Unreadable(#[source] io::Error),
    #[error("cannot be read; it must be a directory that this user may list")]
    UnreadableDirectory(#[source] io::Error),
    #[error("is not UTF-8 text")]
    NotText,
    #[error("has invalid UTF-8 in line {line}; save it as UTF-8")]
    NotUtf8 { line: usize },
    #[error(
        "is not valid YAML: line {line} contains a non-ASCII space, perhaps pasted from a web \
         page; retype the line"
    )]
    WideSpace { line: usize },
    #[error("is an unexpanded template or variable; replace it with the value")]
    Template,
    #[error("has an unexpanded template in line {line}; replace it with the value")]
    TemplateFile { line: usize },
    #[error("is not valid YAML: {reason}")]
    NotYaml { reason: String },
    #[error("has a `!` that YAML drops, which would invert the meaning; use `{spelling}`")]
    Negation { spelling: String },
    #[error(
        "contains more than {max} values; check for a recursive YAML alias, or divide the groups \
         among several files"
    )]
    TooManyValues { max: usize },
    #[error("is empty; set at least dcs-type, dcs-endpoints and trigger-key")]
    EmptyFile,
    #[error("is {found}, not a mapping; write it like `{example}`")]
    NotAMapping {
        found: &'static str,
        example: &'static str,
    },
    #[error("is {found}, not a list; write it like `{example}`")]
    NotAList {
        found: &'static str,
        example: &'static str,
    },
    #[error(
        "contains {found}; write each VIP as `- 2001:db8::10` or `- {{ip: 2001:db8::10, \
         netmask: 64}}`"
    )]
    NotAnAddress { found: &'static str },
    #[error(
        "begins or ends with a space, which vip-manager treats as part of the value; remove the \
         space"
    )]
    EdgeSpace,
    #[error("is misspelt, so the whole section would be ignored; rename it to `vip-elector:`")]
    MisspeltSection,
    #[error("contains a NUL character (\\0); remove it")]
    Nul,
    #[error("is {found}; use a single value")]
    NotOneValue { found: &'static str },
    #[error("has no effect at the top level; indent it under `vip-elector:`")]
    OutsideSection,
    #[error(
        "is unquoted, so vip-manager reads it as {read}; quote it, or write it in its simplest \
         form"
    )]
    Unquoted { read: String },
    #[error("is unknown; correct the name or remove it")]
    UnknownKey,
    #[error("is not a known option; the options are {known}")]
    UnknownOption { known: String },
    #[error("is unknown; did you mean {suggestion}?")]
    Misspelt { suggestion: String },
    #[error("conflicts with {other}, which is the same setting; keep only {keep}")]
    SpellingsDiffer { other: Origin, keep: &'static str },
    #[error("differs from {other}, but applies to the whole daemon; use the same value in both")]
    FilesDiffer { other: Origin },
    #[error(
        "applies to a single group, but there are {files} files; unset it, and {}", instead(.key)
    )]
    SeveralGroups { files: usize, key: &'static str },
    #[error(
        "applies to a single group, but --config-dir is for several; unset it, and {}", instead(.key)
    )]
    GroupsOfADirectory { key: &'static str },

    // Entries of `groups`.
    #[error(
        "is not a valid name for a group; use at most {max} letters, digits, `-`, `_` and `.`, \
         starting with a letter or digit"
    )]
    EntryName { max: usize },
    #[error("applies to the whole daemon, so one group cannot set it; move it out of `groups:`")]
    NotForEntry,
    #[error("is not needed under `groups:`; put its options directly under the group's name")]
    SectionInEntry,
    #[error("must be the same on all hosts; set it in the shared file, not in the local one")]
    LocalKey,
    #[error("turns off the daemon's last group; enable a group, or stop the service")]
    NoGroupLeft,
    #[error("does not apply to `vip-elector follow`; run one follower for each VIP")]
    GroupsOfFollower,

    // Groups.
    #[error("is missing; add it, for example `{example}`")]
    Missing { example: &'static str },
    #[error(
        "is not supported; use consul or etcd, or follow Patroni's leader with `vip-elector \
         follow --config FILE`"
    )]
    DcsType,
    #[error(
        "is missing, and vip-manager would assume etcd; set `dcs-type: consul` or `dcs-type: \
         etcd`"
    )]
    NoDcsType,
    #[error("is not a key; use for example `{example}`")]
    NoKey { example: &'static str },
    #[error(
        "contains the invalid character {found:?}; use printable characters, with no space at \
         either end"
    )]
    KeyCharacter { found: char },
    #[error("contains `..`, which Consul does not allow; remove it")]
    KeyDots,
    #[error("has extra slashes or dots, which Consul would remove; use {right}")]
    KeySlashes { right: String },
    #[error("is under the reserved prefix `vip-elector/`; choose another key")]
    ReservedKey,
    #[error("collides with the lock keys of {other}; do not put one group's key under another's")]
    KeyOfALock { other: Origin },
    #[error("is the key of {other} too; give each group its own key")]
    SameKey { other: Origin },
    #[error("is the address of {other} too; give each group its own address")]
    SameAddress { other: Origin },
    #[error("is not an IP address; use one like 192.168.0.10 or 2001:db8::10")]
    NoAddress,
    #[error(
        "has a prefix length that differs from netmask; remove netmask, or set `ip: {address}` \
         and `netmask: {prefix}`"
    )]
    AddressWithPrefix { address: String, prefix: String },
    #[error("is not a unicast address; set it to the VIP")]
    NoHostAddress,
    #[error("is not a prefix length; use a number from 1 to {max}")]
    Netmask { max: u8 },
    #[error("is a dotted mask; use the prefix length: `netmask: {prefix}`")]
    DottedNetmask { prefix: u32 },
    #[error("does not exist on this host; check the name with `ip link`")]
    NoInterface,
    #[error(
        "is a label, not an interface; set `interface: {interface}` and, under `vip-elector:`, \
         `label: {label}`"
    )]
    InterfaceAlias { interface: String, label: String },
    #[error("is an IPv4-mapped IPv6 address, which cannot be a VIP; use {address}")]
    MappedAddress { address: std::net::Ipv4Addr },
    #[error("is the network address of {network}; use a host address")]
    NetworkAddress { network: String },
    #[error("is the broadcast address of {network}; use a host address")]
    BroadcastAddress { network: String },
    #[error(
        "is not a valid label on {interface}; use a name that starts with {interface} and has at \
         most {max} characters, like {interface}:vip"
    )]
    Label { max: usize, interface: String },
    #[error("is set for an IPv6 VIP, but Linux supports labels only for IPv4; remove it")]
    LabelOfIpv6,
    #[error(
        "needs Hetzner's API, which --manage-vip does not call; omit --manage-vip and let \
         vip-manager move the VIP"
    )]
    Hetzner,
    #[error(
        "needs manage-vip, because vip-manager moves the VIP without waiting for a hook; set \
         manage-vip, or use on-leader and on-standby"
    )]
    HookWithoutVip,
    #[error("is invalid; use {known}")]
    NotOneOf { known: &'static str },
    #[error("is empty; give this host a name, or set --hostname")]
    NoHostName,
    #[error(
        "is not a valid host name; use at most {max} bytes on one line, and the same name for \
         vip-manager"
    )]
    TriggerValue { max: usize },

    // Session.
    #[error(transparent)]
    Duration(duration::ParseError),
    #[error("is outside Consul's limits; use 10s to 24h")]
    Ttl,
    #[error("exceeds Consul's limit; use 60s or less")]
    LockDelay,
    #[error("is out of range; use {range}")]
    OutOfRange { range: &'static str },
    #[error(
        "is not a number of milliseconds, which vip-manager requires; use for example \
         `interval: 1000`"
    )]
    Interval,
    #[error(
        "is too short with --manage-vip, because the leader could not renew its lease in time; \
         use 250ms or more, or 150ms or more with a peer-interval of at most a tenth of that; \
         --kernel-lease=off needs 1s or more"
    )]
    LockDelayBelowLease,
    #[error("needs a check to watch; set check-id, or remove check-mode")]
    NothingToWatch,

    // Health, liveness, peers.
    #[error("has an empty value; use `{spelling}`, or remove the key")]
    EmptyCheck { spelling: String },
    #[error("is given more than once, so an earlier value would be lost; {advice}")]
    RepeatedCheck { advice: &'static str },
    #[error("is not a service name; use one like haproxy or postgresql@16-main")]
    HealthUnit,
    #[error("is not a valid port; use a value like 443, localhost:443 or 192.0.2.11:443")]
    HealthPort,
    #[error("is not a valid interface name; check the name with `ip link`")]
    InterfaceName,
    #[error(
        "{why}; write a route like `default via 192.0.2.1`, with `dev`, `src`, `metric`, `table`, `scope`, `proto`, \
         `mtu`, `advmss` or `onlink` if needed"
    )]
    Route { why: String },
    #[error("is not a valid URL ({0}); use one like http://127.0.0.1:80/health")]
    HealthUrl(url::ParseError),
    #[error("has an unsupported scheme; use http:// or https://")]
    HealthScheme,
    #[error(
        "contains a user name or password, which is not supported; remove them, or send the \
         request with --health-command"
    )]
    HealthCredentials,
    #[error("is out of range; use {min} to {max}")]
    TimeRange { min: Go, max: Go },
    #[error("is invalid; expected a whole number from {min} to {max}")]
    NumberRange { min: String, max: String },
    #[error("is too short; use 1s or more, or 0s to disable the liveness check (default: 3s)")]
    LivenessTtl,
    #[error("is out of range; use 1s to 24h, or 0s to disable it (default: 1m)")]
    AnnounceRefresh,
    #[error(
        "is too short for this lock-delay: the kernel would remove the VIP too late if the \
         daemon and the service were killed together; use {min} or more"
    )]
    LivenessBelowKernel { min: Go },
    #[error(
        "is not a valid listen address; use a local address and port, like 0.0.0.0:8547 or \
         [::]:8547"
    )]
    PeerListen,

    #[error(
        "is not a valid listen address; use a local address and port, like 127.0.0.1:8548 or \
         [::1]:8548, or off"
    )]
    Listen,

    // Consul.
    #[error("has no endpoint; use for example http://127.0.0.1:8500")]
    NoEndpoint,
    #[error(
        "is not a valid URL ({0}); use host:port, http://host:port, https://host:port or unix:///path"
    )]
    Url(url::ParseError),
    #[error("is not a valid Consul address; use {right}")]
    Endpoint { right: String },
    #[error(
        "has an ambiguous IPv4 address; use four decimal numbers without leading zeros, like \
         10.20.30.40"
    )]
    Ipv4Spelling,
    #[error("has an IPv6 address without brackets; write it like http://[2001:db8::1]:8500")]
    Ipv6WithoutBrackets,
    #[error("has an unsupported scheme; use http://, https:// or unix://")]
    Scheme,
    #[error("has no absolute path; use unix:///path/to/socket")]
    SocketPath,
    #[error(
        "contains a user name or password; put user:password in CONSUL_HTTP_AUTH, or in a file \
         given with --http-auth-file"
    )]
    Credentials,
    #[error("has a query (?) or fragment (#); remove it")]
    UrlTail,
    #[error(transparent)]
    Secret(TokenFileError),
    #[error("does not contain {kind} in PEM format (no {wanted:?} line); {hint}")]
    NotPem {
        kind: &'static str,
        wanted: &'static str,
        hint: &'static str,
    },
    #[error(
        "has extra text around `-----BEGIN {kind}-----` in line {line}; put that marker on its \
         own line, without indentation"
    )]
    PemLine { line: usize, kind: &'static str },
    #[error(
        "has a certificate in an OpenSSL-specific format at line {line}; convert it with \
         openssl x509 -in OLD -out NEW"
    )]
    OpensslCertificate { line: usize },
    #[error("contains a corrupt certificate; copy the file again")]
    BrokenCertificate,
    #[error("contains a corrupt private key; copy the file again")]
    BrokenKey,
    #[error(
        "contains an encrypted private key, which is not supported; decrypt it with openssl \
         pkey -in OLD -out NEW"
    )]
    EncryptedKey,
    #[error(
        "contains a corrupt or unsupported private key; use RSA (2048 bits or more), ECDSA \
         P-256, P-384 or P-521, or Ed25519"
    )]
    KeyKind,
    #[error("does not match the private key in {key}; use a matching certificate and key")]
    NotAPair { key: String },
    #[error("is given without {missing}; set both or neither")]
    MissingCounterpart { missing: String },
    #[error("contains no certificate; add the CA certificate in PEM format")]
    NoCertificates,
    #[error(
        "is not a valid host name; use the name in Consul's certificate, like server.dc1.consul"
    )]
    ServerName,

    // etcd.
    #[error("is not supported with etcd; {instead}")]
    NotOnEtcd { instead: &'static str },
    #[error(
        "is an etcd option, but the store is Consul; set `dcs-type: etcd` or --dcs-type=etcd, \
         or use {instead}"
    )]
    NotOnConsul { instead: &'static str },
    #[error("{what}; use for example https://etcd1.example.net:2379 or http://[::1]:2379")]
    EtcdEndpoint { what: &'static str },
    #[error("contains a user name or password; use --etcd-user and --etcd-password-file instead")]
    EtcdCredentials,
    #[error("is not a valid user name; use a name that `etcdctl user list` shows")]
    EtcdUser,
    #[error("is not a valid host name; use a name in etcd's certificate, like etcd.example.net")]
    EtcdServerName,

    // Patroni mode.
    #[error("is not valid TOML: {reason}")]
    NotToml { reason: String },
    #[error("has a syntax error in line {line}; use NAME=VALUE, and close any quotes")]
    NotAVariable { line: usize },
    #[error(
        "is not supported; use etcd or consul, or `dcs-type: patroni`, which works with any \
         store that Patroni uses"
    )]
    FollowedType,
    #[error("must be an HTTP status, such as 200, because dcs-type is patroni")]
    HttpStatus,
    #[error(
        "is not a valid URL for Patroni's API; use one like http://127.0.0.1:8008, without a \
         user name or query"
    )]
    PatroniUrl,
    #[error(
        "does not apply to `vip-elector follow`, because Patroni chooses the leader; remove it, \
         and use patronictl"
    )]
    ElectionOnly,
    #[error("applies only to `vip-elector follow`; remove it")]
    FollowerOnly,
    #[error(
        "is shorter than {min} bytes; generate a secret with `head -c 32 /dev/urandom | \
         base64`, and copy it to all hosts"
    )]
    ShortSecret { min: usize },

    // Syntax that belongs to another program, such as keepalived or ip(8).
    #[error("is a keepalived directive; {instead}")]
    Keepalived { instead: &'static str },
    #[error("is a keepalived configuration; convert it with `vip-elector import FILE`")]
    KeepalivedFile,
    #[error(
        "starts with `[`, so YAML reads it as a list; quote the whole command, like '[ -f FILE \
         ]'"
    )]
    CommandAsList,
    #[error("has extra words after the IP address; use only `ip: {address}`{keys}")]
    AfterAddress { address: String, keys: String },
    #[error(
        "contains several addresses; put one in `ip`, and the others in a list like `addresses: \
         [192.0.2.11, 192.0.2.12]`"
    )]
    SeveralAddresses,
}

impl Fault {
    /// Returns the error for a `key` that is not in `known`, with advice if it is a keepalived
    /// directive or a likely typo.
    pub(in crate::config) fn unknown_option(key: &str, known: &[&'static str]) -> Self {
        if let Some(instead) = instead_of(key) {
            return Self::Keepalived { instead };
        }
        let suggestion = Self::misspelt(key, known.iter().copied());
        let known = known.join(", ");
        suggestion.unwrap_or(Self::UnknownOption { known })
    }

    /// Turns a `NotOneOf` error into a "did you mean" error if `value` resembles one of the allowed
    /// keywords. Other errors are returned unchanged.
    pub(super) fn about(self, value: &str) -> Self {
        let Self::NotOneOf { known } = self else {
            return self;
        };
        Self::misspelt(value, words(known)).unwrap_or(self)
    }

    fn misspelt(typed: &str, known: impl Iterator<Item = &'static str>) -> Option<Self> {
        let suggestion = similar(typed, known)?.to_owned();
        Some(Self::Misspelt { suggestion })
    }
}

/// Returns the words of a list such as `text, json or go`.
fn words(listed: &'static str) -> impl Iterator<Item = &'static str> {
    listed.split(", ").flat_map(|part| part.split(" or "))
}

/// Returns advice on how to set `key` in a process with several groups, where its `VIP_*` variable
/// is not allowed.
fn instead(key: &str) -> String {
    match key {
        "trigger-value" => "start vip-elector with --hostname".to_owned(),
        key => format!("set {key} in each file"),
    }
}
