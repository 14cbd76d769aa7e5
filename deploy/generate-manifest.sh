#!/usr/bin/env bash
# Prints kubernetes.yaml, which is the Helm chart with its default values.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

cat <<'HEAD'
# A cluster of three nodes: see README.md beside this file. Change the image first.
# Generated from the Helm chart: deploy/generate-manifest.sh >deploy/kubernetes.yaml
HEAD
# For the oldest version, so that the manifest works with all.
helm template rumormill helm/rumormill --kube-version 1.30.0 | grep -v '^# Source: '
