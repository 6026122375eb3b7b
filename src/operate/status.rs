//! Driver: shows the state of groups, once or whenever it changes.

pub(super) mod follower;
mod machine;
pub(super) mod page;

use std::time::{Duration, SystemTime};

use vip_core::election::call::{Failure, FailureKind};
use vip_store::admin::Admin;

use super::group::alone;
use super::group::find::{Found, find};
use super::group::inspect::HostDrains;
use super::group::view::{GroupView, Survey};
use super::local::service::look_at_machine;
use super::render::layout::Layout;
use super::render::list::list;
use super::render::summary::{FEW, summarize};
use super::render::table::{refused_reloads, show, show_alone};
use super::text::one_line;
use super::wait::interrupted;
use super::{CommandContext, Error, Operator, PACE, local, pick, write};
use crate::cli::output;
use crate::cli::style;
use crate::private_etcd::Look;
use crate::status::GroupReport;
use crate::status::verdict::servers::is_refused;
use crate::status::verdict::{State, Verdict};

/// How long `--watch` waits between two reads. While a lock-delay is waited out, it waits for
/// [`PACE`].
pub(super) const WATCH_PACE: Duration = Duration::from_secs(1);

const NO_HEALTH_CHECK: &str =
    "this host has no health check, so it leads even if its service stops: see vip-elector doctor";

/// What `status` shows, and how.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StatusOptions {
    /// Which groups: their trigger keys, the last parts of these, virtual IPs, or the leaders. Empty for all
    /// groups.
    pub groups: Vec<String>,
    /// Whether to print a line for each group.
    pub list: bool,
    /// Whether to print JSON.
    pub json: bool,
    /// Whether to go on until the command is interrupted.
    pub watch: bool,
    /// Whether to show times instead of ages.
    pub wide: bool,
}

/// Prints the state of a daemon's groups as its reports say it, because the configuration cannot be read
/// for the reason `why`. Returns whether this host leads them all.
///
/// # Errors
/// When no group has one of the names, or the output cannot be written.
pub(crate) fn status_without_configuration(
    mut reports: Vec<GroupReport>,
    why: &str,
    wanted: &StatusOptions,
    place: &CommandContext<'_>,
) -> Result<bool, Error> {
    // A reload was refused for the same reason.
    for report in reports.iter_mut().filter(|_| !wanted.json) {
        report.refused_reload = None;
    }
    let names: Vec<&str> = reports.iter().map(|report| report.group.as_str()).collect();
    let picked = pick::named(&names, &wanted.groups).map_err(Error::NoSuchGroup)?;
    let is_meant =
        |report: &&GroupReport| picked.is_empty() || picked.contains(&report.group.as_str());
    let views = reports.iter().filter(is_meant);
    let views = views.map(|report| alone::view(&report.group, why, Some(report.clone())));
    let survey = Survey {
        groups: views.collect(),
    };
    let layout = layout(place, wanted.wide);
    let text = match wanted.json {
        true => written(&survey, false),
        false => {
            layout.fit(&layout.with_ages(&format!("{why}\n\n{}", daemons_alone(&survey, layout))))
        }
    };
    write(&text)?;
    Ok(survey.groups.iter().all(leads))
}

