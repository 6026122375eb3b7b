//! Tests that `drain`, `resume` and `switchover` have the same outcome with one group as with
//! three, even if a store read fails.

use std::cell::Cell;
use std::path::Path;

use tokio::time::Instant;
use vip_core::election::lock::LockRead;
use vip_store::admin::{Edit, Freshness, GroupEntries, GroupState, Ownership, TriggerKey};
use vip_store::servers::{Servers, StoreHealth};

use super::*;
use crate::config::{self, Sources};

/// How the simulated daemons react to a command. Unless stated otherwise, web1 starts as the leader
/// and web2 as its standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Daemons {
    Follow,
    /// The leader deletes the switchover request without handing over.
    Refuse,
    IgnoreRequests,
    /// The standby receives the lock, and then loses it when its session ends.
    LoseSuccessor,
    /// At the start, web1 is already drained and web2 leads.
    HaveFollowed,
    /// At the start, web1 is a drained witness.
    AreWitness,
    /// web1 is no candidate in `vip/2` at the start. It then takes that lock and ignores the drain,
    /// while it leaves the other groups.
    GainOneGroup,
}

/// Which store reads time out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outage {
    Never,
    /// Only the read with this zero-based index.
    Read(usize),
    /// All reads after the command's write.
    AfterWrite,
    /// All reads after the first one that shows the daemons' reaction.
    AfterResult,
}

/// A mock store in which all groups have the same state, and the daemons react 100 ms after a
/// write.
struct Store {
    daemons: Daemons,
    written_at: Cell<Option<Instant>>,
    requests: RefCell<BTreeSet<String>>,
    is_drained: Cell<bool>,
    reads: Cell<usize>,
    reads_before_write: Cell<usize>,
    /// The number of groups in each call that has written switchover requests.
    request_calls: RefCell<Vec<usize>>,
    /// How many groups were read, in total, after the daemons had reacted.
    groups_read_after_result: Cell<usize>,
    /// How long the store takes to read each group.
    time_per_group: Duration,
    has_shown_result: Cell<bool>,
    outage: Outage,
}

impl Store {
    fn answer<T>(&self, value: T) -> Result<T, Failure> {
        let number = self.reads.replace(self.reads.get() + 1);
        let written_at = self.written_at.get();
        self.reads_before_write
            .update(|reads| reads + usize::from(written_at.is_none()));
        let fails = match self.outage {
            Outage::Never => false,
            Outage::Read(failing) => number == failing,
            Outage::AfterWrite => written_at.is_some(),
            Outage::AfterResult => self.has_shown_result.replace(self.has_result()),
        };
        match fails {
            true => Err(Failure::new(FailureKind::Unavailable, "no answer")),
            false => Ok(value),
        }
    }

    fn has_result(&self) -> bool {
        let written_at = self.written_at.get();
        written_at.is_some_and(|at| at.elapsed().as_millis() >= 100)
    }

    fn write(&self, is_drained: bool) -> Result<(), Failure> {
        self.written_at
            .set(self.written_at.get().or(Some(Instant::now())));
        self.is_drained.set(is_drained);
        Ok(())
    }

    fn state(&self, group: &str) -> GroupState {
        let steps = self
            .written_at
            .get()
            .map_or(0, |at| at.elapsed().as_millis() / 100);
        let (leader, candidates): (_, &[_]) = match (self.daemons, steps) {
            (Daemons::GainOneGroup, 0) if group == "vip/2" => (Some("web2"), &["web2"]),
            (Daemons::GainOneGroup, _) if group == "vip/2" => (Some("web1"), &["web1", "web2"]),
            (Daemons::HaveFollowed, 0) | (Daemons::AreWitness, _) => (Some("web2"), &["web2"]),
            (Daemons::HaveFollowed, _) => (Some("web2"), &["web1", "web2"]),
            (Daemons::IgnoreRequests | Daemons::Refuse, _) | (_, 0) => {
                (Some("web1"), &["web1", "web2"])
            }
            (Daemons::Follow | Daemons::GainOneGroup, _) | (Daemons::LoseSuccessor, 1..10) => {
                (Some("web2"), &["web2"])
            }
            (Daemons::LoseSuccessor, _) => (None, &[]),
        };
        if steps > 0 && self.daemons != Daemons::IgnoreRequests {
            self.requests.borrow_mut().clear();
        }
        let mut read = usual().entries;
        read.candidates = candidates.iter().map(|host| candidate(host, 0)).collect();
        read.witnesses =
            Vec::from_iter((self.daemons == Daemons::AreWitness).then(|| candidate("web1", 0)));
        read.drained = Vec::from_iter(self.is_drained.get().then(|| "web1".to_owned()));
        read.request = self
            .requests
            .borrow()
            .contains(group)
            .then_some(Request { index: 7, to: None });
        // A new leader writes a history entry, unless it is dead.
        let recorded = leader
            .filter(|_| self.daemons != Daemons::LoseSuccessor)
            .unwrap_or("web1");
        let session = leader.map(|host| format!("of {host}"));
        GroupState {
            lock: lock(session.as_deref(), leader.unwrap_or("web2"), LOCK_FLAG),
            entries: GroupEntries {
                read,
                registered: Vec::new(),
                since: BTreeMap::new(),
                led_since: None,
                attributions: BTreeMap::new(),
                last_move: Some(vip_store::history::Move {
                    at: "2026-11-22T12:00:00Z".to_owned(),
                    from: None,
                    to: recorded.to_owned(),
                    cause: None,
                }),
            },
        }
    }
}

