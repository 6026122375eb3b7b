//! Pure: maps keepalived directives to advice on their vip-elector equivalent. Suggesting the most
//! similar option name would be unsafe, since it may mean the opposite (`nopreempt`, `preempt`).

/// Returns what to use instead of `word`, if it is a common keepalived directive.
pub(crate) fn instead_of(word: &str) -> Option<&'static str> {
    advice(word).map(|advice| advice.instead)
}

/// What to tell an operator about a keepalived directive. There is one text for errors in a config
/// file, and one for the output of `import`.
pub(crate) struct Advice {
    /// The advice for an operator who wrote the directive in a vip-elector config file.
    instead: &'static str,
    /// The advice in the output of `import`, which has already dropped the directive.
    pub(crate) import_note: &'static str,
}

macro_rules! needless {
    ($why:literal) => {
        Advice {
            instead: concat!("remove it: ", $why),
            import_note: $why,
        }
    };
}

pub(crate) fn advice(word: &str) -> Option<Advice> {
    let replace = |instead| Advice {
        instead,
        import_note: instead,
    };
    Some(match word.to_lowercase().replace('-', "_").as_str() {
        "nopreempt" | "no_preempt" => {
            needless!("by default, the VIP does not move back to a recovered host")
        }
        "state" => needless!(
            "the first healthy host becomes the leader, and `priority` decides which is next"
        ),
        "weight" => replace("use `health-mode: prefer`"),
        "advert_int" => needless!("`lock-delay` sets how soon a dead host is replaced"),
        "vrrp_instance" => replace("write a file for each instance"),
        "vrrp_sync_group" => replace("list the VIPs that move together in `addresses`"),
        "virtual_router_id" => replace("name the group with `trigger-key`"),
        "virtual_ipaddress" | "virtual_ipaddress_excluded" => {
            replace("use `ip`, and `addresses` for more than one")
        }
        "dev" => replace("use `interface`"),
        "virtual_routes" => replace("use `routes`"),
        "virtual_rules" | "static_rules" | "static_routes" | "static_ipaddress" => {
            replace("set this in the host's network configuration")
        }
        "track_script" | "vrrp_script" | "script" | "track_file" | "vrrp_track_file" => {
            replace("use `health-command`")
        }
        "track_process" | "vrrp_track_process" => replace("use `health-unit`"),
        "track_interface" => replace("use `health-interface`"),
        "fall" => replace("use `health-fall`"),
        "rise" => replace("use `health-rise`"),
        "notify_master" => replace("use `on-leader`"),
        "notify_backup" | "notify_stop" => replace("use `on-standby`"),
        "notify_fault" => replace("use `on-fault`"),
        "notify"
        | "smtp_alert"
        | "smtp_server"
        | "smtp_connect_timeout"
        | "notification_email"
        | "notification_email_from" => replace("use `on-leader`, `on-standby` and `on-fault`"),
        "garp_master_repeat" => replace("use `announce-count`"),
        "garp_master_delay" | "garp_interval" => {
            replace("use `announce-count` and `announce-interval`")
        }
        "garp_master_refresh" => replace("use `announce-refresh`"),
        "unicast_peer" | "unicast_src_ip" | "mcast_src_ip" => {
            needless!("the hosts find each other in the store")
        }
        "authentication" | "auth_type" | "auth_pass" => {
            needless!("heartbeats are signed with secrets from the store")
        }
        "use_vmac" => needless!(
            "the VIP uses the interface's own MAC address, so update rules and scripts that refer to `vrrp.N`"
        ),
        "virtual_server" | "real_server" => {
            needless!("vip-elector does not balance load; keep keepalived for that, or use HAProxy")
        }
        "enable_script_security" => {
            needless!("check manually that only root can change the scripts")
        }
        "net_namespace" => replace("set `NetworkNamespacePath=` in the service"),
        "no_accept" | "vrrp_strict" | "vrrp_iptables" => {
            needless!("the leader accepts traffic to the VIP, unless your firewall drops it")
        }
        "global_defs"
        | "router_id"
        | "script_user"
        | "vrrp_version"
        | "vrrp_skip_check_adv_addr" => Advice {
            instead: "remove it",
            import_note: "it is not needed",
        },
        _ => return None,
    })
}
