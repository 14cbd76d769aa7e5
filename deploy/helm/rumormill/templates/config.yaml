apiVersion: v1
kind: ConfigMap
{{ include "rumormill.metadata" . }}
data:
  node.toml: |
    listen = ["tls://{{ .Values.bind }}:7946", "udp://{{ .Values.bind }}:7946"]
    discover = ["kubernetes://?service={{ include "rumormill.name" . }}"]

    [node]
    cluster = {{ include "rumormill.cluster" . | toJson }}
    state_dir = "/var/lib/rumormill"

    [admission]
    secret_file = "/run/secrets/rumormill/secret"

    [admin]
    socket = "/tmp/rumormill/admin.sock"
    # For probes and Prometheus.
    tcp = "{{ .Values.bind }}:7947"
    read_token = "/run/secrets/rumormill/token"

    [log]
    format = "json"
