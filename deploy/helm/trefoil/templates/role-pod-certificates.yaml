{{- if (.Values.podCertificates).namespaces }}
{{- $signer := include "trefoil.signerName" . }}
{{- /* `attest` guards neither deletions nor bundles without a signer, so the role names the bundles. */}}
{{- $bundles := list }}
{{- range prepend (.Values.podCertificates.federatedBundles | default list) .Values.trustDomain }}
  {{- $bundles = append $bundles (printf "%s:%s" (replace "/" ":" $signer) (replace "_" "-" .)) }}
{{- end }}
{{ include "trefoil.clusterRole" (dict "root" . "name" "trefoil-pod-certificates" "account" "spire-server"
     "rules" (printf `
- { apiGroups: [""], resources: [pods, nodes], verbs: [get] }
- { apiGroups: [certificates.k8s.io], resources: [podcertificaterequests], verbs: [list, watch] }
- { apiGroups: [certificates.k8s.io], resources: [podcertificaterequests/status], verbs: [patch] }
- { apiGroups: [certificates.k8s.io], resources: [clustertrustbundles], verbs: [list, create] }
- apiGroups: [certificates.k8s.io]
  resources: [clustertrustbundles]
  resourceNames: %s
  verbs: [patch, delete]
- apiGroups: [certificates.k8s.io]
  resources: [signers]
  resourceNames: [%q]
  verbs: [sign, attest]
` (toJson $bundles) $signer)) }}
{{- end }}
