//! Applier: the healthy and faulty cluster states that are tested, each with its expected readiness
//! verdict.

use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::json;

use super::Expected::{self, AtRisk, Down, Ready, Unknown};
use super::site::Role::{self, Leader, Standby, Third};
use super::site::{Done, Shape, Site};
use super::tokens::{BASE_RULES, READ_CHECKS, enable_acls};
use crate::cluster::{ProxyFault, Setup, Store, VIP};

/// A test case: a cluster state, the expected verdict, and the machine to power off afterwards.
#[derive(Clone, Copy, Debug)]
pub struct State {
    /// The state's name on the command line.
    pub name: &'static str,
    /// The only store that this state applies to; `None` for both.
    pub only: Option<Store>,
    pub(super) shape: Shape,
    /// The role of the machine that runs the store's Raft leader.
    pub(super) raft: Role,
    pub(super) has_vip_manager: bool,
    pub(super) setup: fn(Setup) -> Setup,
    /// A setup step that runs before the daemons start.
    pub(super) prepare: fn(&mut Site<'_>) -> Done,
    /// A step that creates the state, after the daemons have taken their roles.
    pub(super) change: fn(&mut Site<'_>) -> Done,
    pub(super) expected: Expected,
    /// Whether to power the machine off as soon as the expected verdict appears. This detects a
    /// `ready` that is reported too early.
    pub(super) is_hurried: bool,
    /// The deadline for the expected verdict after the change, for states in which a later side
    /// effect would cause the same verdict.
    pub(super) notice_limit: Option<Duration>,
    /// The machine to power off, unless the verdict names one.
    pub(super) loses: Role,
}

/// All tested states, starting with the healthy ones.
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
    // This state uses Consul's default Raft timing. All others use the fastest.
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
    // Halfway through dropping vip-manager: before the switchover, and after it.
    State {
        name: "leader-keeps-vip-manager",
        has_vip_manager: true,
        prepare: |site| site.drop_vip_manager(&[Standby, Third]),
        ..THREE
    },
    State {
        name: "standby-keeps-vip-manager",
        has_vip_manager: true,
        prepare: |site| site.drop_vip_manager(&[Leader, Third]),
        ..THREE
    },
    TOKEN,
    State {
        name: "token-rights-restored",
        change: |site| {
            site.set_rules(&[])?;
            sleep(Duration::from_secs(30));
            if Ready.check(&super::read(site.cluster)).is_ok() {
                return Err("the token has not lost its rights".into());
            }
            site.set_rules(&[BASE_RULES, READ_CHECKS])?;
            site.wait_until_no_feature_is_lost()
        },
        ..TOKEN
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
    // The third machine is drained, while the leader and the standby run no store server.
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
    // The only remaining standby must be the leader's voter although it hosts the Raft leader, so
    // losing it would interrupt the service.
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
    // On Consul, the standby only sees that its agent is unreachable, and reports `store-silent`.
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
    // All daemons are configured with only the etcd member on the leader's host.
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
    // On etcd, the proxy cannot return a 403 and resets the connections instead, so the standby
    // reports `store-silent`.
    State {
        name: "standby-locked-out",
        prepare: |site| site.use_proxy(),
        change: |site| {
            Ok(site
                .cluster
                .set_proxy_fault(&site.standby, ProxyFault::Refused(403))?)
        },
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
    // The leader is cut off from the store, while Consul still shows its lock for another 15 to 20
    // s.
    State {
        name: "leader-without-store",
        prepare: |site| {
            // Disable the liveness check, which would end the session at once. An agent that is
            // really cut off could not report it.
            if site.cluster.store() == Store::Consul {
                site.flags(&["--liveness-ttl=0s"])?;
            }
            site.use_proxy()
        },
        change: |site| {
            Ok(site
                .cluster
                .set_proxy_fault(&site.leader, ProxyFault::Silence)?)
        },
        expected: AtRisk(&["store-silent"]),
        notice_limit: Some(Duration::from_secs(13)),
        is_hurried: true,
        ..THREE
    },
    // The standby starts after the leader's session has expired, so it is not a voter. This is not
    // tested on Consul, where the proxy would also hide the leader's health check and make it step
    // down.
    State {
        name: "newcomer-without-lock",
        only: Some(Store::Etcd),
        prepare: |site| site.use_proxy(),
        change: |site| {
            site.cluster.stop_daemon(&site.standby)?;
            sleep(Duration::from_secs(5));
            site.cluster
                .set_proxy_fault(&site.leader, ProxyFault::Silence)?;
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
        name: "token-cannot-see-check",
        prepare: |site| site.use_token(&[BASE_RULES]),
        expected: Unknown(&["not-checked"]),
        ..TOKEN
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

const TOKEN: State = State {
    name: "go-token-extended",
    only: Some(Store::Consul),
    setup: enable_acls,
    prepare: |site| site.use_token(&[BASE_RULES, READ_CHECKS]),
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
