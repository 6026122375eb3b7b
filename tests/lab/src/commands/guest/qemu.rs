//! Applier: runs a QEMU guest without a network device, and collects the result and files that its
//! `init.sh` sends back.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use vip_lab::time::until;

use super::call;

const MACHINE: &str = "-nodefaults -nic none -display none -no-reboot -m 3G \
    -serial stdio -serial file:written.tar -serial file:result";
const KVM: &str = "-accel kvm -cpu host -smp 2";
/// QEMU's options without KVM. The guest's clock advances one nanosecond per instruction and skips
/// idle time, so measurements do not depend on this machine's speed or load.
const EMULATED: &str = "-accel tcg -cpu qemu64,+rdrand -icount shift=0,sleep=off";
/// The guest's kernel command line. A panic exits QEMU, and CPU mitigations are off because they
/// differ between kernels and would distort comparisons.
const KERNEL: &str =
    "console=ttyS0 loglevel=3 panic=-1 mitigations=off cryptomgr.notests random.trust_cpu=on";

/// Boots `image` with the initramfs `archive`, and unpacks the guest's files into `target`. Returns
/// whether all of its steps succeeded.
pub(super) fn boot(
    qemu: &Path,
    image: &Path,
    archive: &Path,
    target: &Path,
    limit: Duration,
) -> anyhow::Result<bool> {
    let work = archive
        .parent()
        .context("the initramfs is in no directory")?;
    let has_kvm = File::options()
        .read(true)
        .write(true)
        .open("/dev/kvm")
        .is_ok();
    let mut guest = Command::new(qemu)
        .args(MACHINE.split(' '))
        .args(if has_kvm { KVM } else { EMULATED }.split(' '))
        .args(["-append", KERNEL, "-kernel"])
        .arg(image)
        .arg("-initrd")
        .arg(archive)
        .current_dir(work)
        .stdin(Stdio::null())
        .spawn()
        .context("cannot start QEMU")?;
    let ended = until("the guest to end", limit, || {
        let status = guest.try_wait().transpose();
        status.ok_or_else(|| "if the guest was still working, raise --limit".to_owned())
    });
    if ended.is_err() {
        guest.kill()?;
        guest.wait()?;
    }
    let status = ended??;
    ensure!(
        status.success(),
        "QEMU ended with {status}; see its message above"
    );
    let good = match fs::read_to_string(work.join("result"))?.trim() {
        "passed" => true,
        "failed" => false,
        _ => bail!(
            "the guest ended without a result; unless QEMU was stopped, check that the kernel has an initramfs, devtmpfs and three 8250 serial ports"
        ),
    };
    let written = work.join("written.tar");
    if fs::metadata(&written)?.len() > 0 {
        call(
            Command::new("tar")
                .arg("-xmf")
                .arg(written)
                .current_dir(target),
        )
        .context("cannot unpack the guest's files")?;
    }
    Ok(good)
}
