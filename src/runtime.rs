//! The runtime directory, which holds the state that a daemon process leaves for its successor, and
//! the lock files that prevent a second process for the same group.
//!
//! It is `$RUNTIME_DIRECTORY`, which systemd sets, or else `/run/vip-elector`. The directory is
//! optional: if it is not writable, the only effect is that a restart takes longer.

pub mod address;
pub(crate) mod control;
pub mod disk;
pub(crate) mod follower;
pub mod lock;
pub mod secret;
pub mod session;

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The maximum number of bytes of a trigger key that are used in a file name. Escaping expands each
/// byte to at most three characters.
const MAX_NAME: usize = 70;

/// The longest path of a Unix socket, in bytes: the size of `sun_path` in unix(7), without the NUL
/// at its end.
const MAX_SOCKET: usize = 107;

/// Where systemd creates the runtime directories of services.
const RUN: &str = "/run";

/// The default name of the runtime directory. The directories of systemd template instances start
/// with this name.
const NAME: &str = "vip-elector";

/// The maximum number of runtime directories of template instances (`vip-elector@NAME`) to search.
/// No real host has more.
const MAX_INSTANCES: usize = 256;

/// The path of a daemon's runtime directory.
#[derive(Clone, Debug)]
pub struct RuntimeDirectory {
    // An `Arc`, because every group keeps clones of this path for its files.
    path: Arc<Path>,
}

impl RuntimeDirectory {
    /// Returns `$RUNTIME_DIRECTORY`, or else `$UNIT_RUNTIME_DIRECTORY`. systemd sets the former
    /// only since version 240, so the template unit sets the latter as a fallback. The unit cannot
    /// set `RUNTIME_DIRECTORY` itself, because that would override a `RuntimeDirectory=` in a
    /// drop-in.
    pub(crate) fn variable() -> Option<String> {
        Self::variable_in(|name| std::env::var(name).ok())
    }

    /// Like [`Self::variable`], for the `environment` of another process.
    pub(crate) fn variable_in(environment: impl Fn(&str) -> Option<String>) -> Option<String> {
        let names = ["RUNTIME_DIRECTORY", "UNIT_RUNTIME_DIRECTORY"];
        names.into_iter().find_map(environment)
    }

    /// Returns the first directory of `$RUNTIME_DIRECTORY`, or the default if the variable names
    /// none. Does not access the directory.
    pub fn of(variable: Option<&str>) -> Self {
        named(variable)
            .unwrap_or_else(|| Path::new(RUN).join(NAME))
            .into()
    }

    /// Returns the runtime directories that daemons on this host may be using: the first one in
    /// `$RUNTIME_DIRECTORY` if that is set, otherwise the default and those of all template
    /// instances.
    pub(crate) fn all(variable: Option<&str>) -> Vec<Self> {
        match named(variable) {
            Some(path) => vec![path.into()],
            None => Self::below(Path::new(RUN)),
        }
    }

    fn below(run: &Path) -> Vec<Self> {
        let instances = [format!("{NAME}@"), format!("{NAME}-follow@")];
        let entries = fs::read_dir(run).into_iter().flatten().flatten();
        let mut instances: Vec<PathBuf> = entries
            .filter(|entry| {
                instances
                    .iter()
                    .any(|prefix| entry.file_name().to_string_lossy().starts_with(prefix))
            })
            .take(MAX_INSTANCES)
            .map(|entry| entry.path())
            .collect();
        instances.sort();
        let paths = std::iter::once(run.join(NAME)).chain(instances);
        paths.map(Self::from).collect()
    }

    /// Returns the path of the directory.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of the lock file that a group's daemon holds.
    pub fn lock_file(&self, group: &str) -> PathBuf {
        self.file(group, "lock")
    }

