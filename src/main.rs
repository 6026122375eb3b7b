//! Reads the command line, restricts the process, runs the daemon, and reports errors.
#![forbid(unsafe_code)]

use std::ffi::OsString;
use std::io::{self, IsTerminal, Write};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use nix::net::if_::if_nametoindex;
use vip_core::election::candidate::GroupRead;
use vip_elector::cli::output;
use vip_elector::cli::style::Style;
use vip_elector::cli::{self, Cli, Command};
use vip_elector::config::{self, Config, Problems, Sources};
use vip_elector::daemon;
use vip_elector::doctor;
use vip_elector::doctor::acl;
use vip_elector::doctor::report::Level;
use vip_elector::logging;
use vip_elector::operate::{
    self, CommandContext, Consent, OperatorCommand, Settings, SettingsError, StatusOptions,
};
use vip_elector::process::crash;
use vip_elector::process::privileges;
use vip_elector::status::takeover;
use vip_elector::systemd::Systemd;

fn main() -> ExitCode {
    // SIGHUP, which asks for a reload, may arrive as soon as the process exists, and would end it.
    let _ = daemon::block_hangup();
    crash::abort_on_panic();
    let arguments: Vec<_> = std::env::args_os().collect();
    // The completions of the shells ask like this.
    if let [_, flag, what] = arguments.as_slice()
        && flag == "--complete"
    {
        let names = operate::known_names(what);
        let _ = io::stdout().write_all(names.as_bytes());
        return ExitCode::SUCCESS;
    }
    let cli = match cli::parse(arguments) {
        Ok(cli) => cli,
        Err(error) => {
            let _ = error.print();
            if error.use_stderr() {
                tell_systemd(&error.to_string());
            }
            return cli::exit_code(&error).into();
        }
    };
    match run(&cli) {
        Ok(code) => code,
        Err(error) => {
            if cli.command.is_none() {
                tell_systemd(&format!("{error:#}"));
            }
            let in_go = cli.command.is_none() && cli.flags.log_format.as_deref() == Some("go");
            let _ = if in_go {
                let lines = logging::cannot_start_in_go(error.as_ref());
                io::stdout().write_all(lines.as_bytes())
            } else {
                writeln!(io::stderr(), "vip-elector: {error:#}")
            };
            exit_code(&error)
        }
    }
}

fn run(cli: &Cli) -> anyhow::Result<ExitCode> {
    privileges::conceal_memory()?;
    if cli.command.is_some() {
        daemon::unblock_hangup()?;
    }
    let host_name = host_name()?;
    let load = |cli: &Cli| load(cli, &host_name);
    let settings = |cli: &Cli| Settings::of(&typed(), cli.clone());
    let config = match cli.command {
        Some(Command::CheckConfig) => return check(&load(cli).map_err(point_to_service)?),
        Some(Command::AclPolicy) => return print(&acl::policy(&load(&without_token(cli))?)),
        Some(Command::Reload) => return print(&operate::Reload::find(cli)?.run()?),
        Some(Command::Doctor) => return examine(&settings(cli)?, &host_name),
        Some(Command::Status) if !(cli.flags.json || cli.flags.watch || cli.flags.open) => {
            return show_status(cli, &host_name);
        }
        Some(
            Command::Status
            | Command::Switchover
            | Command::Failover
            | Command::Drain
            | Command::Resume
            | Command::Rebalance,
        ) => return operate(settings(cli)?, &host_name),
        None => load(cli)?.without_description(),
    };
    privileges::restrict(config.manage_vip)?;
    daemon::set_up_heap(&config);
    let logging = logging::init(&config.log).context(
        "starting the thread that writes the log; let this process have more tasks (TasksMax=, ulimit -u)",
    )?;
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    if cli.ignored > 0 {
        tracing::warn!(
            arguments = cli.ignored,
            "the last arguments are ignored, from a word on that is neither a flag nor a command; take them out"
        );
    }
    let again = cli.clone();
    let reread = move || Ok(reload(&again, &host_name)?.without_description());
    let ended = daemon::run(config, Arc::new(reread), logging.clone());
    let code = match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let error = anyhow::Error::from(error);
            tell_systemd(&format!("{error:#}"));
            // Once the log is set up, errors are logged and not printed.
            tracing::error!(target: logging::FATAL, "{error:#}");
            ExitCode::FAILURE
        }
    };
    logging.settle();
    Ok(code)
}

/// Reports to systemd why the daemon has not started, or ends.
fn tell_systemd(why: &str) {
    Systemd::find(|name| std::env::var_os(name)).tell_failure(why);
}

fn typed() -> Vec<OsString> {
    std::env::args_os().collect()
}

