//! Pure: the table of our own options. Each has one row: its name, its flag, the words that it takes,
//! and whether a reload may change it.
//!
//! The help of a flag is in `cli.rs`. The default and the limits of an option are in the file that is
//! named after its subject.

mod row;

use tracing::Level;

pub(crate) use self::row::FlagOnly;
pub(super) use self::row::OwnOption;
use self::row::Reload::{Applies, NeedsRestart, RestartsGroup};
use self::row::{list_words, option_table, typed_by};
use super::{CheckMode, KernelLease, LogFormat, MetricsDetail};

// Why a reload cannot change an option.
pub(super) const LOCATION: &str = "the sessions and the keys are there";
const SESSION: &str = "the session was made with it";
pub(super) const ADDRESS: &str = "the address is held by it";
const OTHERS: &str = "the other hosts were told of it";
const PRIVILEGES: &str = "privileges are given up at the start";
pub(super) const ELECTION: &str = "the election was begun with it";

// CONSTANT = "name" in field_of_flags, what a reload does, Type { "word" => meaning };
// An option without `in` has no flag. Messages list the options and their words in this order.
option_table! {
    ADDR = "addr" in addr, Applies;
    ADDRESSES = "addresses", RestartsGroup(ADDRESS);
    ANNOUNCE_COUNT = "announce-count", RestartsGroup(ADDRESS);
    ANNOUNCE_INTERVAL = "announce-interval", RestartsGroup(ADDRESS);
    ANNOUNCE_REFRESH = "announce-refresh", RestartsGroup(ADDRESS);
    CA_FILE = "ca-file" in ca_file, Applies;
    CA_PATH = "ca-path" in ca_path, Applies;
    CARRIER_DELAY = "carrier-delay" in carrier_delay, NeedsRestart(ADDRESS);
    CHECK_ID = "check-id" in check_id, RestartsGroup(SESSION);
    CHECK_MODE = "check-mode" in check_mode, NeedsRestart(SESSION), CheckMode {
        "session" => CheckMode::Session,
        "watch" => CheckMode::Watch
    };
    CLIENT_CERT = "client-cert" in client_cert, Applies;
    CLIENT_KEY = "client-key" in client_key, Applies;
    ETCD_CA_FILE = "etcd-ca-file" in etcd_ca_file, Applies;
    ETCD_CERT_FILE = "etcd-cert-file" in etcd_cert_file, Applies;
    ETCD_ENDPOINTS = "etcd-endpoints" in etcd_endpoints, Applies;
    ETCD_KEY_FILE = "etcd-key-file" in etcd_key_file, Applies;
    ETCD_PASSWORD_FILE = "etcd-password-file" in etcd_password_file, Applies;
    // Its flag may hold a password, and is kept as a secret.
    ETCD_USER = "etcd-user", Applies;
    GIVE_UP_WHEN_UNREACHABLE = "give-up-when-unreachable" in give_up_when_unreachable, NeedsRestart(ELECTION);
    HEALTH_CA_FILE = "health-ca-file" in health_ca_file, Applies;
    HEALTH_COMMAND = "health-command" in health_command, Applies;
    HEALTH_FALL = "health-fall" in health_fall, Applies;
    HEALTH_INTERFACE = "health-interface" in health_interface, Applies;
    HEALTH_INTERVAL = "health-interval" in health_interval, Applies;
    HEALTH_MODE = "health-mode" in health_mode, Applies, bool { "require" => false, "prefer" => true };
    HEALTH_PORT = "health-port" in health_port, Applies;
    HEALTH_RISE = "health-rise" in health_rise, Applies;
    HEALTH_SSL_VERIFY = "health-ssl-verify" in health_ssl_verify, Applies;
    HEALTH_TIMEOUT = "health-timeout" in health_timeout, Applies;
    HEALTH_UNIT = "health-unit" in health_unit, Applies;
    HEALTH_URL = "health-url" in health_url, Applies;
    HOOK_TIMEOUT = "hook-timeout" in hook_timeout, Applies;
    HTTP_AUTH_FILE = "http-auth-file" in http_auth_file, Applies;
    IPV6_DAD = "ipv6-dad" in ipv6_dad, NeedsRestart(ADDRESS), bool { "on" => true, "off" => false };
    KEEP_PRIVILEGES = "keep-privileges" in keep_privileges, NeedsRestart(PRIVILEGES);
    KERNEL_LEASE = "kernel-lease" in kernel_lease, NeedsRestart(ADDRESS), KernelLease {
        "auto" => KernelLease::Auto,
        "off" => KernelLease::Off
    };
    LABEL = "label", RestartsGroup(ADDRESS);
    LISTEN = "listen" in listen, Applies;
    LIVENESS_TTL = "liveness-ttl" in liveness_ttl, RestartsGroup(SESSION);
    LOCK_DELAY = "lock-delay" in lock_delay, RestartsGroup(SESSION);
    LOG_FORMAT = "log-format" in log_format, Applies, LogFormat {
        "auto" => LogFormat::Auto,
        "text" => LogFormat::Text,
        "json" => LogFormat::Json,
        "go" => LogFormat::Go,
        "journald" => LogFormat::Journald
    };
    LOG_LEVEL = "log-level" in log_level, Applies, Level {
        "error" => Level::ERROR,
        "warn" => Level::WARN,
        "info" => Level::INFO,
        "debug" => Level::DEBUG,
        "trace" => Level::TRACE
    };
    MANAGE_VIP = "manage-vip" in manage_vip, NeedsRestart(ADDRESS);
    METRICS = "metrics" in metrics, Applies, MetricsDetail {
        "groups" => MetricsDetail::Groups,
        "summary" => MetricsDetail::Summary
    };
    NAMESPACE = "namespace" in namespace, NeedsRestart(LOCATION);
    ON_ADDRESS = "on-address" in on_address, Applies;
    ON_FAULT = "on-fault" in on_fault, Applies;
    ON_LEADER = "on-leader" in on_leader, Applies;
    ON_STANDBY = "on-standby" in on_standby, Applies;
    PARTITION = "partition" in partition, NeedsRestart(LOCATION);
    PATRONI_CA_FILE = "patroni-ca-file", Applies;
    PATRONI_CERT_FILE = "patroni-cert-file", Applies;
    PATRONI_KEY_FILE = "patroni-key-file", Applies;
    PATRONI_URL = "patroni-url", Applies;
    PEER_INTERVAL = "peer-interval" in peer_interval, NeedsRestart(OTHERS);
    PEER_LISTEN = "peer-listen" in peer_listen, NeedsRestart(OTHERS);
    PEER_SECRET_FILE = "peer-secret-file", Applies;
    PEER_WATCH = "peer-watch" in peer_watch, NeedsRestart(OTHERS), bool { "on" => true, "off" => false };
    PREEMPT = "preempt" in preempt, RestartsGroup(ELECTION);
    PREEMPT_DELAY = "preempt-delay" in preempt_delay, RestartsGroup(ELECTION);
    PRIORITY = "priority" in priority, RestartsGroup(OTHERS);
    PROBE_BEFORE_TAKEOVER = "probe-before-takeover" in probe_before_takeover, NeedsRestart(ADDRESS);
    RESET_CLIENTS = "reset-clients" in reset_clients, NeedsRestart(ADDRESS), bool { "on" => true, "off" => false };
    ROUTES = "routes", RestartsGroup(ADDRESS);
    SERVICE_PORT = "service-port" in service_port, Applies;
    SPREAD = "spread" in spread, Applies;
    SSL_VERIFY = "ssl-verify" in ssl_verify, Applies;
    TLS_SERVER_NAME = "tls-server-name" in tls_server_name, Applies;
    TOKEN_FILE = "token-file" in token_file, Applies;
    TTL = "ttl" in ttl, RestartsGroup(SESSION);
    VIP_SOURCE = "vip-source" in vip_source, NeedsRestart(ADDRESS), bool { "avoid" => false, "allow" => true };
    VOUCH = "vouch" in vouch, NeedsRestart(ADDRESS), bool { "auto" => true, "off" => false };
    WITNESS = "witness" in witness, NeedsRestart(ADDRESS);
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
