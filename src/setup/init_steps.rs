//! Pure: the next steps that `init` prints for the operator.

use super::init_groups;
use super::site::{ADDRESSES, Machine, Site};
use crate::cli::setup::Init;

/// Returns the instructions to print at the end of `init`. `before` is the site as it was before
/// this run.
pub(super) fn text(before: &Site, site: &Site, flags: &Init) -> String {
    let has_moved = |new: &&Machine| {
        before
            .all()
            .any(|old| old.name == new.name && old.address != new.address)
    };
    let moved = Vec::from_iter(site.all().filter(has_moved));
    let changes_hosts = !flags.add_host.is_empty() || !flags.remove_host.is_empty();
    let changes_addresses = !moved.is_empty() || site.changes.len() > before.changes.len();
    let mut text = String::new();
    for change in site.changes.iter().skip(before.changes.len()) {
        text += &format!("With these files, {change}.\n");
    }
    if site.shares_files && site.changes.len() > before.changes.len() {
        text += &format!(
            "Make the same change in your folder {ADDRESSES}, or the next copy undoes it.\n"
        );
    }
    for Machine { name, address, .. } in &moved {
        text += &format!(
            "With these files, {name} has the address {address}. Stop its daemons (sudo systemctl stop 'vip-elector@*'), and give it that address.\n"
        );
    }
    if moved
        .iter()
        .filter(|machine| site.is_member(machine))
        .count()
        > 1
    {
        text += "warning: a running site can renumber only one machine at a time; run one `init --update` for each\n";
    }
    let in_order = moved
        .iter()
        .copied()
        .chain(site.all().filter(|machine| !has_moved(machine)));
    let commands = String::from_iter(
        in_order.map(|machine| format!("     {}$ sudo vip-elector join {0}.join\n", machine.name)),
    );
    let adds_groups = !flags.ip.is_empty() || !flags.from.is_empty();
    text += &match (adds_groups, changes_addresses, changes_hosts) {
        (false, true, false) => steps_for_changes(&commands, flags),
        (false, false, true) => steps_for_further_hosts(site, flags),
        (false, false, false) => steps_for_same_site(site, &commands, flags),
        _ => next_steps(site, &commands, flags),
    };
    for group in site.groups_since(before).filter(|_| site.shares_files) {
        text += &format!(
            "\n\n{}/{ADDRESSES}/{1}.yml is what join installs as /etc/vip-elector/{1}.yml, the same on all machines.\n\
             Keep it, in git for example. To change the address or its checks, edit it, copy it to each machine, and reload.",
            flags.output.components().as_path().display(),
            group.name
        );
    }
    text
}

fn steps_for_changes(commands: &str, flags: &Init) -> String {
    format!(
        "
Wrote a file for each machine into {folder}/. Next:

1. Copy each file to its machine and join, one machine after the other. Leave none out.
{}2. Delete the .join files: they hold private keys.
3. Keep {folder}/ca/ in place of the old folder ca.",
        commands,
        folder = flags.output.components().as_path().display(),
    )
}

fn steps_for_same_site(site: &Site, commands: &str, flags: &Init) -> String {
    let own = match site.shares_files {
        true => format!(
            "copy the files of your folder {ADDRESSES} to /etc/vip-elector there, and join it"
        ),
        false => "join it, and repeat there what you have edited in /etc/vip-elector on the others"
            .to_owned(),
    };
    format!(
        "Wrote a file for each machine into {folder}/. The site is the same, so your folder ca stays valid.

To renew the certificates, copy each file to its machine and join:
{commands}
To replace a machine, only that one needs its file. Install on it the packages that the old one had,
{own}.

Delete all .join files afterwards: they hold private keys.",
        folder = flags.output.components().as_path().display(),
    )
}

fn udp_ports(site: &Site) -> String {
    let groups = site
        .machines
        .iter()
        .take(1)
        .flat_map(|machine| &machine.groups);
    Vec::from_iter(groups.map(|group| group.port.to_string())).join(", ")
}

fn steps_for_further_hosts(site: &Site, flags: &Init) -> String {
    let folder = flags.output.components().as_path().display();
    let mut text = format!(
        "Wrote the files into {folder}/. Keep {folder}/ca/ in place of the old one. The other machines need not join again."
    );
    for name in &flags.remove_host {
        text += &format!(
            "\n\nIf {name} has not left yet:\n     {name}$ sudo vip-elector leave --force\nIf it is gone, on another host: sudo vip-elector retire {name}"
        );
    }
    for (name, _) in flags
        .add_host
        .iter()
        .filter_map(|typed| typed.split_once('='))
    {
        text += &format!(
            "\n\n{name} needs vip-elector, and no etcd. Open TCP {}, {} and UDP {} between it and the others.\n\
             Copy its file there and join. Delete all .join files afterwards: they hold private keys.\n     \
             {name}$ sudo vip-elector join {name}.join\n\
             {}",
            site.etcd_port,
            site.peer_port(),
            udp_ports(site),
            match site.shares_files {
                true => format!(
                    "Before that, copy the files of your folder {ADDRESSES} to /etc/vip-elector there."
                ),
                false =>
                    "Then repeat there what you have edited in /etc/vip-elector on the other hosts."
                        .to_owned(),
            }
        );
    }
    text
}

fn next_steps(site: &Site, commands: &str, flags: &Init) -> String {
    let udp = udp_ports(site);
    let order = match flags.from.is_empty() {
        true => "   The order does not matter.",
        false => {
            "   First, where the address is not: sudo systemctl disable --now keepalived\n   \
             Then the order does not matter. The last join says when to stop keepalived on the host with the address."
        }
    };
    let alone = match site.machines.len() {
        1 => "\n\nOne machine is only for a trial: nothing can take over from it.",
        _ => "",
    };
    let delay = init_groups::explain_lock_delay(site, flags);
    let delay = delay.map_or_else(String::new, |line| line + "\n\n");
    format!(
        "{delay}Wrote a file for each machine into {folder}/. Next:

1. Each machine needs vip-elector, and etcd of the same series, at least 3.4 (Debian: apt install etcd-server).
2. Open TCP {}, {} and UDP {udp} between the machines.
3. Copy each file to its machine and join. Delete it afterwards: it holds a private key.
{}{order}
4. Keep {folder}/ca/ in a safe place, away from these machines. You need it for `init --update`.{alone}",
        site.etcd_port,
        site.peer_port(),
        commands,
        folder = flags.output.components().as_path().display(),
    )
}
