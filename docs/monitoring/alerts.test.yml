# Unit tests for alerts.yml. Run them with: promtool test rules alerts.test.yml
rule_files:
  - alerts.yml

evaluation_interval: 15s

tests:
  # A brief failover raises no alert. A lasting "at risk" or "down" verdict does, including from a
  # daemon that exports only summary metrics.
  - interval: 15s
    input_series:
      - { series: 'vip_elector_verdict{instance="web1",group="vip"}', values: '0 2 1x30' }
      - { series: 'vip_elector_verdict{instance="web2"}', values: '0x20 2x10' }
    alert_rule_test:
      - { eval_time: 1m, alertname: VipElectorDown }
      - { eval_time: 4m, alertname: VipElectorNotReady }
      - eval_time: 7m
        alertname: VipElectorNotReady
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1, group: vip }
            exp_annotations:
              summary: "a failover of vip may not work, according to web1"
              description: "Run `vip-elector status` on that host to see the cause and the fix."
      - eval_time: 7m
        alertname: VipElectorDown
        exp_alerts:
          - exp_labels: { severity: critical, instance: web2 }
            exp_annotations:
              summary: "a group is down, according to web2"
              description: "Run `vip-elector status` on that host to see the cause and the fix."

  # A pause raises an alert only after an hour, even if a host restarts meanwhile.
  - interval: 1m
    input_series:
      - { series: 'vip_elector_verdict{instance="web1",group="vip"}', values: '1x70' }
      - { series: 'vip_elector_paused{instance="web1",group="vip"}', values: '1x70' }
      - { series: 'vip_elector_paused{instance="web2",group="vip"}', values: '1x30 0 1x38' }
      - { series: 'vip_elector_groups_paused{instance="web3"}', values: '2x70' }
    alert_rule_test:
      - { eval_time: 55m, alertname: VipElectorNotReady }
      - { eval_time: 55m, alertname: VipElectorPaused }
      - { eval_time: 55m, alertname: VipElectorGroupsPaused }
      - eval_time: 65m
        alertname: VipElectorPaused
        exp_alerts:
          - exp_labels: { severity: warning, group: vip }
            exp_annotations:
              summary: "vip has been paused for over an hour, and cannot fail over"
              description: "Run `vip-elector status` to see who paused it and why. `vip-elector unpause` ends the pause."
      - eval_time: 65m
        alertname: VipElectorGroupsPaused
        exp_alerts:
          - exp_labels: { severity: warning, instance: web3 }
            exp_annotations:
              summary: "web3 has had paused groups for over an hour"
              description: "Run `vip-elector status` to see who paused them and why. `vip-elector unpause` ends the pause."

  # No alert fires if a handover briefly appears as two leaders because of scrape timing.
  - interval: 15s
    input_series:
      - { series: 'vip_elector_leader{instance="web1",group="vip"}', values: '1 1 1 0 0 0 0 0 0 0' }
      - { series: 'vip_elector_leader{instance="web2",group="vip"}', values: '0 0 1 1 1 1 1 1 1 1' }
      - { series: 'vip_elector_candidate{instance="web1",group="vip"}', values: '0 0 0 1 1 1 1 1 1 1' }
    alert_rule_test:
      - { eval_time: 30s, alertname: VipElectorTwoLeaders }
      - { eval_time: 60s, alertname: VipElectorTwoLeaders }
      - { eval_time: 2m, alertname: VipElectorNoLeader }

  # The alert fires if two hosts keep reporting that they are the leader.
  - interval: 15s
    input_series:
      - { series: 'vip_elector_leader{instance="web1",group="vip"}', values: '1x8' }
      - { series: 'vip_elector_leader{instance="web2",group="vip"}', values: '0 1x7' }
    alert_rule_test:
      - eval_time: 60s
        alertname: VipElectorTwoLeaders
        exp_alerts:
          - exp_labels: { severity: critical, group: vip }
            exp_annotations:
              summary: "vip has 2 leaders"
              description: >-
                Possible split brain. If you scrape unrelated groups that have the same name, add a
                label to tell them apart. Otherwise, please report a bug with the logs of both
                hosts.

  # The alert fires if a group has no leader.
  - interval: 15s
    input_series:
      - { series: 'vip_elector_leader{instance="web1",group="vip"}', values: '1 0x8' }
      - { series: 'vip_elector_leader{instance="web2",group="vip"}', values: '0x8' }
    alert_rule_test:
      - { eval_time: 30s, alertname: VipElectorNoLeader }
      - eval_time: 60s
        alertname: VipElectorNoLeader
        exp_alerts:
          - exp_labels: { severity: critical, group: vip }
            exp_annotations:
              summary: "vip has no leader"
              description: >-
                No host has the VIP. Run `vip-elector status` on each host to see why. Common causes
                are a store without a raft leader, a failing health check, and a missing permission.

  # The alert fires if the leader does not have the VIP on its interface.
  - interval: 15s
    input_series:
      - { series: 'vip_elector_leader{instance="web1",group="vip"}', values: '1x8' }
      - { series: 'vip_elector_address_held{instance="web1",group="vip",address="192.0.2.1",interface="eth0"}', values: '0x8' }
      - { series: 'vip_elector_leader{instance="web2",group="vip"}', values: '0x8' }
      - { series: 'vip_elector_address_held{instance="web2",group="vip",address="192.0.2.1",interface="eth0"}', values: '0x8' }
    alert_rule_test:
      - eval_time: 60s
        alertname: VipElectorAddressMissing
        exp_alerts:
          - exp_labels: { severity: critical, group: vip, instance: web1, address: 192.0.2.1, interface: eth0 }
            exp_annotations:
              summary: "web1 is the leader of vip, but does not have 192.0.2.1"
              description: "The VIP is not on eth0. Check the log on that host."

  # A host that stays down raises an alert, but one that only reboots does not.
  - interval: 1m
    input_series:
      - { series: 'vip_elector_missing_hosts{instance="web1",group="vip"}', values: '0 1x14' }
      - { series: 'vip_elector_missing_hosts{instance="web2",group="vip"}', values: '0 1x14' }
      - { series: 'vip_elector_missing_hosts{instance="web1",group="other"}', values: '0x8 1x3 0x3' }
      - { series: 'vip_elector_groups_with_missing_hosts{instance="web4"}', values: '0 7x14' }
    alert_rule_test:
      - eval_time: 12m
        alertname: VipElectorHostMissing
        exp_alerts:
          - exp_labels: { severity: warning, group: vip }
            exp_annotations:
              summary: "missing hosts in vip: 1"
              description: >-
                Run `vip-elector status` to see which. Start them, or run `vip-elector retire HOST`
                for a host that is gone permanently.
      - eval_time: 12m
        alertname: VipElectorGroupsMissHosts
        exp_alerts:
          - exp_labels: { severity: warning, instance: web4 }
            exp_annotations:
              summary: "web4 reports a missing host in 7 groups"
              description: >-
                Run `vip-elector status` to see which host. Start it, or run `vip-elector retire
                HOST` if it is gone permanently.

  # The alert fires if the leader has no standby.
  - interval: 1m
    input_series:
      - { series: 'vip_elector_leader{instance="web1",group="vip"}', values: '1x10' }
      - { series: 'vip_elector_candidate{instance="web1",group="vip"}', values: '1x10' }
      - { series: 'vip_elector_leader{instance="web2",group="vip"}', values: '0x10' }
      - { series: 'vip_elector_candidate{instance="web2",group="vip"}', values: '1 0x9' }
      - { series: 'vip_elector_leader{instance="web1",group="other"}', values: '1x10' }
      - { series: 'vip_elector_candidate{instance="web1",group="other"}', values: '1x10' }
      - { series: 'vip_elector_leader{instance="web2",group="other"}', values: '0x10' }
      - { series: 'vip_elector_candidate{instance="web2",group="other"}', values: '1x10' }
    alert_rule_test:
      - { eval_time: 4m, alertname: VipElectorNobodyCouldTakeOver }
      - eval_time: 7m
        alertname: VipElectorNobodyCouldTakeOver
        exp_alerts:
          - exp_labels: { severity: warning, group: vip }
            exp_annotations:
              summary: "vip has no standby to take over if the leader fails"
              description: >-
                Run `vip-elector status` to see why. The other hosts may be unhealthy, drained, or
                missing a permission (see `vip-elector acl-policy`).

  # The alert fires if the leader's lease is about to expire, but not for a standby, which has no
  # lease.
  - interval: 15s
    input_series:
      - { series: 'vip_elector_leader{instance="web1",group="vip"}', values: '1 1' }
      - { series: 'vip_elector_lease_left_seconds{instance="web1",group="vip"}', values: '2.5 1.25' }
      - { series: 'vip_elector_lease_seconds{instance="web1",group="vip"}', values: '3 3' }
      - { series: 'vip_elector_leader{instance="web2",group="vip"}', values: '0 0' }
      - { series: 'vip_elector_lease_left_seconds{instance="web2",group="vip"}', values: '0 0' }
      - { series: 'vip_elector_lease_seconds{instance="web2",group="vip"}', values: '3 3' }
    alert_rule_test:
      - { eval_time: 0s, alertname: VipElectorLeaseRunsOut }
      - eval_time: 15s
        alertname: VipElectorLeaseRunsOut
        exp_alerts:
          - exp_labels: { severity: warning, group: vip, instance: web1 }
            exp_annotations:
              summary: "web1 gets no timely response from the store, and will lose the VIP of vip in 1.25 s"
              description: >-
                Run `sudo vip-elector doctor` on that host to see whether the store is slow or down.
                See also vip_elector_confirm_duration_seconds.

  # The alert fires for an unreachable daemon, but not for a target of another scrape job.
  - interval: 15s
    input_series:
      - { series: 'up{job="vip-elector",instance="web1:8548"}', values: '1 0x8' }
      - { series: 'up{job="node",instance="web1:9100"}', values: '0x9' }
    alert_rule_test:
      - eval_time: 2m
        alertname: VipElectorGone
        exp_alerts:
          - exp_labels: { severity: warning, job: vip-elector, instance: "web1:8548" }
            exp_annotations:
              summary: "vip-elector on web1:8548 is not responding"
              description: "Check `systemctl status 'vip-elector*'` on that host, and `curl -i web1:8548/livez`."

  # Consul denies the requests of one host, and is unreachable from another.
  - interval: 15s
    input_series:
      - { series: 'vip_elector_consul_errors_total{instance="web1",group="vip",kind="denied"}', values: '0+1x40' }
      - { series: 'vip_elector_consul_errors_total{instance="web1",group="vip",kind="unavailable"}', values: '0+1x4 4x36' }
      - { series: 'vip_elector_consul_errors_total{instance="web2",group="vip",kind="denied"}', values: '0x40' }
      - { series: 'vip_elector_consul_errors_total{instance="web2",group="vip",kind="unavailable"}', values: '0+30x40' }
    alert_rule_test:
      - eval_time: 8m
        alertname: VipElectorConsulRefuses
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1, group: vip, kind: denied }
            exp_annotations:
              summary: "the store refuses requests from vip-elector on web1 for vip"
              description: >-
                Check the log on that host. Usually the token or user was deleted, or lacks a
                permission. `vip-elector acl-policy` prints the required permissions.
      - eval_time: 8m
        alertname: VipElectorConsulUnavailable
        exp_alerts:
          - exp_labels: { severity: warning, instance: web2, group: vip }
            exp_annotations:
              summary: "vip-elector on web2 often gets no response from the store"
              description: >-
                The store is down, overloaded, or has no raft leader. Run `sudo vip-elector doctor`
                on that host to see which.

  # Repeated leader changes raise an alert, but a single change does not.
  - interval: 1m
    input_series:
      - { series: 'vip_elector_transitions_total{instance="web1",group="vip",to="leader",reason="acquired"}', values: '0+1x20' }
      - { series: 'vip_elector_transitions_total{instance="web2",group="vip",to="leader",reason="acquired"}', values: '0x20' }
      - { series: 'vip_elector_transitions_total{instance="web1",group="calm",to="leader",reason="acquired"}', values: '0 1x19' }
    alert_rule_test:
      - eval_time: 20m
        alertname: VipElectorFlapping
        exp_alerts:
          - exp_labels: { severity: warning, group: vip }
            exp_annotations:
              summary: "vip moved 15 times in 15 minutes"
              description: "Run `vip-elector history` to see the cause of each move."

  # Three faults on one host: another program added the VIP, the health check fails, and another
  # client overwrites the leader key.
  - interval: 1m
    input_series:
      - { series: 'vip_elector_address_blocked{instance="web1",group="vip",reason="foreign"}', values: '1x10' }
      - { series: 'vip_elector_address_blocked{instance="web1",group="vip",reason="refused"}', values: '0x10' }
      - { series: 'vip_elector_healthy{instance="web1",group="vip"}', values: '0x10' }
      - { series: 'vip_elector_drained{instance="web1",group="vip"}', values: '0x10' }
      - { series: 'vip_elector_healthy{instance="web2",group="vip"}', values: '1x10' }
      # A drained host reports itself as not healthy, which must not raise an alert.
      - { series: 'vip_elector_healthy{instance="web3",group="vip"}', values: '0x10' }
      - { series: 'vip_elector_drained{instance="web3",group="vip"}', values: '1x10' }
      - { series: 'vip_elector_overwrites_total{instance="web1",group="vip"}', values: '0x5 1x4' }
      - { series: 'vip_elector_overwrites_total{instance="web2",group="vip"}', values: '3x9' }
    alert_rule_test:
      - eval_time: 8m
        alertname: VipElectorAddressBlocked
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1, group: vip, reason: foreign }
            exp_annotations:
              summary: "web1 cannot hold the VIP of vip: foreign"
              description: "Check the log on that host. The reason foreign means that another program has added the VIP there."
      - eval_time: 8m
        alertname: VipElectorUnhealthy
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1, group: vip }
            exp_annotations:
              summary: "web1 is failing its health check for vip"
              description: "Run `curl web1/readyz` to see why."
      - eval_time: 8m
        alertname: VipElectorKeyOverwritten
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1, group: vip }
            exp_annotations:
              summary: "another program is overwriting the trigger key vip"
              description: "The leader restores the key at once. Find the other program, and give it a different key."

  # A rejected reload raises an alert unless it is fixed soon.
  - interval: 1m
    input_series:
      - { series: 'vip_elector_config_last_reload_successful{instance="web1"}', values: '1 0x14' }
      - { series: 'vip_elector_config_last_reload_successful{instance="web2"}', values: '1 0x5 1x8' }
    alert_rule_test:
      - { eval_time: 8m, alertname: VipElectorReloadRefused }
      - eval_time: 13m
        alertname: VipElectorReloadRefused
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1 }
            exp_annotations:
              summary: "web1 refused its new configuration, and still uses the previous one"
              description: >-
                Run `vip-elector status` on that host to see why. Until this is fixed, the daemon
                may fail to restart.

  # The alert fires for a hook that has just failed, but not for a successful hook or an old
  # failure.
  - interval: 1m
    input_series:
      - { series: 'vip_elector_hooks_total{instance="web1",group="vip",hook="on-leader",result="done"}', values: '0x5 1x4' }
      - { series: 'vip_elector_hooks_total{instance="web1",group="vip",hook="on-leader",result="failed"}', values: '0x9' }
      - { series: 'vip_elector_hooks_total{instance="web1",group="vip",hook="on-standby",result="failed"}', values: '0x5 1x4' }
      - { series: 'vip_elector_hooks_total{instance="web2",group="vip",hook="on-standby",result="failed"}', values: '3x9' }
    alert_rule_test:
      - { eval_time: 4m, alertname: VipElectorHookFails }
      - eval_time: 8m
        alertname: VipElectorHookFails
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1, group: vip, hook: on-standby }
            exp_annotations:
              summary: "the hook on-standby of vip failed on web1"
              description: >-
                Search the log on that host for "hook failed". The hook's work was not done. If it
                was before-leader or before-standby, a move of the VIP may have failed too.

  # The alert fires only for the group that has stopped.
  - interval: 1m
    input_series:
      - { series: 'vip_elector_role{instance="web1",group="bad",role="stopped"}', values: '0x3 1x6' }
      - { series: 'vip_elector_role{instance="web1",group="bad",role="leader"}', values: '1x3 0x6' }
      - { series: 'vip_elector_role{instance="web1",group="good",role="stopped"}', values: '0x9' }
    alert_rule_test:
      - { eval_time: 3m, alertname: VipElectorGroupFailed }
      - eval_time: 8m
        alertname: VipElectorGroupFailed
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1, group: bad, role: stopped }
            exp_annotations:
              summary: "vip-elector on web1 has stopped taking part in bad"
              description: "Run `vip-elector status` on that host to see why. The daemon retries at least once a minute."

  # The alert fires for the group with new IP address conflicts, but not for the one with only old
  # conflicts.
  - interval: 1m
    input_series:
      - { series: 'vip_elector_address_conflicts_total{instance="web1",group="vip"}', values: '0x5 3x4' }
      - { series: 'vip_elector_address_conflicts_total{instance="web1",group="other"}', values: '2x9' }
    alert_rule_test:
      - { eval_time: 4m, alertname: VipElectorAddressConflict }
      - eval_time: 8m
        alertname: VipElectorAddressConflict
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1, group: vip }
            exp_annotations:
              summary: "another machine claims the VIP of vip, which web1 holds"
              description: >-
                The log on the leader shows the machine's MAC address. Find that machine, and remove
                the VIP from it.

  # The alert fires only if no standby can reach the VIP. The leader does not export this metric.
  - interval: 15s
    input_series:
      - { series: 'vip_elector_address_answers{instance="web2",group="one"}', values: '0x20' }
      - { series: 'vip_elector_address_answers{instance="web3",group="one"}', values: '1x20' }
      - { series: 'vip_elector_address_answers{instance="web2",group="vip"}', values: '1x4 0x15' }
      - { series: 'vip_elector_address_answers{instance="web3",group="vip"}', values: '1x4 0x15' }
    alert_rule_test:
      - { eval_time: 75s, alertname: VipElectorAddressUnanswered }
      - eval_time: 3m
        alertname: VipElectorAddressUnanswered
        exp_alerts:
          - exp_labels: { severity: critical, group: vip }
            exp_annotations:
              summary: "no standby can reach the VIP of vip"
              description: >-
                Check the leader's switch port, VLAN and firewall, and the service behind the VIP,
                or move the VIP with `vip-elector switchover`. With Patroni, first check that
                `vip-elector follow` is running on the primary.

  # The alert fires if the store is unreachable for longer than a rolling restart takes.
  - interval: 1m
    input_series:
      - { series: 'vip_elector_on_voters{instance="web1",group="vip"}', values: '0x2 1x5' }
      - { series: 'vip_elector_store_info{instance="web1",store="etcd"}', values: '1x80' }
    alert_rule_test:
      - { eval_time: 3m, alertname: VipElectorOnVoters }
      - eval_time: 5m
        alertname: VipElectorOnVoters
        exp_alerts:
          - exp_labels: { severity: critical, instance: web1, group: vip }
            exp_annotations:
              summary: >-
                web1 keeps the VIP of vip only with the support of other hosts, because the store
                does not confirm the lock
              description: >-
                Restore etcd within 10 minutes, or the VIP goes down. Until then, do not stop or
                restart vip-elector on that host.

  # Two hosts export only summary metrics. One has problems in 7 groups, and the other has none.
  - interval: 1m
    input_series:
      - { series: 'vip_elector_groups_without_leader{instance="web1"}', values: '0x2 7x7' }
      - { series: 'vip_elector_groups_without_leader{instance="web2"}', values: '0x9' }
      - { series: 'vip_elector_groups_without_address{instance="web1"}', values: '0x2 7x7' }
      - { series: 'vip_elector_groups_without_address{instance="web2"}', values: '0x9' }
      - { series: 'vip_elector_groups_unanswered{instance="web1"}', values: '0x2 7x7' }
      - { series: 'vip_elector_groups_unanswered{instance="web2"}', values: '0x9' }
      - { series: 'vip_elector_groups_on_voters{instance="web1"}', values: '0x2 7x7' }
      - { series: 'vip_elector_store_info{instance="web1",store="etcd"}', values: '1x80' }
      - { series: 'vip_elector_groups_on_voters{instance="web2"}', values: '0x9' }
      - { series: 'vip_elector_groups_lease_runs_out{instance="web1"}', values: '0x2 7x7' }
      - { series: 'vip_elector_groups_lease_runs_out{instance="web2"}', values: '0x9' }
      - { series: 'vip_elector_groups_without_successor{instance="web1"}', values: '0x2 7x7' }
      - { series: 'vip_elector_groups_without_successor{instance="web2"}', values: '0x9' }
      - { series: 'vip_elector_groups_not_ready{instance="web1"}', values: '0x2 7x7' }
      - { series: 'vip_elector_groups_not_ready{instance="web2"}', values: '0x9' }
    alert_rule_test:
      - { eval_time: 2m, alertname: VipElectorGroupsWithoutLeader }
      - { eval_time: 2m, alertname: VipElectorGroupsWithoutAddress }
      - { eval_time: 2m, alertname: VipElectorGroupsUnanswered }
      - { eval_time: 2m, alertname: VipElectorGroupsOnVoters }
      - { eval_time: 2m, alertname: VipElectorGroupsLeaseRunsOut }
      - { eval_time: 2m, alertname: VipElectorGroupsWithoutSuccessor }
      - { eval_time: 2m, alertname: VipElectorGroupsNotReady }
      - eval_time: 9m
        alertname: VipElectorGroupsWithoutLeader
        exp_alerts:
          - exp_labels: { severity: critical, instance: web1 }
            exp_annotations:
              summary: "web1 sees no leader in 7 groups"
              description: "Their VIPs are probably down. Run `vip-elector status` on that host to see which groups, and why."
      - eval_time: 9m
        alertname: VipElectorGroupsWithoutAddress
        exp_alerts:
          - exp_labels: { severity: critical, instance: web1 }
            exp_annotations:
              summary: "web1 is the leader of 7 groups, but does not have their VIPs"
              description: "Check the log on that host."
      - eval_time: 9m
        alertname: VipElectorGroupsUnanswered
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1 }
            exp_annotations:
              summary: "web1 cannot reach the VIPs of 7 groups that other hosts lead"
              description: "Run `vip-elector status` to see which groups. Check the switch ports and firewalls of their leaders."
      - eval_time: 9m
        alertname: VipElectorGroupsOnVoters
        exp_alerts:
          - exp_labels: { severity: critical, instance: web1 }
            exp_annotations:
              summary: >-
                web1 keeps the VIPs of 7 groups only with the support of other hosts, because the
                store does not confirm the locks
              description: >-
                Restore etcd within 10 minutes, or the VIPs go down. Until then, do not stop or
                restart vip-elector on that host.
      - eval_time: 9m
        alertname: VipElectorGroupsLeaseRunsOut
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1 }
            exp_annotations:
              summary: "web1 gets no timely response from etcd, and will soon lose the VIPs of 7 groups"
              description: >-
                Run `sudo vip-elector doctor` on that host to see whether the store is slow or down.
                See also vip_elector_confirm_duration_seconds.
      - eval_time: 9m
        alertname: VipElectorGroupsWithoutSuccessor
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1 }
            exp_annotations:
              summary: "7 groups have no standby to take over if web1 fails"
              description: "Run `vip-elector status` on the other hosts to see why."
      - eval_time: 9m
        alertname: VipElectorGroupsNotReady
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1 }
            exp_annotations:
              summary: "web1 cannot become the leader of 7 groups"
              description: "Run `curl web1/readyz` to see why."

  # Draining a host or restarting Consul makes the summed counters of all groups jump once. Such
  # sums must not trigger the per-group alerts.
  - interval: 1m
    input_series:
      - { series: 'vip_elector_transitions_total{instance="web1",to="leader",reason="acquired"}', values: '0x5 1000x9' }
      - { series: 'vip_elector_consul_errors_total{instance="web1",kind="unavailable"}', values: '0x5 1000x9' }
      - { series: 'vip_elector_consul_errors_total{instance="web1",kind="denied"}', values: '0x5 1000x9' }
    alert_rule_test:
      - { eval_time: 9m, alertname: VipElectorFlapping }
      - { eval_time: 9m, alertname: VipElectorConsulUnavailable }
      - eval_time: 9m
        alertname: VipElectorConsulRefuses
        exp_alerts:
          - exp_labels: { severity: warning, instance: web1, kind: denied }
            exp_annotations:
              summary: "the store refuses requests from vip-elector on web1 for a group"
              description: >-
                Check the log on that host. Usually the token or user was deleted, or lacks a
                permission. `vip-elector acl-policy` prints the required permissions.
