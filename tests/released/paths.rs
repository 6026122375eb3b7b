//! Every Rust path that a released version has exported. This compiles for as long as they all exist.
#![expect(unused_imports, reason = "that they can be imported is the test")]

use vip_elector::acl::policy as _;
use vip_elector::calendar::{parse as _, rfc3339 as _, whole_seconds as _};
use vip_elector::cli::{
    Cli as _, Command as _, EXIT_NO_PERMISSION as _, EXIT_USAGE as _, Flags as _, command as _,
    exit_code as _, parse as _,
};
use vip_elector::clients::{Clients as _, Group as _};
use vip_elector::clock::{BootClock as _, Clock as _, now as _, worked as _};
use vip_elector::config::change::Change as _;
use vip_elector::config::consul::{Access as _, Endpoint as _, Identity as _, Tls as _};
use vip_elector::config::duration::{Go as _, ParseError as _, parse as _};
use vip_elector::config::{
    AddressOptions as _, Announcing as _, CHOICES as _, Caution as _, CheckMode as _, Conduct as _,
    Config as _, Fault as _, Group as _, HookKind as _, Hooks as _, KernelLease as _, Log as _,
    LogFormat as _, LongTimes as _, MANY_GROUPS as _, MOST_GROUPS as _, MOST_PROMPT_GROUPS as _,
    MOST_VOUCHING_GROUPS as _, MetricsDetail as _, Origin as _, Peers as _, Probe as _,
    ProbeOf as _, ProbeTarget as _, Problem as _, Problems as _, Report as _, Session as _,
    Sources as _, Vip as _, Warning as _, list_directory as _, load as _, load_usable as _,
    most_quick_hosts as _, networks as _, process_environment as _, quick_limit as _,
};
use vip_elector::consul::access::{Access as _, Endpoint as _, Identity as _, Tls as _};
use vip_elector::consul::agent::{Agent as _, Check as _, CheckState as _, NodeChecks as _};
use vip_elector::consul::head_start::{LOCKS as _, ProvenLock as _, prove as _};
use vip_elector::consul::kv::{Consistency as _, Entry as _, KeyRead as _, PrefixRead as _};
use vip_elector::consul::lock::{LOCK_FLAG as _, guard_flags as _, is_lock as _, state as _};
use vip_elector::consul::probe::{
    AgentSettings as _, CheckSettings as _, Token as _, Verdict as _,
};
use vip_elector::consul::service::{Instance as _, NewService as _, Word as _};
use vip_elector::consul::session::{
    BoundCheck as _, KeysAtEnd as _, NewSession as _, Session as _,
};
use vip_elector::consul::sharing::{
    Bond as _, Errand as _, ErrandId as _, OPERATIONS as _, Seat as _, Sharing as _, Ticket as _,
    What as _,
};
use vip_elector::consul::token::{TokenFileError as _, follow as _, parse as _};
use vip_elector::consul::txn::{GroupKeys as _, KeyLookup as _, Op as _, Shown as _, Write as _};
use vip_elector::consul::{
    Binding as _, BindingSettings as _, BuildError as _, Client as _, ConsulBackend as _,
    GroupLine as _, Hub as _, Terms as _, Transport as _, WATCH_TIMEOUT as _, Way as _,
};
use vip_elector::crash::abort_on_panic as _;
use vip_elector::daemon::{
    Error as _, OpenFiles as _, Reread as _, TooFewFiles as _, block_hangup as _, run as _,
    set_up_heap as _, unblock_hangup as _,
};
use vip_elector::doctor::address::{
    Carried as _, Facts as _, Own as _, OwnAddress as _, VipCopy as _, judge as _,
};
use vip_elector::doctor::agent::{Facts as _, flag as _, judge as _};
use vip_elector::doctor::consul::{Endpoint as _, Facts as _, Right as _, Wanted as _, judge as _};
use vip_elector::doctor::group::{Candidate as _, Facts as _, Vouching as _, judge as _};
use vip_elector::doctor::health::{Facts as _, judge as _};
use vip_elector::doctor::host::{
    Facts as _, Process as _, Rival as _, Takeover as _, is_rival as _, judge as _,
};
use vip_elector::doctor::report::{
    Colour as _, Finding as _, Findings as _, Level as _, Report as _,
};
use vip_elector::doctor::{AS_ROOT as _, DaemonProcess as _, Error as _, run as _};
use vip_elector::driver::clock::{BootClock as _, Clock as _, now as _};
use vip_elector::driver::{
    Consul as _, Environment as _, Link as _, Memory as _, World as _, run as _,
};
use vip_elector::election::backoff::{Backoff as _, jitter as _};
use vip_elector::election::balance::{Move as _, Placement as _, plan as _};
use vip_elector::election::call::{
    Answer as _, Call as _, Change as _, Entry as _, Failure as _, FailureKind as _, KeyRead as _,
    LOCK_FLAG as _, OpId as _, Pending as _, SessionId as _, Successor as _, VotersChange as _,
};
use vip_elector::election::candidate::{
    AddressesId as _, Candidate as _, Contact as _, GroupRead as _, Member as _, Request as _,
    Secret as _,
};
use vip_elector::election::check::{
    CheckJudge as _, GRACE as _, POLL_INTERVAL as _, Seen as _, Verdict as _,
};
use vip_elector::election::health::Health as _;
use vip_elector::election::key::KeyState as _;
use vip_elector::election::lease::{
    KERNEL_LATENESS as _, KernelLifetime as _, Lease as _, LeaseTerms as _,
    MAX_KERNEL_LIFETIME as _, MAX_LOCK_DELAY as _, MISSED_HEARTBEATS as _, QUICK_LOCK_DELAY as _,
    STRICT_LOCK_DELAY as _, Terms as _,
};
use vip_elector::election::lock::{
    FORCED as _, LockProof as _, LockRead as _, LockState as _, NotALock as _, VACANT as _,
};
use vip_elector::election::machine::{
    Action as _, DeadlineReason as _, Event as _, Machine as _, Options as _, Params as _,
};
use vip_elector::election::note::{Before as _, Note as _, PreviousSession as _};
use vip_elector::election::peer::{
    Datagram as _, GroupId as _, Message as _, Neighbours as _, Reachability as _, VoterAnswer as _,
};
use vip_elector::election::rules::Rule as _;
use vip_elector::election::session::SessionId as _;
use vip_elector::election::status::{
    Backing as _, Caution as _, Doing as _, Ending as _, Feature as _, Holder as _, LockDelay as _,
    Outcome as _, Phase as _, Status as _, Trouble as _, Unanswered as _, Unbacked as _,
};
use vip_elector::election::target::{Blocker as _, VipOrder as _, VipReport as _, VipTarget as _};
use vip_elector::election::time::Timestamp as _;
use vip_elector::election::voters::{
    Host as _, LOYALTY as _, ListNumber as _, MachineId as _, UNLISTED_WAIT as _, VoterKind as _,
    Voters as _, VotersRead as _,
};
use vip_elector::health::{
    ProbeResult as _, Sources as _, look_for_maintenance as _, run as _, try_once as _,
};
use vip_elector::hooks::standing::{Follower as _, Role as _, Standing as _, next as _};
use vip_elector::hooks::state::{Follower as _, HookState as _, next as _};
use vip_elector::hooks::{About as _, FirstReport as _, From as _, run as _, tell as _};
use vip_elector::logging::{
    FATAL as _, Logging as _, Repeats as _, cannot_start_in_go as _, init as _,
};
use vip_elector::operate::{
    CommandContext as _, Consent as _, Error as _, GroupData as _, GroupView as _, HostRole as _,
    HostView as _, Inspector as _, Layout as _, Lock as _, Looker as _, Note as _,
    OperatorCommand as _, Order as _, Place as _, Role as _, Seen as _, Settings as _,
    SettingsError as _, StatusOptions as _, Style as _, Survey as _, how_to_check as _,
    known_names as _, open_page as _, report_in as _, run as _, show as _,
    status_without_configuration as _, survey as _, why_none_runs as _,
};
use vip_elector::orphans::collect as _;
use vip_elector::output::print as _;
use vip_elector::peers::contact::{
    Own as _, OwnAddress as _, on_interface as _, on_route as _, same_network as _,
};
use vip_elector::peers::own::{
    NoRandomness as _, fresh_secret as _, goes_through as _, has_address as _, machine as _,
    sources as _,
};
use vip_elector::peers::post::{BindError as _, Counts as _, Letterbox as _, Post as _};
use vip_elector::peers::socket::{
    BindError as _, Counts as _, Inbox as _, Listeners as _, PeerSocket as _,
};
use vip_elector::peers::wire::inquiry::{Inquiry as _, LENGTH as _};
use vip_elector::peers::wire::list::{
    Connection as _, Head as _, LONGEST as _, MAX_CONNECTIONS as _, Part as _, Sealed as _,
    UnsignedPart as _, write as _,
};
use vip_elector::peers::wire::vouch::{MAX_GROUPS as _, Sealed as _, Vouch as _};
use vip_elector::peers::wire::{Key as _, LENGTH as _, Sealed as _, SecretId as _, group_id as _};
use vip_elector::peers::{Heard as _, News as _, Peers as _};
use vip_elector::privileges::{
    Error as _, FileRights as _, conceal_memory as _, drop_capabilities as _, forbid_new as _,
    missing as _, renounce as _, restrict as _,
};
use vip_elector::runtime::RuntimeDirectory as _;
use vip_elector::runtime::address::{AddressFile as _, AddressRecord as _};
use vip_elector::runtime::disk::Disk as _;
use vip_elector::runtime::lock::{Error as _, GroupLock as _};
use vip_elector::runtime::secret::SecretFile as _;
use vip_elector::runtime::session::{LastRecord as _, SessionFile as _, SessionWriter as _};
use vip_elector::runtime_thread::RuntimeThread as _;
use vip_elector::status::board::{Board as _, GroupSnapshots as _, Seats as _, View as _};
use vip_elector::status::change::{Cause as _, Change as _};
use vip_elector::status::counters::{
    AddressCounters as _, BUCKETS as _, Conflict as _, Counters as _, Deeds as _, Errors as _,
    Histogram as _, HookRuns as _, Timed as _,
};
use vip_elector::status::hosts::{CHANGES as _, Host as _, HostChange as _, Hosts as _, Part as _};
use vip_elector::status::http::{
    JSON as _, MAX_HEAD as _, Request as _, Response as _, Status as _, TEXT as _, parse as _,
};
use vip_elector::status::overview::{
    ChangeLine as _, Details as _, GroupLine as _, HostDetails as _, HostLine as _, Lead as _,
    Overview as _, Summary as _,
};
use vip_elector::status::problems::{Level as _, Problem as _};
use vip_elector::status::routes::{answer as _, group_of as _};
use vip_elector::status::serve::{Socket as _, respond as _, serve_tcp as _};
use vip_elector::status::sight::Sight as _;
use vip_elector::status::snapshot::{
    About as _, EventSummary as _, MAX_LOOP_INTERVAL as _, MAX_LOOP_INTERVAL_IN_CROWD as _,
    PULSE as _, Said as _, Snapshot as _,
};
use vip_elector::status::socket::{SocketPath as _, StatusSocket as _};
use vip_elector::status::takeover::{Obstacles as _, outlook as _, setting as _};
use vip_elector::status::totals::{Counted as _, Totals as _};
use vip_elector::status::why::NotLeadingReason as _;
use vip_elector::status::words::{HostWord as _, HostWords as _, Words as _};
use vip_elector::status::{
    Address as _, AddressConflict as _, GroupReport as _, RefusedReload as _, Report as _,
    Role as _, TRANSITIONS as _, Transition as _, UnansweredAddress as _,
};
use vip_elector::store::hub::{GroupClient as _, Hub as _};
use vip_elector::store::sharing::{
    Batch as _, BatchId as _, BatchKind as _, CHANGES as _, LocalGroupId as _, OPERATIONS as _,
    SessionClass as _, Sharing as _, Ticket as _,
};
use vip_elector::store::{Backend as _, Group as _, Outcome as _, Store as _};
use vip_elector::style::{Style as _, width_of_output as _};
use vip_elector::systemd::{Notification as _, Systemd as _, Word as _};
use vip_elector::vip::add_turns::{AT_ONCE as _, AddTurns as _};
use vip_elector::vip::aggregate::{order_for as _, report as _};
use vip_elector::vip::announce::{Announcing as _, Schedule as _};
use vip_elector::vip::announcement_queue::{AnnouncementQueue as _, Urgency as _};
use vip_elector::vip::answer::{AnswerCount as _, Outcome as _};
use vip_elector::vip::answer_monitor::{AnswerMonitor as _, Finding as _, WatchedGroup as _};
use vip_elector::vip::carrier::Carrier as _;
use vip_elector::vip::conflict::{Guard as _, Verdict as _};
use vip_elector::vip::conflict_monitor::{ConflictMonitor as _, MonitoredGroup as _};
use vip_elector::vip::conflict_questions::{ConflictQuestions as _, Place as _};
use vip_elector::vip::fence::{AddressFence as _, KernelFence as _};
use vip_elector::vip::hands::Hands as _;
use vip_elector::vip::herald::{Herald as _, Urgency as _};
use vip_elector::vip::kernel::{LinkKernel as _, marks_addresses as _};
use vip_elector::vip::pace::Pace as _;
use vip_elector::vip::reach::Reach as _;
use vip_elector::vip::reconcile::{
    LinkSeen as _, Next as _, Observed as _, ObservedLink as _, ObservedVip as _, Reconciler as _,
    Step as _, VipSeen as _, VipState as _,
};
use vip_elector::vip::route::{goes_by_gateway as _, needs_route as _};
use vip_elector::vip::sentry::{Sentry as _, Ward as _};
use vip_elector::vip::shared_kernel::SharedKernel as _;
use vip_elector::vip::task::{Kernel as _, Link as _, run as _};
use vip_elector::vip::together::{order_for as _, report as _};
use vip_netlink::address::{
    Address as _, Ipv6Options as _, Label as _, Lifetime as _, Manner as _, PROTOCOL_MARK as _,
    Vip as _,
};
use vip_netlink::announce::Announcer as _;
use vip_netlink::changes::Changes as _;
use vip_netlink::claim::Claim as _;
use vip_netlink::connections::{Connection as _, Connections as _};
use vip_netlink::error::{Error as _, Operation as _};
use vip_netlink::fence::Fence as _;
use vip_netlink::heap::{return_large_blocks as _, share_among_threads as _, trim as _};
use vip_netlink::link::{Link as _, Mac as _};
use vip_netlink::listen::{Interest as _, Listener as _};
use vip_netlink::message::{address as _, link as _};
use vip_netlink::netlink::{Netlink as _, Removed as _};
use vip_netlink::prefix::{covers as _, is_covered as _};
use vip_netlink::resets::Resets as _;
use vip_netlink::sysctl::{answers_arp_for_others as _, ipv6_disabled as _, ipv6_forwarding as _};
use vip_netlink::tables::Tables as _;
use vip_netlink::wire::{
    ARP_FRAME as _, Audience as _, NA_FRAME as _, NS_FRAME as _, NS_FRAME_WITH_SOURCE as _,
    NodeKind as _, arp_probe as _, arp_request as _, gratuitous_arp as _, solicitation as _,
    solicitation_from as _, unsolicited_na as _,
};
use vip_netlink::{
    Address as _, Announcer as _, Changes as _, Claim as _, Connection as _, Connections as _,
    Error as _, Fence as _, Interest as _, Ipv6Options as _, Label as _, Lifetime as _, Link as _,
    Listener as _, Mac as _, Manner as _, Netlink as _, NodeKind as _, Operation as _,
    PROTOCOL_MARK as _, Removed as _, Resets as _, Tables as _, Vip as _, covers as _,
    ipv6_disabled as _, ipv6_forwarding as _, is_covered as _,
};
