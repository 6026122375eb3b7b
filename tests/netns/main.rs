//! Fault-injection tests of the daemon on virtual hosts (network namespaces) with a real Consul or
//! etcd.
//!
//! The assertions rely on observers that are independent of the daemon: the kernel's address
//! events, a client, and the store's HTTP API.

mod addresses;
mod adoption;
mod alone;
mod answers;
mod balancer;
mod before_hooks;
mod busy_kernel;
mod certificates;
mod changed_checks;
mod changed_vips;
mod check_states;
mod checks;
mod claims;
mod clients;
mod companion;
mod cut_off;
mod daemon;
mod dead_ports;
mod doctor;
mod drift;
mod duplicates;
mod endings;
mod entries;
mod etcd;
mod failover;
mod fence;
mod follow;
mod follower;
mod follower_peers;
mod followers;
mod groups;
mod handover;
mod hetzner;
mod hidden_defects;
mod history;
mod hooks;
mod imported;
mod interference;
mod managed;
mod many;
mod members;
mod migration;
mod mistakes;
mod moved_store;
mod network;
mod new_addresses;
mod old_holder;
mod operate;
mod pause;
mod ports;
mod postgres;
mod preference;
mod privileges;
mod procedures;
mod reload;
mod remembered;
mod removed;
mod roster;
mod routes;
mod slow_store;
mod stalls;
mod stopping;
mod stops;
mod switch;
mod takeover;
mod tokens;
mod unanswered;
mod unmarked;
mod verdicts;

use std::process::ExitCode;

use vip_lab::cluster::Program;
use vip_lab::parts::Part;
use vip_lab::runner;

/// The daemon under test.
const DAEMON: &str = env!("CARGO_BIN_EXE_vip-elector");

/// `LockFlagValue` of Consul's `api/lock.go`.
const LOCK_FLAG: u64 = 3_304_740_253_564_472_344;

/// Returns the daemon command with the longer timings that `init` configures. Multi-host tests use
/// it unless they test the lease itself.
fn site_daemon() -> Program {
    Program::manager(DAEMON).with_site_times()
}

fn main() -> ExitCode {
    let modules = [
        managed::trials(),
        follow::trials(),
        followers::trials(),
        verdicts::trials(),
        many::trials(),
        etcd::trials(),
        procedures::trials(),
        switch::trials(),
        adoption::trials(),
        hidden_defects::trials(),
        drift::trials(),
        takeover::trials(),
        handover::trials(),
        pause::trials(),
        stalls::trials(),
        slow_store::trials(),
        cut_off::trials(),
        dead_ports::trials(),
        busy_kernel::trials(),
        fence::trials(),
        members::trials(),
        checks::trials(),
        check_states::trials(),
        changed_checks::trials(),
        preference::trials(),
        answers::trials(),
        unanswered::trials(),
        unmarked::trials(),
        claims::trials(),
        balancer::trials(),
        clients::trials(),
        postgres::trials(),
        operate::trials(),
        failover::trials(),
        migration::trials(),
        imported::trials(),
        mistakes::trials(),
        duplicates::trials(),
        new_addresses::trials(),
        removed::trials(),
        old_holder::trials(),
        interference::trials(),
        stopping::trials(),
        stops::trials(),
        follower_peers::trials(),
        endings::trials(),
        daemon::trials(),
        network::trials(),
        addresses::trials(),
        remembered::trials(),
        privileges::trials(),
        roster::trials(),
        routes::trials(),
        ports::trials(),
        history::trials(),
        hooks::trials(),
        before_hooks::trials(),
        hetzner::trials(),
        moved_store::trials(),
        doctor::trials(),
        tokens::trials(),
        certificates::trials(),
        reload::trials(),
        groups::trials(),
        entries::trials(),
        companion::trials(),
        follower::trials(),
    ];
    let trials = modules.into_iter().flatten().collect();
    let parts = [
        Part::Consul,
        Part::Etcd,
        Part::Etcd34,
        Part::Etcdctl,
        Part::VipManager,
        Part::VipManager2,
        Part::Promtool,
        Part::Postgres,
        Part::Patroni,
    ];
    runner::main_with_priority(&parts, trials)
}
