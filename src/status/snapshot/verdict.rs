//! Pure: collects the daemon's inputs for a group's verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use vip_base::lock::lock;
use vip_core::election::call::FailureKind;
use vip_core::election::candidate::{Candidate, GroupRead};
use vip_core::election::health::Health;
use vip_core::election::lock::LockState;
use vip_core::election::status::{Feature, LockDelay, Status, StoreOperation, StoreProblem};
use vip_core::election::target::Blocker;
use vip_core::election::time::Timestamp;
use vip_core::election::voters::UNLISTED_WAIT;
use vip_core::follow::Seen;
use vip_core::vip::leader_watch::Answerer;
use vip_store::text::shell_word;

use super::Snapshot;
use crate::status::checks::Checks;
use crate::status::leader::{Viewer, current_leader};
use crate::status::mistakes::{IF_SAME_NAME, IF_WITHHELD, list, withheld};
use crate::status::reported::Statement;
use crate::status::verdict::State::{AtRisk, Down};
use crate::status::verdict::drift::Settings;
use crate::status::verdict::network::NetworkReport;
use crate::status::verdict::servers::is_refused;
use crate::status::verdict::store::{LAST_ERROR, keep_running};
use crate::status::verdict::stray_vip;
use crate::status::verdict::{
    self, Election, HostReport, Kind, Patroni, Reason, State, VerdictFacts,
};
use crate::status::why::is_excused;
use crate::status::{GroupReport, Role};
use crate::wording;

impl Snapshot {
    /// Returns the group's report for `/status`, including its verdict.
    pub fn report(&self, now: Timestamp) -> GroupReport {
        self.report_with_verdict(now, &self.checks, BTreeMap::new())
    }

    pub(in crate::status) fn state(&self, now: Timestamp) -> State {
        self.report(now).verdict.unwrap_or_default().state
    }

    /// Returns the group's report for `/status`, with a verdict that is computed from `checks`.
    /// `unfit` maps other hosts to the reasons why they cannot lead.
    pub(crate) fn report_with_verdict(
        &self,
        now: Timestamp,
        checks: &Checks,
        mut unfit: BTreeMap<String, Statement>,
    ) -> GroupReport {
        let mut report = self.own_report(now, checks);
        unfit.extend(
            self.public_reason()
                .filter(|_| !self.status.candidate)
                .map(|reason| {
                    (
                        report.value.clone(),
                        Statement::read(&reason.why, &reason.codes),
                    )
                }),
        );
        let election = self.lock.as_ref().zip(self.entries.as_deref());
        let ttl = self.about.lease_params.ttl();
        let patroni = checks.patroni.as_ref().map(|checked| self.patroni(checked));
        let is_chosen = matches!(self.chosen, Some(Seen::Own { .. }));
        let problem = self.status.problem.as_ref().filter(|problem| {
            problem.kind == FailureKind::Unavailable
                || is_refusal(problem)
                || matches!(
                    problem.operation,
                    StoreOperation::Reading | StoreOperation::Watching
                )
        });
        let facts = VerdictFacts {
            leader: if is_chosen {
                Some(&report.value)
            } else {
                patroni
                    .as_ref()
                    .and_then(|patroni| patroni.replica(self.chosen.as_ref()))
                    .or(current_leader(
                        Viewer::Daemon,
                        self.lock.as_ref(),
                        Some(&report),
                    ))
            },
            store_error: problem
                .map(|problem| &problem.message)
                .or(self.without_entries())
                .map(String::as_str),
            election: election.map(|(lock, entries)| Election {
                lock,
                entries,
                unfit: &unfit,
                ttl,
                at: checks.at,
            }),
            patroni: patroni.as_ref(),
            servers: checks
                .servers
                .as_ref()
                .filter(|_| checks.knows_servers(now)),
            ..VerdictFacts::of(Some(&report))
        };
        let mut verdict = verdict::evaluate(&facts);
        // Clear the fields that are not serialized, so that the verdict equals what a client reads
        // from the JSON.
        verdict.replaces_leader = false;
        for reason in verdict.reasons.iter_mut().chain(&mut verdict.notes) {
            reason.postponed = None;
        }
        report.verdict = Some(verdict);
        report
    }

    /// Returns the error, if any, that keeps this host from accessing the store keys in which hosts
    /// register as candidates, such as `<trigger key>/candidates/HOST`.
    fn without_entries(&self) -> Option<&String> {
        self.status.lost.get(&Feature::Candidates)
    }

    fn patroni(&self, checked: &Patroni) -> Patroni {
        let patroni = Patroni {
            name: self.about.value.clone(),
            ..checked.clone()
        };
        patroni.with_choice(self.chosen.as_ref())
    }

