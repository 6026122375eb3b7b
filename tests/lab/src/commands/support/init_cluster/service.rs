//! Applier: the service on a host, and the hook that may start it.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

use vip_lab::observer::{Greeter, Responder};
use vip_lab::worker::Worker;

use super::{Host, Service};

/// The maximum delay between the hook's run and the start of the simulated service.
const START: Duration = Duration::from_millis(40);

/// The service on one host. It ends when this is dropped.
pub(super) enum Server {
    Datagrams { _responder: Responder },
    Running { _greeter: Greeter },
    OnDemand { _manager: Worker },
}

/// The script that a host runs as its `on-leader` hook.
pub(crate) struct Hook {
    pub(crate) program: PathBuf,
    /// A marker file that the hook creates. The simulated service runs while it exists.
    started: PathBuf,
    failed: PathBuf,
}

impl Server {
    pub(super) fn start(host: &Host, service: Service) -> anyhow::Result<Self> {
        Ok(match service {
            Service::Datagrams(_) => Self::Datagrams {
                _responder: Responder::start(&host.namespace)?,
            },
            Service::Checked => Self::Running {
                _greeter: Greeter::start(&host.namespace)?,
            },
            Service::StartedByHook => Self::OnDemand {
                _manager: Hook::of(host).install(host)?,
            },
        })
    }
}

impl Hook {
    pub(crate) fn of(host: &Host) -> Self {
        Self {
            program: host.root.join("start-service"),
            started: host.root.join("service-started"),
            failed: host.root.join("service-failed"),
        }
    }

    /// Stops the service, which runs if this host has ever led.
    pub(crate) fn stop_service(&self) -> io::Result<()> {
        if self.started.exists() {
            fs::remove_file(&self.started)?;
        }
        Ok(())
    }

    /// Replaces the hook script with one that fails.
    pub(crate) fn make_fail(&self) -> io::Result<()> {
        self.write(&format!(": >'{}'; exit 1", self.failed.display()))
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failed.exists()
    }

    /// Configures the hook, and returns the thread that stands in for a service manager.
    fn install(self, host: &Host) -> anyhow::Result<Worker> {
        self.write(&format!(": >'{}'", self.started.display()))?;
        host.configure("on-leader", &self.program.to_string_lossy())?;
        let namespace = host.namespace.clone();
        Ok(Worker::start("service", move |stop| {
            let mut greeter = None;
            while stop.pause(START) {
                greeter = match self.started.exists() {
                    true => greeter.or_else(|| Greeter::start(&namespace).ok()),
                    false => None,
                };
            }
        })?)
    }

    fn write(&self, commands: &str) -> io::Result<()> {
        fs::write(&self.program, format!("#!/bin/sh\n{commands}\n"))?;
        fs::set_permissions(&self.program, Permissions::from_mode(0o755))
    }
}
