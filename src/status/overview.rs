//! Pure: what the page shows of all groups in short, and of one group in full.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use serde::{Serialize, Serializer};
use tokio::sync::watch;
use vip_base::calendar::rfc3339;
use vip_store::history::Move;

use crate::status::RefusedReload;
use crate::status::hosts::{HostChange, Part};
use crate::status::page_context::{PageContext, part_of};
use crate::status::problems::{Problem, Shown, take_problems};
use crate::status::snapshot::Snapshot;
use crate::status::verdict::{State, Verdict};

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
    /// Whether a failover would work.
    pub verdict: Verdict,
    /// Its reasons by fault, the worst first. The verdict keeps only the unrelated notes.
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
    /// Why it could not lead, unless a problem or a note says so.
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
    /// What the summary was made from; `None` before the first one.
    context: Option<PageContext>,
    summary: Arc<Summary>,
    name: String,
}

/// How long a summary lasts at most. Some of what it says depends on the time.
const LASTS: Duration = Duration::from_secs(60);

impl LastSummary {
    /// Returns the current summary and its name.
    pub(super) fn renew(
        &mut self,
        groups: &[watch::Receiver<Snapshot>],
        context: &PageContext,
    ) -> (String, Arc<Summary>) {
        let is_current = self.context.as_ref().is_some_and(|last| {
            context
                .at
                .duration_since(last.at)
                .is_ok_and(|age| age < LASTS)
                && last.words == context.words
                && Arc::ptr_eq(&last.checks, &context.checks)
        });
        let is_as_before = |(last, group): (&watch::Receiver<Snapshot>, _)| {
            last.same_channel(group) && !last.has_changed().unwrap_or(false)
        };
        if !is_current
            || self.groups.len() != groups.len()
            || !self.groups.iter().zip(groups).all(is_as_before)
        {
            (self.groups, self.context) = (groups.to_vec(), Some(context.clone()));
            for group in &mut self.groups {
                group.mark_unchanged();
            }
            self.summary = Arc::new(Summary::of(groups, context));
            let mut hasher = DefaultHasher::new();
            self.summary.hash(&mut hasher);
            self.name = format!("{:016x}", hasher.finish());
        }
        (self.name.clone(), Arc::clone(&self.summary))
    }
}

impl Summary {
    fn of(groups: &[watch::Receiver<Snapshot>], context: &PageContext) -> Self {
        let (mut lines, mut hosts) = (Vec::new(), BTreeMap::new());
        for group in groups.iter().map(watch::Receiver::borrow) {
            if groups.len() > 1 {
                count(&mut hosts, &group, context);
            }
            let verdict = context.verdict(&group);
            lines.push(GroupLine {
                group: group.about.group.clone(),
                lead: Lead::of(&group),
                state: verdict.state,
                problem: verdict.reasons.first().map(Problem::from),
            });
        }
        Self {
            groups: lines,
            hosts: hosts.into_values().collect(),
        }
    }
}

fn shared<S: Serializer>(summary: &Option<Arc<Summary>>, to: S) -> Result<S::Ok, S::Error> {
    summary.as_deref().serialize(to)
}

/// Adds what each host does in a group.
fn count(hosts: &mut BTreeMap<String, HostLine>, group: &Snapshot, context: &PageContext) {
    for (host, seen) in context.hosts(group) {
        let line = hosts.entry(host.to_owned()).or_default();
        host.clone_into(&mut line.host);
        match part_of(seen) {
            Part::Leads => line.leads += 1,
            Part::Ready => line.ready += 1,
            Part::Vouches => line.vouches += 1,
            Part::Drained => line.drained += 1,
            Part::Out => line.out += 1,
        }
        if part_of(seen) == Part::Out && line.why.is_none() {
            line.why = context.why_out(group, host);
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
    pub(super) fn of(group: &Snapshot, context: &PageContext) -> Self {
        let (lead, mut verdict) = (Lead::of(group), context.verdict(group));
        let problems = take_problems(&mut verdict);
        let notes = verdict.notes.iter().map(|note| &note.what);
        let texts = problems.iter().flat_map(Problem::texts).chain(notes);
        let mut shown = Shown(texts.cloned().collect());
        let hosts = context.hosts(group).into_iter().map(|(host, seen)| {
            let part = part_of(seen);
            let (since, longer) = match seen {
                _ if part == Part::Leads && lead.since.is_some() => {
                    (lead.since.clone(), lead.longer)
                }
                Some(seen) => (Some(rfc3339(seen.since)), seen.already),
                None => (None, false),
            };
            let why = context.why_out(group, host).filter(|_| part == Part::Out);
            HostDetails {
                host: host.to_owned(),
                part,
                since,
                longer,
                why: why.filter(|why| !shown.has(why)),
            }
        });
        let hosts = Vec::from_iter(hosts);
        shown
            .0
            .extend(hosts.iter().filter_map(|host| host.why.clone()));
        let mut changes = Vec::from_iter(group.sight.hosts().changes().map(ChangeLine::from));
        // Only the reasons of this host include the output of a check.
        let newest_first = changes.iter_mut().rev();
        for change in newest_first.filter(|change| change.host == group.about.value) {
            change.why = change.why.take().and_then(|why| shown.add_if_new(&why));
        }
        let mut moves = group.moves.all(&group.about.group);
        for moved in moves.iter_mut().flatten().rev() {
            moved.cause = moved.cause.take().map(|cause| shown.add(&cause));
        }
        Self {
            group: group.about.group.clone(),
            here: group.about.value.clone(),
            lead,
            verdict,
            problems,
            hosts,
            changes,
            moves,
        }
    }
}

impl From<&HostChange> for ChangeLine {
    fn from(change: &HostChange) -> Self {
        Self {
            at: rfc3339(change.at),
            host: change.name.to_string(),
            part: change.part,
            already: change.already,
            why: change.why.as_deref().map(str::to_owned),
        }
    }
}
