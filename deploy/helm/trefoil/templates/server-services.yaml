{{- if .Values.server.enabled }}
{{- $labels := dict "app" "trefoil" }}
# Gives each pod a DNS name. The names must resolve before the pods are ready, because a pod becomes ready only after
# it has reached the other members.
apiVersion: v1
kind: Service
{{ include "trefoil.metadata" (dict "root" . "name" "trefoil-members" "labels" $labels) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: trefoil }
  ports:
    - { name: members, port: 8092 }
    - { name: grpc, port: 8081 }
---
{{- $service := .Values.server.service }}
# The address for agents. It leads only to pods that are ready.
apiVersion: v1
kind: Service
{{ include "trefoil.metadata" (dict "root" . "name" "spire-server" "labels" $labels
     "annotations" $service.annotations) }}
spec:
  {{- include "trefoil.serviceType" $service }}
  selector: { app: trefoil }
  ports:
    - { name: grpc, port: 443, targetPort: grpc }
    - { name: api, port: 8081, targetPort: grpc } # The usual port for nested servers and Istio's caAddress.
{{- if .Values.federation.bundleEndpoint }}
---
{{- $service = .Values.federation.service }}
# A separate Service, so that you can expose the bundle endpoint without the API.
apiVersion: v1
kind: Service
{{ include "trefoil.metadata" (dict "root" . "name" "trefoil-federation" "labels" $labels
     "annotations" $service.annotations) }}
spec:
  {{- include "trefoil.serviceType" $service }}
  selector: { app: trefoil }
  ports:
    - { name: federation, port: 8443, targetPort: federation }
    {{- with include "trefoil.webPort" . }}
    - { name: web, port: {{ . }}, targetPort: {{ . }} }
    {{- end }}
{{- end }}
{{- end }}
