//! Pure: loads a configuration. It reads the files, resolves each subject's options, and assembles
//! the [`Config`]. The order of the steps is the order of the lines and problems of `check-config`.

use std::path::Path;
use std::sync::Arc;

use vip_core::follow::Source;
use vip_store::access::StoreKind;
use vip_store::renewal::Renewal;

use super::describe::Lines;
use super::file::variables::Variables;
use super::layers::ConfigLayers;
use super::options::{ADDRESS_LIFETIME, CONFIG_DIR, ETCD_PASSWORD, MANAGE_VIP, PEER_LISTEN, TOKEN};
use super::origin::Origin;
use super::process::Process;
use super::report::{Fault, Findings, Problem, Problems, Warning, WarningKind};
use super::resolver::Reader;
use super::scale::LongTimes;
use super::texts::Texts;
use super::{
    Config, Flags, Group, Sources, access, address_options, files, folder, follow, group, hooks,
    ignored_checks, peers, private_etcd, probe, relations, store,
};

/// Selects between [`super::load`], [`super::load_without_secrets`] and [`super::load_active`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Strict,
    WithoutSecrets,
    Active,
}

/// Loads a configuration of at most `most` groups.
pub(super) fn load_up_to(
    most: usize,
    mode: Mode,
    flags: &Flags,
    sources: &Sources<'_>,
) -> Result<Config, Problems> {
    let mut findings = Findings::default();
    let mut lines = Lines::default();
    let mut texts = Texts::default();
    let (files, variables) = match flags.follow {
        true => files::read_for_follower(flags, sources, &mut findings, &mut texts),
        false => (
            files::read(flags, sources, &mut findings, &mut lines, &mut texts),
            Variables::new(),
        ),
    };
    if files.len() > most {
        let groups = files.len();
        let fault = Fault::TooManyGroups { groups, most };
        findings.problem_at(CONFIG_DIR.name, &Origin::Default, fault);
    }
    let environment = |name: &str| {
        let own = (sources.environment)(name).filter(|value| !value.is_empty());
        own.or_else(|| variables.get(name).cloned())
    };
    let mut layers = ConfigLayers {
        flags,
        sources: &Sources {
            environment: &environment,
            ..*sources
        },
        files: &files,
        store: StoreKind::default(),
        follows: flags.follow.then_some(Source::Key),
        reads_secrets: mode != Mode::WithoutSecrets,
    };
    if flags.follow {
        let (store, source) = store::of_follower(&layers, &mut findings, &mut lines);
        (layers.store, layers.follows) = (store, Some(source));
    } else {
        layers.store = store::resolve(&layers, &mut findings, &mut lines);
    }
    let config = assemble(&layers, texts, &mut findings, &mut lines);
    conclude(config, mode, findings)
}

