{{ include "trefoil.clusterRole" (dict "root" . "name" "trefoil-k8s-psat" "account" "spire-server" "rules" `
- { apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create] }
- { apiGroups: [""], resources: [pods, nodes], verbs: [get] }
- { nonResourceURLs: [/openid/v1/jwks], verbs: [get] }
`) }}
