# /etc/consul.d/vip-guard.hcl: a check that a host must pass to lead.
#
# It does nothing until vip-elector's file names it: `check-id: vip-http` below `vip-elector:`.
#
# When the check goes critical, Consul ends the session that vip-elector bound to it, and with it the
# leadership. The check should say whether this host can do what the virtual IP is for.

service {
  name = "vip-guard"
  check {
    id       = "vip-http"
    name     = "VIP health"
    http     = "http://127.0.0.1:9000/healthz"
    interval = "2s"
    timeout  = "1s"      # raise it if this host pauses for longer, as for snapshots
    status   = "passing" # until its first run after a start of the agent
  }
}
