//! Pure: the table of all options. Each option is declared only here, in one row.
//!
//! A row has the form `CONSTANT: Type = "name" in Section("VALUE"), reload, scope, syntax;`.
//!
//! - `in Section("VALUE")` gives the option a command-line flag, whose help text is the row's doc
//!   comment.
//! - `reload` specifies whether a new value is applied by a reload or needs a restart.
//! - `scope` specifies the modes and stores in which the option exists. `scope.per_group` makes it
//!   a per-group option, and reads its value from a `Group`.
//! - `syntax` specifies the default and the limits. `Reader::get` returns such an option's value,
//!   adds it to the `check-config` output and, if the row has `NeedsRestart`, makes a reload reject
//!   a change. A row without `Type` and `syntax` is a free-text option, such as a path or a
//!   command.

mod row;
mod scope;
mod syntax;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use tracing::Level;
use vip_core::election::lease::MAX_KERNEL_LIFETIME;
use vip_core::election::machine::GiveUp;

pub use self::row::Flag;
use self::row::Reload::{Applies, NeedsRestart, RestartsGroup};
pub(crate) use self::row::Section;
pub(super) use self::row::{OwnOption, Reload};
use self::row::{flag_table, option_table};
use self::scope::{BOTH, ELECTOR, FOLLOWER};
pub(super) use self::scope::{GroupValue, Role};
use self::syntax::{
    GIVE_UP, OPTIONAL_SWITCH, Syntax, TEXT, choice, custom, duration, number, switch,
};
use super::duration::Go;
use super::report::Fault;
use super::text::keyword;
use super::{CheckMode, KernelLease, LogFormat, MetricsDetail, parse};

// Message fragments that explain why a reload cannot change an option.
pub(super) const LOCATION: &str = "the daemon's sessions and keys are stored there";
const SESSION: &str = "the setting is fixed when the session is created";
pub(super) const ADDRESS: &str = "the VIP must be removed and added again";
const OTHERS: &str = "the other hosts already use the old value";
const PRIVILEGES: &str = "privileges are dropped at startup";
pub(super) const ELECTION: &str = "the setting is fixed when the election starts";

// Advice for operators who set a Consul-only option although the store is etcd.
const PROBE: &str = "etcd runs no checks, so use --health-url or --health-command; the drop-in etcd.conf removes \
                     --check-id from vip-elector.service";
const PREFIX: &str = "add a prefix to the trigger key instead";
const USER: &str = "use --etcd-user with --etcd-password-file, or a client certificate";

const ANY_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
const ZERO: Duration = Duration::ZERO;
const HOUR: Duration = secs(60 * 60);
const DAY: Duration = secs(24 * 60 * 60);

