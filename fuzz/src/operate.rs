//! Fuzzes the operator commands with arbitrary responses from Consul and from the local daemon.
//!
//! The first byte of an input selects the command: `s` is `status`, and `l` is `status` with the
//! daemon's response first, up to the first line `--`. Any other byte selects a command that
//! writes. Consul's responses follow as in the `consul` target: the trigger key, the keys below it,
//! sessions, services, and each node's check.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use vip_core::election::call::Failure;
use vip_elector::cli::style::Style;
use vip_elector::config::{Group, Session};
use vip_elector::operate::{GroupView, GroupsReport, Inspector, build_view, report_in, show};
use vip_elector::runtime::RuntimeDirectory;
use vip_store::admin::{Admin, Attribution};

use crate::consul::agent::{self, Agent, TIMEOUT};
use crate::text::{assert_line, assert_name};

const KEY: &str = "service/db/leader";
const OWN: &str = "web1";
const CHECK: &str = "vip-http";

/// The time limit for one `status` query: the maximum number of requests, at 5 s each.
const LONGEST: Duration = Duration::from_secs((4 + 256) * 5);

pub(crate) fn take(input: &[u8]) {
    let Some((&choice, rest)) = input.split_first() else {
        return;
    };
    let (daemon, answers) = match choice {
        b'l' => agent::cut(rest).unwrap_or((rest, b"")),
        _ => (&b""[..], rest),
    };
    Agent::with(|agent| {
        agent.answer_with(agent::answers(answers));
        match choice {
            b's' | b'l' => read_groups(agent, daemon),
            _ => run_command(agent, choice),
        }
    });
}

fn read_groups(agent: &Agent, daemon: &[u8]) {
    let reader = Inspector {
        client: agent.client(),
        // Use a nonexistent directory, so that no real daemon's socket is found.
        directories: vec![RuntimeDirectory::of(Some("/nowhere"))],
    };
    let group = Group {
        file: PathBuf::new(),
        trigger_key: KEY.to_owned(),
        trigger_value: OWN.to_owned(),
        vips: Vec::new(),
        routes: Vec::new(),
        removal_time: None,
        is_routed: false,
        unmanaged: Vec::new(),
        session: Session {
            ttl: Duration::from_secs(10),
            lock_delay: Duration::from_secs(1),
            chose_lock_delay: false,
            direct_lock_delay: Duration::from_secs(3),
            chose_ttl: false,
            check_id: Some(CHECK.to_owned()),
        },
        liveness_ttl: None,
        priority: 0,
        preempt_after: None,
        service_port: None,
        entry: None,
        is_witness: false,
        probe: None,
        health_tls: Arc::default(),
        hooks: Arc::default(),
        reclaim_after: None,
        shared_values: None,
    };
    let (seen, took) = agent.run(reader.read_group(&group));
    assert!(took <= LONGEST, "it took {took:?}");
    match seen {
        Ok(mut seen) => {
            seen.daemon = report_in(daemon, KEY);
            let view = build_view(KEY, OWN, Some(CHECK), seen, None, (Duration::ZERO, 0));
            assert_view(&view);
            assert_shown(GroupsReport { groups: vec![view] });
        }
        Err(failure) => assert_failure(&failure),
    }
}

fn assert_view(view: &GroupView) {
    for host in &view.hosts {
        assert_name(&host.host);
        assert_line(&host.health, 700);
        for text in host.since.iter().chain(&host.node) {
            assert_name(text);
        }
    }
    for text in view.leader.iter().chain(&view.switchover) {
        assert!(text.is_empty() || text.chars().count() <= 256, "{text}");
    }
    for why in &view.unseen {
        assert_line(why, 1100);
    }
    let leads = |host: &str| view.leader.as_deref() == Some(host);
    let led = view.hosts.iter().filter(|host| leads(&host.host)).count();
    assert_eq!(led, usize::from(view.leader.is_some()));
}

/// Asserts that the rendered status contains no terminal control characters from untrusted text.
fn assert_shown(report: GroupsReport) {
    let plain = show(&report, Style::Plain);
    assert_harmless(&plain);
    let coloured = show(&report, Style::Coloured);
    let colours = [
        "\x1b[0m", "\x1b[1m", "\x1b[2m", "\x1b[31m", "\x1b[32m", "\x1b[33m", "\x1b[36m",
    ];
    let stripped = colours
        .iter()
        .fold(coloured, |text, colour| text.replace(colour, ""));
    assert_eq!(stripped, plain);
}

fn assert_harmless(text: &str) {
    let bad = |letter: &char| letter.is_control() && *letter != '\n';
    assert_eq!(text.chars().find(bad), None, "{text:?}");
}

fn run_command(agent: &Agent, choice: u8) {
    let client = agent.client();
    let (done, took) = match choice {
        b'd' => agent.run(client.drain(KEY, "web2", &Attribution::default(), &[], TIMEOUT)),
        b'r' => agent.run(client.resume_each(&[KEY], "web2", TIMEOUT)),
        b'w' => {
            let (results, took) = agent.run(client.withdraw_switchovers(&[(KEY, 7)], TIMEOUT));
            (results.into_iter().collect(), took)
        }
        _ => {
            let asked = client.request_switchover(KEY, Some("web2"), "ada@web1", TIMEOUT);
            let (asked, took) = agent.run(asked);
            (asked.map(drop), took)
        }
    };
    assert!(took <= TIMEOUT * 2, "it took {took:?}");
    if let Err(failure) = done {
        assert_failure(&failure);
    }
}

fn assert_failure(failure: &Failure) {
    assert_line(&failure.message, 1100);
}
