apiVersion: v1
kind: ConfigMap
{{ include "rumormill.metadata" . }}
data:
  # Nodes read this file and the Secret again when Kubernetes has changed them, about a minute later.
  node.toml: |
    listen = ["tls://{{ .Values.bind }}:7946", "udp://{{ .Values.bind }}:7946"]
    discover = ["kubernetes://?service={{ .Release.Name }}"]

    [node]
    cluster = {{ .Values.cluster | default .Release.Name | toString | toJson }}
    state_dir = "/var/lib/rumormill"

    [admission]
    secret_file = "/run/secrets/rumormill/secret"

    [admin]
    # Where commands in the pod look for it.
    socket = "/tmp/rumormill-65532/admin.sock"
    # For probes and Prometheus.
    tcp = "{{ .Values.bind }}:7947"
    read_token = "/run/secrets/rumormill/token"

    [log]
    format = "json"
