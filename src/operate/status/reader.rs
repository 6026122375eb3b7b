//! Driver: reads the state of one daemon's groups, for `status` and `status --check`.

use std::mem::ManuallyDrop;
use std::net::IpAddr;
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::time::timeout;
use vip_core::election::call::{Failure, FailureKind};

use super::{follower, machine};
use crate::config::{Config, Problems};
use crate::daemon::store::{AccessError, AdminClient};
use crate::follow::Source as Patroni;
use crate::operate::group::find::keep_named;
use crate::operate::group::inspect::{HostDrains, Inspector};
use crate::operate::group::local_only;
use crate::operate::group::view::{GroupView, HostRole, Lock};
use crate::operate::local::active_groups::ActiveGroups;
use crate::operate::{
    Error, Settings, TRIGGER_KEY_HINT, active_groups, local, runtime, start_machine_check,
};
use crate::status::verdict::servers::is_refused;
use crate::status::verdict::{State, Verdict};
use crate::wording::{self, Wording};

/// How long `--check` waits for the store. A monitoring system would give up soon afterwards.
const CHECK_TIMEOUT: Duration = Duration::from_millis(3500);

const HOST_LACKS_CHECK: &str = "this host has no health check, so it keeps the VIP even if its service stops; run `vip-elector doctor`";

const GROUP_LACKS_CHECK: &str = "no host has a health check, so the leader keeps the VIP even if its service stops; run `vip-elector doctor`";

/// Reads the groups of one daemon, or of a configuration named on the command line.
pub(crate) struct StatusReader<'a> {
    source: Source<'a>,
    /// The names of the groups or leaders to show; empty for all groups.
    names: &'a [String],
    /// Whether to hide the message that the daemon's last reload failed. It is hidden from the text
    /// output when the same config errors are already shown.
    omits_refused_reload: bool,
    /// The runtime that keeps the store connections open between reads.
    pub(super) runtime: ManuallyDrop<Runtime>,
}

enum Source<'a> {
    Store(Box<StoreSource>),
    /// Only the daemon can be queried, because its configuration cannot be read. Contains the error
    /// message.
    Daemon(&'a Settings, String),
}

struct StoreSource {
    inspector: Inspector<AdminClient>,
    /// The source of Patroni's leader; `Some` only in Patroni mode.
    patroni: Option<Patroni>,
    config: Config,
    active: ActiveGroups,
    /// Whether the configuration is that of this host's daemon.
    has_daemon: bool,
}

/// The output format for which the status is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// `--check`, which waits for the store for at most this time.
    Check(Duration),
    Json,
    /// The text for people, which may include commands to serve a VIP manually.
    Text,
}

/// The state of one reader's groups.
pub(super) struct Reading {
    pub(super) groups: Vec<GroupView>,
    pub(super) drains: HostDrains,
    pub(super) wording: &'static Wording,
    pub(super) is_follower: bool,
    /// Whether the command's argument was a host name, as in `status HOST`. If so, `groups`
    /// contains the groups that this host leads.
    pub(super) is_of_host: bool,
    /// Whether each group has a leader, and none is down.
    pub(super) is_ok: bool,
    /// The error message, if the configuration could not be read and only the daemon was queried.
    pub(super) unreadable_configuration: Option<String>,
    /// Instructions that tell the operator how to add or remove the VIPs by hand. Usually empty.
    pub(super) commands: String,
    /// An unknown group or host name, or a store failure because of which a leader is unknown.
    pub(super) error: Option<Error>,
}

impl<'a> StatusReader<'a> {
    /// Creates a reader for `config`. `config_errors` lists the errors in config files that were
    /// skipped, and `has_daemon` is true if `config` belongs to this host's running daemon.
    ///
    /// # Errors
    ///
    /// Fails if the store client could not be created.
    pub(crate) fn new(
        client: Result<AdminClient, AccessError>,
        config: Config,
        config_errors: Option<&Problems>,
        names: &'a [String],
        has_daemon: bool,
    ) -> Result<Self, Error> {
        wording::choose(config.wording());
        let client = client?;
        let store = StoreSource {
            patroni: Patroni::of(&config, client.clone()),
            inspector: Inspector::new(client),
            active: active_groups(&config, config_errors, has_daemon),
            has_daemon,
            config,
        };
        Self::of(Source::Store(Box::new(store)), names)
    }

    /// Creates a reader that queries only the daemon. `why` explains why the daemon's configuration
    /// cannot be read.
    pub(crate) fn of_daemon(settings: &'a Settings, why: String) -> Result<Self, Error> {
        let reader = Self::of(Source::Daemon(settings, why), settings.cli.groups())?;
        Ok(reader.omitting_refused_reload(true))
    }

