//! Pure: turns the facts about this machine's etcd member into problem descriptions, each with the
//! command that fixes it. They are written for operators who do not know etcd.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use vip_base::calendar::{rfc3339, whole_seconds};
use vip_store::text::shell_word;
use vip_store::validity::Validity;

use super::exit_cause::ExitCause;
use super::{DATA, ETCD};
use crate::system::etcd::Version;
use crate::system::unit;

const MEGABYTE: u128 = 1_000_000;

/// The free space below which the disk is reported as nearly full. etcd preallocates its WAL in 64
/// MB files, and exits if it cannot get the next one.
pub(super) const NEARLY_FULL: u128 = 100 * MEGABYTE;

/// How long a restarted process must run before it is no longer considered to be crashing. In a
/// crash loop, systemd shows a unit as running for part of the time.
const STABLE_UPTIME: Duration = Duration::from_secs(15);

const REPAIR: &str = "with the other machines running, run: sudo vip-elector join --repair";
const RESTART: &str = "sudo systemctl restart vip-elector-etcd";
const SET_CLOCK: &str =
    "sudo timedatectl set-ntp true, or without a time server: sudo date --set 'YYYY-MM-DD hh:mm'";
pub(crate) const FREE_DISK_SPACE: &str = "free at least 300 MB on that disk (`sudo du -ah \
    --threshold=50M /var` lists large files); in etcd's data directory, delete only set-aside-*";
pub(crate) const RENEW: &str = "run `vip-elector init --update ca --output renewed` where you \
    keep the ca directory, then run `sudo vip-elector join FILE` on each machine with its new \
    .join file";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EtcdProblem {
    pub(crate) effect: Effect,
    pub(crate) what: String,
    pub(crate) remedy: String,
}

/// What a problem on this machine breaks. The verdict uses this to hide the symptoms of the
/// problem. For example, `MemberDown` hides the warning about etcd's quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The machine cannot use etcd, because its certificate does not match its clock or its IP
    /// address.
    LockedOut,
    MemberDown,
    DaemonDown,
    /// The other members reject new connections from this member. Existing connections may still
    /// work.
    Refused,
    /// The disk is nearly full, but the member has not crashed because of it.
    DiskFills,
    /// Nothing has failed yet, but it may later, for example after a reboot.
    Latent,
}

pub(super) struct EtcdFacts {
    pub(super) now: SystemTime,
    pub(super) certificates: Vec<Validity>,
    /// The IP address in this machine's certificate, if no interface has it any more.
    pub(super) lost_address: Option<IpAddr>,
    pub(super) wrong_source: Option<WrongSource>,
    /// The state of the local etcd member; `None` if this machine runs none.
    pub(super) member: Option<Member>,
    pub(super) daemon: Option<Unit>,
}

/// A source address mismatch: the machine's certificate is for `own`, but the kernel now uses
/// `used` to reach the member at `to`.
#[derive(Clone, Copy)]
pub(super) struct WrongSource {
    pub(super) own: IpAddr,
    pub(super) to: IpAddr,
    pub(super) used: IpAddr,
}

pub(super) struct Member {
    pub(super) unit: Unit,
    pub(super) has_binary: bool,
    /// The path of an `etcd` binary that the unit's user is not allowed to execute.
    pub(super) inaccessible_binary: Option<PathBuf>,
    /// The version of the etcd binary. It is determined only after a crash that an outdated version
    /// would explain.
    pub(super) version: Option<Version>,
    pub(super) data: Data,
    pub(super) free_bytes: Option<u128>,
    pub(super) is_read_only: bool,
    pub(super) exit_cause: Option<ExitCause>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Data {
    Present,
    Missing,
    OfAnotherUser,
    WithoutSettings,
}

pub(super) struct Unit {
    name: String,
    pub(super) run: RunState,
    pub(super) pid: u32,
    is_masked: bool,
    is_disabled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RunState {
    Running,
    Stopped,
    Crashing,
}

impl Effect {
    /// Returns whether the problem has not caused a failure yet.
    pub(crate) const fn is_latent(self) -> bool {
        matches!(self, Self::DiskFills | Self::Latent)
    }

