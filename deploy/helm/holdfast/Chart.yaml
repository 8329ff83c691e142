apiVersion: v2
name: holdfast
description: One site of a Holdfast cluster, a consistent key-value store with Consul's KV API
version: 0.1.0
appVersion: 0.1.0-dev
kubeVersion: ">=1.30.0-0"
home: https://github.com/holdfast-db/holdfast
