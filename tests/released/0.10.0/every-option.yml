dcs-type: consul
dcs-endpoints:
  - https://10.0.0.5:8501
  - https://consul.example:8501
trigger-key: service/db/leader
trigger-value: db1
ip: 192.0.2.10
netmask: 24
interface: bond0
consul-token: 7ac1e0c4-secret
manager-type: basic
interval: 1000
retry-num: 3
retry-after: 250
verbose: false
vip-elector:
  addresses:
    - 192.0.2.11
    - ip: 192.0.2.12
      label: bond0:db
    - ip: 2001:db8::10
      netmask: 64
      interface: bond1
      announce-count: 2
      announce-interval: 300ms
      announce-refresh: 30s
  announce-count: 4
  announce-interval: 200ms
  announce-refresh: 10m
  ca-file: /etc/vip-elector/ca.pem
  carrier-delay: 500ms
  check-id: db-http
  check-mode: watch
  client-cert: /etc/vip-elector/client.pem
  client-key: /etc/vip-elector/key.pem
  health-fall: 2
  health-interval: 500ms
  health-rise: 4
  health-timeout: 400ms
  health-url: http://127.0.0.1:9000/healthz
  hook-timeout: 20s
  http-auth-file: /etc/vip-elector/auth
  ipv6-dad: on
  kernel-lease: auto
  label: bond0:vip
  listen: 127.0.0.1:8548
  liveness-ttl: 4s
  lock-delay: 5s
  log-format: json
  log-level: warn
  manage-vip: true
  namespace: prod
  on-fault: /usr/local/bin/alarm
  on-leader: /usr/local/bin/promote
  on-standby: /usr/local/bin/demote
  partition: east
  peer-interval: 200ms
  peer-listen: 0.0.0.0:8549
  peer-watch: on
  preempt: true
  preempt-delay: 90s
  priority: 10
  probe-before-takeover: 1s
  ssl-verify: true
  tls-server-name: server.dc1.consul
  ttl: 15s
  vip-source: allow
  give-up-when-unreachable: true
  metrics: summary
  reset-clients: off
  service-port: 5432
  spread: true
  vouch: off
  witness: false
  health-interface: bond1
  health-port: [5432, "127.0.0.2:6432"]
  health-unit: postgresql
  keep-privileges: true
  on-address: /usr/local/bin/announce
  routes:
    - 10.2.0.0/16 via 192.0.2.9 src 192.0.2.10 metric 5