impl<S: Admin> Operator<'_, S> {
    /// Prints the state of the groups. Returns whether each has a leader, and none is down.
    pub(super) async fn status(&self, wanted: &StatusOptions) -> Result<bool, Error> {
        let StatusOptions {
            groups: names,
            list: is_list,
            json,
            watch,
            wide,
        } = wanted;
        let (mut shown, mut led) = (String::new(), false);
        // One listener for the whole loop, so that Ctrl-C also works while Consul does not answer.
        let interrupted = interrupted();
        tokio::pin!(interrupted);
        loop {
            let machine = look_at_machine(self.config);
            let looked = tokio::select! {
                looked = self.inspector.judge_all(self.groups) => looked,
                () = &mut interrupted => return Ok(led),
            };
            let ((mut groups, drains), failure) = match looked {
                Ok(looked) => (looked, None),
                Err(failure) => (self.look_alone(&failure), Some(failure)),
            };
            self.add_addresses(&mut groups);
            for group in groups.iter_mut().filter(|_| self.lacks_health_check) {
                group.remarks.push(NO_HEALTH_CHECK.to_owned());
            }
            let found = match find(&groups, names) {
                Ok(found) => found,
                // A host that was there before may be out of sight now.
                Err(_) if !shown.is_empty() => Found::default(),
                // Without Consul, the name of another host means nothing here.
                Err(why) => {
                    let consul = failure.map(|failure| format!("; {}", failure.message));
                    return Err(Error::NoSuchGroup(why + &consul.unwrap_or_default()));
                }
            };
            groups.retain(|group| names.is_empty() || found.groups.contains(&group.group));
            let is_private = machine.is_some();
            self.add_machine(&mut groups, machine).await;
            let mut commands = String::new();
            for view in groups.iter_mut().filter(|_| is_private && !json) {
                commands.extend(machine::way_to_serve(view, self.config).await);
            }
            led = groups.iter().all(leads);
            let survey = Survey { groups };
            let shown_on = |layout: Layout| {
                let text = match &failure {
                    _ if found.has_host && survey.groups.is_empty() => {
                        format!("no group is led by {}\n", one_line(&names.join(" or ")))
                    }
                    _ if *is_list || found.has_host => list(&survey.groups, layout),
                    _ if names.is_empty() && survey.groups.len() > FEW => {
                        summarize(&survey.groups, &drains, layout)
                    }
                    Some(_) => daemons_alone(&survey, layout),
                    None => show(&survey, layout),
                };
                // `--watch` goes on after an error, so that it shows when the trouble is over.
                let text = match &failure {
                    Some(failure) if (*watch || led) && !is_private => {
                        format!("{}\n{text}", failure.message)
                    }
                    Some(_) | None => text,
                };
                // A command that is broken into lines cannot be pasted.
                layout.fit(&layout.with_ages(&text)) + &commands
            };
            let text = match json {
                true => written(&survey, *watch),
                false => shown_on(layout(self.place, *wide)),
            };
            if !watch {
                write(&text)?;
                return match failure {
                    // On the private etcd, the verdict has named the cause.
                    Some(failure) if !led && !is_private => Err(failure.into()),
                    Some(_) | None => Ok(led),
                };
            }
            // Without a terminal, print a new report only if something other than an age has changed.
            let known = match *json || self.place.terminal {
                true => text.clone(),
                false => shown_on(self.place.style.into()),
            };
            if known != shown {
                let first = shown.is_empty() || *json;
                if !write(&redrawn(self.place, &text, first))? {
                    return Ok(led);
                }
                shown = known;
            } else if output::is_closed() {
                return Ok(led);
            }
            tokio::select! {
                () = tokio::time::sleep(pace(&survey)) => {}
                () = &mut interrupted => return Ok(led),
            }
        }
    }

    /// Returns the verdicts of the groups with these names, or of all.
    pub(super) async fn verdicts(&self, names: &[String]) -> Result<Vec<(String, Verdict)>, Error> {
        let machine = look_at_machine(self.config);
        let looked = in_time(self.inspector.judge_all(self.groups))
            .await
            .flatten();
        let (mut groups, _) = looked.unwrap_or_else(|failure| self.look_alone(&failure));
        self.add_addresses(&mut groups);
        let found = find(&groups, names).map_err(Error::NoSuchGroup)?;
        groups.retain(|group| names.is_empty() || found.groups.contains(&group.group));
        self.add_machine(&mut groups, machine).await;
        Ok(groups
            .into_iter()
            .map(|view| (view.group, view.verdict))
            .collect())
    }

    async fn add_machine(&self, groups: &mut [GroupView], look: Option<Look>) {
        if let Some(troubles) = look.map(Look::finish) {
            for view in groups {
                machine::amend(view, self.config, &troubles).await;
            }
        }
    }

    fn names(&self) -> Vec<&str> {
        self.groups.iter().map(|group| group.name()).collect()
    }

    /// Adds the virtual IPs of the groups, which Consul does not know. `groups` are those of this operator, in the
    /// same order.
    fn add_addresses(&self, groups: &mut [GroupView]) {
        for (view, group) in groups.iter_mut().zip(self.groups) {
            let daemon = view.daemon.iter().flat_map(|daemon| &daemon.addresses);
            view.addresses = daemon.map(|one| one.address).collect();
            if view.addresses.is_empty() {
                view.addresses.clone_from(&group.unmanaged);
            }
        }
    }

    /// Returns the state of the groups as this host's daemon knows it. It knows whether this host leads
    /// even while Consul does not answer.
    fn look_alone(&self, failure: &Failure) -> (Vec<GroupView>, HostDrains) {
        let names = self.names();
        let mut daemons = local::reports(&self.inspector.directories, &names);
        let views = names.into_iter().map(|name| {
            let daemon = daemons.remove(name);
            let mut view = alone::view(name, &failure.message, daemon);
            if is_refused(failure.kind, &failure.causes) {
                view.verdict.explain_refusal();
            }
            view
        });
        (views.collect(), HostDrains::default())
    }
}

/// Waits for a look, but not for so long that a monitoring system would give up.
pub(super) async fn in_time<T>(look: impl Future<Output = T>) -> Result<T, Failure> {
    const STORE_TIMEOUT: Duration = Duration::from_millis(3500);
    tokio::time::timeout(STORE_TIMEOUT, look)
        .await
        .map_err(|_| {
            Failure::new(
                FailureKind::Unavailable,
                format!(
                    "{} has not answered within {STORE_TIMEOUT:?}",
                    crate::wording::store().name
                ),
            )
        })
}

/// Returns the text to print for an update. On a terminal, it replaces the one before;
/// elsewhere, it follows it.
pub(super) fn redrawn(place: &CommandContext<'_>, text: &str, first: bool) -> String {
    match (place.terminal, first) {
        // ECMA-48: move to the first line and clear the screen.
        (true, _) => format!("\x1b[H\x1b[2J{text}"),
        (false, true) => text.to_owned(),
        (false, false) => format!("\n{text}"),
    }
}

/// Returns how a report is shown now.
pub(super) fn layout(place: &CommandContext<'_>, wide: bool) -> Layout {
    Layout {
        style: place.style,
        width: style::width_of_output(),
        now: (!wide).then(SystemTime::now),
    }
}

fn daemons_alone(survey: &Survey, layout: Layout) -> String {
    let groups = survey.groups.iter();
    let shown = groups.filter_map(|view| show_alone(view, layout));
    shown.collect::<Vec<_>>().join("\n") + &refused_reloads(&survey.groups, layout)
}

/// Returns the groups as JSON. With `--watch`, each document is one line.
pub(super) fn written(survey: &Survey, watch: bool) -> String {
    let text = match watch {
        true => serde_json::to_string(survey),
        false => serde_json::to_string_pretty(survey),
    };
    // Strings and numbers always serialise.
    format!("{}\n", text.unwrap_or_default())
}

pub(super) fn leads(view: &GroupView) -> bool {
    view.leader.is_some() && view.verdict.state != State::Down
}

pub(super) fn pace(survey: &Survey) -> Duration {
    let mut daemons = survey.groups.iter().flat_map(|group| &group.daemon);
    let waits = daemons.any(|daemon| daemon.lock_delay_left_ms.is_some());
    if waits { PACE } else { WATCH_PACE }
}
