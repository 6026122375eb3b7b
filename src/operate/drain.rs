//! Driver: keeps a host from leading until an operator lets it lead again.

mod everywhere;
mod successors;

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use tokio::time::{Instant, timeout};
use vip_base::calendar::rfc3339;
use vip_core::election::candidate::GroupRead;
use vip_store::admin::{Admin, Note};
use vip_store::entries;

use self::successors::Successor;
use super::consent::Consent;
use super::group::inspect::PATIENCE;
use super::group::view::{GroupView, HostRole};
use super::handovers::timer::{Handover, HandoverTimer};
use super::text::one_line;
use super::{Error, Operator, refuse};
use crate::config::Group;
use crate::status::verdict::{State, code, shutdown};
use crate::wording;

/// How long it may take until a running host has followed the request, and until the next host
/// leads.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);

/// How often the drain of another host may come between the look and the write.
const TRIES: usize = 10;

impl<S: Admin> Operator<'_, S> {
    /// Drains a host. Decides anew if a host that was to lead instead has been drained meanwhile.
    pub(super) async fn drain(&self, host: &str) -> Result<(), Error> {
        for _ in 0..TRIES {
            let drained = match self.groups {
                [group] => self.drain_in(group, host).await,
                _ => self.drain_everywhere(host).await,
            };
            if !matches!(drained, Err(Error::Overtaken)) {
                return drained;
            }
        }
        Err(Error::Overtaken)
    }

    /// Returns a warning if the store cannot spare this host, which is often drained in order to be switched off.
    pub(super) async fn before_shutdown(&self, host: &str) -> Option<String> {
        // Such a drain has been refused then.
        if self.place.consent == Consent::Refused {
            return None;
        }
        let view = self.inspector.look(self.groups.first()?).await.ok()?;
        self.quorum_without(host, &[view]).await.ok()?.err()
    }

    /// Returns the hosts that must still be undrained when the drain is written, to lead or to keep the store's quorum.
    pub(super) async fn needed_hosts<'a>(
        &self,
        host: &str,
        views: &'a [GroupView],
    ) -> Result<Vec<&'a str>, Error> {
        let mut hosts = BTreeSet::from_iter(self.stand_ins(host, views));
        if self.place.consent == Consent::Refused {
            let state = match views.iter().all(|view| refuse::is_drained(view, host)) {
                true => format!("was drained before; to end that: vip-elector resume {host}"),
                false => {
                    "was not drained: leave --unless-last out to drain it all the same".to_owned()
                }
            };
            let refusal = |why| Error::Refused(format!("{why}; {host} {state}"));
            // Such a standby would take the address and serve nobody, and none takes it from beside a foreign copy.
            let led = views
                .iter()
                .filter(|view| view.leader.as_deref() == Some(host));
            let defect = led.flat_map(|view| &view.verdict.reasons).find(|reason| {
                reason.state == State::AtRisk
                    && [code::FIREWALL, code::HOOK, code::BY_HAND].contains(&&*reason.code)
            });
            if let Some(defect) = defect {
                return Err(refusal(defect.to_string()));
            }
            hosts.extend(self.quorum_without(host, views).await?.map_err(refusal)?);
        }
        Ok(Vec::from_iter(hosts))
    }

    /// Returns the hosts whose servers keep the store's quorum while this one is off, or else a warning.
    async fn quorum_without<'a>(
        &self,
        host: &str,
        views: &'a [GroupView],
    ) -> Result<Result<Vec<&'a str>, String>, Error> {
        let Some(view) = views
            .iter()
            .find(|view| view.host(host).is_some())
            .or(views.first())
        else {
            return Ok(Ok(Vec::new()));
        };
        let entries = self.store().read_entries(&view.group, PATIENCE).await?;
        let all = views.iter().flat_map(|view| &view.hosts);
        let mut others = BTreeSet::from_iter(all.map(|other| other.host.as_str()));
        others.remove(host);
        let is_drained = |other| views.iter().any(|view| refuse::is_drained(view, other));
        let others = Vec::from_iter(others.into_iter().map(|other| (other, is_drained(other))));
        let daemon = view
            .daemon
            .as_ref()
            .and_then(|daemon| daemon.host_report.as_ref());
        let health = self.inspector.servers().await;
        Ok(shutdown::relies_on(
            &health,
            daemon,
            &entries.read,
            host,
            &others,
        ))
    }

    /// Drains a host in one group, waits until it neither leads nor is a candidate, and prints who leads then.
    async fn drain_in(&self, group: &Group, host: &str) -> Result<(), Error> {
        let views = self.before_drain(host).await?;
        self.agree_to_no_leader(host, &views)?;
        let stand_ins = self.needed_hosts(host, &views).await?;
        // Somebody may have taken minutes to agree.
        let view = self.inspector.look(group).await?;
        refuse::foreign_key(&view).map_err(Error::Refused)?;
        refuse::drain(&view, host).map_err(Error::Refused)?;
        let name = group.name();
        let led = view.leader.as_deref() == Some(host);
        let nobody = refuse::leaves_nobody(&view, host);
        let already = refuse::is_drained(&view, host);
        let mut timer = HandoverTimer::new(view.session.clone(), Duration::ZERO);
        let began = Instant::now();
        if !already {
            let note = self.note();
            let store = self.store();
            let written = store.drain(name, host, &note, &stand_ins, PATIENCE).await;
            written.map_err(Error::of_drain)?;
        }
        let been = if already {
            "was drained before"
        } else {
            "is drained"
        };
        self.say(&format!("{name}: {host} {been}"));
        let limit = timeout(DRAIN_TIMEOUT, self.until_heeded(group, host));
        let next = async {
            // This runs at the same time as the other wait, so that it sees when the lock has no
            // holder.
            if !led || nobody {
                return None;
            }
            let passed = timeout(
                DRAIN_TIMEOUT,
                self.until_handed_over(group, &mut timer, began),
            )
            .await;
            passed.ok().and_then(Result::ok)
        };
        let (heeded, passed) = tokio::select! {
            both = async { tokio::join!(limit, next) } => both,
            () = self.interrupted() => return Err(Error::Refused(stands(name, host))),
        };
        match heeded {
            Ok(Err(error)) => Err(error.and(&stands(name, host))),
            Err(_) => Err(Error::Refused(format!(
                "{host} has not followed within {} s: is its vip-elector of this version, and may its {} read \
                 below {name}? {}",
                DRAIN_TIMEOUT.as_secs(),
                wording::store().account,
                stands(name, host)
            ))),
            Ok(Ok(())) if led => tokio::select! {
                said = self.say_new_leader(group, host, &view, passed) => {
                    said.map_err(|error| error.and(&stands(name, host)))
                }
                () = self.interrupted() => Err(Error::Refused(stands(name, host))),
            },
            Ok(Ok(())) => Ok(()),
        }
    }

    /// Prints who leads the group instead of `host`.
    async fn say_new_leader(
        &self,
        group: &Group,
        host: &str,
        before: &GroupView,
        passed: Option<Handover>,
    ) -> Result<(), Error> {
        let successors = self.successors(host, &[before]).await?;
        let words = match (successors.as_slice(), passed) {
            ([Successor::Leads(new)], Some(passed)) if *new == one_line(&passed.to) => {
                format!("{new} leads now, {}", passed.words())
            }
            ([Successor::Leads(new)], _) => format!("{new} leads now"),
            ([unseen @ Successor::Unseen(_)], _) => unseen.words(),
            _ => format!(
                "nobody leads now{}",
                refuse::others(&self.inspector.look(group).await?)
            ),
        };
        self.say(&format!("{}: {words}", group.name()));
        self.expect_leaders(host, &[before], &successors).await
    }

    /// Ends the drain of a host, and waits until the host is a candidate again, if it can be one.
    pub(super) async fn resume(&self, group: &Group, host: &str) -> Result<(), Error> {
        let view = self.inspector.look(group).await?;
        refuse::foreign_key(&view).map_err(Error::Refused)?;
        let name = group.name();
        if let Some(note) = view.host_drains.get(host) {
            return Err(Error::Refused(format!(
                "{host} is drained in all its groups, by {}; to end that, name the folder of these groups with \
                 --config-dir{}",
                one_line(&note.by),
                wording::store().delete(", or", &entries::host_drain_key(host))
            )));
        }
        if view.host(host).is_none_or(|host| !host.drained) {
            refuse::resume(&view, host).map_err(Error::Refused)?;
            self.say(&format!("{name}: {host} is not drained"));
            return Ok(());
        }
        self.store().resume(name, host, PATIENCE).await?;
        if view.host(host).is_some_and(|host| {
            host.role == HostRole::Missing || host.role == HostRole::Absent && host.node.is_none()
        }) {
            self.say(&format!(
                "{name}: {host} is drained no more; it takes no part now"
            ));
            return Ok(());
        }
        let back = tokio::select! {
            back = timeout(DRAIN_TIMEOUT, self.until_back(group, host)) => back,
            () = self.interrupted() => return Err(Error::Refused("interrupted".to_owned())),
        };
        let why_not = match back {
            Ok(back) => back.map(|()| None)?,
            Err(_) => refuse::why_not_ready(&self.inspector.look(group).await?, host),
        };
        self.say(&match why_not {
            None => format!("{name}: {host} is drained no more, and is a standby"),
            Some(why) => format!("{name}: {host} is drained no more, but cannot lead: {why}"),
        });
        Ok(())
    }

    /// Waits until the host neither leads nor is a candidate.
    async fn until_heeded(&self, group: &Group, host: &str) -> Result<(), Error> {
        self.until_below(group, |below| {
            !below.candidates.iter().any(|one| one.value == host)
        })
        .await?;
        loop {
            let view: GroupView = self.inspector.look(group).await?;
            if view.leader.as_deref() != Some(host) {
                return Ok(());
            }
            tokio::time::sleep(super::PACE).await;
        }
    }

    async fn until_back(&self, group: &Group, host: &str) -> Result<(), Error> {
        self.until_below(group, |below| {
            below.candidates.iter().any(|one| one.value == host)
        })
        .await
    }

    async fn until_below(
        &self,
        group: &Group,
        done: impl Fn(&GroupRead) -> bool,
    ) -> Result<(), Error> {
        let mut index = 0;
        loop {
            let below = self.watch_below(group, index).await?;
            if done(&below) {
                return Ok(());
            }
            if below.index == index {
                tokio::time::sleep(super::PACE).await;
            }
            index = below.index;
        }
    }

    /// Waits until something below the trigger key has changed since `index`, for at most 5 s.
    pub(super) async fn watch_below(&self, group: &Group, index: u64) -> Result<GroupRead, Error> {
        let wait = Duration::from_secs(5);
        let read = self
            .store()
            .watch_entries(group.name(), index, wait, wait + PATIENCE);
        Ok(read.await?.read)
    }

    /// Returns the note of who drains a host now.
    pub(super) fn note(&self) -> Note {
        Note {
            by: self.who.to_owned(),
            since: rfc3339(SystemTime::now()),
        }
    }
}

fn stands(group: &str, host: &str) -> String {
    format!(
        "it stays drained in {} ({group}/drain/{host}); to end that: vip-elector resume {host}",
        wording::store().title
    )
}
