//! Applier: tests the observers themselves, with a VIP that the test moves manually.

mod clients;
mod roll_call;

use std::error::Error;
use std::net::Ipv4Addr;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::netns::{Namespace, Port, Switch};
use vip_lab::observer::measure::{self, Span};
use vip_lab::observer::{Addresses, Change, Probe, Responder, RollCall, Stalls};
use vip_lab::runner;
use vip_lab::time::until;

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 200);
/// The approximate length of the gap and of the overlap that the lab must measure. The exact bounds
/// are the times that the test itself takes before and after each move.
const KNOWN: Duration = Duration::from_millis(300);
const LIMIT: Duration = Duration::from_secs(10);

fn main() -> ExitCode {
    runner::main(
        &[],
        vec![
            Trial::test("vip_gap_is_measured_as_outage_and_unavailability", || {
                check(known_gap)
            }),
            Trial::test("vip_on_two_hosts_is_measured_as_overlap", || {
                check(known_overlap)
            }),
            Trial::test("vip_on_crashed_host_does_not_count_as_split_brain", || {
                check(dead_host)
            }),
            Trial::test("client_uses_stale_arp_entry_until_flushed", || {
                check(stale_neighbour)
            }),
            Trial::test("preexisting_addresses_are_recorded", || check(inventory)),
            Trial::test("lifetime_refresh_records_no_event", || check(refresh)),
            Trial::test("process_pause_is_detected_as_stall", || check(known_stall)),
            Trial::test("idle_clients_hang_after_move_without_reset", || {
                check(clients::hang_where_nobody_tells_them)
            }),
            Trial::test("clients_reconnect_when_new_host_resets_them", || {
                check(clients::follow_when_the_new_host_resets_them)
            }),
            Trial::test("clients_reconnect_when_old_host_closes_connections", || {
                check(clients::follow_when_the_old_host_closes)
            }),
            Trial::test("per_host_pings_detect_split_brain_across_partition", || {
                check(roll_call::hears_both_hosts)
            }),
            Trial::test("muted_vip_is_not_split_brain", || {
                check(roll_call::knows_who_is_mute)
            }),
            Trial::test("unpinged_host_is_not_reported_as_muted", || {
                check(roll_call::asks_one_host_for_more)
            }),
            Trial::test("host_without_carrier_is_not_reported_as_muted", || {
                check(roll_call::accuses_nobody_without_a_carrier)
            }),
            Trial::test("fast_vip_moves_show_no_split_brain", || {
                check(roll_call::sees_no_overlap_in_a_move)
            }),
        ],
    )
}

fn check(test: fn() -> Result<(), Box<dyn Error>>) -> Result<(), Failed> {
    test().map_err(Failed::from)
}

fn known_gap() -> Result<(), Box<dyn Error>> {
    let stage = Stage::new()?;
    stage.give(&stage.left)?;
    stage.hear("left")?;
    let fault = Instant::now();
    stage.take(&stage.left)?;
    let removed = Instant::now();
    std::thread::sleep(KNOWN);
    let adding = Instant::now();
    stage.give(&stage.right)?;
    stage.announce()?;
    stage.hear("right")?;
    let end = Instant::now();

    let answers = stage.probe.answers();
    let questions = stage.probe.questions().read(<[_]>::to_vec);
    let silences = stage.probe.silences(fault..end);
    let outage = measure::longest(&silences);
    let in_the_gap = |at: &Instant| (removed..adding).contains(at);
    let asked: Vec<&Instant> = questions.iter().filter(|at| in_the_gap(at)).collect();
    let [first, .., last] = asked[..] else {
        return Err("too few questions were asked in the gap".into());
    };
    // The outage must cover at least the first and last probe sent during the gap, and at most the
    // whole test.
    expect_within(outage, *last - *first, end - fault)?;
    // The outage is reported as unavailability, unless the host that had the VIP was faulty.
    assert_eq!(measure::unavailable(&silences, &[], &[]), outage);
    let hurt = |host: &str| Span {
        host: host.into(),
        from: fault,
        until: None,
    };
    assert_eq!(
        measure::unavailable(&silences, &[hurt("right")], &[]),
        outage
    );
    assert_eq!(
        measure::unavailable(&silences, &[hurt("left")], &[]),
        Duration::ZERO
    );
    for answer in &answers {
        let question = questions[usize::try_from(answer.to)?];
        assert!(
            question <= answer.at && !in_the_gap(&question),
            "{answer:?}"
        );
    }
    let first = measure::successor(&answers, fault, "left").ok_or("no successor")?;
    assert_eq!(first.by.as_ref(), "right");
    expect_within(first.at - fault, adding - fault, end - fault)?;
    assert_eq!(stage.overlap(&[], fault..end)?, Duration::ZERO);
    Ok(())
}

