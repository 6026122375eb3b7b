//! Pure: reads the daemon's configuration from files in vip-manager's format, environment variables
//! and flags.
//!
//! Loading has two stages: first the raw values are collected, each with its [`Origin`], and then
//! they are parsed into a [`Config`]. All problems are reported at once. Files and network
//! interfaces are accessed through [`Sources`], so that tests need neither.

mod access;
mod address;
mod address_options;
mod announce;
pub mod change;
mod describe;
mod directory;
pub mod duration;
mod file;
mod files;
mod flags;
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
mod port_clash;
mod private_etcd;
mod probe;
mod process;
mod relations;
mod report;
mod resolver;
mod route;
mod scale;
mod service;
mod session;
mod short_lease;
mod similar;
mod store;
mod text;
mod texts;
mod usable;
mod vip_dependency;

use std::collections::{BTreeSet, HashSet};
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
pub(crate) use self::directory::{DirectoryWarning, has_service};
pub(crate) use self::file::SharedValues;
pub use self::flags::Flags;
pub(crate) use self::follow::Follow;
pub use self::hooks::{HookKind, Hooks};
use self::loader::{Mode, load_up_to};
pub(crate) use self::machine_file::local_file;
pub(crate) use self::origin::Origin;
pub use self::peers::Peers;
pub(crate) use self::port_clash::port_clashes;
pub use self::probe::{Probe, ProbeTarget};
pub use self::report::Problems;
pub(crate) use self::report::{Fault, Problem, Warning, WarningKind, capped};
pub(crate) use self::scale::{LongTimes, MANY_GROUPS, MAX_GROUPS, pacing};

pub(crate) use self::short_lease::ShortLeaseObstacle;
pub use self::text::keyword;
pub(crate) use self::text::{is_command, parse_bool};
pub(crate) use self::texts::Texts;
pub use self::usable::load_usable;
pub(crate) use self::vip_dependency::VipDependency;
use crate::wording::{self, Wording};

/// A validated configuration of the daemon.
#[derive(Clone, Debug)]
pub struct Config {
    /// The VIP groups: first those of the files named by flags, in flag order, then those of the
    /// files in `--config-dir`, sorted by name. A file's top-level group precedes its entries. Can
    /// be empty only if `--config-dir` is set.
    pub groups: Vec<Arc<Group>>,
    /// The directory whose files describe further groups (`--config-dir`). Files may be added and
    /// removed while the daemon runs.
    pub directory: Option<PathBuf>,
    /// The kind of store (Consul or etcd) that holds the locks of all groups.
    pub store: StoreKind,
    /// The store's endpoints, credentials and TLS settings. On etcd, `http_auth` holds the etcd
    /// login as `user:password`.
    pub access: Access,
    /// How a failing Consul health check is handled. Only used with [`Session::check_id`].
    pub check_mode: CheckMode,
    /// Whether this daemon adds and removes the VIPs itself. If not, it never changes any IP
    /// address.
    pub manage_vip: bool,
    /// Whether the kernel removes the VIP if the daemon dies or freezes. Only used with
    /// [`Config::manage_vip`].
    pub kernel_lease: KernelLease,
    /// Options for how the VIPs are added and kept. Only used with [`Config::manage_vip`].
    pub address_options: AddressOptions,
    /// The settings for UDP heartbeats between the hosts; `None` if `peer-watch` is off.
    pub peers: Option<Peers>,
    /// Whether this host balances load by handing groups over to hosts of equal priority that lead
    /// fewer groups.
    pub spread: bool,
    /// Where the daemon answers status requests over HTTP; `None` if it does not. The port is never
    /// 0.
    pub listen: Option<SocketAddr>,
    /// Whether `/metrics` has series for each group or only totals.
    pub metrics: MetricsDetail,
    /// The log's format and level.
    pub log: Log,
    /// Settings that can be used, but are probably not what the operator meant.
    pub warnings: Vec<Warning>,
    /// The minimum kernel lifetime (`valid_lft`) of a VIP that the nftables fence protects, in
    /// whole seconds; `None` if `address-lifetime` is not set.
    pub(crate) address_lifetime: Option<Duration>,
    /// Callbacks that re-read the certificate and password files of [`Config::access`].
    pub(crate) renewal: Renewal,
    etcd_wording: &'static Wording,
    borrows_token: bool,
    /// Whether the etcd password comes from a systemd credential. systemd copies credentials when
    /// the service starts, so only a restart picks up a new password.
    has_copied_password: bool,
    /// Whether the process keeps all its privileges, so that hooks and the health command inherit
    /// them.
    pub(crate) keeps_privileges: bool,
    /// Whether any config file sets `machine-file`, which marks a file that is copied unchanged to
    /// all hosts. If so, the daemon adds a VIP that is new to its group only after probes for it
    /// have gone unanswered for longer than a failover takes. Otherwise one unanswered probe is
    /// enough.
    pub(crate) has_machine_file: bool,
    /// Warnings about other files in the config file's directory, such as a leftover copy. Only
    /// collected for a config file that sets `machine-file`.
    pub(crate) directory_warnings: Vec<DirectoryWarning>,
    /// The additional settings of Patroni mode (`vip-elector follow`); `None` in election mode. In
    /// Patroni mode there is exactly one group, and it takes no lock.
    pub(crate) follow: Option<Follow>,
    /// The raw contents of the config files at the time they were loaded.
    pub(crate) texts: Arc<Texts>,
    lines: Lines,
    /// The current values of the options that a reload cannot change.
    fixed: Vec<Fixed>,
}

