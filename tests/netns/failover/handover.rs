//! Tests of what a handover waits for, during which no host serves the VIP: store round trips,
//! nftables commits, and never a dead successor. The actual duration is measured by the benchmark.

use std::error::Error;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};
use vip_lab::cluster::{Cluster, Host, ProxyFault, Setup, Store};
use vip_lab::observer::measure;

use crate::failover::fast_takeover::{until_all_stand, until_backed};
use crate::site_daemon;

const LIMIT: Duration = Duration::from_secs(30);

/// The delay added to every store response. It dwarfs all other work, so the time without a VIP
/// divided by this delay is the number of round trips.
const ANSWER: Duration = Duration::from_millis(400);

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |(name, store, most)| {
        let setup = Setup::new().store(store).daemon(site_daemon().proxied());
        let test = move |cluster: &mut Cluster, leader: &str| counted(cluster, leader, most);
        Trial::test(name, move || setup.run(test).map_err(Failed::from))
    };
    let stores = [
        // One round trip for the old leader's handover transaction, and one for the successor's
        // confirmation of the lock.
        (
            "handover_takes_two_store_requests_and_two_kernel_commits",
            Store::Consul,
            2,
        ),
        // One more than on Consul: a successor that learns of the handover from etcd's watch stream
        // first reads the lock.
        (
            "on_etcd_handover_takes_at_most_three_store_requests_and_two_kernel_commits",
            Store::Etcd,
            3,
        ),
    ];
    let of_dead = |store: Store| {
        let name = format!(
            "on_{}_stopping_leader_hands_nothing_to_dead_standby",
            store.name().to_lowercase()
        );
        let setup = Setup::new().store(store).daemon(site_daemon());
        Trial::test(name, move || setup.run(dead_standbys).map_err(Failed::from))
    };
    let mut trials = Vec::from(stores.map(trial));
    trials.extend([Store::Consul, Store::Etcd].map(of_dead));
    trials
}

fn dead_standbys(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    until_backed(cluster, leader)?;
    for standby in Vec::from_iter(cluster.others(leader).map(|host| host.name().to_owned())) {
        cluster.freeze_daemon(&standby)?;
    }
    cluster.stop_daemon(leader)?;
    let lock = cluster.host(leader)?.store_client().key(cluster.key())?;
    let holder = lock.and_then(|key| key.value).unwrap_or_default();
    assert_eq!(holder, "", "the lock is not released");
    Ok(())
}

fn counted(cluster: &mut Cluster, leader: &str, most: u128) -> Result<(), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    for host in cluster.hosts() {
        host.proxy().set(ProxyFault::LateAnswers(ANSWER));
    }
    // Do one unmeasured switchover first, because the delay does not apply to watches that were
    // already open.
    let (leader, _) = switch_over(cluster, leader)?;
    let commits_before = commits(cluster)?;
    let (_, gap) = switch_over(cluster, &leader)?;
    let answers = gap.as_millis() / ANSWER.as_millis();
    assert!(
        (2..=most).contains(&answers),
        "{answers} answers in {gap:?}"
    );
    // One commit removes the VIP from the old leader's fence, and one adds it to the successor's.
    assert_eq!(commits(cluster)? - commits_before, 2, "commits to nftables");
    Ok(())
}

/// Performs a switchover. Returns the new leader, and the time for which no host had the VIP.
fn switch_over(cluster: &mut Cluster, leader: &str) -> Result<(String, Duration), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    until_backed(cluster, leader)?;
    let to = cluster
        .others(leader)
        .next()
        .ok_or("nobody")?
        .name()
        .to_owned();
    let start = Instant::now();
    cluster.switch_over(&to)?;
    cluster.wait_for_successor(start, leader, LIMIT)?;
    until_backed(cluster, &to)?;
    let tenures = measure::tenures(&cluster.addresses().events()?, cluster.vip());
    Ok((to, measure::gap(&tenures, start..Instant::now())))
}

fn commits(cluster: &Cluster) -> Result<u32, Box<dyn Error>> {
    cluster.hosts().iter().map(generation).sum()
}

/// Returns the host's nftables generation ID, which the kernel increments with each commit.
fn generation(host: &Host) -> Result<u32, Box<dyn Error>> {
    // A netlink header with NFT_MSG_GETGEN and NLM_F_REQUEST, followed by a zeroed netfilter
    // header.
    let request = [
        &20_u32.to_ne_bytes()[..],
        &0x0a10_u16.to_ne_bytes(),
        &1_u16.to_ne_bytes(),
        &[0; 12],
    ]
    .concat();
    let mut answer = [0; 128];
    host.namespace().enter(|| {
        let protocol = SockProtocol::NetlinkNetFilter;
        let socket = socket(
            AddressFamily::Netlink,
            SockType::Raw,
            SockFlag::SOCK_CLOEXEC,
            protocol,
        )?;
        send(socket.as_raw_fd(), &request, MsgFlags::empty())?;
        recv(socket.as_raw_fd(), &mut answer, MsgFlags::empty())
    })??;
    // The generation ID is the first attribute after the netlink and netfilter headers.
    Ok(u32::from_be_bytes(answer[24..28].try_into()?))
}