fn known_overlap() -> Result<(), Box<dyn Error>> {
    let stage = Stage::new()?;
    stage.give(&stage.left)?;
    stage.hear("left")?;
    let start = Instant::now();
    stage.give(&stage.right)?;
    stage.wait_held("right")?;
    let both = Instant::now();
    std::thread::sleep(KNOWN);
    let taking = Instant::now();
    stage.take(&stage.left)?;
    stage.wait_gone("left")?;
    let end = Instant::now();

    let overlap = stage.overlap(&[], start..end)?;
    expect_within(overlap, taking - both, end - start)?;
    Ok(())
}

fn dead_host() -> Result<(), Box<dyn Error>> {
    let stage = Stage::new()?;
    stage.give(&stage.left)?;
    let start = Instant::now();
    let dead = [Span {
        host: "left".into(),
        from: start,
        until: None,
    }];
    stage.give(&stage.right)?;
    stage.wait_held("right")?;
    assert_eq!(stage.overlap(&dead, start..Instant::now())?, Duration::ZERO);
    assert!(stage.overlap(&[], start..Instant::now())? > Duration::ZERO);
    Ok(())
}

/// Checks that, like a real client, the probing client cannot reach a moved VIP until its ARP cache
/// is updated.
fn stale_neighbour() -> Result<(), Box<dyn Error>> {
    let stage = Stage::new()?;
    stage.give(&stage.left)?;
    stage.hear("left")?;
    let table = stage
        .client
        .ip(&["-j", "neighbour", "show", &VIP.to_string()])?;
    let left = stage.left.ip(&["-j", "link", "show", "eth0"])?;
    let hardware = |printed: &str, key: &str| -> Option<String> {
        let value: serde_json::Value = serde_json::from_str(printed).ok()?;
        Some(value.get(0)?.get(key)?.as_str()?.to_owned())
    };
    let known = hardware(&table, "lladdr");
    assert!(known.is_some());
    assert_eq!(known, hardware(&left, "address"));
    stage.take(&stage.left)?;
    let mark = stage.probe.history().len();
    stage.give(&stage.right)?;
    let early = stage.probe.history().wait("an answer", KNOWN, |answers| {
        answers[mark..]
            .iter()
            .find(|answer| answer.by.as_ref() == "right")
            .cloned()
    });
    if early.is_ok() {
        return Err("the client found the new host without being told".into());
    }
    stage.announce()?;
    stage.hear("right")
}

fn inventory() -> Result<(), Box<dyn Error>> {
    let host = Namespace::new("early")?;
    host.ip(&["address", "add", "10.77.0.9/32", "dev", "lo"])?;
    let addresses = Addresses::watch(&[host])?;
    let early = Ipv4Addr::new(10, 77, 0, 9).into();
    assert_eq!(addresses.holders(early).len(), 1);
    Ok(())
}

fn refresh() -> Result<(), Box<dyn Error>> {
    let host = Namespace::new("leased")?;
    let addresses = Addresses::watch(std::slice::from_ref(&host))?;
    let lease = [
        "address",
        "replace",
        "10.77.0.9/32",
        "dev",
        "lo",
        "valid_lft",
        "9",
        "preferred_lft",
        "9",
    ];
    for _ in 0..3 {
        host.ip(&lease)?;
    }
    host.ip(&["address", "del", "10.77.0.9/32", "dev", "lo"])?;
    let leased = std::net::IpAddr::from([10, 77, 0, 9]);
    let changes = addresses.history().wait("the removal", LIMIT, |events| {
        let changes = events.iter().filter(|event| event.address == leased);
        let changes: Vec<Change> = changes.map(|event| event.change).collect();
        changes.contains(&Change::Gone).then_some(changes)
    })?;
    assert_eq!(changes, [Change::Appeared, Change::Gone]);
    Ok(())
}

