//! Pure: loads a configuration by reading the files, resolving the options topic by topic, and
//! assembling the [`Config`]. The order of these steps determines the order of the `check-config`
//! output.

use std::mem;
use std::path::Path;
use std::sync::Arc;

use vip_store::renewal::Renewal;

use super::layers::Reader;
use super::options::{ADDRESS_LIFETIME, CONFIG_DIR, ETCD_PASSWORD, MANAGE_VIP, PEER_LISTEN, TOKEN};
use super::origin::Origin;
use super::process::Process;
use super::report::{Fault, Findings, Problem, Problems, Warning, WarningKind};
use super::service::Service;
use super::{
    Config, Flags, Sources, access, address_options, directory, files, follow, group, hooks, peers,
    private_etcd, relations, store,
};

/// Selects between [`super::load`] and [`super::load_without_secrets`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Strict,
    WithoutSecrets,
}

/// Loads the configuration. It is an error if it has more than `max_groups` groups.
pub(super) fn load_up_to(
    max_groups: usize,
    mode: Mode,
    flags: &Flags,
    sources: &Sources<'_>,
) -> Result<Config, Problems> {
    let mut reader = Reader::new(flags, *sources);
    reader.reads_secrets = mode != Mode::WithoutSecrets;
    let (files, variables) = if flags.follow {
        let (file, variables) = files::read_for_follower(&mut reader).unzip();
        (Vec::from_iter(file), variables)
    } else {
        (files::read(&mut reader), None)
    };
    let groups = files.iter().map(|file| 1 + file.groups().len()).sum();
    if groups > max_groups {
        let findings = &mut reader.findings;
        let fault = Fault::TooManyGroups {
            groups,
            max: max_groups,
        };
        findings.problem_at(CONFIG_DIR.name, &Origin::Default, fault);
    }
    let environment = |name: &str| {
        let own = (sources.environment)(name).filter(|value| !value.is_empty());
        own.or_else(|| variables.as_ref()?.get(name).cloned())
    };
    reader.files = &files;
    reader.sources.environment = &environment;
    match flags.follow {
        true => store::of_follower(&mut reader),
        false => store::resolve(&mut reader),
    }
    let config = assemble(&mut reader);
    conclude(config, reader.findings)
}

/// Resolves all options into a `Config`. `None` implies that a problem was reported, but `Some`
/// does not imply that there was none. Problems and warnings are left in `reader`.
fn assemble(reader: &mut Reader<'_>) -> Option<Config> {
    let follow = follow::Draft::resolve(reader);
    let process = Process::resolve(reader);
    let manage_vip = reader.manage_vip;
    let address_options = address_options::resolve(reader);
    reader.is_witness = reader.allows_witness() && address_options.is_witness;
    let unmanaged = (!manage_vip).then_some(MANAGE_VIP.name);
    let address_lifetime = reader.get_unless(unmanaged, &ADDRESS_LIFETIME);
    let peer_listen = follow.as_ref().map(|follow| follow.listen);
    let peers = peers::resolve(reader, peer_listen.unwrap_or(PEER_LISTEN.syntax.default));
    let service = Service::of_top_level(reader, process.reclaim_after);
    let keeps_privileges = hooks::keeps_privileges(reader);
    let access = access::resolve(reader);

    let drafts = group::resolve(reader, &service);
    let directory_warnings = match reader.files {
        [file] if manage_vip && !reader.flags.has_many_groups() => directory::compare(file, reader),
        _ => Vec::new(),
    };
    let long_times = relations::check(reader, &process, &drafts, peers);
    let follow = follow.and_then(|follow| follow.finish(reader, drafts.first(), access.as_ref()));
    let is_routed = matches!(&follow, Some(follow) if !follow.params.is_managed);
    // Allocate a new vector: `collect` would reuse the allocation of the drafts, which are much
    // larger than groups.
    let mut groups = Vec::with_capacity(drafts.len());
    for draft in drafts {
        let group = draft.finish(&process, long_times, reader)?;
        groups.push(Arc::new(if is_routed { group.routed() } else { group }));
    }
    let mut lines = mem::take(&mut reader.lines);
    if let Some(follow) = &follow {
        follow.describe(&mut lines);
    }

    let (access, password) = (access?, lines.origin(ETCD_PASSWORD.name));
    Some(Config {
        etcd_wording: private_etcd::wording(&lines, &reader.sources),
        has_copied_password: matches!(password, Some(Origin::Credential(_))),
        borrows_token: access.token_file.is_none()
            && follow.is_none()
            && matches!(lines.origin(TOKEN.name), Some(Origin::Key { .. })),
        groups,
        directory: reader.flags.directory().map(Path::to_path_buf),
        store: reader.store,
        access,
        renewal: Renewal::default(),
        follow,
        check_mode: process.check_mode?.value,
        manage_vip: manage_vip && !is_routed,
        kernel_lease: process.kernel_lease?.value,
        address_options,
        address_lifetime,
        keeps_privileges,
        has_machine_file: reader.has_machine_file(),
        peers,
        spread: process.spread,
        listen: process.listen,
        metrics: process.metrics,
        log: process.log,
        warnings: Vec::new(),
        directory_warnings,
        texts: Arc::new(mem::take(&mut reader.texts)),
        fixed: mem::take(&mut reader.fixed),
        lines,
    })
}

/// Returns the configuration with its warnings, or else all problems.
fn conclude(config: Option<Config>, findings: Findings) -> Result<Config, Problems> {
    let Findings { problems, warnings } = findings.without_repetitions();
    match config {
        Some(config) if problems.is_empty() => Ok(Config { warnings, ..config }),
        Some(_) | None => Err(Problems(with_unknown_keys(problems, warnings))),
    }
}

/// Turns the warnings about unknown keys into errors, and appends them to `problems`. A misspelled
/// key is often the reason why a required one is missing.
fn with_unknown_keys(mut problems: Vec<Problem>, warnings: Vec<Warning>) -> Vec<Problem> {
    let unknown = warnings.into_iter().filter_map(|warning| {
        let kind = if let WarningKind::MisspeltKey { suggestion: meant } = warning.kind {
            Fault::Misspelt { suggestion: meant }
        } else if let WarningKind::Keepalived { instead } = warning.kind {
            Fault::Keepalived { instead }
        } else if warning.kind == WarningKind::UnknownKey {
            Fault::UnknownKey
        } else {
            return None;
        };
        Some(Problem::new(
            &warning.setting,
            warning.value,
            &warning.origin,
            kind,
        ))
    });
    problems.extend(unknown);
    problems
}
