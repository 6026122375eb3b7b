//! Driver: asks the operator before a drain leaves a group without a healthy leader, or a
//! switchover moves all groups.

use std::collections::BTreeSet;
use std::io::{self, BufRead};

use vip_store::admin::Admin;
use vip_store::text::shell_word;

use super::group::view::GroupView;
use super::pick::listed;
use super::wait::READY_TIMEOUT;
use super::{Error, MAX_LISTED_GROUPS, Operator, refuse, text, warn, write};

/// Whether the operator has agreed to a risky action, such as draining a group's last healthy host
/// or switching over all groups at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// The operator passed `--force`.
    Given,
    /// There is no terminal, as in a script. A risky drain fails, unless the VIP is already down.
    NoTerminal,
    /// The command runs on a terminal, and prompts the operator.
    Prompt,
    /// The operator passed `--unless-last`, so the command fails instead.
    Refused,
}

impl<S: Admin> Operator<'_, S> {
    /// Reads the state of the groups before `host` is drained. If a group has no other host that
    /// could lead, waits briefly, because another host's daemon may still be starting.
    pub(super) async fn views_before_drain(&self, host: &str) -> Result<Vec<GroupView>, Error> {
        let open = |views: &[GroupView]| {
            let waits =
                self.context.consent != Consent::Given && refuse::may_get_ready(views, host);
            // Count the groups that are worth waiting for: those that the drain would now leave
            // with no leader, or with only unhealthy standbys. Such a drain may be refused, and a
            // short wait may avoid that.
            let is_open = |view: &&GroupView| {
                refuse::leaves_no_leader(view, host) || refuse::leaves_only_failing(view, host)
            };
            views.iter().filter(|view| waits && is_open(view)).count()
        };
        Ok(self
            .views_when(self.groups, None, READY_TIMEOUT, open)
            .await?)
    }

    /// Returns the hosts that are expected to take over from `host` when it is drained. The list is
    /// empty if the drain goes ahead even without a successor, as with `--force`.
    ///
    /// The store accepts the drain only if none of these hosts has been drained meanwhile.
    /// Otherwise, hosts A and B could be drained at the same time, each on the assumption that the
    /// other takes over.
    pub(super) fn expected_successors<'a>(
        &self,
        host: &str,
        views: &'a [GroupView],
    ) -> Vec<&'a str> {
        let hosts = views
            .iter()
            .filter_map(|view| refuse::expected_successor(view, host));
        match self.context.consent {
            Consent::Given => Vec::new(),
            Consent::NoTerminal | Consent::Prompt | Consent::Refused => {
                Vec::from_iter(BTreeSet::from_iter(hosts))
            }
        }
    }

    /// Checks whether draining `host` would leave a group with no leader, with only unhealthy
    /// hosts, or with a leader whose vip-manager is stopped. If so, warns, prompts or fails,
    /// depending on the `Consent`.
    pub(super) fn confirm_drain(&self, host: &str, views: &[GroupView]) -> Result<(), Error> {
        let consent = self.context.consent;
        let needs_no_consent =
            |view: &&GroupView| consent == Consent::NoTerminal && refuse::is_down(view);
        let (down, others): (Vec<_>, Vec<_>) = views.iter().partition(needs_no_consent);
        self.confirm_risks(host, &others, consent)?;
        self.confirm_risks(host, &down, Consent::Given)
    }

    fn confirm_risks(
        &self,
        host: &str,
        views: &[&GroupView],
        consent: Consent,
    ) -> Result<(), Error> {
        let resume = format!("vip-elector resume {}", shell_word(host));
        if let Some((groups, why)) = affected(views, |view| refuse::leaves_no_leader(view, host)) {
            let loss = format!("{groups}: no other host can become the leader{why}");
            let warning = format!(
                "{host} is the last host that can lead. After this drain NO HOST HAS THE VIP until you run `{resume}`"
            );
            let advice = "wait until `vip-elector status` shows another host as standby";
            self.confirm_risk(host, consent, &loss, &warning, advice)?;
        }
        if let Some((groups, why)) = affected(views, |view| refuse::leaves_only_failing(view, host))
        {
            let risk = format!(
                "{groups}: every other host that can lead fails its health check{why}, so clients may not be served after this drain"
            );
            let warning = format!(
                "only hosts that fail their health check can lead after this drain. To undo it: {resume}"
            );
            self.confirm_risk(
                host,
                consent,
                &risk,
                &warning,
                "fix the service on another host",
            )?;
        }
        let is_hopeless = |view: &&&GroupView| refuse::leaves_only_broken_hooks(view, host);
        if let Some(GroupView { group, .. }) = views.iter().find(is_hopeless) {
            let risk = format!(
                "{group}: before-leader has failed or cannot be run on every standby, so no host may have the VIP after this drain"
            );
            let warning = format!(
                "no standby may be able to add the VIP after this drain. To undo it: {resume}"
            );
            self.confirm_risk(host, consent, &risk, &warning, "fix the hook on a standby")?;
        }
        let stopped =
            |view: &GroupView| refuse::successors_without_vip_manager(view, host).join(", ");
        if let Some(view) = views.iter().find(|view| !stopped(view).is_empty()) {
            let (group, stopped) = (&view.group, stopped(view));
            let risk = format!(
                "{group}: vip-manager is stopped on {stopped}, so no host may have the VIP after this drain"
            );
            let warning = format!(
                "a host whose vip-manager is stopped may lead after this drain. To undo it: {resume}"
            );
            let advice = format!("start vip-manager on {stopped}");
            self.confirm_risk(host, consent, &risk, &warning, &advice)?;
        }
        Ok(())
    }

    /// Implements [`check_drain`](super::check_drain).
    pub(super) async fn check_drain(&self, named: Option<&str>) -> Result<Consent, Error> {
        let mut consent = self.context.consent;
        for host in self.hosts(named) {
            let mut views = self.views_before_drain(host).await?;
            // This dry run only looks for VIPs that the drain would put at risk. So ignore two
            // errors that the real drain reports later: a group's store key belongs to another
            // program, or the host is in no group.
            views.retain(|view| refuse::foreign_key(view).is_ok());
            if refuse::drain(&views, host).is_err() {
                continue;
            }
            self.confirm_drain(host, &views)?;
            self.needed_hosts(host, &views).await?;
            let is_at_risk = |view| {
                refuse::leaves_no_leader(view, host)
                    || refuse::leaves_only_failing(view, host)
                    || !refuse::successors_without_vip_manager(view, host).is_empty()
            };
            if views.iter().any(is_at_risk) {
                consent = Consent::Given;
            }
        }
        Ok(consent)
    }

    /// Handles a risky drain according to the `Consent`: fails with `risk` and `advice`, prompts
    /// the operator, or prints `warning` and proceeds.
    fn confirm_risk(
        &self,
        host: &str,
        consent: Consent,
        risk: &str,
        warning: &str,
        advice: &str,
    ) -> Result<(), Error> {
        let refused = format!("{host} was not drained");
        let refusal = |how| {
            Error::Refused(format!(
                "{risk}; {refused}: {advice}, or {how} to drain {host} anyway"
            ))
        };
        match consent {
            Consent::Refused => Err(refusal("replace --unless-last with --force")),
            Consent::NoTerminal => Err(refusal("add --force")),
            Consent::Prompt => {
                self.print_line(risk);
                confirm(&format!("drain {host} anyway?"), refused)
            }
            Consent::Given => {
                self.print_line(risk);
                warn(&format!("WARNING: {warning}"));
                Ok(())
            }
        }
    }

    /// Asks the operator to confirm a switchover of several groups. Used when the command names
    /// neither a target host nor a group.
    pub(super) fn confirm_move_all(&self) -> Result<(), Error> {
        if self.groups.len() < 2 || self.context.consent != Consent::Prompt {
            return Ok(());
        }
        let names: Vec<&str> = self.groups.iter().map(|group| group.name()).collect();
        let (count, names) = (text::groups(names.len()), listed(&names, MAX_LISTED_GROUPS));
        let refused = "nothing was moved; to move one group: vip-elector switchover HOST GROUP";
        confirm(&format!("move all {count} ({names})?"), refused.to_owned())
    }
}

/// Describes the groups that match `is_at_risk`, as `(names, why)`. Returns `None` if none match.
///
/// `names` lists the groups for a message. If exactly one group matches, `why` names its unfit or
/// unhealthy hosts with their reasons. Otherwise `why` is empty.
fn affected(
    views: &[&GroupView],
    is_at_risk: impl Fn(&GroupView) -> bool,
) -> Option<(String, String)> {
    let at_risk = Vec::from_iter(views.iter().filter(|view| is_at_risk(view)));
    let groups = Vec::from_iter(at_risk.iter().map(|view| view.group.as_str()));
    let first = at_risk.first()?;
    let why = (groups.len() == 1).then(|| refuse::describe_unfit_hosts(first));
    Some((listed(&groups, MAX_LISTED_GROUPS), why.unwrap_or_default()))
}

/// Asks a question on the terminal. Fails with the message `refused` unless the answer is yes.
pub(super) fn confirm(prompt: &str, refused: String) -> Result<(), Error> {
    write(&format!("{prompt} [y/N] "))?;
    let mut answer = String::new();
    let _ = io::stdin().lock().read_line(&mut answer);
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Error::Declined(refused)),
    }
}
