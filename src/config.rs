//! Pure: the configuration of the daemon, read from vip-manager's file, the environment and the
//! flags.
//!
//! There are two stages: the values as written, each with its [`Origin`], and [`Config`], which
//! holds what they mean. All problems are reported at once. [`Sources`] gives access to files and
//! interfaces, so that tests need neither.

mod access;
mod address;
mod address_options;
mod announce;
pub mod change;
mod describe;
pub mod duration;
mod file;
mod files;
mod flags;
mod folder;
mod follow;
mod group;
mod hooks;
mod ignored_checks;
pub(crate) mod keepalived;
mod layers;
mod loader;
mod machine_file;
mod misplaced;
mod network;
pub mod options;
mod origin;
mod parse;
mod peers;
mod private_etcd;
mod probe;
mod process;
mod relations;
mod report;
mod resolver;
mod route;
mod scale;
mod session;
mod short_lease;
mod similar;
mod store;
mod text;
mod texts;
mod usable;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use nix::ifaddrs::getifaddrs;
use tracing::Level;
use vip_core::follow::Source;
use vip_core::vip::announce::Announcing;
use vip_netlink::Route;
use vip_store::access::{Access, StoreKind};
use vip_store::renewal::Renewal;

pub use self::access::health::HealthTls;
pub(crate) use self::access::patroni::LOCAL_API;
pub(crate) use self::access::renewal::Disk;
pub use self::address_options::AddressOptions;
use self::describe::{Fixed, Lines};
pub use self::flags::Flags;
pub(crate) use self::folder::{Stray, has_service};
pub(crate) use self::follow::Follow;
pub use self::hooks::{HookKind, Hooks};
use self::loader::{Mode, load_up_to};
pub(crate) use self::machine_file::local_file;
pub(crate) use self::origin::Origin;
pub use self::peers::Peers;
pub use self::probe::{Probe, ProbeTarget};
pub use self::report::Problems;
pub(crate) use self::report::{Fault, Problem, Warning, WarningKind, capped};
pub(crate) use self::scale::{LongTimes, MANY_GROUPS, MOST_GROUPS};

pub(crate) use self::short_lease::ShortLeaseObstacle;
pub use self::text::keyword;
pub(crate) use self::text::parse_bool;
pub(crate) use self::texts::Texts;
pub use self::usable::load_usable;
use crate::wording::{self, Wording};

/// A valid configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// One group for each file: first the files named by flags, in the order of the flags, then
    /// those in the directory, sorted by name. Never empty if there is no directory.
    pub groups: Vec<Arc<Group>>,
    /// The directory whose files describe further groups (`--config-dir`). Files may be added and
    /// removed while the daemon runs.
    pub directory: Option<PathBuf>,
    /// The store that holds the locks of all groups.
    pub store: StoreKind,
    /// How to reach it. On etcd, `http_auth` is its `user:password`.
    pub access: Access,
    /// How a failing check is handled. Only used with [`Session::check_id`].
    pub check_mode: CheckMode,
    /// Whether this daemon manages the addresses. If not, it never touches any address.
    pub manage_vip: bool,
    /// Whether the kernel removes the address by itself. Only used with [`Config::manage_vip`].
    pub kernel_lease: KernelLease,
    /// How addresses behave on their interface. Only used with [`Config::manage_vip`].
    pub address_options: AddressOptions,
    /// The local probe that decides, in addition to Consul's checks, whether this host is fit to
    /// lead.
    pub probe: Option<Probe>,
    /// The commands that are run when this host's role changes.
    pub hooks: Hooks,
    /// How the hosts watch one another; `None` if they do not.
    pub peers: Option<Peers>,
    /// Whether this host hands groups to hosts of the same priority that lead fewer.
    pub spread: bool,
    /// Where the daemon answers status requests over HTTP; `None` if it does not. The port is never
    /// 0.
    pub listen: Option<SocketAddr>,
    /// How much the metrics say.
    pub metrics: MetricsDetail,
    /// The log's format and level.
    pub log: Log,
    /// Settings that can be used, but are probably not what the operator meant.
    pub warnings: Vec<Warning>,
    /// The least lifetime of an address behind the fence, in whole seconds, if one was chosen.
    pub(crate) address_lifetime: Option<Duration>,
    /// For how long this standby must have outranked a leader before it asks for a handover, if it ever does.
    pub(crate) reclaim_after: Option<Duration>,
    /// How the files of [`Config::access`] are read again.
    pub(crate) renewal: Renewal,
    pub(crate) health_tls: HealthTls,
    etcd_wording: &'static Wording,
    borrows_token: bool,
    /// Whether the password is systemd's copy, which only a restart renews.
    has_copied_password: bool,
    /// Whether the process gives up no privileges, so that its commands have them.
    pub(crate) keeps_privileges: bool,
    /// Whether a file names a machine's file. An address is then only added at once if the group has held it before.
    pub(crate) has_machine_file: bool,
    /// What is wrong with other files in the folder of a shared file.
    pub(crate) strays: Vec<Stray>,
    /// What a follower has beside all this. Its one group holds no lock.
    pub(crate) follow: Option<Follow>,
    /// The files of the groups, as they were read.
    pub(crate) texts: Arc<Texts>,
    lines: Lines,
    /// The active options that a reload cannot change.
    fixed: Vec<Fixed>,
}

