//! Pure: the commands, and what each of them takes.

use clap::ValueEnum;

/// What to do instead of running the daemon. The words are lines of the help and of the manual
/// page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Command {
    /// Show who leads and who could, in all groups or GROUP; exits with 0 if each is led
    Status,
    /// Show the last moves of the address and their causes, in all groups or GROUP
    History,
    /// Move the address to HOST, or to the best standby; of all groups, or GROUP
    Switchover,
    /// With --force: end the long wait for a lost leader that you know to be off
    Failover,
    /// Keep HOST, or this host, from leading, also after a restart
    Drain,
    /// Allow HOST, or this host, to lead again
    Resume,
    /// Forget HOST, which is gone for good, so that it is no longer missing
    Retire,
    /// Spread many groups evenly over their hosts, by handovers
    Rebalance,
    /// Check this host and the store, and say what to do; exits with 1 on a problem
    Doctor,
    /// Check the configuration, and print each value with its source
    CheckConfig,
    /// Print the rights that the daemon needs: Consul's ACL policy, or etcd's role
    AclPolicy,
    /// Have the daemon read its files again; exits with 1, and says why, if it refuses them
    Reload,
    /// Keep the address of --config on Patroni's leader, in place of vip-manager
    Follow,
}

impl Command {
    /// Returns the word that is typed.
    pub fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// Whether it uses the settings of the running daemon if no other ones are given.
    pub(super) const fn follows_a_daemon(self) -> bool {
        match self {
            Self::Status
            | Self::History
            | Self::Switchover
            | Self::Failover
            | Self::Drain
            | Self::Resume
            | Self::Retire
            | Self::Rebalance
            | Self::Reload
            | Self::Doctor
            | Self::AclPolicy => true,
            Self::CheckConfig | Self::Follow => false,
        }
    }

    /// How many hosts, groups or processes may be named behind it.
    pub(super) const fn max_names(self) -> usize {
        match self {
            Self::Status | Self::History | Self::Switchover | Self::Failover => usize::MAX,
            Self::Drain | Self::Resume | Self::Retire | Self::Reload => 1,
            Self::Rebalance | Self::CheckConfig | Self::AclPolicy | Self::Doctor | Self::Follow => {
                0
            }
        }
    }
}
