//! Pure: the programs and configurations ("stacks") that the benchmark compares, and the cluster
//! setup of each.

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use serde_json::json;
use vip_lab::cluster::{LOCAL_URL, Program, Setup, Store};

use super::fault::Fault;
use super::keepalived::{Adverts, Instance};

/// The flags of `ours-tuned` and `other-tuned`, in addition to those of `ours`.
const TUNED: [&str; 2] = ["--lock-delay=250ms", "--health-interval=50ms"];
/// The flags of `ours-fastest`, in addition to those of `ours`.
const FASTEST: [&str; 3] = [
    "--lock-delay=150ms",
    "--peer-interval=15ms",
    "--health-interval=50ms",
];
/// The flag that makes the daemon check the service itself.
const HEALTH_URL: &str = "--health-url";

/// The time between two requests of the client.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(1);

/// The software that manages a virtual IP, with its settings.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(super) enum Stack {
    /// vip-elector, which manages the VIP itself, with every default
    Ours,
    /// The same on etcd, whatever --store says
    OursEtcd,
    /// vip-elector with a lock-delay of 250 ms
    OursTuned,
    /// vip-elector with the shortest lock-delay, 150 ms, and a heartbeat every 15 ms
    OursFastest,
    /// The vip-elector of --with, with every default
    Other,
    /// The vip-elector of --with, with a lock-delay of 250 ms
    OtherTuned,
    /// keepalived with every default
    Keepalived,
    /// keepalived with an advertisement every 100 ms
    KeepalivedFast,
    /// keepalived with an advertisement every 10 ms
    KeepalivedFastest,
    /// vip-manager 1.0.1, or 3.0.0 on etcd, with vip-elector to elect the leader
    VipManager,
}

/// The binaries that the benchmark runs, and the options that apply to all of them.
#[derive(Clone, Debug)]
pub(super) struct Programs {
    /// The store to use, unless a benchmarked configuration requires a specific one.
    pub(super) store: Store,
    /// Whether `--light` was given, which reduces the load for a slow machine.
    pub(super) light: bool,
    /// The daemon.
    pub(super) daemon: PathBuf,
    /// The daemon of another version, if one was named.
    pub(super) other: Option<PathBuf>,
    /// The daemon's help, which shows the flags that it knows.
    pub(super) help: String,
    /// The path of keepalived, or why there is none.
    pub(super) keepalived: Result<PathBuf, String>,
    /// The path of curl, which keepalived's script uses, or why there is none.
    pub(super) curl: Result<PathBuf, String>,
    /// The path of vip-manager, or why there is none.
    pub(super) vip_manager: Result<PathBuf, String>,
}

/// What a cluster is used for.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Purpose {
    /// Injecting faults, with a daemon that also polls the service's health URL itself.
    FaultsWithLocalHealth,
    /// Injecting faults, with the service checked only by Consul. On etcd, it is not checked at
    /// all.
    Faults,
    /// Measuring idle resource usage. On Consul, this enables request counters, and TLS if the
    /// software supports it.
    Weight,
}

impl Stack {
    /// The default stacks, which need no other program to be installed.
    pub(super) const OURS: [Self; 2] = [Self::Ours, Self::OursTuned];

    /// The stacks that run the executable of `--with`.
    pub(super) const OTHER: [Self; 2] = [Self::Other, Self::OtherTuned];

    /// Returns whether this stack runs keepalived.
    pub(super) fn is_keepalived(self) -> bool {
        matches!(
            self,
            Self::Keepalived | Self::KeepalivedFast | Self::KeepalivedFastest
        )
    }