    /// Returns the path of a group's file with the extension `kind`.
    fn file(&self, group: &str, kind: &str) -> PathBuf {
        // A trigger key can be long and contain any character except NUL. To make it a valid file
        // name, escape special characters, and truncate a long key and append a checksum to keep it
        // unique.
        let tail = group.len().checked_sub(MAX_NAME).map(|_| checksum(group));
        let name: String = group
            .bytes()
            .take(MAX_NAME)
            .map(|byte| match byte {
                b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'-' => {
                    char::from(byte).to_string()
                }
                other => format!("_{other:02x}"),
            })
            .collect();
        let tail = tail.map(|sum| format!("-{sum:016x}")).unwrap_or_default();
        self.path.join(format!("{name}{tail}.{kind}"))
    }

    /// Returns the path of the Unix socket on which a group's daemon serves its status.
    pub fn socket(&self, group: &str) -> PathBuf {
        let path = self.file(group, "sock");
        if path.as_os_str().len() <= MAX_SOCKET {
            return path;
        }
        self.path.join(format!("{:016x}.sock", checksum(group)))
    }

    /// Returns the paths of all status sockets in the directory; none if it cannot be read.
    pub(crate) fn sockets(&self) -> Vec<PathBuf> {
        self.files_of_kind("sock")
    }

    fn files_of_kind(&self, wanted: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(&self.path).into_iter().flatten().flatten();
        let paths = entries.map(|entry| entry.path());
        let mut files: Vec<_> = paths
            .filter(|path| path.extension().is_some_and(|kind| kind == wanted))
            .collect();
        files.sort();
        files
    }

    /// Calls `file` to create a file in the runtime directory. If the directory is missing, creates
    /// it and retries.
    fn create<T>(&self, file: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match file() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.make()?;
                file()
            }
            created => created,
        }
    }

    /// Creates the directory if it is missing.
    fn make(&self) -> io::Result<()> {
        // Follow a dangling symlink: systemd leaves one behind when a service with `DynamicUser=`
        // stops.
        let location = match fs::read_link(&self.path) {
            Ok(target) => self.path.with_file_name(target),
            Err(_) => self.path.to_path_buf(),
        };
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o755)
            .create(location)
    }
}

impl From<PathBuf> for RuntimeDirectory {
    fn from(path: PathBuf) -> Self {
        Self { path: path.into() }
    }
}

fn named(variable: Option<&str>) -> Option<PathBuf> {
    variable
        .and_then(|directories| directories.split(':').next())
        .filter(|directory| !directory.is_empty())
        .map(PathBuf::from)
}