    /// Returns the latest network reports of the other hosts, by host name.
    pub(crate) fn network_reports(&self) -> &BTreeMap<String, NetworkReport> {
        &self.network_reports
    }

    pub(super) fn parse_network_reports(
        &self,
        entries: &GroupRead,
    ) -> BTreeMap<String, NetworkReport> {
        let all = entries.reports.iter();
        let read = |content| serde_json::from_slice::<HostReport>(content).ok()?.network;
        all.filter(|(host, _)| *host != self.about.value)
            .filter_map(|(host, content)| Some((host.clone(), read(content)?)))
            .collect()
    }

    /// Returns the VIPs that are configured on this host but not on the leader, as while a new VIP
    /// is rolled out. The result is empty if the leader lists none of this host's VIPs, because
    /// that is inconclusive.
    pub(crate) fn unknown_to_leader(&self) -> Vec<IpAddr> {
        let Some(entries) = &self.entries else {
            return Vec::new();
        };
        let named = match &self.status.holder {
            Some(leader) => entries.vips.of(&leader.session),
            None => entries.vips.of_list.clone(),
        };
        let own = self.about.vips.iter().map(|vip| vip.address);
        let (common, mut rest): (Vec<_>, Vec<_>) = own.partition(|vip| named.contains(vip));
        rest.retain(|_| !common.is_empty());
        rest
    }

    /// Returns whether this host faces a long wait before it may take over, because the previous
    /// leader has lost its lock but may still serve the VIP.
    ///
    /// Returns false if a takeover is imminent, or if this host is itself extending that leader's
    /// lease. `status` is newer than `self.status`, and is about to replace it.
    pub(crate) fn waits_for_lost_leader(&self, status: &Status) -> bool {
        let terms = &self.about.lease_params;
        let is_guarded = matches!(self.lock, Some(LockState::Abandoned { list: Some(_), .. }));
        match status.lock_delay {
            Some(LockDelay::Unlisted(until)) => {
                self.loop_ran_at + terms.ttl() + terms.lock_delay() < until
            }
            Some(LockDelay::Until(_) | LockDelay::Refused) => false,
            None => {
                let is_barred = status.pause.iter().any(|pause| pause.bars_this_host);
                is_guarded && (!status.candidate || is_barred) && status.vouches_for.is_none()
            }
        }
    }

    /// Returns whether this host should test its network path to `host`: a standby tests the
    /// leader, and the leader tests each standby. Always false while this host has a problem with
    /// the store.
    pub(crate) fn is_counterpart(&self, host: &str) -> bool {
        let is_standby =
            self.role == Role::Leader && self.ready.iter().any(|(name, _)| name == host);
        self.status.problem.is_none() && (is_standby || self.leader() == Some(host))
    }

    /// Returns the VIP if vip-manager has left it on this host. Checks again that another host
    /// leads, because the leader may have changed since `checks` was updated.
    pub(super) fn stray_vip(&self, checks: &Checks) -> Option<IpAddr> {
        let vip = checks.stray_vips.get(&self.about.group)?;
        self.is_led_elsewhere().then_some(*vip)
    }

