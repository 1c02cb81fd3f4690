apiVersion: v1
kind: ConfigMap
metadata:
  name: trefoil-backup-volume
  annotations: { config.kubernetes.io/local-config: "true" } # Only input for kustomize; not applied.
data:
  block: |
    backup "local" {
      recipients = ["$BACKUP_RECIPIENT"]
      directory  = "/var/backups/trefoil"
    }
