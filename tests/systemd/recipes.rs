//! Runs the code blocks of docs/recipes.md on hosts with a real systemd.
//!
//! An `sh` block is a script, whose first line says on which hosts it runs. A `console` block has
//! commands after prompts that name the host, each followed by the output that it must eventually
//! produce. In that output, `...` matches any text, and the amount of whitespace is ignored.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use libtest_mimic::Trial;
use vip_lab::observer::measure;
use vip_lab::observer::{Addresses, Clients, Greeter};
use vip_lab::time::until;

use crate::hosts::{Hosts, VIP};
use crate::site::{LIMIT, Outcome};

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "bird_announces_vip_from_host_that_holds_it",
            Some("/usr/sbin/bird"),
            |hosts| {
                hosts.run("client", ROUTER)?;
                let files = "/etc/bird/bird.conf /etc/vip-elector/vip.yml";
                hosts.run("web1", &format!("echo '# Ours.' | tee -a {files}"))?;
                hosts.follow("Beyond one network, with BGP")?;
                hosts.shows("web1", &format!("cat {files} | grep -c Ours"), "2")?;
                // The kernel expires a frozen leader's VIP, which withdraws its BGP route.
                hosts.run("web2", "systemctl kill --signal=STOP vip-elector@bgp")?;
                hosts.shows(
                    "client",
                    "ip route show 203.0.113.10",
                    "... via 192.168.227.11 ...",
                )
            },
        ),
        trial(
            "haproxy_serves_on_vip_holder_and_stops_after_vip_has_moved",
            Some("/usr/sbin/haproxy"),
            |hosts| {
                hosts.everywhere(SERVERS)?;
                hosts.follow("A service that binds to the VIP")?;
                hosts.follow("HAProxy on both hosts")?;
                hosts.fail_over("haproxy")?;
                let ask = "curl --silent --head http://192.168.227.200/";
                hosts.shows("client", ask, "HTTP/1.1 200 OK ... x-proxy: web2")?;
                hosts.run("web1", "systemctl start haproxy")?;
                hosts.follow("Stop a service after the VIP has moved")?;
                hosts.shut_down("web2", "vip-elector@vip.service", "haproxy.service")
            },
        ),
        trial(
            "nginx_serves_on_vip_holder",
            Some("/usr/sbin/nginx"),
            |hosts| {
                hosts.follow("A service that binds to the VIP")?;
                hosts.follow("nginx on both hosts")?;
                hosts.fail_over("nginx")?;
                hosts.shows("client", "curl --silent http://192.168.227.200/", "web2")
            },
        ),
        trial(
            "unbound_replies_from_queried_address",
            Some("/usr/sbin/unbound"),
            dns,
        ),
        trial("cloud_floating_ip_is_routed_to_vip_holder", None, |hosts| {
            hosts.everywhere("echo 127.0.0.1 cloud.example >>/etc/hosts")?;
            hosts.open_cloud()?;
            hosts.follow("A floating IP in a cloud")
        }),
        trial("webhook_is_told_the_new_leader", None, webhook),
        trial("groups_are_spread_by_priority_or_evenly", None, |hosts| {
            let blocks = hosts.blocks("Groups spread over the hosts")?;
            let (set_up, rebalance) = blocks.split_at(blocks.len() - 2);
            hosts.run_blocks(set_up)?;
            hosts.run("web2", "vip-elector drain; vip-elector resume")?;
            hosts.shows("web1", "vip-elector status | grep -c 'web1 leads'", "4")?;
            hosts.run_blocks(rebalance)
        }),
        trial(
            "postgres_replica_is_promoted_with_vip_but_old_primary_is_not",
            Some("/usr/bin/pg_createcluster"),
            postgres,
        ),
    ]
}

