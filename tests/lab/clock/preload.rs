//! An `LD_PRELOAD` library that shifts a program's wall clock by the number of seconds in the file
//! `$VIP_LAB_CLOCK`.
//!
//! It overrides the C library's clock functions, and applies the file's current value on every
//! call. The lab compiles it at run time. It has no dependencies and allocates nothing.

use std::ffi::{c_char, c_int, c_long, c_void};
use std::ptr::null_mut;
use std::sync::atomic::{AtomicI64, AtomicPtr, Ordering};

const CLOCK_REALTIME: c_int = 0;
const CLOCK_REALTIME_COARSE: c_int = 5;
#[cfg(target_arch = "x86_64")]
const SYS_CLOCK_GETTIME: c_long = 228;
#[cfg(any(target_arch = "aarch64", target_arch = "riscv64"))]
const SYS_CLOCK_GETTIME: c_long = 113;
const PROT_READ: c_int = 1;
const MAP_SHARED: c_int = 1;

#[repr(C)]
pub struct Time {
    seconds: i64,
    /// Nanoseconds, or microseconds after `gettimeofday`.
    fraction: i64,
}

unsafe extern "C" {
    fn syscall(number: c_long, ...) -> c_long;
    fn getenv(name: *const c_char) -> *const c_char;
    fn open(path: *const c_char, flags: c_int, ...) -> c_int;
    fn close(file: c_int) -> c_int;
    fn mmap(
        at: *mut c_void,
        length: usize,
        protection: c_int,
        flags: c_int,
        file: c_int,
        offset: i64,
    ) -> *mut c_void;
}

/// `clock_gettime(2)`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn clock_gettime(clock: c_int, time: *mut Time) -> c_int {
    // SAFETY: the caller's arguments are passed to the kernel unchanged.
    let result = unsafe { syscall(SYS_CLOCK_GETTIME, clock, time) };
    if result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) {
        // SAFETY: `time` is valid, because the kernel has just written to it.
        unsafe { (*time).seconds += offset() };
    }
    result as c_int
}

/// `gettimeofday(2)`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn gettimeofday(time: *mut Time, _zone: *mut c_void) -> c_int {
    // SAFETY: `timeval` and `timespec` have the same layout, and differ only in the unit of the
    // second field.
    unsafe {
        let result = clock_gettime(CLOCK_REALTIME, time);
        if result == 0 {
            (*time).fraction /= 1000;
        }
        result
    }
}

/// `time(2)`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn time(into: *mut i64) -> i64 {
    let mut now = Time {
        seconds: 0,
        fraction: 0,
    };
    // SAFETY: `now` is a local variable, and the caller guarantees that `into` is null or valid.
    unsafe {
        clock_gettime(CLOCK_REALTIME, &raw mut now);
        if !into.is_null() {
            *into = now.seconds;
        }
    }
    now.seconds
}

static FILE: AtomicPtr<AtomicI64> = AtomicPtr::new(null_mut());

/// Returns the number of seconds in the file. The file is mapped at the first call, and never
/// unmapped.
fn offset() -> i64 {
    let mut file = FILE.load(Ordering::Acquire);
    if file.is_null() {
        file = map();
        FILE.store(file, Ordering::Release);
    }
    if file.is_null() {
        return 0;
    }
    // SAFETY: `file` points to eight mapped bytes that are never unmapped.
    unsafe { (*file).load(Ordering::Relaxed) }
}

fn map() -> *mut AtomicI64 {
    // SAFETY: the strings are NUL-terminated, and a failed mapping is never used.
    unsafe {
        let path = getenv(c"VIP_LAB_CLOCK".as_ptr());
        if path.is_null() {
            return null_mut();
        }
        let file = open(path, 0);
        if file < 0 {
            return null_mut();
        }
        let mapped = mmap(null_mut(), 8, PROT_READ, MAP_SHARED, file, 0);
        close(file);
        if mapped as isize == -1 {
            null_mut()
        } else {
            mapped.cast()
        }
    }
}
