# What differs on this host from ../vip.yml. It wins, and `vip-elector join` keeps it.
vip-elector:
  priority: 100
  on-leader: "/bin/true INSTANCE web MASTER 100"
  on-standby: "/bin/true INSTANCE web BACKUP 100"
  on-fault: "/bin/true INSTANCE web FAULT 100"