/// Checks that a stall is detected. It is simulated with SIGSTOP, which looks the same to the
/// process's threads.
fn known_stall() -> Result<(), Box<dyn Error>> {
    const STALL: Duration = Duration::from_millis(400);
    let (start, stalls) = (Instant::now(), Stalls::watch()?);
    let script = "sleep 0.2; kill -STOP $PPID; sleep 0.5; kill -CONT $PPID";
    assert!(Command::new("sh").args(["-c", script]).status()?.success());
    let longest = until("the stall to be noticed", LIMIT, || {
        let longest = stalls.longest();
        let noticed = longest.filter(|longest| *longest >= STALL);
        noticed.ok_or_else(|| format!("the longest is {longest:?}"))
    })?;
    expect_within(longest, STALL, start.elapsed())
}

fn expect_within(found: Duration, from: Duration, to: Duration) -> Result<(), Box<dyn Error>> {
    if (from..=to).contains(&found) {
        return Ok(());
    }
    Err(format!("measured {found:?}, which is not between {from:?} and {to:?}").into())
}

/// A fixture with two hosts that may have the VIP, a client that probes it, and the observers.
struct Stage {
    addresses: Addresses,
    probe: Probe,
    roll_call: RollCall,
    /// The ports of the two hosts.
    ports: [Port; 2],
    _responders: [Responder; 2],
    left: Namespace,
    right: Namespace,
    client: Namespace,
    _switch: Switch,
}

impl Stage {
    fn new() -> Result<Self, Box<dyn Error>> {
        let switch = Switch::new("switch")?;
        let plug = |name, last| -> Result<(Namespace, Port), Box<dyn Error>> {
            let host = Namespace::new(name)?;
            let addresses = [format!("10.77.0.{last}/24"), format!("fd00:77::{last}/64")];
            let port = switch.plug_with(&host, "eth0", &addresses)?;
            Ok((host, port))
        };
        let hosts = [plug("left", 1)?, plug("right", 2)?];
        let (client, _) = plug("client", 100)?;
        // Run the per-host pings in every test, to show that they do not affect the other
        // observers.
        let roll_call = RollCall::start(&hosts, [VIP.into(), roll_call::VIP6.into()])?;
        let [(left, one), (right, two)] = hosts;
        let addresses = Addresses::watch(&[left.clone(), right.clone()])?;
        let responders = [Responder::start(&left)?, Responder::start(&right)?];
        let probe = Probe::start(&client, VIP, Probe::INTERVAL)?;
        Ok(Self {
            addresses,
            probe,
            roll_call,
            ports: [one, two],
            _responders: responders,
            left,
            right,
            client,
            _switch: switch,
        })
    }

    /// Adds the VIP to a host, without a gratuitous ARP.
    fn give(&self, host: &Namespace) -> Result<(), Box<dyn Error>> {
        host.ip(&["address", "add", &format!("{VIP}/32"), "dev", "eth0"])?;
        Ok(())
    }

    /// Flushes the client's ARP cache, which has the same effect as a gratuitous ARP for the VIP.
    fn announce(&self) -> Result<(), Box<dyn Error>> {
        self.client.ip(&["neighbour", "flush", "dev", "eth0"])?;
        Ok(())
    }

    fn take(&self, host: &Namespace) -> Result<(), Box<dyn Error>> {
        host.ip(&["address", "del", &format!("{VIP}/32"), "dev", "eth0"])?;
        Ok(())
    }

    fn hear(&self, host: &str) -> Result<(), Box<dyn Error>> {
        let mark = self.probe.history().len();
        let what = format!("an answer by {host}");
        self.probe.history().wait(&what, LIMIT, |answers| {
            answers[mark..]
                .iter()
                .any(|answer| answer.by.as_ref() == host)
                .then_some(())
        })?;
        Ok(())
    }

    fn wait_gone(&self, host: &str) -> Result<(), Box<dyn Error>> {
        self.wait_for("leave", host, Change::Gone)
    }

    fn wait_held(&self, host: &str) -> Result<(), Box<dyn Error>> {
        self.wait_for("reach", host, Change::Appeared)
    }

    fn wait_for(&self, verb: &str, host: &str, change: Change) -> Result<(), Box<dyn Error>> {
        let what = format!("the address to {verb} {host}");
        self.addresses.history().wait(&what, LIMIT, |events| {
            let last = events
                .iter()
                .rfind(|event| event.address == VIP && event.host.as_ref() == host);
            last.filter(|event| event.change == change).map(drop)
        })?;
        Ok(())
    }

    fn overlap(
        &self,
        dead: &[Span],
        window: std::ops::Range<Instant>,
    ) -> Result<Duration, Box<dyn Error>> {
        let tenures = measure::tenures(&self.addresses.events()?, VIP.into());
        Ok(measure::overlap(&tenures, dead, window))
    }
}
