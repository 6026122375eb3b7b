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
# The annotations take the store's name (Consul or etcd) from vip_elector_store_info, which version
# 0.8 does not export.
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
          summary: "{{ or $labels.group `a group` }} is down, says {{ $labels.instance }}"
          description: "`vip-elector status` there has the reason and the remedy."

      - alert: VipElectorNotReady
        expr: vip_elector_verdict > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "a failover of {{ or $labels.group `a group` }} may not work, says {{ $labels.instance }}"
          description: "`vip-elector status` there has the reason and the remedy."

      # The alert waits 30 s, because scrapes taken during a handover may show both the old and the
      # new leader.
      - alert: VipElectorTwoLeaders
        expr: sum by (group) (vip_elector_leader) > 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} hosts lead {{ $labels.group }}"
          description: >-
            Never seen in any test. If hosts of different stores, or of different groups by the same name,
            are scraped together, tell them apart; else please report it with the logs of both.

      - alert: VipElectorNoLeader
        expr: sum by (group) (vip_elector_leader) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "nobody leads {{ $labels.group }}"
          description: >-
            Nobody holds the virtual IP. `vip-elector status` says on each host why it does not lead: a store without
            a raft leader, a check that is critical, a right that is missing.

      - alert: VipElectorAddressMissing
        expr: vip_elector_address_held == 0 and on (instance, group) vip_elector_leader == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} leads {{ $labels.group }} without {{ $labels.address }}"
          description: "The kernel does not have the address on {{ $labels.interface }}; the log of that host says why."

      - alert: VipElectorAddressUnanswered
        expr: max by (group) (vip_elector_address_answers) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "no standby gets an answer from the address of {{ $labels.group }}"
          description: >-
            Its leader has the address, but nobody reaches it. See the leader's switch port, VLAN and firewall, and the
            service behind the address. `vip-elector switchover` moves it. With Patroni, see first whether the follower runs there.

      - alert: VipElectorHostMissing
        expr: max by (group) (vip_elector_missing_hosts) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "hosts of {{ $labels.group }} are missing: {{ $value }}"
          description: "`vip-elector status` names them. Start them, or forget one that is gone for good: `vip-elector retire HOST`."

      - alert: VipElectorNobodyCouldTakeOver
        expr: >-
          sum by (group) (clamp_min(vip_elector_candidate - on (instance, group) vip_elector_leader, 0)) == 0
          and sum by (group) (vip_elector_leader) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "if the leader of {{ $labels.group }} is lost, nobody takes over"
          description: >-
            No other host is a standby: `vip-elector status` says why. It may be ill, drained, or without the
            right to (`vip-elector acl-policy`).

      - alert: VipElectorLeaseRunsOut
        expr: >-
          vip_elector_lease_left_seconds < 0.5 * vip_elector_lease_seconds
          and on (instance, group) vip_elector_leader == 1
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} hardly reaches {{ with printf `vip_elector_store_info{instance=%q}` $labels.instance | query }}{{ first . | label `store` }}{{ else }}the store{{ end }} any more, and loses {{ $labels.group }} in {{ $value }} s"
          description: >-
            A leader proves its lock several times in each lease. `sudo vip-elector doctor` on that host says whether the store is slow or down. See also
            vip_elector_confirm_duration_seconds.

      - alert: VipElectorGone
        expr: up{job=~"vip-elector.*"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "vip-elector on {{ $labels.instance }} does not answer"
          description: "Whether it runs says `systemctl status 'vip-elector*'`; whether it answers, `curl -i {{ $labels.instance }}/livez`."

      - alert: VipElectorGroupFailed
        expr: vip_elector_role{role="stopped"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "vip-elector on {{ $labels.instance }} takes no part in {{ $labels.group }} any more"
          description: "`vip-elector status` on that host says why. It tries again by itself, a minute apart at most."

      - alert: VipElectorConsulRefuses
        expr: sum by (instance, group, kind) (rate(vip_elector_consul_errors_total{kind=~"denied|refused"}[5m])) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ with printf `vip_elector_store_info{instance=%q}` $labels.instance | query }}{{ first . | label `store` }}{{ else }}the store{{ end }} refuses what vip-elector on {{ $labels.instance }} asks for {{ or $labels.group `a group` }}"
          description: "The log of that host quotes the refusal. Most likely its token or user is gone, or lacks a right: `vip-elector acl-policy` prints what it needs."

      - alert: VipElectorConsulUnavailable
        expr: sum by (instance, group) (rate(vip_elector_consul_errors_total{kind="unavailable",group!=""}[5m])) > 0.1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "vip-elector on {{ $labels.instance }} often gets no answer from {{ with printf `vip_elector_store_info{instance=%q}` $labels.instance | query }}{{ first . | label `store` }}{{ else }}the store{{ end }}"
          description: "The store is down or overloaded, or has no raft leader: `sudo vip-elector doctor` on that host says which."

      - alert: VipElectorFlapping
        expr: sum by (group) (increase(vip_elector_transitions_total{to="leader",group!=""}[15m])) > 4
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.group }} moved {{ $value | humanize }} times in 15 minutes"
          description: "`vip-elector history` gives the cause of each move."

      - alert: VipElectorAddressBlocked
        expr: vip_elector_address_blocked == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot hold the address of {{ $labels.group }}: {{ $labels.reason }}"
          description: "foreign: another program has put it there, and only one of the two may. The log has the details."

      - alert: VipElectorOnVoters
        expr: vip_elector_on_voters == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} leads {{ $labels.group }} on the word of other hosts, because the store does not confirm the lock"
          description: "Bring {{ with printf `vip_elector_store_info{instance=%q}` $labels.instance | query }}{{ first . | label `store` }}{{ else }}the store{{ end }} back within 10 minutes, or the address goes. Do not stop or restart vip-elector on that host until then."

      - alert: VipElectorUnhealthy
        expr: vip_elector_healthy == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} finds itself not fit to lead {{ $labels.group }}"
          description: "`curl {{ $labels.instance }}/readyz` says why."

      - alert: VipElectorHookFails
        expr: sum by (instance, group, hook) (increase(vip_elector_hooks_total{result="failed"}[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.hook }} of {{ or $labels.group `a group` }} fails on {{ $labels.instance }}"
          description: "The log of that host says why: \"hook failed\". The address does not wait for it, but what the hook is for has not been done."

      - alert: VipElectorKeyOverwritten
        expr: increase(vip_elector_overwrites_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "somebody writes over the trigger key {{ or $labels.group `of a group` }}"
          description: "It is set right at once, but another program takes the key for its own; no two may share one."

      - alert: VipElectorAddressConflict
        expr: increase(vip_elector_address_conflicts_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "another machine says that it has the address of {{ or $labels.group `a group` }}, which {{ $labels.instance }} holds"
          description: "The log of that host names its MAC. Find the machine, and take the address off there."

      - alert: VipElectorReloadRefused
        expr: vip_elector_config_last_reload_successful == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has refused its new configuration, and goes on with the one before"
          description: "`vip-elector status` on that host says why. After a restart, the daemon may not start."

  - name: vip-elector-summary
    rules:
      - alert: VipElectorGroupsWithoutLeader
        expr: vip_elector_groups_without_leader > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} knows of no leader in {{ $value }} groups"
          description: "Most likely nobody holds their virtual IPs. `vip-elector status` on that host names the groups, and says why it does not lead."

      - alert: VipElectorGroupsWithoutAddress
        expr: vip_elector_groups_without_address > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} leads {{ $value }} groups without their virtual IPs"
          description: "The kernel does not have the addresses; the log of that host says why."

      - alert: VipElectorGroupsUnanswered
        expr: vip_elector_groups_unanswered > 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} gets no answer from the virtual IPs of {{ $value }} groups that other hosts lead"
          description: "`vip-elector status` names the groups. See the switch ports and firewalls of their leaders."

      - alert: VipElectorGroupsOnVoters
        expr: vip_elector_groups_on_voters > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} leads {{ $value }} groups on the word of other hosts, because the store does not confirm the locks"
          description: "Bring {{ with printf `vip_elector_store_info{instance=%q}` $labels.instance | query }}{{ first . | label `store` }}{{ else }}the store{{ end }} back within 10 minutes, or the addresses go. Do not stop or restart vip-elector on that host until then."

      - alert: VipElectorGroupsLeaseRunsOut
        expr: vip_elector_groups_lease_runs_out > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} hardly reaches {{ with printf `vip_elector_store_info{instance=%q}` $labels.instance | query }}{{ first . | label `store` }}{{ else }}the store{{ end }} any more, and loses {{ $value }} groups soon"
          description: "`sudo vip-elector doctor` on that host says whether the store is slow or down. See also vip_elector_confirm_duration_seconds."

      - alert: VipElectorGroupsWithoutSuccessor
        expr: vip_elector_groups_without_successor > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "if {{ $labels.instance }} is lost, nobody takes over {{ $value }} of its groups"
          description: "No other host is a standby there: `vip-elector status` on the other hosts says why."

      - alert: VipElectorGroupsMissHosts
        expr: vip_elector_groups_with_missing_hosts > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} misses another host in {{ $value }} groups"
          description: "`vip-elector status` names it. Start it, or forget it if it is gone for good: `vip-elector retire HOST`."

      - alert: VipElectorGroupsNotReady
        expr: vip_elector_groups_not_ready > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} could not lead {{ $value }} groups"
          description: "`curl {{ $labels.instance }}/readyz` says why."
