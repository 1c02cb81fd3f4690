{{/*
Not empty while deploy/helm/generate renders the plain manifests in deploy/kubernetes. Kustomize may move those to
another namespace, and users edit them. They therefore have no release labels, no checksums and no derived names.
*/}}
{{- define "trefoil.plain" -}}
{{- if .Capabilities.APIVersions.Has "trefoil/plain-manifests" }}true{{ end -}}
{{- end }}

{{- define "trefoil.clusterName" -}}
{{- if include "trefoil.plain" . }}$KUBERNETES_CLUSTER{{ else }}{{ .Values.clusterName }}{{ end -}}
{{- end }}

{{/*
(list ROOT NAME): the name of a cluster-scoped object. A namespace contains no dot, so the names cannot collide.
Namespaced objects have fixed names: a namespace holds one release.
*/}}
{{- define "trefoil.globalName" -}}
{{- $root := first . -}}
{{- last . }}{{ if not (include "trefoil.plain" $root) }}.{{ $root.Release.Namespace }}{{ end -}}
{{- end }}

{{/*
The metadata of an object. Keys: root, name, and optionally labels, annotations, global (the object has no namespace)
and keep (`helm uninstall` leaves the object).
*/}}
{{- define "trefoil.metadata" -}}
{{- $root := .root -}}
{{- $labels := merge dict (.labels | default dict) -}}
{{- $annotations := merge dict (.annotations | default dict) $root.Values.commonAnnotations -}}
{{- if not (include "trefoil.plain" $root) -}}
  {{- $labels = merge $labels (include "trefoil.releaseLabels" $root | fromYaml) (dict
        "app.kubernetes.io/managed-by" $root.Release.Service
        "app.kubernetes.io/version" $root.Chart.AppVersion
        "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_")) -}}
  {{- if .keep }}{{ $_ := set $annotations "helm.sh/resource-policy" "keep" }}{{ end -}}
{{- end -}}
metadata:
  name: {{ .name }}
  {{- if not .global }}
  namespace: {{ toYaml $root.Release.Namespace }}
  {{- end }}
  {{- include "trefoil.fields" (dict "labels" (merge $labels $root.Values.commonLabels) "indent" 2) }}
  {{- include "trefoil.fields" (dict "annotations" $annotations "indent" 2) }}
{{- end }}

{{- define "trefoil.releaseLabels" -}}
app.kubernetes.io/name: trefoil
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{/* Each key of a dictionary whose value is not empty, as YAML. The key indent has the number of spaces. */}}
{{- define "trefoil.fields" -}}
{{- range $name, $value := omit . "indent" -}}
  {{- if $value }}{{ dict $name $value | toYaml | nindent (int $.indent) }}{{ end -}}
{{- end -}}
{{- end }}

{{/*
The metadata of a pod template. Keys: root, app, and optionally values (with podLabels and podAnnotations) and config.
The checksum of config restarts the pods after a change. No label has the chart's version, which would restart them too.
*/}}
{{- define "trefoil.podMetadata" -}}
{{- $values := .values | default dict -}}
{{- $labels := dict "app" .app -}}
{{- $annotations := dict -}}
{{- if not (include "trefoil.plain" .root) -}}
  {{- $labels = merge $labels (include "trefoil.releaseLabels" .root | fromYaml) -}}
  {{- with .config }}{{ $_ := set $annotations "checksum/config" (sha256sum .) }}{{ end -}}
{{- end -}}
metadata:
  {{- include "trefoil.fields" (dict "indent" 2
        "labels" (merge $labels ($values.podLabels | default dict) .root.Values.commonLabels)
        "annotations" (merge $annotations ($values.podAnnotations | default dict) .root.Values.commonAnnotations)) }}
{{- end }}

{{/* (list ROOT VALUES): the fields of a pod specification that say where the pod runs and how it pulls images. */}}
{{- define "trefoil.placement" -}}
{{- $secrets := list -}}
{{- range (first .).Values.image.pullSecrets }}{{ $secrets = append $secrets (dict "name" .) }}{{ end -}}
{{- include "trefoil.fields" (merge (dict "indent" 6 "imagePullSecrets" $secrets)
      (pick (last .) "nodeSelector" "affinity" "tolerations" "priorityClassName")) -}}
{{- end }}

{{/* Omits the default type, so that applying the plain manifests keeps a type that was set with kubectl. */}}
{{- define "trefoil.serviceType" -}}
{{- if ne .type "ClusterIP" }}{{ include "trefoil.fields" (set (omit . "annotations") "indent" 2) }}{{ end -}}
{{- end }}

{{- define "trefoil.image" -}}
{{- with .Values.image -}}
{{- $tag := .tag | default $.Chart.AppVersion -}}
{{- if .plugins }}{{ $tag = print (trimSuffix "-plugins" $tag) "-plugins" }}{{ end -}}
{{ .repository }}:{{ $tag }}{{ with .digest }}@{{ . }}{{ end }}
{{- end -}}
{{- end }}

{{/* A ClusterRole and its binding. Keys: root, name, account, and rules as YAML text. */}}
{{- define "trefoil.clusterRole" -}}
{{- $name := include "trefoil.globalName" (list .root .name) -}}
{{- $metadata := include "trefoil.metadata" (dict "root" .root "name" $name "global" true) -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
{{ $metadata }}
rules:
  {{- .rules | trimAll "\n" | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
{{ $metadata }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, namespace: {{ toYaml .root.Release.Namespace }}, name: {{ .account }} }
{{- end }}

{{- define "trefoil.signerName" -}}
{{- .Values.podCertificates.signerName | default (printf "%s/svid" (replace "_" "-" .Values.trustDomain)) -}}
{{- end }}

{{/* (list VALUE DETECTED): not empty if VALUE is true, or if it is "auto" and DETECTED is true. */}}
{{- define "trefoil.switch" -}}
{{- if ternary (last .) (first .) (eq (toString (first .)) "auto") }}true{{ end -}}
{{- end }}

{{- define "trefoil.nodesProxy" -}}
{{- include "trefoil.switch" (list .Values.agent.nodesProxyPermission
      (semverCompare "<1.33.0-0" .Capabilities.KubeVersion.Version)) -}}
{{- end }}

{{- define "trefoil.podMonitor" -}}
{{- include "trefoil.switch" (list .Values.monitoring.podMonitor
      (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor")) -}}
{{- end }}

{{- define "trefoil.bundleFormat" -}}
{{- ternary "pem" "spiffe" (contains "-----BEGIN" .Values.agent.externalServer.trustBundle) -}}
{{- end }}

{{- define "trefoil.initialEntriesFile" -}}
initial-entries.{{ ternary "json" "yaml" (hasPrefix "{" (trim .Values.initialEntries)) }}
{{- end }}

{{/* The bytes of a size such as 2Gi. The API server rewrites sizes: it stores 2048Mi as 2Gi. */}}
{{- define "trefoil.bytes" -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x400 "Mi" 0x100000 "Gi" 0x40000000 "Ti" 0x10000000000 -}}
{{- mul (regexFind "^[0-9]+" .) (regexFind "[A-Za-z]*$" . | get $units) -}}
{{- end }}

{{/* Not empty if the pod is ready and not terminating. */}}
{{- define "trefoil.isReady" -}}
{{- range dig "status" "conditions" list . -}}
  {{- if and (eq .type "Ready") (eq .status "True") (not $.metadata.deletionTimestamp) }}true{{ end -}}
{{- end -}}
{{- end }}
