//! Pure: what the page shows of all groups in short, and of one group in full.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Serialize, Serializer};
use tokio::sync::watch;
use vip_base::calendar::rfc3339;
use vip_core::election::time::Timestamp;
use vip_store::history::Move;

use crate::status::checks::Checks;
use crate::status::hosts::Part;
use crate::status::problems::{Now, Problem, all_hosts, verdict, why_out};
use crate::status::snapshot::Snapshot;
use crate::status::verdict::{State, Verdict};
use crate::status::words::ReasonsByHost;
use crate::status::{Address, RefusedReload};

/// What the page shows. Times are in RFC 3339.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Overview {
    /// The daemon's version.
    pub version: &'static str,
    /// When the daemon was started, and with it everything that it has seen.
    pub started_at: String,
    /// The time of the answer.
    pub now: String,
    /// The last reload, if it was refused.
    pub refused_reload: Option<RefusedReload>,
    /// The name of this state of `summary`. A client that sends it gets the summary only when it has changed.
    pub list: String,
    /// All groups in short.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(serialize_with = "shared")]
    pub summary: Option<Arc<Summary>>,
    /// The group that the client has open, or the only one.
    pub group: Option<Details>,
}

/// All groups in short.
#[derive(Clone, Debug, Default, Hash, Serialize)]
pub(crate) struct Summary {
    /// The groups in the order of the configuration.
    pub groups: Vec<GroupLine>,
    /// The hosts by name. Empty if there is only one group.
    pub hosts: Vec<HostLine>,
}

/// A group in short.
#[derive(Clone, Debug, Hash, Serialize)]
pub(crate) struct GroupLine {
    /// The trigger key.
    pub group: String,
    /// Who leads, and since when.
    #[serde(flatten)]
    pub lead: Lead,
    /// Its verdict.
    pub state: State,
    /// The worst that is wrong.
    pub problem: Option<Problem>,
}

/// Who leads a group.
#[derive(Clone, Debug, Hash, Serialize)]
pub(crate) struct Lead {
    /// The leader, as far as this host knows.
    pub leader: Option<String>,
    /// Since when it leads.
    pub since: Option<String>,
    /// Whether it may have led for longer: it did already when this daemon was started.
    pub longer: bool,
    /// The virtual IPs, where this program manages them.
    pub addresses: Vec<String>,
    /// Whether all of this may be old, because Consul does not answer.
    pub old: bool,
}

/// What a host does in all groups.
#[derive(Clone, Debug, Default, Hash, Serialize)]
pub(crate) struct HostLine {
    /// Its trigger value.
    pub host: String,
    /// In how many groups it leads, could lead next, vouches, is drained, and could not lead.
    pub leads: usize,
    pub ready: usize,
    pub vouches: usize,
    pub drained: usize,
    pub out: usize,
    /// Why it could not lead in the first of these groups.
    pub why: Option<String>,
}

/// A group in full.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Details {
    /// The trigger key.
    pub group: String,
    /// Who leads, and since when.
    #[serde(flatten)]
    pub lead: Lead,
    /// The name of the host that answers.
    pub here: String,
    /// The virtual IPs with their interfaces on this host.
    pub interfaces: Vec<Address>,
    /// Whether a failover would work.
    pub verdict: Verdict,
    /// Its reasons in short, the worst first.
    pub problems: Vec<Problem>,
    /// The hosts by name.
    pub hosts: Vec<HostDetails>,
    /// What this daemon has seen since it was started, newest last.
    pub changes: Vec<ChangeLine>,
    /// The last moves, newest last; `None` until they have been read.
    pub moves: Option<Vec<Move>>,
}

/// A host in a group.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct HostDetails {
    /// Its trigger value.
    pub host: String,
    /// What it does.
    pub part: Part,
    /// Since when.
    pub since: Option<String>,
    /// Whether that may have been so for longer.
    pub longer: bool,
    /// Why it could not lead.
    pub why: Option<String>,
}

/// A change that this daemon has seen.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ChangeLine {
    /// When it was seen.
    pub at: String,
    /// The host.
    pub host: String,
    /// What the host does since then.
    pub part: Part,
    /// Whether it did that already when this daemon was started.
    pub already: bool,
    /// Why, if that is known.
    pub why: Option<String>,
}

/// The last summary. To make one of a thousand groups takes milliseconds, for which the elections wait, so it
/// is only made anew when something has changed.
#[derive(Debug, Default)]
pub(super) struct LastSummary {
    groups: Vec<watch::Receiver<Snapshot>>,
    words: Option<Arc<ReasonsByHost>>,
    checks: Arc<Checks>,
    made_at: Option<SystemTime>,
    summary: Arc<Summary>,
    name: String,
}

/// How long a summary lasts at most. Some of what it says depends on the time.
const LASTS: Duration = Duration::from_secs(60);

impl LastSummary {
    fn renew(
        &mut self,
        groups: &[watch::Receiver<Snapshot>],
        (words, checks): (Option<&Arc<ReasonsByHost>>, &Arc<Checks>),
        (at, clock): (SystemTime, Timestamp),
    ) {
        let age = self
            .made_at
            .and_then(|made_at| at.duration_since(made_at).ok());
        let is_as_before = |(last, group): (&watch::Receiver<Snapshot>, _)| {
            last.same_channel(group) && !last.has_changed().unwrap_or(false)
        };
        if age.is_some_and(|age| age < LASTS)
            && self.words.as_ref() == words
            && Arc::ptr_eq(&self.checks, checks)
            && self.groups.len() == groups.len()
            && self.groups.iter().zip(groups).all(is_as_before)
        {
            return;
        }
        self.groups = groups.to_vec();
        for group in &mut self.groups {
            group.mark_unchanged();
        }
        (self.words, self.checks) = (words.cloned(), Arc::clone(checks));
        self.made_at = Some(at);
        let words = words.map(Arc::as_ref);
        self.summary = Arc::new(Summary::of(
            groups,
            Now {
                words,
                checks,
                at,
                clock,
            },
        ));
        let mut hasher = DefaultHasher::new();
        self.summary.hash(&mut hasher);
        self.name = format!("{:016x}", hasher.finish());
    }
}

