//! Applier: gives the hosts of a cluster their roles, and starts their daemons.

use std::error::Error;
use std::fs::File;
use std::io::Write;
use std::time::{Duration, Instant};

use crate::chain;
use crate::cluster::{Cluster, Host, Program, Store, pki};
use crate::time::until;

pub(super) type Done<T = ()> = Result<T, Box<dyn Error>>;

/// The timeout for a host to become the leader or a standby.
const LIMIT: Duration = Duration::from_secs(60);

/// The topology of a test cluster. By default, three of its machines run the store's servers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Shape {
    /// Three hosts that can lead.
    Three,
    /// Two hosts, and a witness as the third machine.
    Witnessed,
    /// Two hosts, and a third machine without a daemon.
    Pair,
    /// Two hosts without a store server, and three separate servers. The `Third` role is the server
    /// that is the Raft leader.
    Apart,
}

/// The role of a machine in a test cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Role {
    Leader,
    Standby,
    Third,
}

/// A cluster whose hosts have roles.
pub(super) struct Site<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) leader: String,
    pub(super) standby: String,
    pub(super) third: String,
    /// The daemon's command line, which is used when the daemons are started.
    pub(super) program: Program,
    /// The roles that run with `--manage-vip` while the others still run alongside vip-manager.
    converted: &'static [Role],
}

impl<'a> Site<'a> {
    /// Assigns the roles so that the store's current Raft leader gets the role `raft`. The roles
    /// must adapt, because Consul's leader cannot be chosen.
    pub(super) fn assign_roles(
        cluster: &'a mut Cluster,
        raft: Role,
        program: Program,
    ) -> Done<Self> {
        let elected = cluster.raft_leader()?;
        let others: Vec<&str> = cluster.others(&elected).map(Host::name).collect();
        // Take the last two hosts, which are those without a store server if there are any.
        let [one, other] = others
            .last_chunk()
            .ok_or("too few hosts")?
            .map(str::to_owned);
        let (leader, standby, third) = match raft {
            Role::Leader => (elected, one, other),
            Role::Standby => (one, elected, other),
            Role::Third => (one, other, elected),
        };
        Ok(Self {
            cluster,
            leader,
            standby,
            third,
            program,
            converted: &[],
        })
    }

    pub(super) fn name(&self, role: Role) -> &str {
        match role {
            Role::Leader => &self.leader,
            Role::Standby => &self.standby,
            Role::Third => &self.third,
        }
    }

    /// Starts the leader's daemon, waits until it has the VIP, and then starts the others.
    pub(super) fn start(&mut self, shape: Shape) -> Done {
        self.start_daemon(Role::Leader, None)?;
        self.cluster.wait_for_answers(Instant::now(), LIMIT)?;
        self.start_daemon(Role::Standby, None)?;
        match shape {
            Shape::Three => {
                self.start_daemon(Role::Third, None)?;
                self.wait_for_candidate(&self.third)?;
            }
            Shape::Witnessed => self.start_daemon(Role::Third, Some("--witness"))?,
            Shape::Pair | Shape::Apart => {}
        }
        self.wait_for_candidate(&self.standby)
    }

    /// Adds flags for all daemons.
    pub(super) fn flags(&mut self, flags: &[&str]) -> Done {
        self.program = self.program.clone().args(flags.iter().copied());
        Ok(())
    }

    /// Lets all daemons reach the store through a proxy that can fail.
    pub(super) fn use_proxy(&mut self) -> Done {
        self.program = self.program.clone().proxied();
        Ok(())
    }

    /// Replaces vip-manager with `--manage-vip` on the machines with these roles.
    pub(super) fn drop_vip_manager(&mut self, roles: &'static [Role]) -> Done {
        for role in roles {
            let host = self.name(*role).to_owned();
            self.cluster.uninstall_companion(&host)?;
        }
        self.converted = roles;
        Ok(())
    }

    /// Appends `lines` to the group's config file on a host.
    pub(super) fn configure(&self, host: &str, lines: &str) -> Done {
        let directory = self.cluster.host(host)?.directory();
        let path = directory.join(self.cluster.group().file());
        let mut file = File::options().append(true).open(path)?;
        Ok(writeln!(file, "{lines}")?)
    }

    /// Runs an operator's command on a host.
    pub(super) fn command(&self, host: &str, words: &[&str]) -> Done {
        match self.cluster.host(host)?.output(words)? {
            (status, _) if status.success() => Ok(()),
            (status, said) => Err(format!("{words:?} on {host}: {status}: {said}").into()),
        }
    }

    pub(super) fn ip(&self, host: &str, command: &str) -> Done {
        let words = Vec::from_iter(command.split(' '));
        self.cluster.host(host)?.namespace().ip(&words)?;
        Ok(())
    }

    /// Switches over to the standby, and swaps the two roles.
    pub(super) fn switch_over(&mut self) -> Done {
        self.command(&self.leader, &["switchover", &self.standby])?;
        std::mem::swap(&mut self.leader, &mut self.standby);
        Ok(())
    }

    /// Configures a route for the VIP without which the client gets no replies. The route's gateway
    /// is in 10.99.0.0/24.
    pub(super) fn need_route(&mut self) -> Done {
        self.cluster
            .client()
            .ip(&["address", "add", "10.99.0.100/24", "dev", "eth0"])?;
        for (number, host) in [(1, &self.leader), (2, &self.standby)] {
            self.ip(host, &format!("address add 10.99.0.{number}/24 dev eth0"))?;
            self.ip(host, "route add blackhole 10.77.0.100 metric 100")?;
            self.configure(
                host,
                "vip-elector:\n  routes: [10.77.0.100 via 10.99.0.100]",
            )?;
        }
        Ok(())
    }

    /// Gives all daemons a client certificate for the store, with these flags of `openssl ca` for its dates.
    pub(super) fn use_certificate(&mut self, dates: &str) -> Done {
        let directory = self.cluster.hosts()[0].directory().join("..");
        let [certificate, key] = pki::client(&directory, dates)?;
        let flags = match self.cluster.store() {
            Store::Consul => ["--client-cert", "--client-key"],
            Store::Etcd => ["--etcd-cert-file", "--etcd-key-file"],
        };
        self.program = self.program.clone().encrypted();
        self.flags(&[flags[0], &certificate, flags[1], &key])
    }

    fn start_daemon(&mut self, role: Role, flag: Option<&str>) -> Done {
        let host = self.name(role).to_owned();
        let mode = self.converted.contains(&role).then_some("--manage-vip");
        let program = self.program.clone().args(mode).args(flag);
        self.cluster.install_daemon(&host, program)?;
        Ok(self.cluster.start_daemon(&host)?)
    }

    fn wait_for_candidate(&self, host: &str) -> Done {
        let store = self.cluster.hosts()[0].store_client();
        let key = format!("{}/candidates/{host}", self.cluster.key());
        until(&format!("{host} to stand by"), LIMIT, || {
            let entry = store.key(&key).map_err(|error| chain(&error))?;
            entry.ok_or_else(|| "it has no entry".to_owned())
        })?;
        Ok(())
    }
}
