//! Tests how `vip-elector follow` on a Patroni replica reacts to the primary's host, which the test
//! simulates.

use std::error::Error;
use std::fs;
use std::net::UdpSocket;

use libtest_mimic::Trial;
use ring::hmac;
use vip_lab::cluster::{Cluster, Host, Setup};
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::DAEMON;
use crate::single_host::LIMIT;
use crate::status::http_endpoints::fetch;

type TestResult = Result<(), Box<dyn Error>>;

const PORT: u16 = 8547;
const LEADER: &str = "/v1/kv/service/pg/leader";
const CONFIG: &str = "ip: 10.77.0.200/24
interface: eth0
dcs-type: consul
dcs-endpoints: [http://127.0.0.1:8500]
trigger-key: service/pg/leader
trigger-value: web1
vip-elector: {listen: '127.0.0.1:8548'}";

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial("replica_reports_whether_vip_is_reachable", answers),
        trial(
            "replica_ignores_unsigned_peer_datagrams_from_unexpected_port",
            other_port,
        ),
    ]
}

fn trial(name: &str, test: fn(&Host, &Host, &Log) -> TestResult) -> Trial {
    let beside_follower = move |cluster: &mut Cluster| -> TestResult {
        let (replica, primary) = (cluster.host("web1")?, cluster.host("web2")?);
        for host in [replica, primary] {
            let member = format!(r#"{{"api_url": "http://{}:8008/patroni"}}"#, host.address());
            replica.agent().put(
                &format!("/v1/kv/service/pg/members/{}", host.name()),
                &member,
            )?;
        }
        replica.agent().put(LEADER, "web2")?;
        let (file, log) = (replica.directory().join("follow.yml"), Log::default());
        fs::write(&file, CONFIG)?;
        let mut command = replica.command(DAEMON);
        command.args(["follow", "--config"]).arg(file);
        let _process = Process::start(command, &log, &replica.directory().join("daemon.log"))?;
        test(replica, primary, &log).map_err(|error| format!("{error}\n{}", log.tail(20)).into())
    };
    let setup = Setup::new().hosts(2).servers(1);
    Trial::test(name, move || Ok(setup.run_unsettled(beside_follower)?))
}

fn answers(replica: &Host, primary: &Host, log: &Log) -> TestResult {
    let address = |verb| {
        primary
            .namespace()
            .ip(&["address", verb, "10.77.0.200/24", "dev", "eth0"])
    };
    let until_metric = |wanted: Option<&str>| {
        until(&format!("the metric to be {wanted:?}"), LIMIT, || {
            let page = fetch(replica, "/metrics")
                .map_err(|error| error.to_string())?
                .body;
            let sample = page
                .lines()
                .find(|line| line.starts_with("vip_elector_address_answers{"));
            let value = sample.and_then(|line| line.rsplit(' ').next());
            (value == wanted).then_some(()).ok_or(format!("{value:?}"))
        })
    };
    address("add")?;
    until_metric(Some("1"))?;
    address("del")?;
    until_metric(Some("0"))?;
    log.wait_for("the VIP does not respond to this host", 0, LIMIT)?;
    address("add")?;
    until_metric(Some("1"))?;
    replica.agent().put(LEADER, "web1")?;
    Ok(until_metric(None)?)
}

fn other_port(replica: &Host, primary: &Host, _: &Log) -> TestResult {
    let address = primary.address();
    let bind = |port| {
        primary
            .namespace()
            .enter(move || UdpSocket::bind((address, port)))
    };
    let (followers, other) = (bind(PORT)??, bind(0)??);
    followers.set_nonblocking(true)?;
    // Capture the replica's own hello datagram and change its sender ID, so that it appears to come
    // from another daemon.
    let mut hello = vec![0; 34];
    until("a hello", LIMIT, || match followers.recv(&mut hello) {
        Ok(_) if hello.starts_with(b"vipf\x01\x01") => Ok(()),
        other => Err(format!("{other:?}")),
    })?;
    hello[14] ^= 1;
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b""), &hello);
    hello.extend(tag.as_ref());
    for (socket, is_silent) in [(other, true), (followers, false)] {
        let greet = || -> TestResult {
            socket.send_to(&hello, (replica.address(), PORT))?;
            let status: serde_json::Value = serde_json::from_str(&fetch(replica, "/status")?.body)?;
            match (status["groups"][0]["silent-hosts"][0] == "web2") == is_silent {
                true => Ok(()),
                false => Err(status.to_string().into()),
            }
        };
        until(&format!("web2 to be silent: {is_silent}"), LIMIT, || {
            greet().map_err(|error| error.to_string())
        })?;
    }
    Ok(())
}
