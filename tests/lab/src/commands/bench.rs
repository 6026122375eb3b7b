//! Driver: `cargo lab bench`: repeats the same faults many times, with vip-elector and with other
//! programs, and reports the times as tables and pictures.

mod fault;
mod floor;
mod idle_usage;
mod init;
mod keepalived;
mod machine;
mod patroni;
mod pause;
mod record;
mod run;
mod scale;
mod series;
mod stack;
mod statistics;
mod table;
mod timeline;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use clap::ValueEnum;
use fault::Fault;
use record::{Report, StackReport};
use series::Plan;
use stack::{Programs, Stack};
use vip_lab::cluster::Store;
use vip_lab::patroni_drill::Scene;
use vip_lab::{chain, parts, sandbox};

use crate::support::compile::{self, Profile};
use crate::support::screen::Screen;

/// The arguments of `cargo lab bench`.
#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// How often to repeat each fault; 0 skips all faults
    #[arg(
        long,
        value_name = "N",
        default_value_t = 20,
        default_value_if("patroni", "true", "5"),
        default_value_if("init", "true", "10")
    )]
    runs: usize,
    /// How often to repeat each slow fault, which takes most of a minute to recover from (never
    /// more than --runs)
    #[arg(
        long,
        value_name = "N",
        default_value_t = 5,
        default_value_if("patroni", "true", "2")
    )]
    slow_runs: usize,
    /// What to measure [default: ours,ours-tuned; with --peers everything; with --init
    /// ours,keepalived,keepalived-fast]
    #[arg(long, value_name = "NAMES", value_enum, value_delimiter = ',')]
    stacks: Vec<Stack>,
    /// The store to run on; to measure both in one run, name the stacks ours and ours-etcd instead
    #[arg(
        long,
        value_enum,
        default_value_t,
        default_value_if("patroni", "true", "etcd"),
        default_value_if("init", "true", "etcd"),
        conflicts_with = "groups"
    )]
    store: Store,
    /// Which faults to inject [default: all]
    #[arg(long, value_name = "NAMES", value_enum, value_delimiter = ',')]
    faults: Vec<Fault>,
    /// Also measure the other programs, if they are installed; missing ones are reported
    #[arg(long)]
    peers: bool,
    /// Also measure what each program uses while idle: memory, processor time and requests
    /// to Consul; vip-elector uses TLS for this, but not on etcd
    #[arg(long)]
    weight: bool,
    /// How many seconds to measure idle usage, with --weight or --groups
    #[arg(long, value_name = "N", default_value_t = 60)]
    seconds: u64,
    /// Also find the longest pause of the leader's host that each program tolerates without a failover
    #[arg(long)]
    pauses: bool,
    /// Number of clients that keep a TCP connection to the virtual IP: a third is idle, a third
    /// waits for an answer, a third is busy
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    clients: u16,
    /// Use an IPv6 address as the virtual IP; only vip-elector is measured then
    #[arg(long)]
    ipv6: bool,
    /// Measure one process with this many groups instead, each number in a cluster of its own; with
    /// --peers also a process for each group, and keepalived. With --init, compare one group with this many in one
    /// file, and with --rest also with a daemon for each [without numbers: 1 to 10,000 groups on 3 to
    /// 30 hosts, with one Consul server]
    #[arg(
        long,
        value_name = "N",
        value_delimiter = ',',
        num_args = 0..=1,
        value_parser = clap::value_parser!(u16).range(1..=10_000)
    )]
    groups: Option<Vec<u16>>,
    /// How many hosts there are with the numbers of --groups
    #[arg(
        long,
        value_name = "N",
        value_delimiter = ',',
        default_value = "3",
        value_parser = clap::value_parser!(u8).range(2..=60)
    )]
    hosts: Vec<u8>,
    /// How many of these hosts run a Consul server, with --groups. The others run a client agent
    /// [default: all of up to five hosts, and three of more]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=5))]
    servers: Option<u8>,
    /// Let the hosts share the groups evenly, with the numbers of --groups [default: one host leads
    /// them all]
    #[arg(long, requires = "groups")]
    shared: bool,
    /// With --groups: time the commands and HTTP endpoints instead, on both stores, with one server
    /// unless --servers is given [without numbers: 1, 100 and 1,000 groups]
    #[arg(long, requires = "groups", conflicts_with_all = ["shared", "peers", "seconds"])]
    commands: bool,
    /// Measure `vip-elector follow` and vip-manager alongside a real Patroni instead: a switchover, and
    /// six slow faults [defaults then: --store etcd --runs 5 --slow-runs 2]
    #[arg(long, conflicts_with_all = ["stacks", "faults", "peers", "weight", "pauses", "clients", "ipv6", "groups", "out", "with"])]
    patroni: bool,
    /// Which scenarios to run with --patroni [default: all]
    #[arg(long, value_name = "NAMES", value_enum, value_delimiter = ',', requires = "patroni", default_values_t = Scene::ALL, hide_default_value = true)]
    scenes: Vec<Scene>,
    /// Compare a cluster from `vip-elector init` with keepalived instead, under the faults in
    /// --rows. etcd's data is in --out, which should be on a real disk
    #[arg(long, conflicts_with_all = ["slow_runs", "store", "faults", "peers", "weight", "pauses", "clients", "ipv6", "shared", "commands", "patroni", "light", "within"])]
    init: bool,
    /// Which faults to inject with --init [default: all]
    #[arg(
        long,
        value_name = "NAMES",
        value_enum,
        value_delimiter = ',',
        requires = "init",
        conflicts_with = "rest"
    )]
    rows: Vec<init::Row>,
    /// With --init: how many clusters of each program run at the same time. Three need a whole core, and too many stall the machine
    #[arg(long, value_name = "N", default_value_t = 3, requires = "init", conflicts_with = "rest", value_parser = clap::value_parser!(u8).range(1..=32))]
    sites: u8,
    /// With --init: stay idle for this long, and fail if the VIP moves
    #[arg(long, value_name = "MINUTES", requires = "init", conflicts_with = "runs", value_parser = clap::value_parser!(u32).range(1..=240))]
    rest: Option<u32>,
    /// Reduce the load for a slow machine: the store has one server, the client probes every 10 ms, and keepalived's
    /// script does nothing
    #[arg(long, requires = "faults", conflicts_with_all = ["groups", "patroni", "weight", "pauses"])]
    light: bool,
    /// Fail if a takeover of vip-elector takes longer, or if any stack cannot be measured
    #[arg(long, value_name = "MILLISECONDS", conflicts_with_all = ["groups", "patroni"])]
    within: Option<u32>,
    /// Directory for bench.json and the timelines [default: target/lab/bench]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Run this executable instead of building the daemon in release mode
    #[arg(long, value_name = "PATH")]
    daemon: Option<PathBuf>,
    /// Also measure this vip-elector of another version, as the stack `other` or `other-tuned`, or with --init or the numbers of --groups
    #[arg(long, value_name = "PROGRAM")]
    with: Option<PathBuf>,
}

