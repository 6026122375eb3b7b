//! Pure: the table of our own options. Each has one row: its name, its flag, the words that it takes,
//! whether a reload may change it, and where it applies.
//!
//! The help of a flag is in `cli.rs`. The default and the limits of an option are in the file that is
//! named after its subject.

mod row;
mod scope;

use tracing::Level;

pub(crate) use self::row::FlagOnly;
pub(super) use self::row::OwnOption;
use self::row::Reload::{Applies, NeedsRestart, RestartsGroup};
use self::row::{list_words, option_table, typed_by};
pub(super) use self::scope::Role;
use self::scope::{BOTH, ELECTOR, FOLLOWER};
use super::{CheckMode, KernelLease, LogFormat, MetricsDetail};

// Why a reload cannot change an option.
pub(super) const LOCATION: &str = "the sessions and the keys are there";
const SESSION: &str = "the session was made with it";
pub(super) const ADDRESS: &str = "the address is held by it";
const OTHERS: &str = "the other hosts were told of it";
const PRIVILEGES: &str = "privileges are given up at the start";
pub(super) const ELECTION: &str = "the election was begun with it";

// What etcd has in place of an option of Consul's.
const PROBE: &str = "etcd runs no checks, so use --health-url or --health-command; the drop-in etcd.conf takes \
                     --check-id out of vip-elector.service";
const PREFIX: &str = "begin the trigger key with a prefix of your own instead";
const USER: &str = "use --etcd-user with --etcd-password-file, or a client certificate";

