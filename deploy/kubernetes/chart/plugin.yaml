# Helm 4 accepts a post-renderer only as a plugin.
apiVersion: v1
type: postrenderer/v1
name: trefoil
version: 0.7.0
runtime: subprocess
runtimeConfig:
  platformCommand:
    - command: ${HELM_PLUGIN_DIR}/post-render
