//! Applier: how messages speak of the store.
//!
//! A process works with one store at a time, and a reload cannot change it. So the words are chosen once, where the
//! configuration is read, and are not handed to each function that writes a sentence. Nothing in the election depends on them,
//! and the verdict and the doctor get them with their facts.

use std::cell::Cell;
use std::sync::Mutex;
use std::time::Duration;

use vip_base::lock::lock;
use vip_core::election::words::{Sentence, StoreWords};
use vip_store::access::Endpoint;
use vip_store::admin::READ_SESSIONS;
use vip_store::text::shell_word;

use crate::private_etcd::{CA, CERTIFICATE, KEY};

/// The parts of messages that differ between the stores.
#[derive(Debug)]
pub(crate) struct Wording {
    /// The store's name in the log.
    pub(crate) name: &'static str,
    /// Its name in the sentences of the page.
    pub(crate) title: &'static str,
    /// Whether `join` has installed it. Its owner has no other client for it than our commands.
    pub(crate) is_private: bool,
    /// What a daemon's rights belong to.
    pub(crate) account: &'static str,
    /// What to do if a command lacks the credentials that the daemon has.
    pub(crate) give_credentials: &'static str,
    /// The command that writes an empty key, and what follows the key there.
    pub(crate) put: (&'static str, &'static str),
    /// The command that deletes a key.
    delete: &'static str,
    /// How to get the right to write below the trigger key.
    pub(crate) grant_keys: &'static str,
    /// How to get the right to register the liveness check.
    pub(crate) grant_liveness: &'static str,
    /// How to get the right to end the session of another host.
    pub(crate) grant_sessions: &'static str,
    /// The right to see the sessions of other hosts; `None` if the store shows them to nobody.
    pub(crate) read_sessions: Option<&'static str>,
    /// What can tell whether a host is fit to lead.
    pub(crate) health_checks: &'static str,
    /// What to do for a leader without a session: the words before and after its name.
    pub(crate) bring_back: (&'static str, &'static str),
    /// What to do for a server that does not answer although its machine runs.
    pub(crate) revive_server: &'static str,
    /// The port on which its servers talk to one another.
    pub(crate) server_port: &'static str,
    /// What to do when it is full.
    pub(crate) make_room: &'static str,
    /// What makes it show its servers to us.
    pub(crate) show_servers: &'static str,
    /// How long a verdict says that it takes to replace its raft leader: two rounds with its default timers.
    pub(crate) election: Duration,
    /// Whether its timers are those that `join` has written, and not just assumed.
    pub(crate) has_known_timers: bool,
    /// The longest commit through one server for which the time of a verdict holds.
    pub(crate) commit_limit: Duration,
    /// Whether the log of the Go tool says lease for session.
    pub(crate) go_says_lease: bool,
    /// The words in the messages of [`vip_core`].
    pub(crate) core: StoreWords,
}

pub(crate) const CONSUL: Wording = Wording {
    name: "consul",
    title: "Consul",
    is_private: false,
    account: "token",
    give_credentials: "give it the daemon's: --token-file, or CONSUL_HTTP_TOKEN",
    put: ("consul kv put", ""),
    delete: "consul kv delete",
    grant_keys: "grant key_prefix write on the trigger key",
    grant_liveness: "grant service write on vip-elector",
    grant_sessions: "grant session_prefix write",
    read_sessions: Some(READ_SESSIONS),
    health_checks: "health-unit, health-port, health-url or health-command; a check in consul counts only if check-id names it",
    bring_back: (
        "bring the consul agent on the host of",
        "back, else a healthy host takes over: within 20 s if that agent is gone and --check-id is set, otherwise after \
         2.5 minutes",
    ),
    revive_server: "start Consul there: consul members, consul operator raft list-peers",
    server_port: "8300 by default",
    make_room: "see the log of its servers",
    show_servers: "add `node_prefix \"\" { policy = \"read\" }` to the token's policy",
    election: Duration::from_secs(30),
    has_known_timers: false,
    commit_limit: Duration::from_millis(500),
    go_says_lease: false,
    core: StoreWords::CONSUL,
};

const GRANT_ROLE: &str = "grant what `vip-elector acl-policy` prints";

pub(crate) const ETCD: Wording = Wording {
    name: "etcd",
    title: "etcd",
    is_private: false,
    account: "user",
    give_credentials: "run doctor as root, or give it the daemon's user or certificate: --etcd-user and --etcd-password-file, or \
                       --etcd-cert-file and --etcd-key-file",
    // Without a value, etcdctl waits for one on its input.
    put: ("etcdctl put", " ''"),
    delete: "etcdctl del",
    grant_keys: GRANT_ROLE,
    grant_liveness: GRANT_ROLE,
    grant_sessions: GRANT_ROLE,
    read_sessions: None,
    health_checks: "health-unit, health-port, health-url or health-command",
    bring_back: (
        "let the host of",
        "reach etcd again, else a healthy host takes over after 2.5 minutes",
    ),
    revive_server: "start etcd there: etcdctl endpoint health --cluster",
    server_port: "2380 by default",
    make_room: "after NOSPACE, compact and defragment etcd, then run etcdctl alarm disarm",
    show_servers: "list all members in dcs-endpoints",
    election: Duration::from_secs(5),
    has_known_timers: false,
    commit_limit: Duration::from_millis(500),
    go_says_lease: true,
    core: StoreWords {
        store: "etcd",
        account: "user",
        session_ends: "its ttl ran out, or it was destroyed",
    },
};

