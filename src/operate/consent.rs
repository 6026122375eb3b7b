//! Driver: asks the operator before a drain leaves a group without a healthy leader, or a
//! switchover moves all groups.

use std::collections::BTreeSet;
use std::io::{self, BufRead};

use vip_store::admin::Admin;
use vip_store::text::shell_word;

use super::group::view::{GroupView, groups_where};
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

    /// Names the groups that a drain leaves without a leader, or to hosts whose health check fails.
    /// Goes on only if the operator agrees.
    pub(super) fn agree_to_drain(&self, host: &str, views: &[GroupView]) -> Result<(), Error> {
        let resume = format!("vip-elector resume {}", shell_word(host));
        if let Some((groups, why)) = affected(views, |view| refuse::leaves_nobody(view, host)) {
            let loss = format!("{groups}: nobody else is fit to lead, so nobody will{why}");
            let warning = format!(
                "{host} is the last host that can lead. After this drain NO HOST HAS THE ADDRESS, until: {resume}"
            );
            let advice = "wait until another host is a standby (vip-elector status says what each one lacks)";
            self.agree_to_risk(host, &loss, &warning, advice)?;
        }
        if let Some((groups, why)) = affected(views, |view| refuse::leaves_only_failing(view, host))
        {
            let risk = format!(
                "{groups}: every other host that can lead fails its health check{why}, so clients may not be served after this drain"
            );
            let warning = format!(
                "only hosts that fail their health check can lead after this drain. To undo it: {resume}"
            );
            self.agree_to_risk(host, &risk, &warning, "fix the service on another host")?;
        }
        Ok(())
    }

    /// Refuses the drain because of a `risk`, with `advice`. Or else prints the risk, and then asks
    /// or prints the `warning`.
    fn agree_to_risk(
        &self,
        host: &str,
        risk: &str,
        warning: &str,
        advice: &str,
    ) -> Result<(), Error> {
        let refused = format!("{host} was not drained");
        if self.place.consent == Consent::Refused {
            return Err(Error::Refused(format!(
                "{risk}; {refused}: {advice}, or leave --unless-last out to drain {host} anyway"
            )));
        }
        self.say(risk);
        if self.place.consent == Consent::ToBeAsked {
            return confirm(&format!("drain {host} all the same?"), refused);
        }
        warn(&format!(
            "WARNING: {warning}. With --unless-last, such a drain is refused"
        ));
        Ok(())
    }

    /// Asks before a switchover that names neither a host nor a group moves several groups.
    pub(super) fn agree_to_move_all(&self) -> Result<(), Error> {
        if self.groups.len() < 2 || self.place.consent != Consent::ToBeAsked {
            return Ok(());
        }
        let names: Vec<&str> = self.groups.iter().map(|group| group.name()).collect();
        let (count, names) = (text::groups(names.len()), listed(&names, NAMED));
        let refused = "nothing was moved; to move one group: vip-elector switchover HOST GROUP";
        confirm(&format!("move all {count} ({names})?"), refused.to_owned())
    }
}

/// Returns the names of the groups at risk, if there are any. For a single group, also returns why
/// its other hosts cannot lead.
fn affected(
    views: &[GroupView],
    is_at_risk: impl Fn(&&GroupView) -> bool,
) -> Option<(String, String)> {
    let groups = groups_where(views, &is_at_risk);
    let first = views.iter().find(is_at_risk)?;
    let why = (groups.len() == 1).then(|| refuse::others(first));
    Some((listed(&groups, NAMED), why.unwrap_or_default()))
}

/// Asks a question on the terminal. Fails with the message `refused` unless the answer is yes.
fn confirm(question: &str, refused: String) -> Result<(), Error> {
    write(&format!("{question} [y/N] "))?;
    let mut answer = String::new();
    let _ = io::stdin().lock().read_line(&mut answer);
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Error::Refused(refused)),
    }
}
