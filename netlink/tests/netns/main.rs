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
            "an_address_has_the_lifetime_it_was_given",
            addresses::has_its_lifetime,
        ),
        trial(
            "an_ipv6_address_is_usable_at_once_and_no_source",
            addresses::usable_at_once,
        ),
        trial(
            "an_administrators_address_stays_as_it_is",
            addresses::leaves_static_alone,
        ),
        trial(
            "the_kernel_removes_an_address_by_itself",
            addresses::expires,
        ),
        trial("a_refresh_happens_in_place", addresses::refreshes_in_place),
        trial("a_refresh_brings_nothing_back", addresses::stays_gone),
        trial(
            "only_the_exact_prefix_is_removed",
            addresses::removes_exactly,
        ),
        trial("a_later_process_knows_its_own", addresses::known_again),
        trial(
            "a_shared_prefix_takes_the_others_along",
            addresses::shared_prefix,
        ),
        trial(
            "a_route_does_what_a_prefix_does_and_disturbs_nobody",
            addresses::has_a_route,
        ),
        trial("a_route_goes_with_its_address", addresses::route_goes_along),
        trial(
            "an_address_that_somebody_changes_is_known_again",
            addresses::known_when_changed,
        ),
        trial("a_removal_by_somebody_wakes", links::removal_wakes),
        trial("a_lost_carrier_wakes", links::carrier_wakes),
        trial("waiting_ends_with_the_connection", links::waiting_ends),
        trial("a_missing_interface_is_none", links::missing),
        trial("flags_follow_the_interface", links::flags),
        trial("settings_are_read", links::settings),
        trial(
            "the_gateway_and_who_has_answered_are_known",
            links::who_is_there,
        ),
        trial(
            "an_overrun_wakes_and_everything_is_listed_anew",
            mirror::overrun,
        ),
        trial(
            "an_acknowledged_change_is_seen_at_once",
            mirror::acknowledged,
        ),
        trial(
            "what_is_seen_is_what_the_kernel_lists",
            mirror::same_as_listed,
        ),
        trial("a_change_wakes_nobody_else", mirror::wakes_nobody_else),
        trial("an_interface_made_again_is_another", mirror::made_again),
        trial("a_vanished_interface_is_an_answer", limits::vanished),
        trial(
            "without_capabilities_it_says_which",
            limits::no_capabilities,
        ),
        trial("ipv6_switched_off_is_an_answer", limits::ipv6_disabled),
        trial("many_addresses_and_many_listings", limits::many),
        trial("gratuitous_arp_byte_for_byte", announcing::arp_frames),
        trial("unsolicited_na_byte_for_byte", announcing::na_frames),
        trial("what_others_say_of_an_address_is_heard", conflicts::heard),
        trial("who_has_an_address_answers", conflicts::answered),
        trial(
            "a_holder_asks_who_else_has_its_address_and_keeps_its_clients",
            conflicts::asked_by_holder,
        ),
        trial(
            "detection_delays_an_address_and_finds_another_holder",
            conflicts::detected,
        ),
        trial("neighbours_follow", announcing::neighbours_follow),
        trial("an_announcer_says_why_it_cannot", announcing::refusals),
        trial(
            "a_client_gives_up_what_nobody_knows_and_nothing_else",
            clients::given_up,
        ),
        trial(
            "the_kernel_lists_only_the_connections_that_are_asked_for",
            clients::filtered,
        ),
        trial(
            "an_address_in_a_vrf_is_muted_and_its_clients_are_reset",
            vrf::muted_and_reset,
        )
        .with_kind("needs cargo lab --kernel")
        // Only the lab's virtual machine is known to have the `vrf` module.
        .with_ignored_flag(!vip_lab::busy::may_hold_rtnl()),
        trial(
            "a_fenced_address_is_mute_when_its_lease_is_over",
            fence::ends,
        ),
        trial(
            "a_renewal_of_the_fence_keeps_an_address_and_revives_none",
            fence::renewed,
        ),
        trial(
            "a_renewal_of_the_fence_that_was_late_is_corrected",
            fence::corrected,
        ),
        trial("a_released_address_is_fenced_no_more", fence::released),
        trial("a_standby_with_a_fence_follows_an_address", fence::standby),
        trial("two_processes_share_a_fence", fence::shared),
        trial("a_fence_that_somebody_removes_is_put_back", fence::put_back),
        trial(
            "without_capabilities_there_is_no_fence",
            fence::no_capabilities,
        ),
        trial(
            "the_fence_covers_a_second_interface",
            fence::beside::second_interface,
        ),
        trial(
            "the_fence_needs_no_route_to_the_address",
            fence::beside::no_route,
        ),
        with_nft(trial(
            "the_fence_notices_a_lost_element",
            fence::beside::lost_element,
        )),
        with_nft(trial(
            "the_fence_covers_translated_addresses",
            fence::beside::translated,
        )),
        with_nft(trial(
            "the_fence_needs_no_open_loopback",
            fence::beside::strict_firewall,
        )),
        with_nft(trial(
            "a_saved_fence_loads_and_is_corrected",
            fence::beside::saved,
        )),
        with_nft(trial(
            "an_address_leaves_the_fence_of_an_earlier_version",
            fence::beside::earlier_table,
        )),
        with_nft(trial(
            "a_fence_that_does_not_renew_is_not_used",
            fence::beside::tried,
        )),
        trial(
            "an_address_stays_mute_until_it_is_released",
            fence::leftover::stays_mute,
        ),
        trial("a_long_lease_needs_no_renewal", fence::leftover::long_lease),
        trial(
            "a_leftover_harms_no_client_on_the_host_or_behind_it",
            fence::leftover::clients,
        ),
        with_nft(trial(
            "the_rules_of_0_4_do_not_shorten_the_muting",
            fence::leftover::beside_earlier,
        )),
        with_nft(trial(
            "the_fence_of_0_5_is_taken_over",
            fence::leftover::of_version_5,
        )),
        with_nft(trial(
            "a_saved_fence_without_a_daemon_ends_or_is_listed",
            fence::leftover::saved,
        )),
        with_nft(trial(
            "a_fence_that_has_failed_is_back_only_when_it_works",
            fence::leftover::failed,
        )),
        trial(
            "the_fence_and_the_tables_are_right_while_rtnl_is_held",
            fence::busy::rtnl,
        )
        .with_kind("needs cargo lab --kernel")
        .with_ignored_flag(!vip_lab::busy::may_hold_rtnl()),
        trial(
            "the_fence_and_the_tables_are_right_while_nftables_is_held",
            fence::busy::held_nftables,
        )
        .with_kind("on demand: stalls nftables in all namespaces")
        .with_ignored_flag(true),
        trial("renewals_cost_little", fence::cost),
    ];
    vip_lab::runner::main(&[], trials)
}
