# SPDX-License-Identifier: Apache-2.0
# When deploy/alerts.yml fires and when not, for `promtool test rules` (e2e test "alerts").
rule_files: [../../../deploy/alerts.yml]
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

  - name: many entries are added, then half are deleted
    interval: 5m
    input_series:
      - {series: 'trefoil_entries{instance="n1"}', values: '100x20 1100x20 500x20'}
    alert_rule_test:
      - {eval_time: 110m, alertname: EntriesChangeMuch, exp_alerts: []}
      - eval_time: 215m
        alertname: EntriesChangeMuch
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "The number of registration entries fell by 600 in the last hour"
              remedy: >-
                Run `trefoil history -since 1h` to see who changed the entries. If the change was not intended, revert
                it with `trefoil history undo`. See docs/use/history.md.

  - name: a short election, then quorum loss
    interval: 15s
    input_series:
      - {series: 'trefoil_cluster_quorum{instance="n1"}', values: '1x20 0x1 1x20 0x40'}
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
          - exp_labels: {severity: critical, cluster: other}
            exp_annotations:
              summary: >-
                The registrar has had no update from Kubernetes cluster other for 10m 0s, so new pods get no
                identity
              remedy: >-
                Look in the leader's log for errors from the Kubernetes API server.

  # Time begins at 0. In cluster a, n2 takes the backup "offsite" until it goes down at 2h. The block "local" of the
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

  # t_views.py checks that each problem fires one alert. These cases have several nodes.
  - name: a member that is cut off, and a broken link
    interval: 1m
    input_series:
      - {series: 'trefoil_cluster_quorum{instance="n1"}', values: '1x20'}
      - {series: 'trefoil_cluster_quorum{instance="n3"}', values: '0x20'}
      - {series: 'trefoil_member_info{instance="n3",member="n3"}', values: '1x20'}
      - {series: 'trefoil_problem{instance="n1",member="n3",code="unreachable"}', values: '1x20'}
      - {series: 'trefoil_problem{instance="n3",member="n1",code="unreachable",due_to="no_quorum"}', values: '1x20'}
      - {series: 'trefoil_problem{instance="n1",member="n4",code="slow_network"}', values: '1x2 stale'}
      - {series: 'trefoil_problem{instance="n1",member="n4",code="unreachable"}', values: '_x3 1x17'}
      - {series: 'trefoil_problem{instance="n1",member="n1",code="link_down",subject="n1_n2"}', values: '1x20'}
      - {series: 'trefoil_problem{instance="n1",member="n2",code="link_down",subject="n1_n2"}', values: '1x20'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MemberIsUnhealthy",alertstate="firing"})', eval_time: 4m, exp_samples: []}
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="NoLeader"}', value: 1}
          - {labels: '{alertname="MemberIsUnhealthy",member="n4"}', value: 1}
          - {labels: '{alertname="MemberIsUnhealthy",member="n1_n2"}', value: 1}
  - name: an agent and its server report the same problem, and a KMS fails on all nodes
    interval: 1m
    input_series:
      - {series: 'trefoil_cluster_quorum{instance="n1"}', values: '1x20'}
      - {series: 'trefoil_problem{instance="n1",code="files_failing",subject="agents"}', values: '1x20'}
      - {series: 'trefoil_problem{instance="a1",code="files_failing",subject="web"}', values: '1x20'}
      - {series: 'trefoil_problem{instance="n1",code="signing_failing",member="n1"}', values: '1x20'}
      - {series: 'trefoil_svid_rotation_failures_total{instance="n1",kind="x509"}', values: '0+5x20'}
    promql_expr_test:
      - expr: count by (alertname, subject) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="ProblemNeedsAttention",subject="web"}', value: 1}
          - {labels: '{alertname="SvidsAreNotRenewed"}', value: 1}
  - name: lost data pages at once, and three partners have problems
    interval: 1m
    input_series:
      - {series: 'trefoil_cluster_quorum{instance="n1"}', values: '1x20'}
      - {series: 'trefoil_problem{code="data_lost",severity="critical"}', values: '1x2 stale'}
      - {series: 'trefoil_problem{code="federation",subject="a",severity="warning"}', values: '1x20'}
      - {series: 'trefoil_federation_state{trust_domain_id="a",state="failing"}', values: '1x20'}
      - {series: 'trefoil_problem{code="federation",subject="b",severity="critical"}', values: '1x20'}
      - {series: 'trefoil_problem{code="federation",subject="c",severity="warning"}', values: '1x20'}
      - {series: 'trefoil_federation_state{trust_domain_id="c",state="manual"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples: [{labels: '{alertname="ProblemIsCritical"}', value: 1}]
      - expr: count by (alertname, trust_domain_id) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="FederationIsFailing",trust_domain_id="a"}', value: 1}
          - {labels: '{alertname="FederationIsBroken",trust_domain_id="b"}', value: 1}
          - {labels: '{alertname="FederatedBundleExpires",trust_domain_id="c"}', value: 1}
