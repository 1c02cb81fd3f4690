apiVersion: v1
kind: Pod
metadata:
  name: web-server
  namespace: production
  annotations:
    spiffe.io/spiffe-id: "spiffe://example.org/ns/production/sa/web-server"
spec:
  serviceAccountName: web-server
  containers:
    - name: web-server
      image: web-server
