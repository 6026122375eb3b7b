# Alerting rules for vip-elector's /metrics, for Prometheus 2.24 and later. They assume that each
# daemon is scraped at least every 15 s, by a job whose name begins with vip-elector:
#
#   scrape_configs:
#     - job_name: vip-elector
#       static_configs:
#         - targets: [web1:8548, web2:8548, web3:8548]
#
# Load both rule groups. For a daemon that runs with --metrics=summary, most rules of the first
# group never fire, and the second group replaces them.
#
# The annotations take the store's name (Consul or etcd) from vip_elector_store_info.
#
# `cargo test --test netns -- promtool` tests these rules against the cases in alerts.test.yml.
groups:
  - name: vip-elector
    rules:
      - alert: VipElectorDown
        expr: vip_elector_verdict == 2
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.group `a group` }} is down, according to {{ $labels.instance }}"
          description: "Run `vip-elector status` on that host to see the cause and the fix."

      - alert: VipElectorNotReady
        expr: vip_elector_verdict > 0 unless vip_elector_paused == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "a failover of {{ or $labels.group `a group` }} may not work, according to {{ $labels.instance }}"
          description: "Run `vip-elector status` on that host to see the cause and the fix."

      - alert: VipElectorPaused
        expr: max by (group) (vip_elector_paused) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.group }} has been paused for over an hour, and cannot fail over"
          description: "Run `vip-elector status` to see who paused it and why. `vip-elector unpause` ends the pause."

      # The alert waits 30 s, because scrapes taken during a handover may show both the old and the
      # new leader.
      - alert: VipElectorTwoLeaders
        expr: sum by (group) (vip_elector_leader) > 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.group }} has {{ $value }} leaders"
          description: >-
            Possible split brain. If you scrape unrelated groups that have the same name, add a
            label to tell them apart. Otherwise, please report a bug with the logs of both hosts.

      - alert: VipElectorNoLeader
        expr: sum by (group) (vip_elector_leader) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.group }} has no leader"
          description: >-
            No host has the VIP. Run `vip-elector status` on each host to see why. Common causes are
            a store without a raft leader, a failing health check, and a missing permission.

      - alert: VipElectorAddressMissing
        expr: vip_elector_address_held == 0 and on (instance, group) vip_elector_leader == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is the leader of {{ $labels.group }}, but does not have {{ $labels.address }}"
          description: "The VIP is not on {{ $labels.interface }}. Check the log on that host."

      - alert: VipElectorAddressUnanswered
        expr: max by (group) (vip_elector_address_answers) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "no standby can reach the VIP of {{ $labels.group }}"
          description: >-
            Check the leader's switch port, VLAN and firewall, and the service behind the VIP, or
            move the VIP with `vip-elector switchover`. With Patroni, first check that `vip-elector
            follow` is running on the primary.

      - alert: VipElectorHostMissing
        expr: max by (group) (vip_elector_missing_hosts) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "missing hosts in {{ $labels.group }}: {{ $value }}"
          description: >-
            Run `vip-elector status` to see which. Start them, or run `vip-elector retire HOST` for
            a host that is gone permanently.

      - alert: VipElectorNobodyCouldTakeOver
        expr: >-
          sum by (group) (clamp_min(vip_elector_candidate - on (instance, group) vip_elector_leader, 0)) == 0
          and sum by (group) (vip_elector_leader) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.group }} has no standby to take over if the leader fails"
          description: >-
            Run `vip-elector status` to see why. The other hosts may be unhealthy, drained, or
            missing a permission (see `vip-elector acl-policy`).

      - alert: VipElectorLeaseRunsOut
        expr: >-
          vip_elector_lease_left_seconds < 0.5 * vip_elector_lease_seconds
          and on (instance, group) vip_elector_leader == 1
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} gets no timely response from {{ with printf `vip_elector_store_info{instance=%q}` $labels.instance | query }}{{ first . | label `store` }}{{ else }}the store{{ end }}, and will lose the VIP of {{ $labels.group }} in {{ $value }} s"
          description: >-
            Run `sudo vip-elector doctor` on that host to see whether the store is slow or down. See
            also vip_elector_confirm_duration_seconds.

      - alert: VipElectorGone
        expr: up{job=~"vip-elector.*"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "vip-elector on {{ $labels.instance }} is not responding"
          description: "Check `systemctl status 'vip-elector*'` on that host, and `curl -i {{ $labels.instance }}/livez`."

      - alert: VipElectorGroupFailed
        expr: vip_elector_role{role="stopped"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "vip-elector on {{ $labels.instance }} has stopped taking part in {{ $labels.group }}"
          description: "Run `vip-elector status` on that host to see why. The daemon retries at least once a minute."

      - alert: VipElectorConsulRefuses
        expr: sum by (instance, group, kind) (rate(vip_elector_consul_errors_total{kind=~"denied|refused"}[5m])) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ with printf `vip_elector_store_info{instance=%q}` $labels.instance | query }}{{ first . | label `store` }}{{ else }}the store{{ end }} refuses requests from vip-elector on {{ $labels.instance }} for {{ or $labels.group `a group` }}"
          description: >-
            Check the log on that host. Usually the token or user was deleted, or lacks a
            permission. `vip-elector acl-policy` prints the required permissions.

      - alert: VipElectorConsulUnavailable
        expr: sum by (instance, group) (rate(vip_elector_consul_errors_total{kind="unavailable",group!=""}[5m])) > 0.1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "vip-elector on {{ $labels.instance }} often gets no response from {{ with printf `vip_elector_store_info{instance=%q}` $labels.instance | query }}{{ first . | label `store` }}{{ else }}the store{{ end }}"
          description: >-
            The store is down, overloaded, or has no raft leader. Run `sudo vip-elector doctor` on
            that host to see which.

      - alert: VipElectorFlapping
        expr: sum by (group) (increase(vip_elector_transitions_total{to="leader",group!=""}[15m])) > 4
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.group }} moved {{ $value | humanize }} times in 15 minutes"
          description: "Run `vip-elector history` to see the cause of each move."

      - alert: VipElectorAddressBlocked
        expr: vip_elector_address_blocked == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot hold the VIP of {{ $labels.group }}: {{ $labels.reason }}"
          description: "Check the log on that host. The reason foreign means that another program has added the VIP there."

      - alert: VipElectorOnVoters
        expr: vip_elector_on_voters == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} keeps the VIP of {{ $labels.group }} only with the support of other hosts, because the store does not confirm the lock"
          description: "Restore {{ with printf `vip_elector_store_info{instance=%q}` $labels.instance | query }}{{ first . | label `store` }}{{ else }}the store{{ end }} within 10 minutes, or the VIP goes down. Until then, do not stop or restart vip-elector on that host."

      - alert: VipElectorUnhealthy
        expr: vip_elector_healthy == 0 unless vip_elector_drained == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is failing its health check for {{ $labels.group }}"
          description: "Run `curl {{ $labels.instance }}/readyz` to see why."

      - alert: VipElectorHookFails
        expr: sum by (instance, group, hook) (increase(vip_elector_hooks_total{result="failed"}[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "the hook {{ $labels.hook }} of {{ or $labels.group `a group` }} failed on {{ $labels.instance }}"
          description: >-
            Search the log on that host for "hook failed". The hook's work was not done. If it was
            before-leader or before-standby, a move of the VIP may have failed too.

      - alert: VipElectorKeyOverwritten
        expr: increase(vip_elector_overwrites_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "another program is overwriting the trigger key {{ or $labels.group `of a group` }}"
          description: "The leader restores the key at once. Find the other program, and give it a different key."

      - alert: VipElectorAddressConflict
        expr: increase(vip_elector_address_conflicts_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "another machine claims the VIP of {{ or $labels.group `a group` }}, which {{ $labels.instance }} holds"
          description: >-
            The log on the leader shows the machine's MAC address. Find that machine, and remove the
            VIP from it.

      - alert: VipElectorReloadRefused
        expr: vip_elector_config_last_reload_successful == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refused its new configuration, and still uses the previous one"
          description: >-
            Run `vip-elector status` on that host to see why. Until this is fixed, the daemon may
            fail to restart.

  - name: vip-elector-summary
    rules:
      - alert: VipElectorGroupsWithoutLeader
        expr: vip_elector_groups_without_leader > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} sees no leader in {{ $value }} groups"
          description: "Their VIPs are probably down. Run `vip-elector status` on that host to see which groups, and why."

      - alert: VipElectorGroupsPaused
        expr: vip_elector_groups_paused > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has had paused groups for over an hour"
          description: "Run `vip-elector status` to see who paused them and why. `vip-elector unpause` ends the pause."

      - alert: VipElectorGroupsWithoutAddress
        expr: vip_elector_groups_without_address > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is the leader of {{ $value }} groups, but does not have their VIPs"
          description: "Check the log on that host."

      - alert: VipElectorGroupsUnanswered
        expr: vip_elector_groups_unanswered > 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot reach the VIPs of {{ $value }} groups that other hosts lead"
          description: "Run `vip-elector status` to see which groups. Check the switch ports and firewalls of their leaders."

      - alert: VipElectorGroupsOnVoters
        expr: vip_elector_groups_on_voters > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} keeps the VIPs of {{ $value }} groups only with the support of other hosts, because the store does not confirm the locks"
          description: "Restore {{ with printf `vip_elector_store_info{instance=%q}` $labels.instance | query }}{{ first . | label `store` }}{{ else }}the store{{ end }} within 10 minutes, or the VIPs go down. Until then, do not stop or restart vip-elector on that host."

      - alert: VipElectorGroupsLeaseRunsOut
        expr: vip_elector_groups_lease_runs_out > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} gets no timely response from {{ with printf `vip_elector_store_info{instance=%q}` $labels.instance | query }}{{ first . | label `store` }}{{ else }}the store{{ end }}, and will soon lose the VIPs of {{ $value }} groups"
          description: >-
            Run `sudo vip-elector doctor` on that host to see whether the store is slow or down. See
            also vip_elector_confirm_duration_seconds.

      - alert: VipElectorGroupsWithoutSuccessor
        expr: vip_elector_groups_without_successor > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} groups have no standby to take over if {{ $labels.instance }} fails"
          description: "Run `vip-elector status` on the other hosts to see why."

      - alert: VipElectorGroupsMissHosts
        expr: vip_elector_groups_with_missing_hosts > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports a missing host in {{ $value }} groups"
          description: >-
            Run `vip-elector status` to see which host. Start it, or run `vip-elector retire HOST`
            if it is gone permanently.

      - alert: VipElectorGroupsNotReady
        expr: vip_elector_groups_not_ready > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot become the leader of {{ $value }} groups"
          description: "Run `curl {{ $labels.instance }}/readyz` to see why."
