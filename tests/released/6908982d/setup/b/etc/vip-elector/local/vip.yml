# What differs on this host from ../vip.yml. It wins, and `vip-elector join` keeps it.
vip-elector:
  priority: 100
