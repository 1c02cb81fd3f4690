# SPDX-License-Identifier: Apache-2.0
# When deploy/alerts.yml fires and when not, for `promtool test rules` (e2e test "alerts").
rule_files: [../../deploy/alerts.yml]
evaluation_interval: 1m
tests:
  - name: signing takes longer than 5 s, and is quick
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
          - exp_labels: {kind: x509}
            exp_annotations:
              summary: "One in a hundred SVIDs (x509) takes more than 5 s to be signed"
              remedy: "`trefoil debug tasks` on a slow node shows what it waits for; `trefoil cluster status`, whether a member signs for another"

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
          - exp_labels: {kind: agent}
            exp_annotations:
              summary: "SVIDs (agent) could not be renewed"
              remedy: "The server's log names each; workloads are cut off when what they have ends"
      - {eval_time: 30m, alertname: SvidsAreNotRenewed, exp_alerts: []}

  - name: a third of the agents leaves; one of them does not matter
    interval: 5m
    input_series:
      - {series: 'trefoil_agents_connected{instance="n1"}', values: '60x300 59x20 30x20'}
      - {series: 'trefoil_agents_connected{instance="n2"}', values: '30x340'}
    alert_rule_test:
      - {eval_time: 1590m, alertname: AgentsAreMissing, exp_alerts: []}
      - eval_time: 1630m
        alertname: AgentsAreMissing
        exp_alerts:
          - exp_annotations:
              summary: "60 agents are connected: a fifth fewer than on average in the last day"
              remedy: "`trefoil agent list` has the end of each one's SVID; look at those that have not renewed"

  - name: half of the entries is gone; a few come
    interval: 5m
    input_series:
      - {series: 'trefoil_entries{instance="n1"}', values: '1000x20 1100x20 500x20'}
    alert_rule_test:
      - {eval_time: 110m, alertname: EntriesChangeMuch, exp_alerts: []}
      - eval_time: 215m
        alertname: EntriesChangeMuch
        exp_alerts:
          - exp_annotations:
              summary: "The number of entries has changed by 600 within an hour"
              remedy: "If that was nobody's wish: `trefoil snapshot restore` brings back those of the last snapshot"

  # Time begins at 0 here. A CA of a day in its 15th hour; one of a day that nobody has replaced; roots of ten years and of 90 days.
  - name: authorities near their end, and those of a day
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
          - exp_labels: {authority_id: root, role: root, state: upstream}
            exp_annotations:
              summary: "X.509 authority root  ends in 22d 12h 33m 20s"
              remedy: "One of a node: `trefoil localauthority x509 show`, its log says why it was not replaced. One above: put the new one in place; if it is there, `show` says why it was not taken"
      - eval_time: 22h
        alertname: RootEnds
        exp_alerts:
          - exp_labels: {authority_id: root, role: root, state: upstream}
            exp_annotations:
              summary: "X.509 authority root  ends in 22d 5h 33m 20s"
              remedy: "One of a node: `trefoil localauthority x509 show`, its log says why it was not replaced. One above: put the new one in place; if it is there, `show` says why it was not taken"
          - exp_labels: {authority_id: day, node: n1, role: root, state: active}
            exp_annotations:
              summary: "X.509 authority day n1 ends in 2h 0m 0s"
              remedy: "One of a node: `trefoil localauthority x509 show`, its log says why it was not replaced. One above: put the new one in place; if it is there, `show` says why it was not taken"

  - name: the quorum is lost; an election is not worth a word
    interval: 15s
    input_series:
      - {series: 'trefoil_cluster_quorum{instance="n1"}', values: '1x20 0x1 1x20 0x40'}
      - {series: 'trefoil_cluster_survives{instance="n1"}', values: '1x20 0x1 1x20 0x100'}
    alert_rule_test:
      - {eval_time: 6m, alertname: NoLeader, exp_alerts: []}
      - eval_time: 15m
        alertname: NoLeader
        exp_alerts:
          - exp_labels: {instance: n1}
            exp_annotations:
              summary: "n1 hears no leader: nothing can be changed there"
              remedy: "`trefoil cluster status` names who cannot be reached, and how long SVIDs are still signed"
      - {eval_time: 20m, alertname: NextFailureStopsChanges, exp_alerts: []}
      - eval_time: 30m
        alertname: NextFailureStopsChanges
        exp_alerts:
          - exp_labels: {instance: n1}
            exp_annotations:
              summary: "The cluster survives no failure of a member, as n1 sees it"
              remedy: "Bring back the member that is down, or replace it: `cluster remove`, `cluster token`"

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
          - exp_labels: {member: n3}
            exp_annotations:
              summary: "Member n3 or one of its links has been unhealthy for 5 minutes"
              remedy: "`trefoil status` names the problem and its remedy"

  - name: the log's reader stops
    interval: 1m
    input_series:
      - {series: 'trefoil_log_dropped_total{instance="n1",kind="line"}', values: '0x5 40x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: LogLinesAreLost, exp_alerts: []}
      - eval_time: 8m
        alertname: LogLinesAreLost
        exp_alerts:
          - exp_labels: {instance: n1, kind: line}
            exp_annotations:
              summary: "n1 has dropped log output (line)"
              remedy: "Check the program that reads the server's output, or the disk of its log_file"
      - {eval_time: 20m, alertname: LogLinesAreLost, exp_alerts: []}

  - name: a port scan is not worth a word, a siege is
    interval: 15s
    input_series:
      - {series: 'trefoil_refused_total{caller="anonymous",instance="n1",limit="silence"}', values: '0x20 20x200'}
      - {series: 'trefoil_refused_total{caller="anonymous",instance="n1",limit="connections"}', values: '0x20 0+15x200'}
    alert_rule_test:
      - {eval_time: 14m, alertname: CallersAreRefused, exp_alerts: []}
      - eval_time: 25m
        alertname: CallersAreRefused
        exp_alerts:
          - exp_labels: {instance: n1, caller: anonymous, limit: connections}
            exp_annotations:
              summary: "n1 refuses callers (anonymous) for 10 minutes: too much of connections"
              remedy: "The node's log names the last one; docs/limits.md has what each may use"

  - name: pods of one cluster are refused, and nobody has heard of the other one since its leader changed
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
          - exp_labels: {cluster: demo}
            exp_annotations:
              summary: "2 pods of demo ask for a SPIFFE ID that they may not have"
              remedy: "The log of the node that leads names each, with what to write instead"
      - {eval_time: 15m, alertname: PodsAreNotSeen, exp_alerts: []}
      - eval_time: 20m
        alertname: PodsAreNotSeen
        exp_alerts:
          - exp_labels: {cluster: other, kind: pods}
            exp_annotations:
              summary: "The registrar has heard nothing about the pods of other for 10m 0s: new pods get no identity"
              remedy: "The log of the node that leads says what its API server answers"
