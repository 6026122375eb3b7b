//! Pure: refuses the options that are set where they do not apply.

use super::file::File;
use super::layers::Reader;
use super::options::{ETCD_PASSWORD, ETCD_PASSWORD_FILE, OwnOption, ROWS, TOKEN, TOKEN_FILE};
use super::report::Fault;

/// Reports each place where an option is set that has a `fault`. The values are left out, because some are secrets.
pub(super) fn refuse(reader: &mut Reader<'_>, fault: impl Fn(&OwnOption) -> Option<Fault>) {
    // These flags have no row. Each applies wherever the option that names its file does.
    let secrets = [(ETCD_PASSWORD_FILE, ETCD_PASSWORD), (TOKEN_FILE, TOKEN)];
    for option in ROWS.iter().filter(|it| fault(it).is_some()) {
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
