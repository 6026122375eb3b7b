//! Tests the health checks, using a real web server, real commands and a mock Consul.

mod agent;
mod orphans;
mod server;

use std::collections::BTreeSet;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use vip_core::election::health::Health;
use vip_elector::config::{CheckMode, Probe, ProbeTarget};
use vip_elector::health::{self, GroupHealths, GroupSources, Sources};
use vip_store::any::Any;
use vip_store::consul::{Client, ConsulConnection};

use self::server::{Server, check};
use crate::lines::{Lines, capture};

/// A time limit that is far longer than anything here takes.
const GENEROUS: Duration = Duration::from_secs(30);

struct Host {
    health: watch::Receiver<Health>,
    sources: watch::Sender<Sources>,
    healths: GroupHealths,
    running: JoinHandle<()>,
}

impl Host {
    fn start(probe: Option<Probe>, watched: Option<&str>, consul: &Server) -> Self {
        Self::of(watching(probe, watched), consul)
    }

    fn of(sources: Sources, consul: &Server) -> Self {
        Self::through(sources, consul.client())
    }

    fn through(sources: Sources, client: Client) -> Self {
        let (healths, (sources, followed)) = (GroupHealths::default(), watch::channel(sources));
        let (store, published) = (Any::Consul(ConsulConnection::new(client)), healths.clone());
        let running =
            tokio::spawn(async move { health::run("all", followed, &published, store).await });
        Self {
            health: healths.subscribe("g"),
            sources,
            healths,
            running,
        }
    }

    /// Makes the other methods refer to the health in `group`.
    fn of_group(&mut self, group: &str) -> &mut Self {
        self.health = self.healths.subscribe(group);
        self
    }

    async fn becomes(&mut self, expected: &Health) {
        let becoming = self.health.wait_for(|health| health == expected);
        let became = tokio::time::timeout(GENEROUS, becoming).await.is_ok();
        assert!(
            became,
            "{expected:?} is awaited, and it is {:?}",
            self.health.borrow()
        );
    }

    async fn is_good(&mut self) {
        self.becomes(&Health::Good).await;
    }

    async fn is_bad(&mut self, reason: &str) {
        let becoming = self
            .health
            .wait_for(|health| matches!(health, Health::Bad(why) if why.text == reason));
        let became = tokio::time::timeout(GENEROUS, becoming).await.is_ok();
        assert!(
            became,
            "{reason} is awaited, and it is {:?}",
            self.health.borrow()
        );
    }

    fn public_reason(&self) -> String {
        let Health::Bad(why) = self.health.borrow().clone() else {
            panic!("the host is healthy");
        };
        why.without_output().to_owned()
    }
}

fn watching(probe: Option<Probe>, check_id: Option<&str>) -> Sources {
    Sources {
        groups: vec![group("g", probe, check_id)],
        check_mode: CheckMode::Watch,
        trigger_values: BTreeSet::new(),
    }
}

fn group(name: &str, probe: Option<Probe>, check_id: Option<&str>) -> GroupSources {
    GroupSources {
        group: name.to_owned(),
        is_witness: false,
        probe: probe.map(Arc::new),
        tls: Arc::default(),
        check_id: check_id.map(str::to_owned),
    }
}

fn probe(what: ProbeTarget) -> Probe {
    Probe {
        what,
        interval: Duration::from_millis(50),
        timeout: GENEROUS,
        fall: 2,
        rise: 1,
        only_prefers: false,
    }
}

fn url(server: &Server) -> Probe {
    let url = format!("http://{}/health?token=SECRET", server.address);
    probe(ProbeTarget::Url(url.parse().unwrap()))
}

fn command(command: &str) -> Probe {
    probe(ProbeTarget::Command(command.to_owned()))
}

#[tokio::test]
async fn health_follows_http_status_of_url() {
    let lines = Lines::default();
    let capturing = capture(&lines);
    let (consul, web) = (Server::consul(), Server::of_one_page());
    let mut host = Host::start(Some(url(&web)), None, &consul);
    host.is_good().await;
    web.show(503, "not now");
    let name = "health-url";
    let unwell = format!("{name} returned HTTP 503, 2 times in a row");
    host.is_bad(&unwell).await;
    web.show(204, "");
    host.is_good().await;
    web.show(302, "");
    let elsewhere = format!("{name} returned HTTP 302, 2 times in a row");
    host.is_bad(&elsewhere).await;
    assert_eq!(web.connections(), 1, "one connection serves all tries");
    drop(capturing);
    let group = r#"group="g""#;
    assert_eq!(
        lines.all(),
        [
            format!("INFO this host is healthy {group}"),
            format!(
                "WARN this host is not healthy, and cannot be the leader until it recovers {group} reason={unwell:?}"
            ),
            format!("INFO this host is healthy {group}"),
            format!(
                "WARN this host is not healthy, and cannot be the leader until it recovers {group} reason={elsewhere:?}"
            ),
        ]
    );
}

