//! Reads the command line, runs the command or the daemon, and reports errors.
#![forbid(unsafe_code)]

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use vip_elector::config::keyword;
use vip_elector::logging::print_failure;
use vip_elector::process::crash;
use vip_elector::{cli, commands, daemon, logging, operate, setup};

fn main() -> ExitCode {
    // Block SIGHUP first: a reload may be requested at any time, and would kill the process before
    // the handler is installed.
    let _ = daemon::block_hangup();
    crash::abort_on_panic();
    let arguments: Vec<_> = std::env::args_os().collect();
    // The shell completion scripts call `vip-elector --complete WHAT` to get a list of names.
    if let [_, flag, what] = arguments.as_slice()
        && flag == "--complete"
    {
        let names = operate::known_names(what);
        let _ = io::stdout().write_all(names.as_bytes());
        return ExitCode::SUCCESS;
    }
    let has_arguments = arguments.len() > 1;
    let cli = match cli::parse(arguments) {
        Ok(cli) => cli,
        Err(error) => {
            if error.use_stderr()
                && let Some(status) = commands::report_check_usage_error(&error.to_string())
            {
                return status;
            }
            let _ = match error.use_stderr() && !io::stderr().is_terminal() {
                true => print_failure(&error.to_string()),
                false => error.print(),
            };
            if error.use_stderr() {
                commands::report_failure_to_systemd(&error.to_string());
            }
            return cli::exit_code(&error).into();
        }
    };
    if let Some(status) = setup::run(&cli) {
        return status;
    }
    commands::run(&cli).unwrap_or_else(|error| {
        if cli.is_daemon() {
            commands::report_failure_to_systemd(&format!("{error:#}"));
        }
        let format = cli.flags.get("log-format").map(keyword);
        let in_go = cli.is_daemon() && format.as_deref() == Some("go");
        let _ = if !has_arguments && commands::lacks_configuration(&error) {
            print_failure(&cli::overview())
        } else if in_go {
            let lines = logging::cannot_start_in_go(error.as_ref());
            io::stdout().write_all(lines.as_bytes())
        } else {
            print_failure(&format!("vip-elector: {error:#}"))
        };
        commands::exit_code(&error)
    })
}
