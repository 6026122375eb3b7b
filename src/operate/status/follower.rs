//! Driver: `status` for a follower: who leads, and what this host's daemon makes of it.

use std::fmt::Write;
use std::thread::sleep;

use nix::unistd::geteuid;
use vip_core::election::call::Failure;
use vip_core::follow::Seen;

use super::{StatusOptions, layout, redrawn, written};
use crate::cli::style::Colour;
use crate::config::{Config, Group};
use crate::daemon::{checks, store};
use crate::follow::{Cluster, NOT_IN_V3, Source};
use crate::operate::group::view::{GroupView, HostRole, HostView, Lock, Survey};
use crate::operate::group::{alone, last_move};
use crate::operate::render::layout::Layout;
use crate::operate::render::table::{past, refused_reloads, verdict};
use crate::operate::text::{one_line, sentence};
use crate::operate::{CommandContext, Error, PACE, local, runtime, write};
use crate::peers::own::has_address;
use crate::runtime::RuntimeDirectory;
use crate::status::verdict::{Facts, Patroni, State, judge};
use crate::status::{GroupReport, Role};

/// Prints the state. Returns whether Patroni has a leader and, if that is this host, whether it has the address.
pub(crate) fn show_follower(
    config: &Config,
    wanted: &StatusOptions,
    place: &CommandContext<'_>,
) -> Result<bool, Error> {
    let runtime = runtime()?;
    let source = store::source(config)?;
    let directories = local::control::directories();
    let (mut shown, mut is_well) = (String::new(), false);
    for group in config.groups.iter().cycle() {
        let view = runtime.block_on(look(&source, group, &directories));
        let waits = view
            .here()
            .is_some_and(|host| host.role == HostRole::Leader && !host.fit);
        is_well = (view.leader.is_some() || view.lock == Lock::Held)
            && !waits
            && view.verdict.state != State::Down;
        let known = text(&view, place.style.into());
        let layout = layout(place, wanted.wide);
        let text = match wanted.json {
            true => written(&Survey { groups: vec![view] }, wanted.watch),
            false => layout.fit(&layout.with_ages(&text(&view, layout))),
        };
        if !wanted.watch {
            write(&text)?;
            break;
        }
        if known != shown && !write(&redrawn(place, &text, shown.is_empty() || wanted.json))? {
            break;
        }
        shown = known;
        sleep(5 * PACE);
    }
    Ok(is_well)
}

/// Asks Patroni, the store and this host's daemon.
pub(crate) async fn look(
    source: &Source,
    group: &Group,
    directories: &[RuntimeDirectory],
) -> GroupView {
    let asking = async {
        let cluster = source.cluster().await;
        let (seen, patroni) = tokio::join!(source.read(&cluster), source.check_members(&cluster));
        (cluster, seen, patroni)
    };
    let ((cluster, seen, patroni), servers) = tokio::join!(asking, checks::servers(source.store()));
    let mut view = view(
        group,
        &cluster,
        &seen,
        local::report(directories, group.name()),
    );
    let has_address = view.addresses.iter().copied().any(has_address);
    let patroni = Patroni {
        has_address,
        ..patroni
    }
    .with_choice(seen.as_ref().ok());
    if patroni.is_for_replicas {
        // Only the followers know whether an earlier member has been passed over.
        let holder = view
            .daemon
            .as_ref()
            .filter(|daemon| daemon.role == Role::Leader)
            .map(|daemon| daemon.value.as_str());
        let holder = holder
            .or(patroni.replica(seen.as_ref().ok()))
            .map(str::to_owned);
        view.leader = holder.or(view.leader.filter(|_| seen != Ok(Seen::Other(None))));
        view.remarks.push(
            "this address is for replicas: it is on the first member by name that matches"
                .to_owned(),
        );
    }
    view.verdict = judge(&Facts {
        leader: view.leader.as_deref(),
        silent_store: seen.as_ref().err().map(|failure| failure.message.as_str()),
        patroni: Some(&patroni),
        servers: Some(&servers.map_err(|failure| failure.message)),
        ..Facts::of(view.daemon.as_ref())
    });
    view.faults = view
        .verdict
        .reasons
        .iter()
        .map(ToString::to_string)
        .collect();
    view.remarks.extend_from_slice(&view.faults);
    view
}