/// A set of VIPs that move together, with the store key through which their leader is elected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The file that describes this group.
    pub file: PathBuf,
    /// The group's name under `groups:` in that file; `None` for the file's top-level group.
    pub entry: Option<String>,
    /// The key in the store that serves as the lock. On Consul it has no leading slash; on etcd it is as
    /// it was written.
    pub trigger_key: String,
    /// The value that this host writes into the key when it leads.
    pub trigger_value: String,
    /// The VIPs, which always move together. Empty if and only if [`Config::manage_vip`] is off.
    /// The first one comes from the top-level `ip` setting.
    pub vips: Vec<Vip>,
    /// The routes that are added and removed with the VIPs, each paired with the VIP that it
    /// depends on.
    pub routes: Vec<(IpAddr, Route)>,
    /// The VIPs in the config file if another program, such as vip-manager, manages them; otherwise
    /// empty.
    pub unmanaged: Vec<IpAddr>,
    /// How long vip-manager may need to remove the VIP after the trigger key has changed. `None` if
    /// this daemon manages the VIP itself ([`Config::manage_vip`]).
    pub removal_time: Option<Duration>,
    /// Whether a provider routes the VIP to the leader (`manager-type: hetzner`). Every host then
    /// has the VIP on its interface permanently.
    pub is_routed: bool,
    /// The options with which the session is created.
    pub session: Session,
    /// The TTL of the liveness check, by which the store detects a dead daemon; at least 1 s.
    /// `None` disables the check.
    pub liveness_ttl: Option<Duration>,
    /// The priority of this host among the candidates, from -1000 to 1000. Higher is better.
    pub priority: i32,
    /// How long a candidate with a higher priority must have been ready before the leader hands
    /// over to it. `None`: the leader does not hand over because of a priority.
    pub preempt_after: Option<Duration>,
    /// The TCP port of the service behind the VIPs, to which standbys connect to check that it
    /// responds. If `None`, they only probe the VIPs themselves.
    pub service_port: Option<u16>,
    /// Whether this host only supports the group's leader, and never leads. That is so on a witness,
    /// and if a local file turns the group off.
    pub is_witness: bool,
    /// The local health check (`health-*` options) that must pass, in addition to any Consul check,
    /// for this host to lead the group.
    pub probe: Option<Arc<Probe>>,
    /// The TLS settings of the health check's URL.
    pub health_tls: Arc<HealthTls>,
    /// The commands that are run when this host's role in the group changes.
    pub hooks: Arc<Hooks>,
    /// How long this standby must have had a higher priority than the leader before it requests a
    /// handover; `None` means never.
    pub reclaim_after: Option<Duration>,
    /// The values of the group's file, if that file sets `machine-file`.
    pub shared_values: Option<Arc<SharedFile>>,
}

/// The parts of a shared config file that the hosts of one group compare.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedFile {
    /// The values outside the entries of `groups`. Only the file's first group has them, so that a
    /// difference is reported once.
    pub(crate) top_level: Option<SharedValues>,
    /// The values of the group's entry; `None` for a top-level group.
    pub(crate) entry: Option<SharedValues>,
}