/// A trigger key and the addresses that follow it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The file that describes this group.
    pub file: PathBuf,
    /// The key in the store that serves as the lock. On Consul it has no leading slash; on etcd it is as
    /// it was written.
    pub trigger_key: String,
    /// The value that this host writes into the key when it leads.
    pub trigger_value: String,
    /// The virtual IPs, which always move together. Empty exactly if [`Config::manage_vip`] is off.
    /// The first one is the address that vip-manager's own settings describe.
    pub vips: Vec<Vip>,
    /// The routes that come and go with the virtual IPs, each with the address that it belongs to.
    pub routes: Vec<(IpAddr, Route)>,
    /// The addresses that the file names if somebody else manages them.
    pub unmanaged: Vec<IpAddr>,
    /// How long vip-manager may need to take the address off after the key has changed; `None` with
    /// [`Config::manage_vip`].
    pub removal_time: Option<Duration>,
    /// Whether a provider routes the VIP to the leader (`manager-type: hetzner`). Every host then
    /// has the VIP on its interface permanently.
    pub is_routed: bool,
    /// The options with which the session is created.
    pub session: Session,
    /// The TTL of the check that tells the store that this daemon is alive; at least 1 s. `None` for
    /// no such check.
    pub liveness_ttl: Option<Duration>,
    /// The priority of this host among the candidates, from -1000 to 1000. Higher is better.
    pub priority: i32,
    /// How long a candidate with a higher priority must have been ready before the leader hands
    /// over to it. `None`: the leader does not hand over because of a priority.
    pub preempt_after: Option<Duration>,
    /// The TCP port of the service behind the addresses, to which the standbys connect to see whether it
    /// answers. `None`: they only look for the addresses.
    pub service_port: Option<u16>,
}

/// A virtual IP and the interface that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vip {
    /// The address.
    pub address: IpAddr,
    /// The prefix length of the address's network.
    pub prefix: u8,
    /// The name of the interface. If this is the only group, the interface existed when the
    /// configuration was read.
    pub interface: String,
    /// The kernel's label for the address (`IFA_LABEL`), if it differs from the interface's name.
    /// IPv4 only.
    pub label: Option<String>,
    /// How often the address is announced to the neighbours.
    pub announcing: Announcing,
}

/// The options with which a session is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// The TTL of the session, from 10 s to 24 h.
    pub ttl: Duration,
    /// The lock-delay: at most 60 s, and at least 1 s with [`Config::manage_vip`].
    pub lock_delay: Duration,
    /// The lock-delay while the list of voters is direct: the chosen one, also if that is below 1 s.
    pub direct_lock_delay: Duration,
    /// Whether somebody has chosen the lock-delay.
    pub chose_lock_delay: bool,
    /// Whether somebody has set the TTL.
    pub chose_ttl: bool,
    /// The ID of the Consul check that must pass for this host to lead.
    pub check_id: Option<String>,
}

/// What happens when the check of [`Session::check_id`] fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckMode {
    /// Consul binds the check to the session. When the check turns critical, Consul ends the
    /// session, and the lock-delay follows.
    Session,
    /// The daemon watches the check. When the check turns critical, the leader hands the lock over.
    Watch,
}