    pub(super) fn own_report(&self, now: Timestamp, checks: &Checks) -> GroupReport {
        let mut report = self.plain_report(now);
        let machine = checks.machine.map(|id| id.to_string());
        let same_name_entry = machine.as_deref().and_then(|own| self.same_name_entry(own));
        report.twin = report
            .twin
            .or_else(|| Some(same_name_entry?.contact?.address));
        let (host, leads) = (&report.value, self.role == Role::Leader);
        let mut reasons = self.of_host(now, checks);
        let unlisted = checks.unlisted.iter().map(|server| {
            format!(
                "etcd on {server}, which is missing from dcs-endpoints on {host} (run `sudo \
                vip-elector join` on {host} with its latest join file)"
            )
        });
        let mut unchecked = Vec::from_iter(unlisted.chain(checks.unchecked.iter().cloned()));
        let mut notes = checks.unread_files.clone();
        self.evaluate_hooks(checks, &mut reasons, &mut notes, &mut unchecked);
        if leads && !reasons.iter().any(|reason| reason.is(Kind::Route)) {
            let refused = lock(&self.about.address_counters.refused_routes);
            let remedy = "fix `routes`, or that host's network configuration";
            let reason = |what| AtRisk.because(Kind::Route, what, remedy);
            reasons.extend(refused.values().map(reason));
        }
        if same_name_entry.is_some() && report.twin.is_none() {
            let what = "another machine uses the same name";
            reasons.push(AtRisk.because(Kind::SameName, what, IF_SAME_NAME));
        }
        reasons.extend(checks.of_settings.iter().chain(&checks.of_files).cloned());
        // Prefix each problem with this host's name, except those about a server's certificate. All
        // hosts report those in the same words, so that the duplicates can be merged.
        for reason in reasons
            .iter_mut()
            .filter(|reason| !checks.of_servers.contains(reason))
        {
            reason.what = format!("{host}: {}", reason.what);
        }
        reasons.extend(self.of_store_notice(now));
        if self.about.vips.is_empty() && checks.patroni.is_none() && self.status.candidate {
            unchecked.push(
                "whether vip-manager (or whatever else follows the trigger key) works on each host"
                    .to_owned(),
            );
        }
        // A host that only supports the group's leader does not check the group's network.
        let is_witness = checks
            .settings
            .get(&report.group)
            .is_some_and(Settings::is_of_witness);
        let network = checks.network.as_ref().filter(|_| !is_witness).map(|all| {
            all.get(&report.group)
                .cloned()
                .unwrap_or_else(NetworkReport::pending)
        });
        let failing = match &self.status.health {
            Health::Failing { reason, .. } => Some(verdict::line(reason.for_group())),
            Health::Bad(reason) if is_excused(&self.status) => {
                Some(verdict::line(reason.for_group()))
            }
            Health::Unknown | Health::Good | Health::Bad(_) | Health::Stale | Health::Drained => {
                None
            }
        };
        report.host_report = Some(HostReport {
            session: report.session.clone().unwrap_or_default(),
            at: None,
            leads,
            machine,
            settings: checks.settings.get(&report.group).cloned(),
            server: checks.own_server.clone(),
            links: checks.links.clone(),
            lasting: checks.persistent_codes.clone(),
            server_faults: checks
                .server_faults
                .clone()
                .filter(|_| checks.knows_servers(now)),
            beside_raft_leader: report.beside_raft_leader,
            reasons,
            unchecked,
            failing,
            not_leading: None,
            notes,
            hooks: self.hook_report(checks),
            warning: checks.warnings.get(&report.group).cloned(),
            address_answers: self.status.address_answers == Some(true)
                && network
                    .as_ref()
                    .map_or(checks.patroni.is_some(), |network| {
                        network.answered_by == Answerer::Host
                    }),
            passes_checks: self.passes_checks && report.healthy != Some(true),
            dead_link: (self.dead_link().filter(|_| !checks.has_link_to_store))
                .or_else(|| checks.dead_link.clone()),
            longest_pause_ms: u64::try_from(self.stalls.longest().as_millis())
                .ok()
                .filter(|ms| *ms > 0),
            network,
            removed: lock(&self.others).removed().to_vec(),
            waits_for_new_addresses: self.waits_for_new_addresses,
            companion: checks
                .companions
                .get(&report.group)
                .map(|found| found.report.clone()),
        });
        report
    }

    /// Returns the VIPs' interface if it is down or has no carrier. If the VIPs are on several
    /// interfaces, the election does not know which one that is, so all are named.
    fn dead_link(&self) -> Option<String> {
        let is_down =
            self.status.blocker == Some(Blocker::InterfaceDown) && !self.status.was_blocked;
        let vips = self.about.vips.iter().filter(|_| is_down);
        let names = BTreeSet::from_iter(vips.map(|vip| vip.interface.as_str()));
        (!names.is_empty()).then(|| Vec::from_iter(names).join(" or "))
    }

    /// Returns this host's problems with the store and with its VIPs.
    fn of_host(&self, now: Timestamp, checks: &Checks) -> Vec<Reason> {
        let leads = self.role == Role::Leader;
        let mut reasons = Vec::from_iter(self.stray_vip(checks).map(stray_vip::reason));
        reasons.extend(self.of_store(now, checks));
        let of_group = checks
            .of_groups
            .get(&self.about.group)
            .into_iter()
            .flatten();
        let of_group = of_group.filter(|reason| leads || !reason.is(Kind::NoAddress));
        reasons.extend(of_group.chain(&checks.reasons).cloned());
        for vip in self.about.vips.iter().filter(|_| leads) {
            let (address, interface) = (vip.address, shell_word(&vip.interface));
            if let Some(occupant) = self.withholds(address) {
                let what = withheld(address, occupant);
                reasons.push(Down.because(Kind::NoAddress, what, IF_WITHHELD));
            }
            if let Some(prefix) = lock(&self.about.address_counters.copies).get(&address) {
                reasons.push(AtRisk.because(
                    Kind::ByHand,
                    format!(
                        "{address} was also added on the leader manually or by another \
                        program, so no other host can take over"
                    ),
                    format!(
                        "run on the leader: sudo ip address del {address}/{prefix} dev {interface}"
                    ),
                ));
            }
        }
        reasons.extend(self.of_new_addresses(now));
        reasons
    }