fn postgres(hosts: &Hosts) -> Outcome {
    let is_not_promoted = |term| {
        let hook = format!("sudo -u postgres env VIP_ELECTOR_TERM={term} pg-vip leader || true");
        hosts.shows("web1", &hook, "not promoted: there was a newer primary")
    };
    hosts.everywhere(POSTGRES)?;
    let blocks = hosts.blocks("PostgreSQL that is promoted with the VIP")?;
    let (until_switchover, copy) = blocks.split_at(blocks.len() - 2);
    hosts.run_blocks(until_switchover)?;
    // The old primary lacks the newer writes, so it must not be promoted whatever the term. After a
    // reboot, the daemon's hook must stop it again.
    hosts.run("web1", "systemctl restart postgresql")?;
    hosts.shows(
        "web1",
        "pg_lsclusters --no-header",
        "... main 5432 online ...",
    )?;
    is_not_promoted(1_000_000)?;
    hosts.run("web1", "systemctl restart vip-elector@vip")?;
    hosts.shows(
        "web1",
        "pg_lsclusters --no-header",
        "... main 5432 down ...",
    )?;
    // A copy that fails must leave the data alone, and so must one on the primary.
    hosts.everywhere("cd /var/lib/postgresql/*/main; echo kept >$(hostname)")?;
    let data = "cat /var/lib/postgresql/*/main/$(hostname)";
    hosts.run("web1", "ip route add unreachable 192.168.227.200")?;
    for host in ["web1", "web2"] {
        assert!(hosts.run(host, "pg-copy").is_err());
        hosts.shows(host, data, "kept")?;
    }
    hosts.run("web1", "ip route del unreachable 192.168.227.200")?;
    // A data directory that is a mount point is refused before anything is copied.
    hosts.shows(
        "web1",
        "cd /var/lib/postgresql/*/; unshare --mount sh -c 'mount --bind main main; ! pg-copy 2>&1'
         test ! -e main.new",
        "nothing was changed: ... is a mount point...",
    )?;
    hosts.run_blocks(copy)?;
    hosts.shows("web1", "cat /var/lib/postgresql/*/main.old-*/web1", "kept")?;
    hosts.shows(
        "web1",
        "grep -c secret /usr/local/sbin/pg-copy || true",
        "0",
    )?;
    // A delayed hook from an older term must not promote the server either.
    is_not_promoted(1)?;
    hosts.cut_off("web2")?;
    let standby = "sudo -u postgres psql -Atc 'select pg_is_in_recovery()'";
    hosts.shows("web1", standby, "f")
}

fn dns(hosts: &Hosts) -> Outcome {
    let ask = |address| format!("dig +short +tries=1 +timeout=1 @192.168.227.{address} localhost");
    hosts.everywhere(UNBOUND)?;
    hosts.follow("A DNS server on both hosts")?;
    hosts.shows(
        "web1",
        "vip-elector switchover web1 || true; vip-elector status",
        "...web1 leads for ... web2 standby ...",
    )?;
    hosts.fail_over("unbound")?;
    hosts.shows("client", &ask(200), "127.0.0.1")?;
    // Confirm the recipe's warning: without `interface-automatic`, DNS queries to the VIP fail.
    let plain = "sed -i 's/interface-automatic: yes/interface: 0.0.0.0/' /etc/unbound/unbound.conf.d/vip.conf";
    hosts.run("web2", &format!("{plain}; systemctl restart unbound"))?;
    hosts.shows("client", &ask(12), "127.0.0.1")?;
    hosts.shows("web2", "ip -brief address", "...192.168.227.200...")?;
    assert!(hosts.run("client", &ask(200)).is_err());
    Ok(())
}

fn webhook(hosts: &Hosts) -> Outcome {
    hosts.everywhere("echo 127.0.0.1 chat.example >>/etc/hosts")?;
    // The second block is the variant for mail, which is only a part of the script.
    let blocks = hosts.blocks("A message when the VIP moves")?;
    hosts.run_blocks(&blocks[..1])?;
    // The hook must succeed even while the webhook is unreachable.
    hosts.shows("web1", "notify-vip", "curl: (7) ...")?;
    hosts.open_cloud()?;
    hosts.shows(
        "web1",
        "vip-elector switchover web1 || true; vip-elector status",
        "...web1 leads for ... web2 standby ...",
    )?;
    hosts.run("web1", "vip-elector switchover web2")?;
    hosts.shows(
        "web1",
        "curl --silent http://chat.example/webhook",
        r#"{"text": "192.168.227.200 is now on web2"}"#,
    )
}

/// Debian's configuration, without the root zone's key, which unbound would try to renew.
const UNBOUND: &str = "mkdir -p /etc/unbound/unbound.conf.d
echo 'include-toplevel: \"/etc/unbound/unbound.conf.d/*.conf\"' >/etc/unbound/unbound.conf";

/// A script that runs BIRD on the client as a BGP router. BIRD exits when the test's sandbox is
/// torn down.
const ROUTER: &str = "cat >/run/router.conf <<EOF
protocol device {}
protocol kernel { ipv4 { export all; }; }
template bgp host { local as 65000; passive; ipv4 { import all; export none; }; }
protocol bgp from host { neighbor 192.168.227.11 as 65001; }
protocol bgp from host { neighbor 192.168.227.12 as 65001; }
EOF
/usr/sbin/bird -c /run/router.conf -s /run/router.ctl >/run/router.log 2>&1";

/// A script that starts the backend web server behind HAProxy.
const SERVERS: &str = "cat >/etc/app.cfg <<EOF
defaults
    mode http
    timeout connect 5s
    timeout client 5s
    timeout server 5s
frontend app
    bind :8080
    http-request return status 200 content-type text/plain string hello
