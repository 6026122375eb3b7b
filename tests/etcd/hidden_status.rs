//! Tests against an etcd version that restricts the member status call to root.

use std::net::{IpAddr, Ipv4Addr};

use libtest_mimic::Trial;
use tokio::runtime::Builder;
use vip_lab::parts::Part;
use vip_lab::time::until;
use vip_store::access::{Access, Endpoint};
use vip_store::connection::Connection;
use vip_store::etcd::{Client, EtcdConnection, Transport};
use vip_store::renewal::Renewal;

use crate::member::{Member, free_url};
use crate::trio::Trio;
use crate::{GENEROUS, run, trial};

const USER: &str = "vip-elector:secret";

pub(crate) fn trials() -> Vec<Trial> {
    macro_rules! named {
        ($($test:ident),+ $(,)?) => { vec![$(trial(concat!("v3_5_30::", stringify!($test)), $test)),+] };
    }
    named![
        non_root_user_finds_raft_leader_through_metrics,
        doctor_reports_version_and_alarms_as_non_root_user,
        doctor_reports_missing_metrics_if_status_is_denied,
    ]
}

fn non_root_user_finds_raft_leader_through_metrics() {
    let mut trio = Trio::start(Part::Etcd3530);
    trio.members[0].add_user("secret");
    let members = &trio.members;
    let connect = |members: &[Member]| {
        let endpoints = members
            .iter()
            .map(|member| Endpoint::Http(member.url.parse().unwrap()));
        let mut access = Access::plain(endpoints.collect());
        access.http_auth = Some(USER.into());
        EtcdConnection::new(Client::new(
            Transport::new(&access, &Renewal::default()).unwrap(),
            None,
        ))
    };
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let _inside = runtime.enter();
    let finds = |connection: &EtcdConnection, address: IpAddr| {
        let is_found = || match runtime.block_on(connection.store_leader(GENEROUS / 10)) {
            Ok(Some(found)) if found == address => Ok(()),
            other => Err(format!("{other:?}")),
        };
        until(&format!("the leader at {address}"), GENEROUS, is_found).unwrap();
    };
    let leader_but = |not: Option<usize>| {
        let leads = |number: &usize| {
            Some(*number) != not && members[*number].metric("etcd_server_is_leader") == 1
        };
        until("a leader", GENEROUS, || {
            (0..3).find(leads).ok_or_else(String::new)
        })
        .unwrap()
    };
    let address = |number: usize| format!("127.0.0.{}", number + 1).parse().unwrap();

    let (all, first) = (connect(members), leader_but(None));
    finds(&all, address(first));
    let pages = || members[first].metric(r#"promhttp_metric_handler_requests_total{code="200""#);
    let before = pages();
    assert!(before >= 2, "this etcd gives its status to users");
    (0..10).for_each(|_| finds(&all, address(first)));
    assert!(
        pages() < before + 5,
        "the metrics are read again in one term"
    );

    let follower = (first + 1) % 3;
    finds(
        &connect(&members[follower..=follower]),
        Ipv4Addr::UNSPECIFIED.into(),
    );
    trio.cut_off(first);
    finds(&all, address(leader_but(Some(first))));
}

fn doctor_reports_version_and_alarms_as_non_root_user() {
    let mut member = Member::start(Part::Etcd3530, &["--quota-backend-bytes=500000"]);
    member.add_user("secret");
    let (code, output) = doctor(&member);
    assert!(
        code == 0 && output.contains("version 3.5.30") && !output.contains("denied"),
        "{output}"
    );
    let large = "x".repeat(100_000);
    assert!((0..100).any(|_| !member.try_ctl(&["put", "large", &large]).status.success()));
    let (code, output) = doctor(&member);
    assert!(code != 0 && output.contains("alarm:NOSPACE"), "{output}");
}

fn doctor_reports_missing_metrics_if_status_is_denied() {
    let apart = format!("--listen-client-http-urls={}", free_url("http", 1));
    let mut member = Member::start(Part::Etcd3530, &[&apart]);
    member.add_user("secret");
    let (code, output) = doctor(&member);
    assert!(
        code == 0 && output.contains("does not serve /metrics"),
        "{output}"
    );
}

fn doctor(member: &Member) -> (i32, String) {
    run(
        &member.site("web1").variable("ETCDCTL_USER", USER),
        &["doctor", "--verbose"],
    )
}
