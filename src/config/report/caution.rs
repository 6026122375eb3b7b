//! Pure: warnings about settings that are valid, but probably not what the operator intended.

use std::net::IpAddr;

use thiserror::Error;

use super::super::duration::Go;
use super::super::origin::Origin;

/// What is suspicious about a value, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum WarningKind {
    #[error("is an old name that only vip-manager 4.2 and earlier read; rename it to {new}")]
    OlderName { new: String },
    #[error("is not read by vip-manager, although its sample file has it; rename it to {new}")]
    NeverRead { new: String },
    #[error(
        "uses an old name and is overridden by {other}, as in vip-manager 5; remove the old \
         name"
    )]
    OlderNameIgnored { other: Origin },
    #[error("is unknown and ignored; correct the name or remove it")]
    UnknownKey,
    #[error("is unknown and ignored; did you mean {suggestion}?")]
    MisspeltKey { suggestion: String },
    #[error(
        "contains `/`, so the other hosts do not see this host as a standby; use a name without \
         `/`"
    )]
    NoCandidate,
    #[error("differs from the name that vip-manager expects, {other}; use the same name in both")]
    NotTheTriggerValue { other: String },
    #[error(
        "is too short for vip-manager's interval of {interval}, so two hosts may hold the VIP \
         after a failover; use {min} or more"
    )]
    LockDelayBelowInterval { interval: Go, min: Go },
    #[error(
        "lets a killed or frozen daemon keep the VIP while another host takes over; use auto \
         unless the VIP's refresh events disturb another program"
    )]
    NoKernelLease,
    #[error(
        "opens the status port to the network, without authentication or encryption; use \
         127.0.0.1 unless the network is trusted"
    )]
    ListensOnNetwork,
    #[error(
        "disables verification of {store}'s certificate, so an attacker could impersonate \
         {store}; set the CA with {flag} instead"
    )]
    Unverified {
        store: &'static str,
        flag: &'static str,
    },
    #[error(
        "is on the command line, where every local user can read it; put it in a file and use \
         {flag}"
    )]
    InProcessList { flag: &'static str },
    #[error(
        "differs from the token in CONSUL_HTTP_TOKEN_FILE: vip-elector uses CONSUL_HTTP_TOKEN, and Consul's own client \
         uses the file; set only one of them"
    )]
    TokenFileDiffers,
    #[error(
        "does not exist on this host, so the group waits for it to appear; check the name with \
         `ip link`"
    )]
    NoInterfaceYet,
    #[error(
        "is ignored, because {shared} has no group of that name; correct the name or remove it"
    )]
    NoSuchEntry { shared: Origin },
    #[error(
        "values use {prefixes} different key prefixes, and each prefix needs a separate watch; \
         use a common prefix, as in service/vips/web and service/vips/db"
    )]
    ManyKeyPrefixes { prefixes: usize },
    #[error(
        "is set for {groups} groups; with more than {max}, leaders lose their VIPs while \
         {store} is unreachable, and the default lock-delay is {lock_delay}"
    )]
    ManyGroups {
        groups: usize,
        max: usize,
        store: &'static str,
        lock_delay: Go,
    },
    #[error(
        "is set to {addresses} IPv6 VIPs; Linux is slow to refresh more than {max}, so the \
         default lock-delay is {lock_delay} (tested with up to 2000 on one host)"
    )]
    ManyIpv6Addresses {
        addresses: usize,
        max: usize,
        lock_delay: Go,
    },
    #[error(
        "has a path, which is ignored, as in vip-manager; if a proxy in front of Consul needs \
         the path, set the URL as `addr` under `vip-elector:`"
    )]
    PathIgnored,
    #[error("has no scheme, which vip-manager requires; add http:// or https://")]
    SchemeMissing,
    #[error("is skipped, because only *.yml and *.yaml are read; rename it if it defines a group")]
    SkippedFile,
    #[error("has no effect without {without}; add that, or remove this setting")]
    NoEffect { without: &'static str },
    #[error(
        "is at least half the session ttl, so it barely speeds up the detection of a killed or \
         frozen daemon; use less than {half}"
    )]
    LivenessTooLong { half: Go },
    #[error("is missing, so etcd is assumed, as in vip-manager; set `dcs-type: etcd`")]
    EtcdAssumed,
    #[error(
        "is ignored, because it is meant for vip-manager's read-only access; if etcd requires \
         authentication, give vip-elector {instead}"
    )]
    VipManagerCredential { instead: &'static str },
    #[error("has no effect, as in vip-manager; for a failover IP, set `manager-type: hetzner`")]
    HostingType,
    #[error("is unknown and treated as basic, as in vip-manager; use basic or hetzner")]
    ManagerType,
    #[error(
        "is treated as /{prefix}, the default mask of the address class, as in vip-manager; set \
         the prefix length"
    )]
    ClassMask { prefix: u8 },
    #[error(
        "has an extra endpoint, which is ignored because only the local Patroni is queried; \
         remove it"
    )]
    OtherPatroni,
    #[error("can match several hosts; the first in alphabetical order gets the VIP")]
    SeveralMatch,
    #[error(
        "is raised to the minimum of {min}; remove it, and use liveness-ttl to set how soon \
         etcd detects a dead daemon"
    )]
    TtlRaised { min: Go },
    #[error(
        "has a word starting with `!`, which YAML treats as a tag and drops; remove it, or \
         quote the whole value, as in `health-command: '! test -e FILE'`"
    )]
    Tag,
    #[error("has an empty value, which is ignored; use `{spelling}`, or remove it")]
    EmptyCheck { spelling: String },
    #[error("is given more than once, and only the last value is used; {advice}")]
    RepeatedCheck { advice: &'static str },
    #[error("is overridden by {other}; set it in one place only")]
    Replaced { other: Origin },
    #[error(
        "is not read from the environment; use --{name}=VALUE, or `{name}: VALUE` under \
         `vip-elector:`"
    )]
    NoVariable { name: &'static str },
    #[error("is a keepalived directive and is ignored; {instead}")]
    Keepalived { instead: &'static str },
    #[error(
        "is keepalived syntax and is ignored; remove it (a host whose check fails cannot be the \
         leader, unless `health-mode: prefer` is set)"
    )]
    Weight,
    #[error(
        "is keepalived syntax and is read as names to check, so this host can never be the \
         leader; to invert a check, use `health-command: '! COMMAND'`"
    )]
    ReverseWeight,
    #[error(
        "is an IPv6 route with both `proto` and `metric`, so vip-elector could remove an \
         identical route that it did not add; omit one of the two"
    )]
    UnmarkedRoute,
    #[error(
        "has no prefix length, so it covers only {address}/{prefix}; use {}",
        if .address.is_unspecified() { "`default` for the default route" } else { "a prefix length" }
    )]
    HostRoute { address: IpAddr, prefix: u8 },
}
