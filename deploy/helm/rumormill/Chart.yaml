apiVersion: v2
name: rumormill
description: A cluster of rumormill nodes, which admit each other by one secret.
type: application
version: 0.15.0
appVersion: 0.15.0
# For the action `sleep` before a stop.
kubeVersion: ">=1.30.0-0"