/// Whether the kernel removes the address by itself when the daemon no longer renews it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KernelLease {
    /// The kernel removes the address by itself, as far as the lease allows.
    Auto,
    /// The kernel never removes the address. A daemon that is killed or frozen leaves it up.
    Off,
}

/// How much the metrics say. With many groups, numbers of each group are megabytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricsDetail {
    /// Numbers of each group.
    Groups,
    /// Only sums over all groups.
    Summary,
}

/// The settings of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Log {
    /// The format of a log line.
    pub format: LogFormat,
    /// The least important level that is logged.
    pub level: Level,
}

/// The format of a log line, and its destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Journal entries if standard output is connected to the journal, else text for people.
    Auto,
    /// Text for people.
    Text,
    /// One JSON object per line.
    Json,
    /// One JSON object per line, with the messages and fields of the Go tool of the same name.
    Go,
    /// Journal entries with fields.
    Journald,
}

/// Access to everything outside of the command line that the configuration is read from.
#[derive(Clone, Copy)]
pub struct Sources<'a> {
    /// Returns an environment variable; `None` if it is not set.
    pub environment: &'a dyn Fn(&str) -> Option<String>,
    /// Returns the content of a file.
    pub read: &'a dyn Fn(&Path) -> io::Result<Vec<u8>>,
    /// Returns the files in a directory, in any order.
    pub list: &'a dyn Fn(&Path) -> io::Result<Vec<PathBuf>>,
    /// Returns whether this host has an interface of that name.
    pub interface_exists: &'a dyn Fn(&str) -> bool,
    /// The IPv4 networks of this host: interface name, this host's address there, and prefix
    /// length.
    pub networks: &'a [(String, Ipv4Addr, u8)],
    /// The full host name, as the kernel reports it.
    pub host_name: &'a str,
}

impl<'a> Sources<'a> {
    /// Returns the sources of an imaginary host that has these files and every interface, but no
    /// variables, directories or networks.
    pub(crate) fn of_files(read: &'a dyn Fn(&Path) -> io::Result<Vec<u8>>) -> Self {
        Self {
            environment: &|_| None,
            read,
            list: &|_| Ok(Vec::new()),
            interface_exists: &|_| true,
            networks: &[],
            host_name: "host",
        }
    }
}

/// Reads and checks the whole configuration. All problems are reported together.
pub fn load(flags: &Flags, sources: &Sources<'_>) -> Result<Config, Problems> {
    load_up_to(MOST_GROUPS, Mode::Strict, flags, sources)
}

/// Does the same without the token or the password, for who only wants to know which rights they need.
pub(crate) fn load_without_secrets(
    flags: &Flags,
    sources: &Sources<'_>,
) -> Result<Config, Problems> {
    load_up_to(MOST_GROUPS, Mode::WithoutSecrets, flags, sources)
}

/// Like [`load`], but for the flags and files that a running daemon has accepted. Version 0.8
/// accepts empty and repeated health options, and operators must still be able to inspect and drain
/// such a daemon after its upgrade was refused.
pub(crate) fn load_active(flags: &Flags, sources: &Sources<'_>) -> Result<Config, Problems> {
    load_up_to(MOST_GROUPS, Mode::Active, flags, sources)
}

impl Config {
    /// Returns whether the token is `consul-token` of a file, which is meant for vip-manager.
    pub(crate) const fn borrows_token(&self) -> bool {
        self.borrows_token
    }

