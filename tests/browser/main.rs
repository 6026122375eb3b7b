//! Tests of the daemon's status page in a real browser, which must be installed:
//! `apt-get install chromium`.
#![expect(
    clippy::unwrap_used,
    reason = "in a test, what must be there is unwrapped"
)]

mod chrome;
mod groups;

use std::net::{SocketAddr, TcpListener};
use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use vip_core::election::health::Health;
use vip_elector::config::MetricsDetail;
use vip_elector::status::registry::{GroupSnapshots, StatusRegistry};
use vip_elector::status::serve::serve_tcp;
use vip_store::reason::HostReason;
use vip_store::servers::{Server, Servers};

use self::chrome::Browser;
use self::groups::{SnapshotBuilder, published};

/// A stand-in for the daemon: the real HTTP server, serving simulated group snapshots.
struct Daemon {
    board: StatusRegistry,
    address: SocketAddr,
    groups: watch::Sender<GroupSnapshots>,
    listen: watch::Sender<Option<SocketAddr>>,
}

impl Daemon {
    fn start(groups: impl IntoIterator<Item = SnapshotBuilder>) -> Self {
        let free = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = free.local_addr().unwrap();
        drop(free);
        let (groups, shown) = watch::channel(published(groups));
        let metrics = watch::channel(MetricsDetail::Groups).1;
        let started_at = SystemTime::now() - Duration::from_secs(3 * 3600);
        let board = StatusRegistry::new(started_at, metrics, shown);
        board.record_servers(Ok(servers(true)));
        let kept = board.clone();
        let output = HostReason {
            codes: Vec::new(),
            host: "web3".to_owned(),
            group: "web".to_owned(),
            is_alive: true,
            why: Some("http://127.0.0.1/health returned HTTP 500".to_owned()),
        };
        board
            .host_reasons()
            .update(Some([output].into_iter().collect()));
        let (listen, listened) = watch::channel(Some(address));
        std::thread::spawn(move || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_all().build().unwrap();
            runtime.block_on(serve_tcp(listened, board));
        });
        let until = std::time::Instant::now() + Duration::from_secs(20);
        while std::net::TcpStream::connect(address).is_err() {
            assert!(
                std::time::Instant::now() < until,
                "nobody listens at {address}"
            );
            std::thread::yield_now();
        }
        Self {
            board: kept,
            address,
            groups,
            listen,
        }
    }

    fn page(&self) -> String {
        format!("http://{}/", self.address)
    }
}

const EVIL: &str = "<img src=x onerror=alert(1)>";

/// Returns a group of three hosts in which the leader has changed twice and web3 is no longer a
/// candidate.
fn three_hosts(group: &str) -> SnapshotBuilder {
    SnapshotBuilder::new(group, 9)
        .led_by("web1")
        .with(&["web1", "web2", "web3"], &[])
        .after(95)
        .led_by("")
        .led_by("web3")
        .after(40)
        .with(&["web1", "web3"], &["web2"])
        .after(6)
        .with(&["web1", "web2", "web3"], &[])
        .after(20)
        .led_by("")
        .with(&["web1", "web2"], &[])
        .led_by("web2")
        .with(&["web1", "web2"], &[])
        .moved(&[
            (
                66,
                "web1",
                "web3",
                "vip-elector on web1 was stopped, or reloaded with new settings",
            ),
            (
                0,
                "web3",
                "web2",
                "web3 was unhealthy: http://127.0.0.1/health returned HTTP 500",
            ),
        ])
}

/// Returns the health of three store servers, of which the last is up only if `is_last_up` is set.
fn servers(is_last_up: bool) -> Servers {
    let voters = (1..=3).map(|number| Server {
        name: format!("store{number}"),
        addresses: vec![[198, 51, 100, number].into()],
        is_up: Some(number < 3 || is_last_up),
    });
    Servers {
        voters: voters.collect(),
        alarms: Ok(Vec::new()),
    }
}

#[test]
fn page_shows_verdict_with_remedy() {
    let daemon = Daemon::start([three_hosts("web/vip")]);
    let mut browser = Browser::start();
    browser.open(
        &daemon.page(),
        "document.title.startsWith('✓ web2 is the leader')",
    );
    assert!(
        browser
            .text("#problems li")
            .contains("ready: if any one machine fails, the VIP is served again within 5 s")
    );
    daemon.board.record_servers(Ok(servers(false)));
    browser.wait("document.title.startsWith('! Consul has 3 servers, and is down on store3')");
    let shown = browser.text("#problems li");
    assert!(
        shown.contains("at risk: ") && shown.contains("power on store3"),
        "{shown}"
    );
    daemon.board.record_servers(Err(EVIL.to_owned()));
    browser.wait("document.title.startsWith('? cannot check whether')");
    assert!(browser.text("#problems li").contains(EVIL));
    assert_quiet(&browser, &daemon);
}

#[test]
fn page_shows_newest_move_first_and_escapes_html() {
    let moves = [(9, "web1", "web3", "earlier"), (0, "web3", "web2", EVIL)];
    let daemon = Daemon::start([three_hosts("web/vip").moved(&moves)]);
    let mut browser = Browser::start();
    browser.open(
        &daemon.page(),
        "document.querySelectorAll('#moves li').length === 2",
    );
    let shown = browser.text("#moves li");
    assert!(
        shown.starts_with(&format!("web3 → web2: {EVIL}")),
        "{shown}"
    );
    assert_quiet(&browser, &daemon);
}

fn many() -> impl Iterator<Item = SnapshotBuilder> {
    let hosts = ["web1", "web2", "web3"];
    (0..1000).map(move |number| {
        let group = SnapshotBuilder::new(&format!("service/shop-{number:03}/lock"), number);
        let group = group.led_by(hosts[number % 3]);
        match number {
            417 => group.with(&hosts, &[]).after(170).led_by(""),
            _ => group.with(&hosts, &[]),
        }
    })
}