// Messages list the options in this order. The limits of `ttl`, `lock-delay` and `liveness-ttl`
// depend on other settings, so `relations.rs` checks them.
option_table! {
    /// Consul addresses, comma-separated [default: from the config file, else 127.0.0.1:8500]
    ADDR = "addr" in Consul("URL"), Applies, BOTH.on_consul("use --etcd-endpoints or dcs-endpoints");
    /// Lifetime of the VIP on the interface, in whole seconds up to 15s; the daemon refreshes it
    /// after half that time, and the kernel removes the VIP if the daemon dies [default: as short
    /// as possible]
    ADDRESS_LIFETIME: Option<Duration> = "address-lifetime" in Vip("DURATION"), NeedsRestart(ADDRESS), BOTH, custom(
        None,
        |text| parse::seconds_within(secs(1)..=secs(MAX_KERNEL_LIFETIME), text).map(Some),
        |lifetime| Some(Go((*lifetime)?).to_string()),
    );
    ADDRESSES = "addresses", RestartsGroup(ADDRESS), BOTH;
    // The real defaults of the three `announce-*` options depend on the VIP, and are in
    // `Announcing::of`.
    ANNOUNCE_COUNT: u32 = "announce-count", RestartsGroup(ADDRESS), BOTH, number!(0, 1..=100);
    ANNOUNCE_INTERVAL: Duration = "announce-interval", RestartsGroup(ADDRESS), BOTH,
        duration!(ZERO, millis(10)..=secs(60));
    ANNOUNCE_REFRESH: Duration = "announce-refresh", RestartsGroup(ADDRESS), BOTH,
        custom(ZERO, parse::refresh_interval, |time| Some(Go(*time).to_string()));
    /// Shell command that must succeed before a new leader adds the VIP; needs --manage-vip
    BEFORE_LEADER = "before-leader" in Hooks("COMMAND"), Applies, ELECTOR;
    /// Shell command to run after the leader has removed the VIP, and before another host may lead;
    /// its failure cancels a planned move; needs --manage-vip
    BEFORE_STANDBY = "before-standby" in Hooks("COMMAND"), Applies, ELECTOR;
    /// CA that issued Consul's certificate, PEM [default: the system's CAs]
    CA_FILE = "ca-file" in Consul("FILE"), Applies, BOTH.on_consul("use --etcd-ca-file");
    /// Directory of CA files, instead of --ca-file
    CA_PATH = "ca-path" in Consul("DIR"), Applies, BOTH.on_consul("use --etcd-ca-file");
    /// How long the interface may lack a carrier before another host takes over, up to 60s
    CARRIER_DELAY: Duration = "carrier-delay" in Vip("DURATION"), NeedsRestart(ADDRESS), BOTH,
        duration!(millis(300), ZERO..=secs(60));
    /// Consul check that must pass for this host to be the leader
    CHECK_ID = "check-id" in Health("ID"), RestartsGroup(SESSION),
        ELECTOR.on_consul(PROBE).per_group(|group| shown(group.session.check_id.as_deref().unwrap_or("none")));
    /// session: a failing Consul check ends the session; watch: the daemon watches the check, and
    /// hands over without the lock-delay
    CHECK_MODE: CheckMode = "check-mode" in Health("MODE"), NeedsRestart(SESSION), ELECTOR.on_consul(PROBE),
        choice!(CheckMode::Session; "session" => CheckMode::Session, "watch" => CheckMode::Watch);
    /// Client certificate for Consul, PEM; needs --client-key
    CLIENT_CERT = "client-cert" in Consul("FILE"), Applies, BOTH.on_consul("use --etcd-cert-file");
    /// Private key of --client-cert, PEM
    CLIENT_KEY = "client-key" in Consul("FILE"), Applies, BOTH.on_consul("use --etcd-key-file");
    ENABLED: bool = "enabled", RestartsGroup(ELECTION), ELECTOR, switch(true);
    /// CA that issued etcd's certificate, PEM [default: from the config file, else the system's CAs]
    ETCD_CA_FILE = "etcd-ca-file" in Etcd("FILE"), Applies, BOTH.on_etcd(CA_FILE.flag);
    /// Client certificate for etcd, PEM; needs --etcd-key-file
    ETCD_CERT_FILE = "etcd-cert-file" in Etcd("FILE"), Applies, BOTH.on_etcd(CLIENT_CERT.flag);
    /// etcd addresses, comma-separated; TLS is used unless they start with http://
    /// [default: from the config file, else http://127.0.0.1:2379]
    ETCD_ENDPOINTS = "etcd-endpoints" in Etcd("URL"), Applies, BOTH.on_etcd(ADDR.flag);
    /// Private key of --etcd-cert-file, PEM
    ETCD_KEY_FILE = "etcd-key-file" in Etcd("FILE"), Applies, BOTH.on_etcd(CLIENT_KEY.flag);
    /// File with the password of --etcd-user
    ETCD_PASSWORD_FILE = "etcd-password-file" in Etcd("FILE"), Applies, BOTH.on_etcd(TOKEN_FILE.flag);
    /// etcd user name, or user:password
    ETCD_USER = "etcd-user" in Etcd("NAME"), Applies, BOTH.on_etcd(TOKEN_FILE.flag);
    /// Hand the VIP over, once per outage, if no standby can reach it. auto: if it has stopped
    /// answering ARP or NDP; true: also if it never answered, or --service-port does not respond
    GIVE_UP_WHEN_UNREACHABLE: GiveUp = "give-up-when-unreachable" in Vip("BOOL"), NeedsRestart(ELECTION), ELECTOR,
        GIVE_UP;
    GROUPS = "groups", Applies, ELECTOR;
    /// CA that issued the certificate of --health-url, PEM [default: the system's CAs]
    HEALTH_CA_FILE = "health-ca-file" in Health("FILE"), Applies, BOTH;
    /// Health check: this shell command must exit with 0
    HEALTH_COMMAND = "health-command" in Health("COMMAND"), Applies, BOTH;
    /// Failures in a row that make this host unhealthy, 1 to 100
    HEALTH_FALL: u32 = "health-fall" in Health("NUMBER"), Applies, BOTH, number!(3, 1..=100);
    /// Health check: these interfaces (comma-separated) must be up and have a carrier
    HEALTH_INTERFACE = "health-interface" in Health("NAME"), Applies, BOTH;
    /// Time between health checks, 50ms to 1h
    HEALTH_INTERVAL: Duration = "health-interval" in Health("DURATION"), Applies, BOTH,
        duration!(secs(1), millis(50)..=HOUR);
    /// require: an unhealthy host never gets the VIP; prefer: it may, if no host is healthy
    HEALTH_MODE: bool = "health-mode" in Health("MODE"), Applies, ELECTOR,
        choice!(false; "require" => false, "prefer" => true);
    /// Health check: these TCP ports (comma-separated) must accept connections; each is PORT on
    /// 127.0.0.1, or ADDR:PORT
    HEALTH_PORT = "health-port" in Health("PORT"), Applies, BOTH;
    /// Successes in a row that make this host healthy again, 1 to 100
    HEALTH_RISE: u32 = "health-rise" in Health("NUMBER"), Applies, BOTH, number!(2, 1..=100);
    /// Whether to verify the certificate of --health-url [default: true]
    HEALTH_SSL_VERIFY: Option<bool> = "health-ssl-verify" in Health("BOOL"), Applies, BOTH, OPTIONAL_SWITCH;
    /// Timeout of a health check; a command that takes longer is killed
    HEALTH_TIMEOUT: Duration = "health-timeout" in Health("DURATION"), Applies, BOTH,
        duration!(secs(1), millis(1)..=HOUR);
    /// Health check: these systemd units (comma-separated) must be active
    HEALTH_UNIT = "health-unit" in Health("UNIT"), Applies, BOTH;
    /// Health check: this HTTP or HTTPS URL must return a 2xx status
    HEALTH_URL = "health-url" in Health("URL"), Applies, BOTH;
    /// Timeout of each hook, after which it is killed
    HOOK_TIMEOUT: Duration = "hook-timeout" in Hooks("DURATION"), Applies, BOTH,
        duration!(secs(10), millis(100)..=HOUR);
    /// File with user:password for HTTP basic authentication
    HTTP_AUTH_FILE = "http-auth-file" in Consul("FILE"), Applies, BOTH.on_consul(USER);
    /// Duplicate address detection before an IPv6 VIP is used: on or off
    IPV6_DAD: bool = "ipv6-dad" in Vip("MODE"), NeedsRestart(ADDRESS), BOTH,
        choice!(false; "on" => true, "off" => false);
    /// Do not drop privileges, so that hooks and the health command inherit them
    KEEP_PRIVILEGES: Option<bool> = "keep-privileges" in Hooks("BOOL"), NeedsRestart(PRIVILEGES), BOTH, OPTIONAL_SWITCH;
    /// auto: the kernel removes the VIP if the daemon is killed or frozen; off: it does not
    KERNEL_LEASE: KernelLease = "kernel-lease" in Vip("MODE"), NeedsRestart(ADDRESS), ELECTOR,
        choice!(KernelLease::Auto; "auto" => KernelLease::Auto, "off" => KernelLease::Off);
    LABEL = "label", RestartsGroup(ADDRESS), BOTH;
    /// Serve /metrics, /livez, /readyz, /leader and /status over HTTP, preferably on 127.0.0.1
    LISTEN: Option<SocketAddr> = "listen" in Monitoring("ADDR:PORT"), Applies, BOTH, custom(
        None,
        parse::listen_address,
        |listen| Some(listen.map_or("off".to_owned(), |address| address.to_string())),
    );
    /// Time until the store detects a killed or frozen daemon; 0s: wait for --ttl instead
    LIVENESS_TTL: Duration = "liveness-ttl" in Detection("DURATION"), RestartsGroup(SESSION),
        ELECTOR.per_group(|group| shown(Go(group.liveness_ttl.unwrap_or_default()))),
        duration!(secs(3), ZERO..=Duration::MAX);
    /// How long to wait for an unresponsive leader before taking over, up to 60s [default: 850ms
    /// with --manage-vip, or 3s if the fast takeover is unavailable; without --manage-vip,
    /// vip-manager's interval plus 1s]
    LOCK_DELAY: Duration = "lock-delay" in Election("DURATION"), RestartsGroup(SESSION),
        BOTH.per_group(|group| shown(Go(group.session.shown_lock_delay()))),
        duration!(secs(3), ZERO..=Duration::MAX);
    /// text, json, go (like the Go vip-elector) or journald; auto: journald if standard output is
    /// connected to the journal, else text
    LOG_FORMAT: LogFormat = "log-format" in Monitoring("FORMAT"), Applies, BOTH, choice!(
        LogFormat::Auto;
        "auto" => LogFormat::Auto,
        "text" => LogFormat::Text,
        "json" => LogFormat::Json,
        "go" => LogFormat::Go,
        "journald" => LogFormat::Journald
    );
    /// error, warn, info, debug or trace
    LOG_LEVEL: Level = "log-level" in Monitoring("LEVEL"), Applies, BOTH, choice!(
        Level::INFO;
        "error" => Level::ERROR,
        "warn" => Level::WARN,
        "info" => Level::INFO,
        "debug" => Level::DEBUG,
        "trace" => Level::TRACE
    );
    MACHINE_FILE = "machine-file", Applies, ELECTOR;
    /// Add the VIP to the interface, so that vip-manager is not needed
    MANAGE_VIP: bool = "manage-vip" in Vip("BOOL"), NeedsRestart(ADDRESS), ELECTOR, switch(false);
    /// groups: /metrics has series for each group; summary: only sums over all groups
    METRICS: MetricsDetail = "metrics" in Monitoring("DETAIL"), Applies, BOTH,
        choice!(MetricsDetail::Groups; "groups" => MetricsDetail::Groups, "summary" => MetricsDetail::Summary);
    /// Namespace in Consul Enterprise
    NAMESPACE = "namespace" in Consul("NAME"), NeedsRestart(LOCATION), BOTH.on_consul(PREFIX);
    /// Shell command to run each time the VIP is added, including when it is restored after removal
    ON_ADDRESS = "on-address" in Hooks("COMMAND"), Applies, BOTH;
    /// Shell command to run when this host cannot be the leader: it is unhealthy, cannot reach the
    /// store, or cannot add the VIP
    ON_FAULT = "on-fault" in Hooks("COMMAND"), Applies, BOTH;
    /// Shell command to run when this host has become the leader and has the VIP
    ON_LEADER = "on-leader" in Hooks("COMMAND"), Applies, BOTH;
    /// Shell command to run when this host stops being the leader, or another host is the leader
    ON_STANDBY = "on-standby" in Hooks("COMMAND"), Applies, BOTH;
    /// Admin partition in Consul Enterprise
    PARTITION = "partition" in Consul("NAME"), NeedsRestart(LOCATION), BOTH.on_consul(PREFIX);
    PATRONI_CA_FILE = "patroni-ca-file", Applies, FOLLOWER;
    PATRONI_CERT_FILE = "patroni-cert-file", Applies, FOLLOWER;
    PATRONI_KEY_FILE = "patroni-key-file", Applies, FOLLOWER;
    PATRONI_URL = "patroni-url", Applies, FOLLOWER;
    /// Time between heartbeats, 10ms to 10s
    PEER_INTERVAL: Duration = "peer-interval" in Detection("DURATION"), NeedsRestart(OTHERS), ELECTOR,
        duration!(millis(50), millis(10)..=secs(10));
    /// UDP address that receives heartbeats
    PEER_LISTEN: SocketAddr = "peer-listen" in Detection("ADDR:PORT"), NeedsRestart(OTHERS), BOTH, custom(
        SocketAddr::new(ANY_ADDRESS, 8547),
        |text| parse::peer_address(text, ANY_ADDRESS),
        |address| Some(address.to_string()),
    );
    PEER_SECRET_FILE = "peer-secret-file", Applies, FOLLOWER;
    /// Heartbeats between the hosts, which detect a dead leader sooner than the store: on or off
    PEER_WATCH: bool = "peer-watch" in Detection("MODE"), NeedsRestart(OTHERS), BOTH,
        choice!(true; "on" => true, "off" => false);
    /// Hand over to a standby of higher priority, even while this host is healthy
    PREEMPT: bool = "preempt" in Election("BOOL"), RestartsGroup(ELECTION),
        ELECTOR.per_group(|group| shown(group.preempt_after.is_some())), switch(false);
    /// How long a host must have been a standby before --preempt hands over to it
    PREEMPT_DELAY: Duration = "preempt-delay" in Election("DURATION"), RestartsGroup(ELECTION),
        ELECTOR.per_group(|group| shown(Go(group.preempt_after?))), duration!(secs(60), ZERO..=DAY);
    /// The standby with the highest priority becomes the next leader; -1000 to 1000
    PRIORITY: i32 = "priority" in Election("NUMBER"), RestartsGroup(OTHERS),
        ELECTOR.per_group(|group| shown(group.priority)), number!(0, -1000..=1000);
    /// Probe the network before adding the VIP. auto: wait while another host of the group has it;
    /// up to 2s: probe that long for any machine that has it; 0s: do not probe
    PROBE_BEFORE_TAKEOVER: Option<Duration> = "probe-before-takeover" in Vip("DURATION"), NeedsRestart(ADDRESS), BOTH, custom(
        None,
        |text| (keyword(text) != "auto").then(|| parse::duration_within(ZERO..=secs(2), text)).transpose(),
        |probe| Some(probe.map_or("auto".to_owned(), |time| Go(time).to_string())),
    );
    /// As a standby, take over from a leader of lower priority after this time [default: never]
    RECLAIM_AFTER: Option<Duration> = "reclaim-after" in Election("DURATION"), Applies, ELECTOR, custom(
        None,
        |text| (keyword(text) != "never").then(|| parse::duration_within(ZERO..=DAY, text)).transpose(),
        |time| Some(Go((*time)?).to_string()),
    );
    /// Reset the clients' connections when the VIP moves, so that they reconnect at once: on or off
    RESET_CLIENTS: bool = "reset-clients" in Vip("MODE"), NeedsRestart(ADDRESS), BOTH,
        choice!(true; "on" => true, "off" => false);
    ROUTES = "routes", RestartsGroup(ADDRESS), BOTH;
    /// TCP port of the service behind the VIP, which the other hosts check by connecting; 0: only
    /// check that the VIP responds to ARP or ping
    SERVICE_PORT: u16 = "service-port" in Vip("PORT"), Applies,
        ELECTOR.per_group(|group| shown(group.service_port.unwrap_or(0)).filter(|_| !group.vips.is_empty())),
        number!(0, 0..=u16::MAX);
    /// Balance groups automatically: after 10 minutes, move them to hosts of equal priority that
    /// lead fewer groups
    SPREAD: bool = "spread" in Election("BOOL"), Applies, ELECTOR, switch(false);
    /// Whether to verify the store's certificate; false is only for tests [default: true]
    SSL_VERIFY: Option<bool> = "ssl-verify" in Tls("BOOL"), Applies, BOTH, OPTIONAL_SWITCH;
    /// Name that the store's certificate must have [default: the host in its address]
    TLS_SERVER_NAME = "tls-server-name" in Tls("NAME"), Applies, BOTH;
    /// File with the ACL token
    TOKEN_FILE = "token-file" in Consul("FILE"), Applies, BOTH.on_consul(USER);
    /// TTL of the session, 10s to 24h
    TTL: Duration = "ttl" in Election("DURATION"), RestartsGroup(SESSION),
        ELECTOR.per_group(|group| shown(Go(group.session.ttl))), duration!(secs(10), ZERO..=Duration::MAX);
    /// Whether this host may use an IPv6 VIP for its own connections: avoid or allow
    VIP_SOURCE: bool = "vip-source" in Vip("MODE"), NeedsRestart(ADDRESS), BOTH,
        choice!(false; "avoid" => false, "allow" => true);
    /// Let the leader keep the VIP during a store outage, with the other hosts' support: auto or off
    VOUCH: bool = "vouch" in Election("MODE"), NeedsRestart(ADDRESS), ELECTOR,
        choice!(true; "auto" => true, "off" => false);
    /// Run as a witness: a third machine that supports the leader, but never holds the VIP
    WITNESS: bool = "witness" in Election("BOOL"), NeedsRestart(ADDRESS), ELECTOR, switch(false);
}