/// Shows the state of the groups; those of all daemons of this host if it is not said which one is meant.
fn show_status(cli: &Cli, host_name: &str) -> anyhow::Result<ExitCode> {
    let each = Settings::of_each(&typed(), cli)?;
    if each.is_empty() {
        return operate(Settings::of(&typed(), cli.clone())?, host_name);
    }
    let mut worst = ExitCode::SUCCESS;
    for (number, settings) in each.into_iter().enumerate() {
        if number > 0 {
            print("\n")?;
        }
        let code = operate(settings, host_name).unwrap_or_else(|error| {
            let _ = writeln!(io::stderr(), "vip-elector: {error:#}");
            exit_code(&error)
        });
        if code != ExitCode::SUCCESS {
            worst = code;
        }
    }
    Ok(worst)
}

/// Stands for the path of a file that only contains the trigger key.
const KEY_ALONE: &str = "--trigger-key";

fn operate(settings: Settings, host_name: &str) -> anyhow::Result<ExitCode> {
    let mut cli = settings.cli.clone();
    let order = order(&cli);
    // These commands hold no address, and the interface may not exist on this host.
    cli.flags.manage_vip = Some("false".to_owned());
    let key = cli.flags.trigger_key.take();
    if key.is_some() {
        cli.flags.vip_manager_config = vec![KEY_ALONE.into()];
    }
    let read = |path: &Path| match &key {
        Some(key) if path == Path::new(KEY_ALONE) => {
            // Every JSON string is also a YAML string.
            let key = serde_json::Value::from(key.as_str());
            Ok(format!("dcs-type: consul\ntrigger-key: {key}\n").into_bytes())
        }
        Some(_) | None => std::fs::read(path),
    };
    let environment = |name: &str| match name {
        "VIP_TRIGGER_KEY" if key.is_some() => None,
        name => settings.environment(name),
    };
    let sources = sources(host_name, &environment, &read, &[]);
    let written = settings.reading(|| config::load_usable(&cli, &sources))?;
    let mistakes = written
        .as_ref()
        .map_or_else(Some, |(_, some)| some.as_ref());
    let in_force = operate::configuration_in_force(&settings, &typed(), &cli, &sources, mistakes);
    let config = in_force.map_or(written, |config| Ok((config, None)));
    if cli.flags.open {
        operate::open_page(config.map_err(explain)?.0.listen)?;
        return Ok(ExitCode::SUCCESS);
    }
    let user = std::env::var("SUDO_USER").or_else(|_| std::env::var("USER"));
    let place = CommandContext {
        terminal: io::stdout().is_terminal(),
        style: Style::of_output(),
        consent: match io::stdin().is_terminal() && io::stdout().is_terminal() {
            _ if cli.flags.force => Consent::Given,
            _ if cli.flags.unless_last => Consent::Refused,
            true => Consent::ToBeAsked,
            false => Consent::Assumed,
        },
        has_daemon: settings.has_daemon(),
        who: &format!("{}@{host_name}", user.as_deref().unwrap_or("root")),
    };
    let well = match (config, &order) {
        (Ok((config, mistakes)), _) => operate::run(&config, mistakes.as_ref(), &order, &place)?,
        // A daemon of an earlier version does not say which files it has in force.
        (Err(problems), OperatorCommand::Status(wanted)) if settings.has_daemon() => {
            let why = format!(
                "the configuration of the running daemon cannot be read again:\n{problems}"
            );
            operate::status_without_configuration(settings.reports(), &why, wanted, &place)?
        }
        (Err(problems), _) if settings.has_daemon() => {
            let why = "the daemon goes on with the configuration that it has read before; correct the file, or name \
                       only the group with --trigger-key";
            return Err(anyhow::Error::from(problems).context(why));
        }
        (Err(problems), _) => return Err(explain(problems)),
    };
    Ok(match well {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    })
}

/// Returns what a command for operators is to do.
fn order(cli: &Cli) -> OperatorCommand {
    let (to, host, groups) = (&cli.flags.to, cli.names.first(), cli.groups().to_vec());
    match cli.command {
        Some(Command::Switchover) => OperatorCommand::Switchover {
            to: to.as_ref().or(host).cloned(),
            groups,
        },
        Some(Command::Failover) => OperatorCommand::Failover {
            groups,
            force: cli.flags.force,
        },
        Some(Command::Drain) => OperatorCommand::Drain(host.cloned()),
        Some(Command::Resume) => OperatorCommand::Resume(host.cloned()),
        Some(Command::Rebalance) => OperatorCommand::Rebalance,
        Some(
            Command::Status
            | Command::CheckConfig
            | Command::AclPolicy
            | Command::Doctor
            | Command::Reload,
        )
        | None => OperatorCommand::Status(StatusOptions {
            groups,
            list: cli.flags.list,
            json: cli.flags.json,
            watch: cli.flags.watch,
            wide: cli.flags.wide,
        }),
    }
}

/// Adds that no daemon runs whose settings could be used, if a file is missing.
fn explain(problems: Problems) -> anyhow::Error {
    match problems.lack_a_file() {
        true => anyhow::Error::from(problems).context(operate::why_none_runs()),
        false => problems.into(),
    }
}

