{{- /*
Compares the values with the objects in the Kubernetes cluster, and fails before Helm changes anything. `lookup` finds
nothing during `helm template`, and `helm rollback` renders no templates, so these checks do not apply there.
*/ -}}
{{- $namespace := .Release.Namespace -}}
{{- $server := .Values.server -}}
{{- $agent := .Values.agent -}}

{{- with (lookup "v1" "ConfigMap" $namespace "trefoil-settings").data -}}
  {{- range $name, $installed := dict "trustDomain" .TRUST_DOMAIN "clusterName" .KUBERNETES_CLUSTER -}}
    {{- $wanted := get $.Values $name -}}
    {{- if and $wanted $installed (ne $wanted $installed) -}}
      {{- fail (printf (print "%s cannot change from %q to %q: set %s=%s. To start over in this namespace, follow "
            "\"Uninstall\" in docs/kubernetes/operations.md") $name $installed $wanted $name $installed) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- if $server.enabled -}}
  {{- $set := lookup "apps/v1" "StatefulSet" $namespace "trefoil" -}}
  {{- range dig "spec" "volumeClaimTemplates" list $set -}}
    {{- $installed := dict "size" .spec.resources.requests.storage "accessMode" (first .spec.accessModes)
          "storageClass" (.spec.storageClassName | default "") -}}
    {{- if eq (include "trefoil.bytes" $installed.size) (include "trefoil.bytes" $server.storage.size) -}}
      {{- $_ := unset $installed "size" -}}
    {{- end -}}
    {{- range $name, $value := $installed -}}
      {{- if ne $value (get $server.storage $name) -}}
        {{- fail (printf (print "server.storage.%s cannot change from %q to %q in an existing StatefulSet: keep the "
              "value, or follow \"Change the storage\" in docs/kubernetes/operations.md")
              $name $value (get $server.storage $name)) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}

  {{- /*
  The controller deletes all surplus pods at once. The pods that stay must be able to remove the surplus members even if
  those crash. Count members instead of replicas: pods may never have joined, and a stopped cluster has no replicas.
  */ -}}
  {{- $replicas := int $server.replicas -}}
  {{- $current := dig "spec" "replicas" 0 $set | int -}}
  {{- $scalesDown := lt $replicas $current -}}
  {{- $members := 0 -}}
  {{- $staying := 0 -}}
  {{- $notReady := list -}}
  {{- range $name, $record := (lookup "v1" "ConfigMap" $namespace "trefoil").data -}}
    {{- if and (hasPrefix "trefoil-" $name) (eq (fromJson $record).state "held") -}}
      {{- $members = add1 $members -}}
      {{- if lt (trimPrefix "trefoil-" $name | atoi) $replicas -}}
        {{- $staying = add1 $staying -}}
        {{- if and $scalesDown (not (include "trefoil.isReady" (lookup "v1" "Pod" $namespace $name))) -}}
          {{- $notReady = append $notReady $name -}}
        {{- end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- if and $replicas (or $scalesDown (not $current)) (lt $staying $members) -}}
    {{- $quorum := add1 (div $members 2) -}}
    {{- if lt $staying $quorum -}}
      {{- fail (printf (print "server.replicas=%d would keep %d of the cluster's %d members, but the quorum is %d: "
            "keep more replicas, and see \"Scale the servers\" in docs/kubernetes/operations.md")
            $replicas $staying $members $quorum) -}}
    {{- else if lt (sub $staying (len $notReady)) $quorum -}}
      {{- fail (printf "server.replicas=%d would leave no quorum: first repair %s, which %s not ready"
            $replicas (join " and " $notReady) (len $notReady | plural "is" "are")) -}}
    {{- end -}}
  {{- end -}}

  {{- $volume := .Values.backup.volume -}}
  {{- if and $volume.enabled (not $volume.existingClaim) -}}
    {{- with (lookup "v1" "PersistentVolumeClaim" $namespace "trefoil-backups").spec -}}
      {{- $size := .resources.requests.storage -}}
      {{- $class := .storageClassName | default "" -}}
      {{- if or (lt (include "trefoil.bytes" $volume.size | int64) (include "trefoil.bytes" $size | int64))
            (and $volume.storageClass (ne $volume.storageClass $class)) -}}
        {{- fail (printf (print "the claim trefoil-backups (size %s, storage class %q) cannot shrink or change its "
              "class: keep these values in backup.volume, or set backup.volume.existingClaim to a new claim")
              $size $class) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- if $agent.enabled -}}
  {{- $label := "pod-security.kubernetes.io/enforce" -}}
  {{- $level := dig "metadata" "labels" $label "privileged" (lookup "v1" "Namespace" "" $namespace) -}}
  {{- if ne $level "privileged" -}}
    {{- fail (printf (print "the namespace enforces the Pod Security level %q, which rejects the agents: run "
          "`kubectl label --overwrite namespace %s %s=privileged`, or set agent.enabled=false")
          $level $namespace $label) -}}
  {{- end -}}

  {{- /* Two agents on one node would replace each other's socket. Node selectors may keep them apart. */ -}}
  {{- $ports := list (int $agent.healthPort) (int $agent.metricsPort) -}}
  {{- range (lookup "apps/v1" "DaemonSet" "" "").items -}}
    {{- $pod := .spec.template.spec -}}
    {{- if and (eq .metadata.name "spire-agent") (ne .metadata.namespace $namespace)
          (not (and $pod.nodeSelector $agent.nodeSelector)) -}}
      {{- $conflict := false -}}
      {{- range $pod.volumes -}}
        {{- if eq (dig "hostPath" "path" "" . | clean) (clean $agent.socketDir) }}{{ $conflict = true }}{{ end -}}
      {{- end -}}
      {{- range (first $pod.containers).ports -}}
        {{- if and $pod.hostNetwork (has (int .containerPort) $ports) }}{{ $conflict = true }}{{ end -}}
      {{- end -}}
      {{- range dig "annotations" "trefoil/host-ports" "[]" .metadata | fromJsonArray -}}
        {{- if has (int .) $ports }}{{ $conflict = true }}{{ end -}}
      {{- end -}}
      {{- if $conflict -}}
        {{- fail (printf (print "the agents in the namespace %s use the same socket directory or port: choose other "
              "values for agent.socketDir, agent.healthPort and csiDriver.name, or set agent.enabled=false")
              .metadata.namespace) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
