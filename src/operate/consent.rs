//! Driver: asks the operator before a drain leaves a group without a healthy leader, or a
//! switchover moves all groups.

use std::collections::BTreeSet;
use std::io::{self, BufRead};

use vip_store::admin::Admin;
use vip_store::text::shell_word;

use super::group::view::GroupView;
use super::pick::listed;
use super::wait::UNTIL_READY;
use super::{Error, NAMED, Operator, refuse, text, warn, write};

/// Whether a command may leave a group without a healthy leader, or move all groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// The operator has said so when the command was typed.
    Given,
    /// Nobody is there to ask, as in a script: a host that is about to go down has to be drained in any case.
    Assumed,
    /// Somebody is there to ask.
    ToBeAsked,
    /// The operator wants the command to fail then.
    Refused,
}

impl<S: Admin> Operator<'_, S> {
    /// Returns the state of the groups before a host is drained. If nobody else can lead one of them, waits a
    /// moment for hosts that have just been started.
    pub(super) async fn before_drain(&self, host: &str) -> Result<Vec<GroupView>, Error> {
        let open = |views: &[GroupView]| {
            let waits = self.place.consent != Consent::Given && refuse::may_get_ready(views, host);
            // Where the result changes no more than a warning, a failing host is not waited for.
            let may_refuse = self.place.consent != Consent::Assumed;
            let is_open = |view: &&GroupView| {
                refuse::leaves_nobody(view, host)
                    || may_refuse && refuse::leaves_only_failing(view, host)
            };
            views.iter().filter(|view| waits && is_open(view)).count()
        };
        Ok(self.views_when(self.groups, UNTIL_READY, open).await?)
    }

    /// Returns the hosts that must still be undrained when the drain is written. Of commands that run at the
    /// same time, each would otherwise count on the hosts of the others.
    pub(super) fn stand_ins<'a>(&self, host: &str, views: &'a [GroupView]) -> Vec<&'a str> {
        let hosts = views.iter().filter_map(|view| refuse::stand_in(view, host));
        match self.place.consent {
            Consent::Given | Consent::Assumed => Vec::new(),
            Consent::ToBeAsked | Consent::Refused => Vec::from_iter(BTreeSet::from_iter(hosts)),
        }
    }

    /// Says which groups a drain leaves without a leader. Goes on only if the operator agrees.
    pub(super) fn agree_to_no_leader(&self, host: &str, views: &[GroupView]) -> Result<(), Error> {
        let alone = views
            .iter()
            .filter(|view| refuse::leaves_nobody(view, host));
        let alone: Vec<&GroupView> = alone.collect();
        let loss = match alone.as_slice() {
            [] => return Ok(()),
            [view] => format!(
                "{}: nobody else is fit to lead, so nobody will{}",
                view.group,
                refuse::others(view)
            ),
            views => {
                let names: Vec<&str> = views.iter().map(|view| view.group.as_str()).collect();
                format!(
                    "nobody else is fit to lead {}, so nobody will: {}",
                    text::groups(names.len()),
                    listed(&names, NAMED)
                )
            }
        };
        match self.place.consent {
            Consent::Given | Consent::Assumed => {
                self.say(&loss);
                warn(&format!(
                    "WARNING: {host} is the last host that can lead. After this drain NO HOST HAS THE ADDRESS, until: \
                     vip-elector resume {}. With --unless-last, such a drain is refused",
                    shell_word(host)
                ));
                return Ok(());
            }
            Consent::Refused => {
                return Err(Error::Refused(format!(
                    "{loss}; {host} was not drained: wait until another host is a standby (vip-elector status says what \
                     each one lacks), or leave --unless-last out to drain it all the same"
                )));
            }
            Consent::ToBeAsked => self.say(&loss),
        }
        confirm_drain(host)
    }

    /// Names the groups that a drain leaves to hosts whose health check fails, and goes on only if
    /// the operator agrees.
    pub(super) fn agree_to_failing_leader(
        &self,
        host: &str,
        views: &[GroupView],
    ) -> Result<(), Error> {
        let affected = views
            .iter()
            .filter(|view| refuse::leaves_only_failing(view, host));
        let (groups, reasons) = match Vec::from_iter(affected).as_slice() {
            [] => return Ok(()),
            [view] => (view.group.clone(), refuse::others(view)),
            views => {
                let names = Vec::from_iter(views.iter().map(|view| view.group.as_str()));
                (listed(&names, NAMED), String::new())
            }
        };
        let risk = format!(
            "{groups}: every other host that can lead fails its health check{reasons}, so clients may not be served after this drain"
        );
        match self.place.consent {
            Consent::Given | Consent::Assumed => {
                warn(&format!(
                    "WARNING: {risk}. To undo it: vip-elector resume {}. With --unless-last, such a drain is refused",
                    shell_word(host)
                ));
                Ok(())
            }
            Consent::Refused => Err(Error::Refused(format!(
                "{risk}; {host} was not drained: fix the service on another host, or leave --unless-last out to drain {host} anyway"
            ))),
            Consent::ToBeAsked => {
                self.say(&risk);
                confirm_drain(host)
            }
        }
    }

    /// Asks before a switchover that names neither a host nor a group moves several groups.
    pub(super) fn agree_to_move_all(&self) -> Result<(), Error> {
        if self.groups.len() < 2 || self.place.consent != Consent::ToBeAsked {
            return Ok(());
        }
        let names: Vec<&str> = self.groups.iter().map(|group| group.name()).collect();
        let (count, names) = (text::groups(names.len()), listed(&names, NAMED));
        match agrees(&format!("move all {count} ({names})?"))? {
            true => Ok(()),
            false => Err(Error::Refused(
                "nothing was moved; to move one group: vip-elector switchover HOST GROUP"
                    .to_owned(),
            )),
        }
    }
}

fn confirm_drain(host: &str) -> Result<(), Error> {
    match agrees(&format!("drain {host} all the same?"))? {
        true => Ok(()),
        false => Err(Error::Refused(format!("{host} was not drained"))),
    }
}

fn agrees(question: &str) -> Result<bool, Error> {
    write(&format!("{question} [y/N] "))?;
    let mut answer = String::new();
    let _ = io::stdin().lock().read_line(&mut answer);
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}
