//! Tests of endpoints that belong to different clusters.

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use vip_lab::parts::Part;

use crate::clusters::{self, DIFFER, site};
use crate::election::LEADS;
use crate::member::Member;
use crate::on_both;

pub(crate) fn trials() -> Vec<Trial> {
    macro_rules! named {
        ($($test:ident),+ $(,)?) => { [$(on_both(stringify!($test), $test)),+] };
    }
    let trials = named![
        daemon_uses_the_cluster_that_most_endpoints_belong_to,
        daemon_uses_no_cluster_when_endpoints_are_split_evenly_between_two,
        daemon_switches_to_cluster_of_most_endpoints_when_it_comes_up_late_without_auth,
        reload_does_not_switch_to_other_cluster,
    ];
    trials.into_iter().flatten().collect()
}

fn two(part: Part) -> [Member; 2] {
    [(); 2].map(|()| Member::start(part, &[]))
}

fn by_name(member: &Member) -> String {
    member.url.replace("127.0.0.1", "localhost")
}

fn daemon_uses_the_cluster_that_most_endpoints_belong_to(part: Part) {
    let [ours, stranger] = two(part);
    clusters::most_endpoints_count([&ours.url, &by_name(&ours)], &stranger.url);
}

fn daemon_uses_no_cluster_when_endpoints_are_split_evenly_between_two(part: Part) {
    let [one, other] = two(part);
    clusters::none_counts_in_a_tie([&one.url, &other.url]);
}

fn daemon_switches_to_cluster_of_most_endpoints_when_it_comes_up_late_without_auth(part: Part) {
    let [mut ours, stranger] = two(part);
    ours.ctl(&["user", "add", "root:secret"]);
    ours.ctl(&["auth", "enable"]);
    let user = ("ETCDCTL_USER", "root:secret");
    ours.environment.push((user.0, user.1.to_owned()));
    ours.signal(Signal::SIGSTOP);
    let site = site("web1", &[&stranger.url, &ours.url, &by_name(&ours)]).variable(user.0, user.1);
    let daemon = site.start();
    daemon.wait_for_log(LEADS, 1);
    ours.signal(Signal::SIGCONT);
    daemon.wait_for_log("LOCK LOST", 1);
    daemon.wait_for_log(LEADS, 2);
    assert_eq!(ours.value("service/web/leader"), "web1");
}

fn reload_does_not_switch_to_other_cluster(part: Part) {
    let [ours, stranger] = two(part);
    let site = site("web1", &[&ours.url]);
    let daemon = site.start();
    daemon.wait_for_log(LEADS, 1);
    let file = site.run().with_file_name("vip-manager.yml");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, text.replace(&ours.url, &stranger.url)).unwrap();
    daemon.signal(Signal::SIGHUP);
    daemon.wait_for_log(DIFFER, 2);
    daemon.wait_for_log("stop the daemons on all hosts", 1);
    assert_eq!(stranger.ctl(&["get", "--prefix", ""]), "");
}
