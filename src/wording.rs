//! Applier: the store-specific parts of messages, such as the store's name and the commands to
//! suggest.
//!
//! The wording is a global that is set when a configuration is read, rather than a parameter of
//! every function that builds a message. A daemon uses one store, which a reload cannot change, but
//! a command such as `status` sets the wording again for each daemon that it handles. The election
//! never depends on the wording. The verdict and `doctor` receive it as an explicit input.

use std::cell::Cell;
use std::sync::Mutex;
use std::time::Duration;

use vip_base::lock::lock;
use vip_core::election::store_nouns::{Sentence, StoreNouns};
use vip_store::access::Endpoint;
use vip_store::admin::READ_SESSIONS;
use vip_store::text::shell_word;

use crate::private_etcd::{CA, CERTIFICATE, KEY};

/// The parts of messages that differ between the stores.
#[derive(Debug)]
pub(crate) struct Wording {
    /// The store's name as a value of `dcs-type`, for metric labels and log fields.
    pub(crate) name: &'static str,
    /// The store's name in messages.
    pub(crate) title: &'static str,
    /// Whether the store is the etcd that `join` installs for vip-elector alone. Messages then
    /// suggest vip-elector's own commands instead of etcdctl. The exception is advice to delete a
    /// key, to which `with_endpoints` adds the flags for that etcd.
    pub(crate) is_private: bool,
    /// What the store grants permissions to: a "token" or a "user".
    pub(crate) account: &'static str,
    /// The advice for a command that lacks the daemon's credentials.
    pub(crate) give_credentials: &'static str,
    /// The shell command that writes an empty key, as the parts before and after the key.
    pub(crate) put: (&'static str, &'static str),
    /// The command that deletes a key.
    delete: &'static str,
    /// The advice for granting write access below the trigger key.
    pub(crate) grant_keys: &'static str,
    /// The advice for granting permission to register the liveness check.
    pub(crate) grant_liveness: &'static str,
    /// The advice for granting permission to end another host's session.
    pub(crate) grant_sessions: &'static str,
    /// The permission needed to see other hosts' sessions, or `None` if the store never shows them.
    pub(crate) read_sessions: Option<&'static str>,
    /// The health check options that are available with this store.
    pub(crate) health_checks: &'static str,
    /// The advice to show when a leader has lost its session. The leader's name is inserted between
    /// the two strings.
    pub(crate) restore_access: (&'static str, &'static str),
    /// The advice for a store server that does not respond although its machine is running.
    pub(crate) start_server: &'static str,
    /// The port on which the store's servers talk to one another.
    pub(crate) server_port: &'static str,
    /// The advice for a store that has run out of space.
    pub(crate) clear_alarm: &'static str,
    /// The advice for a store that does not show us the state of its servers.
    pub(crate) show_servers: &'static str,
    /// The time that the failover estimate allows for the store to elect a new raft leader: two
    /// rounds with its default timers.
    pub(crate) election: Duration,
    /// Whether the store's raft timers are known to be those that `join` wrote, rather than assumed
    /// defaults.
    pub(crate) has_known_timers: bool,
    /// The maximum commit latency of a store server. Beyond it, the server is reported as slow,
    /// because the failover estimate would not hold.
    pub(crate) commit_limit: Duration,
    /// Whether the log format that imitates the earlier Go tool calls a session a "lease".
    pub(crate) go_logs_lease: bool,
    /// The store-specific terms for the messages of [`vip_core`].
    pub(crate) core: StoreNouns,
}

pub(crate) const CONSUL: Wording = Wording {
    name: "consul",
    title: "Consul",
    is_private: false,
    account: "token",
    give_credentials: "pass the daemon's token with --token-file or CONSUL_HTTP_TOKEN",
    put: ("consul kv put", ""),
    delete: "consul kv delete",
    grant_keys: "grant key_prefix write on the trigger key",
    grant_liveness: "grant service write on vip-elector",
    grant_sessions: "grant session_prefix write",
    read_sessions: Some(READ_SESSIONS),
    health_checks: "health-unit, health-port, health-url or health-command; a Consul check is \
        used only if check-id names it",
    restore_access: (
        "restore the Consul agent on",
        "(otherwise a healthy host takes over after 2.5 minutes, or within 20 s if the agent is \
         down and --check-id is set)",
    ),
    start_server: "start Consul there (check with `consul members` and `consul operator raft list-peers`)",
    server_port: "8300 by default",
    clear_alarm: "check the logs of the Consul servers",
    show_servers: "add `node_prefix \"\" { policy = \"read\" }` to the token's policy",
    election: Duration::from_secs(30),
    has_known_timers: false,
    commit_limit: Duration::from_millis(500),
    go_logs_lease: false,
    core: StoreNouns::CONSUL,
};

