# SPDX-License-Identifier: Apache-2.0
# Prometheus alert rules for Trefoil. Each rule covers a condition that needs an operator's action.
# Most rules only repeat a problem of `trefoil status`, with its severity. Advice does not alert, and neither does a
# problem with `due_to`, because that other problem does. tests/e2e/lib/alerts.yml and t_views.py test the rules.
# docs/reference/metrics.md is generated from the "Fires when" comments and the remedies.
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

      # Fires when the status has listed `agents_missing` for 10 minutes. It is critical if nearly all agents are
      # missing.
      - alert: AgentsAreMissing
        expr: max by (severity) (trefoil_problem{code="agents_missing", due_to=""})
        for: 10m
        annotations:
          summary: "Agents are disconnected or locked out"
          remedy: >-
            Run `trefoil status` to see which agents are missing. Check their logs and their network.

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

      # Fires when a node dropped log lines or audit records in the last 10 minutes, although its log works now.
      - alert: LogLinesAreLost
        expr: |
          sum by (instance, kind) (increase(trefoil_log_dropped_total[10m])) > 0
          unless on (instance) trefoil_problem{code=~"log_failing|log_stalled"}
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has dropped log output (kind: {{ $labels.kind }})"
          remedy: >-
            Check the process that reads the server's output, or the disk that holds `log_file`.

      # Fires when the status has listed `log_failing` or `log_stalled` for 5 minutes.
      - alert: LogCannotBeWritten
        expr: max by (member) (trefoil_problem{code=~"log_failing|log_stalled", due_to=""})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ or $labels.member "The server" }} cannot write its log
          remedy: >-
            Run `trefoil status` to see the cause. Check the free space and the permissions of `log_file`.

      # Fires when the number of entries fell within an hour by more than 20% plus 10 entries.
      - alert: EntriesChangeMuch
        expr: max(trefoil_entries offset 1h) - max(trefoil_entries) > 10 + 0.2 * max(trefoil_entries offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "The number of registration entries fell by {{ $value }} in the last hour"
          remedy: >-
            Run `trefoil history -since 1h` to see who changed the entries. If the change was not intended, revert it
            with `trefoil history undo`. See docs/use/history.md.

      # Fires when the registrar has had no response from a Kubernetes API server for 5 minutes. New pods get no
      # identity.
      - alert: PodsAreNotSeen
        expr: time() - min by (cluster) (max by (cluster, kind) (trefoil_registrar_seen_timestamp_seconds)) > 300
        labels: {severity: critical}
        annotations:
          summary: >-
            The registrar has had no update from Kubernetes cluster {{ $labels.cluster }} for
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
        expr: |
          max by (cluster) (label_replace(
            trefoil_problem{code="pod_certificates", severity="critical", due_to=""},
            "cluster", "$1", "subject", "(.*)"))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Requests for Pod Certificates in Kubernetes cluster {{ $labels.cluster }} cannot be signed"
          remedy: >-
            Run `trefoil status` to see the cause and the remedy.

      # Fires when a node has been unable to use the Kubernetes API for Pod Certificates for 5 minutes.
      - alert: PodCertificateApiFails
        expr: |
          max by (cluster) (label_replace(
            trefoil_problem{code="pod_certificates", severity!="critical", due_to=""},
            "cluster", "$1", "subject", "(.*)"))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A node cannot use the API for Pod Certificates in Kubernetes cluster {{ $labels.cluster }}"
          remedy: >-
            Run `trefoil status` to see the cause and the remedy.

      # Fires when a node has been unable to refresh the keys of an OIDC issuer for 15 minutes.
      - alert: IssuerKeysAreStale
        expr: max by (subject) (trefoil_problem{code="issuer_keys", due_to=""})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A node cannot refresh the keys of the OIDC issuer {{ $labels.subject }}"
          remedy: >-
            Run `trefoil status` to see the cause. A node's cached keys last for 24 hours, or until it restarts.

      # Fires when the status has listed `ca_expires` or `upstream_ca_expires` for 5 minutes. It is critical if that
      # degrades the cluster.
      - alert: RootEnds
        expr: max by (code, severity) (trefoil_problem{code=~"ca_expires|upstream_ca_expires", due_to=""})
        for: 5m
        annotations:
          summary: "A CA expires soon ({{ $labels.code }})"
          remedy: >-
            Run `trefoil status` to see the cause and the remedy.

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
            Prometheus can reach their metrics ports. If all nodes are permanently lost, see
            docs/incidents/disaster-recovery.md.

      # Fires when the refreshes of a partner's bundle have failed for 15 minutes.
      - alert: FederationIsFailing
        expr: |
          max by (trust_domain_id) (label_replace(
            trefoil_problem{code="federation", severity!="critical", due_to=""},
            "trust_domain_id", "$1", "subject", "(.*)"))
          and on (trust_domain_id) trefoil_federation_state{state="failing"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The bundle of {{ $labels.trust_domain_id }} cannot be refreshed"
          remedy: >-
            Run `trefoil federation status` to see the cause and the remedy. See docs/use/federation.md.

      # Fires when a partner's bundle is missing, has expired, belongs to another trust domain or does not verify its
      # endpoint, for 2 minutes.
      - alert: FederationIsBroken
        expr: |
          max by (trust_domain_id) (label_replace(
            trefoil_problem{code="federation", severity="critical", due_to=""},
            "trust_domain_id", "$1", "subject", "(.*)"))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Federation with {{ $labels.trust_domain_id }} does not work"
          remedy: >-
            Run `trefoil federation status` to see the cause and the remedy. See docs/use/federation.md.

      # Fires when the status has warned for 15 minutes that a partner's bundle expires soon.
      - alert: FederatedBundleExpires
        expr: |
          max by (trust_domain_id) (label_replace(
            trefoil_problem{code="federation", severity!="critical", due_to=""},
            "trust_domain_id", "$1", "subject", "(.*)"))
          unless on (trust_domain_id) trefoil_federation_state{state="failing"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The bundle of {{ $labels.trust_domain_id }} expires soon"
          remedy: >-
            Run `trefoil federation status` to see the cause and the remedy. See docs/use/federation.md.

      # Fires when the status lists a critical problem that has no alert of its own, such as lost data or keys.
      - alert: ProblemIsCritical
        expr: |
          max by (code) (trefoil_problem{severity="critical", due_to="",
            code!~"agents_missing|backup_unusable|(upstream_)?ca_expires|disk_low|federation|kubernetes_failing",
            code!~"no_quorum|pod_certificates|state_differs"})
        labels: {severity: critical}
        annotations:
          summary: "Trefoil reports the critical problem {{ $labels.code }}"
          remedy: >-
            Run `trefoil status` to see the cause and the remedy. See docs/reference/health.md.

      # An agent's own series replace the summary that its servers export. Fires when the status of a server or an agent
      # has listed a warning that has no alert of its own for 15 minutes.
      - alert: ProblemNeedsAttention
        expr: |
          max by (code, subject) (
            trefoil_problem{severity!~"advice|critical", due_to="",
              code!~"agents_missing|backup_(failing|old)|(upstream_)?ca_expires|disk_low|federation|issuer_keys",
              code!~"log_(failing|stalled)|no_quorum|pod_certificates|state_differs|two_voters",
              code!~"unreachable|(disk|apply|signing)_stalled|rolled_back|slow_.*|not_following|lagging",
              code!~"out_of_service|packet_loss|link_.*"}
            unless (trefoil_problem{subject="agents"} and on (code) trefoil_problem{subject!="agents", member=""})
            unless (trefoil_problem{code=~"(composer|signing)_failing"}
              and on () sum(increase(trefoil_svid_rotation_failures_total[10m])) > 0))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Trefoil reports the problem {{ $labels.code }}{{ with $labels.subject }} ({{ . }}){{ end }}"
          remedy: >-
            Run `trefoil status` to see the cause and the remedy. See docs/reference/health.md.

      # Fires when a node has had no contact with a leader for 1 minute. The node rejects writes.
      - alert: NoLeader
        expr: trefoil_cluster_quorum == 0 unless on (instance) trefoil_problem{code="no_quorum", due_to!=""}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no contact with a leader and rejects writes"
          remedy: >-
            Run `trefoil cluster status` to see which members are unreachable and how long the node can keep signing
            SVIDs. Restart or reconnect those members. If a majority is permanently lost, see
            docs/incidents/disaster-recovery.md.

      # Fires when the cluster has had two voters for 15 minutes, so that it cannot survive a failure.
      - alert: NextFailureStopsChanges
        expr: max(trefoil_problem{code="two_voters", due_to=""})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has two voters, and cannot tolerate a failure"
          remedy: >-
            Add a third member. See docs/operate/membership.md.

      # A link's subject names both members. NoLeader covers a member without a quorum. Fires when a member or a link
      # has had a problem for 5 minutes.
      - alert: MemberIsUnhealthy
        expr: |
          max by (member) (
            (trefoil_problem{due_to="", code=~"unreachable|(disk|apply|signing)_stalled|rolled_back|slow_.*"}
              or trefoil_problem{due_to="", code=~"not_following|lagging|out_of_service|packet_loss"})
            and on (instance) trefoil_cluster_quorum == 1
            unless on (member) (trefoil_member_info and on (instance) trefoil_cluster_quorum == 0))
          or label_replace(max by (subject) (trefoil_problem{due_to="", code=~"link_.*"}),
            "member", "$1", "subject", "(.*)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.member "The server" }}: unhealthy for 5 minutes'
          remedy: >-
            Run `trefoil status` to see the cause and the remedy. See docs/reference/health.md.

      # Fires when the members' states have diverged and no majority has the same state. The cluster rejects writes.
      - alert: StatesDiffer
        expr: trefoil_cluster_state_differs == 1
        labels: {severity: critical}
        annotations:
          summary: "The members' states have diverged and no majority agrees, so the cluster rejects writes"
          remedy: >-
            Run `trefoil cluster status` and follow its instructions.

      # Fires when the status has listed `disk_low` for 5 minutes. It is critical if writes will soon be rejected.
      - alert: DiskIsFull
        expr: max by (member, severity) (trefoil_problem{code="disk_low", due_to=""})
        for: 5m
        annotations:
          summary: >-
            {{ or $labels.member "The server" }} has little free space for its data directory
          remedy: >-
            Free up disk space. Writes are rejected when a single server, or a majority of the voters, has less than 8
            MiB free.

  # Each node reports the backups of all members, including those that are down. The label job separates clusters.
  - name: backups
    rules:
      # Fires when a `backup` block has not succeeded on any node for three intervals, or has never succeeded, and this
      # has lasted for 5 minutes.
      - alert: BackupIsOld
        expr: |
          max by (job, name) (label_replace(
            trefoil_problem{code="backup_old", due_to=""}, "name", "$1", "subject", "(.*)"))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Backup {{ $labels.name }} has not succeeded for three intervals, or has never succeeded"
          remedy: >-
            Run `trefoil status` to see each node's error. Fix the cause, and run `trefoil snapshot backup`.

      # Fires when the newest backup of a `backup` block has had less than a quarter of its usable time left, or none,
      # for 5 minutes. If the cluster is lost after that time, a restore can lock out agents.
      - alert: BackupBecomesUnusable
        expr: |
          max by (job, name) (label_replace(
            trefoil_problem{code="backup_unusable", due_to=""}, "name", "$1", "subject", "(.*)"))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The newest backup {{ $labels.name }} is unusable, or will be soon"
          remedy: >-
            Run `trefoil snapshot backup` now, and fix what it and `trefoil status` report. See
            docs/operate/backup-restore.md.

      # Fires when a node's attempts for a `backup` block have failed, been skipped or hung for 15 minutes.
      - alert: BackupIsFailing
        expr: |
          max by (job, name) (label_replace(
            trefoil_problem{code="backup_failing", due_to=""}, "name", "$1", "subject", "(.*)"))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Backup {{ $labels.name }} has been failing for 15 minutes"
          remedy: >-
            Run `trefoil status` to see the error. Check the permissions and the free space of the directory, or the
            credentials for the bucket.
