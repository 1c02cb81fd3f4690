# Helm 4 takes post-renderers as plugins alone.
apiVersion: v1
type: postrenderer/v1
name: trefoil
version: 0.3.0
runtime: subprocess
runtimeConfig:
  platformCommand:
    - command: ${HELM_PLUGIN_DIR}/post-render
