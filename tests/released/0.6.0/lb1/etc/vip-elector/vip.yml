# After a change: sudo systemctl reload vip-elector@vip
# `vip-elector join` keeps your edits, and only updates IP addresses.
ip: 10.77.0.102/24
interface: eth0
trigger-key: vip/vip
trigger-value: lb1
dcs-type: etcd
dcs-endpoints: [https://10.77.0.11:8579, https://10.77.0.12:8579, https://10.77.0.13:8579]

vip-elector:
  manage-vip: true
  etcd-ca-file: /etc/vip-elector/etcd/ca.pem
  etcd-cert-file: /etc/vip-elector/etcd/cert.pem
  etcd-key-file: /etc/vip-elector/etcd/key.pem
  peer-listen: 10.77.0.11:8547
  addresses: []
  # With these three times, a pause of up to 1.5 s, as for a snapshot, moves nothing, and a dead host costs 2 s.
  # Without them, it is 0.6 s and 0.9 s. Keep them the same on all machines.
  lock-delay: 2s
  peer-interval: 150ms
  liveness-ttl: 4s
  health-port: "5432"
