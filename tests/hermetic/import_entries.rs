//! Tests that `import` and `init --from` put several instances into one file, and that
//! `init --update` respects the entries of a file.

use std::fs;
use std::path::Path;

use crate::import::{accepted, directory_with, has, import, run_in, settings};
use crate::init::run;

const SITE: &str = "--host a=127.0.0.1 --host b=127.0.0.2 --witness w=127.0.0.3";

/// Three instances, of which only `web` does not preempt.
const THREE: &str = "vrrp_script up {
  script \"nc -z 127.0.0.1 53\"
}
vrrp_instance web {
  priority 120
  nopreempt
  virtual_ipaddress { 192.0.2.12/24 dev lo }
}
vrrp_instance db {
  priority 150
  virtual_ipaddress { 192.0.2.10/24 dev lo }
}
vrrp_instance dns {
  @a priority 90
  @b priority 80
  track_script { up }
  virtual_ipaddress { 192.0.2.11/24 dev lo }
}
";

#[test]
fn instances_become_entries_that_override_what_they_would_inherit() {
    let expected = r#"ip: 192.0.2.10/24
interface: lo
trigger-key: vip/db
dcs-type: consul
vip-elector:
  manage-vip: true
  priority: 150
  reclaim-after: "0s"
  groups:
    dns:
      ip: 192.0.2.11/24
      interface: lo
      trigger-key: vip/dns
      priority: 100
      reclaim-after: "0s"
      health-port: 127.0.0.1:53
      health-interval: 1s
      health-timeout: 1s
      health-fall: 1
      health-rise: 1
    web:
      ip: 192.0.2.12/24
      interface: lo
      trigger-key: vip/web
      priority: 120
      reclaim-after: never"#;
    assert_eq!(settings(&accepted(THREE)), expected);
    let alone = run_in(directory_with(THREE).path(), &["import", "k", "--name=web"]).unwrap();
    has(&alone, &["\ntrigger-key: vip/web", "peer-listen: 8550"]);
    assert!(!alone.contains("reclaim-after:"), "{alone}");
}

#[test]
fn instances_share_a_file_only_if_all_or_none_need_root() {
    let all = THREE.replace("  virtual_ip", "  notify_master /bin/true\n  virtual_ip");
    has(&accepted(&all), &["  groups:", "scripts.conf"]);

    let some = THREE.replace("nopreempt", "notify_master /bin/true");
    let text = import(&some).unwrap();
    assert_eq!(text.matches("\ntrigger-key:").count(), 3, "{text}");
    let directory = directory_with(some);
    let printed = run(directory.path(), &format!("init --from k {SITE}")).unwrap();
    has(&printed, &["its own file", "UDP 8547, 8549, 8550"]);
    assert_eq!(format_of(directory.path(), "a.join"), 3);
}

#[test]
fn init_from_writes_one_shared_file_and_puts_host_differences_into_local_entries() {
    let directory = directory_with(THREE);
    let here = directory.path();
    let printed = run(here, &format!("init --from k {SITE}")).unwrap();
    has(&printed, &["UDP 8547 between"]);
    assert_eq!(fs::read_dir(here.join("addresses")).unwrap().count(), 1);
    // Releases up to 0.9 refuse this format, instead of ignoring the entries.
    assert_eq!(format_of(here, "a.join"), 4);

    let read = |path: &str| fs::read_to_string(here.join(path)).unwrap();
    let shared = read("addresses/db.yml");
    has(&shared, &["trigger-key: vip/dns", "trigger-key: vip/web"]);
    assert_eq!(shared.matches("peer-interval").count(), 1, "{shared}");
    run(here, "join a.join --output root").unwrap();
    assert_eq!(read("root/etc/vip-elector/db.yml"), shared);
    assert_eq!(
        settings(&read("root/etc/vip-elector/local/db.yml")),
        "vip-elector:\n  groups:\n    dns:\n      priority: 90"
    );
    run(here, "init --update ca --output new").unwrap();
    assert_eq!(format_of(here, "new/a.join"), 4);
}

#[test]
fn update_refuses_to_touch_or_repeat_an_entry() {
    let imported = directory_with(THREE);
    run(imported.path(), &format!("init --from k {SITE}")).unwrap();
    // The `ca` directory alone must suffice for imported entries.
    fs::remove_dir_all(imported.path().join("addresses")).unwrap();
    for (flags, why) in [
        ("--remove-ip 192.0.2.11", "is in the entry dns of db.yml"),
        ("--change-ip 192.0.2.12=192.0.2.20", "in the entry web"),
        ("--remove-ip 192.0.2.10", "`enabled: false`"),
        ("--name dns --ip 192.0.2.20/24", "'dns' already exists"),
        ("--name new --ip 192.0.2.11/24", "or another VIP"),
    ] {
        has(&update(imported.path(), flags).unwrap_err(), &[why]);
    }
    update(imported.path(), "--change-ip 192.0.2.10=192.0.2.20").unwrap();
}

#[test]
fn update_refuses_to_touch_or_repeat_an_entry_in_the_addresses_directory() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    run(here, &format!("init --ip 192.0.2.10/24 {SITE}")).unwrap();
    // Activate the file's commented example.
    let path = here.join("addresses/vip.yml");
    let text = fs::read_to_string(&path).unwrap();
    let text = text.replace("#groups", "groups").replace("#  ", "  ");
    fs::write(
        path,
        text + "    db: {ip: 192.0.2.54/24, trigger-key: vip/sql}\n",
    )
    .unwrap();
    for (flags, why) in [
        ("--name dns --ip 192.0.2.20/24", "already has the name dns"),
        ("--name sql --ip 192.0.2.20/24", "the trigger key vip/sql"),
        ("--name new --ip 192.0.2.53/24", "the VIP 192.0.2.53"),
        ("--remove-ip 192.0.2.53", "under `groups:`"),
    ] {
        has(&update(here, flags).unwrap_err(), &[why]);
    }
    update(here, "--name new --ip 192.0.2.20/24").unwrap();
}

#[test]
fn init_says_that_several_vips_or_checks_form_one_group() {
    let init = |flags| {
        let line = format!("init --ip 192.0.2.10/24 {SITE} {flags}");
        run(tempfile::tempdir().unwrap().path(), &line).unwrap()
    };
    has(
        &init("--ip 192.0.2.11/24"),
        &[
            "one group, vip,",
            "192.0.2.10/24, 192.0.2.11/24, which always move together",
        ],
    );
    let printed = init("--health-unit a --health-unit b --health-url http://localhost/secret");
    has(
        &printed,
        &["all of its checks pass: health-unit a, health-unit b, health-url."],
    );
    assert!(!init("--health-unit a --health-mode prefer").contains("one group"));
}

fn update(directory: &Path, flags: &str) -> Result<String, String> {
    run(directory, &format!("init --update ca --output new {flags}"))
}

fn format_of(directory: &Path, file: &str) -> serde_json::Value {
    let text = fs::read(directory.join(file)).unwrap();
    serde_json::from_slice::<serde_json::Value>(&text).unwrap()["site"]["format"].clone()
}
