//! Applier: reloads the configuration without stopping the elections. A new configuration is
//! applied either completely or not at all.
//!
//! A reload can change the groups, the store's endpoints and credentials, the health checks, the
//! hooks, the `spread` option (which balances the groups across the hosts), the status listen
//! address, the level of detail of the metrics, and the log format and level. An unchanged group
//! keeps its session, lock and VIPs.

use std::sync::Arc;
use std::time::SystemTime;

use tokio::signal::unix::Signal;
use tokio::sync::{mpsc, oneshot, watch};
use tracing::{error, info, warn};
use vip_base::calendar::rfc3339;
use vip_base::error_chain::Chain;

use super::active_config::ActiveConfig;
use super::checks::own_files::{OwnFiles, Reread};
use super::descriptors::OpenFiles;
use super::store::AccessError;
use super::{reload_addresses, reload_entries, reload_guard};
use crate::config::Config;
use crate::interfaces::has_permanent_copy;
use crate::logging::{Logging, TRANSITION};
use crate::status::RefusedReload;
use crate::status::registry::StatusRegistry;
use crate::systemd::{Notification, Systemd};
use crate::vip::probe::Prober;

/// The result of a reload: its warnings on success, or the reasons why it was refused.
type Outcome = Result<Vec<String>, Vec<String>>;

/// A reload request from the control socket.
pub(super) struct ReloadRequest {
    /// Whether to reload even if a new health check fails (`--force`).
    pub(super) is_forced: bool,
    pub(super) reply: oneshot::Sender<Outcome>,
}

/// The state of the task that performs reloads. `A` is the store's endpoints and credentials, ready
/// for use.
pub(super) struct Reloading<A> {
    pub(super) reread: Reread,
    pub(super) active: ActiveConfig,
    /// Probes new VIPs before a reload. `None` in Patroni mode, where a reload cannot change the
    /// VIPs.
    pub(super) prober: Option<Arc<Prober>>,
    /// Builds the store's endpoints and credentials from a new configuration. May block.
    pub(super) prepare: fn(&Config) -> Result<A, AccessError>,
    pub(super) replace: Box<dyn Fn(A) + Send + Sync>,
    pub(super) registry: StatusRegistry,
    pub(super) logging: Logging,
    pub(super) systemd: Systemd,
    /// The last reload, if it was refused.
    pub(super) refused: watch::Sender<Option<RefusedReload>>,
}

impl<A: Send + 'static> Reloading<A> {
    /// Performs one reload at a time, for each SIGHUP and each request. Never returns. Aborting it
    /// at any point cannot leave a configuration half applied.
    pub(super) async fn run(self, mut hangup: Signal, mut requests: mpsc::Receiver<ReloadRequest>) {
        let mut files = OwnFiles::new(self.registry.clone(), &self.active.get());
        for setting in files.check_settings(&self.active.get()) {
            warn!("{setting}");
        }
        loop {
            let request = tokio::select! {
                biased;
                Some(()) = hangup.recv() => None,
                Some(request) = requests.recv() => Some(request),
                () = files.due() => {
                    self.check_files(&mut files, false).await;
                    continue;
                }
            };
            info!("reloading the configuration");
            self.systemd.reloading();
            let (reread, prepare) = (Arc::clone(&self.reread), self.prepare);
            // Read on another thread, because a slow disk must not delay lease renewals.
            let reading = tokio::task::spawn_blocking(move || read(&reread, prepare));
            let is_forced = request.as_ref().is_some_and(|request| request.is_forced);
            let outcome = match reading.await {
                Ok(Ok((config, access))) => self.apply_config(config, access, is_forced).await,
                Ok(Err(lines)) => Err(lines),
                Err(error) => Err(vec![format!("cannot read the configuration: {error}")]),
            };
            match &outcome {
                Ok(_) => files.publish(&self.active.get()),
                Err(why) => self.refuse(why),
            }
            self.check_files(&mut files, outcome.is_err()).await;
            self.systemd.send_notification(&Notification::Ready);
            if let Some(request) = request {
                let _ = request.reply.send(outcome);
            }
        }
    }

    async fn check_files(&self, files: &mut OwnFiles, was_refused: bool) {
        files
            .check_files(&self.reread, &self.active.get(), was_refused)
            .await;
    }

    async fn apply_config(&self, config: Config, access: A, is_forced: bool) -> Outcome {
        let old = self.active.get();
        // Report these mistakes before advising a restart, which would not detect them.
        if self.prober.is_some() {
            reload_entries::check(&old, &config, is_forced).await?;
        }
        let changes = old.restart_for(&config);
        if !changes.is_empty() {
            let changes = changes.into_iter();
            let lines = changes.map(|change| format!("this change needs a restart: {change}"));
            return Err(lines.collect());
        }
        if let Err(too_few) = OpenFiles::of(&config).check() {
            return Err(vec![too_few.to_string()]);
        }
        if let settings @ [_, ..] = &config.vip_dependencies(has_permanent_copy)[..] {
            return Err(settings.iter().map(ToString::to_string).collect());
        }
        if let Some(prober) = &self.prober {
            reload_addresses::check(&old, &config, &self.registry, prober).await?;
        }
        let (failing, handover) =
            reload_guard::try_checks(&old, &config, &self.registry, is_forced).await?;
        self.logging.change(&config.log);
        (self.replace)(access);
        for warning in config.all_warnings() {
            warn!("{warning}");
        }
        for warning in &failing {
            warn!(target: TRANSITION, "{warning}");
        }
        self.active.replace(config);
        self.refused.send_replace(None);
        info!("the configuration was reloaded");
        // If this host fails the new health check, report success only after it has handed the VIP
        // over. The operator may reload the other host next, with the same faulty check. By then,
        // that host must know that it is the last healthy one, so that it refuses the reload.
        tokio::time::sleep(handover).await;
        Ok(failing)
    }

    /// Reports in the log and in the status why a reload was refused.
    fn refuse(&self, why: &[String]) {
        for line in why {
            error!(target: TRANSITION, "{line}");
        }
        error!(
            target: TRANSITION,
            "reload failed, and the previous configuration stays active; fix the error and reload \
             again"
        );
        self.refused.send_replace(Some(RefusedReload {
            at: rfc3339(SystemTime::now()),
            why: why.join("; "),
        }));
    }
}

/// Rereads the configuration, and calls `prepare` to build the store connection settings from it.
/// On failure, returns one message for each problem.
fn read<A>(
    reread: &Reread,
    prepare: fn(&Config) -> Result<A, AccessError>,
) -> Result<(Config, A), Vec<String>> {
    let config = reread().map_err(|problems| {
        let problems = Chain(problems.as_ref()).to_string();
        Vec::from_iter(problems.lines().map(str::to_owned))
    })?;
    let access = prepare(&config).map_err(|error| vec![Chain(&error).to_string()])?;
    Ok((config, access))
}