    /// Returns how messages speak of the store.
    pub(crate) const fn wording(&self) -> &'static Wording {
        match self.store {
            _ if matches!(&self.follow, Some(follow) if matches!(follow.terms.source, Source::Patroni)) => {
                &wording::PATRONI
            }
            StoreKind::Consul => &wording::CONSUL,
            StoreKind::Etcd => self.etcd_wording,
        }
    }

    /// Returns whether there are several groups, or may be later.
    pub(crate) fn has_many_groups(&self) -> bool {
        self.groups.len() > 1 || self.directory.is_some()
    }

    /// Returns whether this host vouches for leaders that the store does not answer, and relies on that
    /// itself. It also needs a machine id.
    pub(crate) const fn vouches(&self) -> bool {
        self.manage_vip
            && self.follow.is_none()
            && self.address_options.vouches
            && self.peers.is_some()
    }

    /// Returns the configuration as text: one value per line with its origin, secrets masked,
    /// followed by the warnings.
    pub fn describe(&self) -> String {
        let mut text = self.lines.to_string();
        for warning in self.all_warnings() {
            text.push_str(&format!("warning: {warning}\n"));
        }
        text
    }

    /// Returns the warnings about this configuration, and those about the files beside it.
    pub(crate) fn all_warnings(&self) -> impl Iterator<Item = String> {
        let own = self.warnings.iter().map(ToString::to_string);
        own.chain(self.strays.iter().map(ToString::to_string))
    }

    /// Drops the values that [`Config::describe`] prints; the warnings stay. With many groups,
    /// these texts are most of the configuration's memory.
    pub(crate) fn without_description(self) -> Self {
        Self {
            lines: Lines::default(),
            ..self
        }
    }

    /// Returns whether nothing tells this host that its service has stopped, although it may lead.
    pub(crate) fn lacks_health_check(&self) -> bool {
        // A directory may be empty yet.
        let has_check = self.groups.is_empty()
            || self
                .groups
                .iter()
                .any(|group| group.session.check_id.is_some());
        self.probe.is_none()
            && !has_check
            && self.follow.is_none()
            && !self.address_options.is_witness
    }

    /// Returns the files of keys, certificates, tokens and passwords that the groups' files name, each with its option.
    /// Flags and variables are left out, because those of a command need not be those of the service.
    pub(crate) fn named_files(&self) -> Vec<(&'static str, PathBuf)> {
        self.lines.files_of_keys()
    }

    /// Returns the check that all groups share; `None` if there is no such check.
    pub fn common_check(&self) -> Option<&str> {
        let mut checks = self.groups.iter().map(|group| &group.session.check_id);
        let first = checks.next()?.as_deref()?;
        let same = checks.all(|other| other.as_deref() == Some(first));
        same.then_some(first)
    }
}

impl Group {
    /// Returns the group's name in logs and reports.
    pub fn name(&self) -> &str {
        &self.trigger_key
    }

    /// Returns the group with addresses that a provider routes, and that are on the interface for good.
    fn routed(self) -> Self {
        Self {
            unmanaged: self.addresses(),
            is_routed: true,
            vips: Vec::new(),
            routes: Vec::new(),
            ..self
        }
    }

    /// Returns the group's virtual IPs.
    pub(crate) fn addresses(&self) -> Vec<IpAddr> {
        self.vips.iter().map(|vip| vip.address).collect()
    }
}

/// Formats the address like ip(8): `192.0.2.1/24 on eth0`.
impl fmt::Display for Vip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{} on {}", self.address, self.prefix, self.interface)?;
        match &self.label {
            Some(label) => write!(f, " as {label}"),
            None => Ok(()),
        }
    }
}

impl CheckMode {
    /// Returns the name as written in the configuration.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Session => "session",
            Self::Watch => "watch",
        }
    }
}

impl KernelLease {
    /// Returns the name as written in the configuration.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Off => "off",
        }
    }
}

/// Returns a variable of this process's environment, for [`Sources::environment`].
///
/// In a value that is not UTF-8, the invalid bytes are replaced by replacement characters, so that
/// the value is rejected where it is used and not silently ignored.
pub(crate) fn process_environment(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

/// Returns the networks for [`Sources::networks`].
///
/// Call it once for all groups: each call lists all addresses of the host, and meanwhile the kernel
/// cannot renew the lifetime of any address.
pub(crate) fn networks() -> Vec<(String, Ipv4Addr, u8)> {
    let addresses = getifaddrs().into_iter().flatten();
    let networks = addresses.filter_map(|found| {
        let address = found.address?.as_sockaddr_in()?.ip();
        let mask = found.netmask?.as_sockaddr_in()?.ip();
        let prefix = u32::from(mask).leading_ones().try_into().ok()?;
        Some((found.interface_name, address, prefix))
    });
    // A /32 address, such as a virtual IP, says nothing about a network.
    networks.filter(|(_, _, prefix)| *prefix < 32).collect()
}

/// Returns the files in a directory, for [`Sources::list`].
pub fn list_directory(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        // A file whose metadata cannot be read is kept: reading it later reports what is wrong.
        if std::fs::metadata(&path).is_ok_and(|found| !found.is_file()) {
            continue;
        }
        files.push(path);
    }
    Ok(files)
}
