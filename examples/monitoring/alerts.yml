# Alert rules for pgorbit. docs/metrics.md explains the series. Change the limits to suit your cluster.
#
# Every host repeats the series pgorbit_cluster_* and pgorbit_group_*. The rules take their maximum, so
# that a fault gives one alert, which lasts when a host is lost.
#
# Each runbook_url names the manual that pgorbit's package installs. If you publish the manual for your
# team, replace file:///usr/share/doc/pgorbit with its address.
groups:
  - name: pgorbit-hosts
    rules:
      - alert: PgorbitScrapeFailed
        expr: up{job="pgorbit"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          description: "Its agent does not run, or cannot be reached. Run `pgorbit status`."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#one-machine-is-lost"

      - alert: PgorbitNoHostAnswers
        expr: max by (job) (up{job="pgorbit"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus cannot scrape any host"
          description: "No other alert can fire now. Check the network, and run `pgorbit status`."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#two-machines-are-lost"

      - alert: PgorbitNoLeadingAgent
        expr: max by (cluster) (pgorbit_agent_in_touch) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Cluster {{ $labels.cluster }} has no leading agent"
          description: "There is no failover until a majority of the control hosts can reach each other. Start their agents."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#two-machines-are-lost"

      - alert: PgorbitHostUnreachable
        expr: max by (cluster, host) (pgorbit_cluster_host_reachable) == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The leading agent of {{ $labels.cluster }} does not hear from {{ $labels.host }}"
          description: "Its members are not restarted, and cannot be promoted. Check its agent and the network."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#one-machine-is-lost"

      - alert: PgorbitPaused
        expr: max by (cluster) (pgorbit_cluster_paused) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Cluster {{ $labels.cluster }} has been paused for an hour"
          description: "There is no failover until `pgorbit resume`."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-change-does-not-end"

      - alert: PgorbitPeerSiteUnreachable
        expr: max by (cluster) (pgorbit_cluster_peer_site_reachable) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The other site does not answer {{ $labels.cluster }}"
          description: "Run `pgorbit status` on both sites."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#the-other-site-does-not-answer"

      - alert: PgorbitCertificateExpires
        expr: pgorbit_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.kind }} certificate of {{ $labels.host }} expires within 30 days"
          description: "Agents renew their own and their servers' certificates 90 days before, so see the agent's log. `pgorbit rotate credentials` replaces the authority."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-certificate-expires"

  - name: pgorbit-groups
    rules:
      - alert: PgorbitNoPrimary
        expr: max by (cluster, group) (pgorbit_group_info) unless max by (cluster, group) (pgorbit_member_leader) == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No member of {{ $labels.cluster }}/{{ $labels.group }} answers as its primary"
          description: "Load balancers have no server for writes. Run `pgorbit status` and `pgorbit events`."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#no-writes"

      - alert: PgorbitGroupDown
        expr: max by (cluster, group) (pgorbit_group_available) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Group {{ $labels.cluster }}/{{ $labels.group }} is down"
          description: "It acknowledges no commits. `pgorbit status` gives the reason."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#no-writes"

      - alert: PgorbitGroupDegraded
        expr: max by (cluster, group) (pgorbit_group_available - pgorbit_group_healthy) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.cluster }}/{{ $labels.group }} is degraded"
          description: "`pgorbit status` gives the reason."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#first-steps"

      - alert: PgorbitFailover
        expr: time() - max by (cluster, group) (pgorbit_group_primary_change_timestamp_seconds{kind="failover"}) < 600
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.cluster }}/{{ $labels.group }} has had a failover"
          description: "`pgorbit events` tells why the primary was replaced."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#after-a-failover"

      - alert: PgorbitNoSpareVoter
        expr: |
          max by (cluster, group) (pgorbit_member_acknowledging_voters)
            <= max by (cluster, group) (pgorbit_group_acknowledgements_needed)
          and max by (cluster, group) (pgorbit_member_acknowledging_voters)
            < max by (cluster, group) (pgorbit_group_voters) - 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Commits in {{ $labels.cluster }}/{{ $labels.group }} stop if one more voter fails"
          description: "Bring back the voters that `pgorbit status` shows as missing."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-member-does-not-run"

      - alert: PgorbitMemberDown
        expr: max by (cluster, group, member) (pgorbit_group_member_up + pgorbit_group_member_stopped) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Member {{ $labels.member }} of {{ $labels.cluster }}/{{ $labels.group }} is not up"
          description: "It neither streams nor runs as the primary. Run `pgorbit status` and `pgorbit logs {{ $labels.group }}/{{ $labels.member }}`."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-member-does-not-run"

      - alert: PgorbitMemberProblem
        expr: pgorbit_member_problem{level="warning"} == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Member {{ $labels.member }} of {{ $labels.cluster }}/{{ $labels.group }} has the problem {{ $labels.code }}"
          description: "`pgorbit status` says how to correct it."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#first-steps"

      - alert: PgorbitSlotAtRisk
        expr: pgorbit_member_problem{code="slot-at-risk"} == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "A replication slot on {{ $labels.member }} of {{ $labels.cluster }}/{{ $labels.group }} is about to be lost"
          description: "`pgorbit status` names the slot. Let its consumer catch up, or drop it."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-consumer-is-stuck"

      - alert: PgorbitReplicationLag
        expr: pgorbit_member_lag_seconds > 60 or pgorbit_member_lag_bytes > 1024 ^ 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Member {{ $labels.member }} of {{ $labels.cluster }}/{{ $labels.group }} lags by more than a minute or 1 GB"
          description: "Look for a slow disk or network, and for long queries that hold up its replay."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-replica-is-behind"

      - alert: PgorbitSiteLag
        expr: max by (cluster, group) (pgorbit_group_site_lag_bytes) > 1024 ^ 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The standby site lacks more than 1 GB of the WAL of {{ $labels.cluster }}/{{ $labels.group }}"
          description: "This much would be lost with the primary site. Check the network between the sites."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#the-other-site-does-not-answer"

      - alert: PgorbitConnectionsHigh
        expr: pgorbit_member_backends / pgorbit_member_max_connections > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Member {{ $labels.member }} of {{ $labels.cluster }}/{{ $labels.group }} uses over 80 % of max_connections"
          description: "Send the clients through a router, or raise max_connections."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#too-many-connections"

      - alert: PgorbitLockWait
        expr: pgorbit_member_longest_lock_wait_seconds > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Sessions on {{ $labels.cluster }}/{{ $labels.member }} wait long for a lock"
          description: "`pgorbit top` shows the holder, and `pgorbit top end ID` ends it."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#locks-and-old-transactions"

      - alert: PgorbitWraparoundNear
        expr: pgorbit_member_xid_age > 1e9 or pgorbit_member_multixact_age > 1e9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.cluster }}/{{ $labels.group }} is about halfway to the wraparound of its IDs"
          description: "At 2.1 billion it refuses writes. `pgorbit top` shows the database and old transactions. End those, drop unused replication slots, and run VACUUM."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#the-wraparound"

      - alert: PgorbitWraparoundImminent
        expr: pgorbit_member_xid_age > 1.7e9 or pgorbit_member_multixact_age > 1.7e9
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.cluster }}/{{ $labels.group }} is close to the wraparound of its IDs"
          description: "At 2.1 billion it refuses writes. `pgorbit top` shows the database and old transactions. End those, drop unused replication slots, and run VACUUM."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#the-wraparound"

      - alert: PgorbitPreparedTransactionOld
        expr: pgorbit_member_oldest_prepared_transaction_age_seconds > 60
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A transaction on {{ $labels.cluster }}/{{ $labels.group }} has been prepared for over a minute"
          description: "It keeps its locks, and holds back VACUUM. See pg_prepared_xacts; pgorbit finishes its own once the gtm is available."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#locks-and-old-transactions"

  - name: pgorbit-storage
    rules:
      - alert: PgorbitVolumeSilent
        expr: pgorbit_volume_up == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Volume {{ $labels.volume }} does not answer on {{ $labels.host }}"
          description: "Its folder is missing, or a file system of that host hangs."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#no-writes"

      - alert: PgorbitVolumeFilling
        expr: min by (cluster, volume) (pgorbit_volume_free_bytes / pgorbit_volume_size_bytes) < 0.2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Volume {{ $labels.volume }} of {{ $labels.cluster }} is over 80 % full"
          description: "Run `pgorbit volume grow` or `pgorbit volume reclaim`."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-full-disk"

      - alert: PgorbitVolumeFull
        expr: min by (cluster, volume) (pgorbit_volume_free_bytes / pgorbit_volume_size_bytes) < 0.05
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Volume {{ $labels.volume }} of {{ $labels.cluster }} is over 95 % full"
          description: "All its members stop when it is full. Run `pgorbit volume grow`, or remove members."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-full-disk"

      - alert: PgorbitDiskFilling
        expr: pgorbit_member_disk_free_bytes / pgorbit_member_disk_size_bytes < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.member }} on {{ $labels.host }} is over 90 % full"
          description: "The server stops when it is full. See whether it retains WAL for a member that is down."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-full-disk"

      - alert: PgorbitArchiveStopped
        expr: max by (cluster, group) (pgorbit_group_archive_wanted) == 1 unless max by (cluster, group) (pgorbit_archive_streaming) == 1 or max by (cluster, group, repository) (pgorbit_archive_streaming{repository!=""}) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The WAL of {{ $labels.cluster }}/{{ $labels.group }} is not archived"
          description: "New commits cannot be restored from backups. `pgorbit status` gives the reason."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#archiving-fails"

      - alert: PgorbitArchiveLag
        expr: pgorbit_archive_lag_seconds > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The archive of {{ $labels.cluster }}/{{ $labels.group }} is over 5 minutes behind"
          description: "Check the repository and the network to it."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#archiving-fails"

      - alert: PgorbitArchiveGap
        expr: pgorbit_archive_gap == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The archive of {{ $labels.cluster }}/{{ $labels.group }} has a gap"
          description: "No backup can be restored past it. Run `pgorbit backup`."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#archiving-fails"

      - alert: PgorbitBackupOverdue
        expr: pgorbit_backup_overdue == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A backup of {{ $labels.cluster }}/{{ $labels.group }} is overdue"
          description: "`pgorbit status` gives the reason."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-backup-fails"

      - alert: PgorbitNotRestorable
        expr: pgorbit_backup_restorable == 0 unless pgorbit_archive_streaming == 0
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: "No backup of {{ $labels.cluster }}/{{ $labels.group }} can be restored to the present"
          description: "Run `pgorbit backup verify`, and take a backup."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-backup-fails"

      - alert: PgorbitBackupTaskFailing
        expr: pgorbit_backup_task_failing == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The task {{ $labels.task }} for the backups of {{ $labels.cluster }}/{{ $labels.group }} keeps failing"
          description: "`pgorbit events` gives the error."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-backup-fails"

      - alert: PgorbitTestRestoreFailed
        expr: pgorbit_test_restore_passed == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The last test restore of {{ $labels.cluster }}/{{ $labels.group }} has failed"
          description: "Run `pgorbit backup verify --restore`."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-backup-fails"

      - alert: PgorbitTestRestoreOverdue
        expr: time() - pgorbit_test_restore_next_timestamp_seconds > 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A test restore of {{ $labels.cluster }}/{{ $labels.group }} has been due for over a day"
          description: "`pgorbit events` tells why it is not made."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-backup-fails"

  - name: pgorbit-routers
    rules:
      - alert: PgorbitRouterDown
        expr: pgorbit_router_up == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Router {{ $labels.router }} of {{ $labels.cluster }} on {{ $labels.host }} accepts no clients"
          description: "`pgorbit status` gives the reason."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#a-port-is-closed"

      - alert: PgorbitClientsWaiting
        expr: pgorbit_router_longest_wait_seconds > 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Clients of router {{ $labels.router }} of {{ $labels.cluster }} on {{ $labels.host }} wait for servers"
          description: "Look for long transactions, or raise the router's `connections`."
          runbook_url: "file:///usr/share/doc/pgorbit/docs/troubleshooting.md#too-many-connections"