/// Returns the 64-bit FNV-1a hash of `text`. It must never change, because different versions must
/// derive the same names from it.
pub(crate) fn checksum(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |sum, byte| {
        (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// Reads a JSON record from a file. Returns `None` if it is missing, unreadable or invalid.
fn read<T: DeserializeOwned>(path: &Path) -> Option<T> {
    let file = fs::OpenOptions::new()
        .read(true)
        // Use `O_NONBLOCK`, so that opening does not hang if the path is a named pipe.
        .custom_flags(nix::libc::O_NONBLOCK)
        .open(path)
        .ok()?;
    serde_json::from_slice(&vip_base::file::read_opened(&file).ok()?).ok()
}

/// Atomically replaces a file with `record` as JSON, so that readers never see a partial write.
fn write<T: Serialize>(path: &Path, record: &T) -> io::Result<()> {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    let new = PathBuf::from(new);
    // Remove any existing temporary file: it may be left over from a crash, or be a symlink planted
    // to redirect the write.
    remove(&new)?;
    let mut file = fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&new)?;
    let written = serde_json::to_vec(record)
        .map_err(io::Error::from)
        .and_then(|text| file.write_all(&text))
        .and_then(|()| fs::rename(&new, path));
    if written.is_err() {
        let _ = remove(&new);
    }
    written
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Returns the kernel's boot ID. Records include it, because the state that they describe does not
/// survive a reboot.
fn boot_id() -> io::Result<String> {
    static KNOWN: OnceLock<String> = OnceLock::new();
    if let Some(known) = KNOWN.get() {
        return Ok(known.clone());
    }
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    Ok(KNOWN.get_or_init(|| id.trim().to_owned()).clone())
}

/// Returns the inode number of the network namespace. Records include it, because a VIP belongs to
/// one namespace, and all containers on a host share the boot ID.
fn network() -> io::Result<u64> {
    static KNOWN: OnceLock<u64> = OnceLock::new();
    if let Some(known) = KNOWN.get() {
        return Ok(*known);
    }
    let id = fs::metadata("/proc/self/ns/net")?.ino();
    Ok(*KNOWN.get_or_init(|| id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_file_path_is_first_configured_runtime_directory_plus_escaped_group_name() {
        let directory = RuntimeDirectory::of(Some("/run/first:/run/second"));
        assert_eq!(
            directory.file("service/pg cluster/leader", "session"),
            Path::new("/run/first/service_2fpg_20cluster_2fleader.session")
        );
        for empty in [None, Some("")] {
            assert_eq!(
                RuntimeDirectory::of(empty).file("key", "lock"),
                Path::new("/run/vip-elector/key.lock")
            );
        }
    }

    #[test]
    fn runtime_directories_of_all_template_instances_are_found() {
        let run = tempfile::tempdir().unwrap();
        for name in [
            "vip-elector@web",
            "vip-elector@a b",
            "vip-elector-lab",
            "consul",
        ] {
            fs::create_dir(run.path().join(name)).unwrap();
        }
        let found = RuntimeDirectory::below(run.path());
        let found: Vec<_> = found.iter().map(RuntimeDirectory::path).collect();
        let expected = ["vip-elector", "vip-elector@a b", "vip-elector@web"];
        assert_eq!(found, expected.map(|name| run.path().join(name)));
        let named = RuntimeDirectory::all(Some("/run/first:/run/second"));
        assert_eq!(named.len(), 1);
        assert_eq!(named[0].path(), Path::new("/run/first"));
    }

    #[test]
    fn long_trigger_keys_get_short_distinct_file_names() {
        let directory = RuntimeDirectory::of(None);
        let named = |end: char| directory.file(&format!("{}{end}", "/".repeat(500)), "session");
        assert_ne!(named('a'), named('b'));
        assert!(named('a').file_name().unwrap().len() < 255 - ".new".len());
    }

    #[test]
    fn runtime_directory_is_created_at_dangling_symlink_target() {
        let run = tempfile::tempdir().unwrap();
        let path = run.path().join("vip-elector");
        for target in [Path::new("private/vip-elector"), &run.path().join("other")] {
            std::os::unix::fs::symlink(target, &path).unwrap();
            for _ in 0..2 {
                RuntimeDirectory::from(path.clone()).make().unwrap();
                assert!(path.is_dir(), "{}", target.display());
            }
            fs::remove_file(&path).unwrap();
        }
    }

    #[test]
    fn socket_path_fits_unix_socket_length_limit() {
        let directory = RuntimeDirectory::of(None);
        let path = directory.socket("service/pg/leader");
        assert_eq!(
            path,
            Path::new("/run/vip-elector/service_2fpg_2fleader.sock")
        );
        let named = |end: char| directory.socket(&format!("{}{end}", "k".repeat(90)));
        assert_ne!(named('a'), named('b'));
        assert!(named('a').as_os_str().len() <= MAX_SOCKET);
    }

    #[test]
    fn record_is_replaced_atomically_with_mode_0600() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key.session");
        fs::write(directory.path().join("key.session.new"), "left by a crash").unwrap();
        write(&path, &vec![1, 2]).unwrap();
        write(&path, &vec![3]).unwrap();
        assert_eq!(read::<Vec<u8>>(&path), Some(vec![3]));
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn invalid_file_or_fifo_is_read_as_no_record() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key.session");
        for garbage in [&b""[..], b"{", b"[300]", b"\xff\xfe", &[b' '; 100_000]] {
            fs::write(&path, garbage).unwrap();
            assert_eq!(
                read::<Vec<u8>>(&path),
                None,
                "{:?}",
                &garbage[..garbage.len().min(9)]
            );
        }
        fs::remove_file(&path).unwrap();
        nix::unistd::mkfifo(&path, nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert_eq!(read::<Vec<u8>>(&path), None, "a pipe that nobody writes");
    }
}
