# SPDX-License-Identifier: Apache-2.0
# Prometheus alert rules for Trefoil. Each rule covers a condition that needs an operator's action.
# tests/e2e/alerts.yml tests them. docs/reference/metrics.md is generated from the "Fires when" comments and the remedies.
groups:
  - name: identities
    rules:
      # Fires when the 99th percentile of the time to sign an SVID is above 5 seconds for 5 minutes.
      - alert: SvidsAreSlow
        expr: histogram_quantile(0.99, sum by (le, kind) (rate(trefoil_svid_issue_seconds_bucket[5m]))) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "More than 1% of {{ $labels.kind }} SVIDs take longer than 5 seconds to sign"
          remedy: >-
            Run `trefoil debug tasks` on the slow node to see what it is waiting for. Run `trefoil cluster status` to
            see whether another member signs for that node.

      # Fires when a node failed to sign or renew an SVID in the last 10 minutes.
      - alert: SvidsAreNotRenewed
        expr: sum by (kind) (increase(trefoil_svid_rotation_failures_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "Signing or renewing {{ $labels.kind }} SVIDs failed in the last 10 minutes"
          remedy: >-
            Look for the errors in the server logs. Fix the cause before the current SVIDs expire, or workloads lose
            their identity.

      # Fires when the number of connected agents is more than 20% below its 24-hour average for 10 minutes,
      # unless evictions or bans explain the difference.
      - alert: AgentsAreMissing
        expr: |
          sum(trefoil_agents_connected) < 0.8 * avg_over_time(sum(trefoil_agents_connected)[1d:5m])
          unless sum(trefoil_agents_connected) >= 0.8 * max(trefoil_agents{state="attested"})
            * avg_over_time(sum(trefoil_agents_connected)[1d:5m])
            / avg_over_time(max(trefoil_agents{state="attested"})[1d:5m])
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value }} agents are connected, more than 20% below the 24-hour average"
          remedy: >-
            Run `trefoil agent list` to see when each agent's SVID expires. Check the logs and the network of the
            agents that have stopped renewing.

      # Fires when one of a node's resource limits causes more than 6 rejections per minute for 10 minutes.
      - alert: CallersAreRefused
        expr: sum by (instance, caller, limit) (rate(trefoil_refused_total[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has been rejecting {{ $labels.caller }} callers for 10 minutes (limit:
            {{ $labels.limit }})
          remedy: >-
            Look in the node's log for the most recently rejected caller. See docs/reference/limits.md for the limits.

      # Fires when a node dropped log lines or audit records in the last 10 minutes.
      - alert: LogLinesAreLost
        expr: sum by (instance, kind) (increase(trefoil_log_dropped_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has dropped log output (kind: {{ $labels.kind }})"
          remedy: >-
            Check the process that reads the server's output, or the disk that holds `log_file`.

      # Fires when writes to a node's log have failed for 5 minutes, or its log file cannot be opened again.
      - alert: LogCannotBeWritten
        expr: trefoil_log_failing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its log"
          remedy: >-
            Run `trefoil status` to see the cause. Check the free space and the permissions of `log_file`.

      # Fires when the number of entries changed within an hour by more than 20% plus 10 entries.
      - alert: EntriesChangeMuch
        expr: abs(max(trefoil_entries) - max(trefoil_entries offset 1h)) > 10 + 0.2 * max(trefoil_entries offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "The number of registration entries changed by {{ $value }} in the last hour"
          remedy: >-
            Run `trefoil history -since 1h` to see who changed the entries. If the change was not intended, revert
            it with `trefoil history undo`. See docs/use/history.md.

      # Fires when the registrar has had no response from a Kubernetes API server for 5 minutes. New pods get no
      # identity.
      - alert: PodsAreNotSeen
        expr: time() - max by (cluster, kind) (trefoil_registrar_seen_timestamp_seconds) > 300
        labels: {severity: critical}
        annotations:
          summary: >-
            The registrar has had no update on the {{ $labels.kind }} of Kubernetes cluster {{ $labels.cluster }} for
            {{ $value | humanizeDuration }}, so new pods get no identity
          remedy: >-
            Look in the leader's log for errors from the Kubernetes API server.

      # Fires when the registrar has been refusing a pod's requested SPIFFE ID for 10 minutes.
      - alert: PodsAreRefused
        expr: sum by (cluster) (trefoil_registrar_pods{state="refused"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value }} pods in Kubernetes cluster {{ $labels.cluster }} request a SPIFFE ID that is not allowed
          remedy: >-
            Correct the pods' annotations. The leader's log lists each pod and what its annotation may contain.

      # Fires when requests for Pod Certificates have been pending for 5 minutes. Their pods cannot start or renew.
      - alert: PodCertificatesArePending
        expr: max by (cluster) (trefoil_pod_certificates_pending) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $value }} requests for Pod Certificates in Kubernetes cluster {{ $labels.cluster }} cannot be signed
          remedy: >-
            Run `trefoil status` to see the cause.

      # Fires when a node has been unable to watch those requests, or to publish the trust bundles, for 5 minutes.
      - alert: PodCertificateApiFails
        expr: trefoil_pod_certificates_api_failing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot use {{ $labels.resource }} in Kubernetes cluster {{ $labels.cluster }}
          remedy: >-
            Run `trefoil status` on that node to see the cause.

      # Fires when a node has been unable to refresh the keys of an OIDC issuer for 15 minutes.
      - alert: IssuerKeysAreStale
        expr: trefoil_oidc_keys_failing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot refresh the keys of the OIDC issuer {{ $labels.issuer }}
          remedy: >-
            The node's log has the cause. Its cached keys last for 24 hours, or until it restarts.

      # Fires when a CA expires within 30 days and has less than 15% (a node's active CA) or 50% (an upstream CA) of
      # its lifetime left. A node normally rotates its CA while a sixth of the lifetime is left.
      - alert: RootEnds
        expr: |
          (trefoil_x509_authority_not_after_seconds{state="active"} - time() < 30 * 86400
            and (trefoil_x509_authority_not_after_seconds - time())
              / (trefoil_x509_authority_not_after_seconds - trefoil_x509_authority_not_before_seconds) < 0.15)
          or (trefoil_x509_authority_not_after_seconds{state="upstream"} - time() < 30 * 86400
            and (trefoil_x509_authority_not_after_seconds - time())
              / (trefoil_x509_authority_not_after_seconds - trefoil_x509_authority_not_before_seconds) < 0.5)
        labels: {severity: warning}
        annotations:
          summary: >-
            CA {{ $labels.authority_id }} ({{ or $labels.node $labels.state }}) expires in
            {{ $value | humanizeDuration }}
          remedy: >-
            For a node's CA, run `trefoil localauthority x509 show` on that node, and look in its log for the reason
            why rotation failed. For an upstream CA, install a new CA certificate. If you already have, the same
            command shows why it is not in use.

  - name: cluster
    rules:
      # The other rules read the metrics of running nodes, so they are silent in this case.
      # Fires when Prometheus has had no metrics from any node for 2 minutes. Agents get no new SVIDs.
      - alert: AllNodesAreDown
        expr: absent(trefoil_cluster_quorum)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No Trefoil node has reported metrics for 2 minutes"
          remedy: >-
            Run `systemctl status trefoil` on each node, and start the servers. If they are running, check that
            Prometheus can reach their metrics ports. If all nodes are permanently lost, see docs/incidents/disaster-recovery.md.

      # Fires when the refreshes of a partner's bundle have failed for 15 minutes.
      - alert: FederationIsFailing
        expr: max by (trust_domain_id) (trefoil_federation_state{state="failing"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The bundle of {{ $labels.trust_domain_id }} cannot be refreshed"
          remedy: >-
            Run `trefoil federation status` to see the cause and the remedy. See docs/use/federation.md.

      # Fires when a partner's bundle is missing, has expired or does not verify its endpoint, for 2 minutes.
      - alert: FederationIsBroken
        expr: max by (trust_domain_id) (trefoil_federation_state{state=~"untrusted|expired|missing"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Federation with {{ $labels.trust_domain_id }} does not work"
          remedy: >-
            Run `trefoil federation status` to see the cause and the remedy. See docs/use/federation.md.

      # Fires when nothing refreshes a partner's bundle, and its last CA expires within 30 days.
      - alert: FederatedBundleExpires
        expr: >-
          max by (trust_domain_id) (trefoil_federated_bundle_expiry_timestamp_seconds) - time() < 30 * 86400
          and on (trust_domain_id) trefoil_federation_state{state="manual"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The bundle of {{ $labels.trust_domain_id }} expires soon"
          remedy: >-
            Run `trefoil federation status` to see the cause and the remedy. See docs/use/federation.md.

      # Fires when the status of a server or an agent has listed a problem for 15 minutes.
      - alert: ProblemNeedsAttention
        expr: max by (code, subject) (trefoil_problem) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Trefoil reports the problem {{ $labels.code }}{{ with $labels.subject }} ({{ . }}){{ end }}"
          remedy: >-
            Run `trefoil status` to see the cause and the remedy. See docs/reference/health.md.

      # Fires when a node has had no contact with a leader for 1 minute. The node rejects writes.
      - alert: NoLeader
        expr: trefoil_cluster_quorum == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no contact with a leader and rejects writes"
          remedy: >-
            Run `trefoil cluster status` to see which members are unreachable and how long the node can keep signing
            SVIDs. Restart or reconnect those members. If a majority is permanently lost, see
            docs/incidents/disaster-recovery.md.

      # Fires when the cluster has been one voter failure away from losing quorum for 15 minutes.
      - alert: NextFailureStopsChanges
        expr: trefoil_cluster_survives == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports that the cluster cannot tolerate another voter failure"
          remedy: >-
            Restart the member that is down, or replace it. See docs/incidents/replace-node.md.

      # A node without quorum sees all other members as unreachable, so only nodes with quorum count.
      # Fires when a member or one of its links has had a problem for 5 minutes.
      - alert: MemberIsUnhealthy
        expr: max by (member) (trefoil_cluster_problem and on (instance) trefoil_cluster_quorum == 1) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.member }} or one of its links has been unhealthy for 5 minutes"
          remedy: >-
            Run `trefoil status` to see the problem and its remedy. See docs/reference/health.md.

      # Fires when the members' states have diverged and no majority has the same state. The cluster rejects writes.
      - alert: StatesDiffer
        expr: trefoil_cluster_state_differs == 1
        labels: {severity: critical}
        annotations:
          summary: "The members' states have diverged and no majority agrees, so the cluster rejects writes"
          remedy: >-
            Run `trefoil cluster status` and follow its instructions.

      # Fires when less than 1 GiB is free on the file system of `data_dir` for 5 minutes.
      - alert: DiskIsFull
        expr: trefoil_disk_free_bytes < 1073741824
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has only {{ $value | humanize1024 }}B free for its data directory"
          remedy: >-
            Free up disk space. Writes are rejected when a single server, or a majority of the voters, has less than 8
            MiB free.

  # Each node reports the backups of all members, including those that are down. The label cluster_id separates clusters.
  - name: backups
    rules:
      # The 5-minute windows bridge restarts, which would otherwise reset the waiting time.
      # Fires when a `backup` block has not succeeded on any node for three intervals, or has never succeeded, and
      # this has lasted for 10 minutes.
      - alert: BackupIsOld
        expr: |
          time() - max by (cluster_id, name) (last_over_time(trefoil_cluster_backup_last_success_timestamp_seconds[5m]))
            > 3 * min by (cluster_id, name) (last_over_time(trefoil_cluster_backup_interval_seconds[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Backup {{ $labels.name }} of cluster {{ $labels.cluster_id }} has not succeeded for three intervals, or
            has never succeeded
          remedy: >-
            Run `trefoil status` to see each node's error. Fix the cause, and run `trefoil snapshot backup`.

      # Fires when the newest backup of a `backup` block has had less than a quarter of its usable time left, or none,
      # for 5 minutes. Afterward, a restore can lock out agents.
      - alert: BackupBecomesUnusable
        expr: |
          max by (cluster_id, name) (trefoil_cluster_backup_keys_end_timestamp_seconds) - time()
            < 0.25 * (max by (cluster_id, name) (trefoil_cluster_backup_keys_end_timestamp_seconds)
              - max by (cluster_id, name) (trefoil_cluster_backup_last_success_timestamp_seconds > 0))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            The newest backup {{ $labels.name }} of cluster {{ $labels.cluster_id }}
            {{ if gt $value 0.0 }}is usable for only {{ $value | humanizeDuration }}{{ else }}is not usable{{ end }}
          remedy: >-
            Run `trefoil snapshot backup` now, and fix what it and `trefoil status` report.
            See docs/operate/backup-restore.md.

      # Fires when all of a node's attempts for a `backup` block have failed, been skipped or hung for 15 minutes.
      - alert: BackupIsFailing
        expr: trefoil_backup_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Backup {{ $labels.name }} has been failing on {{ $labels.instance }} for 15 minutes"
          remedy: >-
            Run `trefoil status` to see the error. Check the permissions and the free space of the directory, or the
            credentials for the bucket.
