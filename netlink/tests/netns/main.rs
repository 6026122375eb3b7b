//! Tests the crate on a real kernel, with two hosts on a cable. Each host is a network namespace.
//!
//! The results are checked independently of the crate: with iproute2, and with a packet socket at
//! the other end.

mod addresses;
mod announcing;
mod clients;
mod conflicts;
mod fence;
mod limits;
mod links;
mod mirror;
mod monitor;
mod vrf;
mod world;

use std::process::ExitCode;

use world::trial;

fn main() -> ExitCode {
    let lacks_nft = fence::beside::nft("--version").is_err();
    let with_nft = |trial: libtest_mimic::Trial| {
        trial
            .with_kind("needs nftables")
            .with_ignored_flag(lacks_nft)
    };
    let trials = vec![
        trial(
            "added_address_has_requested_lifetime",
            addresses::has_its_lifetime,
        ),
        trial(
            "ipv6_vip_is_usable_immediately_but_not_as_source",
            addresses::usable_at_once,
        ),
        trial(
            "add_leaves_existing_static_address_unchanged",
            addresses::leaves_static_alone,
        ),
        trial(
            "kernel_removes_address_when_lifetime_expires",
            addresses::expires,
        ),
        trial(
            "refresh_does_not_delete_and_re_add_address",
            addresses::refreshes_in_place,
        ),
        trial(
            "refresh_fails_for_expired_or_removed_address",
            addresses::stays_gone,
        ),
        trial(
            "remove_matches_exact_prefix_length",
            addresses::removes_exactly,
        ),
        trial(
            "later_process_recognises_own_addresses",
            addresses::known_again,
        ),
        trial(
            "removing_primary_address_removes_secondaries",
            addresses::shared_prefix,
        ),
        trial(
            "subnet_route_is_independent_of_other_addresses",
            addresses::has_a_route,
        ),
        trial(
            "ipv4_route_is_removed_with_expired_address",
            addresses::route_goes_along,
        ),
        trial(
            "externally_modified_address_is_still_recognised",
            addresses::known_when_changed,
        ),
        trial(
            "external_address_removal_wakes_subscriber",
            links::removal_wakes,
        ),
        trial("carrier_loss_wakes_subscriber", links::carrier_wakes),
        trial(
            "subscriber_gets_error_when_connection_is_dropped",
            links::waiting_ends,
        ),
        trial("missing_interface_lookup_returns_none", links::missing),
        trial("link_flags_track_interface_state", links::flags),
        trial("ipv6_sysctls_are_read", links::settings),
        trial(
            "gateways_and_reachable_neighbours_are_listed",
            links::who_is_there,
        ),
        trial(
            "notification_overflow_triggers_dump_and_wakes_subscribers",
            mirror::overrun,
        ),
        trial(
            "acknowledged_change_is_immediately_visible_in_cache",
            mirror::acknowledged,
        ),
        trial(
            "cache_matches_kernel_after_random_changes",
            mirror::same_as_listed,
        ),
        trial(
            "change_does_not_wake_unaffected_subscribers",
            mirror::wakes_nobody_else,
        ),
        trial("recreated_interface_gets_new_index", mirror::made_again),
        trial(
            "deleted_interface_yields_no_interface_error",
            limits::vanished,
        ),
        trial(
            "permission_error_names_missing_capability",
            limits::no_capabilities,
        ),
        trial(
            "add_fails_with_specific_error_if_ipv6_is_disabled",
            limits::ipv6_disabled,
        ),
        trial("concurrent_reads_see_all_of_1500_addresses", limits::many),
        trial(
            "gratuitous_arp_arrives_with_expected_bytes",
            announcing::arp_frames,
        ),
        trial(
            "unsolicited_na_arrives_with_expected_bytes",
            announcing::na_frames,
        ),
        trial(
            "listener_receives_announcements_of_other_hosts",
            conflicts::heard,
        ),
        trial("host_with_address_replies_to_probe", conflicts::answered),
        trial(
            "duplicate_probe_by_holder_does_not_redirect_clients",
            conflicts::asked_by_holder,
        ),
        trial(
            "dad_delays_address_and_detects_duplicate",
            conflicts::detected,
        ),
        trial("neighbours_follow", announcing::neighbours_follow),
        trial(
            "announce_fails_on_down_or_non_ethernet_interface",
            announcing::refusals,
        ),
        trial(
            "reset_closes_stale_connection_but_not_live_one",
            clients::given_up,
        ),
        trial(
            "connection_list_is_filtered_by_local_address",
            clients::filtered,
        ),
        trial(
            "vip_in_vrf_is_muted_and_its_clients_are_reset",
            vrf::muted_and_reset,
        )
        .with_kind("needs cargo lab --kernel")
        // Only the lab's virtual machine is known to have the `vrf` module.
        .with_ignored_flag(!vip_lab::busy::may_hold_rtnl()),
        trial("fence_mutes_vip_when_lease_expires", fence::ends),
        trial(
            "fence_mutes_vip_within_safety_margin_of_lease",
            fence::mutes_within_margin,
        ),
        trial(
            "fence_renewal_extends_lease_but_does_not_unmute",
            fence::renewed,
        ),
        trial(
            "fence_renewal_is_shortened_if_process_pauses_before_sending_it",
            fence::corrected,
        ),
        trial("fence_stops_muting_released_vip", fence::released),
        trial("fence_lets_former_leader_learn_new_mac", fence::standby),
        trial("two_processes_can_share_fence", fence::shared),
        trial("fence_damage_is_detected_and_restored", fence::put_back),
        trial(
            "fence_fails_to_open_without_capabilities",
            fence::no_capabilities,
        ),
        trial(
            "fence_mutes_vip_on_every_interface",
            fence::beside::second_interface,
        ),
        trial("fence_works_without_route_to_vip", fence::beside::no_route),
        with_nft(trial(
            "fence_detects_lost_set_element",
            fence::beside::lost_element,
        )),
        with_nft(trial(
            "fence_mutes_vip_used_by_nat",
            fence::beside::translated,
        )),
        with_nft(trial(
            "fence_renewal_works_if_firewall_blocks_loopback",
            fence::beside::strict_firewall,
        )),
        with_nft(trial(
            "fence_works_after_saved_ruleset_is_reloaded",
            fence::beside::saved,
        )),
        with_nft(trial(
            "vip_is_removed_from_legacy_netdev_fence",
            fence::beside::earlier_table,
        )),
        with_nft(trial(
            "fence_fails_to_open_if_renewals_are_dropped",
            fence::beside::tried,
        )),
        trial(
            "fence_mutes_vip_of_dead_process_until_released",
            fence::leftover::stays_mute,
        ),
        trial(
            "long_fence_lease_lasts_without_renewal",
            fence::leftover::long_lease,
        ),
        trial(
            "leftover_fence_does_not_block_local_or_routed_clients",
            fence::leftover::clients,
        ),
        with_nft(trial(
            "fence_rules_of_version_0_4_do_not_end_muting",
            fence::leftover::beside_earlier,
        )),
        with_nft(trial(
            "fence_of_previous_release_is_adopted",
            fence::leftover::of_previous_release,
        )),
        with_nft(trial(
            "reloaded_fence_without_daemon_expires_or_lists_muted_vips",
            fence::leftover::saved,
        )),
        with_nft(trial(
            "fence_restore_fails_until_renewals_work_again",
            fence::leftover::failed,
        )),
        trial(
            "fence_and_cache_stay_correct_while_rtnl_is_held",
            fence::busy::rtnl,
        )
        .with_kind("needs cargo lab --kernel")
        .with_ignored_flag(!vip_lab::busy::may_hold_rtnl()),
        trial(
            "fence_and_cache_stay_correct_while_nftables_is_held",
            fence::busy::held_nftables,
        )
        .with_kind("on demand: stalls nftables in all namespaces")
        .with_ignored_flag(true),
        trial("fence_renewal_takes_under_one_millisecond", fence::cost),
    ];
    vip_lab::runner::main(&[], trials)
}
