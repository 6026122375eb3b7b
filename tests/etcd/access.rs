//! Tests against an etcd that requires TLS, a client certificate and a user.

use futures_util::future::join_all;
use libtest_mimic::Trial;
use vip_lab::parts::Part;
use vip_store::admin::Admin;

use crate::daemon::Site;
use crate::election::{LEADS, pair};
use crate::member::{Member, PKI};
use crate::{GENEROUS, KEY, block_on, on_all, run, trial};

const PASSWORD: &str = "open:sesame";

/// The common name of the client certificate.
const NAME: &str = "client.dc1.consul";

pub(crate) fn trials() -> Vec<Trial> {
    let trials = [
        on_all(
            "printed_etcd_role_is_sufficient_even_after_auth_tokens_expire",
            printed_etcd_role_is_sufficient_even_after_auth_tokens_expire,
        ),
        on_all(
            "errors_name_each_missing_tls_or_auth_setting",
            errors_name_each_missing_tls_or_auth_setting,
        ),
        on_all(
            "patroni_mode_needs_only_read_permission",
            patroni_mode_needs_only_read_permission,
        ),
        vec![
            trial(
                "doctor_permission_advice_depends_on_etcd_user",
                doctor_permission_advice_depends_on_etcd_user,
            ),
            trial(
                "switchover_needs_write_access_only_to_the_request_key",
                switchover_needs_write_access_only_to_the_request_key,
            ),
            trial(
                "ca_in_config_file_overrides_etcdctl_cacert",
                ca_in_config_file_overrides_etcdctl_cacert,
            ),
            trial(
                "all_concurrent_calls_report_cause_of_connection_failure",
                all_concurrent_calls_report_cause_of_connection_failure,
            ),
        ],
    ];
    trials.into_iter().flatten().collect()
}

/// Starts an etcd with the user `vip-elector`, who has the role that `acl-policy` prints, and the user `nobody`.
fn secured(part: Part) -> Member {
    secured_for(part, &Site::new(KEY, "web1"))
}

fn secured_for(part: Part, site: &Site) -> Member {
    let mut member = Member::with_tls(part, &[]);
    member.add_user_for(site, PASSWORD);
    member.ctl(&["user", "add", "nobody", "--new-user-password", PASSWORD]);
    member
}

/// Returns a host with all the flags needed to connect, except those that start with a prefix in
/// `missing`.
fn site(member: &Member, value: &str, missing: &[&str]) -> Site {
    let site = Site::new(KEY, value).flag("--peer-watch=off");
    let flags = [
        format!(
            "--etcd-endpoints={}",
            member.url.trim_start_matches("https://")
        ),
        format!("--etcd-ca-file={PKI}/ca.pem"),
        format!("--etcd-cert-file={PKI}/client.pem"),
        format!("--etcd-key-file={PKI}/key.pem"),
        "--etcd-user=vip-elector".to_owned(),
        format!("--etcd-password-file={}", site.file("password", PASSWORD)),
    ];
    let given = flags
        .iter()
        .filter(|flag| !missing.iter().any(|prefix| flag.starts_with(prefix)));
    given.fold(site, |site, flag| site.flag(flag))
}

const USER: [&str; 2] = ["--etcd-user", "--etcd-password"];

fn printed_etcd_role_is_sufficient_even_after_auth_tokens_expire(part: Part) {
    let member = secured(part);
    member.ctl(&["user", "add", "--no-password", NAME]);
    member.ctl(&["user", "grant-role", NAME, "vip-elector"]);
    let sites = [site(&member, "web1", &[]), site(&member, "web2", &USER)];
    let [first, second] = pair(&member, &sites);
    for (site, leader) in sites.iter().zip(["web2", "web1"]) {
        // Toggling authentication invalidates all auth tokens.
        member.ctl(&["auth", "disable"]);
        member.ctl(&["auth", "enable"]);
        for command in ["doctor", "switchover"] {
            let (code, output) = run(site, &[command]);
            assert!(
                code == 0 && !output.contains("may not"),
                "{command}: {output}"
            );
        }
        member.names(leader);
    }
    first.wait_for_log(LEADS, 2);
    let output = second.stop() + &first.stop();
    assert!(
        !output.contains("sesame") && !output.contains("denied"),
        "{output}"
    );
}

fn switchover_needs_write_access_only_to_the_request_key() {
    let member = secured(Part::Etcd35);
    let sites = ["web1", "web2"].map(|value| site(&member, value, &[]));
    let _daemons = pair(&member, &sites);
    let request = format!("{KEY}/switchover");
    member.ctl(&["role", "add", "narrow"]);
    member.ctl(&["role", "grant-permission", "narrow", "--prefix", "read", ""]);
    member.ctl(&["role", "grant-permission", "narrow", "readwrite", &request]);
    member.ctl(&["user", "grant-role", "nobody", "narrow"]);
    let operator = site(&member, "web1", &["--etcd-user"]).flag("--etcd-user=nobody");
    let (code, output) = run(&operator, &["switchover", "web2"]);
    assert_eq!(code, 0, "{output}");
    member.names("web2");
}