    fn because(self, what: impl Into<String>, remedy: impl Into<String>) -> EtcdProblem {
        EtcdProblem {
            effect: self,
            what: what.into(),
            remedy: remedy.into(),
        }
    }
}

impl Unit {
    /// Parses the output of `systemctl show` for the unit `name`. `now` is the current
    /// `CLOCK_MONOTONIC` time.
    pub(super) fn read(name: &str, shown: &unit::Unit, now: Duration) -> Option<Self> {
        let started = shown.get("ExecMainStartTimestampMonotonic").parse().ok()?;
        let age = now.saturating_sub(Duration::from_micros(started));
        let has_just_crashed =
            shown.get("NRestarts").parse::<u64>().ok()? > 0 && age < STABLE_UPTIME;
        (shown.get("LoadState") != "not-found").then_some(Self {
            name: name.to_owned(),
            run: match shown.get("ActiveState") {
                // systemd never gives up restarting these units after a crash, so a crash loop does
                // not end in `failed`. Treat `failed` as stopped: an operator has to start the
                // unit.
                "inactive" | "failed" => RunState::Stopped,
                _ if has_just_crashed || shown.get("SubState").starts_with("auto-restart") => {
                    RunState::Crashing
                }
                _ => RunState::Running,
            },
            pid: shown.get("MainPID").parse().ok()?,
            is_masked: shown.get("LoadState") == "masked",
            is_disabled: shown.get("UnitFileState") == "disabled",
        })
    }

