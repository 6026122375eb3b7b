//! Former names in modules that still exist. Each of those re-exports its part of this file.

pub(crate) mod config {
    pub use vip_core::vip::announce::Announcing;
    pub use vip_store::access as consul;

    pub use crate::config::{
        AddressOptions as Conduct, ProbeTarget as ProbeOf, WarningKind as Caution,
    };
}

pub(crate) mod doctor_address {
    pub use crate::doctor::address::{OwnAddress as Own, VipCopy as Carried};
}

pub(crate) mod doctor_host {
    pub use crate::doctor::host::Process as Rival;
}

pub(crate) mod doctor_report {
    pub use crate::cli::style::Style as Colour;
}

pub(crate) mod driver {
    pub use vip_base::clock;
    pub use vip_store::Store as Consul;

    pub use crate::driver::{Environment as World, SessionRecorder as Memory};
}

pub(crate) mod hooks {
    pub use crate::hooks::FirstReport as From;

    pub mod standing {
        pub use crate::config::HookKind as Role;
        pub use crate::hooks::state::{Follower, HookState as Standing, next};
    }
}

pub(crate) mod operate {
    pub use crate::cli::style::Style;
    pub use crate::operate::{
        CommandContext as Place, GroupData as Seen, HostRole as Role, Inspector as Looker,
        OperatorCommand as Order,
    };
}

pub(crate) mod peers {
    pub mod post {
        pub use crate::peers::socket::{BindError, Counts, Inbox as Letterbox, PeerSocket as Post};
    }
}

pub(crate) mod peers_contact {
    pub use crate::peers::contact::OwnAddress as Own;
}

pub(crate) mod peers_wire {
    pub use crate::peers::wire::Unverified as Sealed;

    impl crate::peers::wire::Key {
        #[doc(hidden)]
        pub fn seal(
            &self,
            datagram: &vip_core::election::peer::Datagram,
        ) -> Option<[u8; crate::peers::wire::LENGTH]> {
            self.sign(datagram)
        }
    }
}

pub(crate) mod peers_wire_list {
    pub use crate::peers::wire::list::Unverified as Sealed;

    impl crate::peers::wire::list::UnsignedPart {
        #[doc(hidden)]
        pub fn seal(&self, key: &crate::peers::wire::Key) -> Vec<u8> {
            self.sign(key)
        }
    }
}

pub(crate) mod peers_wire_vouch {
    pub use crate::peers::wire::vouch::Unverified as Sealed;

    impl crate::peers::wire::vouch::Vouch {
        #[doc(hidden)]
        pub fn seal(&self, key: &crate::peers::wire::Key) -> Vec<u8> {
            self.sign(key)
        }
    }
}

pub(crate) mod status_board {
    pub use crate::status::board::GroupSnapshots as Seats;
}

pub(crate) mod status_counters {
    pub use crate::status::counters::AddressCounters as Deeds;
}

pub(crate) mod status_serve {
    pub use crate::status::socket::StatusSocket as Socket;
}

pub(crate) mod status_sight {
    pub use crate::status::sight::ObservedHosts as Sight;
}

pub(crate) mod status_snapshot {
    pub use crate::status::snapshot::{EventSummary as Said, MAX_LOOP_INTERVAL as PULSE};
}

pub(crate) mod status_why {
    pub use vip_store::reason::NotLeadingReason;
}

pub(crate) mod status_words {
    pub use crate::status::words::{
        HostReason as HostWord, HostReasons as Words, ReasonsByHost as HostWords,
    };
}

pub(crate) mod systemd {
    pub use crate::systemd::Notification as Word;
}

pub(crate) mod vip {
    pub use vip_core::vip::{aggregate, aggregate as together, announce, answer, carrier};

    pub mod add_turns {
        pub use crate::vip::add_permits::{AT_ONCE, AddPermits as AddTurns};
    }

    pub mod conflict {
        pub use vip_core::vip::conflict::{AddressDefence as Guard, *};
    }

    pub mod hands {
        pub use crate::vip::shared_kernel::SharedKernel as Hands;
    }

    pub mod herald {
        pub use crate::vip::announcement_queue::{AnnouncementQueue as Herald, Urgency};
    }

    pub mod pace {
        pub use vip_core::vip::pace::RateLimit as Pace;
    }

    pub mod reconcile {
        pub use vip_core::vip::reconcile::{ObservedLink as LinkSeen, ObservedVip as VipSeen, *};
    }

    pub mod sentry {
        pub use crate::vip::conflict_monitor::{ConflictMonitor as Sentry, MonitoredGroup as Ward};
    }
}