/// The text below the list of options.
pub(super) const HELP: &str = "\
Three virtual hosts, each with a Consul server or an etcd member, and a client that probes the VIP every \
millisecond. Each stack (a program with its settings) gets one cluster, and every fault hits the host that has the VIP.

Takeover: the time from the fault to another host's first reply.
Outage: the longest time without a reply.
Clients again: the time from that first reply until all connected clients have reconnected.
Hang: the number of clients that never reconnected.
Overlap: how long more than one running host answered for the VIP (split brain).
Floor: the store's own latency for one commit and one watch notification, with the faster of two ways to watch a key.

With --init, two hosts and a witness run from the files of `init` and `join`, with only the paths changed, \
and without systemd. Each run gets a new cluster. --init needs nft and systemctl, and root for the units' Nice=-10. It fails \
on a split brain, a missing failover despite a quorum, an error, or a VIP move while idle, but not on a slow failover.

With --patroni, each host also runs Patroni and PostgreSQL, and a client writes through the VIP. The logs \
are in target/lab/patroni.

To try it (2 minutes):
  cargo lab bench --runs 2 --faults stop,crash --stacks ours
Both stores and keepalived, when a host dies together with the raft leader (20 minutes):
  cargo lab bench --stacks ours,ours-etcd,keepalived --faults crash-raft-leader --slow-runs 20
Compared with another version (5 minutes):
  cargo lab bench --with /usr/bin/vip-elector --stacks ours --faults stop,crash,silent-store --slow-runs 3
The shortest timers of both programs, and the longest pause that each tolerates (5 minutes):
  cargo lab bench --stacks ours-fastest,keepalived-fastest --faults crash --runs 3 --pauses
How fast a thousand connections follow a planned move (5 minutes):
  cargo lab bench --clients 1000 --faults stop,switchover --stacks ours
`vip-elector follow` and vip-manager with Patroni (20 minutes):
  cargo lab bench --patroni
A cluster from `vip-elector init`, compared with keepalived (25 minutes):
  cargo lab bench --init --runs 10
One of its faults, also with another version (3 minutes):
  cargo lab bench --init --rows switch-reboots --runs 3 --sites 1 --stacks ours,keepalived --with /usr/bin/vip-elector
