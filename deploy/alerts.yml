# SPDX-License-Identifier: Apache-2.0
# Alert rules for Prometheus: what an operator wants to be woken for, and nothing else. tests/e2e/alerts.yml shows when each fires and when not.
groups:
  - name: identities
    rules:
      - alert: SvidsAreSlow
        expr: histogram_quantile(0.99, sum by (le, kind) (rate(trefoil_svid_issue_seconds_bucket[5m]))) > 5
        for: 5m
        annotations:
          summary: "One in a hundred SVIDs ({{ $labels.kind }}) takes more than 5 s to be signed"
          remedy: "`trefoil debug tasks` on a slow node shows what it waits for; `trefoil cluster status`, whether a member signs for another"

      - alert: SvidsAreNotRenewed
        expr: sum by (kind) (increase(trefoil_svid_rotation_failures_total[10m])) > 0
        annotations:
          summary: "SVIDs ({{ $labels.kind }}) could not be renewed"
          remedy: "The server's log names each; workloads are cut off when what they have ends"

      - alert: AgentsAreMissing
        expr: sum(trefoil_agents_connected) < 0.8 * avg_over_time(sum(trefoil_agents_connected)[1d:5m])
        for: 10m
        annotations:
          summary: "{{ $value }} agents are connected: a fifth fewer than on average in the last day"
          remedy: "`trefoil agent list` has the end of each one's SVID; look at those that have not renewed"

      - alert: CallersAreRefused
        expr: sum by (instance, caller, limit) (rate(trefoil_refused_total[5m])) > 0.1
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} refuses callers ({{ $labels.caller }}) for 10 minutes: too much of {{ $labels.limit }}"
          remedy: "The node's log names the last one; docs/limits.md has what each may use"

      - alert: LogLinesAreLost
        expr: sum by (instance, kind) (increase(trefoil_log_dropped_total[10m])) > 0
        annotations:
          summary: "{{ $labels.instance }} has dropped log output ({{ $labels.kind }})"
          remedy: "Check the program that reads the server's output, or the disk of its log_file"

      - alert: EntriesChangeMuch
        expr: abs(max(trefoil_entries) - max(trefoil_entries offset 1h)) > 10 + 0.2 * max(trefoil_entries offset 1h)
        annotations:
          summary: "The number of entries has changed by {{ $value }} within an hour"
          remedy: "If that was nobody's wish: `trefoil snapshot restore` brings back those of the last snapshot"

      - alert: PodsAreNotSeen
        expr: time() - max by (cluster, kind) (trefoil_registrar_seen_timestamp_seconds) > 300
        annotations:
          summary: "The registrar has heard nothing about the {{ $labels.kind }} of {{ $labels.cluster }} for {{ $value | humanizeDuration }}: new pods get no identity"
          remedy: "The log of the node that leads says what its API server answers"

      - alert: PodsAreRefused
        expr: sum by (cluster) (trefoil_registrar_pods{state="refused"}) > 0
        for: 10m
        annotations:
          summary: "{{ $value }} pods of {{ $labels.cluster }} ask for a SPIFFE ID that they may not have"
          remedy: "The log of the node that leads names each, with what to write instead"

      # An authority of a node is replaced before its last sixth, so that one of a day never fires; one above the nodes is replaced by people.
      - alert: RootEnds
        expr: |
          (trefoil_x509_authority_not_after_seconds{state="active"} - time() < 30 * 86400
            and (trefoil_x509_authority_not_after_seconds - time())
              / (trefoil_x509_authority_not_after_seconds - trefoil_x509_authority_not_before_seconds) < 0.15)
          or (trefoil_x509_authority_not_after_seconds{state="upstream"} - time() < 30 * 86400
            and (trefoil_x509_authority_not_after_seconds - time())
              / (trefoil_x509_authority_not_after_seconds - trefoil_x509_authority_not_before_seconds) < 0.5)
        annotations:
          summary: "X.509 authority {{ $labels.authority_id }} {{ $labels.node }} ends in {{ $value | humanizeDuration }}"
          remedy: "One of a node: `trefoil localauthority x509 show`, its log says why it was not replaced. One above: put the new one in place; if it is there, `show` says why it was not taken"

  - name: cluster
    rules:
      - alert: NoLeader
        expr: trefoil_cluster_quorum == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} hears no leader: nothing can be changed there"
          remedy: "`trefoil cluster status` names who cannot be reached, and how long SVIDs are still signed"

      - alert: NextFailureStopsChanges
        expr: trefoil_cluster_survives == 0
        for: 15m
        annotations:
          summary: "The cluster survives no failure of a member, as {{ $labels.instance }} sees it"
          remedy: "Bring back the member that is down, or replace it: `cluster remove`, `cluster token`"

      # A node without a quorum sees all others as unreachable, so only the nodes with a quorum count.
      - alert: MemberIsUnhealthy
        expr: max by (member) (trefoil_cluster_problem and on (instance) trefoil_cluster_quorum == 1) == 1
        for: 5m
        annotations:
          summary: "Member {{ $labels.member }} or one of its links has been unhealthy for 5 minutes"
          remedy: "`trefoil status` names the problem and its remedy"

      - alert: StatesDiffer
        expr: trefoil_cluster_state_differs == 1
        annotations:
          summary: "Members hold different states, and no majority agrees: nothing can be changed"
          remedy: "`trefoil cluster status` says what to do"

      - alert: DiskIsFull
        expr: trefoil_disk_free_bytes < 1073741824
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left on the disk of its data"
          remedy: "Make room: below 8 MiB it takes no changes"
