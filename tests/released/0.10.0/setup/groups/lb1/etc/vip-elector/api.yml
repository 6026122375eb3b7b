# This file is the same on all machines. After a change, copy it to each, and reload its service there.
ip: 10.77.0.100/24
interface: eth0
trigger-key: vip/api

vip-elector:
  manage-vip: true
  machine-file: /etc/vip-elector/etcd/machine.yml
  peer-listen: 8547
  reclaim-after: "0s"
  # With these three times, a pause of up to 1.5 s, as for a snapshot, moves nothing, and a dead host costs 2 s.
  # Without them, it is 0.6 s and 0.9 s. Keep them the same on all machines.
  lock-delay: 2s
  peer-interval: 150ms
  liveness-ttl: 4s
  groups:
    web:
      ip: 10.77.0.101/24
      interface: eth0
      trigger-key: vip/web
      reclaim-after: never