/// Resolves all options. Returns `None` only if a problem was reported, but may also return a
/// configuration then. The warnings stay in `findings`.
fn assemble(
    layers: &ConfigLayers<'_>,
    texts: Texts,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Config> {
    let follow = follow::Draft::resolve(layers, findings, lines);
    let process = Process::resolve(layers, findings, lines);
    let manage_vip = process.manages();
    let address_options = address_options::resolve(layers, manage_vip, findings, lines);
    let address_lifetime = Reader::new(layers, findings, lines)
        .only_if(manage_vip, MANAGE_VIP.name)
        .get(&ADDRESS_LIFETIME);
    let peer_listen = follow
        .as_ref()
        .map_or(PEER_LISTEN.syntax.default, |follow| follow.listen);
    let peers = peers::resolve(layers, peer_listen, findings, lines);
    let probe = probe::resolve(layers, findings, lines);
    let probe_value = probe.as_ref().map(|probe| &probe.value);
    let health_tls = access::health::resolve(layers, probe_value, findings, lines);
    ignored_checks::report(layers, findings);
    let hooks = hooks::resolve(layers, findings, lines);
    let keeps_privileges = hooks::keeps_privileges(layers, findings, lines);
    let access = access::resolve(layers, findings, lines);

    // A witness has the file of the other hosts, but neither their VIP nor their service.
    let is_witness = manage_vip && address_options.is_witness;
    let drafts = group::resolve(layers, manage_vip, manage_vip && !is_witness, findings);
    let strays = match layers.files {
        [file] if manage_vip && !layers.has_many_groups() => {
            folder::compare(file, layers.sources, findings)
        }
        _ => Vec::new(),
    };
    let long_times = relations::check(&process, &drafts, probe.as_ref(), findings);
    let long_times = long_times.filter(|_| manage_vip);
    let follow = follow
        .and_then(|follow| follow.finish(layers, drafts.first(), access.as_ref(), findings, lines));
    let is_routed = follow
        .as_ref()
        .is_some_and(|follow| !follow.terms.is_managed);
    let groups = finish_groups(drafts, &process, long_times, is_witness, is_routed, lines)?;
    if let Some(follow) = &follow {
        follow.describe(lines);
    }

    let access = access?;
    Some(Config {
        etcd_wording: private_etcd::wording(lines, layers.sources),
        has_copied_password: matches!(
            lines.origin(ETCD_PASSWORD.name),
            Some(Origin::Credential(_))
        ),
        borrows_token: access.token_file.is_none()
            && follow.is_none()
            && matches!(lines.origin(TOKEN.name), Some(Origin::Key { .. })),
        groups,
        directory: files::directory(layers.flags).map(Path::to_path_buf),
        store: layers.store,
        access,
        renewal: Renewal::default(),
        health_tls,
        follow,
        check_mode: process.check_mode?.value,
        manage_vip: manage_vip && !is_routed,
        kernel_lease: process.kernel_lease?.value,
        address_options,
        address_lifetime,
        probe: probe.filter(|_| !is_witness).map(|probe| probe.value),
        hooks,
        keeps_privileges,
        has_machine_file: layers
            .files
            .iter()
            .any(|file| file.machine_file().is_some()),
        peers,
        spread: process.spread,
        reclaim_after: process.reclaim_after,
        listen: process.listen,
        metrics: process.metrics,
        log: process.log,
        warnings: Vec::new(),
        strays,
        texts: Arc::new(texts),
        fixed: std::mem::take(&mut lines.fixed),
        lines: std::mem::take(lines),
    })
}

/// Turns the drafts into groups. Returns `None` only if a problem was reported.
fn finish_groups(
    drafts: Vec<group::Draft>,
    process: &Process,
    long_times: Option<LongTimes>,
    is_witness: bool,
    is_routed: bool,
    lines: &mut Lines,
) -> Option<Vec<Arc<Group>>> {
    // Collecting in place would keep the capacity of the drafts, which are much larger.
    let mut groups = Vec::with_capacity(drafts.len());
    for draft in drafts {
        let mut group = draft.finish(process.manages(), long_times, process, lines)?;
        group.session.check_id.take_if(|_| is_witness);
        groups.push(Arc::new(if is_routed { group.routed() } else { group }));
    }
    Some(groups)
}

/// Returns the configuration with its warnings, or else all problems.
fn conclude(
    config: Option<Config>,
    mode: Mode,
    mut findings: Findings,
) -> Result<Config, Problems> {
    if mode == Mode::Active {
        findings.problems.retain(|problem| {
            !matches!(
                problem.kind,
                Fault::EmptyCheck { .. } | Fault::RepeatedCheck { .. }
            )
        });
    }
    let Findings { problems, warnings } = findings.without_repetitions();
    match config {
        Some(config) if problems.is_empty() => Ok(Config { warnings, ..config }),
        Some(_) | None => Err(Problems(with_unknown_keys(problems, warnings))),
    }
}

/// Adds the keys that are not known to the problems. A misspelled key is often the reason why
/// another one is missing.
fn with_unknown_keys(mut problems: Vec<Problem>, warnings: Vec<Warning>) -> Vec<Problem> {
    let unknown = warnings.into_iter().filter_map(|warning| {
        let kind = if let WarningKind::MisspeltKey { meant } = warning.kind {
            Fault::Misspelt { meant }
        } else if let WarningKind::Keepalived { instead } = warning.kind {
            Fault::Keepalived { instead }
        } else if warning.kind == WarningKind::UnknownKey {
            Fault::UnknownKey
        } else {
            return None;
        };
        Some(Problem {
            setting: warning.setting,
            value: warning.value,
            origin: warning.origin,
            kind,
        })
    });
    problems.extend(unknown);
    problems
}
