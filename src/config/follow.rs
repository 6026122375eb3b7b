//! Pure: reads the settings specific to Patroni mode (`vip-elector follow`), and rejects options
//! that belong to the other mode.

use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use secrecy::SecretString;
use url::Url;
use vip_core::follow::{FollowerParams, MIN_LOCK_DELAY, Source};
use vip_store::access::{Access, Endpoint, Tls};
use vip_store::renewal::Reread;

use super::access::patroni;
use super::describe::Lines;
use super::duration::Go;
use super::layers::Reader;
use super::misplaced::refuse;
use super::options::{LOCK_DELAY, MANAGE_VIP, PEER_LISTEN, PEER_SECRET_FILE, ROWS, Role};
use super::origin::{Origin, Sourced, Written};
use super::report::{Fault, WarningKind};
use super::text::{keyword, parse_bool};
use super::{group, parse};

/// The paths of Patroni's REST API that return 200 only on the leader.
const LEADER_PATHS: [&str; 7] = [
    "/",
    "/leader",
    "/master",
    "/primary",
    "/read-write",
    "/standby-leader",
    "/standby_leader",
];

/// The minimum length of the secret in `peer-secret-file`, in bytes.
const MIN_SECRET_LENGTH: usize = 16;

/// The settings of Patroni mode, in addition to those of its single group.
#[derive(Clone, Debug)]
pub(crate) struct Follow {
    pub(crate) params: FollowerParams,
    /// Whether the VIP follows a Patroni health check that several members can pass at once, such
    /// as `/replica`, rather than one that only the leader passes.
    pub(crate) is_for_replicas: bool,
    /// The base URL of the local Patroni's REST API, if known.
    pub(crate) patroni_url: Option<Url>,
    /// Whether `patroni_url` was taken from `dcs-endpoints`, because `patroni-url` is not set. The
    /// URL may then point to another host's Patroni by mistake, if the config file was copied from
    /// that host.
    pub(crate) is_endpoint: bool,
    pub(crate) patroni_tls: Tls,
    pub(crate) reread_tls: Option<Reread<Tls>>,
    /// The shared secret that signs the UDP datagrams between the hosts.
    pub(crate) secret: Option<SecretString>,
    lock_delay_origin: Origin,
}

/// The Patroni-mode settings that can be read before the group and the store connection are
/// resolved.
pub(super) struct Draft {
    source: Source,
    interval: Duration,
    is_managed: bool,
    is_for_replicas: bool,
    /// The default of `peer-listen`.
    pub(super) listen: SocketAddr,
}

impl Draft {
    /// Rejects the options that do not apply to the current mode, and reads the Patroni-mode
    /// settings. Returns `None` in election mode.
    pub(super) fn resolve(reader: &mut Reader<'_>) -> Option<Self> {
        // Patroni mode always manages the VIP, so a redundant `--manage-vip=true` is accepted.
        let is_implied = reader.flags.get(MANAGE_VIP.name).and_then(parse_bool) == Some(true);
        let follows = reader.follows;
        refuse(reader, |option| match option.scope.role? {
            Role::Elector if is_implied && option.name == MANAGE_VIP.name => None,
            Role::Elector => follows.is_some().then_some(Fault::ElectionOnly),
            Role::Follower => follows.is_none().then_some(Fault::FollowerOnly),
        });
        let source = follows?;
        let manager = reader.for_follower("manager-type");
        reader.lines.add("manager-type", manager.as_ref());
        // The comparison is case-sensitive, because vip-manager treats `Hetzner` as `basic`.
        let is_hetzner = manager.as_ref().is_some_and(|kind| kind.value == "hetzner");
        if let Some(other) = manager.filter(|kind| !is_hetzner && keyword(&kind.value) != "basic") {
            reader
                .findings
                .warning("manager-type", &other, WarningKind::ManagerType);
        }
        let interval = reader.for_follower("interval");
        let interval = interval.and_then(|text| reader.parse("interval", &text, parse::interval));
        reader.lines.add("interval", interval.as_ref());
        let is_for_replicas = source == Source::Patroni && is_for_replicas(reader);
        let mut listen = PEER_LISTEN.syntax.default;
        // Use the next port for a replica VIP, whose daemon runs on the same host as the daemon for
        // the primary's VIP.
        listen.set_port(listen.port() + u16::from(is_for_replicas));
        let ip = reader.for_follower("ip");
        if ip.is_some_and(|ip| ip.value.contains(':')) {
            listen.set_ip(Ipv6Addr::UNSPECIFIED.into());
        }
        Some(Self {
            source,
            listen,
            interval: interval.map_or(Duration::MAX, |interval| interval.value.0),
            is_managed: !is_hetzner,
            is_for_replicas,
        })
    }

