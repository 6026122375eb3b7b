# vip-manager 1.x
type: consul
endpoints: [http://127.0.0.1:8500]
key: service/db/leader
nodename: db1
ip: 192.0.2.10
mask: 24
iface: bond0
hosting_type: basic
consul_token: 7ac1e0c4-secret
retry_num: 3
retry_after: 250