// CONSTANT = "name" in field_of_flags, what a reload does, where it applies, Type { "word" => meaning };
// An option without `in` has no flag. Messages list the options and their words in this order.
option_table! {
    ADDR = "addr" in addr, Applies, BOTH.on_consul("use --etcd-endpoints or dcs-endpoints");
    ADDRESS_LIFETIME = "address-lifetime" in address_lifetime, NeedsRestart(ADDRESS), BOTH;
    ADDRESSES = "addresses", RestartsGroup(ADDRESS), BOTH;
    ANNOUNCE_COUNT = "announce-count", RestartsGroup(ADDRESS), BOTH;
    ANNOUNCE_INTERVAL = "announce-interval", RestartsGroup(ADDRESS), BOTH;
    ANNOUNCE_REFRESH = "announce-refresh", RestartsGroup(ADDRESS), BOTH;
    CA_FILE = "ca-file" in ca_file, Applies, BOTH.on_consul("use --etcd-ca-file");
    CA_PATH = "ca-path" in ca_path, Applies, BOTH.on_consul("use --etcd-ca-file");
    CARRIER_DELAY = "carrier-delay" in carrier_delay, NeedsRestart(ADDRESS), BOTH;
    CHECK_ID = "check-id" in check_id, RestartsGroup(SESSION), ELECTOR.on_consul(PROBE);
    CHECK_MODE = "check-mode" in check_mode, NeedsRestart(SESSION), ELECTOR.on_consul(PROBE), CheckMode {
        "session" => CheckMode::Session,
        "watch" => CheckMode::Watch
    };
    CLIENT_CERT = "client-cert" in client_cert, Applies, BOTH.on_consul("use --etcd-cert-file");
    CLIENT_KEY = "client-key" in client_key, Applies, BOTH.on_consul("use --etcd-key-file");
    ETCD_CA_FILE = "etcd-ca-file" in etcd_ca_file, Applies, BOTH.on_etcd(CA_FILE.flag);
    ETCD_CERT_FILE = "etcd-cert-file" in etcd_cert_file, Applies, BOTH.on_etcd(CLIENT_CERT.flag);
    ETCD_ENDPOINTS = "etcd-endpoints" in etcd_endpoints, Applies, BOTH.on_etcd(ADDR.flag);
    ETCD_KEY_FILE = "etcd-key-file" in etcd_key_file, Applies, BOTH.on_etcd(CLIENT_KEY.flag);
    ETCD_PASSWORD_FILE = "etcd-password-file" in etcd_password_file, Applies, BOTH.on_etcd(TOKEN_FILE.flag);
    // Its flag may hold a password, and is kept as a secret.
    ETCD_USER = "etcd-user", Applies, BOTH.on_etcd(TOKEN_FILE.flag);
    GIVE_UP_WHEN_UNREACHABLE = "give-up-when-unreachable" in give_up_when_unreachable, NeedsRestart(ELECTION), ELECTOR;
    HEALTH_CA_FILE = "health-ca-file" in health_ca_file, Applies, BOTH;
    HEALTH_COMMAND = "health-command" in health_command, Applies, BOTH;
    HEALTH_FALL = "health-fall" in health_fall, Applies, BOTH;
    HEALTH_INTERFACE = "health-interface" in health_interface, Applies, BOTH;
    HEALTH_INTERVAL = "health-interval" in health_interval, Applies, BOTH;
    HEALTH_MODE = "health-mode" in health_mode, Applies, ELECTOR, bool { "require" => false, "prefer" => true };
    HEALTH_PORT = "health-port" in health_port, Applies, BOTH;
    HEALTH_RISE = "health-rise" in health_rise, Applies, BOTH;
    HEALTH_SSL_VERIFY = "health-ssl-verify" in health_ssl_verify, Applies, BOTH;
    HEALTH_TIMEOUT = "health-timeout" in health_timeout, Applies, BOTH;
    HEALTH_UNIT = "health-unit" in health_unit, Applies, BOTH;
    HEALTH_URL = "health-url" in health_url, Applies, BOTH;
    HOOK_TIMEOUT = "hook-timeout" in hook_timeout, Applies, BOTH;
    HTTP_AUTH_FILE = "http-auth-file" in http_auth_file, Applies, BOTH.on_consul(USER);
    IPV6_DAD = "ipv6-dad" in ipv6_dad, NeedsRestart(ADDRESS), BOTH, bool { "on" => true, "off" => false };
    KEEP_PRIVILEGES = "keep-privileges" in keep_privileges, NeedsRestart(PRIVILEGES), BOTH;
    KERNEL_LEASE = "kernel-lease" in kernel_lease, NeedsRestart(ADDRESS), ELECTOR, KernelLease {
        "auto" => KernelLease::Auto,
        "off" => KernelLease::Off
    };
    LABEL = "label", RestartsGroup(ADDRESS), BOTH;
    LISTEN = "listen" in listen, Applies, BOTH;
    LIVENESS_TTL = "liveness-ttl" in liveness_ttl, RestartsGroup(SESSION), ELECTOR;
    LOCK_DELAY = "lock-delay" in lock_delay, RestartsGroup(SESSION), BOTH;
    LOG_FORMAT = "log-format" in log_format, Applies, BOTH, LogFormat {
        "auto" => LogFormat::Auto,
        "text" => LogFormat::Text,
        "json" => LogFormat::Json,
        "go" => LogFormat::Go,
        "journald" => LogFormat::Journald
    };
    LOG_LEVEL = "log-level" in log_level, Applies, BOTH, Level {
        "error" => Level::ERROR,
        "warn" => Level::WARN,
        "info" => Level::INFO,
        "debug" => Level::DEBUG,
        "trace" => Level::TRACE
    };
    MACHINE_FILE = "machine-file", Applies, ELECTOR;
    MANAGE_VIP = "manage-vip" in manage_vip, NeedsRestart(ADDRESS), ELECTOR;
    METRICS = "metrics" in metrics, Applies, BOTH, MetricsDetail {
        "groups" => MetricsDetail::Groups,
        "summary" => MetricsDetail::Summary
    };
    NAMESPACE = "namespace" in namespace, NeedsRestart(LOCATION), BOTH.on_consul(PREFIX);
    ON_ADDRESS = "on-address" in on_address, Applies, BOTH;
    ON_FAULT = "on-fault" in on_fault, Applies, BOTH;
    ON_LEADER = "on-leader" in on_leader, Applies, BOTH;
    ON_STANDBY = "on-standby" in on_standby, Applies, BOTH;
    PARTITION = "partition" in partition, NeedsRestart(LOCATION), BOTH.on_consul(PREFIX);
    PATRONI_CA_FILE = "patroni-ca-file", Applies, FOLLOWER;
    PATRONI_CERT_FILE = "patroni-cert-file", Applies, FOLLOWER;
    PATRONI_KEY_FILE = "patroni-key-file", Applies, FOLLOWER;
    PATRONI_URL = "patroni-url", Applies, FOLLOWER;
    PEER_INTERVAL = "peer-interval" in peer_interval, NeedsRestart(OTHERS), ELECTOR;
    PEER_LISTEN = "peer-listen" in peer_listen, NeedsRestart(OTHERS), BOTH;
    PEER_SECRET_FILE = "peer-secret-file", Applies, FOLLOWER;
    PEER_WATCH = "peer-watch" in peer_watch, NeedsRestart(OTHERS), BOTH, bool { "on" => true, "off" => false };
    PREEMPT = "preempt" in preempt, RestartsGroup(ELECTION), ELECTOR;
    PREEMPT_DELAY = "preempt-delay" in preempt_delay, RestartsGroup(ELECTION), ELECTOR;
    PRIORITY = "priority" in priority, RestartsGroup(OTHERS), ELECTOR;
    PROBE_BEFORE_TAKEOVER = "probe-before-takeover" in probe_before_takeover, NeedsRestart(ADDRESS), BOTH;
    RECLAIM_AFTER = "reclaim-after" in reclaim_after, Applies, ELECTOR;
    RESET_CLIENTS = "reset-clients" in reset_clients, NeedsRestart(ADDRESS), BOTH, bool { "on" => true, "off" => false };
    ROUTES = "routes", RestartsGroup(ADDRESS), BOTH;
    SERVICE_PORT = "service-port" in service_port, Applies, ELECTOR;
    SPREAD = "spread" in spread, Applies, ELECTOR;
    SSL_VERIFY = "ssl-verify" in ssl_verify, Applies, BOTH;
    TLS_SERVER_NAME = "tls-server-name" in tls_server_name, Applies, BOTH;
    TOKEN_FILE = "token-file" in token_file, Applies, BOTH.on_consul(USER);
    TTL = "ttl" in ttl, RestartsGroup(SESSION), ELECTOR;
    VIP_SOURCE = "vip-source" in vip_source, NeedsRestart(ADDRESS), BOTH, bool { "avoid" => false, "allow" => true };
    VOUCH = "vouch" in vouch, NeedsRestart(ADDRESS), ELECTOR, bool { "auto" => true, "off" => false };
    WITNESS = "witness" in witness, NeedsRestart(ADDRESS), ELECTOR;
}

// The flags that have no key in the `vip-elector:` mapping.
pub(super) const CONFIG: FlagOnly = FlagOnly::new("--config");
pub(super) const CONFIG_DIR: FlagOnly = FlagOnly::new("--config-dir");
pub(super) const DCS_TYPE: FlagOnly = FlagOnly::new("--dcs-type");
pub(super) const ETCD_PASSWORD: FlagOnly = FlagOnly::new("--etcd-password");
pub(super) const HOSTNAME: FlagOnly = FlagOnly::new("--hostname");
pub(super) const TOKEN: FlagOnly = FlagOnly::new("--token");
pub(crate) const VIP_MANAGER_CONFIG: FlagOnly = FlagOnly::new("--vip-manager-config");

/// The options that take one of a few words, and these words, for the completions of the shells.
pub const CHOICES: [(&str, &[&str]); row::count_choices(ROWS)] = row::choices(ROWS);

#[cfg(test)]
mod tests;
