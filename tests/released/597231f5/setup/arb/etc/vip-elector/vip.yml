# After a change: sudo systemctl reload vip-elector@vip
# `vip-elector join` only rewrites the line with the endpoints.
ip: 10.77.0.100/24
interface: eth0
trigger-key: vip/vip
trigger-value: arb
dcs-type: etcd
dcs-endpoints: [https://10.77.0.13:8579, https://10.77.0.11:8579, https://10.77.0.12:8579]

vip-elector:
  manage-vip: true
  etcd-ca-file: /etc/vip-elector/etcd/ca.pem
  etcd-cert-file: /etc/vip-elector/etcd/cert.pem
  etcd-key-file: /etc/vip-elector/etcd/key.pem
  peer-listen: 10.77.0.13:8547
  witness: true
  addresses: [{interface: eth0, ip: 10.77.0.101/24}]
