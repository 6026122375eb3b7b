//! Tests how a real etcd reveals a slow disk, a broken link and a lost quorum. The failover verdict
//! relies on this behaviour.

use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use tokio::runtime::{Builder, Runtime};
use vip_lab::parts::Part;
use vip_lab::time::until;
use vip_store::access::{Access, Endpoint};
use vip_store::admin::Admin;
use vip_store::etcd::{Client, Transport};
use vip_store::renewal::Renewal;
use vip_store::servers::StoreHealth;

use crate::trio::Trio;
use crate::{GENEROUS, on_all, trial};

pub(crate) fn trials() -> Vec<Trial> {
    let lacks_strace = Command::new("strace").arg("-V").output().is_err();
    on_all("servers::slow_or_hanging_disk_is_detected", disk)
        .into_iter()
        .map(|trial| trial.with_ignored_flag(lacks_strace))
        .chain([trial(
            "v3_4::servers::broken_link_between_raft_followers_is_detected",
            link,
        )])
        .chain(on_all(
            "servers::last_running_member_is_leaderless_and_all_are_reported_down",
            last_member,
        ))
        .collect()
}

struct Watched {
    trio: Trio,
    followers: [usize; 2],
    client: Client,
    runtime: Runtime,
}

impl Watched {
    fn start(part: Part) -> Self {
        let trio = Trio::start(part);
        let endpoints = trio
            .members
            .iter()
            .map(|member| Endpoint::Http(member.url.parse().unwrap()));
        let followers =
            (0..3).filter(|number| trio.members[*number].metric("etcd_server_is_leader") == 0);
        Self {
            client: Client::new(
                Transport::new(&Access::plain(endpoints.collect()), &Renewal::default()).unwrap(),
                None,
            ),
            followers: Vec::from_iter(followers).try_into().unwrap(),
            runtime: Builder::new_current_thread().enable_all().build().unwrap(),
            trio,
        }
    }

    fn shows(&self, what: &str, holds: impl Fn(&StoreHealth) -> bool) -> StoreHealth {
        let look = || {
            sleep(Duration::from_secs(1));
            let look = self
                .client
                .store_health(Duration::from_millis(150), Duration::from_secs(3));
            match self.runtime.block_on(look) {
                Ok(health) if holds(&health) => Ok(health),
                other => Err(format!("{other:?}")),
            }
        };
        until(what, GENEROUS * 2, look).unwrap()
    }
}

fn disk(part: Part) {
    let etcd = Watched::start(part);
    let [follower, _] = etcd.followers;
    for delay in [Duration::from_millis(200), GENEROUS * 4] {
        let slow = etcd.trio.members[follower].slow_disk(delay);
        etcd.shows("the slow member", |health| {
            health.slow == [format!("m{follower}")]
        });
        drop(slow);
        etcd.shows("its recovery", |health| {
            health.slow.is_empty() && health.disks_unchecked.is_none()
        });
    }
}

/// Runs only on etcd 3.4, because later versions take minutes to notice a broken link. Daemons on
/// the members' machines test the links themselves; see `tests/netns/status/hidden_defects.rs`.
fn link() {
    let etcd = Watched::start(Part::Etcd34);
    let [one, other] = etcd.followers;
    let sound = etcd.shows("its links", |health| health.disconnected.is_empty());
    assert!(sound.links_unchecked.is_some());
    etcd.trio.block(one, other);
    etcd.shows("the deaf member", |health| {
        health.disconnected.contains(&format!("m{one}"))
    });
    etcd.trio.unblock(other);
    etcd.shows("its recovery", |health| health.disconnected.is_empty());
}

fn last_member(part: Part) {
    let etcd = Watched::start(part);
    for member in &etcd.trio.members[..2] {
        member.signal(Signal::SIGSTOP);
    }
    let health = etcd.shows("the last member", |health| health.leaderless == ["m2"]);
    let are_up = health.servers.voters.iter().map(|server| server.is_up);
    assert_eq!(Vec::from_iter(are_up), [Some(false); 3]);
}