#[tokio::test]
async fn unreachable_health_url_makes_host_unhealthy() {
    let (consul, silent) = (Server::consul(), Server::silent());
    let hurried = Probe {
        timeout: Duration::from_millis(50),
        ..url(&silent)
    };
    let reason = format!("{} did not respond within 50ms", hurried.what);
    Host::start(Some(hurried), None, &consul)
        .is_bad(&reason)
        .await;

    let nobody = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = nobody.local_addr().unwrap();
    drop(nobody);
    let what = ProbeTarget::Url(format!("http://{address}/").parse().unwrap());
    let reason = format!("{what} did not respond: Connection refused (os error 111)");
    let mut host = Host::start(Some(probe(what)), None, &consul);
    host.is_bad(&reason).await;

    let plain = Server::of_one_page();
    let what = ProbeTarget::Url(format!("https://{}/", plain.address).parse().unwrap());
    let reason = format!(
        "{what} did not respond: TLS: received corrupt message of type InvalidContentType; this port does not use TLS: \
         start the URL with http://"
    );
    let mut host = Host::start(Some(probe(what)), None, &consul);
    host.is_bad(&reason).await;
}

#[tokio::test]
async fn health_script_with_windows_line_ends_gets_hint() {
    let directory = tempfile::tempdir().unwrap();
    let script = directory.path().join("check").display().to_string();
    // The shell writes the script, because a file that this process has open cannot be executed.
    let line = format!(r"printf '#!/bin/sh\r\n' >{script}; chmod +x {script}; {script}");
    let mut host = Host::start(Some(command(&line)), None, &Server::consul());
    let is_bad = |health: &Health| matches!(health, Health::Bad(_));
    let health = tokio::time::timeout(GENEROUS, host.health.wait_for(is_bad)).await;
    let text = format!("{:?}", *health.unwrap().unwrap());
    assert!(text.contains("the script has Windows line ends"), "{text}");
}

#[tokio::test]
async fn health_follows_exit_status_of_command() {
    let consul = Server::consul();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("well");
    let text = format!("test -e {}", file.display());
    let mut host = Host::start(Some(command(&text)), None, &consul);
    let reason = "health-command exited with status 1";
    host.is_bad(reason).await;
    std::fs::write(&file, "").unwrap();
    host.is_good().await;
    std::fs::remove_file(&file).unwrap();
    host.is_bad(&format!("{reason}, 2 times in a row")).await;

    let mut host = Host::start(Some(command("kill -9 $$")), None, &consul);
    host.is_bad("health-command was killed by signal 9").await;
}

