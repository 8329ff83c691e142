apiVersion: v2
name: holdfast
description: Deploys one site of Holdfast, a Raft-based key-value store with a Consul-compatible API
version: 1.0.0
appVersion: 1.0.0
kubeVersion: ">=1.30.0-0"
home: https://github.com/holdfast-db/holdfast
