//! Reads files with a size limit, so that a wrong path, such as a disk image or `/dev/zero`, cannot
//! exhaust memory. All files outside `/proc` and `/sys` must be read through this module.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// The maximum size of any file that is read, in bytes. Keep in sync with docs/configuration.md.
pub const MAX_SIZE: usize = 4 << 20;

/// Returns the content of a file. Fails with [`ErrorKind::FileTooLarge`] above [`MAX_SIZE`].
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_opened(&File::open(path)?)
}

/// Returns the content of a file as text. Fails if the file is larger than [`MAX_SIZE`], or is not
/// UTF-8.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    String::from_utf8(read(path)?).map_err(|_| ErrorKind::InvalidData.into())
}

/// Returns the content of a file that is already open. Fails if it is larger than [`MAX_SIZE`].
pub fn read_opened(file: &File) -> io::Result<Vec<u8>> {
    let bytes = read_start(file, MAX_SIZE + 1)?;
    if bytes.len() > MAX_SIZE {
        let why = format!("it is larger than {} MiB; check the path", MAX_SIZE >> 20);
        return Err(io::Error::new(ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

/// Returns the first `length` bytes of a file, or all of a shorter one.
pub fn read_start(file: &File, length: usize) -> io::Result<Vec<u8>> {
    // The file may contain a secret, so allocate the buffer at its full size. A buffer that grows
    // is reallocated, which would leave copies of the secret in freed memory.
    let mut bytes = Vec::with_capacity(file.metadata()?.len().min(length as u64) as usize);
    file.take(length as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Returns the advice to append to a "cannot be read" message; empty if `error` already includes
/// advice.
pub fn advice(error: &io::Error) -> &'static str {
    match error.kind() == ErrorKind::FileTooLarge {
        true => "",
        false => "; it must exist and be readable by this user",
    }
}
