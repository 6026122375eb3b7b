//! Pure: warnings about settings that are valid, but probably not what the operator intended.

use std::net::IpAddr;

use thiserror::Error;

use super::super::duration::Go;
use super::super::origin::Origin;

/// What is suspicious about a value, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum WarningKind {
    #[error("is an older name, which only vip-manager up to 4.2 reads; write {new}")]
    OlderName { new: String },
    #[error("is no name that vip-manager reads, though its sample file has it; write {new}")]
    NeverRead { new: String },
    #[error("has an older name, and {other} counts, as in vip-manager 5; leave the older one out")]
    OlderNameIgnored { other: Origin },
    #[error("is not known, and ignored; correct its name, or leave it out")]
    UnknownKey,
    #[error("is not known, and ignored; did you mean {meant}?")]
    MisspeltKey { meant: String },
    #[error(
        "holds a `/`, so that the other hosts do not count this one as a standby; write a name without it"
    )]
    NoCandidate,
    #[error(
        "is written as this host's value, but vip-manager compares with {other}; write the same in both"
    )]
    NotTheTriggerValue { other: String },
    #[error(
        "leaves vip-manager no time to notice that this host leads no longer (its interval is {interval}), so that two hosts \
         may hold the address; write {least} or more"
    )]
    LockDelayBelowInterval { interval: Go, least: Go },
    #[error(
        "leaves the address up when the daemon is killed or frozen, while another host takes it; write \
         auto unless another program of this host cannot bear the refresh events"
    )]
    NoKernelLease,
    #[error(
        "is more than this host: whoever reaches it can read, unencrypted, who leads and what goes wrong; \
         write 127.0.0.1 unless the network keeps strangers out"
    )]
    ListensBeyond,
    #[error(
        "leaves {store}'s certificate unverified, so anybody in between can pose as {store}; name its CA with {flag} instead"
    )]
    Unverified {
        store: &'static str,
        flag: &'static str,
    },
    #[error(
        "is on the command line, where every user of this host can read it; write it into a file, and \
         name that with {flag}"
    )]
    InProcessList { flag: &'static str },
    #[error(
        "differs from the token in CONSUL_HTTP_TOKEN_FILE: vip-elector uses CONSUL_HTTP_TOKEN, and Consul's own client \
         uses the file; set only one of them"
    )]
    TokenFileDiffers,
    #[error(
        "is no interface of this host, so that this group waits for it; `ip link` lists those that are there"
    )]
    NoInterfaceYet,
    #[error(
        "differs from {other}: each ends the sessions of its own groups, but the maintenance of the services that \
         own them is not noticed, only that of the node; run a process for each check where that matters"
    )]
    SeveralChecks { other: Origin },
    #[error(
        "lies in {folders} folders, and each is watched by itself; groups whose keys share one, like \
         service/vips/web and service/vips/db, share the watching"
    )]
    ManyFolders { folders: usize },
    #[error(
        "is set for {groups} groups; with more than {most}, hosts do not vouch for a leader while {store} is silent, and a \
         lock-delay that is not set is {lock_delay}"
    )]
    ManyGroups {
        groups: usize,
        most: usize,
        store: &'static str,
        lock_delay: Go,
    },
    #[error(
        "is an IPv6 address {addresses} times; with more than {most}, Linux needs so long to prolong them that a \
         lock-delay that is not set is {lock_delay}; one host has held 2000"
    )]
    ManyIpv6Addresses {
        addresses: usize,
        most: usize,
        lock_delay: Go,
    },
    #[error(
        "has a path, which is left out, as vip-manager does; where a proxy in front of Consul needs it, write the \
         address as `addr` below `vip-elector:`"
    )]
    PathLeftOut,
    #[error(
        "has no scheme, without which vip-manager takes no address; write http:// or https:// in front"
    )]
    SchemeMissing,
    #[error(
        "asks the virtual IP, which is on no host once the probe has failed everywhere, so that no host gets well \
         again; name 127.0.0.1, or an address that the host keeps"
    )]
    ProbesVirtualIp,
    #[error(
        "is skipped, because only *.yml and *.yaml are read; rename it if it describes a group"
    )]
    SkippedFile,
    #[error("means nothing without {without}; add that, or leave this out")]
    Idle { without: &'static str },
    #[error(
        "is at least half the ttl of the session, so a daemon that is killed or frozen is hardly missed \
         sooner for it; write less than {half}"
    )]
    LivenessTooLong { half: Go },
    #[error("is missing, which means etcd, as it does to vip-manager; write `dcs-type: etcd`")]
    EtcdAssumed,
    #[error(
        "is vip-manager's, which only reads, and is not used; if etcd asks for it, give vip-elector {instead}"
    )]
    VipManagers { instead: &'static str },
    #[error("has no effect, as in vip-manager; for a failover IP, write `manager-type: hetzner`")]
    HostingType,
    #[error("is not known, and means basic, as in vip-manager; write basic or hetzner")]
    ManagerType,
    #[error(
        "means /{prefix}, the mask of the address's class, as in vip-manager; write the prefix length"
    )]
    ClassMask { prefix: u8 },
    #[error(
        "is ignored, because only this host's own Patroni can say whether it leads; leave it out"
    )]
    OtherPatroni,
    #[error("can match on several hosts: the first of them by name gets the address")]
    SeveralMatch,
    #[error(
        "is raised to {least}; leave it out, because liveness-ttl says how soon etcd notices a dead daemon"
    )]
    TtlRaised { least: Go },
    #[error(
        "has a word that begins with `!`, which to YAML is a tag and no part of the value; leave it out, or put the whole \
         value in quotes, as in `health-command: '! test -e FILE'`"
    )]
    Tag,
    #[error("has an empty value, which is ignored; write `{spelling}`, or leave it out")]
    EmptyCheck { spelling: String },
    #[error("is given more than once, and only the last one counts; {advice}")]
    RepeatedCheck { advice: &'static str },
    #[error("is ignored, because {other} replaces it; write it in one place only")]
    Replaced { other: Origin },
    #[error(
        "is not read from the environment; write --{name}=VALUE, or `{name}: VALUE` below `vip-elector:`"
    )]
    NoVariable { name: &'static str },
    #[error("is a directive of keepalived's, and ignored; {instead}")]
    Keepalived { instead: &'static str },
    #[error(
        "is keepalived's, and ignored: a host whose check fails does not lead, unless `health-mode: prefer` is set; leave it out"
    )]
    Weight,
    #[error(
        "is keepalived's, and is taken for names to check, so that this host never leads; to turn a check round, write \
         `health-command: '! COMMAND'`"
    )]
    ReverseWeight,
    #[error(
        "is for IPv6 and has both `proto` and `metric`, so an equal route of the host's own would be removed in its \
         place; leave one of them out"
    )]
    UnmarkedRoute,
    #[error(
        "has no prefix length, so it leads to the one address {address}/{prefix}; write {}",
        if .address.is_unspecified() { "`default` for the default route" } else { "the prefix length" }
    )]
    HostRoute { address: IpAddr, prefix: u8 },
}
