//! Applier: finds the image and the modules of the kernel that `--kernel` names.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use vip_lab::parts::Linux;

use super::call;

/// A kernel for x86-64.
pub(super) struct Kernel {
    pub(super) image: PathBuf,
}

impl Kernel {
    /// Finds or downloads a kernel. A `.deb` given by the user is unpacked below `work`.
    pub(super) fn find(name: &Path, work: &Path) -> anyhow::Result<Self> {
        match name.to_str() {
            Some("5.10") => return Self::unpacked(&Linux::Debian11.directory()?),
            Some("6.1") => return Self::unpacked(&Linux::Debian12.directory()?),
            _ => {}
        }
        ensure!(
            name.is_file(),
            "cannot find the kernel {}: name 5.10, 6.1, or the path of an image or a .deb",
            name.display()
        );
        let image = name.canonicalize()?;
        if name.extension().is_none_or(|extension| extension != "deb") {
            return Ok(Self { image });
        }
        let directory = work.join("package");
        call(
            Command::new("dpkg-deb")
                .arg("-x")
                .arg(image)
                .arg(&directory),
        )?;
        Self::unpacked(&directory)
    }

    /// Returns the kernel's release and module directory: `lib/modules/RELEASE` for
    /// `boot/vmlinuz-RELEASE`. Returns `None` for any other image, which must have all drivers
    /// built in.
    pub(super) fn modules(&self) -> Option<(&str, PathBuf)> {
        let (release, top) = (release(&self.image)?, self.image.parent()?.parent()?);
        let places =
            ["lib/modules", "usr/lib/modules"].map(|directory| top.join(directory).join(release));
        Some((release, places.into_iter().find(|path| path.is_dir())?))
    }

    fn unpacked(package: &Path) -> anyhow::Result<Self> {
        let files = fs::read_dir(package.join("boot")).into_iter().flatten();
        let image = files
            .filter_map(|file| Some(file.ok()?.path()))
            .find(|path| release(path).is_some())
            .context("the package has no boot/vmlinuz-*; name one with a kernel's image")?;
        Ok(Self { image })
    }
}

fn release(image: &Path) -> Option<&str> {
    image.file_name()?.to_str()?.strip_prefix("vmlinuz-")
}
