//! Tests that the command lines in the released manuals, README, help, units, playbook and scripts
//! keep their meaning.

use vip_elector::cli::{Cli, Command};
use vip_elector::config::options;

use super::good;

/// Command lines, each followed by `=>` and the expected output of [`meaning`].
const LINES: &str = "
--config-dir=/etc/vip-elector/groups                 => daemon dir=/etc/vip-elector/groups
--config-dir=/etc/vip-elector/groups --manage-vip    => daemon dir=/etc/vip-elector/groups manage-vip=true
--config=/etc/vip-elector/vip.yml                    => daemon file=/etc/vip-elector/vip.yml
--config=v.yml --manage-vip --health-unit=haproxy --health-mode=prefer => daemon file=v.yml health-mode=prefer health-unit=haproxy manage-vip=true
--ip=192.0.2.10/24 --interface=eth0 --trigger-key=a/b => daemon ip=192.0.2.10/24 interface=eth0 trigger-key=a/b
--dcs-type=etcd --ip=192.0.2.10/24 --interface=eth0 --trigger-key=/w => daemon ip=192.0.2.10/24 interface=eth0 trigger-key=/w dcs-type=etcd
--vip-manager-config=v.yml --check-id=vip-http       => daemon file=v.yml check-id=vip-http
--vip-manager-config=v.yml --check-id=vip-http --manage-vip => daemon file=v.yml check-id=vip-http manage-vip=true
-vip-manager-config v.yml -check-id status -ttl=10s  => daemon file=v.yml check-id=status ttl=10s
follow                                               => follow follower
follow --config=/etc/vip-elector/follow/pg.yml       => follow follower
follow --ip 192.0.2.10 -netmask 24 --verbose=true    => follow follower verbose ip=192.0.2.10 netmask=24
acl-policy                                           => acl-policy
acl-policy --config=v.yml                            => acl-policy file=v.yml
acl-policy --follow                                  => acl-policy follower
check-config                                         => check-config
check-config --config v.yml                          => check-config file=v.yml
check-config --vip-manager-config=v.yml --check-id=web --manage-vip => check-config file=v.yml check-id=web manage-vip=true
check-config --follow --config=pg.yml --verbose      => check-config follower verbose
doctor                                               => doctor
doctor --config /etc/vip-elector/follow/pg.yml       => doctor follower
doctor --config=v.yml --verbose --json               => doctor json verbose file=v.yml
doctor --before=upgrade --config-dir=groups --manage-vip => doctor dir=groups manage-vip=true
drain                                                => drain
drain --unless-last                                  => drain unless-last
drain web1 --force                                   => drain web1 force
failover --force                                     => failover force
failover --force vip/vip                             => failover vip/vip force
history                                              => history
history --wide --json web                            => history web json wide
rebalance                                            => rebalance
reload                                               => reload
reload 4711                                          => reload 4711
reload --daemon=vip/vip                              => reload daemon=vip/vip
reload --force                                       => reload force
resume                                               => resume
resume web1                                          => resume web1
resume --ip 192.0.2.10                               => resume ip=192.0.2.10
retire lb3                                           => retire lb3
retire --ip 192.0.2.10                               => retire ip=192.0.2.10
retire --ip 192.0.2.10 --config v.yml                => retire file=v.yml ip=192.0.2.10
status                                               => status
status web1                                          => status web1
status --check                                       => status check
status --config /etc/vip-elector/follow/pg.yml       => status follower
status --daemon=vip/api                              => status daemon=vip/api
status --json --config v.yml                         => status json file=v.yml
status --list                                        => status list
status --open                                        => status open
status --trigger-key=a/b                             => status trigger-key=a/b
status --watch --vip-manager-config=v.yml            => status watch file=v.yml
switchover                                           => switchover
switchover web2                                      => switchover web2
switchover web2 --daemon=bgp                         => switchover web2 daemon=bgp
switchover web2 mail                                 => switchover web2 mail
switchover --to web2                                 => switchover to=web2
--json --json status web                             => status web json
--to drain switchover                                => switchover to=drain
--daemon status -force drain web1                    => drain web1 force daemon=status
--config a.yml --manage-vip status --config b.yml    => status file=a.yml file=b.yml manage-vip=true
--priority -5 --ttl=10s check-config -ttl 20s        => check-config priority=-5 ttl=20s
--follow --config=pg.yml --netmask=24 --verbose status => status follower verbose netmask=24
--config=v.yml -- drain web1                         => drain web1 file=v.yml
";

