//! Tests that the daemon still takes the lock when its stdout is a full pipe that is not being
//! read.

use std::io::{Read, Write, pipe};

use libtest_mimic::Trial;
use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::agent::{Agent, eventually};
use crate::daemon::Site;
use crate::trial;

/// The smallest capacity of a pipe, in bytes.
const PIPE: usize = 4096;

/// The largest capacity that any process may set (`pipe-max-size`, pipe(7)), in bytes.
const PIPE_CAPACITY: usize = 1024 * 1024;

pub(crate) fn trials() -> Vec<Trial> {
    vec![trial(
        "daemon_leads_although_nobody_reads_its_log_output",
        unheard,
    )]
}

async fn unheard() {
    let agent = Agent::server();
    let site = Site::new("service/pg/leader", "host1")
        .flag(&format!("--addr={}", agent.url()))
        .flag("--log-level=trace");
    let (mut reader, mut writer) = pipe().unwrap();
    fcntl(&writer, FcntlArg::F_SETPIPE_SZ(PIPE.try_into().unwrap())).unwrap();
    writer.write_all(&[b'-'; PIPE]).unwrap();
    let mut command = site.command();
    let mut daemon = command.stdout(writer).spawn().unwrap();
    // Drop the test's copy of the pipe's write end, so that reading ends when the daemon exits.
    drop(command);
    eventually("the lock to be taken", || {
        let key = agent.request("GET", "kv/service/pg/leader", "");
        let locked = key.contains("\"Session\"");
        locked.then_some(()).ok_or(key)
    });
    let mut full = [0; PIPE];
    reader.read_exact(&mut full).unwrap();
    // From here on the pipe has room for everything that the daemon logs.
    fcntl(
        &reader,
        FcntlArg::F_SETPIPE_SZ(PIPE_CAPACITY.try_into().unwrap()),
    )
    .unwrap();
    kill(Pid::from_raw(daemon.id().cast_signed()), Signal::SIGTERM).unwrap();
    let mut output = String::new();
    reader.read_to_string(&mut output).unwrap();
    for line in ["joining the election", "LOCK ACQUIRED", "stopping"] {
        assert!(output.contains(line), "{line}: {output}");
    }
    assert!(daemon.wait().unwrap().success());
}
