dcs-type: consul
trigger-key: service/db/leader
trigger-value: db1
ip: 192.0.2.10/24
interface: bond0
vip-elector:
  manage-vip: true
  before-leader: /usr/local/bin/promote
  before-standby: /usr/local/bin/demote
  enabled: true
  give-up-when-unreachable: auto
