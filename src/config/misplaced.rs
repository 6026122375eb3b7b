//! Pure: rejects options that do not apply to the configured mode or store.

use super::file::File;
use super::layers::Reader;
use super::options::{ETCD_PASSWORD, ETCD_PASSWORD_FILE, OwnOption, ROWS, TOKEN, TOKEN_FILE};
use super::report::Fault;

/// For each option for which `fault` returns an error, reports every flag and config file that sets
/// the option. The messages omit the values, because some are secrets.
pub(super) fn refuse(reader: &mut Reader<'_>, fault: impl Fn(&OwnOption) -> Option<Fault>) {
    // `--etcd-password` and `--token` are not in the option table, so they are checked together
    // with their `-file` counterparts.
    let secrets = [(ETCD_PASSWORD_FILE, ETCD_PASSWORD), (TOKEN_FILE, TOKEN)];
    for option in ROWS.iter().filter(|option| fault(option).is_some()) {
        let secret = secrets.iter().find(|(file, _)| file.name == option.name);
        let secret = secret.and_then(|(_, flag)| Some((flag.name, reader.other_flag(flag)?)));
        let in_file = |file: &File| file.own_value(option.name);
        let in_files = reader.files.iter().filter_map(in_file);
        let own = reader.filled_flag(option).into_iter().chain(in_files);
        let own = own.map(|written| (option.name, written));
        for (name, written) in secret.into_iter().chain(own) {
            if let Some(fault) = fault(option) {
                reader.findings.problem_at(name, &written.origin, fault);
            }
        }
    }
}
