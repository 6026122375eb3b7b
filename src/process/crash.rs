//! Applier: installs a panic hook that aborts the whole process and keeps secrets out of the panic
//! message.

use std::any::Any;
use std::io::{self, Write};
use std::panic::Location;
use std::thread;
use std::time::Duration;

/// How long to wait before aborting, so that the log thread can write its queued lines.
const LAST_LINES: Duration = Duration::from_millis(20);

/// Makes a panic in any thread abort the process with SIGABRT.
///
/// If only the panicking task ended, the others would keep using its last state; for example, a
/// host would stay healthy with no health check running. No cleanup is needed: the kernel removes
/// the VIP when its lifetime expires, and the next process resumes the session.
pub fn abort_on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let _ = writeln!(
            io::stderr(),
            "{}",
            panic_message(panic.location(), panic.payload())
        );
        // Another thread writes the log, and its last lines show what led to the panic.
        thread::sleep(LAST_LINES);
        std::process::abort();
    }));
}

/// Formats the panic message. Only a message that is a constant in the source code is shown. One
/// that was formatted at run time may contain anything, even a token.
fn panic_message(location: Option<&Location<'_>>, payload: &(dyn Any + Send)) -> String {
    let location_text =
        location.map_or_else(|| "an unknown location".to_owned(), Location::to_string);
    let text = match payload.downcast_ref::<&'static str>() {
        Some(text) => text,
        None => "message omitted, because it may contain a secret",
    };
    format!("vip-elector: this is a bug, please report it: panicked at {location_text}: {text}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_message_is_printed_only_if_it_is_a_string_literal() {
        let here = Location::caller();
        let fixed: &(dyn Any + Send) = &"index out of reach";
        let made: &(dyn Any + Send) = &"token s3cr3t".to_owned();
        let message = panic_message(Some(here), fixed);
        assert!(message.contains("src/process/crash.rs:"), "{message}");
        assert!(message.ends_with("index out of reach"), "{message}");
        assert!(!panic_message(Some(here), made).contains("s3cr3t"));
        assert!(panic_message(None, made).contains("unknown location"));
    }
}