Four groups in one file, compared with one group; and while idle, also with four daemons (3 minutes):
  cargo lab bench --init --groups 4 --runs 3
  cargo lab bench --init --groups 4 --rest 2
Memory, processor time and requests:
  cargo lab bench --runs 0 --weight --peers
Many groups and hosts (half an hour; with --peers an hour), into groups.json and groups.md:
  cargo lab bench --groups
Every command and HTTP endpoint with 1, 100 and 1,000 groups (3 minutes), into commands.md:
  cargo lab bench --groups --commands
Sizes of your own:
  cargo lab bench --groups 20,200 --hosts 3,5
Everything (hours), on an otherwise idle machine:
  cargo lab bench --peers --weight --pauses

keepalived is measured if it is installed (apt-get install keepalived). vip-manager is downloaded \
into the lab's cache if needed.";

/// Runs the benchmark. Returns `true` if all measurements of vip-elector succeeded and none had a
/// split brain.
pub(super) fn run(arguments: &Arguments) -> anyhow::Result<bool> {
    let screen = Screen::new();
    // Download and build programs first, because the sandbox has no network access.
    let mut stores = vec![arguments.store.program()?];
    if arguments.commands
        || arguments.groups.is_none() && stacks(arguments).contains(&Stack::OursEtcd)
    {
        stores.push(Store::Etcd.program()?);
        stores.dedup();
    }
    let programs = programs(arguments)?;
    if arguments.patroni {
        return patroni::run(&programs, &plan(arguments), &arguments.scenes, screen);
    }
    if arguments.init {
        let out = out(arguments)?;
        return init::run(arguments, &programs, &out, screen);
    }
    let machine = machine::look(&stores, &programs);
    let out = out(arguments)?;
    sandbox::enter()?;
    if let Some(groups) = &arguments.groups {
        let plan = scale::Plan {
            groups,
            hosts: &arguments.hosts,
            servers: arguments.servers.or(groups.is_empty().then_some(1)),
            shared: arguments.shared,
            time: Duration::from_secs(arguments.seconds),
            peers: arguments.peers,
        };
        if arguments.commands {
            return scale::commands::run(&plan, &programs, &machine, screen, &out);
        }
        return scale::run(&plan, &programs, machine, screen, &out);
    }

    let rhythm = record::milliseconds(programs.probe_interval());
    for line in table::header(&machine, rhythm) {
        screen.plain(&line);
    }
    let plan = plan(arguments);
    let mut report = Report {
        machine,
        rhythm,
        stacks: Vec::new(),
    };
    let mut good = true;
    for stack in stacks(arguments) {
        let title = stack.title(arguments.store);
        screen.title(&title);
        let mut seen = StackReport::new(title);
        if let Err(error) = measure(arguments, stack, &programs, &plan, screen, &mut seen) {
            screen.bad(&format!("{error:#}"));
            seen.missing.push(first_line(&error));
            good &= !stack.promises() && arguments.within.is_none();
        }
        if let Some(limit) = arguments.within.filter(|_| stack.promises()) {
            for fault in seen
                .faults
                .iter()
                .filter(|fault| !fault.is_within(limit.into()))
            {
                screen.bad(&format!("{}: not over within {limit} ms", fault.title));
                good = false;
            }
        }
        good &= !stack.promises() || seen.faults.iter().all(|fault| fault.overlap_max == 0.0);
        report.stacks.push(seen);
        // Saved after each stack, so that an interruption loses little.
        keep(&report, &out).with_context(|| format!("cannot write to {}", out.display()))?;
    }
    show(screen, &report, &out);
    Ok(good)
}

fn measure(
    arguments: &Arguments,
    stack: Stack,
    programs: &Programs,
    plan: &Plan,
    screen: Screen,
    seen: &mut StackReport,
) -> anyhow::Result<()> {
    if plan.runs > 0 {
        series::run_all(stack, programs, plan, screen, seen)?;
    }
    if arguments.pauses {
        let longest = pause::measure(stack, programs, screen)?;
        seen.longest_pause = Some(record::milliseconds(longest));
    }
    if arguments.weight {
        let time = Duration::from_secs(arguments.seconds);
        screen.note(&format!("measuring idle usage for {} s", time.as_secs()));
        seen.weight = idle_usage::measure(stack, programs, time)?;
    }
    Ok(())
}

fn show(screen: Screen, report: &Report, out: &Path) {
    screen.table(&table::results(report));
    let weights = table::weights(report);
    if !weights.is_empty() {
        screen.table(&weights);
    }
    screen.plain("");
    for line in table::header(&report.machine, report.rhythm)
        .into_iter()
        .chain(table::notes(report))
    {
        screen.plain(&line);
    }
    screen.plain(&format!("results and timelines: {}", out.display()));
}

