//! Counts the store's answers and the kernel's commits that a handover waits for. Clients get no answer meanwhile. The benchmark
//! measures the time.

use std::error::Error;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};
use vip_lab::cluster::{Cluster, Host, Setup, Store, Trouble};
use vip_lab::observer::measure;

use crate::site_daemon;
use crate::takeover::{until_all_stand, until_backed};

const LIMIT: Duration = Duration::from_secs(30);

/// How late every answer of the store comes. That is far longer than all other work, so the time without an address is a count.
const ANSWER: Duration = Duration::from_millis(400);

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |(name, store, most)| {
        let setup = Setup::new().store(store).daemon(site_daemon().proxied());
        let test = move |cluster: &mut Cluster, leader: &str| counted(cluster, leader, most);
        Trial::test(name, move || setup.run(test).map_err(Failed::from))
    };
    let stores = [
        // The old leader's transaction, and the successor's proof.
        (
            "a_handover_takes_two_requests_and_two_commits",
            Store::Consul,
            2,
        ),
        // A successor that learns of the lock by etcd's stream reads it first.
        (
            "on_etcd_a_handover_takes_at_most_three_requests_and_two_commits",
            Store::Etcd,
            3,
        ),
    ];
    stores.map(trial).into()
}

fn counted(cluster: &mut Cluster, leader: &str, most: u128) -> Result<(), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    for host in cluster.hosts() {
        host.proxy().set(Trouble::LateAnswers(ANSWER));
    }
    // Watches that were open before are not late.
    let (leader, _) = switch_over(cluster, leader)?;
    let commits_before = commits(cluster)?;
    let (_, gap) = switch_over(cluster, &leader)?;
    let answers = gap.as_millis() / ANSWER.as_millis();
    assert!(
        (2..=most).contains(&answers),
        "{answers} answers in {gap:?}"
    );
    // One takes the address out of the old leader's fence, and one pins it in the successor's.
    assert_eq!(commits(cluster)? - commits_before, 2, "commits to nftables");
    Ok(())
}

/// Returns the next leader, and for how long no host had the address.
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

/// Returns the number that the host's kernel raises with each commit to nftables.
fn generation(host: &Host) -> Result<u32, Box<dyn Error>> {
    // The header of netlink with NFT_MSG_GETGEN and NLM_F_REQUEST, and an empty one of netfilter.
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
    // The first attribute follows the same two headers.
    Ok(u32::from_be_bytes(answer[24..28].try_into()?))
}
