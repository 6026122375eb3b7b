//! Counts what a handover asks of the store and of the kernel. Clients get no answer meanwhile, so nothing that can wait
//! belongs there. The benchmark measures the time.

use std::error::Error;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};
use vip_lab::cluster::{Cluster, Host, Setup, Store};

use crate::site_daemon;
use crate::takeover::{until_all_stand, until_backed};

const LIMIT: Duration = Duration::from_secs(30);

/// A renewal may happen to fall into a handover, and on a busy machine also what has waited. A request too many may happen to
/// come too late to be counted. So some of many handovers must keep to the count.
const TRIES: usize = 40;
const WITHIN_COUNT: usize = 3;

/// The requests of the successor, and of the two other hosts together.
type Requests = (usize, usize);

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |(name, store, requests)| {
        let setup = Setup::new().store(store).daemon(site_daemon().proxied());
        let test = move |cluster: &mut Cluster, _: &str| takes_no_more(cluster, requests);
        Trial::test(name, move || setup.run(test).map_err(Failed::from))
    };
    let stores = [
        // The old leader's transaction, and the successor's proof. Its read for the list of voters runs beside the add.
        (
            "a_handover_takes_three_requests_and_two_commits",
            Store::Consul,
            (2, 1),
        ),
        // Each host also reads the lock, because etcd's stream only tells that it has changed.
        (
            "on_etcd_a_handover_takes_six_requests_and_two_commits",
            Store::Etcd,
            (3, 3),
        ),
    ];
    stores.map(trial).into()
}

fn takes_no_more(cluster: &mut Cluster, most: Requests) -> Result<(), Box<dyn Error>> {
    let (mut counted, mut logged) = (Vec::new(), 0);
    for _ in 0..TRIES {
        let leader = cluster.settle(LIMIT)?;
        until_all_stand(cluster, &leader)?;
        until_backed(cluster, &leader)?;
        // What follows the last move is over when that is in the history.
        cluster
            .host(&leader)?
            .log()
            .wait_for("this host took the lead", logged, LIMIT)?;
        let (commits_before, start) = (commits(cluster)?, Instant::now());
        let to = cluster
            .others(&leader)
            .next()
            .ok_or("nobody")?
            .name()
            .to_owned();
        logged = cluster.host(&to)?.log().len();
        cluster.switch_over(&to)?;
        cluster.wait_for_successor(start, &leader, LIMIT)?;
        until_backed(cluster, &to)?;
        // One takes the address out of the old leader's fence, and one pins it in the successor's.
        assert_eq!(commits(cluster)? - commits_before, 2, "commits to nftables");
        let events = cluster.addresses().events()?;
        let mut changes = events
            .iter()
            .filter(|it| it.at > start && it.address == cluster.vip());
        let (removed, added) = changes
            .next()
            .zip(changes.next())
            .ok_or("nothing has moved")?;
        let asked = |host: &Host| host.proxy().requests_during(&(removed.at..added.at));
        counted.push((
            asked(cluster.host(&to)?),
            cluster.others(&to).map(asked).sum(),
        ));
        let is_within = |it: &&Requests| it.0 <= most.0 && it.1 <= most.1;
        if counted.iter().filter(is_within).count() >= WITHIN_COUNT {
            return Ok(());
        }
    }
    Err(
        format!("the requests of the successor and the others should be {most:?}: {counted:?}")
            .into(),
    )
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
