//! Applier: the states that a site is put into, each with the verdict that it deserves.

use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::json;

use super::Expected::{self, AtRisk, Down, Ready};
use super::site::Role::{self, Leader, Standby, Third};
use super::site::{Done, Shape, Site};
use crate::cluster::{Setup, Store, Trouble, VIP};

/// A state of a site.
#[derive(Clone, Copy, Debug)]
pub struct State {
    /// Its name on the command line.
    pub name: &'static str,
    /// The only store that can be in it.
    pub only: Option<Store>,
    pub(super) shape: Shape,
    /// Who runs the store's raft leader.
    pub(super) raft: Role,
    pub(super) has_vip_manager: bool,
    pub(super) setup: fn(Setup) -> Setup,
    /// What is done before the daemons start.
    pub(super) prepare: fn(&mut Site<'_>) -> Done,
    /// What is done when they are in their roles.
    pub(super) change: fn(&mut Site<'_>) -> Done,
    pub(super) expected: Expected,
    /// Whether the loss follows the first `ready` at once, which finds one that comes too early.
    pub(super) is_hurried: bool,
    /// How soon after the change all hosts must give the verdict, if a later fault would bring it too.
    pub(super) notice_limit: Option<Duration>,
    /// Who is lost, unless the verdict names a machine.
    pub(super) loses: Role,
}

/// All states, the sound ones first.
pub const STATES: &[State] = &[
    THREE,
    State {
        name: "three-lose-standby",
        loses: Standby,
        ..THREE
    },
    State {
        name: "three-lose-raft",
        loses: Third,
        ..THREE
    },
    State {
        name: "leader-beside-raft",
        raft: Leader,
        ..THREE
    },
    // Consul's default timing. All other states have the quickest one.
    State {
        name: "leader-beside-slow-raft",
        only: Some(Store::Consul),
        raft: Leader,
        setup: |setup| setup.consul(json!({ "performance": { "raft_multiplier": 5 } })),
        ..THREE
    },
    State {
        name: "store-apart",
        shape: Shape::Apart,
        ..THREE
    },
    State {
        name: "store-apart-lose-raft",
        shape: Shape::Apart,
        loses: Third,
        ..THREE
    },
    WITNESSED,
    State {
        name: "witness-lose-standby",
        raft: Standby,
        loses: Standby,
        ..WITNESSED
    },
    State {
        name: "witness-lose-witness",
        loses: Third,
        ..WITNESSED
    },
    State {
        name: "witness-standby-beside-raft",
        raft: Standby,
        ..WITNESSED
    },
    State {
        name: "long-lock-delay",
        prepare: |site| site.flags(&["--lock-delay=8s"]),
        ..THREE
    },
    State {
        name: "beside-vip-manager",
        has_vip_manager: true,
        ..THREE
    },
    State {
        name: "without-vouching",
        prepare: |site| site.flags(&["--vouch=off"]),
        loses: Third,
        ..THREE
    },
    State {
        name: "without-heartbeats",
        raft: Leader,
        prepare: |site| site.flags(&["--peer-watch=off"]),
        ..THREE
    },
    // The other two hosts run no server.
    State {
        name: "spare-drained",
        setup: |setup| setup.hosts(5).servers(3),
        change: |site| site.command(&site.third, &["drain"]),
        ..THREE
    },
    State {
        name: "after-switchover",
        change: |site| site.switch_over(),
        is_hurried: true,
        ..THREE
    },
    State {
        name: "after-restart",
        change: |site| {
            site.cluster.stop_daemon(&site.standby)?;
            Ok(site.cluster.start_daemon(&site.standby)?)
        },
        is_hurried: true,
        ..WITNESSED
    },
    State {
        name: "after-upgrade",
        change: |site| Ok(site.cluster.upgrade_daemon(&site.leader)?),
        is_hurried: true,
        ..THREE
    },
    State {
        name: "routes",
        prepare: |site| site.need_route(),
        ..WITNESSED
    },
    State {
        name: "certificate-short-lived",
        setup: Setup::tls,
        prepare: |site| site.use_certificate("-days 1"),
        ..THREE
    },
    State {
        name: "certificate-ends",
        setup: Setup::tls,
        prepare: |site| site.use_certificate("-startdate 200101000000Z -days 1"),
        expected: AtRisk(&["certificate"]),
        ..THREE
    },
    State {
        name: "no-witness",
        shape: Shape::Pair,
        raft: Standby,
        loses: Standby,
        expected: AtRisk(&["no-witness"]),
        ..THREE
    },
    State {
        name: "witness-stopped",
        raft: Standby,
        loses: Standby,
        change: |site| Ok(site.cluster.stop_daemon(&site.third).map(drop)?),
        expected: AtRisk(&["no-witness"]),
        ..WITNESSED
    },
    // The only standby that is left has to vouch, although it runs the raft leader.
    State {
        name: "one-of-three-unhealthy",
        change: |site| Ok(site.cluster.fail_local_health(&site.standby)?),
        loses: Third,
        expected: AtRisk(&["no-witness"]),
        ..THREE
    },
    State {
        name: "one-of-three-drained",
        loses: Third,
        change: |site| site.command(&site.standby, &["drain"]),
        expected: AtRisk(&["no-witness"]),
        ..THREE
    },
    State {
        name: "third-machine-off",
        shape: Shape::Pair,
        raft: Standby,
        change: |site| Ok(site.cluster.crash(&site.third)?),
        expected: AtRisk(&["store-quorum"]),
        ..THREE
    },
    // On Consul, that host sees no more than that its agent is gone.
    State {
        name: "server-stopped",
        change: |site| Ok(site.cluster.kill_store(&site.standby)?),
        expected: AtRisk(&["store-quorum", "store-silent"]),
        ..THREE
    },
    State {
        name: "single-server",
        setup: |setup| setup.servers(1),
        shape: Shape::Pair,
        loses: Third,
        expected: AtRisk(&["store-quorum"]),
        ..THREE
    },
    // All daemons know only the member on the leader's host.
    State {
        name: "single-endpoint",
        only: Some(Store::Etcd),
        prepare: |site| {
            let member = site.cluster.host(&site.leader)?.store_address();
            site.flags(&[&format!("--etcd-endpoints=http://{member}:2379")])
        },
        expected: AtRisk(&["one-endpoint"]),
        ..THREE
    },
    NO_STANDBY,
    State {
        name: "standby-drained",
        change: |site| site.command(&site.standby, &["drain"]),
        ..NO_STANDBY
    },
    State {
        name: "standby-unhealthy",
        change: |site| Ok(site.cluster.fail_local_health(&site.standby)?),
        ..NO_STANDBY
    },
    State {
        name: "standby-interface-down",
        setup: Setup::store_apart,
        change: |site| site.ip(&site.standby, "link set eth0 down"),
        ..NO_STANDBY
    },
    State {
        name: "standby-without-route",
        prepare: |site| site.need_route(),
        change: |site| site.ip(&site.standby, "address delete 10.99.0.2/24 dev eth0"),
        expected: AtRisk(&["route"]),
        ..WITNESSED
    },
    // On etcd, the proxy can only reset the connections, which is silence for that host.
    State {
        name: "standby-locked-out",
        prepare: |site| site.use_proxy(),
        change: |site| Ok(site.cluster.trouble(&site.standby, Trouble::Refused(403))?),
        expected: AtRisk(&["no-standby", "store-trouble", "store-silent"]),
        ..WITNESSED
    },
    State {
        name: "closed-port",
        change: |site| {
            site.cluster.cut_heartbeats(&site.leader, &site.standby)?;
            Ok(site.cluster.cut_heartbeats(&site.third, &site.standby)?)
        },
        expected: AtRisk(&["closed-port"]),
        ..WITNESSED
    },
    State {
        name: "store-full",
        only: Some(Store::Etcd),
        change: |site| Ok(site.cluster.fill_store()?),
        expected: AtRisk(&["store-full"]),
        ..THREE
    },
    State {
        name: "store-silent",
        change: |site| Ok(site.cluster.signal_every_store(Signal::SIGSTOP)?),
        expected: AtRisk(&["store-silent", "store-trouble"]),
        ..THREE
    },
    // Consul shows the leader's lock for another 15 to 20 s.
    State {
        name: "leader-without-store",
        prepare: |site| {
            // A liveness check would end the session at once, which a cut-off agent cannot do.
            if site.cluster.store() == Store::Consul {
                site.flags(&["--liveness-ttl=0s"])?;
            }
            site.use_proxy()
        },
        change: |site| Ok(site.cluster.trouble(&site.leader, Trouble::Silence)?),
        expected: AtRisk(&["store-silent"]),
        notice_limit: Some(Duration::from_secs(13)),
        is_hurried: true,
        ..THREE
    },
    // The standby is no voter, and starts after the leader's session has expired. On Consul, the
    // proxy would also hide the leader's check, and the leader would step down.
    State {
        name: "newcomer-without-lock",
        only: Some(Store::Etcd),
        prepare: |site| site.use_proxy(),
        change: |site| {
            site.cluster.stop_daemon(&site.standby)?;
            sleep(Duration::from_secs(5));
            site.cluster.trouble(&site.leader, Trouble::Silence)?;
            sleep(Duration::from_secs(22));
            Ok(site.cluster.start_daemon(&site.standby)?)
        },
        expected: AtRisk(&["store-silent"]),
        ..THREE
    },
    VIP_MANAGER_STOPPED,
    State {
        name: "leader-vip-manager-stopped",
        change: |site| Ok(site.cluster.freeze_companion(&site.leader)?),
        loses: Standby,
        ..VIP_MANAGER_STOPPED
    },
    State {
        name: "vip-manager-resumed",
        change: |site| {
            site.cluster.freeze_companion(&site.standby)?;
            sleep(Duration::from_secs(5));
            Ok(site.cluster.thaw_companion(&site.standby)?)
        },
        expected: Ready,
        ..VIP_MANAGER_STOPPED
    },
    State {
        name: "stranger",
        shape: Shape::Pair,
        change: |site| site.ip(&site.third, &format!("address add {VIP}/24 dev eth0")),
        expected: Down(&["two-holders"]),
        ..THREE
    },
    State {
        name: "no-healthy-host",
        change: |site| {
            site.cluster.fail_local_health(&site.standby)?;
            Ok(site.cluster.fail_local_health(&site.leader)?)
        },
        expected: Down(&["no-leader"]),
        ..WITNESSED
    },
];

const THREE: State = State {
    name: "three",
    only: None,
    shape: Shape::Three,
    raft: Third,
    has_vip_manager: false,
    setup: |setup| setup,
    prepare: |_| Ok(()),
    change: |_| Ok(()),
    expected: Ready,
    is_hurried: false,
    notice_limit: None,
    loses: Leader,
};

const WITNESSED: State = State {
    name: "witness",
    shape: Shape::Witnessed,
    ..THREE
};

const NO_STANDBY: State = State {
    name: "standby-stopped",
    change: |site| Ok(site.cluster.stop_daemon(&site.standby).map(drop)?),
    expected: AtRisk(&["no-standby"]),
    ..WITNESSED
};

const VIP_MANAGER_STOPPED: State = State {
    name: "standby-vip-manager-stopped",
    has_vip_manager: true,
    change: |site| Ok(site.cluster.freeze_companion(&site.standby)?),
    expected: AtRisk(&["no-vip-manager"]),
    ..THREE
};

impl State {
    /// Returns a state by its name. The error lists all names.
    pub fn named(name: &str) -> Result<Self, String> {
        let found = STATES.iter().find(|state| state.name == name);
        found.copied().ok_or_else(|| {
            let names = Vec::from_iter(STATES.iter().map(|state| state.name));
            format!("one of {}", names.join(", "))
        })
    }
}
