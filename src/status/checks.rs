//! Pure: the results of the daemon's periodic checks, which the verdict uses in addition to the
//! election's status.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use vip_base::calendar::{rfc3339, whole_seconds};
use vip_core::election::machine::VipManagerState;
use vip_core::election::time::Timestamp;
use vip_core::election::voters::MachineId;
use vip_store::servers::StoreHealth;
use vip_store::validity::Validity;

use crate::status::hook_report::HookTimeouts;
use crate::status::verdict::companion::CompanionReport;
use crate::status::verdict::drift::Settings;
use crate::status::verdict::links::Links;
use crate::status::verdict::network::NetworkReport;
use crate::status::verdict::servers::ServerFaults;
use crate::status::verdict::{Kind, Patroni, Reason, State};
use crate::wording::Wording;

/// Warn about a certificate during the last twelfth of its lifetime, but for at most 30 days.
/// Automatic renewal of a short-lived certificate should have happened by then.
const WARNING_FRACTION: u32 = 12;
const LONGEST_WARNING: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// The age at which a check of the store's servers is outdated. By then, two further checks should
/// have completed.
const SERVERS_OUTDATED: Duration = Duration::from_secs(40);

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Checks {
    /// When the store's servers were last checked, in Unix seconds.
    pub(crate) at: u64,
    /// The error message if the store refused the last write of this host's report.
    pub(crate) refusal: Option<String>,
    pub(crate) servers: Option<Result<StoreHealth, String>>,
    pub(crate) server_faults: Option<ServerFaults>,
    /// When the check that produced `servers` and `server_faults` began.
    pub(crate) servers_at: Option<Timestamp>,
    /// The name of the store server that runs on this host, if any.
    pub(crate) own_server: Option<String>,
    pub(crate) links: Links,
    /// The members of the private etcd that are missing from this host's configured endpoints.
    pub(crate) unlisted: Vec<String>,
    /// The codes of the problems that have lasted, in any group, long enough that the verdict
    /// advises a repair instead of waiting. `None` if this daemon does not track that.
    pub(crate) persistent_codes: Option<BTreeSet<String>>,
    pub(crate) certificates: Vec<Certificate>,
    /// The problems that the checks have found with this host's access to the store. The next
    /// field, `unchecked`, describes the checks that could not be carried out.
    pub(crate) reasons: Vec<Reason>,
    pub(crate) unchecked: Vec<String>,
    /// The subset of `reasons` that is caused by a server rather than by this host.
    pub(crate) of_servers: Vec<Reason>,
    /// The problems that would keep this host from serving a group, by group.
    pub(crate) of_groups: BTreeMap<String, Vec<Reason>>,
    /// The findings for each group in which this daemon only elects.
    pub(crate) companions: BTreeMap<String, Companion>,
    /// The VIPs that vip-manager has left on this host although another host leads, by group.
    pub(crate) stray_vips: BTreeMap<String, IpAddr>,
    /// Maps a group's name to the message of its Consul health check, if that check is in the
    /// `warning` state. Warnings that cause a failover are left out.
    pub(crate) warnings: BTreeMap<String, String>,
    /// One of this host's network interfaces, if none of them has a carrier.
    pub(crate) dead_link: Option<String>,
    /// Whether an endpoint of the store is in the network of an interface that has a carrier. A dead
    /// link on a VIP's interface then does not explain an outage of the store.
    pub(crate) has_link_to_store: bool,
    pub(crate) machine: Option<MachineId>,
    /// The active settings that hosts compare with each other, by group. `of_settings` lists
    /// problems with the active configuration.
    pub(crate) settings: BTreeMap<String, Settings>,
    pub(crate) of_settings: Vec<Reason>,
    /// Set if the configuration files on disk are invalid, or differ from the active settings.
    pub(crate) of_files: Option<Reason>,
    pub(crate) unread_files: Vec<Reason>,
    /// The results of this host's network checks, by group. `None` on a witness, in Patroni mode,
    /// and if this host manages no VIPs.
    pub(crate) network: Option<Arc<BTreeMap<String, NetworkReport>>>,
    /// The timeouts of the groups that have `before-leader` or `before-standby`.
    pub(crate) hook_timeouts: Arc<BTreeMap<String, HookTimeouts>>,
    /// The hooks that a move depends on, by group.
    pub(crate) hooks: Arc<BTreeMap<String, TakeoverHooks>>,
    /// The state of Patroni's members, including whether each could get the VIP. `None` except in
    /// Patroni mode.
    pub(crate) patroni: Option<Patroni>,
}

