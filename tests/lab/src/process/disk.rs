//! Applier: a file on a simulated disk, whose writes the lab can make hang.
//!
//! A real frozen file system would outlive a killed lab, and keep its device busy. So the lab
//! serves the file through FUSE (`linux/fuse.h`): a writer hangs in the kernel as with any disk,
//! and the file system disappears when the lab exits.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

/// The smallest buffer for a request that the kernel accepts, in bytes.
const ROOM: usize = 8192;
/// The most that the kernel may write in one request, in bytes.
const MOST_WRITTEN: u32 = 4096;
/// The version of the FUSE protocol that the answers follow.
const VERSION: [u32; 2] = [7, 23];
/// The file's mode: a regular file that only its owner may read and write.
const MODE: u32 = 0o100_600;
/// Flags of the opened file: writes are not cached, and there is no file position.
const OPENED_AS_STREAM: u32 = 1 | 1 << 2 | 1 << 4;

/// A simulated disk that holds a single file. It disappears when every process has closed the file.
#[derive(Clone, Debug)]
pub struct Disk {
    still_until: Arc<Mutex<Instant>>,
}

impl Disk {
    /// Opens a file on a new disk, which passes everything that is written on to `sink`. There must
    /// be nothing at the path `place` yet.
    ///
    /// # Errors
    /// If the kernel has no FUSE, or does not let this process use it.
    pub fn open(place: &Path, sink: impl Write + Send + 'static) -> io::Result<(File, Self)> {
        let kernel = File::options()
            .read(true)
            .write(true)
            .open("/dev/fuse")
            .map_err(|cause| io::Error::new(cause.kind(), format!("/dev/fuse: {cause}")))?;
        File::create_new(place)?;
        let options = format!(
            "fd={},rootmode={MODE:o},user_id=0,group_id=0,allow_other",
            kernel.as_raw_fd()
        );
        let safe = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        let mounted = mount(
            Some("vip-lab"),
            place,
            Some("fuse"),
            safe,
            Some(options.as_str()),
        );
        let disk = Self {
            still_until: Arc::new(Mutex::new(Instant::now())),
        };
        let opened = mounted.map_err(io::Error::from).and_then(|()| {
            let serving = disk.clone();
            std::thread::Builder::new()
                .name("disk".to_owned())
                .spawn(move || serving.serve(kernel, sink))?;
            let file = File::options().write(true).open(place);
            // Processes that have the file open can still use it after this.
            umount2(place, MntFlags::MNT_DETACH)?;
            file
        });
        fs::remove_file(place)?;
        Ok((opened?, disk))
    }

    /// Makes all writes hang for `time` from now on.
    pub fn stall(&self, time: Duration) {
        *self.lock() = Instant::now() + time;
    }

    /// Answers the kernel's requests until the file is closed.
    fn serve(&self, mut kernel: File, mut sink: impl Write) -> io::Result<()> {
        let mut request = [0; ROOM];
        loop {
            let length = match kernel.read(&mut request) {
                // The process that made the request was interrupted.
                Err(error) if error.raw_os_error() == Some(Errno::ENOENT as i32) => continue,
                result => result?,
            };
            let Some(request) = Request::read(&request[..length]) else {
                return Err(io::ErrorKind::InvalidData.into());
            };
            let answer = match request.operation {
                Operation::Begin => {
                    let [major, minor] = VERSION;
                    let mut answer = vec![major, minor, 0, 0, 0, MOST_WRITTEN];
                    answer.resize(16, 0);
                    Ok(answer)
                }
                Operation::Describe => {
                    let mut answer = vec![0; 26];
                    answer[19..21].copy_from_slice(&[MODE, 1]);
                    Ok(answer)
                }
                Operation::Open => Ok(vec![0, 0, OPENED_AS_STREAM, 0]),
                Operation::Write(text) => {
                    let until = *self.lock();
                    std::thread::sleep(until.saturating_duration_since(Instant::now()));
                    sink.write_all(text)?;
                    Ok(vec![u32::try_from(text.len()).unwrap_or_default(), 0])
                }
                Operation::Close => return Ok(()),
                Operation::Unanswered => continue,
                Operation::Other => Err(Errno::ENOSYS),
            };
            match kernel.write(&request.answer(answer)) {
                Err(error) if error.raw_os_error() == Some(Errno::ENOENT as i32) => {}
                result => drop(result?),
            }
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Instant> {
        self.still_until
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// A request from the kernel.
struct Request<'a> {
    id: [u8; 8],
    operation: Operation<'a>,
}

enum Operation<'a> {
    Begin,
    Describe,
    Open,
    Write(&'a [u8]),
    Close,
    /// A request that expects no answer.
    Unanswered,
    /// A request that need not be supported.
    Other,
}

impl<'a> Request<'a> {
    fn read(bytes: &'a [u8]) -> Option<Self> {
        let number = u32::from_ne_bytes(bytes.get(4..8)?.try_into().ok()?);
        Some(Self {
            id: bytes.get(8..16)?.try_into().ok()?,
            operation: match number {
                2 | 36 | 42 => Operation::Unanswered,
                3 => Operation::Describe,
                14 => Operation::Open,
                // The data follows the 40 bytes that start every request, and the 40 bytes that
                // start a write.
                16 => Operation::Write(bytes.get(40 + 40..)?),
                18 => Operation::Close,
                26 => Operation::Begin,
                _ => Operation::Other,
            },
        })
    }

    fn answer(&self, answer: Result<Vec<u32>, Errno>) -> Vec<u8> {
        let (error, words) = match answer {
            Ok(words) => (0, words),
            Err(error) => (-(error as i32), Vec::new()),
        };
        let length = u32::try_from(16 + 4 * words.len()).unwrap_or_default();
        let head = [length.to_ne_bytes(), error.to_ne_bytes()].concat();
        let words = words.into_iter().flat_map(u32::to_ne_bytes);
        head.into_iter().chain(self.id).chain(words).collect()
    }
}
