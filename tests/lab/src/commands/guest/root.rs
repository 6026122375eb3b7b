//! Applier: collects the files for a QEMU guest, and packs them into its initramfs.
//!
//! The guest has no disk and no shared directory. Its emulated clock jumps ahead while it is idle,
//! so any wait for the host's I/O would look like a long stall.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Component, Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use super::kernel::Kernel;
use super::{call, needed, quoted};

/// The directories whose modules a guest can load, without their subdirectories.
const MODULES: &str = "crypto lib fs/fuse drivers/net drivers/net/bonding drivers/net/ipvlan net/802 \
    net/8021q net/bridge net/ipv4 net/ipv4/netfilter net/ipv6 net/ipv6/netfilter net/llc net/netfilter \
    net/packet net/sched net/tls";

/// A directory of links to this machine's files, which have the same paths in the guest.
pub(super) struct Root(PathBuf);

impl Root {
    /// Creates a guest root with the basics: a shell, `modprobe`, and the modules of `kernel`.
    pub(super) fn new(directory: PathBuf, kernel: &Kernel) -> anyhow::Result<Self> {
        let root = Self(directory);
        root.add_program_as(&needed("busybox")?, "/busybox/busybox".as_ref())?;
        root.add_program_as(&needed("modprobe")?, "/sbin/modprobe".as_ref())?;
        root.add_program("/bin/sh".as_ref())?;
        // `nft` reads protocol names from this file.
        let protocols = Path::new("/etc/protocols");
        if protocols.exists() {
            root.link(protocols, protocols)?;
        }
        if let Some((release, modules)) = kernel.modules() {
            root.add_modules(release, &modules)
                .with_context(|| format!("cannot take the modules from {}", modules.display()))?;
        }
        Ok(root)
    }

    /// Adds a program with its libraries.
    pub(super) fn add_program(&self, path: &Path) -> anyhow::Result<()> {
        self.add_program_as(path, path)
    }

    /// Returns the path of an initramfs that runs `script`, and sends back what it wrote below `target`.
    pub(super) fn pack(self, script: &str, target: &Path) -> anyhow::Result<PathBuf> {
        let settings = std::env::vars_os()
            .filter(|(name, _)| name.to_str().is_some_and(is_setting))
            .map(|(name, value)| format!("export {}={}\n", quoted(name), quoted(value)));
        let settings = format!(
            "{}here={} lab={} target={}\n",
            settings.collect::<String>(),
            quoted(std::env::current_dir()?),
            quoted(env!("CARGO_MANIFEST_DIR")),
            quoted(target),
        );
        fs::write(self.0.join("settings"), settings)?;
        fs::write(self.0.join("steps"), script)?;
        fs::write(self.0.join("init"), include_str!("init.sh"))?;
        fs::set_permissions(self.0.join("init"), fs::Permissions::from_mode(0o755))?;
        let archive = self.0.with_extension("cpio");
        let pack =
            r#"find . -print0 | "$0" --create --null --dereference --format=newc --owner=0:0"#;
        call(
            Command::new("sh")
                .args(["-c", pack])
                .arg(needed("cpio")?)
                .current_dir(&self.0)
                .stdout(fs::File::create(&archive)?),
        )
        .context("cannot pack the guest's files")?;
        Ok(archive)
    }

    fn add_program_as(&self, path: &Path, inside: &Path) -> anyhow::Result<()> {
        ensure!(path.is_file(), "cannot find the program {}", path.display());
        self.link(path, inside)?;
        // Ignore the exit status: `ldd` fails for a static binary, which needs no libraries.
        let listed = Command::new("ldd")
            .arg(path)
            .output()
            .context("cannot run ldd")?;
        String::from_utf8_lossy(&listed.stdout)
            .split_whitespace()
            .map(Path::new)
            .filter(|word| word.is_absolute() && word.is_file())
            .try_for_each(|library| self.link(library, library))
    }

    fn add_modules(&self, release: &str, modules: &Path) -> anyhow::Result<()> {
        let inside = Path::new("/lib/modules").join(release);
        let directories = MODULES
            .split(' ')
            .map(|directory| modules.join("kernel").join(directory));
        for file in directories.flat_map(fs::read_dir).flatten() {
            let path = file?.path();
            if path.is_file() {
                self.link(&path, &inside.join(path.strip_prefix(modules)?))?;
            }
        }
        fs::create_dir_all(self.0.join("lib/modules").join(release))?;
        call(
            Command::new(needed("depmod")?)
                .arg("-b")
                .arg(&self.0)
                .arg(release),
        )
    }

    fn link(&self, file: &Path, inside: &Path) -> anyhow::Result<()> {
        let mut link = self.0.clone();
        for component in std::path::absolute(inside)?.components() {
            fs::create_dir_all(&link)?;
            match component {
                Component::Normal(name) => link.push(name),
                Component::ParentDir if link != self.0 => _ = link.pop(),
                Component::Prefix(_)
                | Component::RootDir
                | Component::CurDir
                | Component::ParentDir => {}
            }
        }
        if !link.exists() {
            symlink(file.canonicalize()?, link)?;
        }
        Ok(())
    }
}

/// Returns whether an environment variable configures the lab, and must therefore be passed to the
/// guest.
fn is_setting(name: &str) -> bool {
    ["PATH", "HOME", "XDG_CACHE_HOME"].contains(&name)
        || name.starts_with("VIP_LAB_")
        || name.ends_with("_BIN")
}
