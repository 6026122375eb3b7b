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
            "Make the same change in your {ADDRESSES} directory; otherwise copying its files to the machines undoes the change.\n"
        );
    }
    for Machine { name, address, .. } in &moved {
        text += &format!(
            "With these files, {name} has the IP address {address}. Stop its daemons (sudo \
             systemctl stop 'vip-elector@*'), then configure that address on {name}.\n"
        );
    }
    if moved
        .iter()
        .filter(|machine| site.is_member(machine))
        .count()
        > 1
    {
        text += "warning: a running site can change the IP address of only one machine at a time; run a separate `init --update` for each\n";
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
    let removed = flags.remove_host.iter();
    for name in removed.filter(|name| site.all().all(|machine| machine.name != **name)) {
        text += &format!(
            "\n\nRun join on each remaining machine with its new file. The first join drains {name}, \
             so that {name} does not lead if it is switched on again.\nDelete all .join files \
             afterwards: they contain private keys."
        );
    }
    for group in site.groups_since(before).filter(|_| site.shares_files) {
        text += &format!(
            "\n\n{}/{ADDRESSES}/{1}.yml is the config file that join installs on every machine \
             as /etc/vip-elector/{1}.yml.\nKeep it, for example in git. To add or change a VIP or \
             a health check, edit the file, copy it to each machine, and reload.",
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

1. Copy each file to its machine and run join on every machine, one at a time.
{}2. Delete the .join files: they contain private keys.
3. Keep {folder}/ca/ instead of the old ca directory.",
        commands,
        folder = flags.output.components().as_path().display(),
    )
}

fn steps_for_same_site(site: &Site, commands: &str, flags: &Init) -> String {
    let own = match site.shares_files {
        true => format!(
            "copy the files from your {ADDRESSES} directory to its /etc/vip-elector, and run join"
        ),
        false => {
            "run join, and repeat any edits that you made in /etc/vip-elector on the other machines"
                .to_owned()
        }
    };
    format!(
        "Wrote a file for each machine into {folder}/. The site is unchanged, so your ca directory stays valid.

To renew the certificates, copy each file to its machine and run join:
{commands}
To replace a machine, you need only that machine's file. Install the same packages on the new machine,
{own}.

Delete all .join files afterwards: they contain private keys.",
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
    let directory = flags.output.components().as_path().display();
    let mut text = format!(
        "Wrote the files into {directory}/. Keep {directory}/ca/ instead of the old ca directory."
    );
    if flags.remove_host.is_empty() {
        text += " The other machines need not join again.";
    }
    for name in &flags.remove_host {
        text += &format!(
            "\n\nIf {name} has not left yet:\n     {name}$ sudo vip-elector leave --force\nIf \
             {name} no longer exists, run on another host: sudo vip-elector retire {name}"
        );
    }
    for (name, _) in flags
        .add_host
        .iter()
        .filter_map(|typed| typed.split_once('='))
    {
        text += &format!(
            "\n\n{name} needs vip-elector, but not etcd. Open TCP {}, {} and UDP {} between {name} and the other machines.\n\
             Copy its file there and run join. Delete all .join files afterwards: they contain private keys.\n     \
             {name}$ sudo vip-elector join {name}.join\n\
             {}",
            site.etcd_port,
            site.peer_port(),
            udp_ports(site),
            match site.shares_files {
                true => format!(
                    "Before you run join, copy the files from your {ADDRESSES} directory to /etc/vip-elector on that host."
                ),
                false =>
                    "Then repeat any edits that you made in /etc/vip-elector on the other hosts."
                        .to_owned(),
            }
        );
    }
    text
}

fn next_steps(site: &Site, commands: &str, flags: &Init) -> String {
    let udp = udp_ports(site);
    let order = match flags.from.is_empty() {
        true => "   The machines can join in any order.",
        false => {
            "   First, on each host that does not hold the VIP: sudo systemctl disable --now keepalived\n   \
             Then join in any order. The last join prints when to stop keepalived on the host that holds the VIP."
        }
    };
    let alone = match site.machines.len() {
        1 => "\n\nA single machine is only for a trial: no failover is possible.",
        _ => "",
    };
    let delay = init_groups::explain_lock_delay(site, flags);
    let delay = delay.map_or_else(String::new, |line| line + "\n\n");
    format!(
        "{delay}Wrote a file for each machine into {folder}/. Next:

1. Install vip-elector and etcd on each machine (Debian: apt install etcd-server). etcd must be 3.4 or later, with the same minor version everywhere.
2. Open TCP {}, {} and UDP {udp} between the machines.
3. Copy each file to its machine and run join. Delete the file afterwards: it contains a private key.
{}{order}
4. Keep {folder}/ca/ in a safe place, away from these machines. You need it for `init --update`.{alone}",
        site.etcd_port,
        site.peer_port(),
        commands,
        folder = flags.output.components().as_path().display(),
    )
}
