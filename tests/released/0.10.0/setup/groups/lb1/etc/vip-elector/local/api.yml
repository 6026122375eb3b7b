# What differs on this host from ../api.yml. It wins, and `vip-elector join` keeps it.
vip-elector:
  priority: 150
  groups:
    web:
      priority: 120
