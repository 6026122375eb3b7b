//! Pure: what to write in place of a directive of keepalived's. The option with the most similar name may mean the opposite.

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Puts the advice in place of clap's tips, if the flag that is not known is a directive.
pub(super) fn with_advice(mut error: clap::Error) -> clap::Error {
    if error.kind() == ErrorKind::UnknownArgument
        && let Some(ContextValue::String(flag)) = error.get(ContextKind::InvalidArg)
        && let Some(instead) = instead_of(flag.trim_start_matches('-'))
    {
        let tip = format!("that is a directive of keepalived's; {instead}");
        error.remove(ContextKind::SuggestedArg);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.into()]),
        );
    }
    error
}

/// Returns the advice for `word`, if that is a common directive.
pub(crate) fn instead_of(word: &str) -> Option<&'static str> {
    Some(match word.to_lowercase().replace('-', "_").as_str() {
        "nopreempt" | "no_preempt" => "leave it out: by default, the address stays where it is",
        "state" => "leave it out: the first healthy host leads, and `priority` says who is next",
        "weight" => "use `health-mode: prefer`",
        "advert_int" => "leave it out: `lock-delay` says how soon a dead host is replaced",
        "vrrp_instance" => "write a file for each instance",
        "vrrp_sync_group" => "list what moves together in `addresses`",
        "virtual_router_id" => "name the group with `trigger-key`",
        "virtual_ipaddress" | "virtual_ipaddress_excluded" => {
            "use `ip`, and `addresses` for more than one"
        }
        "dev" => "use `interface`",
        "virtual_routes" => "use `routes`",
        "virtual_rules" | "static_rules" | "static_routes" | "static_ipaddress" => {
            "leave that to the network's configuration"
        }
        "track_script" | "vrrp_script" | "script" | "track_file" | "vrrp_track_file" => {
            "use `health-command`"
        }
        "track_process" | "vrrp_track_process" => "use `health-unit`",
        "track_interface" => "use `health-interface`",
        "fall" => "use `health-fall`",
        "rise" => "use `health-rise`",
        "notify_master" => "use `on-leader`",
        "notify_backup" | "notify_stop" => "use `on-standby`",
        "notify_fault" => "use `on-fault`",
        "notify"
        | "smtp_alert"
        | "smtp_server"
        | "smtp_connect_timeout"
        | "notification_email"
        | "notification_email_from" => "use `on-leader`, `on-standby` and `on-fault`",
        "garp_master_repeat" => "use `announce-count`",
        "garp_master_delay" | "garp_interval" => "use `announce-count` and `announce-interval`",
        "garp_master_refresh" => "use `announce-refresh`",
        "unicast_peer" | "unicast_src_ip" | "mcast_src_ip" => {
            "leave it out: the hosts find each other in the store"
        }
        "authentication" | "auth_type" | "auth_pass" => {
            "leave it out: datagrams are signed with secrets from the store"
        }
        "use_vmac" => "leave it out: the address has the interface's own MAC",
        "virtual_server" | "real_server" => {
            "leave it out: vip-elector does not balance load; keep keepalived for that, or use HAProxy"
        }
        "enable_script_security" => {
            "leave it out: see for yourself that only root can change the scripts"
        }
        "net_namespace" => "set `NetworkNamespacePath=` in the service",
        "no_accept" | "vrrp_strict" | "vrrp_iptables" => {
            "leave it out: the leader accepts what is sent to the address, unless your firewall drops it"
        }
        "global_defs"
        | "router_id"
        | "script_user"
        | "vrrp_version"
        | "vrrp_skip_check_adv_addr" => "leave it out",
        _ => return None,
    })
}