/// The result of checking vip-manager and the VIP on this host, for one group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Companion {
    pub(crate) state: VipManagerState,
    pub(crate) report: CompanionReport,
    /// Whether the VIP may stay on this host while another host leads, because the group evidently
    /// does not use vip-manager.
    pub(crate) may_keep_vip: bool,
    /// The IPs that another candidate might add as the next leader.
    pub(crate) standby_vips: Vec<IpAddr>,
}

/// The hooks that a move of one group depends on, each with the name of its option.
pub(crate) type TakeoverHooks = Vec<(&'static str, Arc<HookProgram>)>;

/// The result of checking a hook's command without running it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct HookProgram {
    pub(crate) command: String,
    /// Why the hook's program could not be started, if there is a reason.
    pub(crate) obstacle: Option<String>,
    /// When the hook's program file was last changed. `None` unless the command begins with an
    /// absolute path.
    pub(crate) changed_at: Option<SystemTime>,
}

impl HookProgram {
    /// Returns whether the hook has been edited since it ran as `command` at the time `at`.
    pub(crate) fn has_changed_since(&self, command: &str, at: SystemTime) -> bool {
        command != self.command || self.changed_at > Some(at)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Certificate {
    /// `client`, `ca`, or the URL of the server that presents the certificate.
    pub(crate) name: String,
    pub(crate) validity: Validity,
}

impl Checks {
    /// Returns whether the last check of the store's servers is recent enough to be used.
    pub(super) fn knows_servers(&self, now: Timestamp) -> bool {
        self.servers_at.is_none_or(|at| now < at + SERVERS_OUTDATED)
    }
}

/// A certificate that is valid for this many days or more gets the full warning period,
/// [`LONGEST_WARNING`].
const LONG_LIFE_DAYS: u16 = 360;

/// Returns the `notBefore` time, in Unix seconds, for a certificate that `init` issues for `days`
/// days.
///
/// `init` backdates its certificates to 1970. The expiry warning depends on a certificate's
/// intended lifetime, which the dates then no longer show. So a lifetime below `LONG_LIFE_DAYS` is
/// encoded in `notBefore`, as one second per day: 30 days become 1970-01-01 00:00:30.
pub(crate) fn backdated_start(days: u32) -> u16 {
    u16::try_from(days)
        .ok()
        .filter(|days| *days < LONG_LIFE_DAYS)
        .unwrap_or(0)
}

/// Returns the intended lifetime of a certificate that is valid from `from` to `until`.
///
/// That is normally the difference between the two. But `vip-elector init` backdates its
/// certificates to 1970, and encodes a short lifetime in `from` as one second per day. For example,
/// 1970-01-01 00:00:30 means 30 days. See [`backdated_start`].
fn life(from: SystemTime, until: SystemTime) -> Duration {
    let start = from
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    if (1..LONG_LIFE_DAYS.into()).contains(&start.as_secs()) {
        start * 24 * 60 * 60
    } else {
        until.duration_since(from).unwrap_or_default()
    }
}

impl Certificate {
    /// Returns a problem for the verdict if the certificate has expired or will expire soon.
    pub(crate) fn expiry_warning(&self, store: &Wording, now: SystemTime) -> Option<Reason> {
        let Validity { from, until } = self.validity;
        let warning = (life(from, until) / WARNING_FRACTION).min(LONGEST_WARNING);
        let (which, remedy) = match self.name.as_str() {
            server if server.contains(':') => (
                format!("the certificate of {server}"),
                "renew the certificate on that server",
            ),
            own => (
                format!("the {own} certificate"),
                "renew the file; if the unit loads it as a systemd credential, then run `vip-elector-renew`",
            ),
        };
        let remedy = if store.is_private {
            crate::private_etcd::RENEW
        } else {
            remedy
        };
        let ends = if until < now {
            "has expired"
        } else {
            "expires"
        };
        // Avoid the RFC 3339 format, because `status` replaces such timestamps in messages with
        // their age.
        let date = whole_seconds(&rfc3339(until))
            .replace('T', " ")
            .replace('Z', " UTC");
        (now + warning >= until).then(|| {
            State::AtRisk.because(
                Kind::Certificate,
                format!("{which} {ends} on {date}"),
                remedy,
            )
        })
    }
}
