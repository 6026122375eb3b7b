//! Driver: implements `switchover`, which asks the leaders to hand over, waits until they have, and
//! prints the result.

mod inherit;

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;
use vip_store::admin::Admin;
use vip_store::text::shell_word;

use super::group::inspect::REQUEST_TIMEOUT;
use super::group::view::{GroupView, groups_where};
use super::handovers::succession::Succession;
use super::handovers::{HandoverError, Outcome};
use super::pick::listed;
use super::render::reasons::Reasons;
use super::wait::{READY_TIMEOUT, until};
use super::{Error, MAX_LISTED_GROUPS, Operator, refuse, text};
use crate::config::Group;
use crate::status::reported::Reported;

impl<S: Admin> Operator<'_, S> {
    /// Moves `groups` to the host `to`, or prepares that host to take the VIPs over from another
    /// program such as keepalived. Returns whether this succeeded for all groups. `views` is the
    /// current state of `groups`.
    ///
    /// Unless the operator has named the groups (`is_named`), those of which `to` is a witness stay
    /// where they are.
    pub(super) async fn switch_or_inherit(
        &self,
        groups: &[Arc<Group>],
        mut views: Vec<GroupView>,
        to: Option<&String>,
        is_named: bool,
    ) -> Result<bool, Error> {
        let (total, mut groups) = (groups.len(), groups.to_vec());
        if let Some(to) = to.filter(|_| !is_named) {
            let is_witness = |view: &GroupView| refuse::is_witness(view, to);
            let skipped = groups_where(&views, |view| is_witness(view));
            if !skipped.is_empty() {
                if skipped.len() == total {
                    return Err(Error::Witness(refuse::witness_cannot_lead(to)));
                }
                let names = listed(&skipped, MAX_LISTED_GROUPS);
                self.print_line(&format!("skipped {names}, of which {to} is a witness"));
            }
            groups.retain(|group| !skipped.contains(&group.name()));
            views.retain(|view| !is_witness(view));
        }
        let groups = &groups;
        if let Some(to) = to {
            views = self.views_once_started(groups, views, to).await?;
            if self.inherit(groups, &views, to).await? {
                return Ok(true);
            }
        }
        let done = self
            .switch_over(groups, views, to.map(String::as_str))
            .await;
        let done = match done {
            Err(Error::AlreadyLeads(what)) if total > 1 => {
                self.print_line(&what);
                Ok(true)
            }
            done => done,
        };
        let is_group = |name: &&String| self.select_groups(std::slice::from_ref(name)).is_ok();
        if let Some(group) = to.filter(is_group)
            && !matches!(done, Ok(true))
        {
            self.print_line(&format!(
                "{group} is a group, not a host; name the new leader first: vip-elector switchover HOST {}",
                shell_word(group)
            ));
        }
        done
    }

    /// Carries out the switchover, and returns whether it succeeded for all groups. With a single
    /// group, a failure is returned as an error instead.
    async fn switch_over(
        &self,
        groups: &[Arc<Group>],
        views: Vec<GroupView>,
        to: Option<&str>,
    ) -> Result<bool, Error> {
        let began = Instant::now();
        let views = self.ready(groups, views, to).await?;
        if let [view] = views.as_slice() {
            let checked = refuse::switchover(view, &view.group, to);
            checked.map_err(|why| match to.is_some() && view.leader.as_deref() == to {
                true => Error::AlreadyLeads(why.to_string()),
                false => Error::Refused(why.to_string()),
            })?;
            let one = Succession::new(view, to);
            let whom = to.unwrap_or("the best standby");
            let requested = format!(
                "{}: requested a handover from {} to {whom}",
                one.group, one.from
            );
            for (one, outcome) in self.hand_over(vec![one], Some(&requested)).await? {
                self.report_only(groups, view, &one, outcome).await?;
                self.wait_for_voters([&one]).await;
            }
            return Ok(true);
        }
        let (mut wanted, mut outcomes, mut led) = (Vec::new(), Vec::new(), 0);
        for view in &views {
            let one = Succession::new(view, to);
            match refuse::switchover(view, "the group", to) {
                Ok(()) => wanted.push(one),
                Err(_) if to.is_some() && view.leader.as_deref() == to => led += 1,
                Err(why) => outcomes.push((one, Err(HandoverError::Refused(why)))),
            }
        }
        outcomes.extend(self.hand_over(wanted, None).await?);
        if let Some(to) = to.filter(|_| led > 0) {
            self.print_line(&format!("{to} already leads {}", text::groups(led)));
        }
        Ok(self.finish(&outcomes, began).await)
    }

    /// Returns the state of the groups, which is `views` at first. Waits briefly if the target host
    /// cannot take over yet but may soon, for example because its daemon has just started.
    async fn ready(
        &self,
        groups: &[Arc<Group>],
        views: Vec<GroupView>,
        to: Option<&str>,
    ) -> Result<Vec<GroupView>, Error> {
        let passing = |views: &[GroupView]| {
            // Count the groups in which the switchover is not possible yet, but may be soon. That
            // includes a group that does not list the target host, if another group does. The
            // host's daemon is then evidently running, and may be about to register in this group
            // too.
            let shows = |view: &GroupView| to.is_none_or(|to| view.host(to).is_some());
            let is_there = views.iter().any(shows);
            let refused = views
                .iter()
                .filter(|view| refuse::switchover(view, &view.group, to).is_err());
            refused
                .filter(|view| is_there && !shows(view) || refuse::is_temporary(view, to))
                .count()
        };
        let mut known = Some(views);
        let poll = async || {
            let views = self.known_or_read(groups, known.take()).await?;
            if let Some(to) = to {
                // A host that has repeatedly failed to keep the VIP lets others lead for a while (a
                // hold-down). An explicit switchover to that host overrides this: rewriting its
                // `hosts/` key makes its daemon end the hold-down.
                let is_pausing = |view: &&GroupView| {
                    view.host(to)
                        .is_some_and(|host| host.states.contains(&Reported::HoldDown))
                };
                let pausing = groups_where(&views, is_pausing);
                self.store().enrol(&pausing, to, REQUEST_TIMEOUT).await?;
            }
            Ok((passing(&views), views))
        };
        Ok(until(READY_TIMEOUT, poll).await?)
    }

    /// Prints the result of a switchover of a single group, or returns the reason for its failure.
    /// `before` is the group's state before the switchover.
    async fn report_only(
        &self,
        groups: &[Arc<Group>],
        before: &GroupView,
        one: &Succession,
        outcome: Result<String, HandoverError>,
    ) -> Result<(), Error> {
        let (name, leader) = (&one.group, &one.from);
        if let Ok(new) | Err(HandoverError::OtherLeader { leader: new, .. }) = &outcome {
            self.print_line(&format!("{name}: {}", one.leads_now(new)));
            let priority = |host: &str| before.host(host)?.priority;
            if priority(new).is_some_and(|new| priority(leader) > Some(new)) {
                self.print_line(&format!("{name}: {leader} has a higher priority, so preempt or reclaim-after would move the VIP back; drain {leader} to prevent that"));
            }
        }
        match outcome {
            Ok(_) => Ok(()),
            Err(HandoverError::StoreUnreachable(message)) => Err(Error::Unreachable(message)),
            Err(why @ HandoverError::Ignored) => {
                let state = match self.views(groups).await {
                    Ok(views) => views.iter().map(|view| view.remarks.join("; ")).collect(),
                    Err(failure) => failure.message,
                };
                Err(Error::Refused(format!("{name}: {why} ({state})")))
            }
            Err(why) => Err(Error::Refused(format!("{name}: {why}"))),
        }
    }

    /// Prints the `outcomes` of several groups, and waits until the new leaders have voters. Returns
    /// whether all moves have succeeded.
    pub(super) async fn finish(&self, outcomes: &[Outcome], began: Instant) -> bool {
        let has_worked = self.report(outcomes, began);
        self.wait_for_voters(outcomes.iter().map(|(one, _)| one))
            .await;
        has_worked
    }

    /// Prints how many groups moved between each pair of hosts, and which moves failed. Returns
    /// whether all succeeded.
    fn report(&self, outcomes: &[Outcome], began: Instant) -> bool {
        let mut moved: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
        let mut failed = Reasons::new();
        for (one, outcome) in outcomes {
            match outcome {
                Ok(new) => moved.entry((&one.from, new)).or_default().push(&one.group),
                Err(why) => failed.add(&one.group, why.clone()),
            }
        }
        let count: usize = moved.values().map(Vec::len).sum();
        if count > 0 {
            let (groups, time) = (text::groups(count), began.elapsed().as_secs_f64());
            self.print_line(&format!("moved {groups} in {time:.2} s"));
        }
        for ((from, to), groups) in &moved {
            let (count, named) = (
                text::groups(groups.len()),
                listed(groups, MAX_LISTED_GROUPS),
            );
            self.print_line(&format!("  {from} -> {to}  {count}: {named}"));
        }
        if !failed.is_empty() {
            let kept = text::groups(outcomes.len() - count);
            let why = failed.show();
            self.print_line(&format!(
                "the switchover failed for {kept}:\n{}",
                why.trim_end()
            ));
        }
        failed.is_empty()
    }
}
