//! Tests the options `before-leader` and `before-standby`.

use super::Host;

const OPTIONS: [&str; 2] = ["before-leader", "before-standby"];

/// Returns a host whose file has these options under `vip-elector:`.
fn host(options: &str) -> Host {
    let file = format!(
        "{{dcs-type: consul, trigger-key: vip/a, ip: 10.1.9.1, netmask: 16, interface: eth0, \
         vip-elector: {{{options}}}}}"
    );
    Host::new().file("/etc/f.yml", file)
}

fn elector(options: &str) -> Host {
    host(options).argument("--config=/etc/f.yml")
}

#[test]
fn hook_without_manage_vip_is_rejected_without_quoting_its_command() {
    for option in OPTIONS {
        let refusal = elector(&format!("{option}: login secret")).refusal();
        assert!(refusal.contains("needs manage-vip"), "{refusal}");
        assert!(
            refusal.contains(option) && !refusal.contains("secret"),
            "{refusal}"
        );
    }
    elector("on-leader: promote").good();
}

#[test]
fn follower_rejects_hooks() {
    for option in OPTIONS {
        let follower = host(&format!("{option}: promote")).argument("follow");
        let refusal = follower.argument("--config=/etc/f.yml").refusal();
        assert!(
            refusal.contains("does not apply to `vip-elector follow`"),
            "{refusal}"
        );
    }
}

#[test]
fn entry_has_its_own_hooks() {
    let entry =
        "b: {trigger-key: vip/b, ip: 10.1.9.2/16, before-standby: demote, hook-timeout: 1m}";
    let options = format!("manage-vip: true, before-leader: promote, groups: {{{entry}}}");
    let config = elector(&options).good();
    let hooks = Vec::from_iter(config.groups.iter().map(|group| {
        let hooks = &group.hooks;
        let commands = [&hooks.before_leader, &hooks.before_standby].map(Option::as_deref);
        (commands, hooks.timeout.as_secs())
    }));
    assert_eq!(
        hooks,
        [([Some("promote"), None], 10), ([None, Some("demote")], 60)]
    );
    let warnings = super::warnings(&config);
    assert!(!warnings.contains("hook-timeout"), "{warnings}");
}
