//! Tests of the load that watches put on etcd, and of how watches survive the failure of a member.

use std::time::Duration;

use futures_util::future::join_all;
use libtest_mimic::Trial;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use vip_core::election::call::{Answer, Call};
use vip_lab::parts::Part;
use vip_store::Store;
use vip_store::access::{Access, Endpoint};
use vip_store::etcd::{Client, EtcdConnection, Transport};
use vip_store::renewal::Renewal;

use crate::member::Member;
use crate::relay::Relay;
use crate::store::Host;
use crate::store::calls::{candidates, read, send_call};
use crate::{GENEROUS, KEY, block_on, on_both};

const STREAMS: &str = "etcd_debugging_mvcc_watch_stream_total";
const RANGES: &str = "etcd_debugging_mvcc_watcher_total";
const READS: &str = r#"grpc_server_started_total{grpc_method="Txn""#;

pub(crate) fn trials() -> Vec<Trial> {
    let trials = [
        on_both("groups_share_one_watch_stream_and_batch_reads", |part| {
            block_on(groups_share_one_watch_stream_and_batch_reads(part));
        }),
        on_both("watch_sees_change_after_first_endpoint_hangs", |part| {
            block_on(watch_sees_change_after_first_endpoint_hangs(part));
        }),
        on_both("watch_stream_moves_to_replacement_connection", |part| {
            block_on(watch_stream_moves_to_replacement_connection(part));
        }),
    ];
    trials.into_iter().flatten().collect()
}

async fn groups_share_one_watch_stream_and_batch_reads(part: Part) {
    const GROUPS: usize = 30;
    let member = Member::start(part, &[]);
    let host = Host::on(EtcdConnection::new(member.client()), "web1");
    let groups = Vec::from_iter((0..GROUPS).map(|number| host.group(&format!("vip/{number}"))));
    let index = join_all(groups.iter().map(read)).await[0].index;
    let before = metric(&member, READS).await;
    let watches = join_all(
        groups
            .iter()
            .map(|group| send_call(group, Call::Watch { index })),
    );
    let counts = async {
        until_at_least(&member, RANGES, 2 * GROUPS).await;
        assert_eq!(metric(&member, STREAMS).await, 1);
        let reads = metric(&member, READS).await - before;
        assert!((1..GROUPS / 2).contains(&reads), "{reads} reads");
        // A group that is added later is watched, too.
        let ranges = metric(&member, RANGES).await;
        let is_watched = until_at_least(&member, RANGES, ranges + 1);
        sees_a_drain(&member, &host.group(KEY), is_watched).await;
    };
    tokio::select! {
        _ = watches => panic!("none of these keys has changed"),
        () = counts => {}
    }
}

/// The first endpoint stops responding during the watch, and no other call detects that.
async fn watch_sees_change_after_first_endpoint_hangs(part: Part) {
    let member = Member::start(part, &[]);
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let urls = [
        format!("http://{}", proxy.local_addr().unwrap()),
        member.url.clone(),
    ];
    let mut server = TcpStream::connect(member.url.trim_start_matches("http://"))
        .await
        .unwrap();
    let (silence, silenced) = oneshot::channel();
    let _keeps_connections = tokio::spawn(async move {
        let (mut client, _) = proxy.accept().await.unwrap();
        tokio::select! {
                   biased;
        _ = silenced => {}
                   _ = copy_bidirectional(&mut client, &mut server) => {}
               }
        (client, server)
    });
    let access = Access::plain(urls.map(|url| Endpoint::Http(url.parse().unwrap())).into());
    let client = Client::new(Transport::new(&access, &Renewal::default()).unwrap(), None);
    let group = Host::on(EtcdConnection::new(client), "web1").group(KEY);
    let falls_silent = async {
        until_at_least(&member, RANGES, 1).await;
        candidates(&group).await;
        let _ = silence.send(());
    };
    sees_a_drain(&member, &group, falls_silent).await;
}

/// After a network outage, watches must move to the new connection. Otherwise a host could read
/// keys but get no events, and miss that the last leader is back.
async fn watch_stream_moves_to_replacement_connection(part: Part) {
    const LAST_WORD: &str = "this-connection-is-lost";
    let member = Member::start(part, &[]);
    let relay = Relay::start(&member.url, Duration::ZERO);
    relay.lose_those_that_name(LAST_WORD);
    let access = Access::plain(vec![Endpoint::Http(relay.url.parse().unwrap())]);
    let client = Client::new(Transport::new(&access, &Renewal::default()).unwrap(), None);
    let group = Host::on(EtcdConnection::new(client.clone()), "web1").group(KEY);
    let is_replaced = async {
        until_at_least(&member, RANGES, 1).await;
        // This read ensures that the read triggered by the stream's start has finished.
        candidates(&group).await;
        let write = |key| client.try_to_write(key, Duration::from_millis(2200));
        assert!(write(LAST_WORD).await.is_err());
        assert!(write("second").await.is_ok() || write("third").await.is_ok());
    };
    sees_a_drain(&member, &group, is_replaced).await;
}

/// Starts a watch, awaits `first`, writes a drain key, and asserts that the watch returns the
/// change. A watch that misses it times out with the old state.
async fn sees_a_drain(member: &Member, group: &impl Store, first: impl Future<Output = ()>) {
    let index = candidates(group).await.index;
    let drains = async {
        first.await;
        member.ctl(&["put", &format!("{KEY}/drain/web1"), ""]);
    };
    let (seen, ()) = tokio::join!(send_call(group, Call::WatchGroup { index }), drains);
    assert!(
        matches!(&seen, Answer::Group(read) if read.index > index),
        "{seen:?}"
    );
}

async fn until_at_least(member: &Member, name: &str, least: usize) {
    let reached = async {
        while metric(member, name).await < least {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(GENEROUS, reached).await.expect(name);
}

async fn metric(member: &Member, name: &str) -> usize {
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]);
    let page = client
        .build()
        .unwrap()
        .get(format!("{}/metrics", member.url));
    let page = page.send().await.unwrap().text().await.unwrap();
    let line = page
        .lines()
        .find(|line| line.starts_with(name))
        .expect(name);
    line.rsplit(' ').next().unwrap().parse().unwrap()
}