    /// Looks for another machine that uses this host's name, and returns its registration as a
    /// candidate or witness.
    ///
    /// This compares machine IDs. The election has its own check, which compares the hosts' UDP
    /// addresses for heartbeats, but that misses a host without such an address. For example, a
    /// config file copied from another host may still have that host's IP in `peer-listen`.
    fn same_name_entry(&self, own_machine: &str) -> Option<&Candidate> {
        let (entries, name) = (self.entries.as_deref()?, &self.about.value);
        let mut live = entries.candidates.iter().chain(&entries.witnesses);
        live.find(|entry| {
            if entry.value != *name || self.status.session.as_ref() == Some(&entry.session) {
                return false;
            }
            // A host with vouching disabled leaves its machine ID out of its registration. In that
            // case, take the ID from the status report that the same session has written.
            let machine = entry.machine.map(|id| id.to_string()).or_else(|| {
                let report = HostReport::stored(entries, name)?;
                report
                    .machine
                    .filter(|_| report.session == entry.session.as_str())
            });
            machine.is_some_and(|machine| machine != own_machine)
        })
    }

    /// Reports a problem if a newly configured VIP is not up yet, because this host is still
    /// checking that no other machine uses it.
    fn of_new_addresses(&self, now: Timestamp) -> Option<Reason> {
        let new = lock(&self.others).new_addresses().clone();
        let mut awaited = new.awaited;
        awaited.retain(|vip| !self.holds(*vip));
        let what = format!("{} is new to the group", list(&awaited));
        let silence = new
            .silent_since
            .map_or(Duration::ZERO, |start| now.since(start));
        // Round the remaining time to 10 s, because every change of the text causes a write to the
        // store.
        let left = new.needed_silence.saturating_sub(silence).as_secs() / 10 * 10 + 10;
        let force = format!(
            "`sudo vip-elector failover --force {}` on {}",
            shell_word(&self.about.group),
            self.about.value
        );
        let (what, remedy) = match (new.occupant, new.silent_since) {
            (Some(occupant), None) => (
                format!("{what}, and {occupant}"),
                format!(
                    "fix the configuration file; or remove the VIP from that machine, then wait \
                     about {left} s or run {force}"
                ),
            ),
            (Some(occupant), Some(_)) => (
                format!(
                    "{what}, and {occupant}; that machine no longer responds but may be \
                     rebooting, so waiting about {left} s more"
                ),
                format!(
                    "if that machine has released the VIP permanently, end the wait with {force}"
                ),
            ),
            (None, _) => (
                format!("{what}; checking that no other machine uses it"),
                "check again in a few seconds".to_owned(),
            ),
        };
        (!awaited.is_empty()).then(|| AtRisk.because(Kind::NewAddress, what, remedy))
    }

    /// Returns the problems that this daemon has in accessing the store.
    fn of_store(&self, now: Timestamp, checks: &Checks) -> Vec<Reason> {
        let (store, problem) = (wording::store(), self.status.problem.as_ref());
        let refusal = problem
            .filter(|problem| is_refusal(problem))
            .map(|problem| &problem.message);
        let refusal = refusal
            .or(self.without_entries())
            .or(self.failed.as_ref())
            .or(checks.refusal.as_ref())
            .map(|why| {
                let remedy = format!(
                    "fix the cause, usually the daemon's {} or certificate; if the \
                error persists, run `vip-elector-renew` on that host, or restart the daemon",
                    store.account
                );
                AtRisk.because(Kind::StoreTrouble, why, remedy)
            });
        let silence = problem
            .filter(|problem| problem.kind == FailureKind::Unavailable && !is_refusal(problem))
            .map(|problem| &problem.message);
        let left = UNLISTED_WAIT.saturating_sub(now.since(self.confirmed_at));
        let minutes = left.as_secs().div_ceil(60);
        let silence = match self
            .voters()
            .filter(|_| self.relies_on_voters() && checks.patroni.is_none())
        {
            Some([]) => Some(format!(
                "the leader has no voters and releases the VIP within {minutes} min; if it fails \
                 before then, the other hosts wait 10 minutes"
            )),
            Some(voters) => Some(format!(
                "{} does not confirm the lock; keeping the VIP for up to {minutes} min, as long as \
                 the leader can reach {}{}",
                store.title,
                voters.join(", "),
                silence
                    .map(|message| format!("{LAST_ERROR}{message}"))
                    .unwrap_or_default()
            )),
            None => silence.cloned(),
        };
        let silence = silence
            .map(|what| AtRisk.because(Kind::StoreSilent, what, keep_running(wording::store())));
        let reasons = refusal.into_iter().chain(silence);
        reasons
            .map(|reason| reason.if_lost(self.leader()))
            .collect()
    }
}

fn is_refusal(problem: &StoreProblem) -> bool {
    is_refused(problem.kind, &problem.causes)
}
