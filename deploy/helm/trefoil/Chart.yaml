apiVersion: v2
name: trefoil
description: Highly available SPIFFE identities without a database, as a drop-in replacement for SPIRE
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.29.0-0"
keywords: [spiffe, spire, identity, mtls]
annotations:
  artifacthub.io/license: Apache-2.0