    /// Builds the final Patroni-mode settings, by adding those that depend on the group and on the
    /// store connection. Returns `None` only if a problem was reported.
    pub(super) fn finish(
        self,
        reader: &mut Reader<'_>,
        group: Option<&group::Draft<'_>>,
        access: Option<&Access>,
    ) -> Option<Follow> {
        let of_store = access.cloned().unwrap_or_else(|| Access::plain(Vec::new()));
        let url = patroni::url(reader);
        let patroni_tls = patroni::with_own_files(of_store.tls, reader);
        let secret = secret(reader);
        let lock_delay = group?.session_options.lock_delay.as_ref()?;
        if lock_delay.value.duration < MIN_LOCK_DELAY {
            let fault = Fault::OutOfRange { range: "3s to 60s" };
            reader.findings.problem(LOCK_DELAY.name, lock_delay, fault);
        }
        Some(Follow {
            params: FollowerParams {
                source: self.source,
                lock_delay: lock_delay.value.duration,
                interval: self.interval,
                is_managed: self.is_managed,
                broken: None,
            },
            is_for_replicas: self.is_for_replicas,
            is_endpoint: self.source == Source::Patroni && url.is_none(),
            patroni_url: match (self.source, of_store.endpoints.first()) {
                (Source::Patroni, Some(Endpoint::Http(api))) => url.or(Some(api.clone())),
                (_, _) => url,
            },
            patroni_tls,
            reread_tls: None,
            secret,
            lock_delay_origin: lock_delay.origin.clone(),
        })
    }
}

impl Follow {
    /// Removes the election-only options from the `check-config` output, and shows the lock-delay
    /// of Patroni mode.
    pub(super) fn describe(&self, lines: &mut Lines) {
        for option in ROWS {
            if option.scope.role == Some(Role::Elector) {
                lines.remove(option.name);
            }
        }
        lines.remove(LOCK_DELAY.name);
        let lock_delay = Sourced::new(Go(self.params.lock_delay), self.lock_delay_origin.clone());
        lines.add_to_group(LOCK_DELAY.name, Some(&lock_delay));
    }
}

fn is_for_replicas(reader: &mut Reader<'_>) -> bool {
    let [path, status] = ["trigger-key", "trigger-value"].map(|name| reader.for_follower(name));
    let is_leaders = |path: &Written| {
        let path = path.value.split('?').next().unwrap_or_default();
        LEADER_PATHS
            .iter()
            .any(|known| known.trim_matches('/') == path.trim_matches('/'))
    };
    let path = path
        .filter(|path| !is_leaders(path))
        .map(|path| ("trigger-key", path));
    let status =
        status.filter(|written| written.value.parse().is_ok_and(|status: u16| status != 200));
    let Some((name, written)) = path.or(status.map(|status| ("trigger-value", status))) else {
        return false;
    };
    reader
        .findings
        .warning(name, &written, WarningKind::SeveralMatch);
    true
}

fn secret(reader: &mut Reader<'_>) -> Option<SecretString> {
    let (file, min_length) = (reader.in_files(&PEER_SECRET_FILE)?, MIN_SECRET_LENGTH);
    reader.lines.add_file(PEER_SECRET_FILE.name, &file);
    reader.lines.add(PEER_SECRET_FILE.name, Some(&file));
    let parse = |bytes: Vec<u8>| match str::from_utf8(&bytes).map(str::trim) {
        Ok(text) if text.len() >= min_length => Ok(text.into()),
        Ok(_) => Err(Fault::ShortSecret { min: min_length }),
        Err(_) => Err(Fault::NotText),
    };
    let secret = reader.parse_file(PEER_SECRET_FILE.name, &file, parse)?;
    Some(secret.value)
}