/// Asserts that the page requested nothing from other origins, and caused no script or security
/// errors.
fn assert_quiet(browser: &Browser, daemon: &Daemon) {
    assert!(!browser.requests.is_empty());
    for request in &browser.requests {
        let is_ours = request.starts_with(&daemon.page()) || request.starts_with("data:");
        assert!(is_ours, "{request} was requested");
    }
    assert_eq!(browser.errors, [""; 0]);
}

#[test]
fn page_shows_leader_and_updates_live() {
    let daemon = Daemon::start([three_hosts("web/vip")]);
    let mut browser = Browser::start();
    browser.open(&daemon.page(), "document.title.includes('web/vip')");
    assert_eq!(browser.text("#title"), "web2 is the leader");
    assert!(
        browser
            .text("#below")
            .starts_with("192.0.2.10 · for 19 min")
    );
    assert!(
        browser
            .text("#problems")
            .contains("web3 cannot lead: http://127.0.0.1/health returned HTTP 500")
    );
    let web3 = browser.text("#hosts > li:nth-child(3)");
    for what in [
        "unfit",
        "became the leader",
        "stopped leading: the lock became free",
        "first seen as a standby",
    ] {
        assert!(web3.contains(what), "{what}: {web3}");
    }
    let ill = Health::Bad("the disk is full".into());
    let later = three_hosts("web/vip")
        .after(5)
        .led_by("")
        .with(&[], &[])
        .health(ill);
    daemon.groups.send_replace(published([later]));
    browser.wait("document.title.startsWith('✕ No leader')");
    assert!(
        browser
            .text("#problems")
            .contains("web1 cannot lead: the disk is full")
    );
    assert_quiet(&browser, &daemon);
}

#[test]
fn page_escapes_html_in_host_and_group_names() {
    let evil = SnapshotBuilder::new(EVIL, 1)
        .led_by(EVIL)
        .with(&[EVIL, "web1"], &[]);
    let other = SnapshotBuilder::new("other", 1)
        .led_by("web1")
        .with(&["web1"], &[EVIL]);
    let daemon = Daemon::start([evil, other]);
    let mut browser = Browser::start();
    browser.open(&daemon.page(), "document.querySelector('#rows a')");
    browser.value("[...document.querySelectorAll('#rows a')].find((link) => link.textContent !== 'other').click()");
    browser.wait("document.querySelector('#title').textContent.endsWith('is the leader')");
    assert_eq!(browser.text("#title"), format!("{EVIL} is the leader"));
    assert_eq!(browser.text("#above"), format!("All 2 groups / {EVIL}"));
    assert_eq!(browser.value("document.images.length"), 0);
    assert_quiet(&browser, &daemon);
}

#[test]
fn user_can_search_a_thousand_groups_and_open_one_by_keyboard() {
    let daemon = Daemon::start(many());
    let mut browser = Browser::start();
    browser.open(&daemon.page(), "document.querySelector('#rows tr')");
    assert_eq!(browser.text("#title"), "1 of 1,000 groups has no leader");
    assert!(
        browser.text("#rows tr").contains("shop-417"),
        "what is wrong comes first"
    );
    browser.value("document.querySelector('#search').focus()");
    browser.write("SHOP-83 web3");
    assert_eq!(browser.text("#found"), "4 of 1,000");
    browser.press("Tab", 9);
    browser.press("Enter", 13);
    browser.wait("document.querySelector('#title').textContent === 'web3 is the leader'");
    assert!(browser.text("#above").contains("service/shop-830/lock"));
    assert_quiet(&browser, &daemon);
}

#[test]
fn page_reports_unreachable_daemon() {
    let daemon = Daemon::start([three_hosts("web/vip")]);
    let mut browser = Browser::start();
    browser.open(&daemon.page(), "document.title.includes('web/vip')");
    assert_eq!(
        browser.value("document.querySelector('#silent').hidden"),
        true
    );
    daemon.listen.send_replace(None);
    browser.wait("document.title.includes('no response')");
    let silent = browser.text("#silent");
    assert!(
        silent.starts_with("The daemon is not responding. The data below is from "),
        "{silent}"
    );
    daemon.listen.send_replace(Some(daemon.address));
    browser.wait("document.title.includes('web/vip')");
    assert_eq!(
        browser.value("document.querySelector('#silent').hidden"),
        true
    );
}

/// Takes screenshots of the page. To save a full set, run
/// `VIP_PICTURES=DIRECTORY cargo test --test browser picture`. Without that variable, the test
/// takes only one.
#[test]
fn page_renders_to_png_picture() {
    let one = Daemon::start([three_hosts("network/sakura-internal/vip/lock")]);
    let mut browser = Browser::start();
    browser.open(&one.page(), "document.querySelector('#hosts li')");
    let picture = browser.picture(1000, 820, "light");
    assert!(picture.starts_with(b"\x89PNG"));
    let Some(directory) = std::env::var_os("VIP_PICTURES") else {
        return;
    };
    let all = Daemon::start(many());
    for (daemon, sign, name) in [(one, "#hosts li", "page"), (all, "#rows tr", "groups")] {
        browser.open(&daemon.page(), &format!("document.querySelector({sign:?})"));
        for (kind, width, height, scheme) in [
            ("", 1000, 820, "light"),
            ("-dark", 1000, 820, "dark"),
            ("-phone", 390, 844, "light"),
        ] {
            let picture = browser.picture(width, height, scheme);
            let path = std::path::Path::new(&directory).join(format!("{name}{kind}.png"));
            std::fs::write(path, picture).unwrap();
        }
    }
}