const GRANT_ROLE: &str = "grant the permissions that `vip-elector acl-policy` prints";

pub(crate) const ETCD: Wording = Wording {
    name: "etcd",
    title: "etcd",
    is_private: false,
    account: "user",
    give_credentials: "run doctor as root, or pass the daemon's user (--etcd-user, \
        --etcd-password-file) or certificate (--etcd-cert-file, --etcd-key-file)",
    // Pass an explicit empty value, or etcdctl would wait for one on stdin.
    put: ("etcdctl put", " ''"),
    delete: "etcdctl del",
    grant_keys: GRANT_ROLE,
    grant_liveness: GRANT_ROLE,
    grant_sessions: GRANT_ROLE,
    read_sessions: None,
    health_checks: "health-unit, health-port, health-url or health-command",
    restore_access: (
        "restore the connection from",
        "to etcd (otherwise a healthy host takes over after 2.5 minutes)",
    ),
    start_server: "start etcd there (check with `etcdctl endpoint health --cluster`)",
    server_port: "2380 by default",
    clear_alarm: "for NOSPACE, compact and defragment etcd, then run `etcdctl alarm disarm`",
    show_servers: "list all members in dcs-endpoints",
    election: Duration::from_secs(5),
    has_known_timers: false,
    commit_limit: Duration::from_millis(500),
    go_logs_lease: true,
    core: StoreNouns {
        store: "etcd",
        account: "user",
        session_ends: "its ttl expired, or it was revoked",
    },
};

/// The message texts for the etcd cluster that `init` and `join` set up, if an operator has since
/// changed its raft timers. The timing estimates are therefore the generic ones for etcd.
///
/// The texts do not suggest etcdctl, which would connect to a different etcd by default.
pub(crate) const RETIMED_PRIVATE_ETCD: Wording = Wording {
    is_private: true,
    start_server: "run `sudo vip-elector doctor` there",
    server_port: "8580 by default",
    clear_alarm: "run `sudo vip-elector join --repair` on that machine",
    ..ETCD
};

/// The message texts and timing estimates for the etcd cluster that `init` and `join` set up, if
/// its raft timers are unchanged.
///
/// Its election timeout is 400 ms, so one round of a raft election takes at most 800 ms. `election`
/// allows for two rounds.
pub(crate) const PRIVATE_ETCD: Wording = Wording {
    election: Duration::from_millis(1600),
    has_known_timers: true,
    commit_limit: Duration::from_millis(150),
    ..RETIMED_PRIVATE_ETCD
};

/// The wording for a daemon that queries Patroni's REST API instead of a store.
pub(crate) const PATRONI: Wording = Wording {
    name: "patroni",
    title: "Patroni",
    ..ETCD
};

/// The wording for a command that cannot read the configuration, and so does not know which store
/// the daemon uses.
pub(crate) const NEUTRAL: Wording = Wording {
    name: "the store",
    title: "the store",
    ..CONSUL
};

static CHOSEN: Mutex<&Wording> = Mutex::new(&CONSUL);

/// The endpoints of the store, with commas between them.
static ENDPOINTS: Mutex<String> = Mutex::new(String::new());

thread_local! {
    /// Overrides [`CHOSEN`] on this thread. A command may query several daemons concurrently, each
    /// with a different store.
    static OF_THREAD: Cell<Option<&'static Wording>> = const { Cell::new(None) };
}

/// Sets the wording for later messages on this thread, and on all threads that have not chosen
/// their own.
pub(crate) fn choose(wording: &'static Wording) {
    *lock(&CHOSEN) = wording;
    OF_THREAD.set(Some(wording));
}

/// Sets the store endpoints to include in the commands that later messages suggest.
pub(crate) fn set_endpoints(endpoints: &[Endpoint]) {
    let urls = endpoints.iter().filter_map(|endpoint| match endpoint {
        Endpoint::Http(url) => Some(url.origin().ascii_serialization()),
        Endpoint::Unix(_) => None,
    });
    *lock(&ENDPOINTS) = Vec::from_iter(urls).join(",");
}