/// Returns a probe whose command keeps a pipe open in all its processes, so that the pipe closes
/// only when all of them have ended. The command writes to the pipe once it has started a second
/// process.
fn holding(pipe: &Path) -> Probe {
    nix::unistd::mkfifo(pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    command(&format!(
        "exec 3>{}; sleep 100 & echo >&3; wait",
        pipe.display()
    ))
}

/// Returns two receivers for the FIFO `pipe`. The first fires when data is written to it, and the
/// second when all writers have closed it.
fn ends_of(pipe: &Path) -> (oneshot::Receiver<()>, oneshot::Receiver<()>) {
    let (hearing, heard) = oneshot::channel();
    let (ending, ended) = oneshot::channel();
    let pipe = pipe.to_owned();
    std::thread::spawn(move || {
        // If a command was killed before it wrote anything, wait for the next one.
        let mut file = loop {
            let mut file = std::fs::File::open(&pipe).unwrap();
            if file.read_exact(&mut [0]).is_ok() {
                break file;
            }
        };
        let _ = hearing.send(());
        file.read_to_end(&mut Vec::new()).unwrap();
        let _ = ending.send(());
    });
    (heard, ended)
}

async fn soon(what: oneshot::Receiver<()>) {
    tokio::time::timeout(GENEROUS, what).await.unwrap().unwrap();
}

#[tokio::test]
async fn timed_out_health_command_is_killed_with_its_children() {
    let consul = Server::consul();
    let directory = tempfile::tempdir().unwrap();
    let pipe = directory.path().join("pipe");
    let hurried = Probe {
        timeout: Duration::from_millis(300),
        ..holding(&pipe)
    };
    let reason = format!("{} did not respond within 300ms", hurried.what);
    let (_, ended) = ends_of(&pipe);
    let mut host = Host::start(Some(hurried), None, &consul);
    host.is_bad(&reason).await;
    soon(ended).await;
}

/// Ways to run `$C` outside the process group of the command.
const ESCAPES: [&str; 5] = [
    "timeout 100 sh -c \"$C\"",
    "setsid sh -c \"$C\"",
    "env -i timeout 100 setsid sh -c \"$C\"",
    "(setsid sh -c \"$C\" &)",
    "(env -i sh -c \"timeout 100 sh -c '$C'; :\" &)",
];

/// Like [`holding`], but the pipe is written and held open by a process that `escape` starts.
fn holding_outside_group(pipe: &Path, escape: &str) -> Probe {
    nix::unistd::mkfifo(pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let holder = format!("exec >{}; echo; exec sleep 100", pipe.display());
    command(&format!("C='{holder}'; {escape}; sleep 100"))
}

#[tokio::test]
async fn timeout_kills_descendants_in_other_process_groups() {
    let (consul, directory) = (Server::consul(), tempfile::tempdir().unwrap());
    for (number, escape) in ESCAPES.into_iter().enumerate() {
        let pipe = directory.path().join(number.to_string());
        let probe = Probe {
            timeout: Duration::from_millis(500),
            interval: Duration::from_secs(2),
            ..holding_outside_group(&pipe, escape)
        };
        let (_, ended) = ends_of(&pipe);
        let host = Host::start(Some(probe), None, &consul);
        let ended = tokio::time::timeout(GENEROUS, ended).await;
        assert!(matches!(ended, Ok(Ok(()))), "{escape} has survived");
        host.running.abort();
    }
}

#[tokio::test]
async fn abort_kills_own_descendants_and_spares_those_of_other_commands() {
    let (consul, directory) = (Server::consul(), tempfile::tempdir().unwrap());
    let mut running = Vec::new();
    for (number, escape) in ESCAPES.into_iter().enumerate() {
        let pipe = directory.path().join(number.to_string());
        let probe = holding_outside_group(&pipe, escape);
        let (heard, ended) = ends_of(&pipe);
        running.push((Host::start(Some(probe), None, &consul), ended));
        soon(heard).await;
    }
    for (host, mut ended) in running {
        let early = tokio::time::timeout(Duration::from_millis(100), &mut ended).await;
        assert!(early.is_err(), "killed along with another command");
        host.running.abort();
        soon(ended).await;
    }
}

#[tokio::test]
async fn aborting_health_task_kills_running_command() {
    let consul = Server::consul();
    let directory = tempfile::tempdir().unwrap();
    let pipe = directory.path().join("pipe");
    let (holding, (heard, ended)) = (holding(&pipe), ends_of(&pipe));
    let host = Host::start(Some(holding), None, &consul);
    soon(heard).await;
    host.running.abort();
    soon(ended).await;
}

#[tokio::test]
async fn health_is_unknown_until_all_sources_have_reported() {
    let (silent, web) = (Server::silent(), Server::of_one_page());
    let host = Host::start(Some(url(&web)), None, &silent);
    tokio::time::timeout(GENEROUS, web.wait_for_requests(3))
        .await
        .unwrap();
    assert_eq!(*host.health.borrow(), Health::Unknown);
}

#[tokio::test]
async fn consul_check_output_loses_its_url_secrets_and_stays_on_host() {
    let consul = Server::consul();
    let mut host = Host::start(None, Some("web-http"), &consul);
    for (output, shown) in [
        (
            "HTTP GET http://u:pw@web:80/up?token=t: 404",
            "HTTP GET http://web:80: 404",
        ),
        (
            r"Captured 9 of 99 bytes\n...\nw@web/up?token=t failed",
            "Captured 9 of 99 bytes ... failed",
        ),
    ] {
        let web = check("web-http", "web", "critical", output);
        consul.show(200, &format!("[{web}]"));
        let state = "check 'web-http' is critical";
        host.is_bad(&format!("{state}: {shown}")).await;
        let health = host.health.borrow().clone();
        assert!(matches!(health, Health::Bad(why) if why.for_group() == state));
    }
}

#[tokio::test]
async fn health_follows_watched_consul_check_and_maintenance_mode() {
    let consul = Server::consul();
    let web = |status| check("web-http", "web", status, "HTTP 503");
    let show = |checks: &[String]| consul.show(200, &format!("[{}]", checks.join(",")));
    let mut host = Host::start(None, Some("web-http"), &consul);
    host.is_bad(
        "check 'web-http' is not visible: register it with this host's agent; if it is registered, the token \
                 needs node_prefix \"\" { policy = \"read\" } and service_prefix \"\" { policy = \"read\" }",
    )
    .await;
    show(&[web("warning")]);
    host.is_good().await;
    show(&[web("critical")]);
    host.is_bad("check 'web-http' is critical: HTTP 503").await;
    assert_eq!(host.public_reason(), "check 'web-http' is critical");
    show(&[web("passing")]);
    host.is_good().await;
    let maintenance = check("_node_maintenance", "", "critical", "new disks");
    show(&[web("passing"), maintenance]);
    host.is_bad("node maintenance is on: new disks").await;
    let maintenance = check("_service_maintenance:web", "web", "critical", "new page");
    show(&[web("passing"), maintenance]);
    host.is_bad("maintenance of service 'web' is on: new page")
        .await;
    show(&[web("passing")]);
    host.is_good().await;
}

#[tokio::test]
async fn local_check_failure_takes_precedence_over_consul_check() {
    let consul = Server::consul();
    let mut host = Host::start(Some(command("exit 7")), Some("web"), &consul);
    host.is_bad("health-command exited with status 7").await;
}

#[tokio::test]
async fn last_health_state_is_kept_during_consul_outage() {
    let consul = Server::consul();
    let mut host = Host::start(None, None, &consul);
    host.is_good().await;
    consul.show(500, "No cluster leader");
    // When the second request arrives, the failure of the first one has been handled.
    tokio::time::timeout(GENEROUS, consul.wait_for_requests(2))
        .await
        .unwrap();
    assert_eq!(*host.health.borrow(), Health::Good);
    let maintenance = check("_node_maintenance", "", "critical", "");
    consul.show(200, &format!("[{maintenance}]"));
    host.is_bad("node maintenance is on").await;
}

#[tokio::test]
async fn host_is_unhealthy_if_consul_denies_access_to_a_monitored_check() {
    let lines = Lines::default();
    let capturing = capture(&lines);
    let consul = Server::consul();
    consul.show(403, "Permission denied");
    let sources = |check_mode| Sources {
        check_mode,
        ..watching(None, Some("web"))
    };
    Host::of(sources(CheckMode::Session), &consul)
        .is_good()
        .await;
    Host::of(sources(CheckMode::Watch), &consul)
        .is_bad("check 'web' cannot be read: Consul denies access")
        .await;
    drop(capturing);
    let warned =
        |line: &&String| line.contains("cannot read this host's Consul checks, so maintenance");
    assert_eq!(
        lines.all().iter().filter(warned).count(),
        2,
        "{:?}",
        lines.all()
    );
}

#[tokio::test]
async fn each_group_follows_its_own_check() {
    let (consul, web) = (Server::consul(), Server::of_one_page());
    let groups = vec![
        group("g", Some(command("true")), None),
        group("web", Some(url(&web)), None),
    ];
    let mut host = Host::of(
        Sources {
            groups,
            ..watching(None, None)
        },
        &consul,
    );
    host.is_good().await;
    let untouched = host.health.clone();
    host.of_group("web").is_good().await;
    web.show(503, "");
    host.is_bad("health-url returned HTTP 503, 2 times in a row")
        .await;
    assert!(!untouched.has_changed().unwrap());
}

#[tokio::test]
async fn new_check_inherits_no_result_from_other_group_or_from_witness() {
    let consul = Server::consul();
    let witness = GroupSources {
        is_witness: true,
        ..group("witness", None, None)
    };
    let groups = vec![
        group("bad", Some(command("false")), None),
        group("g", Some(command("true")), None),
        witness,
    ];
    let mut host = Host::of(
        Sources {
            groups,
            ..watching(None, None)
        },
        &consul,
    );
    host.of_group("bad")
        .is_bad("health-command exited with status 1")
        .await;
    host.of_group("g").is_good().await;
    // These checks run only once during the test, which is too few for `rise` and `fall`.
    let hourly = |text| {
        Some(Probe {
            interval: Duration::from_secs(3600),
            rise: 2,
            ..command(text)
        })
    };
    let groups = vec![
        group("bad", hourly("exit 0"), None),
        group("g", hourly("exit 0"), None),
        group("witness", hourly("exit 3"), None),
    ];
    host.sources.send_modify(|sources| sources.groups = groups);
    host.of_group("witness")
        .is_bad("health-command exited with status 3")
        .await;
    host.of_group("g").is_good().await;
}

#[tokio::test]
async fn check_in_several_groups_runs_once_and_survives_reload() {
    let (consul, directory) = (Server::consul(), tempfile::tempdir().unwrap());
    let runs = directory.path().join("runs");
    let counted = ProbeTarget::Command(format!("echo run >>{}", runs.display()));
    let hourly = |what, fall| {
        Some(Probe {
            interval: Duration::from_secs(3600),
            fall,
            ..probe(what)
        })
    };
    let both = ProbeTarget::All(vec![
        counted.clone(),
        ProbeTarget::Interface("missing0".to_owned()),
    ]);
    let groups = vec![
        group("g", hourly(counted.clone(), 1), None),
        group("both", hourly(both, 2), None),
    ];
    let mut host = Host::of(
        Sources {
            groups,
            ..watching(None, None)
        },
        &consul,
    );
    host.is_good().await;
    host.of_group("both")
        .is_bad("health-interface missing0 does not exist")
        .await;
    let added = group("added", hourly(counted, 3), None);
    host.sources
        .send_modify(|sources| sources.groups.push(added));
    host.of_group("added").is_good().await;
    assert_eq!(std::fs::read_to_string(runs).unwrap(), "run\n");
}

#[tokio::test]
async fn changing_the_health_check_does_not_reset_current_health_state() {
    let (consul, web) = (Server::consul(), Server::of_one_page());
    let mut host = Host::start(Some(url(&web)), None, &consul);
    host.is_good().await;
    // The new check inherits the healthy state, so it must fail three times. From an unknown state,
    // one failure would be enough.
    let probe = Probe {
        fall: 3,
        ..command("exit 7")
    };
    let reason = format!("{} exited with status 7, 3 times in a row", probe.what);
    host.sources
        .send_modify(|sources| sources.groups[0].probe = Some(probe.into()));
    host.is_bad(&reason).await;
    host.sources
        .send_modify(|sources| sources.groups[0].probe = None);
    host.is_good().await;
}

#[tokio::test]
async fn host_is_healthy_only_if_all_checks_pass() {
    let (consul, directory) = (Server::consul(), tempfile::tempdir().unwrap());
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, broken) = (
        listener.local_addr().unwrap(),
        directory.path().join("broken"),
    );
    let script = format!("! cat {} 2>/dev/null", broken.display());
    let parts = vec![
        ProbeTarget::Interface("lo".to_owned()),
        ProbeTarget::Port(port),
        ProbeTarget::Command(script),
    ];
    let mut host = Host::start(Some(probe(ProbeTarget::All(parts))), None, &consul);
    host.is_good().await;
    std::fs::write(&broken, "first\nthe disk\x1b is full\n\n").unwrap();
    let output = "exited with status 1, and said \"the disk  is full\", 2 times in a row";
    host.is_bad(&format!("health-command {output}")).await;
    assert_eq!(
        host.public_reason(),
        "health-command exited with status 1, 2 times in a row"
    );
    std::fs::remove_file(&broken).unwrap();
    host.is_good().await;
    drop(listener);
    let refused =
        "does not accept connections: Connection refused (os error 111), 2 times in a row";
    host.is_bad(&format!("health-port {port} {refused}")).await;

    let missing = probe(ProbeTarget::Interface("missing0".to_owned()));
    let mut host = Host::start(Some(missing), None, &consul);
    host.is_bad("health-interface missing0 does not exist")
        .await;
}

#[tokio::test]
async fn background_process_of_health_command_can_keep_printing() {
    let (consul, directory) = (Server::consul(), tempfile::tempdir().unwrap());
    // The health command's first run starts a background process, which prints only after the
    // second run has begun.
    let service = "for _ in $(seq 300); do [ -e again ] || sleep .1; done; seq 100000 && touch up";
    let check = format!(
        "cd {}; if mkdir once; then ({service}) & else touch again; fi; test -e up",
        directory.path().display()
    );
    Host::start(Some(command(&check)), None, &consul)
        .is_good()
        .await;
}
