# After a change: sudo systemctl reload vip-elector@vip
# `vip-elector join` only rewrites the line with the endpoints.
ip: 10.77.0.100/24
interface: eth0
trigger-key: vip/vip
trigger-value: lb3
dcs-type: etcd
dcs-endpoints: [https://10.77.0.11:8579, https://10.77.0.12:8579, https://10.77.0.13:8579]

vip-elector:
  manage-vip: true
  etcd-ca-file: /etc/vip-elector/etcd/ca.pem
  etcd-cert-file: /etc/vip-elector/etcd/cert.pem
  etcd-key-file: /etc/vip-elector/etcd/key.pem
  peer-listen: 10.77.0.14:8547
  addresses: [{interface: eth0, ip: 10.77.0.101/24}]
  priority: 100
  reclaim-after: 5s
  on-leader: "/bin/true INSTANCE web MASTER 100"
  on-standby: "/bin/true INSTANCE web BACKUP 100"
  on-fault: "/bin/true INSTANCE web FAULT 100"
  health-command: "grep -Els '^[0-9]+ [(]socat[)] [^Z]' /proc/[0-9]*/stat | awk 'END { print NR, \"running\"; exit (NR < 1) }'"
  health-interval: 1s
  health-timeout: 10s
  health-fall: 1
  health-rise: 1
