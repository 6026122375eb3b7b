//! Tests of hooks with real commands: they run one at a time, and an older state is never reported
//! after a newer one.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use vip_elector::config::HookKind;
use vip_elector::config::Hooks;
use vip_elector::hooks::state::HookState;
use vip_elector::hooks::{self, About};
use vip_elector::status::counters::HookRuns;

use crate::lines::{Lines, capture};

/// A time limit that is far longer than anything here takes.
const GENEROUS: Duration = Duration::from_secs(30);

/// A group whose hooks run in a temporary directory.
struct Group {
    directory: TempDir,
    hooks: watch::Sender<Hooks>,
    runs: Arc<HookRuns>,
    standing: Option<watch::Sender<Option<HookState>>>,
    running: JoinHandle<()>,
}

impl Group {
    /// Starts a group with the same command for every hook; `$d` is the directory.
    fn start(command: &str, timeout: Duration) -> Self {
        Self::start_after(None, command, timeout)
    }

    /// Like `start`, but as if the hooks had already been run for the state `told`.
    fn start_after(told: Option<HookState>, command: &str, timeout: Duration) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let command = format!("d={}; {command}", directory.path().display());
        let (hooks, told_to) = watch::channel(Hooks {
            on_leader: Some(command.clone()),
            on_standby: Some(command.clone()),
            on_fault: Some(command),
            timeout,
            ..Hooks::default()
        });
        let (standing, stands) = watch::channel(None);
        let runs = Arc::<HookRuns>::default();
        let about = About {
            group: "g".to_owned(),
            addresses: ["192.0.2.7", "2001:db8::7"]
                .map(|text| text.parse().unwrap())
                .to_vec(),
            runs: Arc::clone(&runs),
        };
        let running =
            tokio::spawn(
                async move { hooks::run(about, told_to, stands, told, &Notify::new()).await },
            );
        Self {
            directory,
            hooks,
            runs,
            standing: Some(standing),
            running,
        }
    }

    fn stands(&self, role: HookKind, term: u64) {
        let sender = self.standing.as_ref().unwrap();
        sender.send_replace(Some(standing(role, term)));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Waits until a file has this text.
    async fn shows(&self, name: &str, expected: &str) {
        let shown = async {
            while self.text(name) != expected {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let shown = tokio::time::timeout(GENEROUS, shown).await.is_ok();
        assert!(shown, "{expected:?} is awaited: {:?}", self.text(name));
    }

    /// Closes the state channel, as a stopping driver does, and waits until the hook for the last
    /// state has finished.
    async fn end(mut self) -> TempDir {
        self.standing = None;
        let ended = tokio::time::timeout(GENEROUS, self.running).await;
        ended.expect("the last hook has its timeout").unwrap();
        self.directory
    }
}

fn standing(role: HookKind, term: u64) -> HookState {
    HookState {
        role,
        reason: format!("it's {}", role.name()),
        term: Some(term),
        leader: Some("web1".to_owned()),
    }
}

/// Returns how often a hook succeeded, and how often it failed.
fn counted(runs: &HookRuns, role: HookKind) -> (u64, u64) {
    (runs.counted(role, true), runs.counted(role, false))
}

const WRITE: &str = "echo \"$VIP_ELECTOR_ROLE $VIP_ELECTOR_TERM\" >>$d/told";

#[tokio::test]
async fn hook_runner_started_late_ignores_earlier_state_changes() {
    for (then, told) in [(HookKind::Leader, ""), (HookKind::Standby, "standby 7\n")] {
        let before = Some(standing(HookKind::Leader, 7));
        let group = Group::start_after(before, WRITE, GENEROUS);
        group.stands(then, 7);
        let directory = group.end().await;
        let text = std::fs::read_to_string(directory.path().join("told"));
        assert_eq!(text.unwrap_or_default(), told);
    }
}

#[tokio::test]
async fn hook_gets_all_variables_and_its_output_is_logged() {
    let lines = Lines::default();
    let capturing = capture(&lines);
    let group = Group::start(
        "env | grep ^VIP_ELECTOR | sort; printf 'no\\033[end' >&2; exit 3",
        GENEROUS,
    );
    group.stands(HookKind::Leader, 7);
    let runs = Arc::clone(&group.runs);
    group.end().await;
    drop(capturing);
    assert_eq!(counted(&runs, HookKind::Leader), (0, 1));
    let log = lines.all();
    let says =
        |text: &str| format!("INFO hook output group=\"g\" hook=\"on-leader\" line={text:?}");
    for text in [
        "VIP_ELECTOR_ADDRESS=192.0.2.7",
        "VIP_ELECTOR_ADDRESSES=192.0.2.7 2001:db8::7",
        "VIP_ELECTOR_GROUP=g",
        "VIP_ELECTOR_LEADER=web1",
        "VIP_ELECTOR_REASON=it's leader",
        "VIP_ELECTOR_ROLE=leader",
        "VIP_ELECTOR_TERM=7",
    ] {
        assert!(log.contains(&says(text)), "{text}: {log:#?}");
    }
    let all = log.join("\n");
    assert!(all.contains(r"no\u{1b}[end"), "{all}");
    assert!(!all.contains("exit 3"), "the command is logged: {all}");
    assert!(
        all.contains("WARN hook failed, and will not be retried") && all.contains("status 3"),
        "{all}"
    );
}

#[tokio::test]
async fn hooks_run_sequentially_and_intermediate_states_are_coalesced() {
    let group = Group::start(
        &format!("{WRITE}; while [ ! -e $d/go ]; do sleep 0.01; done; echo end >>$d/told"),
        GENEROUS,
    );
    group.stands(HookKind::Leader, 1);
    group.shows("told", "leader 1\n").await;
    for term in 2..9 {
        group.stands(HookKind::Standby, term);
        group.stands(HookKind::Leader, term);
    }
    assert_eq!(group.text("told"), "leader 1\n");
    std::fs::write(group.path("go"), "").unwrap();
    let directory = group.end().await;
    let told = std::fs::read_to_string(directory.path().join("told")).unwrap();
    assert_eq!(told, "leader 1\nend\nstandby 1\nend\nleader 8\nend\n");
}

#[tokio::test]
async fn failing_leader_runs_standby_hook_first_and_then_fault_hook() {
    let group = Group::start(WRITE, GENEROUS);
    group.stands(HookKind::Leader, 1);
    group.shows("told", "leader 1\n").await;
    group.stands(HookKind::Fault, 1);
    group.shows("told", "leader 1\nstandby 1\nfault 1\n").await;
    let runs = Arc::clone(&group.runs);
    group.end().await;
    for role in HookKind::ALL {
        assert_eq!(counted(&runs, role), (1, 0), "{role:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn brief_fault_does_not_run_fault_hook() {
    // Remove the hooks that would run here, because a real process would not follow the paused
    // clock.
    let group = Group::start(WRITE, GENEROUS);
    let lines = Lines::default();
    let capturing = capture(&lines);
    group.hooks.send_modify(|hooks| {
        hooks.on_standby = None;
        hooks.on_leader = None;
    });
    for _ in 0..20 {
        group.stands(HookKind::Fault, 1);
        tokio::time::sleep(Duration::from_millis(1900)).await;
        group.stands(HookKind::Standby, 1);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    group.end().await;
    drop(capturing);
    assert_eq!(lines.all(), Vec::<String>::new());
}

#[tokio::test]
async fn hanging_hook_is_killed_with_its_descendants() {
    let lines = Lines::default();
    let capturing = capture(&lines);
    // Reading the pipe ends only when every process that has it open for writing is gone.
    let group = Group::start(
        "mkfifo $d/alive; (echo up; sleep 600 & exec timeout 600 sleep 600) >$d/alive & echo hangs; exec sleep 600",
        Duration::from_secs(1),
    );
    group.stands(HookKind::Leader, 1);
    let pipe = group.path("alive");
    while !pipe.exists() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let all_gone = tokio::task::spawn_blocking(move || std::fs::read_to_string(pipe).unwrap());
    let output = tokio::time::timeout(GENEROUS, all_gone).await;
    assert_eq!(output.expect("one of them lives").unwrap(), "up\n");
    let runs = Arc::clone(&group.runs);
    group.end().await;
    drop(capturing);
    let log = lines.all().join("\n");
    assert!(
        log.contains("did not finish within 1s, and was killed"),
        "{log}"
    );
    assert_eq!(counted(&runs, HookKind::Leader), (0, 1));
    assert!(log.contains("line=\"hangs\""), "{log}");
}

#[tokio::test]
async fn background_process_of_hook_does_not_delay_shutdown() {
    let group = Group::start(
        &format!(
            "mkfifo $d/end; (read x <$d/end; seq 100000 && echo background >>$d/told) & {WRITE}"
        ),
        GENEROUS,
    );
    group.stands(HookKind::Leader, 1);
    group.shows("told", "leader 1\n").await;
    let (end, told) = (group.path("end"), group.path("told"));
    let directory = group.end().await;
    // The hook's background process must survive, and be able to print more than a pipe buffer
    // holds.
    tokio::task::spawn_blocking(move || std::fs::write(end, "\n").unwrap())
        .await
        .unwrap();
    let written = async {
        while std::fs::read_to_string(&told).unwrap() != "leader 1\nbackground\n" {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(GENEROUS, written).await.unwrap();
    drop(directory);
}

#[tokio::test]
async fn logged_hook_output_is_limited() {
    let lines = Lines::default();
    let capturing = capture(&lines);
    let group = Group::start(
        "yes $(head -c 5000 /dev/zero | tr '\\0' x) | head -n 500",
        GENEROUS,
    );
    group.stands(HookKind::Standby, 1);
    group.end().await;
    drop(capturing);
    let log = lines.all();
    assert_eq!(
        log.len(),
        102,
        "100 lines, that there are more, and the end"
    );
    assert!(log.iter().all(|line| line.len() < 1200));
}

#[tokio::test]
async fn reload_replaces_hook_commands() {
    let group = Group::start(WRITE, GENEROUS);
    let told = group.path("told");
    group.stands(HookKind::Leader, 1);
    group.shows("told", "leader 1\n").await;
    group.hooks.send_modify(|hooks| {
        hooks.on_standby = Some(format!("echo other >>{}", told.display()));
    });
    group.stands(HookKind::Standby, 2);
    group.shows("told", "leader 1\nother\n").await;
}

#[tokio::test]
async fn hook_command_is_not_visible_in_shell_command_line() {
    let group = Group::start("grep -c webd /proc/$$/cmdline >$d/found; true", GENEROUS);
    group.stands(HookKind::Leader, 1);
    group.shows("found", "0\n").await;
}

#[tokio::test]
async fn standby_hook_runs_again_after_role_was_temporarily_unknown() {
    let group = Group::start(WRITE, GENEROUS);
    group.stands(HookKind::Leader, 1);
    group.shows("told", "leader 1\n").await;
    group.standing.as_ref().unwrap().send_replace(None);
    group.shows("told", "leader 1\nstandby 1\n").await;
    while counted(&group.runs, HookKind::Standby) == (0, 0) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let same = HookState {
        leader: None,
        ..standing(HookKind::Standby, 1)
    };
    group.standing.as_ref().unwrap().send_replace(Some(same));
    group
        .shows("told", "leader 1\nstandby 1\nstandby 1\n")
        .await;
}
