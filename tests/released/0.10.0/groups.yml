dcs-type: consul
trigger-key: service/db/leader
trigger-value: db1
ip: 192.0.2.10/24
interface: bond0
vip-elector:
  manage-vip: true
  health-port: 5432
  lock-delay: 4s
  priority: 10
  groups:
    dns:
      ip: 192.0.2.53/24
      trigger-key: service/dns/leader
      health-port: 53
      health-mode: prefer
    mail:
      ip: 192.0.2.25
      netmask: 24
      trigger-key: service/mail/leader
      interface: bond1
      label: bond1:mail
      addresses: [192.0.2.26]
      routes: [10.2.0.0/16 via 192.0.2.9]
      announce-count: 2
      check-id: mail-smtp
      before-leader: /usr/local/bin/promote
      before-standby: /usr/local/bin/demote
      on-fault: /usr/local/bin/alarm
      hook-timeout: 20s
      service-port: 25
      ttl: 15s
      lock-delay: 5s
      liveness-ttl: 4s
      priority: 20
      preempt: true
      preempt-delay: 90s
    old:
      ip: 192.0.2.80/24
      trigger-key: service/old/leader
      enabled: false
