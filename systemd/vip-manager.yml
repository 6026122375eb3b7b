# /etc/vip-manager.yml: read by vip-manager and by vip-elector. The same on every host.

# The virtual IP, its network's prefix length, and the interface that it goes to.
ip: 192.168.227.200
netmask: 24
interface: bond0

# vip-elector writes the leader's name into this key; vip-manager compares it with its own.
trigger-key: network/sakura-internal/vip/lock

# For etcd: `dcs-type: etcd`, the address of each member, and the drop-in etcd.conf.
dcs-type: consul
dcs-endpoints:
  - http://127.0.0.1:8500

# How often vip-manager looks, in milliseconds. vip-elector does not need it.
interval: 1000