    /// Returns its name on the command line.
    fn name(self) -> String {
        self.to_possible_value()
            .map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// Returns the store that this configuration runs on. `chosen` is the value of `--store`.
    pub(super) fn store(self, chosen: Store) -> Store {
        if self == Self::OursEtcd {
            Store::Etcd
        } else {
            chosen
        }
    }

    /// Returns its name in the results, which ends with the store if that is not Consul.
    pub(super) fn title(self, chosen: Store) -> String {
        if chosen == Store::Consul || self == Self::OursEtcd || self.is_keepalived() {
            self.name()
        } else {
            format!("{}-etcd", self.name())
        }
    }

    /// Returns whether this software guarantees that no split brain occurs.
    pub(super) fn promises(self) -> bool {
        !self.is_keepalived() && self != Self::VipManager
    }

    /// Returns the reason if `fault` cannot be measured with this stack.
    pub(super) fn cannot(self, fault: Fault, programs: &Programs) -> Option<String> {
        let peer = match self.is_keepalived() {
            true => Some("keepalived"),
            false => (self == Self::VipManager).then_some("vip-manager"),
        };
        match fault {
            Fault::CrashRaftLeader if programs.light => {
                Some("with --light, the store has only one server".to_owned())
            }
            Fault::LocalHealth if programs.light && peer == Some("keepalived") => {
                Some("with --light, its script does nothing".to_owned())
            }
            Fault::Switchover => peer.map(|peer| format!("{peer} has no switchover command")),
            Fault::Check if peer == Some("keepalived") => {
                Some("keepalived does not use Consul's checks".to_owned())
            }
            Fault::Check if self.store(programs.store) == Store::Etcd => {
                Some("etcd runs no health checks".to_owned())
            }
            Fault::LocalHealth if peer != Some("keepalived") && !programs.know(HEALTH_URL) => {
                Some(unknown(HEALTH_URL))
            }
            Fault::Stop
            | Fault::LocalHealth
            | Fault::Check
            | Fault::Kill
            | Fault::Freeze
            | Fault::Crash
            | Fault::Partition
            | Fault::CrashRaftLeader
            | Fault::SilentStore => None,
        }
    }

    /// Returns the cluster description for this configuration.
    ///
    /// # Errors
    ///
    /// Returns a message that names a missing program or flag.
    pub(super) fn setup(self, programs: &Programs, purpose: Purpose) -> Result<Setup, String> {
        let store = self.store(programs.store);
        let purpose = match (purpose, store) {
            (Purpose::Weight, Store::Etcd) => Purpose::Faults,
            (_, Store::Consul | Store::Etcd) => purpose,
        };
        let setup = Setup::new()
            .store(store)
            .probe_every(programs.probe_interval());
        let setup = if programs.light {
            setup.servers(1)
        } else {
            setup
        };
        let setup = match purpose {
            Purpose::Faults | Purpose::FaultsWithLocalHealth => setup,
            // Makes the agents keep counters that only grow.
            Purpose::Weight => setup
                .tls()
                .consul(json!({ "telemetry": { "prometheus_retention_time": "1h" } })),
        };
        let ours = |program: Program| match purpose {
            Purpose::Weight => program.encrypted(),
            Purpose::FaultsWithLocalHealth if programs.know(HEALTH_URL) => {
                program.args([format!("{HEALTH_URL}={LOCAL_URL}")])
            }
            Purpose::Faults | Purpose::FaultsWithLocalHealth => program,
        };
        let manager = || Program::manager(&programs.daemon);
        let other = || {
            let other = programs.other.as_ref().map(Program::manager);
            other.ok_or("specify its executable with --with")
        };
        match self {
            Self::Ours | Self::OursEtcd => Ok(setup.daemon(ours(manager()))),
            Self::OursTuned => {
                programs.know_all(&TUNED)?;
                Ok(setup.daemon(ours(manager().args(TUNED))))
            }
            Self::OursFastest => {
                programs.know_all(&FASTEST)?;
                Ok(setup.daemon(ours(manager().args(FASTEST))))
            }
            Self::Other => Ok(setup.daemon(ours(other()?))),
            Self::OtherTuned => Ok(setup.daemon(ours(other()?.args(TUNED)))),
            Self::Keepalived => with_keepalived(setup, programs, Adverts::Default),
            Self::KeepalivedFast => with_keepalived(setup, programs, Adverts::Fast),
            Self::KeepalivedFastest => with_keepalived(setup, programs, Adverts::Fastest),
            Self::VipManager => {
                let companion = Program::new(programs.vip_manager.clone()?);
                Ok(setup
                    .daemon(ours(Program::elector(&programs.daemon)))
                    .companion(companion.args(["--config={config}"])))
            }
        }
    }
}

impl Programs {
    /// Returns the time between two requests of the client.
    pub(super) fn probe_interval(&self) -> Duration {
        PROBE_INTERVAL * if self.light { 10 } else { 1 }
    }

