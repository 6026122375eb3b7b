# /etc/vip-manager.yml: read by vip-manager and by vip-elector. The same on every host.

# The virtual IP, the prefix length of its network, and the interface to add it to.
ip: 192.168.227.200
netmask: 24
interface: bond0

# vip-elector writes the leader's name into this key, and vip-manager compares that name with its
# own.
trigger-key: network/sakura-internal/vip/lock

# For etcd, set `dcs-type: etcd`, list the URL of each member, and install the drop-in etcd.conf.
dcs-type: consul
dcs-endpoints:
  - http://127.0.0.1:8500

# vip-manager's polling interval, in milliseconds. vip-elector does not need it.
interval: 1000
