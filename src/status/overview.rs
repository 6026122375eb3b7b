//! Pure: the data for the status page: a summary of all groups, and the details of one group.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use serde::{Serialize, Serializer};
use tokio::sync::watch;
use vip_base::calendar::rfc3339;
use vip_store::history::Move;

use crate::status::RefusedReload;
use crate::status::hosts::{HostChange, HostState};
use crate::status::page_context::{PageContext, part_of};
use crate::status::problems::{Problem, Shown, take_problems};
use crate::status::snapshot::Snapshot;
use crate::status::verdict::{State, Verdict};

/// The JSON data that the status page displays. Times are in RFC 3339.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Overview {
    /// The daemon's version.
    pub version: &'static str,
    /// When the daemon was started, which is also when its observations of other hosts begin.
    pub started_at: String,
    /// When this response was created.
    pub now: String,
    /// The last reload, if it was refused.
    pub refused_reload: Option<RefusedReload>,
    /// An ID of the current `summary`, like an ETag. A client that sends it back gets the summary
    /// only if it has changed.
    pub list: String,
    /// The summary of all groups. `None` if the client already has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(serialize_with = "shared")]
    pub summary: Option<Arc<Summary>>,
    /// The details of the group that the client has open, or of the only group.
    pub group: Option<Details>,
}

/// The summary of all groups and hosts on the status page.
#[derive(Clone, Debug, Default, Hash, Serialize)]
pub(crate) struct Summary {
    /// The groups in the order of the configuration.
    pub groups: Vec<GroupLine>,
    /// The hosts, sorted by name. Empty if there is only one group.
    pub hosts: Vec<HostLine>,
}

/// One group's row in the summary on the status page.
#[derive(Clone, Debug, Hash, Serialize)]
pub(crate) struct GroupLine {
    /// The group's name, which is its trigger key in the store.
    pub group: String,
    /// Who leads, and since when.
    #[serde(flatten)]
    pub lead: Lead,
    /// The group's verdict: whether a failover would work.
    pub state: State,
    /// The group's most severe problem, if any.
    pub problem: Option<Problem>,
    /// What is wrong with single hosts in this group, each as "HOST: reason". Omits what `problem`
    /// already says.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub host_problems: Vec<String>,
}

/// A group's leader and VIPs, as the status page shows them.
#[derive(Clone, Debug, Hash, Serialize)]
pub(crate) struct Lead {
    /// The leader, as far as this host knows.
    pub leader: Option<String>,
    /// Since when the leader has led.
    pub since: Option<String>,
    /// Whether the leader may have led since before `since`, because it already led when this
    /// daemon started.
    pub longer: bool,
    /// The group's VIPs. Empty unless vip-elector manages them.
    pub addresses: Vec<String>,
    /// Whether this information may be stale, because the store is unreachable.
    pub old: bool,
}

/// One host's row in the summary on the status page, with its roles across all groups.
#[derive(Clone, Debug, Default, Hash, Serialize)]
pub(crate) struct HostLine {
    /// The host's name (its trigger value).
    pub host: String,
    /// The number of groups that the host leads. The following fields count those in which it is a
    /// standby, a witness, drained, or unable to lead.
    pub leads: usize,
    pub ready: usize,
    pub vouches: usize,
    pub drained: usize,
    pub out: usize,
    /// The number of groups that the host leads or could lead, although its health check fails.
    pub failing: usize,
    /// Why the host cannot lead, if that is the same in all groups.
    pub why: Option<String>,
}

/// The details of one group on the status page.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Details {
    /// The group's name, which is its trigger key in the store.
    pub group: String,
    /// Who leads, and since when.
    #[serde(flatten)]
    pub lead: Lead,
    /// The name of the host that serves this page.
    pub here: String,
    /// Whether a failover would work.
    pub verdict: Verdict,
    /// The group's problems, with one item per root cause, the worst first. A minor finding (a
    /// note) with the same cause as a problem is listed under that problem, and removed from
    /// `verdict`.
    pub problems: Vec<Problem>,
    /// The group's hosts, sorted by name.
    pub hosts: Vec<HostDetails>,
    /// The role changes that this daemon has observed since it started, newest last.
    pub changes: Vec<ChangeLine>,
    /// The latest leader changes, newest last. `None` until they have been read from the store.
    pub moves: Option<Vec<Move>>,
}

/// One host's row in the details of a group on the status page.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct HostDetails {
    /// The host's name (its trigger value).
    pub host: String,
    /// The host's role in the group.
    pub part: HostState,
    /// Since when the host has had this role, if known.
    pub since: Option<String>,
    /// True if the host may have had its role for longer than `since` suggests, because `since` is
    /// only when we first observed the role.
    pub longer: bool,
    /// Whether the host leads or could lead, although its health check fails.
    pub failing: bool,
    /// Why the host cannot lead, or why its check fails. `None` if the page already shows that as a
    /// problem or a note.
    pub why: Option<String>,
}

