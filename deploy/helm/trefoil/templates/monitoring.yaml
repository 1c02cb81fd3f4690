{{- $monitoring := .Values.monitoring }}
{{- if include "trefoil.podMonitor" . }}
{{- /* One PodMonitor for each program, because the dashboard separates servers and agents by their job. */}}
{{- $apps := dict "trefoil" .Values.server.enabled
      "spire-agent" (and .Values.agent.enabled .Values.agent.metricsPort) }}
{{- range $app, $enabled := $apps }}
{{- if $enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "trefoil.metadata" (dict "root" $ "name" $app "labels" $monitoring.labels) }}
spec:
  selector: { matchLabels: { app: {{ $app }} } }
  podMetricsEndpoints:
    - relabelings:
        # The default is the pod's IP address, which changes with each restart.
        - { action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance }
      {{- if and (eq $app "spire-agent") (include "trefoil.handover" $) }}
        # These pods declare no port.
        {{- range $regex, $host := dict "([^:]+)" "${1}" "(.*:.*)" "[${1}]" }}
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_ip]
          regex: {{ quote $regex }}
          replacement: "{{ $host }}:{{ $.Values.agent.metricsPort }}"
          targetLabel: __address__
        {{- end }}
      {{- else }}
      port: metrics
      {{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- if and .Values.server.enabled (include "trefoil.switch" (list $monitoring.prometheusRule
      (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PrometheusRule"))) }}
{{- /* Some rules add up all nodes. Limit each metric to this namespace, so that two releases do not mix. */}}
{{- $alerts := .Files.Get "files/alerts.yml" | required "the chart lacks files/alerts.yml" | fromYaml }}
{{- $scope := printf "namespace=%q" .Release.Namespace }}
{{- range $alerts.groups }}
  {{- range .rules }}
    {{- $expr := regexReplaceAll `\btrefoil_\w+` .expr (printf "${0}{%s}" $scope) }}
    {{- $_ := set . "expr" (replace (print $scope "}{") (print $scope ", ") $expr) }}
    {{- $_ := set . "labels" (set (.labels | default dict) "namespace" $.Release.Namespace) }}
  {{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "trefoil.metadata" (dict "root" . "name" "trefoil" "labels" $monitoring.labels) }}
spec:
  {{- toYaml $alerts | nindent 2 }}
{{- end }}

{{- if and .Values.server.enabled $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
{{ include "trefoil.metadata" (dict "root" . "name" "trefoil-dashboard" "labels" $monitoring.dashboardLabels) }}
data:
  trefoil.json: |
    {{- .Files.Get "files/dashboard.json" | required "the chart lacks files/dashboard.json" | trim | nindent 4 }}
{{- end }}