/// Rewrites the key deletion command in `advice`, a message from [`vip_store`], so that it targets
/// this process's store.
pub(crate) fn with_current_endpoints(advice: &str) -> String {
    store().with_endpoints(advice, &endpoints())
}

/// Returns the endpoints for [`Wording::with_endpoints`].
pub(crate) fn endpoints() -> String {
    lock(&ENDPOINTS).clone()
}

/// Returns the wording for the store that this process uses.
pub(crate) fn store() -> &'static Wording {
    OF_THREAD.get().unwrap_or_else(|| *lock(&CHOSEN))
}

/// Formats a message from [`vip_core`] in the vocabulary of the configured store, Consul or etcd.
pub(crate) fn of_core(message: &impl Sentence) -> String {
    store().render(message)
}

impl Wording {
    /// Returns `intro` followed by a shell command that sets `key` to an empty value. `key` must
    /// already be shell-quoted.
    ///
    /// Returns an empty string for the etcd cluster that vip-elector sets up itself, since etcdctl
    /// would connect to a different etcd by default.
    pub(crate) fn put(&self, intro: &str, key: &str) -> String {
        let (command, value) = self.put;
        self.with_own_client(format!("{intro}: {command} {key}{value}"))
    }

    /// Returns `intro` followed by a shell command that deletes `key`. `key` must already be
    /// shell-quoted.
    ///
    /// Returns an empty string for the etcd cluster that vip-elector sets up itself, since etcdctl
    /// would connect to a different etcd by default.
    pub(crate) fn delete(&self, intro: &str, key: &str) -> String {
        self.with_own_client(format!("{intro}: {} {key}", self.delete))
    }

    /// For the private etcd, adds the endpoint and TLS flags to the `etcdctl del` command in
    /// `advice`. Without them, etcdctl would connect to port 2379, where the distribution's package
    /// runs a different etcd.
    pub(crate) fn with_endpoints(&self, advice: &str, endpoints: &str) -> String {
        if !self.is_private {
            return advice.to_owned();
        }
        let endpoints = shell_word(endpoints);
        let command = format!(
            "sudo etcdctl --endpoints={endpoints} --cacert={CA} --cert={CERTIFICATE} --key={KEY} del"
        );
        advice.replacen(self.delete, &command, 1)
    }

    fn with_own_client(&self, advice: String) -> String {
        if self.is_private {
            String::new()
        } else {
            advice
        }
    }

    fn render(&self, message: &impl Sentence) -> String {
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = message.write(&mut text, &self.core);
        text
    }
}

#[cfg(test)]
mod tests {
    use vip_core::election::status::{NoVotersReason, StepDownReason};
    use vip_core::election::target::Blocker;

    use super::*;

    #[test]
    fn messages_say_etcd_instead_of_consul_when_store_is_etcd() {
        for reason in [
            StepDownReason::LeaseExpired,
            StepDownReason::KeyDeleted,
            StepDownReason::Unlocked,
            StepDownReason::Blocked(Blocker::SlowConsul),
        ] {
            let rendered = ETCD.render(&reason);
            assert!(rendered.contains("etcd"), "{rendered}");
            assert_eq!(rendered, reason.to_string().replace("Consul", "etcd"));
        }
        assert_eq!(
            ETCD.render(&StepDownReason::SessionGone),
            "etcd ended the session: its ttl expired, or it was revoked"
        );
        let not_allowed = ETCD.render(&NoVotersReason::NotAllowed);
        assert!(not_allowed.starts_with("the user may not"), "{not_allowed}");
    }

    #[test]
    fn suggested_etcdctl_command_includes_endpoint_and_tls_flags_only_for_etcd_set_up_by_init() {
        let (advice, at) = ("delete it with `etcdctl del a/b`", "https://[::1]:8579");
        assert_eq!(ETCD.with_endpoints(advice, at), advice);
        assert_eq!(
            PRIVATE_ETCD.with_endpoints(advice, at),
            "delete it with `sudo etcdctl --endpoints='https://[::1]:8579' --cacert=/etc/vip-elector/etcd/ca.pem \
             --cert=/etc/vip-elector/etcd/cert.pem --key=/etc/vip-elector/etcd/key.pem del a/b`"
        );
    }

    #[test]
    fn replacing_consul_with_etcd_in_messages_leaves_host_names_unchanged() {
        let named = StepDownReason::Preempted("Consul".to_owned());
        assert_eq!(ETCD.render(&named), named.to_string());
    }
}
