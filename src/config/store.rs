//! Pure: determines from `dcs-type` whether the store is Consul or etcd.

use vip_core::follow::Source;
use vip_store::access::StoreKind;

use super::file::File;
use super::layers::Reader;
use super::misplaced::refuse;
use super::options::{DCS_TYPE, IP};
use super::origin::{Sourced, Written};
use super::report::{Fault, WarningKind};
use super::text::keyword;

/// Sets `reader.store` in election mode. If `dcs-type` is invalid, Consul is assumed, so that the
/// other settings can still be checked.
pub(super) fn resolve(reader: &mut Reader<'_>) {
    let store = match reader.vip_environment(DCS_TYPE.name) {
        Some(written) => reader.parse(DCS_TYPE.name, &written, kind),
        None if reader.flags.get(IP.name).is_some() => None,
        None => of_files(reader),
    };
    // If `dcs-type` itself has an error, the intended store is unknown, so etcd-only options are
    // not rejected.
    let mut problems = reader.findings.problems.iter();
    let is_uncertain = problems.any(|problem| problem.setting == DCS_TYPE.name);
    if let Some(store) = store.filter(|store| store.value == StoreKind::Etcd) {
        reader.store = store.value;
        let shown = store.with_value(store.value.name());
        reader.lines.add(DCS_TYPE.name, Some(&shown));
        refuse(reader, |option| {
            let instead = option.scope.instead_on_etcd?;
            Some(Fault::NotOnEtcd { instead })
        });
    } else if !is_uncertain {
        refuse(reader, |option| {
            let instead = option.scope.instead_on_consul?;
            Some(Fault::NotOnConsul { instead })
        });
    }
}

/// Reads `dcs-type` in Patroni mode. It decides where the daemon learns who leads: from Consul,
/// from etcd, or from Patroni's REST API.
///
/// As in vip-manager, the connection to Patroni's API is configured with the `etcd-*` settings, so
/// `reader.store` is etcd in that case too. Settings for a store that is not used are ignored.
pub(super) fn of_follower(reader: &mut Reader<'_>) {
    let written = reader.for_follower(DCS_TYPE.name);
    let written = written.unwrap_or_else(|| Written::default("etcd".to_owned()));
    reader.store = StoreKind::Etcd;
    let name = if keyword(&written.value) == "patroni" {
        reader.follows = Some(Source::Patroni);
        "patroni"
    } else {
        let parse = |text: &str| kind(text).map_err(|_| Fault::FollowedType);
        let store = reader.parse(DCS_TYPE.name, &written, parse);
        reader.store = store.map_or(StoreKind::Etcd, |store| store.value);
        reader.store.name()
    };
    reader
        .lines
        .add(DCS_TYPE.name, Some(&written.with_value(name)));
}

fn kind(text: &str) -> Result<StoreKind, Fault> {
    match keyword(text).as_str() {
        "consul" => Ok(StoreKind::Consul),
        "etcd" | "etcd3" => Ok(StoreKind::Etcd),
        _ => Err(Fault::DcsType),
    }
}

/// Returns the store that the config files select, and reports files that disagree or lack
/// `dcs-type`.
fn of_files(reader: &mut Reader<'_>) -> Option<Sourced<StoreKind>> {
    let mut first: Option<Sourced<StoreKind>> = None;
    let mut without_type = Vec::new();
    for file in reader.files {
        let Some(written) = file
            .setting(DCS_TYPE.name)
            .and_then(|entry| entry.single_value())
        else {
            without_type.push(file);
            continue;
        };
        let Some(store) = reader.parse(DCS_TYPE.name, &written, kind) else {
            continue;
        };
        match &first {
            Some(first) if first.value != store.value => {
                let other = first.origin.clone();
                let fault = Fault::FilesDiffer { other };
                reader.findings.problem(DCS_TYPE.name, &written, fault);
            }
            Some(_) => {}
            None => first = Some(store),
        }
    }
    for file in without_type {
        let is_etcd = match &first {
            Some(first) => first.value == StoreKind::Etcd,
            None => may_mean_etcd(reader, file),
        };
        let findings = &mut reader.findings;
        if is_etcd {
            findings.warning_at(DCS_TYPE.name, &file.origin(), WarningKind::EtcdAssumed);
            first.get_or_insert(Sourced::default(StoreKind::Etcd));
        } else {
            findings.problem_at(DCS_TYPE.name, &file.origin(), Fault::NoDcsType);
        }
    }
    first
}

/// Returns whether a file without `dcs-type` should default to etcd, as it does in vip-manager.
///
/// It should not if the file has no endpoint, or one on a Consul port. `dcs-type` was then probably
/// forgotten, and an error is more helpful than a daemon that never connects.
fn may_mean_etcd(reader: &mut Reader<'_>, file: &File) -> bool {
    let is_consuls =
        |endpoint: &Written| endpoint.value.contains(":8500") || endpoint.value.contains(":8501");
    let variable = reader.vip_environment("dcs-endpoints");
    let in_file = || Some(file.setting("dcs-endpoints")?.items.clone());
    let endpoints = variable.map(|written| vec![written]).or_else(in_file);
    endpoints.is_some_and(|endpoints| !endpoints.iter().any(is_consuls))
}
