{{/*
Builds server.conf and agent.conf: merges the user's values into files/server.yaml or files/agent.yaml, and prints the
result as HCL.

The programs run with -expandEnv, but a "$" from the user must stay text. The merge therefore doubles each "$" of the
user. The output has the escape sequence \u0024 for each pair, which the expansion does not see.
*/}}

{{- define "trefoil.serverConfig" -}}
{{- $config := dict -}}
{{- with .Values.backup -}}
  {{- $common := dict "recipients" .recipients "interval" .interval "keep" .keep "keep_daily" .keepDaily -}}
  {{- $blocks := dict -}}
  {{- if .volume.enabled -}}
    {{- $_ := set $blocks "local" (set (deepCopy $common) "directory" "/var/backups/trefoil") -}}
  {{- end -}}
  {{- if .s3.bucket -}}
    {{- $s3 := dict -}}
    {{- range $key, $value := omit .s3 "existingSecret" -}}
      {{- if $value }}{{ $_ := set $s3 $key $value }}{{ end -}}
    {{- end -}}
    {{- $_ := set $blocks "offsite" (set (deepCopy $common) "s3" $s3) -}}
  {{- end -}}
  {{- if $blocks }}{{ $_ := set $config "backup" $blocks }}{{ end -}}
{{- end -}}
{{- range $domain, $peer := .Values.federation.federatesWith -}}
  {{- $profile := dict -}}
  {{- if eq $peer.profile "https_spiffe" -}}
    {{- $id := $peer.spiffeID | default (printf "spiffe://%s/spire/server" $domain) -}}
    {{- $_ := set $profile "endpoint_spiffe_id" $id -}}
  {{- end -}}
  {{- $block := dict "bundle_endpoint_url" $peer.url "bundle_endpoint_profile" (dict $peer.profile $profile) -}}
  {{- $_ := mergeOverwrite $config (dict "server" (dict "federation" (dict "federates_with" (dict $domain $block)))) -}}
{{- end -}}
{{- include "trefoil.config" (list . "server" (mergeOverwrite $config (deepCopy .Values.server.config))) -}}
{{- end }}

{{- define "trefoil.agentConfig" -}}
{{- include "trefoil.config" (list . "agent" .Values.agent.config) -}}
{{- end }}

{{/* (list ROOT PROGRAM CONFIG) */}}
{{- define "trefoil.config" -}}
{{- $root := index . 0 -}}
{{- $program := index . 1 -}}
{{- $base := tpl ($root.Files.Get (printf "files/%s.yaml" $program)) $root | fromYaml -}}
{{- $config := mergeOverwrite $base (index . 2 | toJson | replace "$" "$$" | fromJson) -}}
{{- $known := get ($root.Files.Get "files/config-keys.yaml" | fromYaml) $program -}}
{{- $blocks := list -}}
{{- range concat (list $program "cluster" "plugins") (keys $config | sortAlpha) | uniq -}}
  {{- $blocks = append $blocks (include "trefoil.hclBody"
        (dict "body" (pick $config .) "path" "" "known" $known "program" $program) | trim) -}}
{{- end -}}
{{- compact $blocks | join "\n\n" -}}
{{- end }}

{{/*
The attributes and then the blocks of .body, each after a line break. .path is the heading of the block in the
configuration reference, and .known maps such paths to their keys.
*/}}
{{- define "trefoil.hclBody" -}}
{{- $attributes := dict -}}
{{- $blocks := dict -}}
{{- $width := 0 -}}
{{- range $key, $value := .body -}}
  {{- if and (hasKey $.known $.path) (not (has $key (get $.known $.path))) -}}
    {{- fail (printf "%s.config has the unknown key %q %s; the keys there are: %s" $.program $key
          (empty $.path | ternary "at its top level" (print "in the block " $.path))
          (get $.known $.path | join ", ")) -}}
  {{- end -}}
  {{- $items := kindIs "slice" $value | ternary $value (list $value) -}}
  {{- if and (kindIs "map" (first $items)) (not (hasKey (first $items) "fromEnv")) -}}
    {{- $_ := set $blocks $key $value -}}
  {{- else if not (kindIs "invalid" $value) -}}
    {{- $name := include "trefoil.hclName" $key -}}
    {{- $_ := set $attributes $name $value -}}
    {{- $width = max $width (len $name) -}}
  {{- end -}}
{{- end -}}

{{- range $name, $value := $attributes -}}
  {{- printf "\n%-*s = %s" $width $name (include "trefoil.hclValue" (list $value)) -}}
{{- end -}}

{{- range $key, $value := $blocks -}}
  {{- $name := include "trefoil.hclName" $key -}}
  {{- $block := dict "head" $name "path" (print $.path "." $key | trimPrefix ".")
        "known" $.known "program" $.program -}}
  {{- if kindIs "slice" $value -}}
    {{- range $value }}{{ include "trefoil.hclBlock" (set $block "body" .) }}{{ end -}}
  {{- else if or (eq $.path "plugins") (has $key (list "backup" "clusters" "federates_with")) -}}
    {{- range $label, $body := $value -}}
      {{- if not (kindIs "map" $body) -}}
        {{- fail (printf "%s.config needs a map of names to settings in %s, but %q has no map; write {} for no settings"
              $.program $block.path $label) -}}
      {{- end -}}
      {{- $_ := set $block "head" (print $name " " (include "trefoil.hclValue" (list $label))) -}}
      {{- include "trefoil.hclBlock" (set $block "body" $body) -}}
    {{- end -}}
  {{- else -}}
    {{- include "trefoil.hclBlock" (set $block "body" $value) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- define "trefoil.hclBlock" -}}
{{- $body := include "trefoil.hclBody" . -}}
{{- printf "\n%s {%s}" .head (empty $body | ternary "" (print (replace "\n" "\n  " $body) "\n")) -}}
{{- end }}

{{- define "trefoil.hclName" -}}
{{- if regexMatch "^[A-Za-z_][A-Za-z0-9_]*$" . }}{{ . }}{{ else }}{{ include "trefoil.hclValue" (list .) }}{{ end -}}
{{- end }}

{{/* (list VALUE). HCL has JSON's escape sequences. JSON leaves DEL and NEL unescaped, which would break the YAML. */}}
{{- define "trefoil.hclValue" -}}
{{- $value := first . -}}
{{- if kindIs "slice" $value -}}
  {{- $items := list -}}
  {{- range $value }}{{ $items = append $items (include "trefoil.hclValue" (list .)) }}{{ end -}}
  {{- if gt (len $items) 1 }}{{ printf "[\n  %s,\n]" (join ",\n  " $items) }}{{ else }}[{{ join "" $items }}]{{ end -}}
{{- else if kindIs "map" $value -}}
  {{- printf "\"${%s}\"" $value.fromEnv -}}
{{- else -}}
  {{- toJson $value | replace "$$" `\u0024` | replace "\u007f" `\u007f` | replace "\u0085" `\u0085` -}}
{{- end -}}
{{- end }}

{{/* The port of the profile https_web, if that leaves port 8443 to https_spiffe. */}}
{{- define "trefoil.webPort" -}}
{{- $profile := dig "server" "federation" "bundle_endpoint" "profile" dict .Values.server.config -}}
{{- if and (kindIs "map" $profile) (kindIs "map" $profile.https_web) -}}
  {{- $port := int $profile.https_web.port -}}
  {{- if not (has $port (list 0 8443)) }}{{ $port }}{{ end -}}
{{- end -}}
{{- end -}}
