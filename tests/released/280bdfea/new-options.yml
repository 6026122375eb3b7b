ip: 10.77.0.100/24
interface: bond0
dcs-type: consul
trigger-key: service/db/leader
trigger-value: db3
vip-elector:
  manage-vip: true
  address-lifetime: 10s
  priority: 3
  reclaim-after: 30s