    fn problem(&self, if_stopped: Effect) -> Option<EtcdProblem> {
        let name = &self.name;
        let enable = format!("sudo systemctl enable --now {name}");
        let (state, command) = match (self.is_masked, self.is_disabled, self.run) {
            (true, _, _) => (
                "masked",
                format!("sudo systemctl unmask {name} && {enable}"),
            ),
            (false, true, _) => ("disabled", enable),
            (false, false, RunState::Stopped) => {
                ("stopped", format!("sudo systemctl start {name}"))
            }
            (false, false, RunState::Running | RunState::Crashing) => return None,
        };
        let (effect, result) = match self.run {
            RunState::Stopped => (if_stopped, ""),
            RunState::Running | RunState::Crashing => {
                (Effect::Latent, ", and may not start after a reboot")
            }
        };
        Some(effect.because(
            format!("the service {name} is {state} on this machine{result}"),
            format!("run: {command}"),
        ))
    }
}

/// Returns this machine's problems in the order in which they must be fixed.
pub(super) fn problems(facts: &EtcdFacts) -> Vec<EtcdProblem> {
    // Report only the lost IP address: without it the member cannot start, and no other fix would
    // help.
    if let Some(address) = facts.lost_address {
        return vec![of_lost_address(address, facts.member.is_some())];
    }
    let clock = facts
        .certificates
        .iter()
        .find_map(|validity| of_clock(facts.now, *validity));
    let member = facts.member.iter().flat_map(of_member);
    let daemon = facts
        .daemon
        .as_ref()
        .and_then(|unit| unit.problem(Effect::DaemonDown));
    // A wrong source address matters only for an etcd member, because only the peer port checks it
    // against the certificate.
    let source = facts.member.as_ref().and(facts.wrong_source).map(of_source);
    clock
        .into_iter()
        .chain(member)
        .chain(source)
        .chain(daemon)
        .collect()
}

fn of_source(WrongSource { own, to, used }: WrongSource) -> EtcdProblem {
    Effect::Refused.because(
        format!("this machine connects to {to} from {used}, but etcd accepts its new connections only from {own}"),
        format!("remove {used} from this machine, or add `src {own}` to the routes to the other machines; make the change permanent before you restart any machine"),
    )
}

fn of_lost_address(address: IpAddr, has_member: bool) -> EtcdProblem {
    let effect = if has_member {
        Effect::MemberDown
    } else {
        Effect::LockedOut
    };
    effect.because(
        format!(
            "this machine no longer has the IP address {address}, with which it joined the site"
        ),
        "restore that IP address. To use a new one instead, run `vip-elector init --update ca \
         --output renumbered --host NAME=NEW-ADDRESS` (for a witness: --witness) where you keep \
         the ca directory, then run `sudo vip-elector join FILE` with the new files, first here \
         and then on each other machine",
    )
}

fn of_clock(now: SystemTime, Validity { from, until }: Validity) -> Option<EtcdProblem> {
    // Avoid RFC 3339 here, because the status output would convert such a timestamp into an age.
    let date = |time| {
        whole_seconds(&rfc3339(time))
            .replace('T', " ")
            .replace('Z', " UTC")
    };
    if now < from {
        return Some(Effect::LockedOut.because(
            format!("this machine's clock is behind: it shows {}, but the certificates are valid only from {}", date(now), date(from)),
            format!("set the clock: {SET_CLOCK}"),
        ));
    }
    (until < now).then(|| {
        Effect::LockedOut.because(
            format!(
                "this machine's clock shows {}, but the certificates expired on {}",
                date(now),
                date(until)
            ),
            format!("if the clock is wrong, run: {SET_CLOCK}; otherwise {RENEW}"),
        )
    })
}

fn of_member(member: &Member) -> Vec<EtcdProblem> {
    let run = member.unit.run;
    let effect = if run == RunState::Running {
        Effect::Latent
    } else {
        Effect::MemberDown
    };
    let then = if run == RunState::Crashing {
        format!(", then run: {RESTART}")
    } else {
        String::new()
    };
    let is_short = member.free_bytes.is_some_and(|free| free < NEARLY_FULL);
    let disk = (is_short || member.exit_cause == Some(ExitCause::DiskFull)).then(|| {
        let free = member.free_bytes.unwrap_or_default() / MEGABYTE;
        let how = if free > 0 && run != RunState::Crashing { "nearly full" } else { "full" };
        let effect = if run == RunState::Crashing { effect } else { Effect::DiskFills };
        effect.because(
            format!("this machine's disk is {how}: {free} MB free for {DATA}; etcd stops when it runs out of space"),
            format!("{FREE_DISK_SPACE}{then}"),
        )
    });
    let binary = (!member.has_binary).then(|| {
        if let Some(path) = &member.inaccessible_binary {
            return of_inaccessible_binary(path, effect);
        }
        effect.because(
            "the etcd executable is missing on this machine",
            format!("install the same minor version that `etcd --version` prints on the other machines (on Debian: sudo apt install --reinstall etcd-server){then}"),
        )
    });
    let data = match member.data {
        Data::Present => None,
        Data::Missing => Some(effect.because("etcd's data on this machine is missing", REPAIR)),
        Data::WithoutSettings => {
            Some(effect.because("etcd's settings file on this machine is missing", RENEW))
        }
        Data::OfAnotherUser => Some(effect.because(
            "etcd's data on this machine belongs to another user",
            format!("run: sudo chown -R {ETCD}: {DATA} && {RESTART}"),
        )),
    };
    // Do not also report the state of etcd's systemd unit if its data needs a repair, because the
    // repair starts the unit. A masked unit is still reported, since it cannot be started.
    let unit = member
        .unit
        .problem(Effect::MemberDown)
        .filter(|_| data.is_none() || member.unit.is_masked);
    let is_explained = disk.is_some() || binary.is_some() || data.is_some();
    let crash = (run == RunState::Crashing && !is_explained).then(|| of_crash(member));
    [disk, binary, unit, data, crash]
        .into_iter()
        .flatten()
        .collect()
}

pub(super) fn of_inaccessible_binary(path: &Path, effect: Effect) -> EtcdProblem {
    let (word, path) = (shell_word(&path.to_string_lossy()), path.display());
    effect.because(
        format!("the service {ETCD} does not use {path}, because the service's user may not execute it"),
        // Ask the operator to check the version first. While this binary was unusable, the cluster
        // may have moved to an incompatible etcd version.
        format!("if that is the etcd version you want, run `sudo chmod 755 {word}`, and check the directories' permissions with `namei -l {word}`"),
    )
}

fn of_crash(member: &Member) -> EtcdProblem {
    let down = Effect::MemberDown;
    let see_log = format!(
        "find the cause with `sudo journalctl -eu {ETCD}` and fix it; if the data is damaged, then {REPAIR}"
    );
    match &member.exit_cause {
        Some(ExitCause::Damaged | ExitCause::Other(_)) | None if member.is_read_only => down.because(
            format!("this machine's disk is read-only at {DATA}, so etcd cannot run"),
            "check `sudo dmesg` for disk errors; repair or replace the disk, and reboot",
        ),
        Some(ExitCause::Damaged) => down.because("etcd's data on this machine is damaged", REPAIR),
        // Damage can look like a rollback, because etcd mistakes some corruption for a torn write
        // and truncates its WAL there.
        Some(ExitCause::RolledBack) => down.because("etcd's data on this machine is damaged, or was rolled back by a snapshot or a backup", REPAIR),
        Some(ExitCause::Removed) => down.because(
            "this machine was removed from the etcd cluster, or its data predates a repair",
            format!("if no other machine has replaced this one, then {REPAIR}"),
        ),
        Some(ExitCause::TooOld { needed }) => down.because(
            format!("etcd on this machine is too old: the other members require at least {needed}"),
            format!("install etcd {needed} here, as on the other machines, then run: {RESTART}"),
        ),
        Some(ExitCause::UnknownEntry) => down.because(
            "etcd on this machine is too old for data written by a newer member, and panics with \"not implemented\"",
            format!(
                "keep the data; on each machine with this error, {}, then run: {RESTART}",
                member.version.map_or_else(|| "install the next minor version of etcd".to_owned(), |own| own.minor.next().how_to_install())
            ),
        ),
        Some(ExitCause::PortTaken(message)) => down.because(
            format!("another program is using one of etcd's ports on this machine ({message})"),
            format!("find that program with `sudo ss -ltnp` and stop it, then run: {RESTART}"),
        ),
        Some(ExitCause::Other(message)) => down.because(format!("etcd has crashed on this machine with the error: {message}"), see_log),
        Some(ExitCause::DiskFull) | None => down.because("etcd has crashed on this machine", see_log),
    }
}
