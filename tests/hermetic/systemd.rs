//! Tests of the messages to systemd, received on a notification socket.

use std::ffi::OsString;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use vip_core::election::lease::LeaseParams;
use vip_core::election::time::Timestamp;
use vip_elector::config::MetricsDetail;
use vip_elector::status::registry::{GroupSnapshots, StatusRegistry};
use vip_elector::status::snapshot::{About, Snapshot};
use vip_elector::status::takeover::Obstacles;
use vip_elector::systemd::{Notification, Systemd};

/// A mock systemd: a notification socket, and the environment variables that point to it.
struct Manager {
    socket: UnixDatagram,
    variables: Vec<(&'static str, OsString)>,
    _directory: tempfile::TempDir,
}

impl Manager {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        socket.set_nonblocking(true).unwrap();
        Self {
            socket,
            variables: vec![("NOTIFY_SOCKET", path.into())],
            _directory: directory,
        }
    }

    fn watching(mut self, process: u32) -> Self {
        self.variables.push(("WATCHDOG_USEC", "4000000".into()));
        self.variables
            .push(("WATCHDOG_PID", process.to_string().into()));
        self
    }

    fn find(&self) -> Systemd {
        Systemd::find(|name| {
            let found = self.variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| value.clone())
        })
    }

    /// Returns the next message, if there is one.
    fn next_message(&self) -> Option<String> {
        receive(&self.socket)
    }
}

fn receive(socket: &UnixDatagram) -> Option<String> {
    let mut bytes = [0; 1024];
    let length = socket.recv(&mut bytes).ok()?;
    Some(String::from_utf8(bytes[..length].to_vec()).unwrap())
}

/// In a private user namespace, a daemon cannot tell which user holds a host lock, and so ignores
/// the locks of other daemons.
#[test]
fn packaged_daemon_units_have_no_private_user_namespace() {
    for unit in [
        include_str!("../../systemd/vip-elector.service"),
        include_str!("../../systemd/vip-elector@.service"),
    ] {
        let settings = unit
            .lines()
            .filter(|line| line.starts_with("PrivateUsers="));
        assert_eq!(Vec::from_iter(settings), ["PrivateUsers=no"]);
    }
}

#[test]
fn each_notification_is_sent_as_one_datagram() {
    let manager = Manager::new();
    let systemd = manager.find();
    for (word, message) in [
        (Notification::Ready, "READY=1"),
        (Notification::Stopping, "STOPPING=1"),
        (Notification::Alive, "WATCHDOG=1"),
        (Notification::Status("two\nREADY=1"), "STATUS=two READY=1"),
        (
            Notification::Reloading(Duration::from_millis(1500)),
            "RELOADING=1\nMONOTONIC_USEC=1500000",
        ),
    ] {
        systemd.send_notification(&word);
        assert_eq!(manager.next_message().as_deref(), Some(message));
    }
    assert_eq!(manager.next_message(), None);
}

#[test]
fn reload_notification_includes_monotonic_timestamp() {
    let manager = Manager::new();
    manager.find().reloading();
    let output = manager.next_message().unwrap();
    let since = output.strip_prefix("RELOADING=1\nMONOTONIC_USEC=").unwrap();
    assert!(since.parse::<u64>().unwrap() > 0, "{output}");
}

#[test]
fn abstract_notify_socket_is_supported() {
    let name = format!("vip-elector-test-{}", std::process::id());
    let address = SocketAddr::from_abstract_name(&name).unwrap();
    let socket = UnixDatagram::bind_addr(&address).unwrap();
    let systemd =
        Systemd::find(|known| (known == "NOTIFY_SOCKET").then(|| format!("@{name}").into()));
    systemd.send_notification(&Notification::Ready);
    assert_eq!(receive(&socket).as_deref(), Some("READY=1"));
}

#[test]
fn notifications_are_ignored_without_valid_notify_socket() {
    for address in ["", "relative", "/nowhere/at/all", "@"] {
        let systemd = Systemd::find(|name| (name == "NOTIFY_SOCKET").then(|| address.into()));
        assert!(!systemd.is_there(), "{address}");
        systemd.send_notification(&Notification::Ready);
    }
    let nothing = Systemd::find(|_| None);
    assert!(!nothing.is_there());
    nothing.send_notification(&Notification::Stopping);
}

#[test]
fn full_notify_socket_does_not_block_sender() {
    let manager = Manager::new();
    let systemd = manager.find();
    // Send more messages than any queue holds.
    let start = std::time::Instant::now();
    for _ in 0..600 {
        systemd.send_notification(&Notification::Alive);
        if start.elapsed() > Duration::from_secs(1) {
            break;
        }
    }
    let heard = std::iter::from_fn(|| manager.next_message()).count();
    assert!((1..600).contains(&heard), "{heard}");
}

