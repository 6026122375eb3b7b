//! Pure: refuses the options that are set where they do not apply.

use super::file::File;
use super::layers::ConfigLayers;
use super::options::{ETCD_PASSWORD, ETCD_PASSWORD_FILE, OwnOption, ROWS, TOKEN, TOKEN_FILE};
use super::report::{Fault, Findings};

/// Reports each place where an option is set that has a `fault`. The values are left out, because some are secrets.
pub(super) fn refuse(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    fault: impl Fn(&OwnOption) -> Option<Fault>,
) {
    // These flags have no row. Each applies wherever the option that names its file does.
    let secrets = [(ETCD_PASSWORD_FILE, ETCD_PASSWORD), (TOKEN_FILE, TOKEN)];
    for option in ROWS.iter().filter(|it| fault(it).is_some()) {
        let secret = secrets
            .iter()
            .filter(|(file, _)| file.name == option.name)
            .filter_map(|(_, flag)| Some((flag.name, layers.other_flag(flag)?)));
        let in_file = |file: &File| file.own(option.name)?.single_value();
        let in_files = layers.files.iter().filter_map(in_file);
        let own = layers.filled_flag(option).into_iter().chain(in_files);
        for (name, written) in secret.chain(own.map(|it| (option.name, it))) {
            if let Some(fault) = fault(option) {
                findings.problem_at(name, &written.origin, fault);
            }
        }
    }
}
