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
        "is not given; name a file with --config=/etc/vip-elector/vip.yml, or a directory of files with --config-dir; or \
         hold an address without a file: --ip=192.0.2.10/24 --interface=eth0 --trigger-key=KEY"
    )]
    NoFile,
    #[error(
        "has {groups} groups, and a process runs {most} at most; let addresses that move together share a group \
         (`addresses:`), or move groups to other hosts"
    )]
    TooManyGroups { groups: usize, most: usize },
    #[error("cannot be read{}", vip_base::file::advice(.0))]
    Unreadable(#[source] io::Error),
    #[error("cannot be read; it must be a directory that this user may list")]
    UnreadableDirectory(#[source] io::Error),
    #[error("is not UTF-8 text")]
    NotText,
    #[error("is not UTF-8 text from line {line} on; save it as UTF-8")]
    NotUtf8 { line: usize },
    #[error(
        "is not YAML: line {line} holds a space that only looks like one, as text copied from a web page does; type it anew"
    )]
    WideSpace { line: usize },
    #[error("is a template, or a variable, that was never filled in; write the value")]
    Template,
    #[error("is a template that was never filled in: see line {line}")]
    TemplateFile { line: usize },
    #[error("is not YAML: {reason}")]
    NotYaml { reason: String },
    #[error("has a `!` that YAML drops, so it would mean the opposite; write `{spelling}`")]
    Negation { spelling: String },
    #[error(
        "holds more than {most} values, which no file of vip-manager's needs; see whether an alias repeats itself"
    )]
    TooManyValues { most: usize },
    #[error("is empty; write at least dcs-type, dcs-endpoints and trigger-key")]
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
        "holds {found}; write each as `- 2001:db8::10`, or as `- {{ip: 2001:db8::10, netmask: 64}}`"
    )]
    NotAnAddress { found: &'static str },
    #[error(
        "begins or ends with a space, which vip-manager takes for a part of it; write it without"
    )]
    EdgeSpace,
    #[error(
        "is spelled with `-`: write `vip-elector:`, or all that stands in it counts for nothing"
    )]
    NotOwn,
    #[error("holds a NUL (\\0); write it without")]
    Nul,
    #[error("is {found}; write one value")]
    NotOneValue { found: &'static str },
    #[error(
        "is an option of vip-elector's, and counts for nothing outside of its mapping; write it indented below \
         `vip-elector:`"
    )]
    OutsideOwn,
    #[error(
        "is without quotes, and vip-manager takes it for {read}; put it into quotes, or write it in its simplest form"
    )]
    Unquoted { read: String },
    #[error("is not known; correct its name, or leave it out")]
    UnknownKey,
    #[error("is not one of our options; they are {known}")]
    UnknownOption { known: String },
    #[error("is not known; did you mean {meant}?")]
    Misspelt { meant: String },
    #[error("contradicts {other}, which means the same setting; keep {keep} alone")]
    SpellingsDiffer { other: Origin, keep: &'static str },
    #[error("differs from {other}, but one process has one value; write the same in both")]
    FilesDiffer { other: Origin },
    #[error(
        "belongs to one group, but there are {files} files; unset it, and {}", instead(.key)
    )]
    SeveralGroups { files: usize, key: &'static str },
    #[error(
        "belongs to one group, but --config-dir is for many; unset it, and {}", instead(.key)
    )]
    GroupsOfADirectory { key: &'static str },

    // Groups.
    #[error("is missing; write for example `{example}`")]
    Missing { example: &'static str },
    #[error(
        "is not supported: hosts are elected through Consul or etcd, and a vip-manager that follows something else would \
         not hear of it; write consul or etcd, or follow Patroni's leader with `vip-elector follow --config FILE`"
    )]
    DcsType,
    #[error(
        "is missing, which means etcd to vip-manager; write `dcs-type: consul` or `dcs-type: etcd`"
    )]
    NoDcsType,
    #[error("names no key; write for example `{example}`")]
    NoKey { example: &'static str },
    #[error(
        "holds {found:?}, which cannot be seen there; use printable characters, and no space at either end"
    )]
    KeyCharacter { found: char },
    #[error("holds `..`, which Consul does not take; write the key without it")]
    KeyDots,
    #[error("is not how Consul writes this key; write {right}")]
    KeySlashes { right: String },
    #[error("lies in `vip-elector/`, where vip-elector keeps keys of its own; choose another one")]
    ReservedKey,
    #[error("is a part of the lock of {other}; give each group a key that is not below another")]
    KeyOfALock { other: Origin },
    #[error("is the key of {other} too; give each group a key of its own")]
    SameKey { other: Origin },
    #[error("is the address of {other} too; give each group an address of its own")]
    SameAddress { other: Origin },
    #[error("is no IP address; write one like 192.168.0.10 or 2001:db8::10")]
    NoAddress,
    #[error(
        "has another prefix length than netmask; remove netmask, or write `ip: {address}` and `netmask: {prefix}`"
    )]
    AddressWithPrefix { address: String, prefix: String },
    #[error("is no address that a host can hold; write the virtual IP")]
    NoHostAddress,
    #[error("is no prefix length; write a number from 1 to {most}")]
    Netmask { most: u8 },
    #[error("is a dotted mask; write the prefix length: `netmask: {prefix}`")]
    DottedNetmask { prefix: u32 },
    #[error("is no interface of this host; `ip link` lists them")]
    NoInterface,
    #[error(
        "is a label and no interface; write `interface: {interface}` and, below `vip-elector:`, `label: {label}`"
    )]
    InterfaceAlias { interface: String, label: String },
    #[error("is the IPv6 form of an IPv4 address, which no neighbour asks for; write {address}")]
    MappedAddress { address: std::net::Ipv4Addr },
    #[error("is the address of the network {network} itself; write one of its hosts")]
    NetworkAddress { network: String },
    #[error("is the broadcast address of {network}; write one of its hosts")]
    BroadcastAddress { network: String },
    #[error(
        "is no label for an address on {interface}; write {interface}, or a name that begins with it, like \
         {interface}:vip, of at most {most} letters"
    )]
    Label { most: usize, interface: String },
    #[error("is for an IPv6 address, and the kernel has labels for IPv4 alone; leave it out")]
    LabelOfIpv6,
    #[error(
        "means an address that moves through Hetzner's API, which --manage-vip does not call; leave \
         --manage-vip out and let vip-manager move it"
    )]
    Hetzner,
    #[error("is not known; write {known}")]
    NotOneOf { known: &'static str },
    #[error("is empty; give this host a name, or set --hostname")]
    NoHostName,
    #[error(
        "is no name of a host: write at most {most} bytes, on one line, and the same for vip-manager"
    )]
    TriggerValue { most: usize },

    // Session.
    #[error(transparent)]
    Duration(duration::ParseError),
    #[error("is outside of what Consul takes; write 10s to 24h")]
    Ttl,
    #[error("is more than Consul takes; write 60s or less")]
    LockDelay,
    #[error("is out of range; write {range}")]
    OutOfRange { range: &'static str },
    #[error(
        "is no number of milliseconds; write for example `interval: 1000`, as vip-manager needs it"
    )]
    Interval,
    #[error(
        "is too short with --manage-vip: a leader may keep the address without an answer \
         for as long as the lock-delay, never longer, so it could not be held; write 250ms or more, \
         and 1s or more with --kernel-lease=off"
    )]
    LockDelayBelowLease,
    #[error("is given without check-id, the check to watch; name it, or leave check-mode out")]
    NothingToWatch,
    #[error(
        "differs from {other}, but with --check-mode=watch a process follows one check; write the same in \
         both, leave check-mode out, or run a process for each"
    )]
    ChecksToWatch { other: Origin },

    // Health, liveness, peers.
    #[error("has an empty value; write `{spelling}`, or remove the key")]
    EmptyCheck { spelling: String },
    #[error("is given more than once, so an earlier value would be lost; {advice}")]
    RepeatedCheck { advice: &'static str },
    #[error("is no name of a service; write one like haproxy, or postgresql@16-main")]
    HealthUnit,
    #[error(
        "is no port; write one like 443 or localhost:443, or an IP address with its port, like 192.0.2.11:443"
    )]
    HealthPort,
    #[error("is no name of an interface; write one that `ip link` lists")]
    InterfaceName,
    #[error(
        "{why}; write a route like `default via 192.0.2.1`, with `dev`, `src`, `metric`, `table`, `scope`, `proto`, \
         `mtu`, `advmss` or `onlink` if needed"
    )]
    Route { why: String },
    #[error("is no URL; write one like http://127.0.0.1:80/health")]
    HealthUrl(#[source] url::ParseError),
    #[error("has a scheme that is not spoken here; write http:// or https://")]
    HealthScheme,
    #[error(
        "contains a user name or password, which is not supported; remove them, or send the \
         request with --health-command"
    )]
    HealthCredentials,
    #[error("is out of range; write {least} to {most}")]
    TimeRange { least: Go, most: Go },
    #[error("is not usable; write a whole number from {least} to {most}")]
    NumberRange { least: String, most: String },
    #[error("is too short to be kept alive; write 1s or more, or 0s for none (3s is the default)")]
    LivenessTtl,
    #[error("is out of range; write 1s to 24h, or 0s for none (1m is the default)")]
    AnnounceRefresh,
    #[error(
        "is too short for this lock-delay: if the daemon and what it serves are killed together, the \
         kernel takes the address away too late; write {least} or more"
    )]
    LivenessBelowKernel { least: Go },
    #[error(
        "is no address to listen on; write one of this host's with a port, like 0.0.0.0:8547 or \
         [::]:8547"
    )]
    PeerListen,

    #[error(
        "is no address to listen on; write one of this host's with a port, like 127.0.0.1:8548 or \
         [::1]:8548, or off"
    )]
    Listen,

    // Consul.
    #[error("names no endpoint; write for example http://127.0.0.1:8500")]
    NoEndpoint,
    #[error("is no URL; write host:port, http://host:port, https://host:port or unix:///path")]
    Url(#[source] url::ParseError),
    #[error("is no address of Consul's; write {right}")]
    Endpoint { right: String },
    #[error(
        "has an IPv4 address that not every program reads alike; write its four numbers in decimal, without \
         leading zeros, like 10.20.30.40"
    )]
    Ipv4Spelling,
    #[error(
        "has an IPv6 address whose end cannot be told from a port; write it in brackets, like \
         http://[2001:db8::1]:8500"
    )]
    Ipv6WithoutBrackets,
    #[error("has a scheme that is not spoken here; write http://, https:// or unix://")]
    Scheme,
    #[error("has no absolute path; write unix:///path/to/socket")]
    SocketPath,
    #[error(
        "holds a user or a password; write user:password into CONSUL_HTTP_AUTH, or into the file of \
         --http-auth-file"
    )]
    Credentials,
    #[error("goes on with ? or # after the path; leave that out")]
    UrlTail,
    #[error(transparent)]
    Secret(TokenFileError),
    #[error("is no PEM file of {kind}: it has no block {wanted:?}; {hint}")]
    NotPem {
        kind: &'static str,
        wanted: &'static str,
        hint: &'static str,
    },
    #[error(
        "would not be read whole: line {line} holds more than `-----BEGIN {kind}-----`; give that a line of its \
         own, with no space in front"
    )]
    PemLine { line: usize, kind: &'static str },
    #[error(
        "would not be read whole: line {line} begins a certificate in a form of OpenSSL's own; write that one anew, \
         with openssl x509 -in OLD -out NEW"
    )]
    OpensslCertificate { line: usize },
    #[error("holds a certificate that cannot be read; copy the file anew")]
    BrokenCertificate,
    #[error("holds a private key that cannot be read; copy the file anew")]
    BrokenKey,
    #[error(
        "holds an encrypted private key, and nobody is there to type its password; write it \
         unencrypted, with openssl pkey -in OLD -out NEW"
    )]
    EncryptedKey,
    #[error(
        "holds a private key that is broken, or of a kind that is not spoken here; make one of RSA \
         from 2048 bits on, ECDSA P-256, P-384 or P-521, or Ed25519"
    )]
    KeyKind,
    #[error("belongs to another key than that of {key}; name the two that belong together")]
    NotAPair { key: String },
    #[error("is given without {missing}; set both or neither")]
    Partner { missing: String },
    #[error("holds no certificate; put the CA's there, in PEM")]
    NoCertificates,
    #[error(
        "is no host name; write the one that Consul's certificate carries, like server.dc1.consul"
    )]
    ServerName,

    // etcd.
    #[error("does not exist on etcd; {instead}")]
    NotOnEtcd { instead: &'static str },
    #[error(
        "is for etcd, and the store is Consul; write `dcs-type: etcd` or --dcs-type=etcd, or use {instead}"
    )]
    NotOnConsul { instead: &'static str },
    #[error("{what}; write for example https://etcd1.example.net:2379 or http://[::1]:2379")]
    EtcdEndpoint { what: &'static str },
    #[error("holds a user or a password; give them with --etcd-user and --etcd-password-file")]
    EtcdCredentials,
    #[error("is no name of a user; write one line of text, as `etcdctl user list` shows it")]
    EtcdUser,
    #[error("is no host name; write one that etcd's certificate carries, like etcd.example.net")]
    EtcdServerName,

    // Patroni mode.
    #[error("is not TOML: {reason}")]
    NotToml { reason: String },
    #[error("has a line {line} that is not NAME=VALUE, with any quotes closed; correct it")]
    NotAVariable { line: usize },
    #[error(
        "is not supported: write etcd or consul, or else `dcs-type: patroni`, which works whatever store Patroni uses"
    )]
    FollowedType,
    #[error("must be an HTTP status, such as 200, because dcs-type is patroni")]
    HttpStatus,
    #[error(
        "is no address of Patroni's API; write one like http://127.0.0.1:8008, without a user or a query"
    )]
    PatroniUrl,
    #[error(
        "belongs to an election, and Patroni chooses the leader: leave it out, and use patronictl"
    )]
    OfElection,
    #[error("belongs to `vip-elector follow`; leave it out")]
    OfFollower,
    #[error(
        "is shorter than {least} bytes; fill it with `head -c 32 /dev/urandom | base64`, the same on all hosts"
    )]
    ShortSecret { least: usize },

    // Syntax that belongs to another program, such as keepalived or ip(8).
    #[error("is a directive of keepalived's; {instead}")]
    Keepalived { instead: &'static str },
    #[error("is a file of keepalived's; `vip-elector import FILE` prints the same for vip-elector")]
    KeepalivedFile,
    #[error(
        "is a list to YAML, as is all that begins with `[`; write the whole command in quotes, like '[ -f FILE ]'"
    )]
    CommandAsList,
    #[error(
        "goes on after the address, as for ip(8) or keepalived; write `ip: {address}` alone{keys}"
    )]
    AfterAddress { address: String, keys: String },
    #[error(
        "holds several addresses; write one as `ip`, and the others like `addresses: [192.0.2.11, 192.0.2.12]`"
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
        let meant = Self::misspelt(key, known.iter().copied());
        let known = known.join(", ");
        meant.unwrap_or(Self::UnknownOption { known })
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
        let meant = similar(typed, known)?.to_owned();
        Some(Self::Misspelt { meant })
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
        key => format!("write {key} into each file"),
    }
}