/// An observed change of a host's role, as the status page shows it.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ChangeLine {
    /// When the change was observed.
    pub at: String,
    /// The name of the host whose role changed.
    pub host: String,
    /// The host's new role.
    pub part: HostState,
    /// Whether this is no real change, but the role that the host had when this daemon started.
    pub already: bool,
    /// The reason for the change, if known.
    pub why: Option<String>,
}

/// The cached summary of all groups for the status page.
///
/// Computing the summary for a thousand groups blocks the elections for milliseconds. So it is
/// recomputed only when something has changed.
#[derive(Debug, Default)]
pub(super) struct LastSummary {
    groups: Vec<watch::Receiver<Snapshot>>,
    /// The inputs from which the cached summary was computed. `None` before the first one.
    context: Option<PageContext>,
    summary: Arc<Summary>,
    name: String,
}

/// The maximum age of a cached summary, because parts of it depend on the current time.
const SUMMARY_MAX_AGE: Duration = Duration::from_secs(60);

impl LastSummary {
    /// Returns the ID of the current summary and the summary itself, recomputing them if they are
    /// outdated.
    pub(super) fn renew(
        &mut self,
        groups: &[watch::Receiver<Snapshot>],
        context: &PageContext,
    ) -> (String, Arc<Summary>) {
        let is_current = self.context.as_ref().is_some_and(|last| {
            context
                .at
                .duration_since(last.at)
                .is_ok_and(|age| age < SUMMARY_MAX_AGE)
                && last.host_reasons == context.host_reasons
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
        let mut host_problems = Vec::new();
        for group in groups.iter().map(watch::Receiver::borrow) {
            if groups.len() > 1 {
                host_problems.push(count(&mut hosts, &group, context));
            }
            let verdict = context.verdict(&group);
            lines.push(GroupLine {
                group: group.about.group.clone(),
                lead: Lead::of(&group),
                state: verdict.state,
                problem: verdict.reasons.first().map(Problem::from),
                host_problems: Vec::new(),
            });
        }
        for host in hosts.values_mut().filter(|host| host.out == groups.len()) {
            let mut reasons = host_problems.iter().map(|all| all.get(&host.host));
            let first = reasons.next().flatten();
            host.why = first.filter(|_| reasons.all(|why| why == first)).cloned();
        }
        for (line, problems) in lines.iter_mut().zip(host_problems) {
            let is_shown = |(host, why): &(String, String)| {
                let mut of_group = line.problem.iter();
                of_group.any(|problem| problem.what.contains(host) && problem.what.contains(why))
                    || hosts.get(host).is_some_and(|host| host.why.is_some())
            };
            let new = problems.into_iter().filter(|problem| !is_shown(problem));
            line.host_problems = new.map(|(host, why)| format!("{host}: {why}")).collect();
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

/// Adds each host's role in `group` to the per-host counts in `hosts`. Returns the hosts' problems
/// in this group, by host name.
fn count(
    hosts: &mut BTreeMap<String, HostLine>,
    group: &Snapshot,
    context: &PageContext,
) -> BTreeMap<String, String> {
    let mut problems = BTreeMap::new();
    for (host, seen) in context.hosts(group) {
        let (line, part) = (hosts.entry(host.to_owned()).or_default(), part_of(seen));
        host.clone_into(&mut line.host);
        match part {
            HostState::Leads => line.leads += 1,
            HostState::Ready => line.ready += 1,
            HostState::Vouches => line.vouches += 1,
            HostState::Drained => line.drained += 1,
            HostState::Out => line.out += 1,
        }
        if let Some(why) = context.problem(group, host, part) {
            line.failing += usize::from(part != HostState::Out);
            problems.insert(host.to_owned(), why);
        }
    }
    problems
}

impl Lead {
    fn of(group: &Snapshot) -> Self {
        let leader = group.leader();
        let since = match group.lease() {
            Some(_) => Some((rfc3339(group.since), false)),
            None => leader.and_then(|leader| group.observed_hosts.led_since(leader)),
        };
        let vips = group.about.vips.iter();
        Self {
            leader: leader.map(str::to_owned),
            longer: since.as_ref().is_some_and(|(_, longer)| *longer),
            since: since.map(|(since, _)| since),
            addresses: vips.map(|vip| vip.address.to_string()).collect(),
            old: group.may_be_stale(),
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
                _ if part == HostState::Leads && lead.since.is_some() => {
                    (lead.since.clone(), lead.longer)
                }
                Some(seen) => (Some(rfc3339(seen.since)), seen.already),
                None => (None, false),
            };
            let why = context.problem(group, host, part);
            HostDetails {
                host: host.to_owned(),
                part,
                since,
                longer,
                failing: why.is_some() && part != HostState::Out,
                why: why.filter(|why| !shown.has(why)),
            }
        });
        let hosts = Vec::from_iter(hosts);
        shown
            .0
            .extend(hosts.iter().filter_map(|host| host.why.clone()));
        let mut changes =
            Vec::from_iter(group.observed_hosts.hosts().changes().map(ChangeLine::from));
        // Each role change comes with an explanation, which can quote a health check's whole
        // output. Drop or shorten the explanation if the status page already shows that text. Only
        // this host's own explanations contain such output.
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
