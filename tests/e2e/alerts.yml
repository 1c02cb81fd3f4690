# SPDX-License-Identifier: Apache-2.0
# When deploy/alerts.yml fires and when not, for `promtool test rules` (e2e test "alerts").
rule_files: [../../deploy/alerts.yml]
evaluation_interval: 1m
tests:
  - name: slow X509-SVIDs and fast JWT-SVIDs
    interval: 1m
    input_series:
      - {series: 'trefoil_svid_issue_seconds_bucket{kind="x509",le="5"}', values: '0x30'}
      - {series: 'trefoil_svid_issue_seconds_bucket{kind="x509",le="10"}', values: '0+10x30'}
      - {series: 'trefoil_svid_issue_seconds_bucket{kind="x509",le="+Inf"}', values: '0+10x30'}
      - {series: 'trefoil_svid_issue_seconds_bucket{kind="jwt",le="5"}', values: '0+10x30'}
      - {series: 'trefoil_svid_issue_seconds_bucket{kind="jwt",le="10"}', values: '0+10x30'}
      - {series: 'trefoil_svid_issue_seconds_bucket{kind="jwt",le="+Inf"}', values: '0+10x30'}
    alert_rule_test:
      - {eval_time: 2m, alertname: SvidsAreSlow, exp_alerts: []}
      - eval_time: 20m
        alertname: SvidsAreSlow
        exp_alerts:
          - exp_labels: {severity: warning, kind: x509}
            exp_annotations:
              summary: "More than 1% of x509 SVIDs take longer than 5 seconds to sign"
              remedy: >-
                Run `trefoil debug tasks` on the slow node to see what it is waiting for. Run `trefoil cluster status`
                to see whether another member signs for that node.

  - name: one renewal fails
    interval: 1m
    input_series:
      - {series: 'trefoil_svid_rotation_failures_total{kind="agent"}', values: '0x10 1x40'}
      - {series: 'trefoil_svid_rotation_failures_total{kind="x509"}', values: '7x50'}
    alert_rule_test:
      - {eval_time: 10m, alertname: SvidsAreNotRenewed, exp_alerts: []}
      - eval_time: 13m
        alertname: SvidsAreNotRenewed
        exp_alerts:
          - exp_labels: {severity: critical, kind: agent}
            exp_annotations:
              summary: "Signing or renewing agent SVIDs failed in the last 10 minutes"
              remedy: >-
                Look for the errors in the server logs. Fix the cause before the current SVIDs expire, or workloads
                lose their identity.
      - {eval_time: 30m, alertname: SvidsAreNotRenewed, exp_alerts: []}

  - name: one agent disconnects, then a third of them
    interval: 5m
    input_series:
      - {series: 'trefoil_agents_connected{instance="n1"}', values: '60x300 59x20 30x20'}
      - {series: 'trefoil_agents_connected{instance="n2"}', values: '30x340'}
      - {series: 'trefoil_agents{instance="n1",state="attested"}', values: '90x340'}
    alert_rule_test:
      - {eval_time: 1590m, alertname: AgentsAreMissing, exp_alerts: []}
      - eval_time: 1630m
        alertname: AgentsAreMissing
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "Only 60 agents are connected, more than 20% below the 24-hour average"
              remedy: >-
                Run `trefoil agent list` to see when each agent's SVID expires. Check the logs and the network of the
                agents that have stopped renewing.

  - name: a few entries are added, then half are deleted
    interval: 5m
    input_series:
      - {series: 'trefoil_entries{instance="n1"}', values: '1000x20 1100x20 500x20'}
    alert_rule_test:
      - {eval_time: 110m, alertname: EntriesChangeMuch, exp_alerts: []}
      - eval_time: 215m
        alertname: EntriesChangeMuch
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "The number of registration entries changed by 600 in the last hour"
              remedy: >-
                Run `trefoil history -since 1h` to see who changed the entries. If the change was not intended, revert
                it with `trefoil history undo`. See docs/use/history.md.

  # Time starts at 0. The series are a 24-hour CA that is never rotated, an old CA, and a 90-day upstream CA.
  - name: CAs that are about to expire
    interval: 1h
    input_series:
      - {series: 'trefoil_x509_authority_not_after_seconds{authority_id="day",node="n1",role="root",state="active"}', values: '86400x23'}
      - {series: 'trefoil_x509_authority_not_before_seconds{authority_id="day",node="n1",role="root",state="active"}', values: '0x23'}
      - {series: 'trefoil_x509_authority_not_after_seconds{authority_id="old",node="n1",role="root",state="old"}', values: '40000x23'}
      - {series: 'trefoil_x509_authority_not_before_seconds{authority_id="old",node="n1",role="root",state="old"}', values: '-46400x23'}
      - {series: 'trefoil_x509_authority_not_after_seconds{authority_id="root",node="",role="root",state="upstream"}', values: '2000000x23'}
      - {series: 'trefoil_x509_authority_not_before_seconds{authority_id="root",node="",role="root",state="upstream"}', values: '-5776000x23'}
    alert_rule_test:
      - eval_time: 15h
        alertname: RootEnds
        exp_alerts:
          - exp_labels: {severity: warning, authority_id: root, role: root, state: upstream}
            exp_annotations:
              summary: "CA root (upstream) expires in 22d 12h 33m 20s"
              remedy: >-
                For a node's CA, run `trefoil localauthority x509 show` on that node, and look in its log for the
                reason why rotation failed. For an upstream CA, install a new CA certificate. If you already have, the
                same command shows why it is not in use.
      - eval_time: 22h
        alertname: RootEnds
        exp_alerts:
          - exp_labels: {severity: warning, authority_id: root, role: root, state: upstream}
            exp_annotations:
              summary: "CA root (upstream) expires in 22d 5h 33m 20s"
              remedy: >-
                For a node's CA, run `trefoil localauthority x509 show` on that node, and look in its log for the
                reason why rotation failed. For an upstream CA, install a new CA certificate. If you already have, the
                same command shows why it is not in use.
          - exp_labels: {severity: warning, authority_id: day, node: n1, role: root, state: active}
            exp_annotations:
              summary: "CA day (n1) expires in 2h 0m 0s"
              remedy: >-
                For a node's CA, run `trefoil localauthority x509 show` on that node, and look in its log for the
                reason why rotation failed. For an upstream CA, install a new CA certificate. If you already have, the
                same command shows why it is not in use.

  - name: a short election, then quorum loss
    interval: 15s
    input_series:
      - {series: 'trefoil_cluster_quorum{instance="n1"}', values: '1x20 0x1 1x20 0x40'}
      - {series: 'trefoil_cluster_survives{instance="n1"}', values: '1x20 0x1 1x20 0x100'}
    alert_rule_test:
      - {eval_time: 6m, alertname: NoLeader, exp_alerts: []}
      - eval_time: 15m
        alertname: NoLeader
        exp_alerts:
          - exp_labels: {severity: critical, instance: n1}
            exp_annotations:
              summary: "n1 has no contact with a leader and rejects writes"
              remedy: >-
                Run `trefoil cluster status` to see which members are unreachable and how long the node can keep
                signing SVIDs. Restart or reconnect those members. If a majority is permanently lost, see
                docs/incidents/disaster-recovery.md.
      - {eval_time: 20m, alertname: NextFailureStopsChanges, exp_alerts: []}
      - eval_time: 30m
        alertname: NextFailureStopsChanges
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations:
              summary: "n1 reports that the cluster cannot tolerate another voter failure"
              remedy: >-
                Restart the member that is down, or replace it. See docs/incidents/replace-node.md.

  - name: an unhealthy member, as the nodes with a quorum see it
    interval: 1m
    input_series:
      - {series: 'trefoil_cluster_quorum{instance="n1"}', values: '1x20'}
      - {series: 'trefoil_cluster_problem{instance="n1",member="n2",code="ok"}', values: '0x20'}
      - {series: 'trefoil_cluster_problem{instance="n1",member="n3",code="slow_network"}', values: '1x2 stale'}
      - {series: 'trefoil_cluster_problem{instance="n1",member="n3",code="unreachable"}', values: '_x3 1x17'}
      - {series: 'trefoil_cluster_quorum{instance="n3"}', values: '0x20'}
      - {series: 'trefoil_cluster_problem{instance="n3",member="n1",code="unreachable"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: MemberIsUnhealthy, exp_alerts: []}
      - eval_time: 6m
        alertname: MemberIsUnhealthy
        exp_alerts:
          - exp_labels: {severity: warning, member: n3}
            exp_annotations:
              summary: "Member n3 or one of its links has been unhealthy for 5 minutes"
              remedy: >-
                Run `trefoil status` to see the problem and its remedy. See docs/reference/health.md.

  - name: the log's reader stops
    interval: 1m
    input_series:
      - {series: 'trefoil_log_dropped_total{instance="n1",kind="line"}', values: '0x5 40x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: LogLinesAreLost, exp_alerts: []}
      - eval_time: 8m
        alertname: LogLinesAreLost
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, kind: line}
            exp_annotations:
              summary: "n1 has dropped log output (kind: line)"
              remedy: >-
                Check the process that reads the server's output, or the disk that holds `log_file`.
      - {eval_time: 20m, alertname: LogLinesAreLost, exp_alerts: []}

  - name: a log file that cannot be written
    interval: 1m
    input_series:
      - {series: 'trefoil_log_failing{instance="n1"}', values: '0 1 0 1x10 0x5'}
    alert_rule_test:
      - {eval_time: 5m, alertname: LogCannotBeWritten, exp_alerts: []}
      - eval_time: 10m
        alertname: LogCannotBeWritten
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations:
              summary: "n1 cannot write its log"
              remedy: >-
                Run `trefoil status` to see the cause. Check the free space and the permissions of `log_file`.
      - {eval_time: 16m, alertname: LogCannotBeWritten, exp_alerts: []}

  - name: a short port scan and a sustained flood
    interval: 15s
    input_series:
      - {series: 'trefoil_refused_total{caller="anonymous",instance="n1",limit="silence"}', values: '0x20 20x200'}
      - {series: 'trefoil_refused_total{caller="anonymous",instance="n1",limit="connections"}', values: '0x20 0+15x200'}
    alert_rule_test:
      - {eval_time: 14m, alertname: CallersAreRefused, exp_alerts: []}
      - eval_time: 25m
        alertname: CallersAreRefused
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, caller: anonymous, limit: connections}
            exp_annotations:
              summary: "n1 has been rejecting anonymous callers for 10 minutes (limit: connections)"
              remedy: >-
                Look in the node's log for the most recently rejected caller. See docs/reference/limits.md for the limits.

  - name: an OIDC issuer that does not answer
    interval: 1m
    input_series:
      - {series: 'trefoil_oidc_keys_failing{instance="n1",issuer="github",use="exchange"}', values: '1 0 1x20'}
    alert_rule_test:
      - {eval_time: 16m, alertname: IssuerKeysAreStale, exp_alerts: []}
      - eval_time: 18m
        alertname: IssuerKeysAreStale
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, issuer: github, use: exchange}
            exp_annotations:
              summary: n1 cannot refresh the keys of the OIDC issuer github
              remedy: The node's log has the cause. Its cached keys last for 24 hours, or until it restarts.

  - name: pending Pod Certificates, and a bundle that cannot be published
    interval: 1m
    input_series:
      - {series: 'trefoil_pod_certificates_pending{cluster="demo",instance="n1"}', values: '1 0 2x10'}
      - {series: 'trefoil_pod_certificates_pending{cluster="demo",instance="n2"}', values: '1 0 2x10'}
      - series: 'trefoil_pod_certificates_api_failing{cluster="demo",instance="n1",resource="clustertrustbundles"}'
        values: '1 0 1x10'
    alert_rule_test:
      - {eval_time: 6m, alertname: PodCertificatesArePending, exp_alerts: []}
      - {eval_time: 6m, alertname: PodCertificateApiFails, exp_alerts: []}
      - eval_time: 8m
        alertname: PodCertificatesArePending
        exp_alerts:
          - exp_labels: {severity: critical, cluster: demo}
            exp_annotations:
              summary: 2 requests for Pod Certificates in Kubernetes cluster demo cannot be signed
              remedy: Run `trefoil status` to see the cause.
      - eval_time: 8m
        alertname: PodCertificateApiFails
        exp_alerts:
          - exp_labels: {severity: warning, cluster: demo, instance: n1, resource: clustertrustbundles}
            exp_annotations:
              summary: n1 cannot use clustertrustbundles in Kubernetes cluster demo
              remedy: Run `trefoil status` on that node to see the cause.

  - name: refused pods in one Kubernetes cluster, and no updates from another
    interval: 1m
    input_series:
      - {series: 'trefoil_registrar_pods{cluster="demo",instance="n1",state="refused"}', values: '0 1 0 2x40'}
      - {series: 'trefoil_registrar_pods{cluster="demo",instance="n1",state="registered"}', values: '9x44'}
      - {series: 'trefoil_registrar_seen_timestamp_seconds{cluster="demo",instance="n1",kind="pods"}', values: '0x44'}
      - {series: 'trefoil_registrar_seen_timestamp_seconds{cluster="demo",instance="n2",kind="pods"}', values: '0+60x44'}
      - {series: 'trefoil_registrar_seen_timestamp_seconds{cluster="other",instance="n2",kind="pods"}', values: '0+60x10 600x33'}
    alert_rule_test:
      - {eval_time: 12m, alertname: PodsAreRefused, exp_alerts: []}
      - eval_time: 14m
        alertname: PodsAreRefused
        exp_alerts:
          - exp_labels: {severity: warning, cluster: demo}
            exp_annotations:
              summary: "2 pods in Kubernetes cluster demo request a SPIFFE ID that is not allowed"
              remedy: >-
                Correct the pods' annotations. The leader's log lists each pod and what its annotation may contain.
      - {eval_time: 15m, alertname: PodsAreNotSeen, exp_alerts: []}
      - eval_time: 20m
        alertname: PodsAreNotSeen
        exp_alerts:
          - exp_labels: {severity: critical, cluster: other, kind: pods}
            exp_annotations:
              summary: >-
                The registrar has had no update on the pods of Kubernetes cluster other for 10m 0s, so new pods get no
                identity
              remedy: >-
                Look in the leader's log for errors from the Kubernetes API server.

  # Time begins at 0. In cluster a, n2 takes the backup "offsite" until it goes down at 2h. The block "local" of the
  # same cluster and the block "offsite" of cluster b keep working.
  - name: the node with the newest backup goes down, next to a working block and a working cluster
    interval: 1m
    input_series:
      - {series: 'trefoil_cluster_backup_last_success_timestamp_seconds{cluster_id="a",instance="n1",name="offsite"}', values: '1+60x119 7200x280'}
      - {series: 'trefoil_cluster_backup_interval_seconds{cluster_id="a",instance="n1",name="offsite"}', values: '3600x400'}
      - {series: 'trefoil_cluster_backup_last_success_timestamp_seconds{cluster_id="a",instance="n2",name="offsite"}', values: '1+60x119 7200 stale'}
      - {series: 'trefoil_cluster_backup_interval_seconds{cluster_id="a",instance="n2",name="offsite"}', values: '3600x120 stale'}
      - {series: 'trefoil_cluster_backup_last_success_timestamp_seconds{cluster_id="a",instance="n3",name="offsite"}', values: '0x400'}
      - {series: 'trefoil_cluster_backup_interval_seconds{cluster_id="a",instance="n3",name="offsite"}', values: '3600x400'}
      - {series: 'trefoil_cluster_backup_last_success_timestamp_seconds{cluster_id="a",instance="n1",name="local"}', values: '1+60x400'}
      - {series: 'trefoil_cluster_backup_interval_seconds{cluster_id="a",instance="n1",name="local"}', values: '60x400'}
      - {series: 'trefoil_cluster_backup_last_success_timestamp_seconds{cluster_id="b",instance="m1",name="offsite"}', values: '1+60x400'}
      - {series: 'trefoil_cluster_backup_interval_seconds{cluster_id="b",instance="m1",name="offsite"}', values: '60x400'}
    alert_rule_test:
      - {eval_time: 310m, alertname: BackupIsOld, exp_alerts: []}
      - eval_time: 312m
        alertname: BackupIsOld
        exp_alerts: &old_backup
          - exp_labels: {severity: warning, cluster_id: a, name: offsite}
            exp_annotations:
              summary: Backup offsite of cluster a has not succeeded for three intervals, or has never succeeded
              remedy: >-
                Run `trefoil status` to see each node's error. Fix the cause, and run `trefoil snapshot backup`.

  # Both servers start at 1h. The server of cluster a restarts once, never succeeds, and loses its block at 90m.
  - name: a first backup that never succeeds, and one that takes five minutes
    interval: 1m
    input_series:
      - {series: 'trefoil_cluster_backup_last_success_timestamp_seconds{cluster_id="a",name="offsite"}', values: '_x60 0x4 stale _ 0x22 stale'}
      - {series: 'trefoil_cluster_backup_keys_end_timestamp_seconds{cluster_id="a",name="offsite"}', values: '_x60 0x4 stale _ 0x22 stale'}
      - {series: 'trefoil_cluster_backup_interval_seconds{cluster_id="a",name="offsite"}', values: '_x60 600x4 stale _ 600x22 stale'}
      - {series: 'trefoil_cluster_backup_last_success_timestamp_seconds{cluster_id="b",name="offsite"}', values: '_x60 0x4 3900+60x40'}
      - {series: 'trefoil_cluster_backup_interval_seconds{cluster_id="b",name="offsite"}', values: '_x60 600x45'}
    alert_rule_test:
      - {eval_time: 69m, alertname: BackupIsOld, exp_alerts: []}
      - {eval_time: 71m, alertname: BackupIsOld, exp_alerts: *old_backup}
      - {eval_time: 89m, alertname: BackupBecomesUnusable, exp_alerts: []}
      - {eval_time: 96m, alertname: BackupIsOld, exp_alerts: []}

  - name: a backup from 1h is usable until 5h, and another cluster keeps taking backups
    interval: 1m
    input_series:
      - {series: 'trefoil_cluster_backup_last_success_timestamp_seconds{cluster_id="a",name="offsite"}', values: '_x60 3600x260 19260x9'}
      - {series: 'trefoil_cluster_backup_keys_end_timestamp_seconds{cluster_id="a",name="offsite"}', values: '_x60 18000x260 40000x9'}
      - {series: 'trefoil_cluster_backup_last_success_timestamp_seconds{cluster_id="b",name="offsite"}', values: '1+60x330'}
      - {series: 'trefoil_cluster_backup_keys_end_timestamp_seconds{cluster_id="b",name="offsite"}', values: '1200+60x330'}
    alert_rule_test:
      - {eval_time: 245m, alertname: BackupBecomesUnusable, exp_alerts: []}
      - eval_time: 250m
        alertname: BackupBecomesUnusable
        exp_alerts:
          - exp_labels: {severity: critical, cluster_id: a, name: offsite}
            exp_annotations:
              summary: The newest backup offsite of cluster a is usable for only 50m 0s
              remedy: &unusable_remedy >-
                Run `trefoil snapshot backup` now, and fix what it and `trefoil status` report.
                See docs/operate/backup-restore.md.
      - eval_time: 310m
        alertname: BackupBecomesUnusable
        exp_alerts:
          - exp_labels: {severity: critical, cluster_id: a, name: offsite}
            exp_annotations:
              summary: The newest backup offsite of cluster a is not usable
              remedy: *unusable_remedy
      - {eval_time: 322m, alertname: BackupBecomesUnusable, exp_alerts: []}

  - name: a backup fails briefly on one node, and keeps failing on another
    interval: 1m
    input_series:
      - {series: 'trefoil_backup_failing{instance="n1",name="offsite"}', values: '0 1x9 0x30'}
      - {series: 'trefoil_backup_failing{instance="n2",name="offsite"}', values: '0 1x29 0x10'}
    alert_rule_test:
      - {eval_time: 15m, alertname: BackupIsFailing, exp_alerts: []}
      - eval_time: 17m
        alertname: BackupIsFailing
        exp_alerts:
          - exp_labels: {severity: warning, instance: n2, name: offsite}
            exp_annotations:
              summary: Backup offsite has been failing on n2 for 15 minutes
              remedy: >-
                Run `trefoil status` to see the error. Check the permissions and the free space of the directory, or
                the credentials for the bucket.
      - {eval_time: 32m, alertname: BackupIsFailing, exp_alerts: []}

  - name: one node stops, then the other stops briefly, and then for long
    interval: 1m
    input_series:
      - {series: 'trefoil_cluster_quorum{instance="n1"}', values: '1x4 stale'}
      - {series: 'trefoil_cluster_quorum{instance="n2"}', values: '1x9 stale 1x8 stale _x9 1x5'}
    alert_rule_test:
      - {eval_time: 9m, alertname: AllNodesAreDown, exp_alerts: []}
      - {eval_time: 10m, alertname: AllNodesAreDown, exp_alerts: []}
      - {eval_time: 12m, alertname: AllNodesAreDown, exp_alerts: []}
      - {eval_time: 21m, alertname: AllNodesAreDown, exp_alerts: []}
      - eval_time: 22m
        alertname: AllNodesAreDown
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: No Trefoil node has reported metrics for 2 minutes
              remedy: >-
                Run `systemctl status trefoil` on each node, and start the servers. If they are running, check that
                Prometheus can reach their metrics ports. If all nodes are permanently lost, see
                docs/incidents/disaster-recovery.md.
      - {eval_time: 31m, alertname: AllNodesAreDown, exp_alerts: []}

  - name: one agent in three is evicted
    interval: 5m
    input_series:
      - {series: 'trefoil_agents_connected{instance="n1"}', values: '3x300 2x40'}
      - {series: 'trefoil_agents{instance="n1",state="attested"}', values: '3x300 2x40'}
    alert_rule_test:
      - {eval_time: 1560m, alertname: AgentsAreMissing, exp_alerts: []}

  - name: a publisher fails, also at the next leader
    interval: 1m
    input_series:
      - {series: 'trefoil_problem{code="publisher_failing",subject="aws_s3",member="n1"}', values: '1x10 stale'}
      - {series: 'trefoil_problem{code="publisher_failing",subject="aws_s3",member="n2"}', values: '_x10 1x10 stale'}
    alert_rule_test:
      - {eval_time: 10m, alertname: ProblemNeedsAttention, exp_alerts: []}
      - eval_time: 18m
        alertname: ProblemNeedsAttention
        exp_alerts:
          - exp_labels: {severity: warning, code: publisher_failing, subject: aws_s3}
            exp_annotations:
              summary: "Trefoil reports the problem publisher_failing (aws_s3)"
              remedy: >-
                Run `trefoil status` to see the cause and the remedy. See docs/reference/health.md.
      - {eval_time: 25m, alertname: ProblemNeedsAttention, exp_alerts: []}

  - name: three partners with problems, across a failover
    interval: 1m
    input_series:
      - {series: 'trefoil_federation_state{trust_domain_id="a",state="failing",instance="n1"}', values: '1x10 stale'}
      - series: 'trefoil_federation_state{trust_domain_id="a",state="failing",instance="n2"}'
        values: '_x10 1x10 stale'
      - {series: 'trefoil_federation_state{trust_domain_id="b",state="untrusted"}', values: '1x20 stale'}
      - {series: 'trefoil_federation_state{trust_domain_id="c",state="manual"}', values: '1x20 stale'}
      - {series: 'trefoil_federated_bundle_expiry_timestamp_seconds{trust_domain_id="c"}', values: '86400x30'}
    alert_rule_test:
      - eval_time: 18m
        alertname: FederationIsFailing
        exp_alerts:
          - exp_labels: {severity: warning, trust_domain_id: a}
            exp_annotations:
              summary: "The bundle of a cannot be refreshed"
              remedy: >-
                Run `trefoil federation status` to see the cause and the remedy. See docs/use/federation.md.
      - {eval_time: 25m, alertname: FederationIsFailing, exp_alerts: []}
      - eval_time: 18m
        alertname: FederationIsBroken
        exp_alerts:
          - exp_labels: {severity: critical, trust_domain_id: b}
            exp_annotations:
              summary: "Federation with b does not work"
              remedy: >-
                Run `trefoil federation status` to see the cause and the remedy. See docs/use/federation.md.
      - {eval_time: 25m, alertname: FederationIsBroken, exp_alerts: []}
      - eval_time: 18m
        alertname: FederatedBundleExpires
        exp_alerts:
          - exp_labels: {severity: warning, trust_domain_id: c}
            exp_annotations:
              summary: "The bundle of c expires soon"
              remedy: >-
                Run `trefoil federation status` to see the cause and the remedy. See docs/use/federation.md.
      - {eval_time: 25m, alertname: FederatedBundleExpires, exp_alerts: []}