/// A virtual IP and the interface that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vip {
    /// The IP address.
    pub address: IpAddr,
    /// The prefix length of the VIP's network.
    pub prefix: u8,
    /// The name of the interface. If this is the only group, the interface existed when the
    /// configuration was read.
    pub interface: String,
    /// The kernel's label for the address (`IFA_LABEL`), if it differs from the interface's name.
    /// IPv4 only.
    pub label: Option<String>,
    /// How often the VIP is announced by gratuitous ARP or neighbour advertisements.
    pub announcing: Announcing,
}

/// The options with which a session is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// The TTL of the session, from 10 s to 24 h.
    pub ttl: Duration,
    /// The lock-delay: at most 60 s, and at least 1 s with [`Config::manage_vip`].
    pub lock_delay: Duration,
    /// The lock-delay of a fast takeover: how long a standby waits after the leader's last
    /// heartbeat before it takes the lock. In a fast takeover, the standby does not wait for the
    /// leader's session to expire.
    ///
    /// If this daemon manages the VIP, a configured lock-delay below 1 s applies only to the fast
    /// takeover. It is then stored here, and the field `lock_delay` is 3 s.
    pub direct_lock_delay: Duration,
    /// Whether `lock-delay` was set explicitly, rather than left at its default.
    pub chose_lock_delay: bool,
    /// Whether `ttl` was set explicitly, rather than left at its default.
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

/// Whether the kernel removes the VIP by itself when the daemon stops refreshing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KernelLease {
    /// The kernel removes the VIP if the daemon dies or freezes. This needs a lease (the time for
    /// which the leader may keep the VIP) that is long enough for the kernel to enforce.
    Auto,
    /// The kernel never removes the VIP, so a killed or frozen daemon leaves it on the interface.
    Off,
}

/// The level of detail of `/metrics`. With many groups, per-group series add up to megabytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricsDetail {
    /// Separate series for each group.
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
    /// `Journald` if standard output is connected to the systemd journal, otherwise `Text`.
    Auto,
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
    /// One JSON object per line, with the same messages and fields as the Go implementation of
    /// vip-elector.
    Go,
    /// Structured entries in the systemd journal.
    Journald,
}

/// The config loader's view of the host: its environment variables, files, network interfaces and
/// name. Tests pass fakes.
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
    /// Returns the sources of a fake host that reads files through `read`. Every interface exists
    /// on it, but it has no environment variables, directory entries or networks.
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
    load_up_to(MAX_GROUPS, Mode::Strict, flags, sources)
}

/// Like `load`, but does not read the Consul token or the etcd password. For commands that only
/// work out which permissions those credentials need.
pub(crate) fn load_without_secrets(
    flags: &Flags,
    sources: &Sources<'_>,
) -> Result<Config, Problems> {
    load_up_to(MAX_GROUPS, Mode::WithoutSecrets, flags, sources)
}

impl Config {
    /// Returns whether the Consul token comes from the `consul-token` key of a config file, which
    /// means that it was issued for vip-manager.
    pub(crate) const fn borrows_token(&self) -> bool {
        self.borrows_token
    }

