//! Tests the panic handler, by running the test again in a child process that panics.

use std::os::unix::process::ExitStatusExt;

use nix::sys::signal::Signal;
use vip_elector::process::crash;

/// Set in the process that panics.
const CHILD: &str = "VIP_ELECTOR_TEST_PANICS";

const SECRET: &str = "s3cr3t-mark";

#[test]
fn panic_in_task_aborts_process_without_printing_secrets() {
    if std::env::var_os(CHILD).is_some() {
        panic_in_a_task();
    }
    let name = "crash::panic_in_task_aborts_process_without_printing_secrets";
    let output = crate::once_more(name, CHILD);
    let printed = String::from_utf8_lossy(&output.stderr);
    let aborted = Some(Signal::SIGABRT as i32);
    assert_eq!(
        output.status.signal(),
        aborted,
        "{}: {printed}",
        output.status
    );
    assert!(
        printed.contains("panicked at tests/hermetic/crash.rs:"),
        "{printed}"
    );
    assert!(!printed.contains(SECRET), "{printed}");
    assert!(!String::from_utf8_lossy(&output.stdout).contains(SECRET));
}

/// Panics in a task. Tokio catches that panic, and nothing waits for the task's result.
fn panic_in_a_task() -> ! {
    crash::abort_on_panic();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    runtime.block_on(async {
        tokio::spawn(async { panic!("the token {SECRET} is not valid") });
        tokio::task::yield_now().await;
        std::process::exit(0)
    })
}