// The flags that have no key in the `vip-elector:` mapping.
flag_table! {
    /// Configuration file; repeat the flag for several groups
    CONFIG = "config" in Files("FILE");
    /// Alias of --config, for compatibility with the Go vip-elector
    VIP_MANAGER_CONFIG = "vip-manager-config" in Files("FILE");
    /// Directory of configuration files (*.yml, *.yaml), one for each group
    CONFIG_DIR = "config-dir" in Files("DIR");
    /// The virtual IP (VIP) with its prefix length, such as 192.0.2.10/24
    IP = "ip" in NoFile("ADDRESS");
    /// The network interface for the VIP
    INTERFACE = "interface" in NoFile("NAME");
    /// Key in the store that the hosts compete for; also the name of the group
    TRIGGER_KEY = "trigger-key" in NoFile("KEY");
    /// The store: consul or etcd [default: from the config file, else consul]
    DCS_TYPE = "dcs-type" in NoFile("STORE");
    /// This host's name in the group [default: trigger-value, else the host name]
    HOSTNAME = "hostname" in Election("NAME");
    /// ACL token; every local user can read a command line, so prefer --token-file
    TOKEN = "token" in Consul("TOKEN");
    /// Password of --etcd-user; every local user can read a command line, so prefer
    /// --etcd-password-file
    ETCD_PASSWORD = "etcd-password" in Etcd("PASSWORD");
    /// Addresses of the store, comma-separated, or the address of Patroni's API
    DCS_ENDPOINTS = "dcs-endpoints" in Follower("URL");
    /// This host's name in Patroni; with --dcs-type=patroni, an HTTP status
    /// [default: the host name, or 200]
    TRIGGER_VALUE = "trigger-value" in Follower("VALUE");
    /// Prefix length of --ip
    NETMASK = "netmask" in Follower("BITS");
    /// The same as --token
    CONSUL_TOKEN = "consul-token" in Follower("TOKEN");
    /// basic: add the VIP to the interface; hetzner: have a failover IP routed here [default: basic]
    MANAGER_TYPE = "manager-type" in Follower("TYPE");
    /// Maximum time between two checks of Patroni's leader; can only shorten the built-in interval
    INTERVAL = "interval" in Follower("MS");
    /// Ignored, as in vip-manager
    RETRY_NUM = "retry-num" in Follower("NUMBER");
    /// Ignored, as in vip-manager
    RETRY_AFTER = "retry-after" in Follower("MS");
}