impl Admin for Store {
    async fn edit(&self, _: &str, _: &[Edit<'_>], _: Duration) -> Vec<Result<u64, Failure>> {
        unreachable!("this store replaces each method that edits keys")
    }

    async fn read_lock(
        &self,
        group: &str,
        _: Freshness,
        _: Duration,
    ) -> Result<TriggerKey, Failure> {
        self.answer(TriggerKey {
            lock: self.state(group).lock,
            value: String::new(),
            regular: None,
        })
    }

    async fn read_entries(&self, group: &str, _: Duration) -> Result<GroupEntries, Failure> {
        self.answer(self.state(group).entries)
    }

    async fn read_groups(&self, groups: &[&str], _: Duration) -> Result<Vec<GroupState>, Failure> {
        let counted = if self.has_result() { groups.len() } else { 0 };
        self.groups_read_after_result.update(|read| read + counted);
        let states = self.answer(groups.iter().map(|group| self.state(group)).collect());
        if !self.time_per_group.is_zero() {
            tokio::time::sleep(self.time_per_group * u32::try_from(groups.len()).unwrap()).await;
        }
        states
    }

    async fn read_host_drains(
        &self,
        _: Duration,
    ) -> Result<BTreeMap<String, Attribution>, Failure> {
        self.answer(BTreeMap::new())
    }

    async fn mark_foreign(
        &self,
        _: Vec<(&str, &mut LockState)>,
        _: Duration,
    ) -> Result<(), Failure> {
        self.answer(())
    }

    async fn list_sessions(&self, _: Duration) -> Result<Vec<Session>, Failure> {
        // Give the drained host a session. Otherwise `resume` would consider it offline and not
        // wait for it.
        let mut drained = session("web1", "n1");
        drained.name = drained.name.replace(KEY, "vip/0");
        let is_running = self.daemons == Daemons::HaveFollowed;
        self.answer(Vec::from_iter(is_running.then_some(drained)))
    }

    async fn servers(&self, _: Duration) -> Result<Servers, Failure> {
        let elsewhere = Server {
            name: "consul1".to_owned(),
            addresses: Vec::new(),
            is_up: Some(true),
        };
        Ok(Servers {
            voters: vec![elsewhere],
            alarms: Ok(Vec::new()),
        })
    }

    async fn list_daemons(&self, _: Duration) -> Result<Vec<Instance>, Failure> {
        self.answer(Vec::new())
    }

    async fn request_switchovers(
        &self,
        planned_moves: &[(&str, Option<&str>)],
        _: &str,
        _: Duration,
    ) -> Vec<Result<u64, Failure>> {
        self.request_calls.borrow_mut().push(planned_moves.len());
        self.requests
            .borrow_mut()
            .extend(planned_moves.iter().map(|request| request.0.to_owned()));
        planned_moves
            .iter()
            .map(|_| self.write(false).map(|()| 7))
            .collect()
    }

    async fn withdraw_switchovers(
        &self,
        requests: &[(&str, u64)],
        _: Duration,
    ) -> Vec<Result<(), Failure>> {
        for (group, _) in requests {
            self.requests.borrow_mut().remove(*group);
        }
        vec![Ok(()); requests.len()]
    }

    async fn drain(
        &self,
        _: &str,
        _: &str,
        _: &Attribution,
        _: &[&str],
        _: Duration,
    ) -> Result<(), Failure> {
        self.write(true)
    }

    async fn drain_each(
        &self,
        _: &[&str],
        _: &str,
        _: &Attribution,
        _: Duration,
    ) -> Result<(), Failure> {
        self.write(true)
    }

    async fn drain_everywhere(
        &self,
        _: &str,
        _: &Attribution,
        _: &[&str],
        _: Duration,
    ) -> Result<(), Failure> {
        self.write(true)
    }

    async fn resume_each(&self, _: &[&str], _: &str, _: Duration) -> Result<(), Failure> {
        self.write(false)
    }

    async fn enrol(&self, _: &[&str], _: &str, _: Duration) -> Result<(), Failure> {
        Ok(())
    }

    async fn watch_lock(
        &self,
        _: &str,
        _: u64,
        _: Duration,
        _: Duration,
    ) -> Result<LockRead, Failure> {
        unimplemented!()
    }

    async fn watch_entries(
        &self,
        _: &str,
        _: u64,
        _: Duration,
        _: Duration,
    ) -> Result<GroupEntries, Failure> {
        unimplemented!()
    }

    async fn ownership(&self, _: &str, _: &LockState, _: Duration) -> Result<Ownership, Failure> {
        unimplemented!()
    }

    async fn own_node(&self, _: Duration) -> Option<String> {
        unimplemented!()
    }

    async fn read_check(&self, _: &str, _: &str, _: Duration) -> Result<Option<Check>, Failure> {
        unimplemented!()
    }

    async fn list_checks(&self, _: &str, _: Duration) -> Result<Vec<Check>, Failure> {
        unimplemented!()
    }

    async fn resume_everywhere(&self, _: &str, _: Duration) -> Result<(), Failure> {
        unimplemented!()
    }

    async fn retire(&self, _: &[&str], _: &str, _: Duration) -> Result<(), Failure> {
        unimplemented!()
    }

    async fn write_or_delete(
        &self,
        _: &str,
        _: &str,
        _: Option<&[u8]>,
        _: Duration,
    ) -> Result<(), Failure> {
        unreachable!("no group here has a new address")
    }

    async fn store_health(&self, _: Duration, timeout: Duration) -> Result<StoreHealth, Failure> {
        let unchecked = Some("it does not show them".to_owned());
        Ok(StoreHealth {
            disks_unchecked: unchecked.clone(),
            links_unchecked: unchecked,
            ..self.servers(timeout).await?.into()
        })
    }

    async fn write_reports(
        &self,
        _: &[(&str, &[u8])],
        _: &str,
        _: Duration,
    ) -> Result<(), Failure> {
        unreachable!("only daemons write reports")
    }

    async fn force_failovers(
        &self,
        _: &[(&str, Option<u64>)],
        _: Duration,
    ) -> Vec<Result<(), Failure>> {
        unimplemented!()
    }
}

fn config(groups: usize) -> Config {
    let read = |path: &Path| {
        let key = path.with_extension("");
        Ok(format!(
            "trigger-key: vip{}\ntrigger-value: desk\ndcs-type: consul\n",
            key.display()
        )
        .into_bytes())
    };
    let sources = Sources {
        environment: &|_| None,
        read: &read,
        list: &|_| Ok(Vec::new()),
        interface_exists: &|_| true,
        networks: &[],
        host_name: "desk",
    };
    let files = (0..groups).map(|number| format!("--vip-manager-config=/{number}.yml"));
    let typed = ["vip-elector".to_owned()].into_iter().chain(files);
    config::load(
        &crate::cli::parse(typed.map(Into::into)).unwrap().flags,
        &sources,
    )
    .unwrap()
}

fn inspector(daemons: Daemons, outage: Outage) -> Inspector<Store> {
    let client = Store {
        daemons,
        written_at: Cell::default(),
        requests: RefCell::default(),
        is_drained: Cell::new(matches!(
            daemons,
            Daemons::HaveFollowed | Daemons::AreWitness
        )),
        reads: Cell::default(),
        reads_before_write: Cell::default(),
        request_calls: RefCell::default(),
        groups_read_after_result: Cell::default(),
        time_per_group: Duration::ZERO,
        has_shown_result: Cell::default(),
        outage,
    };
    Inspector {
        client,
        directories: Vec::new(),
    }
}

/// Runs `command` against the mock store. Returns whether it succeeded, its duration in seconds,
/// and the number of store reads.
async fn play(
    config: &Config,
    command: &OperatorCommand,
    daemons: Daemons,
    outage: Outage,
) -> (bool, u64, usize) {
    let command_context = CommandContext {
        consent: Consent::NoTerminal,
        who: "ada@desk",
        has_daemon: false,
    };
    let operator = Operator {
        inspector: inspector(daemons, outage),
        groups: &config.groups,
        context: &command_context,
    };
    let began = Instant::now();
    PRINTED.set(Some(String::new()));
    let succeeded = matches!(operator.execute(command).await, Ok(true));
    let printed = PRINTED.take().unwrap();
    let names_web2 = [
        "web2 leads now, after",
        "web2 has taken over 3 groups",
        "web1 -> web2  3 groups",
    ];
    let has_moved = daemons == Daemons::Follow
        && operator.store().written_at.get().is_some()
        && outage != Outage::AfterWrite;
    assert!(
        daemons != Daemons::IgnoreRequests || !printed.contains("is drained"),
        "a failed drain claims success: {printed}"
    );
    assert_eq!(
        names_web2.iter().any(|fragment| printed.contains(fragment)),
        has_moved,
        "{printed}"
    );
    let store = operator.store();
    assert!(
        store.requests.borrow().is_empty(),
        "a request is left for the next leader"
    );
    (succeeded, began.elapsed().as_secs(), store.reads.get())
}

#[tokio::test(start_paused = true)]
async fn operator_commands_tolerate_one_failed_store_read_with_any_number_of_groups() {
    let drain = OperatorCommand::Drain(Some("web1".to_owned()));
    let resume = OperatorCommand::Resume(Some("web1".to_owned()));
    let to = |host: &str| OperatorCommand::Switchover {
        to: Some(host.to_owned()),
        groups: Vec::new(),
    };
    for (command, daemons, succeeds, seconds) in [
        (drain.clone(), Daemons::Follow, true, 0..1),
        (drain.clone(), Daemons::IgnoreRequests, false, 15..18),
        (drain, Daemons::LoseSuccessor, false, 1..2),
        (resume.clone(), Daemons::HaveFollowed, true, 0..1),
        (resume.clone(), Daemons::AreWitness, true, 0..1),
        (resume, Daemons::Follow, true, 0..1),
        (to("web2"), Daemons::Follow, true, 0..1),
        (to("web2"), Daemons::Refuse, false, 0..1),
        (to("web2"), Daemons::IgnoreRequests, false, 15..17),
        (to("web2"), Daemons::LoseSuccessor, false, 1..2),
        (to("web9"), Daemons::Follow, false, 0..1),
    ] {
        for config in [config(1), config(3)] {
            let (_, _, reads) = play(&config, &command, daemons, Outage::Never).await;
            // Inject failures only into the first and last reads, since those in the middle of a
            // long wait are all equivalent.
            let each = (0..reads).filter(|read| *read < 25 || *read + 12 >= reads);
            for failing in each.map(Outage::Read).chain([Outage::Never]) {
                let (succeeded, took, _) = play(&config, &command, daemons, failing).await;
                let case = (&command, daemons, config.groups.len(), failing);
                assert_eq!(succeeded, succeeds, "{case:?}");
                assert!(seconds.contains(&took), "{case:?}: {took} s");
            }
        }
    }
}

/// Asserts that `command` succeeds or fails as expected during `outage`, both with one group and
/// with three.
async fn assert_ends(command: OperatorCommand, daemons: Daemons, outage: Outage, succeeds: bool) {
    for config in [config(1), config(3)] {
        let (succeeded, _, _) = play(&config, &command, daemons, outage).await;
        assert_eq!(succeeded, succeeds, "{} groups", config.groups.len());
    }
}

#[tokio::test(start_paused = true)]
async fn switchover_succeeds_if_store_fails_after_new_leader_was_seen() {
    let command = OperatorCommand::Switchover {
        to: Some("web2".to_owned()),
        groups: Vec::new(),
    };
    assert_ends(command.clone(), Daemons::Follow, Outage::AfterResult, true).await;
    assert_ends(command.clone(), Daemons::Follow, Outage::AfterWrite, false).await;
    assert_ends(command, Daemons::LoseSuccessor, Outage::AfterResult, false).await;
}

#[tokio::test(start_paused = true)]
async fn drain_succeeds_if_store_fails_after_new_leader_was_seen() {
    let command = OperatorCommand::Drain(Some("web1".to_owned()));
    assert_ends(command.clone(), Daemons::Follow, Outage::AfterResult, true).await;
    assert_ends(command.clone(), Daemons::Follow, Outage::AfterWrite, false).await;
    assert_ends(command, Daemons::LoseSuccessor, Outage::AfterResult, false).await;
}

#[tokio::test(start_paused = true)]
async fn drain_fails_if_the_host_ends_up_leading_a_new_group() {
    let command = OperatorCommand::Drain(Some("web1".to_owned()));
    let (succeeded, _, _) = play(&config(3), &command, Daemons::GainOneGroup, Outage::Never).await;
    assert!(!succeeded);
}

#[tokio::test(start_paused = true)]
async fn undraining_a_host_succeeds_even_if_store_fails_right_afterwards() {
    let command = OperatorCommand::Resume(Some("web1".to_owned()));
    assert_ends(command, Daemons::HaveFollowed, Outage::AfterWrite, true).await;
}

/// The requests that `Inspector` needs for the sessions, the daemons and the host-wide drains.
const SHARED_READS: usize = 3;

#[tokio::test(start_paused = true)]
async fn switchover_and_drain_read_the_groups_once_before_writing() {
    let switchover = OperatorCommand::Switchover {
        to: Some("web2".to_owned()),
        groups: Vec::new(),
    };
    for command in [switchover, OperatorCommand::Drain(Some("web1".to_owned()))] {
        let operator = Operator {
            inspector: inspector(Daemons::Follow, Outage::Never),
            groups: &config(3).groups,
            context: &CommandContext {
                consent: Consent::NoTerminal,
                who: "ada@desk",
                has_daemon: false,
            },
        };
        PRINTED.set(Some(String::new()));
        assert!(operator.execute(&command).await.unwrap());
        // One request reads the groups, and one checks whether their keys are another program's.
        let reads = operator.store().reads_before_write.get();
        assert_eq!(reads, 2 + SHARED_READS, "{command:?}");
    }
}

/// Runs `command` for 1,000 groups against a store that needs a second to read them all. Returns
/// the store, and the time from the command's write until its end.
async fn play_with_many_groups(command: &OperatorCommand, daemons: Daemons) -> (Store, Duration) {
    let mut inspector = inspector(daemons, Outage::Never);
    inspector.client.time_per_group = Duration::from_millis(1);
    let operator = Operator {
        inspector,
        groups: &config(1000).groups,
        context: &CommandContext {
            consent: Consent::NoTerminal,
            who: "ada@desk",
            has_daemon: false,
        },
    };
    PRINTED.set(Some(String::new()));
    assert!(operator.execute(command).await.unwrap(), "{command:?}");
    let store = operator.inspector.client;
    let took = store.written_at.get().unwrap().elapsed();
    (store, took)
}

#[tokio::test(start_paused = true)]
async fn switchover_of_many_groups_writes_all_requests_at_once() {
    let command = OperatorCommand::Switchover {
        to: Some("web2".to_owned()),
        groups: Vec::new(),
    };
    let (store, _) = play_with_many_groups(&command, Daemons::Follow).await;
    assert_eq!(store.request_calls.take(), [1000]);
    assert_eq!(store.groups_read_after_result.get(), 1000);
}

#[tokio::test(start_paused = true)]
async fn command_reads_finished_groups_once_and_without_pauses() {
    let host = || Some("web1".to_owned());
    for (command, daemons) in [
        (OperatorCommand::Drain(host()), Daemons::Follow),
        (OperatorCommand::Resume(host()), Daemons::HaveFollowed),
    ] {
        let (store, took) = play_with_many_groups(&command, daemons).await;
        // `drain` reads one more group, to check the store's quorum.
        let read = store.groups_read_after_result.get();
        assert!((1000..=1001).contains(&read), "{command:?}: {read}");
        // The time is simulated: one second of reading, and one early read with its pause.
        assert!(took < Duration::from_secs(2), "{command:?}: {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn doctor_reads_many_groups_separately_only_if_batch_fails_or_shows_no_leader() {
    const GROUPS: usize = 20;
    for (daemons, outage, leader, separate_reads) in [
        (Daemons::Follow, Outage::Never, Some("web2"), 0),
        (Daemons::Follow, Outage::Read(0), Some("web2"), 2 * GROUPS),
        (Daemons::LoseSuccessor, Outage::Never, None, 2 * GROUPS),
    ] {
        let inspector = inspector(daemons, outage);
        inspector.client.write(false).unwrap();
        tokio::time::advance(Duration::from_secs(1)).await;
        let timeout = Duration::from_secs(1);
        let (all, _) = inspector.examine(&config(GROUPS).groups, timeout).await;
        let leaders = Vec::from_iter(all.into_iter().map(|read| read.view.unwrap().leader));
        assert_eq!(leaders, vec![leader.map(str::to_owned); GROUPS]);
        let reads = inspector.client.reads.get();
        assert_eq!(reads, 1 + separate_reads + SHARED_READS, "{daemons:?}");
    }
}