fn view(
    group: &Group,
    cluster: &Cluster,
    seen: &Result<Seen, Failure>,
    daemon: Option<GroupReport>,
) -> GroupView {
    let mut view = alone::view(group.name(), "", daemon);
    let daemon = view.daemon.as_ref();
    (view.lock, view.leader) = match seen {
        Ok(Seen::Own { .. }) => (
            Lock::Held,
            cluster
                .name
                .clone()
                .or(daemon.map(|daemon| daemon.value.clone())),
        ),
        Ok(Seen::Other(leader)) => (Lock::Held, leader.clone().or(cluster.leader.clone())),
        Ok(Seen::Vacant | Seen::Unlocked { .. }) => (Lock::Missing, None),
        Err(_) => (Lock::Unknown, view.leader.clone()),
    };
    let mut names: Vec<_> = cluster.members.keys().chain(&cluster.name).collect();
    // The daemon also remembers hosts that have left, and does not say whether those answer.
    if cluster.members.is_empty() {
        names.extend(daemon.iter().flat_map(|daemon| &daemon.hosts));
    }
    names.sort();
    names.dedup();
    let hosts = names.into_iter().map(|name| {
        let (here, leads) = (
            Some(name) == cluster.name.as_ref(),
            Some(name) == view.leader.as_ref(),
        );
        let (fit, health) = match daemon {
            None if here && geteuid().is_root() => (false, "no follower runs"),
            None if here => (false, "not known without sudo"),
            None => (false, "not known"),
            Some(report) if here && report.role == Role::Leader => match report.unrouted {
                Some(_) => (false, "waits for Hetzner"),
                None => (true, "has the address"),
            },
            Some(report) if here && (leads || !report.candidate) => {
                (false, report.why.as_deref().unwrap_or_default())
            }
            Some(_) if here => (true, "runs"),
            Some(report) if report.silent_hosts.contains(name) => (
                false,
                "does not answer: start it, and let UDP of peer-listen through",
            ),
            Some(_) => (true, "answers"),
        };
        let role = match leads {
            true => HostRole::Leader,
            false => HostRole::Standby,
        };
        HostView {
            here,
            ..HostView::new(name, role, fit, sentence(health))
        }
    });
    let on_word = daemon.is_some_and(|daemon| daemon.on_voters_since.is_some());
    let remarks = [
        on_word.then(|| "the address stays without the store, because this host's Patroni leads, and the other members agree or have promised to wait".to_owned()),
        cluster.is_elsewhere().then(|| format!("Patroni has a leader, but its keys are not in the store: {NOT_IN_V3}")),
        cluster.other_name().map(|name| format!("this host's Patroni is called {name}: write that as trigger-value")),
    ];
    GroupView {
        addresses: [group.addresses(), group.unmanaged.clone()].concat(),
        last_move: last_move::of(
            daemon.and_then(|daemon| daemon.moves.last().cloned()),
            view.leader.as_deref(),
        ),
        hosts: hosts.collect(),
        remarks: remarks.into_iter().flatten().collect(),
        unseen: Vec::from_iter(seen.as_ref().err().map(|failure| failure.message.clone())),
        ..view
    }
}

fn text(view: &GroupView, layout: Layout) -> String {
    let addresses: Vec<_> = view.addresses.iter().map(ToString::to_string).collect();
    let leader = match (&view.leader, view.lock) {
        (Some(leader), _) => format!("follows {}", one_line(leader)),
        (None, Lock::Missing) => "is on no host: Patroni has no leader".to_owned(),
        (None, Lock::Held) => "is not for this host".to_owned(),
        (None, _) => "follows a leader that is not known".to_owned(),
    };
    let group = layout.style.paint(Colour::Bold, &one_line(&view.group));
    let mut text = format!("{group}  {} {leader}\n\n", addresses.join(", "));
    let name = |host: &HostView| one_line(&host.host) + if host.here { " (this host)" } else { "" };
    let width = view
        .hosts
        .iter()
        .map(|host| name(host).chars().count())
        .fold("MEMBER".len(), usize::max);
    let _ = writeln!(text, "  {:width$}  {:7}  FOLLOWER", "MEMBER", "ROLE");
    for host in &view.hosts {
        let _ = writeln!(
            text,
            "  {:width$}  {:7}  {}",
            name(host),
            if host.may_lead() { "leader" } else { "standby" },
            host.health
        );
    }
    text += &last_move::text(view.last_move.as_ref());
    text += &format!("\n{}", verdict(&view.verdict, layout));
    for line in view
        .remarks
        .iter()
        .filter(|remark| !view.faults.contains(remark))
    {
        let _ = write!(text, "\n  {}\n", sentence(line));
    }
    text += &view
        .daemon
        .as_ref()
        .map(|daemon| past(daemon, layout))
        .unwrap_or_default();
    text + &refused_reloads(std::slice::from_ref(view), layout)
}
