# This file is the same on all machines. After a change, copy it to each, and reload its service there.
ip: 10.77.0.100/24
interface: eth0
trigger-key: vip/vip

vip-elector:
  manage-vip: true
  machine-file: /etc/vip-elector/etcd/machine.yml
  peer-listen: 8547
  addresses: [{interface: eth0, ip: 10.77.0.101/24}]
  reclaim-after: 5s
  health-command: "grep -Els '^[0-9]+ [(]socat[)] [^Z]' /proc/[0-9]*/stat | awk 'END { print NR, \"running\"; exit (NR < 1) }'"
  health-interval: 1s
  health-timeout: 10s
  health-fall: 1
  health-rise: 1
  # With these three times, a pause of up to 1.5 s, as for a snapshot, moves nothing, and a dead host costs 2 s.
  # Without them, it is 0.6 s and 0.9 s. Keep them the same on all machines.
  lock-delay: 2s
  peer-interval: 150ms
  liveness-ttl: 4s
  # A VIP that moves on its own, with its own checks, is an entry in this file:
  #groups:
  #  dns:
  #    ip: 192.0.2.53/24
  #    health-port: 53