/// The options that an entry of `groups` takes from the top level, unless it sets them itself.
const INHERITED: [&str; 7] = [
    LIVENESS_TTL.name,
    LOCK_DELAY.name,
    PREEMPT.name,
    PREEMPT_DELAY.name,
    PRIORITY.name,
    RECLAIM_AFTER.name,
    TTL.name,
];

/// Returns whether an entry of `groups` takes the option or vip-manager setting `name` from the top
/// level, unless the entry sets it.
pub(super) fn is_inherited(name: &str) -> bool {
    let settings = [INTERFACE, INTERVAL, MANAGER_TYPE, TRIGGER_VALUE].map(|flag| flag.name);
    INHERITED.contains(&name) || settings.contains(&name)
}

/// Returns whether an entry of `groups` may set the option `name`.
pub(super) fn is_for_entries(name: &str) -> bool {
    let own = [
        ADDRESSES.name,
        CHECK_ID.name,
        ENABLED.name,
        HOOK_TIMEOUT.name,
        LABEL.name,
        ROUTES.name,
        SERVICE_PORT.name,
    ];
    let has_prefix = ["announce-", "before-", "health-", "on-"]
        .iter()
        .any(|prefix| name.starts_with(prefix));
    own.contains(&name) || INHERITED.contains(&name) || has_prefix && OWN_OPTIONS.contains(&name)
}

/// Returns all configuration flags, of both election mode and Patroni mode.
pub fn flags() -> impl Iterator<Item = &'static Flag> {
    OTHER_FLAGS.iter().chain(OPTION_FLAGS.iter().flatten())
}

/// Returns vip-manager's flags, which are accepted only in Patroni mode.
pub(crate) fn follower_flags() -> impl Iterator<Item = &'static Flag> {
    flags().filter(|flag| flag.section == Section::Follower)
}

/// Returns the canonical spelling of a setting's value, so that `2s` and `2000ms` compare equal.
/// Free text and invalid values are returned unchanged.
pub(super) fn canonical(name: &str, text: &str) -> String {
    if name == DCS_TYPE.name {
        return keyword(text);
    }
    let found = CANONICAL.iter().find(|(known, _)| *known == name);
    let found = found.and_then(|(_, canonical)| canonical(text));
    found.unwrap_or_else(|| text.to_owned())
}

fn shown(value: impl ToString) -> Option<String> {
    Some(value.to_string())
}

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

const fn millis(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

#[cfg(test)]
mod tests;
