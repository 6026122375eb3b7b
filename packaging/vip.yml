# /etc/vip-elector/vip.yml: one virtual IP, for the service vip-elector@vip. Use the same file on every host.
# For another virtual IP, add an entry under `groups:` at the end.
#
# Fill in ip, interface, trigger-key and a health check, and start the service:
#
#   systemctl enable --now vip-elector@vip

# The virtual IP with its network's prefix length, and the interface to add it to.
#ip: 192.168.227.200/24
#interface: eth0

# The key in the store that the hosts compete for. Do not create it.
#trigger-key: service/vip/leader

# For etcd: `dcs-type: etcd`, and the address of each member, such as https://192.168.227.11:2379.
dcs-type: consul
dcs-endpoints:
  - http://127.0.0.1:8500

vip-elector:
  # Add and remove the virtual IP directly, without vip-manager.
  manage-vip: true
  # Health checks; all must pass. Without any, a host keeps the virtual IP even if its service stops.
  #health-unit: haproxy
  #health-port: 443
  #health-url: http://127.0.0.1/
  # For a proxy, but not for a database: one host keeps the virtual IP even if the checks of all hosts fail.
  #health-mode: prefer
  # A Consul check; see vip-guard.hcl in /usr/share/doc/vip-elector/examples.
  #check-id: vip-http
  log-level: info
  # Further virtual IPs, each of which moves on its own, with its own checks.
  #groups:
  #  dns:
  #    ip: 192.168.227.201/24
  #    trigger-key: service/dns/leader
  #    health-port: 53
