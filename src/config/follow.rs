//! Pure: the settings that only a follower has, and those of an election, which it refuses.

use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use secrecy::SecretString;
use url::Url;
use vip_core::follow::{LEAST_LOCK_DELAY, Source, Terms};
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

/// The paths at which only Patroni's leader answers 200.
const OF_THE_LEADER: [&str; 7] = [
    "/",
    "/leader",
    "/master",
    "/primary",
    "/read-write",
    "/standby-leader",
    "/standby_leader",
];

/// The least length of the secret, in bytes.
const LEAST_SECRET: usize = 16;

/// What a follower has beside the settings of its group.
#[derive(Clone, Debug)]
pub(crate) struct Follow {
    pub(crate) terms: Terms,
    /// Whether several members can answer as the trigger value says, as replicas do.
    pub(crate) is_for_replicas: bool,
    /// Where the API of this host's Patroni begins, if that is set.
    pub(crate) patroni_url: Option<Url>,
    /// Whether that is only an endpoint, which may have been copied from another host.
    pub(crate) is_endpoint: bool,
    pub(crate) patroni_tls: Tls,
    pub(crate) reread_tls: Option<Reread<Tls>>,
    /// What the datagrams between followers are signed with.
    pub(crate) secret: Option<SecretString>,
    lock_delay_origin: Origin,
}

/// The settings that do not depend on others.
pub(super) struct Draft {
    source: Source,
    interval: Duration,
    is_managed: bool,
    is_for_replicas: bool,
    /// The default of `peer-listen`.
    pub(super) listen: SocketAddr,
}

impl Draft {
    /// Returns `None` for an elector.
    pub(super) fn resolve(reader: &mut Reader<'_>) -> Option<Self> {
        // A follower always manages its address, so it may be told to.
        let is_implied = reader.flags.get(MANAGE_VIP.name).and_then(parse_bool) == Some(true);
        let follows = reader.follows;
        refuse(reader, |option| match option.scope.role? {
            Role::Elector if is_implied && option.name == MANAGE_VIP.name => None,
            Role::Elector => follows.is_some().then_some(Fault::OfElection),
            Role::Follower => follows.is_none().then_some(Fault::OfFollower),
        });
        let source = follows?;
        let manager = reader.for_follower("manager-type");
        reader.lines.add("manager-type", manager.as_ref());
        // vip-manager takes `Hetzner` for basic, so this word is case-sensitive.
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
        // The follower of an address for replicas runs beside that of the primary's.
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

    /// Returns `None` only if a problem was reported.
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
        let lock_delay = group?.terms.lock_delay.as_ref()?;
        if lock_delay.value.duration < LEAST_LOCK_DELAY {
            let fault = Fault::OutOfRange { range: "3s to 60s" };
            reader.findings.problem(LOCK_DELAY.name, lock_delay, fault);
        }
        Some(Follow {
            terms: Terms {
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
    /// Takes out the lines about an election.
    pub(super) fn describe(&self, lines: &mut Lines) {
        for option in ROWS {
            if option.scope.role == Some(Role::Elector) {
                lines.remove(option.name);
            }
        }
        lines.remove(LOCK_DELAY.name);
        let lock_delay = Sourced::new(Go(self.terms.lock_delay), self.lock_delay_origin.clone());
        lines.add_to_group(LOCK_DELAY.name, Some(&lock_delay));
    }
}

fn is_for_replicas(reader: &mut Reader<'_>) -> bool {
    let [path, status] = ["trigger-key", "trigger-value"].map(|name| reader.for_follower(name));
    let is_leaders = |path: &Written| {
        let path = path.value.split('?').next().unwrap_or_default();
        OF_THE_LEADER
            .iter()
            .any(|it| it.trim_matches('/') == path.trim_matches('/'))
    };
    let path = path
        .filter(|it| !is_leaders(it))
        .map(|it| ("trigger-key", it));
    let status = status.filter(|it| it.value.parse().is_ok_and(|status: u16| status != 200));
    let Some((name, written)) = path.or(status.map(|it| ("trigger-value", it))) else {
        return false;
    };
    reader
        .findings
        .warning(name, &written, WarningKind::SeveralMatch);
    true
}

fn secret(reader: &mut Reader<'_>) -> Option<SecretString> {
    let (file, least) = (reader.in_files(&PEER_SECRET_FILE)?, LEAST_SECRET);
    reader.lines.add_file(PEER_SECRET_FILE.name, &file);
    reader.lines.add(PEER_SECRET_FILE.name, Some(&file));
    let parse = |bytes: Vec<u8>| match str::from_utf8(&bytes).map(str::trim) {
        Ok(text) if text.len() >= least => Ok(text.into()),
        Ok(_) => Err(Fault::ShortSecret { least }),
        Err(_) => Err(Fault::NotText),
    };
    let secret = reader.parse_file(PEER_SECRET_FILE.name, &file, parse)?;
    Some(secret.value)
}