EOF
cat >/etc/systemd/system/app.service <<EOF
[Service]
ExecStart=/usr/sbin/haproxy -db -f /etc/app.cfg
EOF
systemctl daemon-reload
systemctl start app";

/// A script that creates and starts a PostgreSQL cluster, as Debian's package does on installation.
pub(crate) const POSTGRES: &str = "cd /var
install --directory --owner=postgres lib/postgresql log/postgresql /etc/postgresql
pg_createcluster $(ls /usr/lib/postgresql | tail -n 1) main
systemctl daemon-reload
systemctl start postgresql";

/// Creates a test of docs/recipes.md that boots its own hosts. The test is marked as ignored if the
/// program at the path `needs` is not installed.
pub(crate) fn trial(name: &str, needs: Option<&str>, test: fn(&Hosts) -> Outcome) -> Trial {
    let test = move |hosts: &Hosts| hosts.follow("Before you begin").and_then(|()| test(hosts));
    trial_of(("recipes.md", ["web1", "web2"]), name, needs, test)
}

/// Creates a test that boots the hosts `names` of the manual page `page`. The test is marked as
/// ignored if the program at the path `needs` is not installed.
pub(crate) fn trial_of(
    (page, names): (&'static str, [&'static str; 2]),
    name: &str,
    needs: Option<&str>,
    test: impl FnOnce(&Hosts) -> Outcome + Send + 'static,
) -> Trial {
    let run = move || Hosts::boot(page, names)?.run_checked(|hosts| test(hosts));
    let trial = Trial::test(name, run);
    match needs {
        Some(program) => trial
            .with_kind(format!("needs {program}"))
            .with_ignored_flag(!Path::new(program).exists()),
        None => trial,
    }
}

impl Hosts {
    /// Runs the manual's section `recipe`, and checks that the VIP stays on the first host and that
    /// no client connection breaks.
    pub(crate) fn stay_connected(&self, recipe: &str) -> Outcome {
        self.stay_connected_during(|| self.follow(recipe))
    }

    pub(crate) fn stay_connected_during(&self, change: impl FnOnce() -> Outcome) -> Outcome {
        let networks: Vec<_> = self
            .machines
            .iter()
            .map(|machine| machine.network().clone())
            .collect();
        let addresses = Addresses::watch(&networks)?;
        let greeters = networks.iter().map(Greeter::start);
        let _greeters = greeters.collect::<Result<Vec<_>, _>>()?;
        let clients = Clients::start(&self.client, VIP, 5)?;
        clients.wait_for(self.names[0], LIMIT)?;
        let (connected, since) = (clients.contacts(), Instant::now());
        change()?;
        assert_eq!(clients.contacts(), connected);
        let events = addresses.events()?;
        let elsewhere = events
            .iter()
            .find(|event| event.address == VIP && &*event.host != self.names[0]);
        assert_eq!(elsewhere, None);
        // An election that waited for the VIP to be silent, as a new group's first leader normally
        // does, would cause a gap of 7 s.
        let gap = measure::gap(&measure::tenures(&events, VIP), since..Instant::now());
        assert!(gap.as_secs() < 3, "{gap:?}");
        Ok(())
    }

    /// Stops a service on web1, which leads, and waits until web2 has taken over.
    pub(crate) fn fail_over(&self, service: &str) -> Outcome {
        self.run("web1", &format!("systemctl stop {service}"))?;
        self.shows("web2", "vip-elector status", ".../vip web2 leads for ...")
    }

    /// Disconnects `host` by taking its interface down.
    fn cut_off(&self, host: &str) -> Outcome {
        let network = self.machine(host)?.network();
        network.ip(&["link", "set", "eth0", "down"])?;
        Ok(())
    }

    /// Starts a mock cloud API on each host's loopback interface. The API tracks which host the
    /// floating IP is assigned to, and fails two of every three reassignments. It also serves as a
    /// webhook: after a POST, it responds with the body of that POST.
    pub(crate) fn open_cloud(&self) -> Outcome {
        let owner = Arc::new(Mutex::new((0, String::new())));
        for machine in &self.machines {
            let listener = machine
                .network()
                .enter(|| TcpListener::bind("127.0.0.1:80"))??;
            let owner = Arc::clone(&owner);
            std::thread::spawn(move || {
                for client in listener.incoming().flatten() {
                    let _ = answer(client, &owner);
                }
            });
        }
        Ok(())
    }

