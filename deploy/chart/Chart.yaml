apiVersion: v2
name: eraft
description: A sharded, replicated, linearizable key-value store for stock Redis Cluster clients
type: application
version: 0.31.0
appVersion: 0.31.0
kubeVersion: ">=1.25.0-0"