fn group(name: &str) -> (watch::Sender<Snapshot>, watch::Receiver<Snapshot>) {
    let about = About {
        group: name.to_owned(),
        is_witness: false,
        value: "host1".to_owned(),
        priority: 0,
        lease_params: LeaseParams::companion(Duration::from_secs(1), Duration::from_secs(10)),
        vips: Vec::new(),
        address_counters: Arc::default(),
        hooks: Arc::default(),
        obstacles: Obstacles::default(),
    };
    watch::channel(Snapshot::new(
        about,
        SystemTime::UNIX_EPOCH,
        Timestamp::ZERO,
    ))
}

fn board(
    present: Vec<watch::Receiver<Snapshot>>,
) -> (watch::Sender<GroupSnapshots>, StatusRegistry) {
    let (seats, seated) = watch::channel(GroupSnapshots {
        present,
        gone: Arc::default(),
    });
    let metrics = watch::channel(MetricsDetail::Groups).1;
    (
        seats,
        StatusRegistry::new(SystemTime::UNIX_EPOCH, metrics, seated),
    )
}

fn run_loop_once(group: &watch::Sender<Snapshot>) {
    group.send_if_modified(|group| {
        group.loop_ran_at = group.loop_ran_at + Duration::from_millis(1);
        false
    });
}

/// Waits for one check by the watchdog task. The watchdog's timeout is 4 s, so it checks every 2 s.
async fn wait_for_watchdog_check() {
    tokio::time::sleep(Duration::from_secs(2)).await;
    tokio::task::yield_now().await;
}

#[tokio::test(start_paused = true)]
async fn watchdog_is_fed_only_while_every_group_loop_runs() {
    let manager = Manager::new().watching(std::process::id());
    let (one, one_seen) = group("one");
    let (other, other_seen) = group("other");
    let feeding = tokio::spawn(
        manager
            .find()
            .run_watchdog(board(vec![one_seen, other_seen]).1),
    );
    tokio::task::yield_now().await;
    for (turning, fed) in [
        (vec![&one, &other], true),
        (vec![&one], false),
        (vec![], false),
        (vec![&one, &other], true),
    ] {
        for group in &turning {
            run_loop_once(group);
        }
        wait_for_watchdog_check().await;
        let heard = manager.next_message();
        assert_eq!(
            heard.as_deref(),
            fed.then_some("WATCHDOG=1"),
            "{} turn",
            turning.len()
        );
    }
    // The watchdog is still fed if a failed group stops running its loop.
    other.send_modify(|group| group.fail("no lock".to_owned(), SystemTime::UNIX_EPOCH));
    run_loop_once(&one);
    wait_for_watchdog_check().await;
    assert_eq!(manager.next_message().as_deref(), Some("WATCHDOG=1"));
    // The watchdog does not wait for a group that has ended.
    drop(other);
    run_loop_once(&one);
    wait_for_watchdog_check().await;
    assert_eq!(manager.next_message().as_deref(), Some("WATCHDOG=1"));
    feeding.abort();
}

#[tokio::test(start_paused = true)]
async fn watchdog_of_another_process_is_not_fed() {
    let manager = Manager::new().watching(1);
    let (_one, seen) = group("one");
    manager.find().run_watchdog(board(vec![seen]).1).await;
    assert_eq!(manager.next_message(), None);
}

#[tokio::test(start_paused = true)]
async fn status_line_updates_at_most_once_per_second() {
    let manager = Manager::new();
    let (one, seen) = group("service/one");
    let (seats, board) = board(vec![seen]);
    let showing = tokio::spawn(manager.find().show(board));
    tokio::task::yield_now().await;
    assert_eq!(manager.next_message(), None, "nothing is known yet");
    for last in ["a", "b", "c"] {
        one.send_modify(|group| group.about.group = format!("service/{last}"));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let output = manager.next_message().unwrap();
    assert!(output.starts_with("STATUS=joining service/a: "), "{output}");
    assert_eq!(manager.next_message(), None);
    tokio::time::sleep(Duration::from_millis(1100)).await;
    let output = manager.next_message().unwrap();
    assert!(output.starts_with("STATUS=joining service/c: "), "{output}");
    one.send_modify(|_| ());
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(manager.next_message(), None, "nothing new");

    let (_two, seen) = group("service/two");
    seats.send_modify(|seats| seats.present.push(seen));
    tokio::time::sleep(Duration::from_millis(1100)).await;
    let output = manager.next_message().unwrap();
    assert!(
        output.starts_with("STATUS=joining service/c, service/two; 2 unknown: "),
        "{output}"
    );
    drop(one);
    seats.send_modify(|seats| drop(seats.present.remove(0)));
    tokio::time::sleep(Duration::from_millis(1100)).await;
    let output = manager.next_message().unwrap();
    assert!(
        output.starts_with("STATUS=joining service/two: "),
        "{output}"
    );
    seats.send_replace(GroupSnapshots::default());
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(
        manager.next_message().as_deref(),
        Some("STATUS=no group yet")
    );
    showing.abort();
}
