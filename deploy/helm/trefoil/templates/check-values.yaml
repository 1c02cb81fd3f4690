{{- /* Checks combinations of values, for which the errors of values.schema.json would not name a remedy. */ -}}
{{- $server := .Values.server -}}
{{- $agent := .Values.agent -}}
{{- $backup := .Values.backup -}}

{{- if eq (toString .Values.enabled) "false" -}}
  {{- fail (printf "enabled=false needs a parent chart with `condition: %s.enabled`" .Chart.Name) -}}
{{- end -}}

{{- if not .Values.trustDomain -}}
  {{- fail "trustDomain is required: pass --set trustDomain=example.org, with the name of your trust domain" -}}
{{- end -}}

{{- if $server.enabled -}}
  {{- if or $agent.externalServer.address $agent.externalServer.trustBundle -}}
    {{- fail "agent.externalServer is only for a release without servers: remove it, or set server.enabled=false" -}}
  {{- end -}}
{{- else if not $agent.enabled -}}
  {{- fail "server.enabled and agent.enabled are both false: enable at least one" -}}
{{- else if not $agent.externalServer.address -}}
  {{- fail "server.enabled is false, so the agents need another server: set agent.externalServer.address" -}}
{{- else if or $backup.recipients .Values.initialEntries .Values.upstreamAuthority.existingSecret $server.config
      .Values.federation.bundleEndpoint .Values.federation.federatesWith -}}
  {{- fail (print "backup, federation, initialEntries, upstreamAuthority and server.config have no effect without "
        "servers: remove them, or set server.enabled=true") -}}
{{- end -}}

{{- range .Values.identityNamespaces -}}
  {{- if not (and $server.enabled $server.registrar) -}}
    {{- fail "identityNamespaces needs server.enabled=true and server.registrar=true" -}}
  {{- else if has . (dig "registrar" "kubernetes" "disabled_namespaces" (list "kube-system" "kube-public")
        $server.config) -}}
    {{- fail (print "identityNamespaces: the registrar ignores " . "; remove it, or set "
          "server.config.registrar.kubernetes.disabled_namespaces to a list without it") -}}
  {{- end -}}
{{- end -}}

{{- $certificates := .Values.podCertificates | default dict -}}
{{- if $certificates.namespaces -}}
  {{- $signer := include "trefoil.signerName" . -}}
  {{- $pattern := replace "LABEL" "[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?" `^LABEL(\.LABEL)+/LABEL(\.LABEL)*$` -}}
  {{- if not $server.enabled -}}
    {{- fail "podCertificates has no effect without servers: remove it, or set server.enabled=true" -}}
  {{- else if or (not (regexMatch $pattern $signer)) (contains ".kubernetes.io/" (print "." $signer)) -}}
    {{- fail (printf "%q cannot name a signer: set podCertificates.signerName to a name like example.org/svid"
          $signer) -}}
  {{- else if has .Values.trustDomain ($certificates.federatedBundles | default list) -}}
    {{- fail "the local bundle is always published: remove trustDomain from podCertificates.federatedBundles" -}}
  {{- end -}}
{{- else if or $certificates.signerName $certificates.federatedBundles -}}
  {{- fail "podCertificates needs at least one namespace: set podCertificates.namespaces" -}}
{{- end -}}

{{- $destination := or $backup.volume.enabled $backup.s3.bucket -}}
{{- if and (compact (values $backup.s3)) (not (and $backup.s3.bucket $backup.s3.region)) -}}
  {{- fail "backups to S3 need both backup.s3.bucket and backup.s3.region" -}}
{{- else if and $backup.volume.existingClaim (not $backup.volume.enabled) -}}
  {{- fail "backup.volume.existingClaim also needs backup.volume.enabled=true" -}}
{{- else if and $destination (not $backup.recipients) -}}
  {{- fail "backups need a recipient: set backup.recipients to a public key from `trefoil snapshot keygen FILE`" -}}
{{- else if and $backup.recipients (not $destination) -}}
  {{- fail "backups need a destination: set backup.s3.bucket or backup.volume.enabled=true" -}}
{{- end -}}

{{- range list $server.service .Values.federation.service -}}
  {{- if and .loadBalancerSourceRanges (ne .type "LoadBalancer") -}}
    {{- fail "loadBalancerSourceRanges needs a Service of the type LoadBalancer: set type, or remove the ranges" -}}
  {{- end -}}
{{- end -}}

{{- if eq (int $agent.healthPort) (int $agent.metricsPort) -}}
  {{- fail "agent.healthPort and agent.metricsPort are the same: choose another port for one of them" -}}
{{- end -}}

{{- if and .Values.upstreamAuthority.existingSecret
      (omit (dig "plugins" "UpstreamAuthority" dict $server.config) "disk") -}}
  {{- fail "a server has one upstream CA: remove upstreamAuthority.existingSecret or the plugin in server.config" -}}
{{- end -}}

{{- range list .Values.commonLabels $server.podLabels $agent.podLabels -}}
  {{- if hasKey (. | default dict) "app" -}}
    {{- fail "the chart selects its pods by the label app: remove that label from commonLabels and podLabels" -}}
  {{- end -}}
{{- end -}}

{{- /* The volumes, Services and probes depend on these keys. */ -}}
{{- range $program, $blocks := dict
      "server" (dict "server" "trust_domain data_dir bind_port" "cluster" "name bind_port advertise"
                     "health_checks" "listener_enabled bind_port live_path ready_path")
      "agent" (dict "agent" "trust_domain data_dir socket_path"
                    "health_checks" "listener_enabled bind_port live_path ready_path") -}}
  {{- range $block, $keys := $blocks -}}
    {{- range splitList " " $keys -}}
      {{- if hasKey (get (get $.Values $program).config $block | default dict) . -}}
        {{- fail (printf "the chart manages %s.%s: remove this key from %s.config" $block . $program) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- /* The API server would reject these only after Helm has changed other objects. */ -}}
{{- range $program, $own := dict "server" "data config token tmp backups upstream"
      "agent" "data config token bundle sockets" -}}
  {{- $values := get $.Values $program -}}
  {{- $names := list -}}
  {{- range $values.extraVolumes -}}
    {{- if has .name (concat $names (splitList " " $own)) -}}
      {{- fail (printf "%s.extraVolumes: the name %q is already in use; choose another name" $program .name) -}}
    {{- end -}}
    {{- $names = append $names .name -}}
  {{- end -}}
  {{- range $values.extraVolumeMounts -}}
    {{- if not (has .name (concat $names (list "data" "config" "token"))) -}}
      {{- fail (printf "%s.extraVolumeMounts: there is no volume %q; add it to extraVolumes" $program .name) -}}
    {{- end -}}
  {{- end -}}
  {{- range $values.extraEnv -}}
    {{- if has .name (list "TRUST_DOMAIN" "KUBERNETES_CLUSTER" "POD_NAME" "POD_NAMESPACE") -}}
      {{- fail (printf "the chart sets the variable %s: remove it from %s.extraEnv" .name $program) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
