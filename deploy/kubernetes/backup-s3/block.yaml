apiVersion: v1
kind: ConfigMap
metadata:
  name: trefoil-backup-s3
  annotations: { config.kubernetes.io/local-config: "true" } # Only input for kustomize; not applied.
data:
  block: |
    backup "offsite" {
      recipients = ["$BACKUP_RECIPIENT"]
      s3 {
        region   = "$BACKUP_REGION"
        bucket   = "$BACKUP_BUCKET"
        prefix   = "$BACKUP_PREFIX"   # Optional.
        endpoint = "$BACKUP_ENDPOINT" # Optional: the URL of an S3-compatible service.
      }
    }
