//! Pure: the `--help` texts that describe what each long-running test does, and when it fails.

pub(super) const KERNEL: &str = "\
--kernel needs: apt-get install qemu-system-x86 busybox-static kmod cpio nftables keepalived

It boots an x86-64 kernel: 5.10 is Debian 11's, and 6.1 Debian 12's. Without a command, it runs \
netlink/tests/netns, and then kills, freezes, crashes and cuts off a leader, of vip-elector and of \
keepalived. It fails on a failed test, on an overlap of vip-elector, and on a takeover of more than \
2 s, as without the fence.

Without KVM, the guest's clock counts a nanosecond for each instruction, so a busy machine does not \
change the times. Compare them only with those of another guest. The guest has no network device and \
no disk. It gets the daemon, the stores, keepalived, vip-manager and the program of --with, but no \
Patroni and no compiler. Only files written below target/ come back.";

pub(super) const CHAOS: &str = "\
It also fails if an address stayed on a host whose check had failed or vanished. Before a single fault, \
every host's verdict has to be `ready`, and a crash or partition may cost only the time that it gives. \
docs/design/checks.md lists the known limits that fail a round.

A kind of fault that the machine does not support is named, and not counted. A log on a disk that does \
not respond needs FUSE; a limit of tasks needs root and cgroups.

With --results, you can stop it at any time. Rounds of another build, or on another store, are counted \
separately. To compare two builds, run both with the same --seed and file, each with its --daemon.

With --patroni, a follower may be frozen, killed, restarted or upgraded, or lose its datagrams. Then \
comes one of these: a switchover, also in pause; a Patroni that is frozen, killed or restarted; a host \
that is cut off or crashes; a deleted leader key; a frozen store, with or without failsafe_mode; or, \
while the store is away, a replica that crashes, a replica that is cut off for 4 s, or an upgrade of a \
follower. It fails if
- two hosts answered. A host that has the address counts as answering, unless it was asked and was mute;
- one of the last three faults alone took the address from a primary that Patroni kept;
- a follower died by itself;
- the address is not on the primary 20 s after Patroni's cluster is whole again.";

pub(super) const VERDICTS: &str = "\
For each state of tests/lab/src/verdict/states.rs, it builds a site, and reads /status and `status \
--json` on every host with a daemon. It then cuts the power of the machine that the verdict names, or \
else the one that the state names. The after-* states lose their leader as soon as all say `ready`. The \
logs of a failed site are in target/verdicts. It fails if
- a host has not given the expected verdict and reason after 30 s, or changes it in the next 15 s;
- any host said `ready`, and clients then waited for longer than its time;
- two running hosts had the address after the loss.

--rounds needs nft, strace and curl; 100 take about 13 minutes on two cores. Each round builds two hosts \
and a witness from the files of `init` and `join`, with up to 400 MB of etcd's files in memory. The seed \
decides the networks, the gateway, whether ICMP passes, etcd's leader and the defect. The daemons get \
25 s to notice it, or less once nobody says `ready`. Then every machine is asked, also with `status \
--check`, and one loses its power, mostly the one that is needed most. A client connects every 40 ms. A \
stall of the machine is printed beside a failure, and does not excuse it; begin with round.log. A round \
fails if
- any of these verdicts is `ready`, and an outage beyond its time follows;
- anybody says `ready` or `at risk` after 12 s of an outage, before or after the loss;
- a site without a defect says anything but `ready` before the loss;
- two running hosts have the address, even a muted one.

--rest is for running beside a build. Its sites are on the real disk, one with two networks and without \
ICMP. It asks each daemon every 2 s, and runs `status --check` on each machine in turn. It also fails \
if the address moves.

--week needs nft, curl and systemctl. It takes one sound site through switchovers, reloads, restarts, \
reboots in turn, pauses of each machine and blinks of the network (1 to 4 s), and spells of 5 % loss. \
Every machine that is neither off nor paused is asked all the time, while the client connects. In \
target/verdicts/week-*, report.txt has the offending verdicts, and verdicts.log every verdict, event \
and move on the clock of the programs' logs. The week fails if
- there are fewer than 1,000 verdicts, or an event cannot be played;
- a verdict is `down`, although one host has served the client from a second before the question until \
the answer;
- a remedy has a clause that tests/lab/src/verdicts/week/advice.rs does not list as harmless. \"Switch \
on\" passes only for another machine that was off or paused in the 5 s before the question, or since. \
Add a new wording there only if it repairs nothing;
- fewer than 99 % of the questions get `ready`, from 5 s after an event is over and all daemons answer. \
Reloads and loss get no such grace.";

pub(super) const IMPORTS: &str = "\
It needs keepalived. Each seed draws a keepalived.conf for each of two hosts, and a story: they start, \
each check fails and recovers, a host dies and returns. After each step, the lab compares who has each \
address, which check scripts ran, and the last hooks. It compares settled states, not how soon they are \
reached.

A difference that lasts for 20 s fails the run, unless the import has printed [weight] and the daemon \
does what that note says. A refusal must name a line. The logs are in target/imports; `--seed 45 --pairs \
1` plays that pair again.";