fn errors_name_each_missing_tls_or_auth_setting(part: Part) {
    let member = secured(part);
    let without = |missing: &[&str]| site(&member, "web1", missing);
    let plain = format!("--etcd-endpoints={}", member.url.replace("https", "http"));
    let outsider = [
        format!("--etcd-cert-file={PKI}/stranger.pem"),
        format!("--etcd-key-file={PKI}/key-rsa.pem"),
    ];
    for (site, named) in [
        (
            without(&["--etcd-endpoints"]).flag(&plain),
            "start the endpoint with https://",
        ),
        (
            without(&["--etcd-ca"]),
            "pass the CA file with --etcd-ca-file",
        ),
        (
            without(&["--etcd-cert", "--etcd-key"]),
            "provide it with --etcd-cert-file",
        ),
        (
            without(&["--etcd-cert", "--etcd-key"])
                .flag(&outsider[0])
                .flag(&outsider[1]),
            "rejects this host's client certificate",
        ),
        (without(&USER), "the client certificate's common name"),
        (
            without(&["--etcd-password"]).variable("ETCDCTL_PASSWORD", "wrong"),
            "check --etcd-user and its password",
        ),
        (
            without(&["--etcd-user"]).flag("--etcd-user=nobody"),
            "the role that `vip-elector acl-policy` prints",
        ),
    ] {
        for command in ["status", "doctor"] {
            let (code, output) = run(&site, &[command]);
            let output = Vec::from_iter(output.split_whitespace()).join(" ");
            assert!(
                code != 0 && output.contains(named),
                "{command} lacks {named:?}: {output}"
            );
        }
        site.start().wait_for_log(named, 1);
    }
}

fn doctor_permission_advice_depends_on_etcd_user() {
    let member = secured(Part::Etcd35);
    let without_user = || site(&member, "web1", &USER);
    let as_user = |name| without_user().variable("ETCDCTL_USER", &format!("{name}:{PASSWORD}"));
    for (site, named) in [
        (as_user("root"), "unset ETCDCTL_USER"),
        (as_user("nobody"), "grant-role nobody vip-elector"),
        (without_user(), "set etcd-user"),
    ] {
        let (_, output) = run(&site, &["doctor"]);
        let output = Vec::from_iter(output.split_whitespace()).join(" ");
        assert!(
            output.contains(named) && !output.contains("sesame"),
            "{output}"
        );
    }
}

fn patroni_mode_needs_only_read_permission(part: Part) {
    let key = "/service/pg/leader";
    let member = secured_for(part, &Site::follower(key, "db1"));
    let role = member.ctl(&["role", "get", "vip-elector"]);
    assert!(role.trim_end().ends_with("KV Write:"), "{role}");
    member.ctl(&["put", "/service/pg/members/db2", "{}"]);
    member.ctl(&["put", key, "db1"]);
    let site = Site::follower(key, "db1").flag("follow").more(&format!(
        "dcs-endpoints: {}\netcd-user: vip-elector\netcd-password: {PASSWORD}\netcd-ca-file: {PKI}/ca.pem\n\
         etcd-cert-file: {PKI}/client.pem\netcd-key-file: {PKI}/key.pem\n",
        member.url
    ));
    let daemon = site.start();
    daemon.wait_for_log("adding the VIP", 1);
    member.ctl(&["put", key, "db2"]);
    daemon.wait_for_log("db2 is the leader", 1);
    let output = daemon.stop();
    assert!(
        !output.contains("sesame") && !output.contains("cannot determine the leader"),
        "{output}"
    );
}

fn ca_in_config_file_overrides_etcdctl_cacert() {
    let member = secured(Part::Etcd35);
    let site = site(&member, "web1", &["--etcd-ca"])
        .more(&format!("etcd-ca-file: {PKI}/ca.pem\n"))
        .variable("ETCDCTL_CACERT", &format!("{PKI}/stranger.pem"));
    site.start().wait_for_log(LEADS, 1);
}

/// Concurrent calls wait for the same connection. Each must get the real cause of the failure,
/// since any of them may be the one that is logged.
fn all_concurrent_calls_report_cause_of_connection_failure() {
    let member = Member::with_tls(Part::Etcd35, &[]);
    let client = member.client();
    block_on(async {
        for read in join_all([(); 3].map(|()| client.read_host_drains(GENEROUS))).await {
            let output = read.unwrap_err().message;
            assert!(output.contains("--etcd-ca-file"), "{output}");
        }
    });
}
