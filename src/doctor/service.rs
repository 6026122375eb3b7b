//! Pure: judges whether the service would start again: after a reboot, and with the files that it has to read.

use vip_store::text::shell_word;

use super::AS_ROOT;
use super::report::{Findings, Subject};
use crate::private_etcd::{ETCD, KEY};

/// What is known about the service that uses this configuration.
pub(super) struct Facts {
    /// The service's unit, if any, and whether it starts at boot; or why systemd did not say.
    pub(super) unit: Result<Option<(String, bool)>, String>,
    /// The files that it cannot read, each with its option; `None` if this user cannot try that.
    pub(super) closed_files: Option<Vec<(&'static str, String, Obstacle)>>,
    /// Whether the unit has `Restart=no`, so that `vip-elector-renew` cannot replace its process.
    pub(super) never_restarts: bool,
    pub(super) ties: Vec<Tie>,
}

/// A line by which a unit stops whenever the store's does.
pub(super) struct Tie {
    pub(super) unit: String,
    /// `Requires`, or another option with that effect.
    pub(super) option: &'static str,
    pub(super) store: String,
}

/// Why a service cannot read a file.
pub(super) enum Obstacle {
    Permissions,
    Sandbox,
}

/// Returns how to let the daemon read the key of the private etcd. Under any other group, etcd itself could not read it.
pub(super) fn open_private_key() -> String {
    format!(
        "run `sudo chgrp {ETCD} {KEY} && sudo chmod 640 {KEY}`; the unit also needs SupplementaryGroups={ETCD}, which `join` \
         writes into the drop-in private-etcd.conf"
    )
}

/// Adds the findings that follow from the facts.
pub(super) fn judge(facts: &Facts, findings: &mut Findings) {
    match &facts.unit {
        Ok(None) => {}
        Ok(Some((unit, true))) => findings.ok(Subject::Service, format!("{unit} is enabled")),
        Ok(Some((unit, false))) => findings.warning(
            Subject::Service,
            format!("{unit} is not enabled: it would not start after a reboot"),
            format!("systemctl enable {}", shell_word(unit)),
        ),
        Err(why) => findings.unknown(
            Subject::Service,
            format!("whether its unit is enabled is not known: {why}"),
            AS_ROOT,
        ),
    }
    if let Ok(Some((unit, _))) = &facts.unit
        && facts.never_restarts
    {
        findings.warning(
            Subject::Service,
            format!(
                "{unit} has Restart=no, so an upgrade moves the VIP, and the daemon stays down \
                 after a crash"
            ),
            format!(
                "run `systemctl edit {}`, and set Restart=always under [Service]",
                shell_word(unit)
            ),
        );
    }
    for tie in &facts.ties {
        let (unit, option, store) = (&tie.unit, tie.option, &tie.store);
        findings.warning(
            Subject::Service,
            format!("{unit} has {option}={store}: it stops whenever that does, as in an upgrade, and may stay stopped"),
            format!(
                "write Wants={store} instead; `systemctl cat {}` shows the file; then run `systemctl daemon-reload`",
                shell_word(unit)
            ),
        );
    }
    let Some(files) = &facts.closed_files else {
        return findings.unknown(
            Subject::Service,
            "whether its user can read its files is not known",
            AS_ROOT,
        );
    };
    for (option, file, obstacle) in files {
        findings.problem(
            Subject::Service,
            format!("the service's user cannot read {file} ({option}): a reload fails, and so does its next start"),
            match obstacle {
                Obstacle::Permissions if file == KEY => open_private_key(),
                Obstacle::Permissions => format!(
                    "see `namei -l {}`; let it read a secret by a group, with the drop-in secrets.conf, or by LoadCredential=",
                    shell_word(file)
                ),
                Obstacle::Sandbox => "its unit hides that folder: move the file to /etc/vip-elector".to_owned(),
            },
        );
    }
}
