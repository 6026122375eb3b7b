//! Pure: checks that the daemon's systemd unit would start after a reboot, and can read its files.

use vip_store::text::shell_word;

use super::AS_ROOT;
use super::report::{Findings, Subject};
use crate::private_etcd::{ETCD, KEY};

/// What is known about the service that uses this configuration.
pub(super) struct ServiceFacts {
    /// The name of the systemd unit, if there is one, and whether it is enabled; or the error from
    /// querying systemd.
    pub(super) unit: Result<Option<(String, bool)>, String>,
    /// The files that the service cannot read, each as option name, path and cause. `None` if the
    /// current user cannot test this.
    pub(super) unreadable_files: Option<Vec<(&'static str, String, Obstacle)>>,
    /// Whether the daemon uses the private etcd, so that its files should have etcd's group.
    pub(super) is_private: bool,
    /// The config files of a site of `init` that every local user can read, although a command or
    /// URL in them may contain a password.
    pub(super) exposed_files: Vec<String>,
    /// Whether the unit has `Restart=no`, so that `vip-elector-renew` cannot replace its process.
    pub(super) never_restarts: bool,
    /// Whether hooks are configured and the unit has `KillMode=control-group`, with which systemd
    /// sends SIGTERM to a running hook when the unit stops.
    pub(super) kills_hooks: bool,
    pub(super) ties: Vec<StoreDependency>,
}

/// A systemd dependency that stops `unit` whenever the Consul or etcd unit `store` stops.
pub(super) struct StoreDependency {
    pub(super) unit: String,
    /// The dependency type: `Requires`, `BindsTo` or `PartOf`.
    pub(super) option: &'static str,
    pub(super) store: String,
}

/// Why a service cannot read a file.
pub(super) enum Obstacle {
    Permissions,
    Sandbox,
}

/// Returns advice on giving the daemon read access to the private etcd's TLS key. The file must
/// belong to etcd's group, or etcd itself could not read it.
pub(super) fn private_key_advice() -> String {
    format!(
        "{}; the unit also needs SupplementaryGroups={ETCD}, which `join` writes into the drop-in \
         private-etcd.conf",
        private_file_advice(KEY)
    )
}

/// Returns advice that lets only root and the daemon read a file, on a site of `init`.
pub(crate) fn private_file_advice(file: &str) -> String {
    let file = shell_word(file);
    format!("run `sudo chgrp {ETCD} {file} && sudo chmod 640 {file}`")
}

/// Adds the findings about the daemon's systemd unit.
pub(super) fn evaluate(facts: &ServiceFacts, findings: &mut Findings) {
    match &facts.unit {
        Ok(None) => {}
        Ok(Some((unit, true))) => findings.ok(Subject::Service, format!("{unit} is enabled")),
        Ok(Some((unit, false))) => findings.warning(
            Subject::Service,
            format!("{unit} is not enabled, so it will not start after a reboot"),
            format!("run `systemctl enable {}`", shell_word(unit)),
        ),
        Err(why) => findings.unknown(
            Subject::Service,
            format!("cannot check whether the daemon's unit is enabled: {why}"),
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
    if let Ok(Some((unit, _))) = &facts.unit
        && facts.kills_hooks
    {
        findings.warning(
            Subject::Service,
            format!(
                "{unit} has KillMode=control-group, so stopping the unit can kill a hook before \
                 it has finished"
            ),
            format!(
                "run `systemctl edit {}`, and set KillMode=mixed under [Service]",
                shell_word(unit)
            ),
        );
    }
    for tie in &facts.ties {
        let (unit, option, store) = (&tie.unit, tie.option, &tie.store);
        findings.warning(
            Subject::Service,
            format!("{unit} has {option}={store}, so it stops whenever {store} stops, as in an upgrade, and may not start again"),
            format!(
                "use Wants={store} instead (`systemctl cat {}` shows the file), then run `systemctl daemon-reload`",
                shell_word(unit)
            ),
        );
    }
    for file in &facts.exposed_files {
        findings.warning(
            Subject::Service,
            format!("every local user can read {file}, including any password in a check or hook"),
            private_file_advice(file),
        );
    }
    let Some(files) = &facts.unreadable_files else {
        return findings.unknown(
            Subject::Service,
            "cannot check whether the service's user can read the configured files",
            AS_ROOT,
        );
    };
    for (option, file, obstacle) in files {
        findings.problem(
            Subject::Service,
            format!("the service's user cannot read {file} ({option}), so the next reload or start will fail"),
            match obstacle {
                Obstacle::Permissions if file == KEY => private_key_advice(),
                Obstacle::Permissions if facts.is_private && *option == "config" => private_file_advice(file),
                Obstacle::Permissions => format!(
                    "check the permissions with `namei -l {}`; to share a secret, use a group (drop-in secrets.conf) or LoadCredential=",
                    shell_word(file)
                ),
                Obstacle::Sandbox => "move the file to /etc/vip-elector; the unit's sandbox hides its current directory".to_owned(),
            },
        );
    }
}
