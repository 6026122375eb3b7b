# `vip-elector join` writes this file anew. What else differs on this machine belongs in ../local/.
trigger-value: lb3
dcs-type: etcd
dcs-endpoints: [https://10.77.0.11:8579, https://10.77.0.12:8579, https://10.77.0.13:8579]

vip-elector:
  etcd-ca-file: /etc/vip-elector/etcd/ca.pem
  etcd-cert-file: /etc/vip-elector/etcd/cert.pem
  etcd-key-file: /etc/vip-elector/etcd/key.pem
  peer-listen: 10.77.0.14:8547
  witness: false
