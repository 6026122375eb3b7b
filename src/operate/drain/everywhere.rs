//! Driver: keeps a host from leading any of many groups until an operator lets it lead again.
//!
//! One key drains a host in all its groups. Where a daemon does not know that key, or the token may not
//! write it, each group gets a key of its own.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use vip_core::election::call::FailureKind;
use vip_core::election::lock::LockState;
use vip_store::admin::{Admin, GroupState, Note};

use super::DRAIN_TIMEOUT;
use crate::operate::group::inspect::PATIENCE;
use crate::operate::group::view::{GroupView, HostView};
use crate::operate::handovers::pause;
use crate::operate::pick::listed;
use crate::operate::render::reasons::{Quoted, Reasons};
use crate::operate::{Error, NAMED, Operator, refuse, text};
use crate::wording;

/// How long no daemon has to follow the key that drains a host in all groups, before each group gets a key
/// of its own, which every version knows.
const UNTIL_IGNORED: Duration = Duration::from_secs(1);

/// How long to wait for the next change before what is there is the result.
const UNTIL_QUIET: Duration = Duration::from_secs(3);

/// A group from which a host is being drained.
struct Draining<'a> {
    group: &'a str,
    /// Whether the host still leads it, or can lead it next.
    takes_part: bool,
    /// Whether another host has to take over.
    needs_leader: bool,
}

impl<S: Admin> Operator<'_, S> {
    /// Drains a host in all groups, waits until it neither leads nor is a candidate in any, and prints who
    /// leads then.
    pub(crate) async fn drain_everywhere(&self, host: &str) -> Result<(), Error> {
        let views = self.without_foreign(self.before_drain(host).await?);
        refuse::drain_everywhere(&views, host).map_err(Error::Refused)?;
        self.agree_to_no_leader(host, &views)?;
        let began = Instant::now();
        let note = self.note();
        let store = self.store();
        let stand_ins = self.needed_hosts(host, &views).await?;
        let written = store
            .drain_everywhere(host, &note, &stand_ins, PATIENCE)
            .await;
        // A policy of the version before does not allow this key.
        let is_refused = written
            .as_ref()
            .is_err_and(|failure| failure.kind == FailureKind::Denied);
        if !is_refused {
            let unsure = "the key may have been written all the same: see `vip-elector status`";
            written.map_err(|failure| Error::of_drain(failure).and(unsure))?;
        }
        // Where nothing can be seen to follow the key, the host may not know it.
        let knows = !is_refused && views.iter().any(|view| may_lead(view, host));
        let drained = tokio::select! {
            drained = self.until_drained(&views, host, &note, knows) => drained,
            () = self.interrupted() => Err(Error::Refused("interrupted".to_owned())),
        };
        drained.map_err(|error| error.and(&stands(host)))?;
        let time = began.elapsed().as_secs_f64();
        let groups = text::groups(views.len());
        self.say(&format!("{host} is drained in {groups}, after {time:.2} s"));
        let knows_all_groups = self.place.has_daemon && self.hosts(None).contains(host);
        if !is_refused && !knows_all_groups {
            self.say("  if it has other groups than these, it is drained there, too");
        }
        let led = views
            .iter()
            .filter(|view| view.leader.as_deref() == Some(host));
        let led = Vec::from_iter(led);
        tokio::select! {
            said = self.say_new_leaders(host, &led) => said.map_err(|error| error.and(&stands(host))),
            () = self.interrupted() => Err(Error::Refused(stands(host))),
        }
    }

    /// Leaves out the groups whose keys belong to other programs, and says so.
    fn without_foreign(&self, mut views: Vec<GroupView>) -> Vec<GroupView> {
        views.retain(|view| {
            refuse::foreign_key(view)
                .inspect_err(|why| self.say(why))
                .is_ok()
        });
        views
    }

    /// Waits until the host has given up every group. If it does not follow the key for all groups, each
    /// group gets a key of its own.
    async fn until_drained(
        &self,
        views: &[GroupView],
        host: &str,
        note: &Note,
        knows: bool,
    ) -> Result<(), Error> {
        let began = Instant::now();
        let (mut followed, mut has_own_keys) = (began, false);
        let mut open: Vec<Draining<'_>> = views.iter().map(|view| draining(view, host)).collect();
        while began.elapsed() < DRAIN_TIMEOUT {
            let (looked, before) = (Instant::now(), left(&open).len());
            open = self.still_open(open, host).await?;
            if open.is_empty() && (knows || has_own_keys) {
                return Ok(());
            }
            let now = left(&open).len();
            if now < before {
                followed = Instant::now();
            }
            let is_ignored = !knows || now > 0 && followed.elapsed() > UNTIL_IGNORED;
            if is_ignored && !has_own_keys {
                let groups = unproven(views, host, &open);
                let store = self.store();
                store.drain_each(&groups, host, note, PATIENCE).await?;
                has_own_keys = true;
            }
            pause(looked).await;
        }
        match left(&open).as_slice() {
            // Nobody has taken over, and the result says so.
            [] => Ok(()),
            groups => Err(Error::Refused(format!(
                "{host} has not followed within {} s in {} ({}): its log says why, or {} does not answer there; to move \
                 the addresses now, stop vip-elector on it",
                DRAIN_TIMEOUT.as_secs(),
                text::groups(groups.len()),
                listed(groups, NAMED),
                wording::store().name
            ))),
        }
    }

    /// Returns the groups that the host has not given up yet, or that need another leader.
    async fn still_open<'a>(
        &self,
        open: Vec<Draining<'a>>,
        host: &str,
    ) -> Result<Vec<Draining<'a>>, Error> {
        let names: Vec<&str> = open.iter().map(|one| one.group).collect();
        let read = self.inspector.states(&names).await?;
        let read = open.into_iter().zip(read).map(|(one, state)| Draining {
            takes_part: takes_part(host, &state),
            needs_leader: one.needs_leader && state.lock.holder().is_none(),
            ..one
        });
        Ok(read
            .filter(|one| one.takes_part || one.needs_leader)
            .collect())
    }

    /// Prints who leads these groups instead of `host`.
    async fn say_new_leaders(&self, host: &str, before: &[&GroupView]) -> Result<(), Error> {
        let successors = self.successors(host, before).await?;
        let mut outcomes: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (view, successor) in before.iter().zip(&successors) {
            outcomes
                .entry(successor.words())
                .or_default()
                .push(&view.group);
        }
        for (outcome, groups) in outcomes {
            let named = listed(&groups, NAMED);
            let count = text::groups(groups.len());
            self.say(&format!("  {outcome} {count}: {named}"));
        }
        self.expect_leaders(host, before, &successors).await
    }

    /// Ends all drains of a host, and waits until it is a candidate again, where it can be one.
    pub(crate) async fn resume_everywhere(&self, host: &str) -> Result<(), Error> {
        let (views, host_drains) = self.inspector.look_at_all(self.groups).await?;
        let views = self.without_foreign(views);
        let is_drained = |view: &&GroupView| view.host(host).is_some_and(|host| host.drained);
        let drained = views.iter().filter(is_drained);
        let drained: Vec<&str> = drained.map(|view| view.group.as_str()).collect();
        let store = self.store();
        if host_drains.contains_key(host) {
            store.resume_everywhere(host, PATIENCE).await?;
        } else if drained.is_empty() {
            refuse::resume_everywhere(&views, host).map_err(Error::Refused)?;
            self.say(&format!("{host} is not drained"));
            return Ok(());
        }
        store.resume_each(&drained, host, PATIENCE).await?;
        let mut there = views.iter().filter_map(|view| view.host(host));
        if there.all(|host| host.node.is_none()) {
            self.say(&format!("{host} is drained no more; it takes no part now"));
            return Ok(());
        }
        let missing = tokio::select! {
            missing = self.until_back_in(&drained, host) => missing?,
            () = self.interrupted() => return Err(Error::Refused("interrupted".to_owned())),
        };
        let (views, _) = match missing.is_empty() {
            true => Default::default(),
            false => self.inspector.look_at_all(self.groups).await?,
        };
        let mut reasons = Reasons::new();
        for view in &views {
            let why = refuse::why_not_ready(view, host);
            if let Some(why) = why.filter(|_| missing.contains(&view.group.as_str())) {
                reasons.add(&view.group, Quoted(why));
            }
        }
        let back = text::groups(drained.len() - reasons.groups());
        self.say(&format!("{host} is drained no more, and can lead {back}"));
        if !reasons.is_empty() {
            let (missing, why) = (text::groups(reasons.groups()), reasons.show());
            self.say(&format!("it cannot lead {missing}:\n{}", why.trim_end()));
        }
        Ok(())
    }

    /// Waits until the host is a candidate in all groups, or in no more of them for a while. Returns those
    /// in which it is not.
    async fn until_back_in<'a>(
        &self,
        groups: &[&'a str],
        host: &str,
    ) -> Result<Vec<&'a str>, Error> {
        let began = Instant::now();
        let (mut missing, mut changed) = (groups.to_vec(), began);
        while !missing.is_empty()
            && changed.elapsed() < UNTIL_QUIET
            && began.elapsed() < DRAIN_TIMEOUT
        {
            let (looked, count) = (Instant::now(), missing.len());
            let read = self.inspector.states(&missing).await?;
            let read = missing.into_iter().zip(read);
            let gone = read.filter(|(_, state)| !takes_part(host, state));
            missing = gone.map(|(group, _)| group).collect();
            if missing.len() < count {
                changed = Instant::now();
            }
            pause(looked).await;
        }
        Ok(missing)
    }
}

