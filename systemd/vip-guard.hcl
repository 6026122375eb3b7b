# /etc/consul.d/vip-guard.hcl: a Consul health check that a host must pass to hold the virtual IP.
#
# The check has no effect until vip-elector's config file has `check-id: vip-http` under
# `vip-elector:`.
#
# When the check turns critical, Consul invalidates vip-elector's session, and the host stops being
# the leader. The check should test the service that clients reach through the virtual IP.
#
# The check starts as passing, so that restarting the Consul agent does not move the virtual IP. An
# unhealthy host therefore appears healthy after such a restart, until the check has run once.

service {
  name = "vip-guard"
  check {
    id       = "vip-http"
    name     = "VIP health"
    http     = "http://127.0.0.1:9000/healthz"
    interval = "2s"
    timeout  = "1s"      # raise this if the host can stall for longer, e.g. for VM snapshots
    status   = "passing" # the status from the agent's start until the check first runs
  }
}
