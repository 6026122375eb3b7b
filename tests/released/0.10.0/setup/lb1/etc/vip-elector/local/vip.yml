# What differs on this host from ../vip.yml. It wins, and `vip-elector join` keeps it.
vip-elector:
  priority: 150
  on-leader: "/bin/true INSTANCE web MASTER 150"
  on-standby: "/bin/true INSTANCE web BACKUP 150"
  on-fault: "/bin/true INSTANCE web FAULT 150"
