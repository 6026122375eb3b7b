//! Pure: what a daemon checks for its verdicts beside the election.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use vip_base::calendar::{rfc3339, whole_seconds};
use vip_core::election::time::Timestamp;
use vip_core::election::voters::MachineId;
use vip_store::servers::StoreHealth;
use vip_store::validity::Validity;

use crate::status::verdict::drift::Settings;
use crate::status::verdict::links::Links;
use crate::status::verdict::network::NetworkReport;
use crate::status::verdict::servers::ServerFaults;
use crate::status::verdict::{Kind, Patroni, Reason, State};
use crate::wording::Wording;

/// A certificate is near its end in the last twelfth of its life, or its last 30 days if that is less. Whatever renews
/// short-lived ones has done so by then.
const LAST_PART: u32 = 12;
const LONGEST_WARNING: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// After this time, two looks at the store's servers have failed to come.
const SERVERS_OUTDATED: Duration = Duration::from_secs(40);

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Checks {
    /// When the store was last looked at, in seconds since 1970.
    pub(crate) at: u64,
    /// Why it has refused this host's report.
    pub(crate) refusal: Option<String>,
    pub(crate) servers: Option<Result<StoreHealth, String>>,
    pub(crate) server_faults: Option<ServerFaults>,
    /// When the look began that has found these two.
    pub(crate) servers_at: Option<Timestamp>,
    /// The server that runs on this host.
    pub(crate) own_server: Option<String>,
    pub(crate) links: Links,
    /// The members of the private etcd that none of this host's endpoints leads to.
    pub(crate) unlisted: Vec<String>,
    /// The kinds of reasons that have lasted in some group.
    pub(crate) lasting: Option<BTreeSet<String>>,
    pub(crate) certificates: Vec<Certificate>,
    /// What is wrong with this host's way to the store, and what could not be checked.
    pub(crate) reasons: Vec<Reason>,
    pub(crate) unchecked: Vec<String>,
    /// Those of the reasons that lie with a server, and not with this host.
    pub(crate) of_servers: Vec<Reason>,
    /// What would keep this host from serving each group.
    pub(crate) of_groups: BTreeMap<String, Vec<Reason>>,
    /// The VIPs that vip-manager has left on this host although another host leads, by group.
    pub(crate) stray_vips: BTreeMap<String, IpAddr>,
    /// What the check of each group in Consul warns of, if that moves nothing.
    pub(crate) warnings: BTreeMap<String, String>,
    pub(crate) machine: Option<MachineId>,
    /// What the configuration in force says of each group, and what is wrong with it.
    pub(crate) settings: BTreeMap<String, Settings>,
    pub(crate) of_settings: Vec<Reason>,
    /// That the next start would refuse the files as they are now, or would get other settings from them.
    pub(crate) of_files: Option<Reason>,
    pub(crate) unread_files: Vec<Reason>,
    /// What this host sees on the network of each group; `None` if it holds no address by an election.
    pub(crate) network: Option<Arc<BTreeMap<String, NetworkReport>>>,
    /// The hooks of a takeover, by their option.
    pub(crate) hooks: Vec<(&'static str, HookProgram)>,
    /// For a follower: whether each member could get the address.
    pub(crate) patroni: Option<Patroni>,
}

/// What is known of a hook without running it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct HookProgram {
    pub(crate) command: String,
    /// Why its program could not start.
    pub(crate) obstacle: Option<String>,
    /// When its program's file was last changed, if the command begins with an absolute path.
    pub(crate) changed_at: Option<SystemTime>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Certificate {
    /// `client`, `ca`, or the endpoint that shows it.
    pub(crate) name: String,
    pub(crate) validity: Validity,
}

impl Checks {
    /// Returns whether the last look at the store's servers still counts.
    pub(super) fn knows_servers(&self, now: Timestamp) -> bool {
        self.servers_at.is_none_or(|at| now < at + SERVERS_OUTDATED)
    }
}

/// A life of this many days or more gets [`LONGEST_WARNING`].
const LONG_LIFE_DAYS: u16 = 360;

/// Returns the second of 1970 at which a certificate of `init` begins. It would look old from its first day, so a short-lived
/// one tells its days by that second.
pub(crate) fn backdated_start(days: u32) -> u16 {
    u16::try_from(days)
        .ok()
        .filter(|days| *days < LONG_LIFE_DAYS)
        .unwrap_or(0)
}

/// Returns for how long a certificate was issued. See [`backdated_start`].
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
    /// Returns a reason if it is near its end.
    pub(crate) fn judge(&self, store: &Wording, now: SystemTime) -> Option<Reason> {
        let Validity { from, until } = self.validity;
        let warning = (life(from, until) / LAST_PART).min(LONGEST_WARNING);
        let (which, remedy) = match self.name.as_str() {
            server if server.contains(':') => (
                format!("the certificate of {server}"),
                "renew it on that server",
            ),
            own => (
                format!("the {own} certificate"),
                "renew the file; if the unit loads it as a credential, run vip-elector-renew then",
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
        // Reports would turn a time in RFC 3339 into an age.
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