    /// Sets whether the text output hides the message that the daemon's last reload failed. Hide it
    /// if the same config errors are already shown elsewhere.
    pub(crate) const fn omitting_refused_reload(mut self, omits: bool) -> Self {
        self.omits_refused_reload = omits;
        self
    }

    /// Switches to `managed`, a fuller configuration that includes the VIPs and routes, if one is
    /// given. `status` needs those to print the commands for adding a VIP by hand.
    pub(crate) fn with_managed(mut self, managed: Option<Config>) -> Self {
        if let (Source::Store(store), Some(managed)) = (&mut self.source, managed) {
            store.config = managed;
        }
        self
    }

    fn of(source: Source<'a>, names: &'a [String]) -> Result<Self, Error> {
        let runtime = runtime()?;
        Ok(Self {
            source,
            names,
            omits_refused_reload: false,
            runtime,
        })
    }

    /// Returns each group's verdict on whether a failover would work. Waits for the store for at most
    /// `timeout`, or 3.5 s by default.
    ///
    /// # Errors
    ///
    /// Fails if a requested name matches no group.
    pub(crate) fn verdicts(
        &self,
        timeout: Option<Duration>,
    ) -> Result<Vec<(String, Verdict)>, Error> {
        let purpose = Purpose::Check(timeout.unwrap_or(CHECK_TIMEOUT));
        let reading = self.runtime.block_on(self.read(purpose));
        if let Some(error @ Error::NoSuchGroup(_)) = reading.error {
            return Err(error);
        }
        let groups = reading.groups.into_iter();
        let mut verdicts = Vec::from_iter(groups.map(|view| (view.group, view.verdict)));
        if self.lacks_groups() && self.names.is_empty() {
            let unread = Verdict::unknown(
                "their config files have errors",
                "run `vip-elector check-config`",
            );
            verdicts.push(("other groups".to_owned(), unread));
        }
        Ok(verdicts)
    }

    /// Returns the warning to print if the groups shown differ from those in the config files.
    pub(super) fn warning(&self) -> Option<&str> {
        self.store()?.active.warning.as_deref()
    }

    pub(super) async fn read(&self, purpose: Purpose) -> Reading {
        let store = self.store();
        let wording = store.map_or(&wording::NEUTRAL, |store| store.config.wording());
        wording::choose(wording);
        let is_follower = store.is_some_and(|store| store.patroni.is_some());
        let config = store.map(|store| &store.config).filter(|_| !is_follower);
        let machine = config.and_then(|config| Some((config, start_machine_check(config)?)));
        let (mut groups, drains, mut failure, unreadable_configuration) = match &self.source {
            Source::Store(store) => {
                let (groups, drains, failure) = store.read(purpose).await;
                (groups, drains, failure, None)
            }
            Source::Daemon(settings, why) => {
                let groups = views_from_daemon(settings, why);
                (groups, HostDrains::default(), None, Some(why.clone()))
            }
        };
        if self.omits_refused_reload && purpose == Purpose::Text {
            for daemon in groups.iter_mut().flat_map(|view| &mut view.daemon) {
                daemon.refused_reload = None;
            }
        }
        // Look for failed groups before filtering by name, because the filter may remove every
        // group. For example, `status HOST` shows nothing if the leader is unknown. In Patroni
        // mode, or if the config file is unreadable, such an empty result must still give exit
        // status 1 if a group has failed.
        let has_single_verdict = is_follower || unreadable_configuration.is_some();
        let is_served = if is_follower { follows } else { leads };
        let has_hidden_failure = has_single_verdict && !groups.iter().all(is_served);
        let configured = store.iter().flat_map(|store| &store.config.groups);
        for group in
            configured.filter(|group| group.entry.iter().any(|own| self.names.contains(own)))
        {
            for view in groups.iter_mut().filter(|view| view.group == group.name()) {
                view.entry.clone_from(&group.entry);
            }
        }
        let found = keep_named(&mut groups, self.names).map_err(|why| {
            groups.clear();
            self.no_such_group(why, failure.as_ref())
        });
        let mut commands = String::new();
        if let Some((config, machine)) = machine {
            let etcd_problems = machine.finish();
            for view in &mut groups {
                machine::amend(view, config, &etcd_problems).await;
                if purpose == Purpose::Text {
                    commands.extend(machine::manual_vip_instructions(view, config).await);
                }
            }
            // The group's report already explains why the private etcd is unreachable, so do not
            // also return that as an error.
            failure = None;
        }
        let is_healthy = groups.iter().all(is_served) && !(groups.is_empty() && has_hidden_failure);
        Reading {
            groups,
            drains,
            wording,
            is_follower,
            is_of_host: matches!(found, Ok(true)),
            is_ok: is_healthy,
            unreadable_configuration,
            commands,
            error: found
                .err()
                .or(failure.filter(|_| !is_healthy).map(Error::from)),
        }
    }

