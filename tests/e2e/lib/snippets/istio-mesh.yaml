meshConfig:
  caCertificates:
  - spiffeBundleUrl: "https://spire-server:8443"