/// Adds which flags the service of this host has, if no file is named.
fn point_to_service(error: anyhow::Error) -> anyhow::Error {
    let problems = error.downcast_ref::<Problems>();
    let flags = problems.filter(|problems| problems.lack_a_file());
    match flags.and_then(|_| operate::how_to_check()) {
        Some(how) => error.context(how),
        None => error,
    }
}

fn check(config: &Config) -> anyhow::Result<ExitCode> {
    let mut text = config.describe();
    let files = daemon::OpenFiles::of(config);
    text.push_str(&format!(
        "limits: {} of {} groups, {} of this shell's {} open files, up to {} hosts in a group\n",
        config.groups.len(),
        config::MOST_GROUPS,
        files.needed,
        files.limit,
        GroupRead::MAX_CANDIDATES
    ));
    if let Some(outlook) = takeover::outlook(config) {
        text.push_str(&format!("{outlook}\n"));
    }
    if let Err(too_few) = files.check() {
        text.push_str(&format!(
            "warning: with the limits of this shell, the daemon would not start: {too_few}\n"
        ));
    }
    print(&text)
}

fn print(text: &str) -> anyhow::Result<ExitCode> {
    output::print(text).context("printing the result")?;
    Ok(ExitCode::SUCCESS)
}

/// Adds a hint if the user may not read the configuration: without that, nobody can say whether
/// anything else is wrong with it.
fn advise(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref::<Problems>() {
        Some(problems) if problems.lack_permission() => error.context(format!(
            "this user may not look at this host's configuration; {}",
            doctor::AS_ROOT
        )),
        Some(_) | None => error,
    }
}

/// Runs the doctor. The exit status is a failure if there are problems.
fn examine(settings: &Settings, host_name: &str) -> anyhow::Result<ExitCode> {
    let flags = &settings.cli.flags;
    let (read, networks) = (|path: &Path| std::fs::read(path), config::networks());
    let environment = |name: &str| settings.environment(name);
    let sources = sources(host_name, &environment, &read, &networks);
    let load = || config::load_usable(&settings.cli, &sources);
    let loaded = settings.reading(load)?;
    let (config, mistakes) = loaded.map_err(explain).map_err(advise)?;
    let report = doctor::run(&config, mistakes.as_ref(), host_name, settings.user())?;
    let style = Style::of_output();
    print(&match (flags.json, flags.verbose) {
        (true, _) => report.json().context("writing the report as JSON")?,
        (false, true) => report.whole_text(style),
        (false, false) => report.text(style),
    })?;
    Ok(match report.count(Level::Problem) {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    })
}

/// Sets a token, so that no token file is read: the file may not exist yet, because the token is
/// created from this policy. The flag wins over all other settings.
fn without_token(cli: &Cli) -> Cli {
    let mut cli = cli.clone();
    cli.flags.token = Some("none".into());
    cli
}

fn load(cli: &Cli, host_name: &str) -> anyhow::Result<Config> {
    let read = |path: &Path| std::fs::read(path);
    let networks = config::networks();
    let sources = sources(host_name, &config::process_environment, &read, &networks);
    Ok(config::load(cli, &sources)?)
}

/// Loads the configuration again with the host name from the start of the process, because
/// vip-manager also keeps that name.
fn reload(cli: &Cli, host_name: &str) -> anyhow::Result<Config> {
    let config = load(cli, host_name)?;
    let now = self::host_name()?;
    let values = |config: &Config| {
        let groups = config.groups.iter();
        groups
            .map(|group| group.trigger_value.clone())
            .collect::<Vec<_>>()
    };
    if now != host_name && load(cli, &now).is_ok_and(|other| values(&other) != values(&config)) {
        tracing::warn!(
            "this host is called {now} by now, and goes on as {host_name} here; restart vip-elector, and vip-manager where it \
             runs beside it, for both to take the new name"
        );
    }
    Ok(config)
}

fn host_name() -> anyhow::Result<String> {
    let name = nix::unistd::gethostname().context("asking for the host name")?;
    Ok(name.to_string_lossy().into_owned())
}

fn sources<'a>(
    host_name: &'a str,
    environment: &'a dyn Fn(&str) -> Option<String>,
    read: &'a dyn Fn(&Path) -> io::Result<Vec<u8>>,
    networks: &'a [(String, Ipv4Addr, u8)],
) -> Sources<'a> {
    Sources {
        environment,
        read,
        list: &config::list_directory,
        interface_exists: &|name| if_nametoindex(name).is_ok(),
        networks,
        host_name,
    }
}

fn exit_code(error: &anyhow::Error) -> ExitCode {
    match error.downcast_ref::<privileges::Error>() {
        Some(privileges::Error::Missing(_)) => return cli::EXIT_NO_PERMISSION.into(),
        Some(privileges::Error::Caps(_) | privileges::Error::Refused { .. }) | None => {}
    }
    let is_no_group = matches!(
        error.downcast_ref::<operate::Error>(),
        Some(operate::Error::NoSuchGroup(_))
    );
    if is_no_group || error.is::<Problems>() || error.is::<SettingsError>() {
        return cli::EXIT_USAGE.into();
    }
    ExitCode::FAILURE
}