fn stacks(arguments: &Arguments) -> Vec<Stack> {
    let mut stacks = match (&*arguments.stacks, arguments.peers) {
        ([], true) => Stack::value_variants().to_vec(),
        ([], false) => Stack::OURS.to_vec(),
        (named, _) => named.to_vec(),
    };
    if arguments.store == Store::Etcd && stacks.contains(&Stack::Ours) {
        // With `--store etcd`, `Ours` and `OursEtcd` are identical.
        stacks.retain(|stack| *stack != Stack::OursEtcd);
    }
    if !Stack::OTHER
        .iter()
        .any(|other| arguments.stacks.contains(other))
    {
        stacks.retain(|stack| !Stack::OTHER.contains(stack));
        stacks.extend(arguments.with.is_some().then_some(Stack::Other));
    }
    stacks
}

fn plan(arguments: &Arguments) -> Plan {
    Plan {
        faults: if arguments.faults.is_empty() {
            Fault::value_variants().to_vec()
        } else {
            arguments.faults.clone()
        },
        runs: arguments.runs,
        slow_runs: arguments.slow_runs.min(arguments.runs),
        clients: arguments.clients.into(),
        ipv6: arguments.ipv6,
    }
}

/// Finds or builds the programs to be benchmarked.
fn programs(arguments: &Arguments) -> anyhow::Result<Programs> {
    let daemon = match &arguments.daemon {
        Some(path) => std::path::absolute(path)?,
        None => compile::daemon(Profile::Release)?,
    };
    let help = Command::new(&daemon).args(["help", "options"]).output();
    let help = help
        .with_context(|| format!("cannot run {}", daemon.display()))?
        .stdout;
    let wanted = |stack| stacks(arguments).contains(&stack);
    let unwanted = || Err("not requested".to_owned());
    let other = arguments.with.as_ref().map(|path| {
        path.canonicalize()
            .with_context(|| format!("cannot find the other version, {}", path.display()))
    });
    Ok(Programs {
        store: arguments.store,
        light: arguments.light,
        daemon,
        other: other.transpose()?,
        help: String::from_utf8_lossy(&help).into_owned(),
        keepalived: if arguments.init || stacks(arguments).into_iter().any(Stack::is_keepalived) {
            parts::keepalived().map_err(|error| chain(&error))
        } else {
            unwanted()
        },
        curl: script(if arguments.light { "true" } else { "curl" }),
        vip_manager: if wanted(Stack::VipManager) {
            let found = match arguments.store {
                Store::Consul => parts::vip_manager(),
                Store::Etcd => parts::vip_manager2(),
            };
            found.map_err(|error| chain(&error))
        } else {
            unwanted()
        },
    })
}

/// Returns the full path of a program, because keepalived runs its script without a `PATH`.
fn script(name: &str) -> Result<PathBuf, String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .map(|directory| directory.join(name))
        .find(|path| path.is_file())
        .ok_or_else(|| {
            format!("{name} is not installed, and keepalived's script needs it; install it")
        })
}

fn out(arguments: &Arguments) -> anyhow::Result<PathBuf> {
    let out = arguments
        .out
        .clone()
        .unwrap_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/lab/bench"));
    fs::create_dir_all(&out).with_context(|| format!("cannot make {}", out.display()))?;
    out.canonicalize()
        .with_context(|| format!("cannot use {}", out.display()))
}

/// Writes `bench.json`, and a timeline of the most typical run of each fault.
fn keep(report: &Report, out: &Path) -> anyhow::Result<()> {
    fs::write(
        out.join("bench.json"),
        serde_json::to_string_pretty(report)?,
    )?;
    let hosts: Vec<String> = (1..=3).map(|number| format!("web{number}")).collect();
    for stack in &report.stacks {
        for fault in &stack.faults {
            let takeovers: Vec<Option<f64>> = fault.runs.iter().map(|run| run.takeover).collect();
            if let Some(number) = statistics::typical(&takeovers) {
                let title = format!(
                    "{}: {} (run {} of {}, next to the median)",
                    stack.stack,
                    fault.title,
                    number + 1,
                    fault.runs.len()
                );
                let svg = timeline::draw(&title, &fault.runs[number], &hosts);
                fs::write(
                    out.join(format!("{}-{}.svg", stack.stack, fault.fault)),
                    svg,
                )?;
            }
        }
    }
    Ok(())
}

/// Returns the first line of an error. The other lines may be logs, which only belong on the
/// screen.
fn first_line(error: &anyhow::Error) -> String {
    let text = format!("{error:#}");
    text.lines().next().unwrap_or_default().to_owned()
}