impl Overview {
    /// Describes the groups. `times` are when the daemon was started, and now, on both clocks.
    pub(super) fn of(
        groups: &[watch::Receiver<Snapshot>],
        (words, checks): (Option<&Arc<ReasonsByHost>>, &Arc<Checks>),
        times: (SystemTime, SystemTime, Timestamp),
        last: &mut LastSummary,
        list: Option<&str>,
        open: Option<&str>,
    ) -> Self {
        let (started_at, at, clock) = times;
        last.renew(groups, (words, checks), (at, clock));
        let (name, summary) = (last.name.clone(), Arc::clone(&last.summary));
        let words = words.map(Arc::as_ref);
        let now = Now {
            words,
            checks,
            at,
            clock,
        };
        let is_open = |group: &Snapshot| match open {
            Some(open) => group.about.group == open,
            None => groups.len() == 1,
        };
        let mut all = groups.iter().map(watch::Receiver::borrow);
        let group = all.find(|group| is_open(group));
        Self {
            version: env!("CARGO_PKG_VERSION"),
            started_at: rfc3339(started_at),
            now: rfc3339(at),
            refused_reload: None,
            summary: (list != Some(name.as_str())).then_some(summary),
            list: name,
            group: group.map(|group| Details::of(&group, now)),
        }
    }
}

impl Summary {
    fn of(groups: &[watch::Receiver<Snapshot>], now: Now<'_>) -> Self {
        let mut hosts = BTreeMap::new();
        if groups.len() > 1 {
            for group in groups {
                count(&mut hosts, &group.borrow(), now);
            }
        }
        let line = |group: &Snapshot| {
            let verdict = verdict(group, now);
            GroupLine {
                group: group.about.group.clone(),
                lead: Lead::of(group),
                state: verdict.state,
                problem: verdict.reasons.first().map(Problem::from),
            }
        };
        Self {
            groups: groups.iter().map(|group| line(&group.borrow())).collect(),
            hosts: hosts.values().cloned().collect(),
        }
    }
}

fn shared<S: Serializer>(summary: &Option<Arc<Summary>>, to: S) -> Result<S::Ok, S::Error> {
    summary.as_deref().serialize(to)
}

/// Adds what each host does in a group.
fn count(hosts: &mut BTreeMap<String, HostLine>, group: &Snapshot, now: Now<'_>) {
    for one in all_hosts(group, now) {
        if !hosts.contains_key(one.host) {
            let line = HostLine {
                host: one.host.to_owned(),
                ..HostLine::default()
            };
            hosts.insert(one.host.to_owned(), line);
        }
        let Some(line) = hosts.get_mut(one.host) else {
            continue;
        };
        match one.part {
            Part::Leads => line.leads += 1,
            Part::Ready => line.ready += 1,
            Part::Vouches => line.vouches += 1,
            Part::Drained => line.drained += 1,
            Part::Out => line.out += 1,
        }
        if one.part == Part::Out && line.why.is_none() {
            line.why = why_out(group, one.host, now);
        }
    }
}

impl Lead {
    fn of(group: &Snapshot) -> Self {
        let leader = group.leader();
        let since = match group.lease() {
            Some(_) => Some((rfc3339(group.since), false)),
            None => leader.and_then(|leader| group.sight.led_since(leader)),
        };
        let vips = group.about.vips.iter();
        Self {
            leader: leader.map(str::to_owned),
            longer: since.as_ref().is_some_and(|(_, longer)| *longer),
            since: since.map(|(since, _)| since),
            addresses: vips.map(|vip| vip.address.to_string()).collect(),
            old: group.may_be_old(),
        }
    }
}

impl Details {
    fn of(group: &Snapshot, now: Now<'_>) -> Self {
        let (lead, verdict) = (Lead::of(group), verdict(group, now));
        let hosts = all_hosts(group, now).into_iter().map(|one| {
            let leads = one.part == Part::Leads;
            let since = one.seen.map(|seen| (rfc3339(seen.since), seen.already));
            let since = match &lead.since {
                Some(since) if leads => Some((since.clone(), lead.longer)),
                Some(_) | None => since,
            };
            HostDetails {
                host: one.host.to_owned(),
                part: one.part,
                longer: since.as_ref().is_some_and(|(_, longer)| *longer),
                since: since.map(|(since, _)| since),
                why: match one.part {
                    Part::Out => why_out(group, one.host, now),
                    Part::Leads | Part::Ready | Part::Vouches | Part::Drained => None,
                },
            }
        });
        let changes = group.sight.hosts().changes().map(|change| ChangeLine {
            at: rfc3339(change.at),
            host: change.name.to_string(),
            part: change.part,
            already: change.already,
            why: change.why.as_deref().map(str::to_owned),
        });
        Self {
            group: group.about.group.clone(),
            here: group.about.value.clone(),
            interfaces: group.addresses().collect(),
            problems: verdict.reasons.iter().map(Problem::from).collect(),
            verdict,
            hosts: hosts.collect(),
            changes: changes.collect(),
            moves: group.moves.all(&group.about.group),
            lead,
        }
    }
}
