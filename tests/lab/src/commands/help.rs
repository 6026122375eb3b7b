//! Pure: the `--help` texts that describe what each long-running test does, and when it fails.

pub(super) const KERNEL: &str = "\
--kernel needs: apt-get install qemu-system-x86 busybox-static kmod cpio nftables keepalived

--kernel boots an x86-64 kernel in QEMU: 5.10 is Debian 11's, and 6.1 is Debian 12's. Without a command, \
the guest runs netlink/tests/netns, and then kills, freezes, crashes and partitions the leader, first \
with vip-elector and then with keepalived. The run fails if a test fails, if vip-elector has a split \
brain, or if its failover takes more than 2 s, as happens without the nftables fence.

Without KVM, the guest's clock advances one nanosecond per instruction, so load on this machine does not \
affect the times. Compare those times only with another guest's. The guest has no network device and \
no disk. It has the daemon, the stores, keepalived, vip-manager and the executable in --with, but no \
Patroni and no compiler. Only files written below target/ are copied back.";

pub(super) const CHAOS: &str = "\
The run also fails if a VIP stays on a host whose health check has failed or been removed. Before a \
single fault, every host's verdict must be `ready`, and a crash or partition must not cause a longer \
outage than that verdict predicts. docs/design/checks.md lists the known limits that fail a round.

With --entries, a third of the faults make the checks of single groups fail, or add and remove an entry. \
The run then also fails if such a fault moves another group, if the added entry gets no leader, or if its \
VIP remains after the removal.

Faults that this machine cannot inject are listed and skipped. Stalling the log's disk needs FUSE; \
limiting the number of tasks needs root and cgroups.

With --results, you can interrupt the run at any time. Rounds are counted separately for each build and \
store. To compare two builds, run each with its own --daemon, and the same --seed and --results.

With --patroni, each round may first freeze, kill, restart or upgrade a follower, or drop its datagrams. \
It then injects one of these faults: a switchover, also while Patroni is paused; a frozen, killed or \
restarted Patroni; a partitioned or crashed host; a deleted leader key; a frozen store, with or without \
failsafe_mode; or, during a store outage, a replica's crash, a replica's partition for 4 s, or a \
follower's upgrade. The run fails if
- two hosts answer for the VIP. A host that has the VIP counts as answering, unless pings show that it is mute;
- one of the last three faults alone removes the VIP from a primary that Patroni has kept;
- a follower exits unexpectedly;
- the primary does not have the VIP 20 s after Patroni's cluster has recovered.";

pub(super) const VERDICTS: &str = "\
For each state in tests/lab/src/verdict_check/states.rs, the lab builds a cluster, and reads /status and `status \
--json` on every host that runs a daemon. It then powers off the machine that the verdict names, or \
else the machine that the state names. The after-* states power off the leader as soon as all hosts report \
`ready`. The logs of failed states are in target/verdicts. A state fails if
- a host does not report the expected verdict and reason within 30 s, or changes it in the next 15 s;
- a host reports `ready`, and the outage then exceeds the predicted failover time;
- two running hosts have the VIP after the power cut.

--rounds needs nft, strace and curl; 100 rounds take about 13 minutes on two cores. Each round sets up two hosts \
and a witness with `init` and `join`, and keeps up to 400 MB of etcd's files in memory. The seed \
selects the networks, the gateway, whether ICMP passes, etcd's leader and the defect. The daemons get \
25 s to detect the defect, or less once no host reports `ready`. The lab then reads the verdict on every machine, also with `status \
--check`, and powers off one machine, usually the most important one. A client connects every 40 ms. If \
this machine stalls, the stall is printed, but the round still fails; read round.log first. A round \
fails if
- a host reports `ready`, and the outage then exceeds the predicted failover time;
- a host reports `ready` or `at risk` 12 s into an outage, before or after the power cut;
- a cluster without a defect reports anything but `ready` before the power cut;
- two running hosts have the VIP, even if one is muted.

Run --rest during a build, to see whether load causes false alarms. Its clusters use the real disk, and one has two networks and no \
ICMP. The lab queries each daemon every 2 s, and runs `status --check` on each machine in turn. The run also fails \
if the VIP moves.

--week needs nft, curl and systemctl. It takes one healthy cluster through switchovers, reloads, restarts, \
rolling reboots, pauses of each machine and network outages (1 to 4 s), and periods of 5 % packet loss. \
The lab continuously queries every machine that is neither off nor paused, while a client connects. In \
target/verdicts/week-*, report.txt lists the wrong verdicts, and verdicts.log lists every verdict, event \
and VIP move, with timestamps that match the other logs. The run fails if
- there are fewer than 1,000 verdicts, or an event cannot be carried out;
- a verdict is `down`, although one host served the client from a second before the query until \
the response;
- a remedy contains a clause that tests/lab/src/commands/verdicts/week/advice.rs does not list as harmless. Advice \
to power on a machine passes only for another machine that was off or paused in the 5 s before the query, or later. \
Add a clause to that list only if it does not ask for a repair;
- fewer than 99 % of the queries return `ready`, counted from 5 s after an event has ended and all daemons respond. \
Reloads and packet loss get no such grace period.";

pub(super) const IMPORTS: &str = "\
Needs keepalived. Each seed generates a keepalived.conf for each of two hosts, and a sequence of steps: the hosts start, \
each check fails and recovers, and a host crashes and reboots. After each step, the lab compares which host has each \
VIP, which check scripts ran, and which hooks ran last. It compares the final states, not how fast they are \
reached.

A difference that lasts for 20 s fails the run, unless `import` has printed a [weight] note and the daemon \
behaves as that note describes. If `import` rejects a file, the error must name a line. The logs are in target/imports. To rerun one pair, use \
`--seed 45 --pairs 1`.";
