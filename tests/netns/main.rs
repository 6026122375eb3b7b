//! Tests of the daemon on virtual hosts with a real Consul or etcd: one virtual IP, and one fault
//! after another.
//!
//! The assertions rely on observers that know nothing about the daemon: the kernel's own address
//! events, a client, and the store's HTTP API.

mod addresses;
mod adoption;
mod alone;
mod answers;
mod balancer;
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
mod pauses;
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

/// Returns the daemon for a test of several hosts whose subject is not the lease.
fn site_daemon() -> Program {
    Program::manager(DAEMON).with_site_times()
}

fn main() -> ExitCode {
    let trials = managed::trials()
        .into_iter()
        .chain(follow::trials())
        .chain(followers::trials())
        .chain(verdicts::trials())
        .chain(many::trials())
        .chain(etcd::trials())
        .chain(procedures::trials())
        .chain(switch::trials())
        .chain(adoption::trials())
        .chain(hidden_defects::trials())
        .chain(drift::trials())
        .chain(takeover::trials())
        .chain(handover::trials())
        .chain(pauses::trials())
        .chain(slow_store::trials())
        .chain(cut_off::trials())
        .chain(dead_ports::trials())
        .chain(busy_kernel::trials())
        .chain(fence::trials())
        .chain(members::trials())
        .chain(checks::trials())
        .chain(check_states::trials())
        .chain(changed_checks::trials())
        .chain(preference::trials())
        .chain(answers::trials())
        .chain(unanswered::trials())
        .chain(unmarked::trials())
        .chain(claims::trials())
        .chain(balancer::trials())
        .chain(clients::trials())
        .chain(postgres::trials())
        .chain(operate::trials())
        .chain(failover::trials())
        .chain(migration::trials())
        .chain(imported::trials())
        .chain(mistakes::trials())
        .chain(duplicates::trials())
        .chain(new_addresses::trials())
        .chain(removed::trials())
        .chain(old_holder::trials())
        .chain(interference::trials())
        .chain(stopping::trials())
        .chain(stops::trials())
        .chain(follower_peers::trials())
        .chain(endings::trials())
        .chain(daemon::trials())
        .chain(network::trials())
        .chain(addresses::trials())
        .chain(remembered::trials())
        .chain(privileges::trials())
        .chain(roster::trials())
        .chain(routes::trials())
        .chain(ports::trials())
        .chain(history::trials())
        .chain(hooks::trials())
        .chain(hetzner::trials())
        .chain(moved_store::trials())
        .chain(doctor::trials())
        .chain(tokens::trials())
        .chain(certificates::trials())
        .chain(reload::trials())
        .chain(groups::trials())
        .chain(companion::trials())
        .chain(follower::trials())
        .collect();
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
