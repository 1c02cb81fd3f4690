global:
  caAddress: "spire-server:8081"
