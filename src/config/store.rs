//! Pure: which store holds the locks.

use vip_core::follow::Source;
use vip_store::access::StoreKind;

use super::describe::Lines;
use super::file::File;
use super::layers::ConfigLayers;
use super::misplaced::refuse;
use super::options::{DCS_TYPE, IP};
use super::origin::{Sourced, Written};
use super::report::{Fault, Findings, WarningKind};
use super::text::keyword;

/// Returns the store of the process. After a problem it is Consul, so that the other settings are still checked.
pub(super) fn resolve(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> StoreKind {
    let store = match layers.vip_environment(DCS_TYPE.name, findings) {
        Some(written) => findings.accept(DCS_TYPE.name, &written, kind(&written.value)),
        None if layers.flags.get(IP.name).is_some() => None,
        None => of_files(layers, findings),
    };
    match store {
        Some(store) if store.value == StoreKind::Etcd => {
            lines.add(DCS_TYPE.name, Some(&store), |it| it.name().to_owned());
            refuse(layers, findings, |option| {
                let instead = option.scope.instead_on_etcd?;
                Some(Fault::NotOnEtcd { instead })
            });
            StoreKind::Etcd
        }
        Some(_) | None => {
            // Where the store is in doubt, it is not known which options are too many.
            let is_in_doubt = findings
                .problems
                .iter()
                .any(|it| it.setting == DCS_TYPE.name);
            if !is_in_doubt {
                refuse(layers, findings, |option| {
                    let instead = option.scope.instead_on_consul?;
                    Some(Fault::NotOnConsul { instead })
                });
            }
            StoreKind::Consul
        }
    }
}

/// Returns the same for a follower, and where it learns who leads. Patroni's API is reached with the settings for etcd, as
/// in vip-manager. The settings of the other store are ignored there, too.
pub(super) fn of_follower(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> (StoreKind, Source) {
    let written = layers.for_follower(DCS_TYPE.name, findings);
    let written = written.unwrap_or_else(|| Written::default("etcd".to_owned()));
    let (name, meaning) = match (keyword(&written.value).as_str(), kind(&written.value)) {
        ("patroni", _) => ("patroni", (StoreKind::Etcd, Source::Patroni)),
        (_, Ok(store)) => (store.name(), (store, Source::Key)),
        (_, Err(_)) => {
            findings.problem(DCS_TYPE.name, &written, Fault::FollowedType);
            return (StoreKind::Etcd, Source::Key);
        }
    };
    lines.add(DCS_TYPE.name, Some(&written), |_| name.to_owned());
    meaning
}

fn kind(text: &str) -> Result<StoreKind, Fault> {
    match keyword(text).as_str() {
        "consul" => Ok(StoreKind::Consul),
        "etcd" | "etcd3" => Ok(StoreKind::Etcd),
        _ => Err(Fault::DcsType),
    }
}

/// Returns the store that all files name.
fn of_files(layers: &ConfigLayers<'_>, findings: &mut Findings) -> Option<Sourced<StoreKind>> {
    let mut first: Option<Sourced<StoreKind>> = None;
    let mut silent = Vec::new();
    for file in layers.files {
        let Some(written) = file.setting(DCS_TYPE.name).and_then(|it| it.single_value()) else {
            silent.push(file);
            continue;
        };
        let Some(store) = findings.accept(DCS_TYPE.name, &written, kind(&written.value)) else {
            continue;
        };
        match &first {
            Some(first) if first.value != store.value => {
                let other = first.origin.clone();
                findings.problem(DCS_TYPE.name, &written, Fault::FilesDiffer { other });
            }
            Some(_) => {}
            None => first = Some(store),
        }
    }
    for file in silent {
        let is_etcd = match &first {
            Some(first) => first.value == StoreKind::Etcd,
            None => may_mean_etcd(layers, file, findings),
        };
        if is_etcd {
            findings.warning_at(DCS_TYPE.name, &file.origin(), WarningKind::EtcdAssumed);
            first.get_or_insert(Sourced::default(StoreKind::Etcd));
        } else {
            findings.problem_at(DCS_TYPE.name, &file.origin(), Fault::NoDcsType);
        }
    }
    first
}

/// Without `dcs-type`, vip-manager asks etcd. Somebody who names no endpoint, or one of Consul's, has more likely
/// forgotten the line, and is better told so than left with a daemon that gets no answer.
fn may_mean_etcd(layers: &ConfigLayers<'_>, file: &File, findings: &mut Findings) -> bool {
    let is_consuls = |it: &Written| it.value.contains(":8500") || it.value.contains(":8501");
    let variable = layers.vip_environment("dcs-endpoints", findings);
    let in_file = || Some(file.setting("dcs-endpoints")?.items.clone());
    let endpoints = variable.map(|it| vec![it]).or_else(in_file);
    endpoints.is_some_and(|endpoints| !endpoints.iter().any(is_consuls))
}