    /// Powers `host` off, and checks that the unit `first` had stopped before systemd began to stop
    /// `second`.
    fn shut_down(&self, host: &str, first: &str, second: &str) -> Outcome {
        let journal = "/var/log/journal";
        self.run(host, &format!("mkdir -p {journal}; journalctl --flush"))?;
        let journal = self.machine(host)?.path(journal);
        // Ignore the result: the host may be down before the command returns.
        let _ = self.run(host, "systemctl poweroff");
        let (first, second) = (format!("Stopped {first}"), format!("Stopping {second}"));
        until(&format!("{first:?} before {second:?}"), LIMIT, || {
            let mut lines = Command::new("journalctl");
            lines
                .args(["--output=cat", "_PID=1", "--directory"])
                .arg(&journal);
            let printed = lines.output().map_err(|error| error.to_string())?;
            let printed = String::from_utf8_lossy(&printed.stdout);
            let printed: Vec<_> = printed
                .lines()
                .filter(|line| line.starts_with("Stop"))
                .collect();
            let printed = printed.join("\n");
            match (printed.rfind(&first), printed.rfind(&second)) {
                (Some(one), Some(other)) if one < other => Ok(()),
                _ => Err(printed),
            }
        })?;
        Ok(())
    }

    /// Runs every code block in `section` of the manual page under test.
    pub(crate) fn follow(&self, section: &str) -> Outcome {
        self.run_blocks(&self.blocks(section)?)
    }

    pub(crate) fn run_blocks(&self, blocks: &[String]) -> Outcome {
        for block in blocks {
            match block.split_once('\n') {
                Some(("sh", script)) => self.script(script)?,
                Some(("console", lines)) => self.session(lines)?,
                _ => return Err(format!("the test cannot run this block:{block}").into()),
            }
        }
        Ok(())
    }

    /// Returns the code [`blocks`] in `section` of the manual page under test.
    pub(crate) fn blocks(&self, section: &str) -> Result<Vec<String>, Box<dyn std::error::Error>> {
        blocks(self.page, section)
    }

    pub(crate) fn script(&self, script: &str) -> Outcome {
        match script.lines().next() {
            Some("# on both hosts") => self
                .names
                .iter()
                .take(2)
                .try_for_each(|host| self.run(host, script).map(drop)),
            Some("# on each host" | "# on each machine") => self
                .names
                .iter()
                .rev()
                .try_for_each(|host| self.run(host, script).map(drop)),
            Some("# on your workstation") => self.run("client", script).map(drop),
            Some("# on web1") => self.run("web1", script).map(drop),
            Some("# on web2") => self.run("web2", script).map(drop),
            _ => Err(format!("the first line does not say where this runs:\n{script}").into()),
        }
    }

    pub(crate) fn session(&self, lines: &str) -> Outcome {
        let mut rest = lines.lines().peekable();
        while let Some(line) = rest.next() {
            let (host, command) = line.split_once("$ ").ok_or("no prompt")?;
            let mut output = String::new();
            while let Some(line) = rest.next_if(|line| !line.contains("$ ")) {
                output += line;
                output.push('\n');
            }
            self.shows(host, command, &output)?;
        }
        Ok(())
    }
}

/// Returns the fenced code blocks in `section` of the manual page `page`. The first line of each is
/// its language tag.
pub(crate) fn blocks(page: &str, section: &str) -> Result<Vec<String>, Box<dyn std::error::Error>> {
    Ok(blocks_in(&text_of(page, section)?))
}

pub(crate) fn text_of(page: &str, section: &str) -> Result<String, Box<dyn std::error::Error>> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("docs")
        .join(page);
    let page = fs::read_to_string(page)?;
    let begin = format!("\n## {section}\n");
    let (_, text) = page
        .split_once(&begin)
        .ok_or_else(|| format!("no {begin}"))?;
    Ok(text.split("\n## ").next().unwrap_or_default().to_owned())
}

pub(crate) fn blocks_in(text: &str) -> Vec<String> {
    let blocks = text.split("\n```").skip(1).step_by(2);
    blocks.map(str::to_owned).collect()
}

/// Serves one request to the mock cloud API. `cloud` holds the number of reassignment attempts so
/// far, and the last accepted request body: the current owner of the IP, or a webhook's message.
fn answer(client: TcpStream, cloud: &Mutex<(u32, String)>) -> io::Result<()> {
    let mut request = BufReader::new(&client);
    let (mut head, mut length) = (String::new(), 0);
    while request.read_line(&mut head)? > 2 {
        let line = head.lines().last().unwrap_or_default().to_lowercase();
        if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse().unwrap_or(0);
        }
    }
    let mut body = vec![0; length];
    request.read_exact(&mut body)?;
    let mut cloud = cloud.lock().unwrap_or_else(PoisonError::into_inner);
    if head.starts_with("PUT") {
        cloud.0 += 1;
        if !cloud.0.is_multiple_of(3) {
            return (&client).write_all(b"HTTP/1.0 503 Try again\r\n\r\n");
        }
    }
    if !body.is_empty() {
        cloud.1 = String::from_utf8_lossy(&body).into_owned();
    }
    write!(&client, "HTTP/1.0 200 OK\r\n\r\n{}", cloud.1)
}