    /// Returns the store-specific terms (for Consul, etcd or Patroni) to use in messages.
    pub(crate) const fn wording(&self) -> &'static Wording {
        match self.store {
            _ if matches!(&self.follow, Some(follow) if matches!(follow.params.source, Source::Patroni)) => {
                &wording::PATRONI
            }
            StoreKind::Consul => &wording::CONSUL,
            StoreKind::Etcd => self.etcd_wording,
        }
    }

    /// Returns whether the process has several groups, or can gain more through `--config-dir`.
    pub(crate) fn has_many_groups(&self) -> bool {
        self.groups.len() > 1 || self.directory.is_some()
    }

    /// Returns whether the configuration enables vouching: hosts promise the leader not to take its
    /// lock, so that it can keep the VIP while the store is unreachable. To give and accept such
    /// promises, this host also needs a machine ID.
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

    /// Returns the warnings about this configuration, followed by those about other files in its
    /// directory.
    pub(crate) fn all_warnings(&self) -> impl Iterator<Item = String> {
        let own = self.warnings.iter().map(ToString::to_string);
        own.chain(self.directory_warnings.iter().map(ToString::to_string))
    }

    /// Drops the values that [`Config::describe`] prints; the warnings stay. With many groups,
    /// these texts are most of the configuration's memory.
    pub(crate) fn without_description(self) -> Self {
        Self {
            lines: Lines::default(),
            ..self
        }
    }

    /// Returns whether this host can become the leader of `group` but has no health check for it, so
    /// it would not notice that the group's service has stopped.
    pub(crate) fn lacks_health_check(&self, group: &Group) -> bool {
        group.probe.is_none()
            && group.session.check_id.is_none()
            && self.follow.is_none()
            && !group.is_witness
    }

    /// Returns the distinct health checks of all groups, in the order of their first use.
    pub(crate) fn checks(&self) -> Vec<&ProbeTarget> {
        let mut seen = HashSet::new();
        let all = self.groups.iter().flat_map(|group| group.checks());
        all.filter(|check| seen.insert(*check)).collect()
    }

    /// Returns the name of the only group that is not an entry of `groups`, if there is exactly one.
    pub(crate) fn top_level_group(&self) -> Option<String> {
        let mut groups = self.groups.iter().filter(|group| group.entry.is_none());
        let first = groups.next()?;
        groups.next().is_none().then(|| first.name().to_owned())
    }

    /// Returns whether any group has a hook.
    pub(crate) fn has_hooks(&self) -> bool {
        self.groups.iter().any(|group| group.hooks.has_any())
    }

    /// Returns the key, certificate, token and password files referenced by the config files, each
    /// with the name of its option. Paths from flags and environment variables are omitted, because
    /// a CLI command may run with different ones than the service.
    pub(crate) fn named_files(&self) -> Vec<(&'static str, PathBuf)> {
        self.lines.files_of_keys()
    }

    /// Returns the IDs of the Consul checks that the groups use.
    pub fn check_ids(&self) -> BTreeSet<&str> {
        let groups = self.groups.iter();
        groups
            .filter_map(|group| group.session.check_id.as_deref())
            .collect()
    }
}

impl Group {
    /// Returns the group's name in logs and reports.
    pub fn name(&self) -> &str {
        &self.trigger_key
    }

    /// Converts the group for `manager-type: hetzner`: the provider routes the VIPs, which stay on
    /// the interface permanently, so the daemon treats them as unmanaged.
    fn routed(self) -> Self {
        Self {
            unmanaged: self.addresses(),
            is_routed: true,
            vips: Vec::new(),
            routes: Vec::new(),
            ..self
        }
    }

    /// Returns the individual checks that make up the group's local health check.
    pub(crate) fn checks(&self) -> impl Iterator<Item = &ProbeTarget> + Clone {
        self.probe.iter().flat_map(|probe| probe.what.parts())
    }

    /// Returns the group's virtual IPs.
    pub(crate) fn addresses(&self) -> Vec<IpAddr> {
        self.vips.iter().map(|vip| vip.address).collect()
    }
}

/// Formats the VIP as `192.0.2.1/24 on eth0`.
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

/// Returns this host's IPv4 networks, for [`Sources::networks`].
///
/// Call this once for all groups. Each call dumps all of the host's IP addresses, and during the
/// dump the kernel cannot refresh the lifetime of any VIP.
pub(crate) fn networks() -> Vec<(String, Ipv4Addr, u8)> {
    let addresses = getifaddrs().into_iter().flatten();
    let networks = addresses.filter_map(|found| {
        let address = found.address?.as_sockaddr_in()?.ip();
        let mask = found.netmask?.as_sockaddr_in()?.ip();
        let prefix = u32::from(mask).leading_ones().try_into().ok()?;
        Some((found.interface_name, address, prefix))
    });
    // A /32 address, such as a VIP, does not identify a subnet.
    networks.filter(|(_, _, prefix)| *prefix < 32).collect()
}

/// Returns the files in a directory, for [`Sources::list`].
pub fn list_directory(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        // Keep an entry whose metadata is unreadable, so that reading it later reports the error.
        if std::fs::metadata(&path).is_ok_and(|found| !found.is_file()) {
            continue;
        }
        files.push(path);
    }
    Ok(files)
}