fn draining<'a>(view: &'a GroupView, host: &str) -> Draining<'a> {
    let mut others = view.candidates().filter(|other| other.host != host);
    Draining {
        group: &view.group,
        takes_part: may_lead(view, host),
        needs_leader: view.leader.as_deref() == Some(host) && others.any(|other| other.fit),
    }
}

fn may_lead(view: &GroupView, host: &str) -> bool {
    view.host(host).is_some_and(HostView::may_lead)
}

/// Returns the groups that the host has not given up yet.
fn left<'a>(open: &[Draining<'a>]) -> Vec<&'a str> {
    let left = open.iter().filter(|one| one.takes_part);
    left.map(|one| one.group).collect()
}

/// Returns all groups but those that the host has given up since the drain began: in these, it has followed
/// the key for all groups.
fn unproven<'a>(views: &'a [GroupView], host: &str, open: &[Draining<'_>]) -> Vec<&'a str> {
    let left = left(open);
    let names = views.iter().filter(|view| {
        let group = view.group.as_str();
        !may_lead(view, host) || left.contains(&group)
    });
    names.map(|view| view.group.as_str()).collect()
}

/// Returns whether a host leads a group, or can lead it next. It may lead after its session has ended, as
/// long as others vouch for it.
fn takes_part(host: &str, state: &GroupState) -> bool {
    let leads = matches!(
        &state.lock,
        LockState::Held { value, .. } | LockState::Abandoned { value, list: Some(_), .. } if value == host
    );
    leads
        || state
            .entries
            .read
            .candidates
            .iter()
            .any(|one| one.value == host)
}

fn stands(host: &str) -> String {
    let store = wording::store().name;
    format!("it stays drained in {store}; to end that: vip-elector resume {host}")
}
