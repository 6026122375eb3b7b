dcs-type: etcd
trigger-key: /service/db/leader
trigger-value: db1
ip: 192.0.2.10/24
interface: bond0
vip-elector:
  manage-vip: true
  etcd-ca-file: /etc/vip-elector/ca.pem
  etcd-cert-file: /etc/vip-elector/client.pem
  etcd-endpoints: https://10.0.0.5:2379,etcd.example
  etcd-key-file: /etc/vip-elector/key.pem
  etcd-password-file: /etc/vip-elector/token
  etcd-user: elector
  health-ca-file: /etc/vip-elector/ca.pem
  health-mode: prefer
  health-ssl-verify: true
  health-url: https://127.0.0.1:9000/healthz
