//! Applier: the environment of a host's programs: its network namespace, its files, and a runtime
//! directory that is small enough for a test to fill.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::mount::{MntFlags, MsFlags, mount, umount2};

use super::group::{GROUPS, machine_yaml};
use super::program::fill_in;
use super::setup::failed;
use super::shared_file::MACHINE_FILE;
use super::{Error, Group, SharedFile, Store};
use crate::netns::{Namespace, before_exec};

/// The path at which every host finds its own runtime directory.
const RUNTIME_DIRECTORY: &str = "/run/vip-elector";

/// The base size of the runtime directory, and the extra size per additional group, in KiB.
const RUNTIME_SIZE_KIB: (usize, usize) = (64, 16);

/// The file that takes up the space in a full runtime directory.
const BALLAST: &str = "ballast";

/// A host's namespace, its directory, the configuration files of its groups, and where it finds the
/// store.
#[derive(Debug)]
pub(super) struct HostEnvironment {
    namespace: Namespace,
    address: Ipv4Addr,
    directory: PathBuf,
    configurations: Vec<PathBuf>,
    store: Store,
    endpoints: Vec<SocketAddr>,
}

impl HostEnvironment {
    /// Creates the host's directory, which contains:
    ///
    /// - `run`, a tmpfs of 64 KiB, or more if there are several groups;
    /// - `clock`, the offset of the host's wall clock;
    /// - the config files of the groups, or the `shared_file` that lists them all.
    pub(super) fn new(
        namespace: Namespace,
        address: Ipv4Addr,
        directory: PathBuf,
        groups: &[Group],
        shared_file: Option<&SharedFile>,
        store: Store,
        endpoints: Vec<SocketAddr>,
    ) -> Result<Self, Error> {
        let fail = |cause| failed("make a directory for", namespace.name(), cause);
        for sub in ["run", "machine", GROUPS].map(|sub| directory.join(sub)) {
            fs::create_dir_all(sub).map_err(fail)?;
        }
        fs::create_dir_all(RUNTIME_DIRECTORY).map_err(fail)?;
        // A reload may add a spare entry to a shared file.
        let more = groups.len().saturating_sub(1) + usize::from(shared_file.is_some());
        let room = RUNTIME_SIZE_KIB.0 + RUNTIME_SIZE_KIB.1 * more;
        let safe = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(
            Some("vip-lab"),
            &directory.join("run"),
            Some("tmpfs"),
            safe,
            Some(format!("mode=0755,size={room}k").as_str()),
        )
        .map_err(|cause| fail(cause.into()))?;
        let files = groups.iter().map(|group| directory.join(group.file()));
        let mut configurations: Vec<PathBuf> = files.collect();
        configurations.dedup();
        if shared_file.is_some() {
            let text = machine_yaml(store, &endpoints, namespace.name());
            fs::write(directory.join(MACHINE_FILE), text).map_err(fail)?;
        } else {
            for (group, file) in groups.iter().zip(&configurations) {
                fs::write(file, group.yaml_on(store, &endpoints, namespace.name()))
                    .map_err(fail)?;
            }
        }
        let place = Self {
            namespace,
            address,
            directory,
            configurations,
            store,
            endpoints,
        };
        place.step_clock(0)?;
        shared_file.map_or(Ok(()), |file| place.write_shared_file(file))?;
        Ok(place)
    }

    /// Replaces the shared file atomically, because a daemon or a command may be reading it.
    pub(super) fn write_shared_file(&self, file: &SharedFile) -> Result<(), Error> {
        let path = self.directory.join(SharedFile::NAME);
        let new = path.with_extension("new");
        fs::write(&new, fill_in(&file.to_string(), self))
            .and_then(|()| fs::rename(new, path))
            .map_err(|cause| self.failed("write the shared file of", cause))
    }

    pub(super) fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    /// Returns the address that the host had at its start.
    pub(super) fn address(&self) -> Ipv4Addr {
        self.address
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(super) fn store(&self) -> Store {
        self.store
    }

    /// Returns the host's `dcs-endpoints`.
    pub(super) fn endpoints(&self) -> &[SocketAddr] {
        &self.endpoints
    }

    /// Returns the paths of the configuration files of all groups.
    pub(super) fn configurations(&self) -> &[PathBuf] {
        &self.configurations
    }

    /// Returns a command that will run on this host.
    pub(super) fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = self.namespace.command(program);
        let own = self.directory.join("run").into_os_string();
        let own = std::ffi::CString::new(own.into_encoded_bytes()).unwrap_or_default();
        command.env("RUNTIME_DIRECTORY", RUNTIME_DIRECTORY);
        // The command already has its own mount namespace.
        before_exec(&mut command, move || {
            let none = None::<&str>;
            mount(
                Some(own.as_c_str()),
                RUNTIME_DIRECTORY,
                none,
                MsFlags::MS_BIND,
                none,
            )?;
            Ok(())
        });
        command
    }

    /// Deletes everything in the runtime directory, as a boot does.
    pub(super) fn clear(&self) -> Result<(), Error> {
        let run = self.directory.join("run");
        let clear = || {
            for entry in fs::read_dir(run)? {
                let path = entry?.path();
                if path.is_dir() {
                    fs::remove_dir_all(path)?;
                } else {
                    fs::remove_file(path)?;
                }
            }
            Ok(())
        };
        clear().map_err(|cause| self.failed("clear the runtime directory of", cause))
    }

    /// Fills the runtime directory to the last byte.
    pub(super) fn fill(&self) -> Result<(), Error> {
        let fill = || {
            let mut ballast = File::create(self.directory.join("run").join(BALLAST))?;
            loop {
                match ballast.write(&[0; 4096]) {
                    Ok(_) => {}
                    Err(error) if error.kind() == io::ErrorKind::StorageFull => return Ok(()),
                    Err(error) => return Err(error),
                }
            }
        };
        fill().map_err(|cause| self.failed("fill the runtime directory of", cause))
    }

    /// Frees the space in the runtime directory again.
    pub(super) fn empty(&self) -> Result<(), Error> {
        match fs::remove_file(self.directory.join("run").join(BALLAST)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(self.failed("empty the runtime directory of", error))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Sets the offset of the host's wall clock, in seconds, for programs that use the lab's clock
    /// library: see [`crate::clock`].
    pub(super) fn step_clock(&self, seconds: i64) -> Result<(), Error> {
        // The file is written in place, because programs have mapped it.
        File::options()
            .create(true)
            .write(true)
            .truncate(false)
            .open(self.directory.join("clock"))
            .and_then(|mut file| file.write_all(&seconds.to_ne_bytes()))
            .map_err(|cause| self.failed("step the clock of", cause))
    }

    fn failed(&self, action: &'static str, cause: io::Error) -> Error {
        failed(action, self.namespace.name(), cause)
    }
}

impl Drop for HostEnvironment {
    fn drop(&mut self) {
        let _ = umount2(&self.directory.join("run"), MntFlags::MNT_DETACH);
    }
}
