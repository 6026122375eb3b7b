dcs-type: consul
trigger-key: service/db/leader
trigger-value: db3
vip-elector:
  addr: https://proxy.example/consul
  ca-path: /etc/vip-elector/cas
  health-command: pg_isready
  token-file: /etc/vip-elector/token