/// Command lines of the setup commands, such as `init` and `join`.
const SETUP: &str = "
announce 192.0.2.10 192.0.2.11
before-etcd-stops
import /etc/keepalived/keepalived.conf
import keepalived.conf --name web
init --from keepalived.conf --host web1=192.0.2.11 --host web2=192.0.2.12 --witness arb=192.0.2.13
init --ip 192.0.2.10/24 --health-unit haproxy --health-mode prefer --host lb1=192.0.2.11 --witness arb=192.0.2.13
init --ip 192.0.2.10/24 --host lb1=192.0.2.11 --days 30 --etcd-port 2379
init --update ca --output renewed
init --update ca --output renumbered --host lb2=192.0.2.22
init --update ca --output third --add-host lb3=192.0.2.14
init --update ca --output changed --change-ip 192.0.2.10=192.0.2.20/24
init --update third/ca --output fourth --remove-host lb3
join lb1.join
join /dev/stdin
join lb1.join --output DIR
join --repair
leave
leave --force
";

/// Summarises a parsed command line: the subcommand, its positional arguments, and every flag that
/// is set.
fn meaning(cli: &Cli) -> String {
    let flags = &cli.flags;
    let mut words = vec![cli.command.map_or("daemon", Command::name).to_owned()];
    words.extend(cli.names.iter().cloned());
    let switches = [
        ("follower", flags.follow),
        ("check", cli.check),
        ("force", cli.force),
        ("json", cli.json),
        ("list", cli.list),
        ("open", cli.open),
        ("unless-last", cli.unless_last),
        ("verbose", flags.verbose),
        ("watch", cli.watch),
        ("wide", cli.wide),
        ("ignored", cli.ignored > 0),
    ];
    let set = switches.into_iter().filter(|(_, is_set)| *is_set);
    words.extend(set.map(|(name, _)| name.to_owned()));
    let files = flags
        .vip_manager_config
        .iter()
        .map(|file| ("file", file.to_str()));
    let directory = flags.config_dir.iter().map(|path| ("dir", path.to_str()));
    let own = [("to", cli.to.as_deref()), ("daemon", cli.daemon.as_deref())];
    let options = options::flags().map(|flag| (flag.name, flags.get(flag.name)));
    let values = files.chain(directory).chain(own).chain(options);
    words.extend(values.filter_map(|(name, value)| Some(format!("{name}={}", value?))));
    words.join(" ")
}

#[test]
fn command_lines_of_earlier_releases_keep_their_meaning() {
    for line in LINES.trim().lines() {
        let (typed, expected) = line.split_once(" => ").unwrap();
        let cli = good(&Vec::from_iter(typed.split_whitespace()));
        assert_eq!(meaning(&cli), expected, "{typed}");
    }
}

#[test]
fn setup_commands_of_earlier_releases_parse_without_starting_daemon() {
    for line in SETUP.trim().lines() {
        let cli = good(&Vec::from_iter(line.split_whitespace()));
        assert!(cli.command.is_none() && !cli.is_daemon(), "{line}");
    }
}

/// Both orders occur: `vip-elector-renew` puts a subcommand before a unit's flags, and a command
/// that reuses a running daemon's flags puts them first.
#[test]
fn daemon_flags_are_accepted_before_and_after_every_subcommand() {
    // Skip the flags that select the config source, which have their own rules for being combined.
    let apart = ["Configuration files", "Instead of a file"].map(Some);
    let flags = vip_elector::cli::daemon_flags();
    let flags = flags
        .iter()
        .filter(|flag| !apart.contains(&flag.get_help_heading()));
    let flags = Vec::from_iter(flags.map(|flag| format!("--{}=1", flag.get_id())));
    let flags = Vec::from_iter(flags.iter().map(String::as_str));
    for command in Command::ALL {
        let words = match command.name() {
            "retire" => vec!["retire", "web1"],
            name => vec![name],
        };
        for line in [[&words[..], &flags], [&flags, &words]] {
            let cli = good(&line.concat());
            assert_eq!(
                (cli.command, cli.flags.get("addr")),
                (Some(command), Some("1"))
            );
        }
    }
}