    fn know(&self, flag: &str) -> bool {
        self.help
            .split(|end: char| end.is_whitespace() || "=[,".contains(end))
            .any(|word| word == flag)
    }

    fn know_all(&self, flags: &[&str]) -> Result<(), String> {
        let names = flags.iter().map(|flag| flag.split('=').next());
        match names.flatten().find(|name| !self.know(name)) {
            Some(name) => Err(unknown(name)),
            None => Ok(()),
        }
    }
}

fn unknown(flag: &str) -> String {
    format!("this daemon does not know {flag}")
}

fn with_keepalived(setup: Setup, programs: &Programs, adverts: Adverts) -> Result<Setup, String> {
    let curl = programs.curl.clone()?;
    let configuration = Instance {
        adverts,
        hosts: &[1, 2, 3].map(|number| format!("web{number}")),
        check: &format!(
            "{} --fail --silent --max-time 1 --output /dev/null {LOCAL_URL}",
            curl.display()
        ),
        prefers: false,
        second: None,
    }
    .configuration();
    let program = Program::new(programs.keepalived.clone()?).args([
        "--dont-fork",
        "--log-console",
        "--vrrp",
        "--use-file={directory}/keepalived.conf",
        "--pid={directory}/keepalived.pid",
        "--vrrp_pid={directory}/vrrp.pid",
    ]);
    Ok(setup
        .lockless()
        .file("keepalived.conf", configuration)
        .daemon(program))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn programs(help: &str) -> Programs {
        Programs {
            store: Store::Consul,
            daemon: "/bin/vip-elector".into(),
            light: false,
            other: None,
            help: help.to_owned(),
            keepalived: Err("there is none".to_owned()),
            curl: Ok("/bin/curl".into()),
            vip_manager: Ok("/bin/vip-manager".into()),
        }
    }

    #[test]
    fn flag_detection_matches_whole_names() {
        let programs = programs("  --health-url-x <URL>\n  --manage-vip[=<BOOL>]  Hold");
        assert!(programs.know("--manage-vip"));
        assert!(programs.know("--health-url-x"));
        assert!(!programs.know("--health-url"));
    }

    #[test]
    fn consul_and_etcd_benchmarks_have_different_titles_and_support_different_faults() {
        let programs = programs("");
        assert_eq!(Stack::Ours.title(Store::Consul), "ours");
        assert_eq!(Stack::Ours.title(Store::Etcd), "ours-etcd");
        assert_eq!(Stack::OursEtcd.title(Store::Etcd), "ours-etcd");
        assert!(Stack::Ours.cannot(Fault::Check, &programs).is_none());
        assert!(Stack::OursEtcd.cannot(Fault::Check, &programs).is_some());
    }

    #[test]
    fn setup_reports_missing_program_or_flag() {
        let programs = programs("--lock-delay <D> --peer-interval <D>");
        let missing = |stack: Stack| stack.setup(&programs, Purpose::Faults).err();
        assert_eq!(missing(Stack::Ours), None);
        assert_eq!(
            missing(Stack::OursTuned).as_deref(),
            Some("this daemon does not know --health-interval")
        );
        assert_eq!(
            missing(Stack::KeepalivedFast).as_deref(),
            Some("there is none")
        );
        assert_eq!(missing(Stack::VipManager), None);
        assert!(Stack::Ours.cannot(Fault::LocalHealth, &programs).is_some());
        assert_eq!(
            Stack::Keepalived.cannot(Fault::LocalHealth, &programs),
            None
        );
    }
}