    fn store(&self) -> Option<&StoreSource> {
        match &self.source {
            Source::Store(store) => Some(store),
            Source::Daemon(..) => None,
        }
    }

    /// Returns whether any groups are omitted because their config files are invalid.
    fn lacks_groups(&self) -> bool {
        self.store().is_some_and(|store| store.active.missing > 0)
    }

    /// Builds the error for an unknown name, and appends the store or config errors that may have
    /// hidden the group.
    fn no_such_group(&self, why: String, failure: Option<&Failure>) -> Error {
        let of_store = failure.map(|failure| failure.message.as_str());
        let causes = of_store
            .into_iter()
            .chain(self.lacks_groups().then_some(TRIGGER_KEY_HINT));
        causes.fold(Error::NoSuchGroup(why), Error::and)
    }
}

impl StoreSource {
    /// Reads all groups from the store. If that fails, returns views built from the local daemon's
    /// reports, together with the error.
    async fn read(&self, purpose: Purpose) -> (Vec<GroupView>, HostDrains, Option<Failure>) {
        let (groups, directories) = (&self.active.groups, &self.inspector.directories);
        let reads = async {
            let Some((patroni, group)) = self.patroni.as_ref().zip(groups.first()) else {
                return self.inspector.read_views_with_servers(groups).await;
            };
            let view = follower::read_view(patroni, group, directories).await;
            Ok((vec![view], HostDrains::default()))
        };
        let result = match purpose {
            Purpose::Check(limit) => timeout(limit, reads).await.unwrap_or_else(|_| {
                let store = wording::store().title;
                let why = format!("no response from {store} within {limit:?}");
                Err(Failure::new(FailureKind::Unavailable, why))
            }),
            Purpose::Json | Purpose::Text => reads.await,
        };
        let failure = result.as_ref().err().cloned();
        let (mut views, drains) = result.unwrap_or_else(|failure| {
            let keys = Vec::from_iter(groups.iter().map(|group| group.name()));
            let mut reports = local::reports(directories, &keys);
            let view = |key| {
                let mut view = local_only::view(key, &failure.message, reports.remove(key));
                if is_refused(failure.kind, &failure.causes) {
                    view.verdict.explain_refusal();
                }
                view
            };
            (keys.into_iter().map(view).collect(), HostDrains::default())
        });
        for (view, group) in views.iter_mut().zip(groups) {
            add_addresses(view, &group.unmanaged);
            if self.has_daemon && self.config.lacks_health_check(group) {
                view.remarks.push(HOST_LACKS_CHECK.to_owned());
            } else if view.lacks_health_check {
                view.remarks.push(GROUP_LACKS_CHECK.to_owned());
            }
        }
        (views, drains, failure)
    }
}

/// Builds the group views from the daemon's reports alone. `why` explains why the daemon's
/// configuration cannot be read.
fn views_from_daemon(settings: &Settings, why: &str) -> Vec<GroupView> {
    let views = settings.reports().into_iter().map(|report| {
        let mut view = local_only::view(&report.group.clone(), why, Some(report));
        add_addresses(&mut view, &[]);
        view
    });
    views.collect()
}

/// If `view` lists no VIPs, fills them in from the local daemon's report or, failing that, from
/// `configured`.
fn add_addresses(view: &mut GroupView, configured: &[IpAddr]) {
    if view.addresses.is_empty() {
        let vips = view.daemon.iter().flat_map(|daemon| &daemon.addresses);
        view.addresses.extend(vips.map(|vip| vip.address));
    }
    if view.addresses.is_empty() {
        view.addresses.extend(configured);
    }
}

/// Returns whether a group has a leader, and is not down.
pub(in crate::operate) fn leads(view: &GroupView) -> bool {
    view.leader.is_some() && view.verdict.state != State::Down
}

/// Returns whether a group in Patroni mode is working: Patroni has a leader, the group is not down,
/// and this host has the VIP if it is the leader.
fn follows(view: &GroupView) -> bool {
    let waits = view
        .here()
        .is_some_and(|host| host.role == HostRole::Leader && !host.fit);
    (view.leader.is_some() || view.lock == Lock::Held)
        && !waits
        && view.verdict.state != State::Down
}