/// For the etcd of `init` and `join`, after somebody has changed its timers. etcdctl would ask another etcd there.
pub(crate) const RETIMED_PRIVATE_ETCD: Wording = Wording {
    is_private: true,
    revive_server: "run there: sudo vip-elector doctor",
    server_port: "8580 by default",
    make_room: "run on that machine: sudo vip-elector join --repair",
    ..ETCD
};

/// For that etcd as it was installed. A round of its election takes at most twice the timeout of 400 ms.
pub(crate) const PRIVATE_ETCD: Wording = Wording {
    election: Duration::from_millis(1600),
    has_known_timers: true,
    commit_limit: Duration::from_millis(150),
    ..RETIMED_PRIVATE_ETCD
};

/// For a follower that asks Patroni itself.
pub(crate) const PATRONI: Wording = Wording {
    name: "patroni",
    title: "Patroni",
    ..ETCD
};

/// For a command that only shows what a daemon reports, because it cannot read the configuration.
pub(crate) const NEUTRAL: Wording = Wording {
    name: "the store",
    title: "the store",
    ..CONSUL
};

static CHOSEN: Mutex<&Wording> = Mutex::new(&CONSUL);

/// The endpoints of the store, with commas between them.
static ENDPOINTS: Mutex<String> = Mutex::new(String::new());

thread_local! {
    /// Overrides [`CHOSEN`]. A command may ask several daemons at once, each with its own store.
    static OF_THREAD: Cell<Option<&'static Wording>> = const { Cell::new(None) };
}

/// Sets the words of later messages, except in other threads that have chosen their own.
pub(crate) fn choose(wording: &'static Wording) {
    *lock(&CHOSEN) = wording;
    OF_THREAD.set(Some(wording));
}

/// Sets the endpoints that the commands in later messages ask.
pub(crate) fn aim_at(endpoints: &[Endpoint]) {
    let urls = endpoints.iter().filter_map(|endpoint| match endpoint {
        Endpoint::Http(url) => Some(url.origin().ascii_serialization()),
        Endpoint::Unix(_) => None,
    });
    *lock(&ENDPOINTS) = Vec::from_iter(urls).join(",");
}

/// Returns advice of [`vip_store`] with a command that deletes a key in the store of this process, and not in another one.
pub(crate) fn aimed(advice: &str) -> String {
    store().aim(advice, &endpoints())
}

/// Returns the endpoints for [`Wording::aim`].
pub(crate) fn endpoints() -> String {
    lock(&ENDPOINTS).clone()
}

/// Returns the words for the store of this process.
pub(crate) fn store() -> &'static Wording {
    OF_THREAD.get().unwrap_or_else(|| *lock(&CHOSEN))
}

/// Returns a message of [`vip_core`] in these words.
pub(crate) fn of_core(message: &impl Sentence) -> String {
    store().say(message)
}

impl Wording {
    /// Returns `intro` and the command that writes an empty key, or nothing if the operator has none. `key` is a word of the shell.
    pub(crate) fn put(&self, intro: &str, key: &str) -> String {
        let (command, value) = self.put;
        self.with_own_client(format!("{intro}: {command} {key}{value}"))
    }

    /// Does the same for the command that deletes a key.
    pub(crate) fn delete(&self, intro: &str, key: &str) -> String {
        self.with_own_client(format!("{intro}: {} {key}", self.delete))
    }

    /// Gives the command in `advice` the flags that reach this store. Without them, etcdctl asks port 2379, where the package of
    /// etcd has started another one.
    pub(crate) fn aim(&self, advice: &str, endpoints: &str) -> String {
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

    fn say(&self, message: &impl Sentence) -> String {
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = message.write(&mut text, &self.core);
        text
    }
}

#[cfg(test)]
mod tests {
    use vip_core::election::status::{Ending, NoVotersReason};
    use vip_core::election::target::Blocker;

    use super::*;

    #[test]
    fn the_sentences_of_the_core_name_etcd_on_etcd() {
        for ending in [
            Ending::LeaseExpired,
            Ending::KeyDeleted,
            Ending::Unlocked,
            Ending::Blocked(Blocker::SlowConsul),
        ] {
            let said = ETCD.say(&ending);
            assert!(said.contains("etcd"), "{said}");
            assert_eq!(said, ending.to_string().replace("consul", "etcd"));
        }
        assert_eq!(
            ETCD.say(&Ending::SessionGone),
            "etcd ended the session: its ttl ran out, or it was destroyed"
        );
        let not_allowed = ETCD.say(&NoVotersReason::NotAllowed);
        assert!(not_allowed.starts_with("the user may not"), "{not_allowed}");
    }

    #[test]
    fn only_on_the_private_etcd_does_etcdctl_get_flags() {
        let (advice, at) = ("delete it with `etcdctl del a/b`", "https://[::1]:8579");
        assert_eq!(ETCD.aim(advice, at), advice);
        assert_eq!(
            PRIVATE_ETCD.aim(advice, at),
            "delete it with `sudo etcdctl --endpoints='https://[::1]:8579' --cacert=/etc/vip-elector/etcd/ca.pem \
             --cert=/etc/vip-elector/etcd/cert.pem --key=/etc/vip-elector/etcd/key.pem del a/b`"
        );
    }

    #[test]
    fn a_host_that_is_called_consul_keeps_its_name() {
        let named = Ending::Preempted("consul".to_owned());
        assert_eq!(ETCD.say(&named), named.to_string());
    }
}
