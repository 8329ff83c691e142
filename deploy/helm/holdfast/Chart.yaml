apiVersion: v2
name: holdfast
description: Deploys one site of Holdfast, a Raft-based key-value store with a Consul-compatible API
version: 0.1.0
appVersion: 0.1.0-dev
kubeVersion: ">=1.30.0-0"
home: https://github.com/holdfast-db/holdfast
